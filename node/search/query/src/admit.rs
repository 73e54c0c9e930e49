//! Limits the queries that this node coordinates: how many run at once, and how much memory their results take
//! together.
//!
//! Scans for other coordinators need no admission, so nodes cannot deadlock by waiting for each other. Their groups take the
//! same memory, but without waiting: if there is none, they return fewer groups at a time.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use logmesh_logql::{Budget, Pool};
use logmesh_runtime::limits::{Exceeded, Readers, Slot};
use logmesh_template::Interrupt;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout, timeout_at};

use super::error::QueryError;

/// The limits on the queries that this node coordinates.
#[derive(Debug)]
pub struct Admission {
    queries: Arc<Semaphore>,
    /// The permits of queries that read the archive.
    waiting: Arc<Semaphore>,
    kibibytes: Arc<Semaphore>,
    kibibytes_max: usize,
    /// One answer at a time may be written without memory, so that answers do not wait for each other in a circle.
    excess: Arc<Semaphore>,
}

/// Permission to run a query. When it is dropped, the next query can run.
#[derive(Debug)]
pub struct Admitted {
    query: Mutex<OwnedSemaphorePermit>,
    memory: Memory,
}

/// Memory reserved for the results of a query. Dropping it releases the memory.
#[derive(Debug)]
pub struct Memory {
    kibibytes: Arc<Semaphore>,
    kibibytes_max: usize,
    held: Mutex<OwnedSemaphorePermit>,
    /// The part of the first kibibytes of `held` that no result uses.
    unused: Mutex<usize>,
    /// The kibibytes for which the scans of this query wait.
    awaited: AtomicUsize,
    /// See [`Admission::excess`].
    excess: Arc<Semaphore>,
    exceeding: Mutex<Option<OwnedSemaphorePermit>>,
    /// The query counts for its tenants while it holds memory. Otherwise, unread answers of one tenant could hold all of it.
    _slots: Vec<Slot>,
}

/// Why a query cannot reserve more memory.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub(crate) enum NoMemory {
    /// Other queries have reserved the memory.
    #[error("other queries use all the memory for results (query.memory_max)")]
    Busy,
    /// The query needs more than the limit.
    #[error(
        "the results of this query need more memory than query.memory_max allows; narrow the selector or the time range, or use a longer step"
    )]
    TooLarge,
}

impl From<NoMemory> for QueryError {
    fn from(error: NoMemory) -> Self {
        match error {
            NoMemory::Busy => Self::Busy(error.to_string()),
            NoMemory::TooLarge => Self::invalid(error),
        }
    }
}

impl Admission {
    /// Allows `queries_max` queries at once, whose results may take `bytes_max` together.
    pub fn new(queries_max: usize, bytes_max: u64) -> Self {
        let kibibytes_max = usize::try_from(bytes_max >> 10).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS);
        Self {
            queries: Arc::new(Semaphore::new(queries_max)),
            waiting: Arc::new(Semaphore::new(WAITING_PER_QUERY * queries_max)),
            kibibytes: Arc::new(Semaphore::new(kibibytes_max)),
            kibibytes_max,
            excess: Arc::new(Semaphore::new(1)),
        }
    }

    /// Returns the memory for the groups of one stage of a metric query.
    pub fn budget(&self) -> Budget {
        Budget::new((self.kibibytes_max / STAGES).saturating_mul(1 << 10))
            .sharing(Arc::new(Kibibytes::new(&self.kibibytes, self.kibibytes_max)))
    }

    /// Lets another query run while this one waits for the archive, unless too many wait already.
    pub(super) fn set_aside(&self, admitted: &Admitted) {
        let query = &mut *admitted.query.lock();
        if !Arc::ptr_eq(query.semaphore(), &self.waiting)
            && let Ok(permit) = self.waiting.clone().try_acquire_owned()
        {
            *query = permit;
        }
    }

    /// Waits until a query of `readers` may run. Tenants take turns. After `wait`, fails if a tenant is still at its
    /// limit, and returns `None` if the node is.
    pub(crate) async fn admit(&self, readers: &Readers, wait: Duration) -> Result<Option<Admitted>, Exceeded> {
        let deadline = Instant::now() + wait;
        let slots = readers.start_query(deadline).await?;
        let admitted = async {
            let _turn = readers.turn().await;
            let query = self.queries.clone().acquire_owned().await.ok()?;
            let held = self.kibibytes.clone().acquire_many_owned(FIRST_KIBIBYTES).await.ok()?;
            let memory = Memory::new(held, self.kibibytes_max, &self.excess, slots);
            Some(Admitted { query: Mutex::new(query), memory })
        };
        Ok(timeout_at(deadline, admitted).await.ok().flatten())
    }
}

