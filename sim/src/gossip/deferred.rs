//! Defers the processing of heartbeats while all nodes are healthy. Heartbeats only matter when a node fails. They are
//! recorded for a while, and replayed when an exchange fails.

use std::collections::VecDeque;

use logmesh_protocol::pace::Pace;

use super::detector::FailureDetector;
use super::state::{GossipState, lower};
use super::{Exchange, exchange_heartbeats, pair};

/// Recorded heartbeats.
pub(super) struct DeferredHeartbeats {
    /// When recording began, in milliseconds.
    since: i32,
    exchanges: VecDeque<Deferred>,
}

/// An exchange, or the start of a gossip interval if `arrived` is zero.
struct Deferred {
    at: i32,
    exchange: Exchange,
    /// Heartbeats of the caller and of the called node.
    heartbeats: [i16; 2],
}

impl DeferredHeartbeats {
    /// Starts recording if each running node considers exactly the other running nodes live, and has their pace.
    pub(super) fn begin(states: &[GossipState], now: i32) -> Option<Self> {
        let up = || states.iter().filter(|state| state.is_up);
        let others = up().count().saturating_sub(1);
        let sees_all = |state: &GossipState| {
            state.live.len() == others && state.live.iter().all(|other| states[usize::from(*other)].is_up)
        };
        (up().all(|state| state.live.len() == others && state.pace == Pace::of(others + 1)) && up().all(sees_all))
            .then(|| Self { since: now, exchanges: VecDeque::new() })
    }

    /// Records the start of a gossip interval.
    pub(super) fn note_interval(&mut self, slot: u16, heartbeat: i16, now: i32) {
        let exchange = Exchange { caller: slot, called: slot, arrived: 0 };
        self.note(Deferred { at: now, exchange, heartbeats: [heartbeat, 0] });
    }

    /// Records an exchange.
    pub(super) fn note_exchange(&mut self, exchange: Exchange, heartbeats: [i16; 2], now: i32) {
        self.note(Deferred { at: now, exchange, heartbeats });
    }

    /// Returns whether old exchanges were removed.
    #[cfg(test)]
    pub(super) fn has_dropped(&self) -> bool {
        self.exchanges.len() >= DEFERRED_MAX
    }

    fn note(&mut self, deferred: Deferred) {
        let is_old = |first: &Deferred| deferred.at - first.at > KEPT_TIME;
        while self.exchanges.len() > DEFERRED_MAX && self.exchanges.front().is_some_and(is_old) {
            self.exchanges.pop_front();
        }
        self.exchanges.push_back(deferred);
    }

    /// Lowers the heartbeats of a node to avoid an overflow.
    pub(super) fn lower(&mut self, slot: u16) {
        for Deferred { exchange, heartbeats, .. } in &mut self.exchanges {
            let whose = [exchange.caller, exchange.called];
            heartbeats
                .iter_mut()
                .zip(whose)
                .filter(|(_, node)| *node == slot)
                .for_each(|(heartbeat, _)| lower(heartbeat));
        }
    }

    /// Replays the recorded heartbeats. If old exchanges were removed, the number of their heartbeats is estimated from
    /// the rate of the remaining ones.
    pub(super) fn end(self, states: &mut [GossipState]) {
        let Some(first) = self.exchanges.front().map(|first| first.at) else { return };
        let before: Vec<Vec<u16>> = states.iter_mut().map(GossipState::take_counts).collect();
        for Deferred { at, exchange, heartbeats } in self.exchanges {
            let (a, b) = (usize::from(exchange.caller), usize::from(exchange.called));
            if exchange.arrived == 0 {
                states[a].begin_interval(exchange.caller, heartbeats[0]);
                continue;
            }
            exchange_heartbeats(pair(states, a, b), exchange, heartbeats, at);
        }
        for (state, before) in states.iter_mut().zip(before) {
            state.count_new_heartbeats();
            for (detector, before) in state.detectors.iter_mut().zip(before) {
                detector.extend(before, (self.since, first));
            }
        }
    }
}

impl GossipState {
    /// Resets the heartbeat counts, and returns the previous ones.
    fn take_counts(&mut self) -> Vec<u16> {
        self.count_new_heartbeats();
        self.detectors.iter_mut().map(|detector| std::mem::take(&mut detector.count)).collect()
    }
}

impl FailureDetector {
    /// Adds the estimated number of heartbeats between `from` and `to`, because the exchanges of this interval were
    /// removed. `before` is the number of heartbeats before the interval.
    fn extend(&mut self, before: u16, (from, to): (i32, i32)) {
        let (counted, whole) = (i64::from(self.last - to), i64::from(self.last - from));
        let mut count = i64::from(self.count);
        if counted > 0 && count > 0 {
            count = count * whole / counted;
        }
        count += i64::from(before);
        self.remember(count);
    }
}

/// Minimum time for which exchanges are kept, in milliseconds. It is long enough to measure the heartbeat rate of a
/// node.
const KEPT_TIME: i32 = 10_000;
/// Number of exchanges above which old ones are removed.
const DEFERRED_MAX: usize = 100_000;
