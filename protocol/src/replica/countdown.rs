//! Periods of running time, such as the notice before a shorter retention. No downtime, suspension or wall clock
//! shortens them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::time::Instant;

/// The progress of one period. Its length is a setting that can change, so each call names it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Countdown {
    /// How long the node has run in the period.
    pub(super) ran: Duration,
}

impl Countdown {
    /// Adds a [step](Stopwatch::step), up to the end of the `period`. Returns whether the period is over.
    pub(super) fn count(&mut self, step: Duration, period: Duration) -> bool {
        self.ran = (self.ran + step).min(period);
        self.ran == period
    }

    /// Returns how long the node must still run.
    pub(super) fn left(self, period: Duration) -> Duration {
        period.saturating_sub(self.ran)
    }

    /// Rounds down, so that a saved countdown changes only [`SAVED_STEPS`] times in its `period`.
    pub(super) fn coarse(self, period: Duration) -> Self {
        let step = (period / SAVED_STEPS).as_secs().max(1);
        Self { ran: Duration::from_secs(self.ran.as_secs() / step * step) }
    }
}

/// Measures the steps by which periodic work advances its countdowns.
#[derive(Debug, Default)]
pub(super) struct Stopwatch {
    /// When the last step ended.
    pub(super) read_at: Option<Instant>,
}

impl Stopwatch {
    /// Returns the running time since the previous call, or zero at the first one. The caller's work is due every `interval`.
    ///
    /// The monotonic clock goes on while the process is suspended. So a step has at most [`STEP_INTERVALS_MAX`] intervals.
    pub(super) fn step(&mut self, now: Instant, interval: Duration) -> Duration {
        now.since(self.read_at.replace(now).unwrap_or(now)).min(interval * STEP_INTERVALS_MAX)
    }
}

/// Maximum length of a step, in intervals. Work that is late by up to one interval loses no time.
const STEP_INTERVALS_MAX: u32 = 2;
/// How often a countdown is saved. A restart sets a period of a day back by at most five minutes.
const SAVED_STEPS: u32 = 288;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_work_loses_no_time_and_a_suspension_counts_for_two_intervals() {
        let (mut stopwatch, seconds) = (Stopwatch::default(), Duration::from_secs);
        let steps = [5, 15, 34, 9_000, 9_010].map(|at| stopwatch.step(Instant::default() + seconds(at), seconds(10)));
        assert_eq!(steps, [0, 10, 19, 20, 10].map(seconds));
    }
}