impl Admitted {
    /// Reserves memory for another `bytes` of results, and waits for it up to [`MEMORY_WAIT`]. If several queries wait
    /// for each other's memory, the first one to time out frees its memory for the others.
    pub(super) async fn reserve(&self, bytes: usize) -> Result<(), NoMemory> {
        let memory = &self.memory;
        // A small query must not queue behind a large one, which may wait for its memory.
        let more = memory.beyond_unused(bytes.div_ceil(1 << 10));
        if more == 0 {
            return Ok(());
        }
        memory.check_fits(more)?;
        memory.awaited.fetch_add(more, Ordering::Relaxed);
        let _awaiting = Awaiting(&memory.awaited, more);
        let more = u32::try_from(more).map_err(|_| NoMemory::TooLarge)?;
        let permit = timeout(MEMORY_WAIT, memory.kibibytes.clone().acquire_many_owned(more)).await;
        let Ok(Ok(permit)) = permit else { return Err(NoMemory::Busy) };
        memory.held.lock().merge(permit);
        Ok(())
    }

    /// Reserves the memory in which a result becomes an answer of `bytes`. Blocks for up to [`MEMORY_WAIT`].
    pub(super) fn reserve_answer(&self, bytes: usize) -> Result<(), NoMemory> {
        let (memory, began) = (&self.memory, std::time::Instant::now());
        let wanted = ANSWER_COPIES * (bytes >> 10);
        if wanted > memory.kibibytes_max && bytes > ANSWER_BYTES_ALLOWED {
            return Err(NoMemory::TooLarge);
        }
        while !memory.try_hold(wanted) {
            if began.elapsed() >= MEMORY_WAIT || Interrupt::is_raised_here() {
                return Err(NoMemory::Busy);
            }
            std::thread::sleep(MEMORY_PAUSE);
        }
        Ok(())
    }

    /// Returns a pool for the groups of this query's scan on this node.
    pub(super) fn loan(&self) -> Arc<Loan> {
        let Memory { kibibytes, kibibytes_max, held, .. } = &self.memory;
        let state = LoanState { held: take_part(&mut held.lock(), 0), used: 0, is_scanning: true };
        Arc::new(Loan { pool: Kibibytes::new(kibibytes, *kibibytes_max), state: Mutex::new(state) })
    }

    /// Like [`Admitted::reserve`], for the result of a scan. Uses the memory of its loan first.
    pub(super) async fn reserve_after(&self, loan: &Loan, bytes: usize) -> Result<(), NoMemory> {
        let kept = take_part(&mut loan.end_scan(), bytes.div_ceil(1 << 10));
        self.memory.check_fits(kept.num_permits())?;
        let missing = bytes.saturating_sub(kept.num_permits() << 10);
        self.memory.held.lock().merge(kept);
        self.reserve(missing).await
    }

    /// Releases the memory of results that the query has dropped.
    pub(super) fn release(&self) {
        self.memory.shrink(FIRST_KIBIBYTES as usize);
        *self.memory.unused.lock() = self.memory.held.lock().num_permits();
    }

    /// Releases the memory of one result that the query has dropped.
    pub(super) fn give_back(&self, kibibytes: usize) {
        let held = &mut *self.memory.held.lock();
        let beyond_first = held.num_permits().saturating_sub(FIRST_KIBIBYTES as usize);
        drop(take_part(held, kibibytes.min(beyond_first)));
    }

