//! Works on items on all cores, and passes on the results in the order of the items.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::cores::{self, on_core};
use crate::db::View;
use crate::reads::{Latency, Reads};

/// Runs `work` for each item, and passes its index and result to `sink`, in the order of the items. Ends when `sink`
/// breaks.
///
/// The calling thread runs `sink`, and works on items while it waits. It begins alone, because many calls end sooner than
/// other threads could start. Longer calls share the threads, because the result of each thread takes memory. More threads
/// than cores work if the calling thread waits for the disk for a third of its time.
pub(crate) fn in_order<T: Sync, R: Send>(
    pace: Pace,
    items: &[T],
    work: &(impl Fn(&T) -> R + Sync),
    sink: &mut impl FnMut(usize, R) -> ControlFlow<()>,
) -> ControlFlow<()> {
    let work = |item| on_core(|| work(item));
    let mut sink = |at, result| on_core(|| sink(at, result));
    let (began, on_disk, mut next) = (Instant::now(), cores::time_on_disk(), 0);
    let (alone, threads, if_slow) = match pace {
        Pace::Cores { alone, if_slow } => (Some(alone).filter(|alone| !alone.is_zero()), cores::count(), if_slow),
        Pace::Slow { threads } | Pace::Waiting { threads } => (None, threads.max(cores::count()), 0),
    };
    let is_alone = |next| next + 1 == items.len() || alone.is_some_and(|alone| next == 0 || began.elapsed() < alone);
    while next < items.len() && is_alone(next) {
        sink(next, work(&items[next]))?;
        next += 1;
    }
    if next == items.len() {
        return ControlFlow::Continue(());
    }
    let state = Mutex::new(State { first: next, results: VecDeque::new(), end: items.len(), is_slow: false });
    let queue = Queue { pace, state, changed: Condvar::new(), work: &|at| work(&items[at]) };
    pace.calls().fetch_add(1, Ordering::Relaxed);
    let helped = &Mutex::new(Reads::default());
    let flow = thread::scope(|scope| {
        let (_stop, queue, lowers_at) = (Stop(&queue), &queue, cores::lowers_at());
        let (mut running, most) = (1, if cores::has_core() { 1 } else { items.len() - next });
        (next..items.len()).try_for_each(|at| {
            let is_slow = running < if_slow && (cores::time_on_disk() - on_disk) * 3 > began.elapsed();
            if is_slow {
                queue.state.lock().is_slow = true;
            }
            while running
                < most.min(pace.results_max(is_slow)).min(if is_slow { threads.max(if_slow) } else { threads })
            {
                // If a thread cannot start, the others do its work.
                let _ = thread::Builder::new().name("scan".to_owned()).spawn_scoped(scope, move || {
                    let (((), reads), mut all) = (Reads::of(|| queue.help(lowers_at)), helped.lock());
                    *all = all.plus(reads);
                });
                running += 1;
            }
            sink(at, queue.take())
        })
    });
    helped.lock().note();
    flow
}

/// How many threads work on items.
#[derive(Clone, Copy)]
pub(crate) enum Pace {
    /// One for each core, after the calling thread has worked alone for this time, and on one item unless it is zero.
    /// `if_slow` threads work if the disk turns out to be slow.
    Cores { alone: Duration, if_slow: usize },
    /// This many from the start, because the disk is known to be slow.
    Slow { threads: usize },
    /// This many, or fewer if other calls run, because the threads mostly wait for the network.
    Waiting { threads: usize },
}

impl Pace {
    /// Returns the pace for reading the headers and indexes of a view.
    pub(crate) fn of_indexes(view: &View<'_>) -> Self {
        Self::of_small_reads(view, ALONE)
    }

    /// Returns the pace for consulting window indexes. One can take long, so the other cores do not wait for the first.
    pub(crate) fn of_windows(view: &View<'_>) -> Self {
        Self::of_small_reads(view, Duration::ZERO)
    }

    fn of_small_reads(view: &View<'_>, alone: Duration) -> Self {
        match (view.foreign(), view.delays.latency()) {
            (None, Latency::Memory) => Self::Cores { alone, if_slow: SLOW_INDEX_THREADS },
            (None, Latency::Disk) => Self::Slow { threads: SLOW_INDEX_THREADS },
            (None, Latency::Network) => Self::Slow { threads: INDEX_THREADS },
            (Some(_), _) => Self::Waiting { threads: INDEX_THREADS },
        }
    }

