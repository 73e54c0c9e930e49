//! Failure detection: decides from the heartbeats in received digests which runs of nodes are live.
//!
//! Chitchat has a detector too, but consults it only in its own rounds, whose interval is fixed. It still decides when
//! chitchat forgets a node. `sim/src/gossip/detector.rs` is the model of this file.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::message::{Entry, Key};

/// The detectors of all runs that digests have mentioned. Each round removes those that chitchat does not know.
#[derive(Default)]
pub(crate) struct Detectors(pub(crate) HashMap<Key, Detector>);

/// The heartbeats of one run.
pub(crate) struct Detector {
    heartbeat: u64,
    /// When the last new heartbeat arrived.
    pub(crate) last: Instant,
    /// Start of the sampling window.
    since: Instant,
    /// Number of heartbeats in the sampling window.
    count: u32,
    is_live: bool,
}

/// How long a live run may be silent.
#[derive(Clone, Copy)]
pub(crate) struct Patience {
    pub(crate) gossip_interval: Duration,
    /// The limit in multiples of the mean time between heartbeats.
    pub(crate) phi_threshold: f64,
    /// Replaces the limit of `phi_threshold`.
    pub(crate) fixed: Option<Duration>,
}

impl Detectors {
    /// Notes the heartbeats of a digest.
    pub(crate) fn hear(&mut self, entries: &[Entry<'_>], now: Instant) {
        for Entry { key, numbers: [heartbeat, ..], .. } in entries {
            let first = Detector { heartbeat: *heartbeat, last: now, since: now, count: 0, is_live: false };
            let detector = self.0.entry(*key).or_insert(first);
            if *heartbeat > detector.heartbeat {
                (detector.heartbeat, detector.last) = (*heartbeat, now);
                detector.count = detector.count.saturating_add(1);
            }
        }
    }
}

impl Detector {
    /// Returns whether the run is live now.
    pub(crate) fn update(&mut self, patience: Patience, now: Instant) -> bool {
        // One heartbeat after a long silence proves nothing. It may be an old one that has arrived after a partition.
        let is_stale = !self.is_live && self.last - self.since > patience.gossip_interval * REVIVAL_INTERVALS;
        let is_live = self.count > 0 && !is_stale && now - self.last <= self.limit(patience);
        if is_stale || (self.is_live && !is_live) {
            self.begin_window();
        }
        while self.count >= WINDOW_HEARTBEATS {
            (self.count, self.since) = (self.count / 2, self.since + (self.last - self.since) / 2);
        }
        self.is_live = is_live;
        is_live
    }

    /// Forgets the heartbeats so far. The run is live again only after a further one.
    pub(crate) fn begin_window(&mut self) {
        (self.count, self.since) = (0, self.last);
    }

    fn limit(&self, Patience { gossip_interval, phi_threshold, fixed }: Patience) -> Duration {
        let mean = || (self.last - self.since + gossip_interval * PRIOR) / self.count.saturating_add(PRIOR);
        fixed.unwrap_or_else(|| mean().mul_f64(phi_threshold))
    }
}

/// Number of gossip intervals that are added to the measured ones when the mean is computed, as in chitchat.
const PRIOR: u32 = 5;
/// A run that has been silent for longer needs two heartbeats to be live again: 10 s at 250 ms each, as in chitchat.
const REVIVAL_INTERVALS: u32 = 40;
/// Number of heartbeats at which the sampling window is halved.
const WINDOW_HEARTBEATS: u32 = 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    /// Receives a heartbeat each second. Returns `+` for each second in which the run is live.
    fn liveness(heartbeats: &[u64], fixed: Option<Duration>) -> String {
        let patience = Patience { gossip_interval: Duration::from_millis(250), phi_threshold: 4.0, fixed };
        let (mut detectors, start, key) = (Detectors::default(), Instant::now(), Key::of(b"id"));
        let second = |(at, heartbeat): (u64, &u64)| {
            let now = start + Duration::from_secs(at);
            detectors.hear(&[Entry { id: b"id", key, numbers: [*heartbeat, 0, 0] }], now);
            if detectors.0.get_mut(&key).unwrap().update(patience, now) { '+' } else { '-' }
        };
        (0..).zip(heartbeats).map(second).collect()
    }

    #[test]
    fn a_run_is_live_while_its_heartbeat_grows() {
        assert_eq!(liveness(&[7, 7, 6, 7], None), "----");
        assert_eq!(liveness(&[1, 2, 3, 3, 3, 4], None), "-+++-+");
        assert_eq!(liveness(&[1, 2, 3, 3, 3, 3, 3, 3], Some(Duration::from_secs(4))), "-++++++-");
    }

    #[test]
    fn one_late_heartbeat_revives_no_run() {
        let heartbeats = [&[1][..], &[2; 12], &[3, 3, 4]].concat();
        assert_eq!(liveness(&heartbeats, None), "-++------------+");
    }
}