    /// Returns the permission for a further scan of this query, which reserves its own memory.
    pub(super) fn beside(&self) -> Self {
        let Memory { kibibytes_max, held, excess, .. } = &self.memory;
        let memory = Memory::new(take_part(&mut held.lock(), 0), *kibibytes_max, excess, Vec::new());
        Self { query: Mutex::new(take_part(&mut self.query.lock(), 0)), memory }
    }

    /// Ends the query, and keeps only the memory for its answer of `bytes`.
    pub fn into_memory(self, bytes: usize) -> Memory {
        self.memory.shrink(bytes.div_ceil(1 << 10));
        self.memory
    }
}

impl Memory {
    fn new(held: OwnedSemaphorePermit, kibibytes_max: usize, excess: &Arc<Semaphore>, slots: Vec<Slot>) -> Self {
        let (kibibytes, (awaited, exceeding)) = (held.semaphore().clone(), Default::default());
        let (unused, held, excess) = (Mutex::new(held.num_permits()), Mutex::new(held), excess.clone());
        Self { kibibytes, kibibytes_max, held, unused, awaited, excess, exceeding, _slots: slots }
    }

    /// Takes up to `kibibytes` of the unused memory, and returns how many are still missing.
    fn beyond_unused(&self, kibibytes: usize) -> usize {
        let unused = &mut *self.unused.lock();
        let taken = kibibytes.min(*unused);
        *unused -= taken;
        kibibytes - taken
    }

    /// Fails if the query could not get `kibibytes` more even if it ran alone. Otherwise, two of its scans would wait for each
    /// other's memory.
    fn check_fits(&self, kibibytes: usize) -> Result<(), NoMemory> {
        let claimed = self.held.lock().num_permits() + self.awaited.load(Ordering::Relaxed);
        if claimed + kibibytes > self.kibibytes_max { Err(NoMemory::TooLarge) } else { Ok(()) }
    }

    /// Returns whether the query holds this much now, or may exceed the memory.
    fn try_hold(&self, kibibytes: usize) -> bool {
        let (mut held, mut exceeding) = (self.held.lock(), self.exceeding.lock());
        let missing = u32::try_from(kibibytes.saturating_sub(held.num_permits())).unwrap_or(u32::MAX);
        if let Ok(more) = self.kibibytes.clone().try_acquire_many_owned(missing) {
            held.merge(more);
            return true;
        }
        *exceeding = exceeding.take().or_else(|| self.excess.clone().try_acquire_owned().ok());
        exceeding.is_some()
    }

    fn shrink(&self, kibibytes: usize) {
        let mut held = self.held.lock();
        let excess = held.num_permits().saturating_sub(kibibytes);
        drop(held.split(excess));
        // An answer is usually a little larger than its result. That alone must not let a slow client delay others.
        self.exceeding.lock().take_if(|_| kibibytes <= ANSWER_COPIES * held.num_permits());
    }
}

/// Subtracts its kibibytes from [`Memory::awaited`] when a wait ends or is cancelled.
struct Awaiting<'a>(&'a AtomicUsize, usize);

impl Drop for Awaiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

/// The memory of all queries, as a pool for groups. They take it in multiples of 1 KiB.
#[derive(Debug)]
struct Kibibytes {
    free: Arc<Semaphore>,
    /// Groups leave this much free. Scans use as much without reserving it, for their blocks and for tables while they grow.
    spared: usize,
}

impl Kibibytes {
    fn new(free: &Arc<Semaphore>, kibibytes_max: usize) -> Self {
        Self { free: free.clone(), spared: kibibytes_max / STAGES }
    }

    fn take(&self, kibibytes: usize) -> Option<OwnedSemaphorePermit> {
        let fits = self.free.available_permits() >= self.spared + kibibytes;
        self.free.clone().try_acquire_many_owned(u32::try_from(kibibytes).ok().filter(|_| fits)?).ok()
    }
}

