//! Measures for how long the searches of this node have a core, and tells coordinators while a scan runs. They conclude from
//! it whether the host is slow, or only has more to read.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

use bytes::Bytes;
use logmesh_protocol::level::Level;
use logmesh_protocol::query::Effort;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::wire::{Answer, encode_answer};

/// Measures the effort of all searches, from one reading to the next.
pub struct Gauge {
    worked: Duration,
    at: Instant,
}

/// The content of an [`Answer::Report`] before the result.
#[derive(Serialize, Deserialize)]
struct Told {
    worked_micros: u64,
    passed_micros: u64,
}

/// The threads that begin searches. Their helpers are left out, so that hosts with more cores do not count as faster.
struct Threads {
    /// The scheduler's statistics of each running thread.
    running: Vec<(ThreadId, File)>,
    /// The CPU time of those that have ended.
    ended: Duration,
}

impl Gauge {
    /// Time between two readings while a scan runs. Much shorter than the minimum of `query.silent_after`, so that a working
    /// node never counts as silent.
    pub const EVERY: Duration = Duration::from_millis(200);

    /// Begins to measure.
    pub fn start() -> Self {
        let threads = THREADS.lock();
        let worked = threads.ended + threads.running.iter().map(|(_, file)| cpu_time(file)).sum::<Duration>();
        Self { worked, at: Instant::now() }
    }

    /// Returns the frame that tells a coordinator that a scan still runs.
    pub fn frame(&mut self, level: Level) -> Bytes {
        let Effort { worked, passed } = self.read();
        let told = Told { worked_micros: worked.as_micros() as u64, passed_micros: passed.as_micros() as u64 };
        let report = Answer::Report(serde_json::to_string(&told).expect("two numbers are valid JSON"));
        encode_answer(level, report).pop().expect("each answer has a frame")
    }

    /// Returns the effort since the last reading. It is empty if the kernel does not tell the CPU time.
    pub(super) fn read(&mut self) -> Effort {
        let before = std::mem::replace(self, Self::start());
        let effort = Effort { worked: self.worked.saturating_sub(before.worked), passed: self.at - before.at };
        if self.worked.is_zero() { Effort::default() } else { effort }
    }
}

/// Decodes the report in a frame of [`Gauge::frame`].
pub(super) fn decode_effort(text: &str) -> Option<Effort> {
    let Told { worked_micros, passed_micros } = serde_json::from_str(text).ok()?;
    Some(Effort { worked: Duration::from_micros(worked_micros), passed: Duration::from_micros(passed_micros) })
}

/// Counts the CPU time of the calling thread from now on.
pub(super) fn add_thread() {
    if let Ok(file) = File::open("/proc/thread-self/schedstat") {
        THREADS.lock().running.push((thread::current().id(), file));
    }
}

/// Notes that the calling thread ends.
pub(super) fn remove_thread() {
    let (Threads { running, ended }, own) = (&mut *THREADS.lock(), thread::current().id());
    running.extract_if(.., |(id, _)| *id == own).for_each(|(_, file)| *ended += cpu_time(&file));
}

/// Returns the first field of a file `schedstat` (Linux, Documentation/scheduler/sched-stats.rst).
fn cpu_time(file: &File) -> Duration {
    let mut bytes = [0; 64];
    let length = file.read_at(&mut bytes, 0).unwrap_or(0);
    let nanos = str::from_utf8(&bytes[..length]).ok().and_then(|text| text.split(' ').next()?.parse().ok());
    Duration::from_nanos(nanos.unwrap_or(0))
}

static THREADS: Mutex<Threads> = Mutex::new(Threads { running: Vec::new(), ended: Duration::ZERO });