    /// Returns the pace for reading blocks of a view that have at most `raw_bytes` each.
    pub(crate) fn of_blocks(view: &View<'_>, alone: Duration, raw_bytes: u64) -> Self {
        let fitting = (BLOCKS_BYTES_MAX / raw_bytes.max(1)) as usize;
        match (view.foreign(), view.delays.latency()) {
            (None, Latency::Memory) => Self::Cores { alone, if_slow: BLOCK_THREADS },
            (None, Latency::Disk) => Self::Slow { threads: BLOCK_THREADS },
            (None, Latency::Network) => Self::Slow { threads: fitting.clamp(BLOCK_THREADS, NETWORK_BLOCK_THREADS) },
            (Some(_), _) => Self::Waiting { threads: BLOCK_THREADS },
        }
    }

    /// Returns how many small items a thread takes at a time, if a core should take `most`.
    pub(crate) fn chunk(self, most: usize) -> usize {
        match self {
            Self::Cores { .. } => most,
            Self::Slow { .. } | Self::Waiting { .. } => most.div_ceil(INDEX_THREADS),
        }
    }

    /// Returns the number of running calls with several threads at this pace.
    fn calls(self) -> &'static AtomicUsize {
        match self {
            Self::Cores { .. } | Self::Slow { .. } => &CALLS,
            Self::Waiting { .. } => &WAITING_CALLS,
        }
    }

    /// Returns for how many items a call may have results or running work. Each can have the size of a block.
    fn results_max(self, is_slow: bool) -> usize {
        let calls = self.calls().load(Ordering::Relaxed).max(1);
        let threads = match self {
            Self::Cores { if_slow, .. } if is_slow => if_slow,
            Self::Slow { threads } => threads,
            Self::Cores { .. } | Self::Waiting { .. } => 0,
        };
        let most = cores::count().max(threads) + RESULTS_AHEAD;
        match self {
            Self::Cores { .. } | Self::Slow { .. } => (2 * most).div_ceil(calls).min(most),
            Self::Waiting { threads } => threads.max(most).div_ceil(calls),
        }
    }
}

/// Distributes items among threads, and collects the results.
struct Queue<'a, R> {
    pace: Pace,
    state: Mutex<State<R>>,
    changed: Condvar,
    work: &'a (dyn Fn(usize) -> R + Sync),
}

struct State<R> {
    /// The index of the item whose result is passed on next.
    first: usize,
    /// The results from `first` on. `None` while a thread works on the item.
    results: VecDeque<Option<thread::Result<R>>>,
    /// No work begins on items from this index on.
    end: usize,
    /// Whether the threads wait for the disk.
    is_slow: bool,
}

/// Stops the other threads when dropped.
struct Stop<'a, R>(&'a Queue<'a, R>);

impl<R> Queue<'_, R> {
    /// Returns the next result.
    fn take(&self) -> R {
        let mut state = self.state.lock();
        loop {
            if let Some(result) = state.results.pop_front_if(|result| result.is_some()).flatten() {
                state.first += 1;
                drop(state);
                self.changed.notify_all();
                return result.unwrap_or_else(|panic| resume_unwind(panic));
            }
            self.work_or_wait(&mut state);
        }
    }

    /// Works until no item is left. Lowers the priority of its thread when the calling thread does.
    fn help(&self, lowers_at: Option<Instant>) {
        cores::lower_priority_at(lowers_at);
        let mut state = self.state.lock();
        while state.first + state.results.len() < state.end {
            self.work_or_wait(&mut state);
        }
    }

    fn work_or_wait(&self, state: &mut MutexGuard<'_, State<R>>) {
        let at = state.first + state.results.len();
        if at >= state.end || state.results.len() >= self.pace.results_max(state.is_slow) {
            return self.changed.wait(state);
        }
        state.results.push_back(None);
        let result = MutexGuard::unlocked(state, || catch_unwind(AssertUnwindSafe(|| (self.work)(at))));
        let place = at - state.first;
        state.results[place] = Some(result);
        self.changed.notify_all();
    }
}

impl<R> Drop for Stop<'_, R> {
    fn drop(&mut self) {
        self.0.pace.calls().fetch_sub(1, Ordering::Relaxed);
        self.0.state.lock().end = 0;
        self.0.changed.notify_all();
    }
}