impl Pool for Kibibytes {
    fn try_take(&self, bytes: usize) -> bool {
        self.take(bytes >> 10).map(OwnedSemaphorePermit::forget).is_some()
    }

    fn give_back(&self, bytes: usize) {
        self.free.add_permits(bytes >> 10);
    }
}

/// A pool that keeps the memory of a scan until its result is reserved. Otherwise, other scans would take this memory while
/// the groups still exist.
#[derive(Debug)]
pub(super) struct Loan {
    pool: Kibibytes,
    state: Mutex<LoanState>,
}

#[derive(Debug)]
struct LoanState {
    held: OwnedSemaphorePermit,
    /// The kibibytes of `held` that were taken and not given back.
    used: usize,
    is_scanning: bool,
}

impl Loan {
    /// Returns the memory that the scan has given back. From now on, the loan keeps none.
    fn end_scan(&self) -> OwnedSemaphorePermit {
        let LoanState { held, used, is_scanning } = &mut *self.state.lock();
        *is_scanning = false;
        take_part(held, held.num_permits() - *used)
    }
}

impl Pool for Loan {
    fn try_take(&self, bytes: usize) -> bool {
        let LoanState { held, used, .. } = &mut *self.state.lock();
        let missing = (*used + (bytes >> 10)).saturating_sub(held.num_permits());
        if missing > 0 {
            let Some(more) = self.pool.take(missing) else { return false };
            held.merge(more);
        }
        *used += bytes >> 10;
        true
    }

    fn give_back(&self, bytes: usize) {
        let LoanState { held, used, is_scanning } = &mut *self.state.lock();
        *used -= bytes >> 10;
        if !*is_scanning {
            drop(take_part(held, bytes >> 10));
        }
    }
}

/// Removes up to `kibibytes` from a permit, and returns them.
fn take_part(permit: &mut OwnedSemaphorePermit, kibibytes: usize) -> OwnedSemaphorePermit {
    permit.split(kibibytes.min(permit.num_permits())).expect("the permit has this many")
}

/// Number of queries that may read the archive in addition to each one of `query.concurrency`.
const WAITING_PER_QUERY: usize = 2;
/// Number of budgets for groups that fit into the memory. One query uses three at a time: for the scan or the merged
/// table, for the answers of the nodes, and for the operators. The fourth is for tables while they grow.
const STAGES: usize = 4;
/// Memory that each query reserves when it starts. Most results are smaller.
const FIRST_KIBIBYTES: u32 = 1 << 10;
/// Maximum time that a running query waits for more memory. A guess.
const MEMORY_WAIT: Duration = Duration::from_secs(5);
/// Time between two attempts of a thread that waits for memory.
const MEMORY_PAUSE: Duration = Duration::from_millis(5);
/// An answer exists next to its result, and then next to the response that contains it.
const ANSWER_COPIES: usize = 2;
/// An answer may have this size even if `query.memory_max` is small. Enough for the maximum of points or entries.
const ANSWER_BYTES_ALLOWED: usize = 80 << 20;

#[cfg(test)]
mod tests {
    use logmesh_runtime::limits::Limiter;

    use super::*;

    const WAIT: Duration = Duration::from_secs(1);

