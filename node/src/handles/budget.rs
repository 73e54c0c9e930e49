//! The memory that all pushes share, from the arrival of their first bytes until their records are stored.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::sleep;

/// Maximum memory that all pushes together may hold. At the limit, a push waits up to [`BUDGET_WAIT`] and is then
/// refused with a 429.
///
/// Pushes reserve memory in steps. They could therefore deadlock: each holds a part and waits for the rest. To prevent
/// this, one push at a time may exceed the budget. When this push ends, its memory is free for the others.
#[derive(Clone, Debug)]
pub(crate) struct Budget {
    kibibytes: Arc<Semaphore>,
    kibibytes_max: u32,
    /// The permit to exceed the budget.
    excess: Arc<Semaphore>,
    /// Number of pushes that wait for memory.
    waiting: Arc<AtomicUsize>,
}

impl Budget {
    /// Returns a budget of `bytes_max`.
    pub(crate) fn new(bytes_max: u64) -> Self {
        let kibibytes_max = u32::try_from(bytes_max >> 10).unwrap_or(u32::MAX).max(1);
        Self {
            kibibytes: Arc::new(Semaphore::new(kibibytes_max as usize)),
            kibibytes_max,
            excess: Arc::new(Semaphore::new(1)),
            waiting: Arc::default(),
        }
    }

    /// Returns a share that holds nothing yet.
    pub(crate) fn share(&self) -> Share {
        Share { budget: self.clone(), permit: None, excess: None }
    }
}

/// The memory that one push has reserved from the [`Budget`]. Dropping the share releases the memory.
#[derive(Debug)]
pub(crate) struct Share {
    budget: Budget,
    permit: Option<OwnedSemaphorePermit>,
    excess: Option<OwnedSemaphorePermit>,
}

impl Share {
    /// Returns whether other pushes wait for memory.
    pub(crate) fn is_short(&self) -> bool {
        self.budget.waiting.load(Ordering::Relaxed) > 0
    }

    /// Releases the share, then reserves `bytes`. The push therefore holds no memory while it waits.
    pub(crate) async fn retake(&mut self, bytes: usize) -> Result<(), Exhausted> {
        (self.permit, self.excess) = (None, None);
        self.grow(bytes).await
    }

    /// Reserves more memory if the share is smaller than `bytes`. If `bytes` exceeds the whole budget, reserves the
    /// whole budget.
    pub(crate) async fn grow(&mut self, bytes: usize) -> Result<(), Exhausted> {
        let wanted = u32::try_from(bytes >> 10).unwrap_or(u32::MAX).saturating_add(1).min(self.budget.kibibytes_max);
        let had = self.permit.as_ref().map_or(0, |permit| u32::try_from(permit.num_permits()).unwrap_or(u32::MAX));
        let Some(more) = wanted.checked_sub(had).filter(|more| *more > 0 && self.excess.is_none()) else {
            return Ok(());
        };
        let permit = match self.budget.kibibytes.clone().try_acquire_many_owned(more) {
            Ok(permit) => permit,
            Err(_) => match self.wait(more).await? {
                Some(permit) => permit,
                None => return Ok(()),
            },
        };
        match &mut self.permit {
            Some(held) => held.merge(permit),
            None => self.permit = Some(permit),
        }
        Ok(())
    }

    /// Waits for memory. Returns `None` if the push need not wait any longer because it may now exceed the budget.
    async fn wait(&mut self, kibibytes: u32) -> Result<Option<OwnedSemaphorePermit>, Exhausted> {
        let _waiting = Waiting::begin(&self.budget.waiting);
        tokio::select! {
            biased;
            Ok(permit) = self.budget.kibibytes.clone().acquire_many_owned(kibibytes) => Ok(Some(permit)),
            Ok(excess) = self.budget.excess.clone().acquire_owned(), if self.permit.is_some() => {
                self.excess = Some(excess);
                Ok(None)
            }
            () = sleep(BUDGET_WAIT) => Err(Exhausted),
        }
    }
}

/// Counts a push as waiting until dropped.
struct Waiting(Arc<AtomicUsize>);

impl Waiting {
    fn begin(count: &Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count.clone())
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Other pushes hold the memory that a push needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Exhausted;

/// How long a push waits for memory.
const BUDGET_WAIT: Duration = Duration::from_secs(5);
