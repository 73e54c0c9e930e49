//! A model of gossip, based on chitchat 0.11 as `node/mesh/gossip` runs it. It covers the pace of rounds, peer selection, lost
//! datagrams and failure detection.
//!
//! Each node stores the latest heartbeat and the latest announcement version of every other node. An exchange takes the
//! maximum of both sides, which equals scuttlebutt reconciliation as long as everything fits into one datagram.
//!
//! 1,000 nodes perform over 1,000 exchanges per second with 1,000 entries each. The data is therefore stored in arrays of
//! small integers, and heartbeats are not processed while all nodes are healthy (see `gossip/deferred.rs`).

use std::time::Duration;

use logmesh_protocol::id::{Boot, NodeId};
use logmesh_protocol::replica::{Announcement, Peer};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use self::announcements::Announcements;
use self::deferred::DeferredHeartbeats;
use self::state::GossipState;
use crate::hosts::node;

mod announcements;
mod deferred;
mod detector;
mod state;

#[cfg(test)]
mod tests;

/// The gossip state of all hosts.
#[derive(Default)]
pub(crate) struct Gossip {
    states: Vec<GossipState>,
    announcements: Vec<Announcements>,
    /// Initial members, which serve as seeds for nodes that join.
    founders: Vec<u16>,
    /// When a node last announced a change other than new heads (batch counts), in milliseconds. The start of a node
    /// counts as a change.
    facts_changed_at: i32,
    /// Heartbeats that were recorded but not processed. `None` while some nodes may be unhealthy.
    deferred: Option<DeferredHeartbeats>,
    /// Time at which to check again whether all nodes are healthy, in milliseconds.
    defer_not_before: i32,
}

/// An exchange between two nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Exchange {
    caller: u16,
    called: u16,
    /// Number of datagrams that arrive, out of three: SYN, SYN-ACK and ACK.
    arrived: u8,
}

impl Gossip {
    /// Adds the next host.
    pub(crate) fn add(&mut self, is_founder: bool) {
        if is_founder {
            self.founders.push(u16::try_from(self.states.len()).expect("slots are small"));
        }
        self.states.push(GossipState::default());
        self.announcements.push(Announcements::default());
        let count = self.states.len();
        for state in &mut self.states {
            state.grow(count);
        }
    }

    /// Starts a host without gossip state. It knows the addresses of the seeds and, unless its disk was erased, all
    /// addresses that it knew before.
    pub(crate) fn start(&mut self, slot: u16, boot: Boot, knows_addresses: bool, now: u64) {
        self.end_deferring(millis(now));
        let at = usize::from(slot);
        let first = self.next_heartbeat(slot);
        self.announcements[at].start(first);
        let known: Vec<bool> =
            self.states[at].detectors.iter().map(|other| other.is_contact && knows_addresses).collect();
        self.states[at]
            .start(slot, |other| known[other] || self.founders.iter().any(|founder| usize::from(*founder) == other));
        self.announce(slot, boot, Announcement::default(), now);
    }

    /// Stops a host.
    pub(crate) fn stop(&mut self, slot: u16) {
        self.states[usize::from(slot)].is_up = false;
    }

    /// Increments and returns the heartbeat of a host.
    fn next_heartbeat(&mut self, slot: u16) -> i16 {
        let at = usize::from(slot);
        if self.announcements[at].heartbeat == i16::MAX {
            self.states.iter_mut().for_each(|state| state.lower(at));
            self.deferred.iter_mut().for_each(|deferred| deferred.lower(slot));
            self.announcements[at].lower();
        }
        self.announcements[at].heartbeat += 1;
        self.announcements[at].heartbeat
    }

    /// Replaces the announcement of a host.
    pub(crate) fn announce(&mut self, slot: u16, boot: Boot, announcement: Announcement, now: u64) {
        let at = usize::from(slot);
        let own = &mut self.announcements[at];
        let is_heads_alone =
            own.latest().is_some_and(|(then, before)| *then == boot && announcement.differs_in_heads_alone(before));
        if !is_heads_alone {
            self.facts_changed_at = millis(now);
        }
        self.states[at].versions[at] = own.add(boot, announcement);
        own.compact(at, &mut self.states);
    }

