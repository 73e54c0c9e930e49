//! Failure detection for one peer, as in `node/mesh/gossip/src/detector.rs`.

/// The failure detector of one node for one peer.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FailureDetector {
    /// Time of the last new heartbeat, in milliseconds.
    pub(super) last: i32,
    /// Start of the sampling window, in milliseconds.
    pub(super) since: i32,
    /// Number of heartbeats in the sampling window.
    pub(super) count: u16,
    /// Number of the peer's run in which it sent the latest heartbeat.
    pub(super) start: u16,
    pub(super) is_live: bool,
    /// Whether the peer's address is known.
    pub(super) is_contact: bool,
}

impl FailureDetector {
    /// Updates `is_live`. Returns whether it changed. A `fixed` limit of silence, in milliseconds, replaces that of phi.
    pub(super) fn update(&mut self, now: i32, fixed: Option<i32>) -> bool {
        let is_live = self.is_below_threshold(now, fixed);
        if self.is_live && !is_live {
            (self.count, self.since) = (0, self.last);
        }
        std::mem::replace(&mut self.is_live, is_live) != is_live
    }

    /// Sets the number of heartbeats in the sampling window. If it is too high, halves the number and the length of the
    /// window.
    pub(super) fn remember(&mut self, mut count: i64) {
        while count >= i64::from(WINDOW) {
            count /= 2;
            self.since = self.last - (self.last - self.since) / 2;
        }
        self.count = u16::try_from(count).unwrap_or(WINDOW);
    }

    /// Returns whether phi is below the threshold. Phi is the time since the last heartbeat, divided by the mean
    /// interval between heartbeats.
    fn is_below_threshold(&mut self, now: i32, fixed: Option<i32>) -> bool {
        let (count, window) = (self.count, self.last - self.since);
        if count == 0 {
            return false;
        }
        if !self.is_live && window > INTERVAL_MAX {
            // The peer was away during this time. Start a new sampling window, so that the mean interval does not
            // include it.
            (self.count, self.since) = (0, self.last);
            return false;
        }
        self.remember(i64::from(count));
        if let Some(limit) = fixed {
            return now - self.last <= limit;
        }
        let silence = i64::from(now - self.last);
        silence * i64::from(count + PRIOR) <= PHI * (i64::from(window) + i64::from(PRIOR) * INTERVAL_MILLIS)
    }
}

/// [`super::INTERVAL`] in milliseconds.
pub(super) const INTERVAL_MILLIS: i64 = 250;
/// `phi_threshold` in `node/mesh/gossip`.
const PHI: i64 = 16;
/// Number of expected intervals that are added to the measured ones when the mean is computed, as in chitchat.
const PRIOR: u16 = 5;
/// Longer intervals between two heartbeats are ignored. In milliseconds; chitchat's `max_interval`.
const INTERVAL_MAX: i32 = 10_000;
/// Maximum number of intervals in the window: chitchat's `sampling_window_size`.
const WINDOW: u16 = 1_000;
