//! Detects another process with this node's identity, which happens after copying a data directory.
//!
//! Gossip shows such a process as another generation of this node whose heartbeat keeps growing. After a normal
//! restart, the heartbeat of the earlier process stops growing within a few seconds.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use chitchat::{Chitchat, ChitchatId, NodeState};

/// The other generations of this node in gossip.
pub(crate) struct Duplicates {
    starts: BTreeMap<ChitchatId, Heartbeats>,
    gossip_interval: Duration,
}

struct Heartbeats {
    latest: u64,
    latest_at: Instant,
    /// The heartbeat has been growing without a long pause since this time.
    since: Instant,
}

/// Another process that runs with this node's identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Duplicate {
    /// The address of the other process.
    pub address: SocketAddr,
    /// Whether the other process has run longer than this one. If so, this process should stop.
    pub is_older: bool,
}

impl Duplicates {
    pub(crate) fn new(gossip_interval: Duration) -> Self {
        Self { starts: BTreeMap::new(), gossip_interval }
    }

    /// Processes the current state of chitchat. Returns a duplicate if there is one.
    pub(crate) fn refresh(&mut self, chitchat: &Chitchat, now: Instant) -> Option<Duplicate> {
        let own = chitchat.self_chitchat_id();
        self.starts.retain(|id, _| chitchat.node_states().contains_key(id));
        let mut running = None;
        for (id, state) in chitchat.node_states().iter().filter(|(id, _)| id.node_id == own.node_id && *id != own) {
            if self.is_running(id, beat(state), now) {
                running = Some((id, state));
            }
        }
        let (id, state) = running?;
        let own_beat = chitchat.node_state(own).map_or(0, beat);
        let is_older = is_older((beat(state), id), (own_beat, own));
        Some(Duplicate { address: id.gossip_advertise_addr, is_older })
    }

    fn is_running(&mut self, id: &ChitchatId, beat: u64, now: Instant) -> bool {
        let beats = self.starts.entry(id.clone()).or_insert(Heartbeats { latest: beat, latest_at: now, since: now });
        if now.saturating_duration_since(beats.latest_at) > self.gossip_interval * PAUSE_INTERVALS {
            beats.since = now;
        }
        if beat > beats.latest {
            (beats.latest, beats.latest_at) = (beat, now);
        }
        beats.latest_at.saturating_duration_since(beats.since) > self.gossip_interval * PROOF_INTERVALS
    }
}

fn beat(state: &NodeState) -> u64 {
    state.heartbeat().into()
}

/// Returns whether the first process has run longer than the second. Heartbeats grow at about the same rate, so a much
/// higher one means a longer run, even if a clock is wrong. If the heartbeats are similar, the start times decide, so
/// that both processes come to the same result.
fn is_older((beat, id): (u64, &ChitchatId), (other_beat, other_id): (u64, &ChitchatId)) -> bool {
    if beat / 2 > other_beat || other_beat / 2 > beat {
        return beat > other_beat;
    }
    id < other_id
}

/// Number of gossip intervals without growth after which a heartbeat counts as paused: 5 s at 250 ms each.
const PAUSE_INTERVALS: u32 = 20;
/// Number of gossip intervals for which a heartbeat must grow to prove that its process is running: 15 s at 250 ms
/// each. A guess: after a process has ended, its last heartbeats spread through the mesh in far less time.
const PROOF_INTERVALS: u32 = 60;

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_millis(250);

    fn id(generation: u64) -> ChitchatId {
        ChitchatId::new("node", generation, ([127, 0, 0, 1], 1).into())
    }

    #[test]
    fn only_a_growing_heartbeat_indicates_a_running_process() {
        let start = Instant::now();
        let check = |beat_at: fn(u32) -> u64| {
            let mut duplicates = Duplicates::new(INTERVAL);
            (0..400).any(|round| duplicates.is_running(&id(1), beat_at(round), start + INTERVAL * round))
        };
        assert!(check(u64::from), "a running process");
        assert!(check(|round| u64::from(round / 10)), "a running process that is rarely heard");
        assert!(!check(|_| 7), "an ended process");
        assert!(!check(|round| u64::from(round.min(50))), "an ended process whose last heartbeats arrive late");
        assert!(!check(|round| u64::from(round / 50)), "an ended process with later heartbeats from reconnected nodes");
    }

    #[test]
    fn both_processes_agree_which_is_older() {
        let (early, late) = (id(1), id(2));
        for (one, two, expected) in [
            ((1_000_000, &late), (60, &early), true),
            ((60, &early), (1_000_000, &late), false),
            ((100, &early), (110, &late), true),
            ((110, &late), (100, &early), false),
        ] {
            assert_eq!(is_older(one, two), expected, "{one:?} {two:?}");
            assert_eq!(is_older(two, one), !expected, "{one:?} {two:?}");
        }
    }
}
