//! The memory that all pushes share, from the arrival of their first bytes until their records are stored.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep};

/// Maximum memory that all pushes together may hold. At the limit, a push waits up to `BUDGET_WAIT` in all and is
/// then refused with a 429.
///
/// Pushes reserve memory in steps. They could therefore deadlock: each holds a part and waits for the rest. To prevent
/// this, one push at a time may exceed the budget. When this push ends, its memory is free for the others.
///
/// One tenant can use up the budget. An additional reserve is therefore open to tenants whose whole [`Demand`] fits into it.
#[derive(Clone, Debug)]
pub struct Budget {
    kibibytes: Arc<Semaphore>,
    kibibytes_max: u32,
    reserve: Arc<Semaphore>,
    /// The permit to exceed the budget.
    excess: Arc<Semaphore>,
    /// When a push last began to wait for memory.
    short_at: Arc<Mutex<Option<Instant>>>,
}

impl Budget {
    /// Returns a budget of `bytes_max`.
    pub fn new(bytes_max: u64) -> Self {
        let kibibytes_max = u32::try_from(bytes_max >> 10).unwrap_or(u32::MAX).max(1);
        Self {
            kibibytes: Arc::new(Semaphore::new(kibibytes_max as usize)),
            kibibytes_max,
            reserve: Arc::new(Semaphore::new((kibibytes_max / RESERVE_DIVISOR) as usize)),
            excess: Arc::new(Semaphore::new(1)),
            short_at: Arc::default(),
        }
    }

    /// Returns a share that holds nothing yet, and that cannot use the reserve.
    pub fn share(&self) -> Share {
        Share { budget: self.clone(), permit: None, reserve: None, excess: None, claim: None, waited: Duration::ZERO }
    }

    /// Returns a share that holds nothing yet, for the tenant with this demand.
    pub fn share_of(&self, demand: Demand) -> Share {
        Share { claim: Some(Claim { demand, kibibytes: 0 }), ..self.share() }
    }
}

/// The kibibytes that all pushes of a tenant hold or wait for.
#[derive(Clone, Debug, Default)]
pub struct Demand(Arc<AtomicUsize>);

/// The part of one push in a [`Demand`].
#[derive(Debug)]
struct Claim {
    demand: Demand,
    kibibytes: usize,
}

