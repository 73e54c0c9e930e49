//! Lets long scans take turns. One scan can use all cores, so running many at once only adds up their memory. Short scans
//! never wait for long ones.

use std::time::Duration;

use logmesh_template::Interrupt;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// The permissions to run a long scan.
pub(super) struct Turns(Semaphore);

impl Turns {
    /// Lets `long_scans_max` long scans run at once.
    pub(super) fn new(long_scans_max: usize) -> Self {
        Self(Semaphore::new(long_scans_max))
    }

    /// Runs a scan. If it proves long while no turn is free, raises the argument of `attempt`, drops its future, and begins again
    /// in its turn. A paused scan would keep its memory.
    pub(super) async fn run<F: Future>(&self, attempt: impl Fn(Interrupt) -> F) -> F::Output {
        let postponed = Interrupt::default();
        let mut first = Box::pin(attempt(postponed.clone()));
        if let Ok(answer) = timeout(SHORT_MAX, &mut first).await {
            return answer;
        }
        if let Ok(_turn) = self.0.try_acquire() {
            return first.await;
        }
        postponed.raise();
        drop(first);
        let _turn = self.0.acquire().await;
        Box::pin(attempt(Interrupt::default())).await
    }
}

/// Maximum time of a short scan.
const SHORT_MAX: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use parking_lot::Mutex;
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_long_scans_wait_for_each_other() {
        let (turns, begun, attempts) = (Turns::new(4), Instant::now(), Mutex::new(Vec::new()));
        let scan = async |(start, milliseconds): (u64, u64)| {
            sleep(Duration::from_secs(start)).await;
            let attempt = |postponed| {
                attempts.lock().push(postponed);
                sleep(Duration::from_millis(milliseconds))
            };
            turns.run(attempt).await;
            begun.elapsed().as_secs()
        };
        let scans = [(0, 10_000), (0, 20_000), (0, 20_000), (0, 20_000), (2, 5_000), (4, 900)];
        assert_eq!(join_all(scans.map(scan)).await, [10, 20, 20, 20, 15, 4]);
        let postponed = Vec::from_iter(attempts.lock().iter().map(Interrupt::is_raised));
        assert_eq!(postponed, [false, false, false, false, true, false, false]);
    }
}
