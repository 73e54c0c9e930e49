//! Remembers whether a receiver fails, and how long to leave it alone.

use std::time::Duration;

use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::Clock;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::receivers::client::{Outcome, Verdict};

/// The recent outcomes of one receiver on this node.
#[derive(Default)]
pub(super) struct Health {
    /// The last outcome, unless it was a success.
    failure: Option<Failure>,
    /// The last pause after a failure. It doubles with each further one.
    backoff: Duration,
    not_before: Option<Instant>,
}

/// A series of failures.
pub(super) struct Failure {
    pub(super) reason: String,
    pub(super) since: Timestamp,
    last: Instant,
}

impl Health {
    /// Records the end of a delivery to the receiver `name`.
    pub(super) fn on_outcome(&mut self, name: &str, verdict: Verdict, reason: &str) {
        self.record(name, verdict, reason);
        match verdict {
            Verdict::Delivered | Verdict::Partial | Verdict::Deferred(_) | Verdict::Refused(_) => {
                self.backoff = Duration::ZERO
            }
            Verdict::Failed(asked) => {
                // Concurrent requests that fail together count once.
                if self.paused_until().is_none() {
                    self.backoff = (2 * self.backoff).clamp(BACKOFF_MIN, BACKOFF_MAX);
                }
                self.pause(self.backoff.max(asked));
            }
        }
    }

    /// Records the end of a trial. A success ends the pause, and a failure causes none.
    pub(super) fn on_trial(&mut self, name: &str, outcome: &Outcome) {
        self.record(name, outcome.verdict, &outcome.reason);
        if outcome.verdict == Verdict::Delivered {
            (self.backoff, self.not_before) = (Duration::ZERO, None);
        }
    }

    /// Lets no delivery begin for at least this time.
    pub(super) fn pause(&mut self, pause: Duration) {
        self.not_before = self.not_before.max(Some(Instant::now() + pause));
    }

    /// Returns the end of the present pause.
    pub(super) fn paused_until(&self) -> Option<Instant> {
        self.not_before.filter(|time| *time > Instant::now())
    }

    /// Returns the last outcome if it is a recent failure. A node that no longer sends never sees a success.
    pub(super) fn failure(&self) -> Option<&Failure> {
        self.failure.as_ref().filter(|failure| failure.last.elapsed() < FAILURE_SHOWN)
    }

    pub(super) fn is_impaired(&self) -> bool {
        self.failure().is_some()
    }

    fn record(&mut self, name: &str, verdict: Verdict, reason: &str) {
        let before = self.failure().map(|failure| failure.since);
        match (verdict == Verdict::Delivered, before) {
            (true, Some(_)) => info!(receiver = name, "receiver works again"),
            (false, None) => warn!(receiver = name, reason, "receiver fails"),
            (true, None) | (false, Some(_)) => {}
        }
        let since = before.unwrap_or_else(Clock::timestamp);
        self.failure =
            (verdict != Verdict::Delivered).then(|| Failure { reason: reason.to_owned(), since, last: Instant::now() });
    }
}

const BACKOFF_MIN: Duration = Duration::from_secs(1);
/// Maximum pause after a failure, unless the receiver asks for more.
const BACKOFF_MAX: Duration = Duration::from_secs(15);
/// The time for which a failure is reported if no further request follows.
const FAILURE_SHOWN: Duration = Duration::from_secs(15 * 60);
