//! Runs the jobs of a backup, a check or a restore on several threads, and shows their progress.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::thread;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};
use logmesh_client::output::{human_bytes, stderr, warn};
use parking_lot::Mutex;

/// Passes the jobs to `work` in order, [`WORKERS`] at a time. Starts no job after an error, and returns the first one.
pub(crate) fn in_parallel<J: Send, E: Send>(
    jobs: impl IntoIterator<Item = J, IntoIter: Send>,
    work: impl Fn(J) -> Result<(), E> + Sync,
) -> Result<(), E> {
    let (jobs, failure) = (Mutex::new(jobs.into_iter()), Mutex::new(None));
    let next = || if failure.lock().is_some() { None } else { jobs.lock().next() };
    let worker = || {
        while let Some(job) = next() {
            if let Err(error) = work(job) {
                failure.lock().get_or_insert(error);
            }
        }
    };
    thread::scope(|scope| (0..WORKERS).for_each(|_| _ = scope.spawn(worker)));
    failure.into_inner().map_or(Ok(()), Err)
}

/// How far a command has come. A terminal shows a bar, and a log gets a line now and then. Threads can share it.
pub struct Progress {
    bar: ProgressBar,
    writes_lines: bool,
    began: Instant,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The work that is done, and all work, in any unit.
    done: u64,
    whole: u64,
    objects: u64,
    bytes: u64,
    lines: u32,
    steps: BTreeMap<&'static str, Duration>,
}

impl Progress {
    /// Starts the clock. A quiet progress shows only warnings.
    pub fn new(is_quiet: bool) -> Self {
        let is_terminal = io::stderr().is_terminal();
        let style = ProgressStyle::with_template("{bar:40} {percent} % {msg}, {eta} left")
            .expect("the template is well formed");
        let bar = if is_terminal && !is_quiet { ProgressBar::new(0).with_style(style) } else { ProgressBar::hidden() };
        Self { bar, writes_lines: !is_terminal && !is_quiet, began: Instant::now(), state: Mutex::default() }
    }

    /// Sets how much work is left.
    pub(crate) fn expect(&self, left: u64) {
        let mut state = self.state.lock();
        state.whole = state.done + left;
        self.bar.set_length(state.whole);
    }

    /// Notes that an object of this size is done, and how much of the work it was.
    pub(crate) fn advance(&self, work: u64, bytes: u64) {
        let mut state = self.state.lock();
        (state.done, state.objects, state.bytes) = (state.done + work, state.objects + 1, state.bytes + bytes);
        let speed = (state.bytes as f64 / self.began.elapsed().as_secs_f64().max(0.001)) as u64;
        let message = format!("{} at {}/s", human_bytes(state.bytes), human_bytes(speed));
        if self.writes_lines && self.began.elapsed() >= LINE_EVERY * (state.lines + 1) {
            state.lines = (self.began.elapsed().as_secs() / LINE_EVERY.as_secs()) as u32;
            let _ = writeln!(stderr(), "{} %, {message}", (state.done * 100 / state.whole.max(1)).min(100));
        }
        self.bar.set_position(state.done);
        self.bar.set_message(message);
    }

    /// Returns the size of the objects that are done.
    pub(crate) fn bytes(&self) -> u64 {
        self.state.lock().bytes
    }

    /// Runs a step, and adds its time to that of its name.
    pub fn time<T>(&self, step: &'static str, run: impl FnOnce() -> T) -> T {
        let (began, value) = (Instant::now(), run());
        *self.state.lock().steps.entry(step).or_default() += began.elapsed();
        value
    }

    pub(crate) fn warn(&self, text: &str) {
        self.bar.suspend(|| warn(text));
    }

    /// Removes the bar. Returns the number and the size of the objects, and the duration.
    pub fn finish(&self) -> (u64, u64, Duration) {
        self.bar.finish_and_clear();
        let state = self.state.lock();
        (state.objects, state.bytes, self.began.elapsed())
    }

    /// Returns the seconds of each step, summed over all threads.
    pub fn seconds(&self) -> BTreeMap<&'static str, f64> {
        let steps = self.state.lock().steps.clone().into_iter().chain([("total", self.began.elapsed())]);
        steps.map(|(step, time)| (step, time.as_secs_f64())).collect()
    }
}

/// The number of objects that are in memory and on their way at the same time. While one is hashed, another is read, and the
/// third is written.
pub(crate) const WORKERS: usize = 3;
const LINE_EVERY: Duration = Duration::from_secs(5);
