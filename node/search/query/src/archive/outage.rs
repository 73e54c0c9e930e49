//! Keeps queries from waiting for a bucket that has just failed. Waiting queries would take the turns of all others.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};

/// The state of the bucket for all queries of a node. After a failure, one query at a time tries it.
pub(crate) struct Outage {
    /// The last failure, until a request has succeeded.
    failure: Mutex<Option<String>>,
    probes: Semaphore,
}

/// The last failure of the bucket in one query. A query can have dozens of scans, and only the first one should wait.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastFailure(Arc<Mutex<Option<(Instant, String)>>>);

impl Outage {
    pub(crate) fn new() -> Self {
        Self { failure: Mutex::default(), probes: Semaphore::new(1) }
    }

    /// Returns the last failure if another query is trying the bucket. Otherwise, returns the right to try it, if it is needed.
    pub(crate) async fn enter(&self) -> Result<Option<SemaphorePermit<'_>>, String> {
        if self.failure.lock().is_none() {
            return Ok(None);
        }
        match timeout(PROBE_WAIT, self.probes.acquire()).await {
            Ok(permit) => Ok(permit.ok().filter(|_| self.failure.lock().is_some())),
            Err(_) => self.failure.lock().clone().map_or(Ok(None), Err),
        }
    }

    /// Notes that the bucket has failed.
    pub(crate) fn begin(&self, why: &str) {
        *self.failure.lock() = Some(why.to_owned());
    }

    /// Notes that the bucket has answered.
    pub(crate) fn end(&self, _probe: Option<SemaphorePermit<'_>>) {
        *self.failure.lock() = None;
    }
}

impl LastFailure {
    /// Fails if the bucket has failed lately.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.0.lock().clone().filter(|(at, _)| at.elapsed() < REMEMBERED_FOR).map_or(Ok(()), |(_, why)| Err(why))
    }

    pub(crate) fn set(&self, why: &str) {
        *self.0.lock() = Some((Instant::now(), why.to_owned()));
    }
}

/// How long a query waits for the one that tries the bucket. A bucket that has recovered answers sooner.
const PROBE_WAIT: Duration = Duration::from_millis(300);
/// How long the further scans of a query leave the bucket alone.
const REMEMBERED_FOR: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_query_at_a_time_tries_a_bucket_that_has_failed() {
        let outage = Outage::new();
        assert!(matches!(outage.enter().await, Ok(None)));
        outage.begin("down");
        let probe = outage.enter().await.unwrap();
        assert_eq!((probe.is_some(), outage.enter().await.err()), (true, Some("down".to_owned())));
        outage.end(probe);
        assert!(matches!(outage.enter().await, Ok(None)));
    }
}
