//! Shares the machine between the tests by weight. Each test begins with `let _turn = Weight::Light.turn();` or the like.
//!
//! `.cargo/config.toml` gives each test a thread, so all tests queue at the start. The heaviest go first. Therefore the
//! tests that run alone follow each other, and the light ones fill what the heavy ones leave. No test starves, because
//! each queues only once.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::sync::{Condvar, LazyLock, Mutex, MutexGuard};
use std::thread;
use std::time::Instant;

use crate::binary::{binary, cache_directory};

/// How much of the machine a test needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    /// Mostly waits, or ends within a few seconds.
    Light,
    /// Keeps a core busy.
    Heavy,
    /// Measures time or CPU time, depends on a short period, or keeps all cores busy. Also a test that adds network
    /// interfaces, because Chromium then aborts its requests.
    Alone,
}

/// A test's share of the machine. Dropping it lets the next tests start.
#[must_use]
pub struct Turn {
    weight: Weight,
    queued: Instant,
    started: Instant,
    cpu_seconds_before: f64,
}

struct Machine {
    free_units: usize,
    /// The weights and names of the waiting tests, in the order in which they may start.
    queue: BTreeSet<(Reverse<Weight>, String)>,
}

impl Weight {
    /// Waits until the machine has capacity for this test.
    pub fn turn(self) -> Turn {
        assert!(!HAS_TURN.replace(true), "a test takes one turn, because a second one could wait for the first");
        // Builds the binary before any deadline runs.
        binary();
        let (queued, place) = (Instant::now(), (Reverse(self), test_name()));
        let mut machine = machine();
        machine.queue.insert(place.clone());
        machine = CHANGED.wait_while(machine, |machine| machine.next() != Some(&place)).expect(NO_PANIC);
        machine.queue.remove(&place);
        machine.free_units -= self.units();
        CHANGED.notify_all();
        drop(machine);
        Turn { weight: self, queued, started: Instant::now(), cpu_seconds_before: cpu_seconds() }
    }

    fn units(self) -> usize {
        match self {
            Self::Light => 1,
            Self::Heavy => HEAVY_UNITS,
            Self::Alone => *ALL_UNITS,
        }
    }
}

impl Machine {
    /// Returns the first waiting test that fits. No test overtakes one that runs alone.
    fn next(&self) -> Option<&(Reverse<Weight>, String)> {
        let (Reverse(weight), _) = self.queue.first()?;
        let candidates = if *weight == Weight::Alone { 1 } else { usize::MAX };
        self.queue.iter().take(candidates).find(|(Reverse(weight), _)| weight.units() <= self.free_units)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let (waited, ran) = ((self.started - self.queued).as_secs_f64(), self.started.elapsed().as_secs_f64());
        let cpu = cpu_seconds() - self.cpu_seconds_before;
        let line = format!("{waited:.1}\t{ran:.1}\t{cpu:.1}\t{:?}\t{}\n", self.weight, test_name());
        if let Some(mut file) = TIMES.as_ref() {
            let _ = file.write_all(line.as_bytes());
        }
        HAS_TURN.set(false);
        machine().free_units += self.weight.units();
        CHANGED.notify_all();
    }
}

fn machine() -> MutexGuard<'static, Machine> {
    static MACHINE: LazyLock<Mutex<Machine>> =
        LazyLock::new(|| Mutex::new(Machine { free_units: *ALL_UNITS, queue: BTreeSet::new() }));
    MACHINE.lock().expect(NO_PANIC)
}

fn test_name() -> String {
    thread::current().name().expect("a test takes its turn on its own thread").to_owned()
}

/// Returns the CPU time of this process and its finished children. That includes the tests that run at the same time.
fn cpu_seconds() -> f64 {
    let text = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields = text.rsplit(") ").next().unwrap_or_default().split(' ');
    // Linux counts in hundredths of a second.
    fields.skip(11).take(4).filter_map(|ticks| ticks.parse::<f64>().ok()).sum::<f64>() / 100.0
}

thread_local! {
    static HAS_TURN: Cell<bool> = const { Cell::new(false) };
}
static CHANGED: Condvar = Condvar::new();
/// The seconds that each test of the last run waited, ran and computed.
static TIMES: LazyLock<Option<File>> = LazyLock::new(|| {
    let mut file = File::create(cache_directory().join("e2e-times.tsv")).ok()?;
    file.write_all(b"waited\tran\tcpu\tweight\ttest\n").ok().map(|()| file)
});
static ALL_UNITS: LazyLock<usize> =
    LazyLock::new(|| UNITS_PER_CORE * thread::available_parallelism().map_or(1, usize::from).min(CORES_MAX));
const UNITS_PER_CORE: usize = 4;
const HEAVY_UNITS: usize = 3;
/// Beyond this number of cores, the disk and the memory limit the tests. A guess.
const CORES_MAX: usize = 8;
const NO_PANIC: &str = "no test panics while it holds the lock";