    async fn admit(admission: &Admission) -> Option<Admitted> {
        admission.admit(&Readers::default(), WAIT).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_tenants_take_turns() {
        let (admission, limiter, order) =
            (Admission::new(1, 16 << 20), Limiter::with_rows(&[]), Mutex::new(String::new()));
        let query = async |tenant: char| {
            let _admitted = admission.admit(&limiter.readers(&[tenant.to_string()]), WAIT).await.unwrap().unwrap();
            order.lock().push(tenant);
            tokio::time::sleep(WAIT / 100).await;
        };
        futures::future::join_all("aaaaaabb".chars().map(query)).await;
        assert_eq!(*order.lock(), "aababaaa");
    }

    #[tokio::test(start_paused = true)]
    async fn the_number_of_queries_is_limited() {
        let admission = Admission::new(1, 16 << 20);
        let first = admit(&admission).await.unwrap();
        assert!(admit(&admission).await.is_none());
        // An answer that is being sent counts against the memory, but not against the number of queries.
        let _memory = first.into_memory(1 << 20);
        assert!(admit(&admission).await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn an_unread_answer_counts_for_its_tenant() {
        let admission = Admission::new(9, 16 << 20);
        let readers = Limiter::with_rows(&[("query.tenant_concurrency", "1")]).readers(&["a".to_owned()]);
        let answer = admission.admit(&readers, WAIT).await.unwrap().unwrap().into_memory(1 << 20);
        assert!(admission.admit(&readers, WAIT).await.is_err());
        drop(answer);
        assert!(admission.admit(&readers, WAIT).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn the_memory_of_queries_is_limited() {
        let admission = Admission::new(9, 4 << 20);
        let large = admit(&admission).await.unwrap();
        assert_eq!(large.reserve(3 << 20).await, Ok(()));
        let other = admit(&admission).await.unwrap();
        assert!(admit(&admission).await.is_none());
        assert_eq!(other.reserve((1 << 20) + 1).await, Err(NoMemory::Busy));
        assert_eq!(large.reserve(2 << 20).await, Err(NoMemory::TooLarge));
        large.release();
        assert_eq!(other.reserve(1 << 20).await, Ok(()));
        assert!(admit(&admission).await.is_some());
    }

    #[test]
    fn groups_leave_a_part_of_the_memory_free() {
        let pool = Kibibytes { free: Arc::new(Semaphore::new(4)), spared: 1 };
        assert_eq!([2, 2, 1, 1].map(|kibibytes| pool.try_take(kibibytes << 10)), [true, false, true, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_groups_of_a_finished_scan_keep_their_memory() {
        let admission = Admission::new(9, 16 << 20);
        let (query, free) = (admit(&admission).await.unwrap(), || admission.kibibytes.available_permits() >> 10);
        let loan = query.loan();
        assert!(loan.try_take(8 << 20) && !loan.try_take(4 << 20));
        loan.give_back(8 << 20);
        assert!(loan.try_take(1 << 20));
        assert_eq!(free(), 7);
        assert_eq!((query.reserve_after(&loan, 5 << 20).await, free()), (Ok(()), 9));
        loan.give_back(1 << 20);
        assert_eq!(free(), 10);
        drop(query);
        assert_eq!(free(), 16);
    }

    #[tokio::test(start_paused = true)]
    async fn a_query_does_not_wait_for_its_own_memory() {
        let admission = Admission::new(9, 8 << 20);
        let query = admit(&admission).await.unwrap();
        let loan = query.loan();
        assert!(loan.try_take(3 << 20));
        loan.give_back(3 << 20);
        let results = tokio::join!(biased; query.reserve(6 << 20), query.reserve_after(&loan, 3 << 20));
        assert_eq!(results, (Ok(()), Err(NoMemory::TooLarge)));
        assert_eq!(query.reserve(2 << 20).await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_small_query_does_not_wait_behind_a_large_one() {
        let admission = Admission::new(9, 8 << 20);
        let (large, small) = (admit(&admission).await.unwrap(), admit(&admission).await.unwrap());
        let small = async move { small.reserve(1 << 10).await };
        assert_eq!(tokio::join!(biased; large.reserve(8 << 20), small), (Ok(()), Ok(())));
    }

    #[tokio::test(start_paused = true)]
    async fn one_of_two_queries_that_wait_for_each_others_memory_succeeds() {
        let admission = Admission::new(9, 8 << 20);
        let (first, second) = (admit(&admission).await.unwrap(), admit(&admission).await.unwrap());
        let grow = async |query: Admitted| {
            for _ in 0..6 {
                query.reserve(1 << 20).await?;
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            Ok::<(), NoMemory>(())
        };
        let second = async {
            tokio::time::sleep(Duration::from_micros(1500)).await;
            grow(second).await
        };
        let (first, second) = tokio::join!(grow(first), second);
        assert!(first.is_ok() != second.is_ok(), "{first:?} {second:?}");
    }
}