    /// Runs one gossip interval of a host. Returns the nodes that it contacts.
    pub(crate) fn tick(&mut self, slot: u16, now: u64, rng: &mut ChaCha8Rng) -> Vec<u16> {
        if !self.states[usize::from(slot)].begin_round() {
            return Vec::new();
        }
        let (heartbeat, is_quiet, now) = (self.next_heartbeat(slot), self.is_quiet(now), millis(now));
        let state = &mut self.states[usize::from(slot)];
        if let Some(deferred) = &mut self.deferred {
            deferred.note_interval(slot, heartbeat, now);
        } else {
            if is_quiet && !state.ticks.is_multiple_of(FULL_UPDATE_TICKS) {
                state.update_silent(slot, now);
            } else {
                state.update_all(slot, now, |at, heartbeat| self.announcements[at].start_of(heartbeat));
            }
            state.begin_interval(slot, heartbeat);
            self.begin_deferring(now);
        }
        self.calls(slot, rng)
    }

    /// Selects the nodes that a host contacts.
    fn calls(&self, slot: u16, rng: &mut ChaCha8Rng) -> Vec<u16> {
        let state = &self.states[usize::from(slot)];
        let (mut called, pace) = (Vec::new(), state.present_pace());
        let usual = if state.live.is_empty() { &state.dead } else { &state.live };
        sample(usual, pace.calls, rng, &mut called);
        // A dead node is contacted with probability dead / (live + 1).
        if !state.dead.is_empty() && rng.random_range(0..state.live.len() + 1) < state.dead.len() {
            called.push(state.dead[rng.random_range(0..state.dead.len())]);
        }
        sample(&state.suspects, 1, rng, &mut called);
        // `node/mesh/gossip` also contacts nodes that are not live but whose addresses are known. It does this more often
        // while no node is live.
        let calls = if state.live.is_empty() {
            CALLS_ALONE
        } else {
            usize::from(state.ticks.is_multiple_of(pace.contact_rounds))
        };
        sample(&state.unreachable, calls, rng, &mut called);
        called
    }

    /// Returns an exchange in which `arrived` datagrams arrive.
    pub(crate) fn exchange(caller: u16, called: u16, arrived: u8) -> Exchange {
        Exchange { caller, called, arrived }
    }

    /// Performs an exchange.
    pub(crate) fn perform(&mut self, exchange: Exchange, now: u64) {
        let (a, b) = (usize::from(exchange.caller), usize::from(exchange.called));
        let (now, is_up) = (millis(now), self.states[b].is_up);
        if exchange.arrived < 3 || !is_up {
            self.on_failed_call(a, b, now);
        }
        if a == b || exchange.arrived == 0 || !is_up {
            return;
        }
        // In chitchat, handling a message increments the heartbeat.
        let heartbeats = [self.announcements[a].heartbeat, self.next_heartbeat(exchange.called)];
        let (caller, called) = pair(&mut self.states, a, b);
        let arrived = if caller.is_up { exchange.arrived } else { 1 };
        match &mut self.deferred {
            Some(deferred) => deferred.note_exchange(Exchange { arrived, ..exchange }, heartbeats, now),
            None => exchange_heartbeats((caller, called), exchange, heartbeats, now),
        }
        match arrived {
            0 | 1 => {}
            2 => caller.receive_facts(called),
            _ => caller.exchange_facts(called),
        }
    }

    /// Handles a failed exchange. If the caller considered the other node live, a node may have failed, so heartbeats
    /// must be processed again.
    fn on_failed_call(&mut self, caller: usize, called: usize, now: i32) {
        if self.states[caller].detectors[called].is_live {
            self.end_deferring(now);
        }
    }

    fn begin_deferring(&mut self, now: i32) {
        if now >= self.defer_not_before {
            self.deferred = DeferredHeartbeats::begin(&self.states, now);
            self.defer_not_before = now + DEFER_CHECK_INTERVAL;
        }
    }

    fn end_deferring(&mut self, now: i32) {
        if let Some(deferred) = self.deferred.take() {
            deferred.end(&mut self.states);
        }
        self.defer_not_before = now + DEFER_AFTER;
    }

