//! Keeps searches and sealing from taking the cores from pushes and from other programs. The limits apply to the whole
//! process.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

/// Sets how many cores searches and sealing use together, and by how much their nice value exceeds that of the process.
/// With 0 or too many `cores`, they use those that the process may use, within the quota of its cgroup.
pub fn limit(cores: usize, nice: u8) {
    CORES.store(cores, Ordering::Relaxed);
    NICE.store(nice, Ordering::Relaxed);
}

/// Lowers the priority of the calling thread, and of the threads that it starts. This cannot be undone. Linux derives the
/// priority of a thread's I/O from it.
pub fn lower_priority() {
    if let Err(error) = rustix::process::nice(NICE.load(Ordering::Relaxed).into()) {
        tracing::debug!(%error, "cannot lower the priority of a thread");
    }
}

/// Makes the first call of [`on_core`] after `time` lower the priority of the calling thread.
pub fn lower_priority_at(time: Option<Instant>) {
    LOWERS_AT.set(time);
}

/// Returns when the priority of the calling thread will be lowered.
pub(crate) fn lowers_at() -> Option<Instant> {
    LOWERS_AT.get()
}

/// Runs `work` as soon as a core is free. Threads take turns in the order of their calls.
pub fn on_core<T>(work: impl FnOnce() -> T) -> T {
    if LOWERS_AT.get().is_some_and(|time| time <= Instant::now()) {
        LOWERS_AT.set(None);
        lower_priority();
    }
    let cores = count();
    // Without a limit, the kernel shares the cores better, because it can interrupt long work.
    if cores >= *OF_HOST || has_core() { work() } else { TURNS.run(cores, work) }
}

/// Runs `wait`, which needs no core. Other threads can have that of the calling thread in the meantime.
pub(crate) fn without_core<T>(wait: impl FnOnce() -> T) -> T {
    if has_core() { TURNS.pause(count(), wait) } else { wait() }
}

/// Runs a read. If it takes longer than one from memory, adds its time to [`time_on_disk`].
pub(crate) fn reading<T>(read: impl FnOnce() -> T) -> T {
    let (began, result) = (Instant::now(), read());
    ON_DISK.set(ON_DISK.get() + Some(began.elapsed()).filter(|time| *time > CACHED_READ_MAX).unwrap_or_default());
    result
}

/// Returns how long the calling thread has waited for the disk.
pub(crate) fn time_on_disk() -> Duration {
    ON_DISK.get()
}

/// Lets the threads that wait for a core go first, so that searches and seals need not wait for the end of long work.
pub(crate) fn take_turns() {
    without_core(|| ());
}

/// Returns a function that gets the size of each finished part of some work. It takes turns once the work exceeds an ordinary
/// seal, which must not fall behind.
pub(crate) fn turns_by_size() -> impl FnMut(usize) {
    let (mut done, mut due) = (0, FIRST_TURN_BYTES);
    move |bytes| {
        done += bytes;
        if done > due {
            due = done + TURN_BYTES;
            take_turns();
        }
    }
}

/// Returns the number of cores for searches and sealing.
pub fn count() -> usize {
    Some(CORES.load(Ordering::Relaxed)).filter(|cores| (1..*AVAILABLE).contains(cores)).unwrap_or(*AVAILABLE)
}

/// Returns whether the calling thread keeps others from a core. It must then not wait for work that needs one.
pub(crate) fn has_core() -> bool {
    HAS_CORE.get()
}

/// Runs `work` on a thread with a low priority, and waits for it. `work` must take no lock that a commit needs.
pub(crate) fn at_low_priority<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let work = Mutex::new(Some(work));
    let run = || on_core(work.lock().take().expect("only one thread runs the work"));
    thread::scope(|scope| {
        let lowered = || {
            lower_priority();
            run()
        };
        match thread::Builder::new().name("seal".to_owned()).spawn_scoped(scope, lowered) {
            Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            Err(_) => run(),
        }
    })
}

/// A queue of threads that want a core.
struct Turns {
    counts: Mutex<Counts>,
    changed: Condvar,
}

struct Counts {
    asked: usize,
    ended: usize,
}

/// Frees a core when dropped.
struct Turn<'a>(&'a Turns);

impl Turns {
    const fn new() -> Self {
        Self { counts: Mutex::new(Counts { asked: 0, ended: 0 }), changed: Condvar::new() }
    }

    fn run<T>(&self, cores: usize, work: impl FnOnce() -> T) -> T {
        self.begin(cores);
        let _turn = Turn(self);
        work()
    }

    /// Ends the turn of the calling thread, runs `wait`, and begins another turn.
    fn pause<T>(&self, cores: usize, wait: impl FnOnce() -> T) -> T {
        drop(Turn(self));
        let waited = catch_unwind(AssertUnwindSafe(wait));
        self.begin(cores);
        waited.unwrap_or_else(|panic| resume_unwind(panic))
    }

    fn begin(&self, cores: usize) {
        let mut counts = self.counts.lock();
        let ticket = counts.asked;
        counts.asked += 1;
        self.changed.wait_while(&mut counts, |counts| ticket >= counts.ended + cores);
        HAS_CORE.set(true);
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        HAS_CORE.set(false);
        self.0.counts.lock().ended += 1;
        self.0.changed.notify_all();
    }
}

/// Returns the number of cores on which the process may run, whatever its quota is.
fn cores_of_host() -> Option<usize> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let mask = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed:"))?;
    Some(mask.chars().filter_map(|digit| digit.to_digit(16)).map(|bits| bits.count_ones() as usize).sum())
}

/// The size of the records that are encoded or decoded in the first turn, and in each further one.
const FIRST_TURN_BYTES: usize = 16 << 20;
const TURN_BYTES: usize = 2 << 20;
/// Ten times the time in which a piece of a block is read from the page cache.
const CACHED_READ_MAX: Duration = Duration::from_micros(150);
static CORES: AtomicUsize = AtomicUsize::new(0);
static NICE: AtomicU8 = AtomicU8::new(0);
static TURNS: Turns = Turns::new();
static AVAILABLE: LazyLock<usize> = LazyLock::new(|| thread::available_parallelism().map_or(1, usize::from));
static OF_HOST: LazyLock<usize> = LazyLock::new(|| cores_of_host().unwrap_or(*AVAILABLE));

thread_local! {
    static ON_DISK: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    static HAS_CORE: Cell<bool> = const { Cell::new(false) };
    static LOWERS_AT: Cell<Option<Instant>> = const { Cell::new(None) };
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn as_many_threads_work_as_there_are_cores() {
        let (turns, pair) = (Turns::new(), Barrier::new(2));
        let (working, most) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let work = || {
            most.fetch_max(working.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            while turns.counts.lock().asked < 8 {
                thread::yield_now();
            }
            pair.wait();
            working.fetch_sub(1, Ordering::SeqCst);
        };
        thread::scope(|scope| (0..8).for_each(|_| _ = scope.spawn(|| turns.run(2, work))));
        assert_eq!(most.into_inner(), 2);
    }

    #[test]
    fn a_waiting_thread_lends_its_core() {
        let turns = Turns::new();
        let other = || thread::scope(|scope| scope.spawn(|| turns.run(1, has_core)).join().unwrap());
        assert!(turns.run(1, || turns.pause(1, other) && has_core()));
    }

    #[test]
    fn a_panic_frees_its_core() {
        let turns = Turns::new();
        assert!(thread::scope(|scope| scope.spawn(|| turns.run(1, || panic!("a bug"))).join()).is_err());
        assert!(turns.run(1, has_core) && !has_core());
    }
}