impl Claim {
    /// Changes this part, and returns the whole demand.
    fn set(&mut self, kibibytes: usize) -> usize {
        self.demand.0.fetch_sub(std::mem::replace(&mut self.kibibytes, kibibytes), Ordering::Relaxed);
        self.demand.0.fetch_add(kibibytes, Ordering::Relaxed) + kibibytes
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// The memory that one push has reserved from the [`Budget`]. Dropping the share releases the memory.
#[derive(Debug)]
pub struct Share {
    budget: Budget,
    permit: Option<OwnedSemaphorePermit>,
    reserve: Option<OwnedSemaphorePermit>,
    excess: Option<OwnedSemaphorePermit>,
    claim: Option<Claim>,
    waited: Duration,
}

impl Share {
    /// Returns whether other pushes wait for the memory of this share, or were just refused and will come again.
    pub fn is_short(&self) -> bool {
        self.permit.is_some() && self.budget.short_at.lock().is_some_and(|at| at.elapsed() < SHORT_FOR)
    }

    /// Returns whether pushes hold more than half of the budget, so that they arrive faster than the node stores them.
    pub fn is_crowded(&self) -> bool {
        self.budget.kibibytes.available_permits() < self.budget.kibibytes_max as usize / 2
    }

    /// Releases the share, then reserves `bytes`. The push therefore holds no memory while it waits.
    pub async fn retake(&mut self, bytes: usize) -> Result<(), Exhausted> {
        (self.permit, self.reserve, self.excess) = (None, None, None);
        self.grow(bytes).await
    }

    /// Reserves more memory if the share is smaller than `bytes`. If `bytes` exceeds the whole budget, reserves the
    /// whole budget.
    pub async fn grow(&mut self, bytes: usize) -> Result<(), Exhausted> {
        let wanted = u32::try_from(bytes >> 10).unwrap_or(u32::MAX).saturating_add(1).min(self.budget.kibibytes_max);
        let had: u32 = self.permit.iter().chain(&self.reserve).map(|permit| permit.num_permits() as u32).sum();
        let Some(more) = wanted.checked_sub(had).filter(|more| *more > 0 && self.excess.is_none()) else {
            return Ok(());
        };
        let reserve_max = (self.budget.kibibytes_max / RESERVE_DIVISOR) as usize;
        let is_small = self.claim.as_mut().is_some_and(|claim| claim.set(wanted as usize) <= reserve_max);
        if let Ok(permit) = self.budget.kibibytes.clone().try_acquire_many_owned(more) {
            merge(&mut self.permit, permit);
        } else if is_small && let Ok(permit) = self.budget.reserve.clone().try_acquire_many_owned(more) {
            merge(&mut self.reserve, permit);
        } else if let Some(permit) = self.wait(more).await? {
            merge(&mut self.permit, permit);
        }
        Ok(())
    }

    /// Waits for memory. Returns `None` if the push need not wait any longer because it may now exceed the budget.
    async fn wait(&mut self, kibibytes: u32) -> Result<Option<OwnedSemaphorePermit>, Exhausted> {
        let began = Instant::now();
        *self.budget.short_at.lock() = Some(began);
        let outcome = tokio::select! {
            biased;
            Ok(permit) = self.budget.kibibytes.clone().acquire_many_owned(kibibytes) => Ok(Some(permit)),
            Ok(excess) = self.budget.excess.clone().acquire_owned(), if self.permit.is_some() => {
                self.excess = Some(excess);
                Ok(None)
            }
            () = sleep(BUDGET_WAIT.saturating_sub(self.waited)) => Err(Exhausted),
        };
        self.waited += began.elapsed();
        outcome
    }
}

fn merge(held: &mut Option<OwnedSemaphorePermit>, permit: OwnedSemaphorePermit) {
    match held {
        Some(held) => held.merge(permit),
        None => *held = Some(permit),
    }
}

/// Other pushes hold the memory that a push needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exhausted;

/// How long a push waits for memory. Its client can then turn to another node within a second.
const BUDGET_WAIT: Duration = Duration::from_millis(500);
/// How long memory counts as short after a push began to wait. Covers its wait, and the pause until it is sent again.
const SHORT_FOR: Duration = Duration::from_secs(2);
/// The reserve is a quarter of the budget, and so a fifth of the total.
const RESERVE_DIVISOR: u32 = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_tenant_that_uses_up_the_budget_does_not_block_a_small_one() {
        let (budget, loud, quiet) = (Budget::new(1 << 20), Demand::default(), Demand::default());
        let mut all = budget.share_of(loud.clone());
        all.grow(1 << 20).await.unwrap();
        assert_eq!(budget.share_of(loud).grow(1).await, Err(Exhausted));
        for _ in 0..3 {
            assert_eq!(budget.share_of(quiet.clone()).grow(200 << 10).await, Ok(()));
        }
        assert_eq!(budget.share_of(quiet).grow(300 << 10).await, Err(Exhausted));
    }

    #[tokio::test(start_paused = true)]
    async fn the_waits_of_a_push_add_up_to_less_than_a_second() {
        let (budget, began) = (Budget::new(1 << 20), Instant::now());
        let (mut first, mut second, mut late) = (budget.share(), budget.share(), budget.share());
        first.grow(100 << 10).await.unwrap();
        second.grow(900 << 10).await.unwrap();
        let free = async {
            sleep(Duration::from_millis(400)).await;
            drop(first);
        };
        assert_eq!(tokio::join!(late.grow(100 << 10), free).0, Ok(()));
        assert_eq!(late.retake(500 << 10).await, Err(Exhausted));
        assert!(began.elapsed() < Duration::from_millis(600) && second.is_short() && second.is_crowded());
    }
}
