//! Estimates when long work will end, from how fast its remainder has shrunk.

use std::time::Duration;

use crate::time::Instant;

/// The remaining work of a refill or a handover.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Remaining {
    /// Number of batches.
    pub batches: u64,
    /// The time that they take at the pace so far. None while there is no pace, or the work stands still.
    pub time: Option<Duration>,
}

/// The course of work that has not ended.
#[derive(Debug, Default)]
pub(super) struct Progress {
    batches: u64,
    /// The steps that are left, and those that are done.
    left: u64,
    done: u64,
    began: Instant,
    advanced: Instant,
}

impl Progress {
    /// Notes how many batches are left, and how many steps they need. Both can grow when more work turns up.
    pub(super) fn note(&mut self, now: Instant, batches: u64, left: u64) {
        if self.left == 0 || left == 0 {
            (self.done, self.began) = (0, now);
        } else if left < self.left {
            (self.done, self.advanced) = (self.done + self.left - left, now);
        }
        (self.batches, self.left) = (batches, left);
    }

    pub(super) fn remaining(&self, now: Instant) -> Remaining {
        let millis = (now.since(self.began).as_millis() * u128::from(self.left)).checked_div(u128::from(self.done));
        let time = millis.and_then(|millis| u64::try_from(millis).ok()).map(Duration::from_millis);
        Remaining { batches: self.batches, time: time.filter(|_| now.since(self.advanced) < STANDSTILL) }
    }
}

/// Work that has not advanced for this long has no estimate.
const STANDSTILL: Duration = Duration::from_secs(60);
