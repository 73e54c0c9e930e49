//! Long waits that show their progress, and return a failure instead of panicking.

use std::time::{Duration, Instant};

use crate::harness::size_from_env;

/// A result, or a sentence that says what is wrong or still missing.
pub(super) type Outcome<T = ()> = Result<T, String>;

/// Repeats `ask` until it succeeds. The pauses grow with the wait, because questions add to the costs of the nodes.
pub(super) fn wait<T>(ask: impl FnMut() -> Outcome<T>) -> Outcome<T> {
    wait_within(Duration::from_secs(size_from_env("LOGMESH_AGED_WAIT_SECONDS", 900)), ask)
}

/// Like [`wait`], with this deadline.
pub(super) fn wait_within<T>(deadline: Duration, mut ask: impl FnMut() -> Outcome<T>) -> Outcome<T> {
    let (begun, mut printed) = (Instant::now(), Instant::now());
    loop {
        let missing = match ask() {
            Ok(answer) => return Ok(answer),
            Err(missing) => format!("after {:.0?}: {missing:.500}", begun.elapsed()),
        };
        if begun.elapsed() > deadline {
            return Err(missing);
        }
        if printed.elapsed() > PROGRESS_INTERVAL {
            eprintln!("  {missing}");
            printed = Instant::now();
        }
        std::thread::sleep((begun.elapsed() / 20).clamp(PAUSE_MIN, PAUSE_MAX));
    }
}

/// Fails with `otherwise` unless the condition holds.
pub(super) fn require(holds: bool, otherwise: String) -> Outcome {
    if holds { Ok(()) } else { Err(otherwise) }
}

const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);
