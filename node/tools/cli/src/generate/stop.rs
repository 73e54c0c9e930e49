//! Ends all clients together.

use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Whether the run is over.
#[derive(Debug)]
pub(super) struct Stop {
    is_stopped: Mutex<bool>,
    stopped: Condvar,
    /// When the run ends by itself.
    deadline: Option<Instant>,
}

impl Stop {
    pub(super) fn at(deadline: Option<Instant>) -> Self {
        Self { is_stopped: Mutex::new(false), stopped: Condvar::new(), deadline }
    }

    /// Ends the run.
    pub(super) fn stop(&self) {
        *self.is_stopped.lock().unwrap_or_else(PoisonError::into_inner) = true;
        self.stopped.notify_all();
    }

    pub(super) fn is_over(&self) -> bool {
        self.wait(Duration::ZERO)
    }

    /// Waits until `pause` has passed or the run is over. Returns whether it is over.
    pub(super) fn wait(&self, pause: Duration) -> bool {
        let left = self.deadline.map_or(Duration::MAX, |deadline| deadline.saturating_duration_since(Instant::now()));
        let is_stopped = self.is_stopped.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = self.stopped.wait_timeout_while(is_stopped, pause.min(left), |is_stopped| !*is_stopped);
        *waited.unwrap_or_else(PoisonError::into_inner).0 || pause >= left
    }
}
