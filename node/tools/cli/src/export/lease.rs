//! Keeps other exports out of a place that has no locks, such as a bucket.
//!
//! A run writes a note and then lists all notes, so at least one of two runs notices the other. The server's clock dates the notes.
//! A run that takes the place over removes the stale ones. Each renewal is a new note, so the former holder notices that.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use logmesh_bucket::{Bucket, BucketError, Listed};
use thiserror::Error;
use tokio::time::{sleep, timeout};

use crate::Failure;
use crate::output::warn;

/// The right of one run to write.
pub(super) struct Lease {
    bucket: Bucket,
    /// The beginning of the names of this run's notes.
    own: String,
    /// The number of renewals that have succeeded.
    renewals: tokio::sync::Mutex<u64>,
    /// When the last of them began. Unlike an `Instant`, this clock counts a suspension of the host.
    renewed: parking_lot::Mutex<SystemTime>,
}

/// Why a run must not write.
#[derive(Debug, Error)]
pub(super) enum LeaseError {
    #[error("another export writes to {0}, or has done so during this one")]
    Taken(String),
    #[error(transparent)]
    Bucket(#[from] BucketError),
}

impl Lease {
    /// Takes the lease, and renews it for as long as the runtime exists. Outwaits the note of a run that was killed.
    pub(super) async fn take(bucket: &Bucket) -> Result<Arc<Self>, LeaseError> {
        let (lease, began, mut has_warned) = (Arc::new(Self::new(bucket)), Instant::now(), false);
        while let Err(error) = lease.renew().await {
            lease.release().await;
            if matches!(error, LeaseError::Bucket(_)) || began.elapsed() > STALE_AFTER + RENEW_AFTER {
                return Err(error);
            }
            if !std::mem::replace(&mut has_warned, true) {
                warn(&format!("another export writes to {}, or was killed a moment ago; waiting", bucket.location()));
            }
            // Two runs that have begun together must not meet again.
            sleep(PAUSE.mul_f64(1.0 + rand::random::<f64>())).await;
        }
        let renewing = lease.clone();
        tokio::spawn(async move {
            while !matches!(renewing.confirm().await, Err(LeaseError::Taken(_))) {
                sleep(PAUSE).await;
            }
        });
        Ok(lease)
    }

    /// Makes a change only while no other run can take over. If the lease lapses, cancels the change and repeats it after a renewal.
    pub(super) async fn hold<F: Future<Output = Result<(), Failure>>>(
        &self,
        change: impl Fn() -> F,
    ) -> Result<(), Failure> {
        let lapse = || async {
            while self.age() < VALID_FOR {
                sleep(PAUSE).await;
            }
        };
        loop {
            self.confirm().await?;
            tokio::select! {
                biased;
                () = lapse() => {}
                outcome = change() => return outcome,
            }
        }
    }

    /// Removes the notes of this run. If that fails, they become stale.
    pub(super) async fn release(&self) {
        let remove = async {
            let mut renewals = self.renewals.lock().await;
            // The time keeps the task that renews from writing a further note.
            (*renewals, *self.renewed.lock()) = (0, SystemTime::now());
            for note in self.bucket.list(NOTES).await.unwrap_or_default().iter().filter(|note| self.owns(note)) {
                _ = self.bucket.delete(&note.name).await;
            }
        };
        _ = timeout(RENEW_AFTER, remove).await;
    }

    fn new(bucket: &Bucket) -> Self {
        let own = format!("{NOTES}{:016x}-", rand::random::<u64>());
        Self { bucket: bucket.clone(), own, renewals: 0.into(), renewed: SystemTime::UNIX_EPOCH.into() }
    }

    async fn confirm(&self) -> Result<(), LeaseError> {
        if self.age() < RENEW_AFTER { Ok(()) } else { self.renew().await }
    }

    async fn renew(&self) -> Result<(), LeaseError> {
        let mut renewals = self.renewals.lock().await;
        let (began, name) = (SystemTime::now(), |number: u64| format!("{}{number}", self.own));
        self.bucket.put(&name(*renewals), Bytes::new()).await?;
        let notes = self.bucket.list(NOTES).await?;
        let taken = || LeaseError::Taken(self.bucket.location().to_string());
        let find = |number| notes.iter().find(|note| note.name == name(number)).ok_or_else(taken);
        let (new, previous) = (find(*renewals)?, renewals.checked_sub(1).map(find).transpose()?);
        let is_fresh = |note: &Listed| note.modified + STALE_AFTER > new.modified;
        // The other runs yield to a fresh note.
        if !previous.is_some_and(is_fresh) && notes.iter().any(|note| !self.owns(note) && is_fresh(note)) {
            return Err(taken());
        }
        for note in notes.iter().filter(|note| !self.owns(note) && !is_fresh(note)) {
            self.bucket.delete(&note.name).await?;
        }
        (*renewals, *self.renewed.lock()) = (*renewals + 1, began);
        if let Some(previous) = previous {
            self.bucket.delete(&previous.name).await?;
        }
        Ok(())
    }

    fn owns(&self, note: &Listed) -> bool {
        note.name.starts_with(&self.own)
    }

    fn age(&self) -> Duration {
        self.renewed.lock().elapsed().unwrap_or(Duration::MAX)
    }
}

impl From<LeaseError> for Failure {
    fn from(error: LeaseError) -> Self {
        match error {
            LeaseError::Taken(_) => Self::NotDone(error.to_string()),
            LeaseError::Bucket(error) => error.into(),
        }
    }
}

/// The directory of the notes, which are empty.
const NOTES: &str = "_logmesh/running/";
const RENEW_AFTER: Duration = Duration::from_secs(10);
/// How long a run writes after its last renewal.
const VALID_FOR: Duration = Duration::from_secs(30);
/// The age of a note at which another run takes over. A request that was sent in time can arrive until then.
const STALE_AFTER: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use std::fs::File;

    use logmesh_bucket::{Access, Location};

    use super::*;

    #[tokio::test]
    async fn a_run_that_was_taken_over_writes_nothing_even_after_the_other_has_ended() {
        let directory = tempfile::tempdir().unwrap();
        let bucket = Bucket::open(&Location::Directory(directory.path().into()), &Access::default()).unwrap();
        let (first, second) = (Lease::new(&bucket), Lease::new(&bucket));
        first.renew().await.unwrap();
        assert!(matches!(second.renew().await, Err(LeaseError::Taken(_))));
        first.renew().await.unwrap();

        let stalled = SystemTime::now() - 2 * STALE_AFTER;
        File::open(directory.path().join(format!("{}1", first.own))).unwrap().set_modified(stalled).unwrap();
        *first.renewed.lock() = stalled;
        second.renew().await.unwrap();
        second.release().await;
        let refused = first.hold(|| async { Ok(()) }).await.unwrap_err();
        assert!(refused.to_string().contains("another export"), "{refused}");
    }
}