    /// Returns the changes of other nodes that a host's state machine has not received yet, ordered by node. In a large
    /// mesh, changes that concern only heads wait for up to a second, because looking for them in each interval is
    /// expensive.
    pub(crate) fn news(&mut self, slot: u16, now: u64) -> Vec<(NodeId, Peer)> {
        let is_quiet = self.is_quiet(now);
        let intervals = self.states[usize::from(slot)].pace.intervals as usize;
        let pause = ((self.states.len() / NODES_PER_NEWS_TICK).min(NEWS_TICKS_MAX) / intervals).max(1) as u64;
        let news = self.states[usize::from(slot)].news(slot, is_quiet, pause);
        let tell = |(at, live, version)| {
            let (boot, said) = self.announcements[usize::from(at)].of(version);
            (node(at), Peer { live, boot: *boot, said: said.clone() })
        };
        news.into_iter().map(tell).collect()
    }

    /// Returns whether all recent changes, apart from heads, have certainly reached all nodes.
    fn is_quiet(&self, now: u64) -> bool {
        millis(now) - self.facts_changed_at > SPREAD_TIME
    }

    /// Returns whether a host is running.
    pub(crate) fn is_up(&self, slot: u16) -> bool {
        self.states[usize::from(slot)].is_up
    }

    /// Returns the number of other hosts that a host considers live.
    pub(crate) fn sees_live(&self, slot: u16) -> usize {
        self.states[usize::from(slot)].live.len()
    }
}

/// Updates the heartbeats of each node that receives a datagram of the exchange.
fn exchange_heartbeats(
    (caller, called): (&mut GossipState, &mut GossipState),
    exchange: Exchange,
    heartbeats: [i16; 2],
    now: i32,
) {
    caller.latest_heartbeats[usize::from(exchange.caller)] = heartbeats[0];
    called.latest_heartbeats[usize::from(exchange.called)] = heartbeats[1];
    called.receive_call(caller, now);
    if exchange.arrived >= 2 {
        caller.receive_answer(called, now);
    }
}

/// Appends up to `most` random distinct elements of `from`.
fn sample(from: &[u16], most: usize, rng: &mut ChaCha8Rng, into: &mut Vec<u16>) {
    let begin = into.len();
    if from.len() <= most {
        into.extend_from_slice(from);
        return;
    }
    while into.len() - begin < most {
        let chosen = from[rng.random_range(0..from.len())];
        if !into[begin..].contains(&chosen) {
            into.push(chosen);
        }
    }
}

fn pair(states: &mut [GossipState], a: usize, b: usize) -> (&mut GossipState, &mut GossipState) {
    let (low, high) = states.split_at_mut(a.max(b));
    if a < b { (&mut low[a], &mut high[0]) } else { (&mut high[0], &mut low[b]) }
}

fn millis(nanos: u64) -> i32 {
    i32::try_from(nanos / 1_000_000).unwrap_or(i32::MAX)
}

/// Time between the gossip rounds of a node in a small mesh: `gossip_interval` in `node/mesh/gossip`.
pub const INTERVAL: Duration = Duration::from_millis(250);
/// Number of nodes that are contacted per interval while no node is live, as in `node/mesh/gossip`.
const CALLS_ALONE: usize = 3;
/// In a large mesh, a node learns of new heads only every `nodes / NODES_PER_NEWS_TICK` intervals.
const NODES_PER_NEWS_TICK: usize = 32;
/// Maximum number of intervals until a node learns of new heads.
const NEWS_TICKS_MAX: usize = 4;
/// Number of intervals after which a node checks all other nodes instead of only the silent ones.
const FULL_UPDATE_TICKS: u64 = 4;
/// Upper bound for the time until a change has reached all nodes, in milliseconds.
const SPREAD_TIME: i32 = 30_000;
/// Time without failures after which heartbeats are deferred, in milliseconds.
const DEFER_AFTER: i32 = 5_000;
/// Minimum time between two checks whether heartbeats can be deferred, in milliseconds.
const DEFER_CHECK_INTERVAL: i32 = 1_000;