/// The number of calls that can have several threads.
static CALLS: AtomicUsize = AtomicUsize::new(0);
/// The same for calls whose threads mostly wait.
static WAITING_CALLS: AtomicUsize = AtomicUsize::new(0);
/// Number of threads that read headers and indexes from objects, or from a disk behind a network. A guess.
const INDEX_THREADS: usize = 32;
/// Number of threads that read them from another slow disk.
const SLOW_INDEX_THREADS: usize = 16;
/// Number of threads that read the blocks of objects, or from a slow disk. Each needs the memory of a block.
const BLOCK_THREADS: usize = 8;
/// Maximum threads that read smaller blocks from a disk behind a network, and the maximum size of the lines in all these blocks.
const NETWORK_BLOCK_THREADS: usize = 32;
const BLOCKS_BYTES_MAX: u64 = 48 << 20;
/// How long the calling thread works alone. Starting a thread takes about half as long.
pub(crate) const ALONE: Duration = Duration::from_micros(200);
/// How long a count of a few streams runs alone. Most such counts are rules, whose CPU time matters more than their delay.
pub(crate) const ALONE_FOR_FEW: Duration = Duration::from_millis(8);
/// Maximum results that wait for the sink, in addition to one for each thread.
const RESULTS_AHEAD: usize = 4;

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    const PACE: Pace = Pace::Cores { alone: ALONE, if_slow: BLOCK_THREADS };

    #[test]
    fn results_arrive_in_order_until_the_sink_breaks() {
        let items: Vec<usize> = (0..100).collect();
        let (started, mut results) = (AtomicUsize::new(0), Vec::new());
        let work = |item: &usize| {
            started.fetch_add(1, Ordering::Relaxed);
            // Later items are faster.
            std::thread::sleep(std::time::Duration::from_micros(100 - *item as u64));
            item * 2
        };
        let flow = in_order(PACE, &items, &work, &mut |at, result| {
            results.push((at, result));
            if at == 50 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        assert_eq!((flow, results), (ControlFlow::Break(()), (0..=50).map(|at| (at, at * 2)).collect()));
        assert!(started.into_inner() <= 51 + cores::count() + RESULTS_AHEAD);
    }

    #[test]
    fn only_one_item_is_worked_on_until_the_first_result() {
        let started = AtomicUsize::new(0);
        let flow =
            in_order(PACE, &[(); 9], &|()| started.fetch_add(1, Ordering::Relaxed), &mut |_, _| ControlFlow::Break(()));
        assert_eq!((flow, started.into_inner()), (ControlFlow::Break(()), 1));
    }

    #[test]
    fn two_items_are_worked_on_at_the_same_time() {
        if cores::count() < 2 {
            return;
        }
        let (barrier, mut results) = (Barrier::new(2), 0);
        // The second and third item wait for each other.
        let work = |at: &usize| if (1..3).contains(at) { _ = barrier.wait() } else { thread::sleep(ALONE) };
        let flow = in_order(PACE, &[0, 1, 2, 3], &work, &mut |_, _| {
            results += 1;
            ControlFlow::Continue(())
        });
        assert_eq!((flow, results), (ControlFlow::Continue(()), 4));
    }

    #[test]
    fn more_threads_than_cores_wait_at_the_same_time() {
        let threads = cores::count() + RESULTS_AHEAD + 1;
        let barrier = Barrier::new(cores::count() + 1);
        let work = |at: &usize| *at <= cores::count() && barrier.wait().is_leader();
        let items = Vec::from_iter(0..threads);
        // Calls of other tests take their share of the threads.
        let flow =
            in_order(Pace::Waiting { threads: 64 * threads }, &items, &work, &mut |_, _| ControlFlow::Continue(()));
        assert_eq!(flow, ControlFlow::Continue(()));
    }

    #[test]
    fn further_threads_read_from_a_slow_disk() {
        let mut threads = std::collections::HashSet::new();
        let work = |_: &()| (cores::reading(|| thread::sleep(20 * ALONE)), thread::current().id()).1;
        let _ = in_order(PACE, &[(); 200], &work, &mut |_, thread| {
            threads.insert(thread);
            ControlFlow::Continue(())
        });
        assert!(threads.len() > cores::count().min(BLOCK_THREADS / 2), "{threads:?}");
    }

    #[test]
    #[should_panic(expected = "a broken item")]
    fn a_panic_reaches_the_caller() {
        let work = |item: &u8| {
            thread::sleep(ALONE);
            assert_ne!(*item, 3, "a broken item");
        };
        let _ = in_order(PACE, &[1, 2, 3, 4], &work, &mut |_, ()| ControlFlow::Continue(()));
    }
}
