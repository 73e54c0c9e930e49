//! The states of one duty on one node: usually one, but several after they have grown apart.

use std::cmp::Reverse;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::STATE_BYTES_MAX;
use super::lineage::Lineage;
use crate::codec;
use crate::id::NodeId;
use crate::time::Timestamp;

/// The result of a turn.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// The node that ran the turn.
    pub node: NodeId,
    /// The due time of the turn.
    pub at: Timestamp,
    /// The result of the turn.
    #[serde(with = "serde_bytes")]
    pub bytes: Vec<u8>,
    pub(super) lineage: Lineage,
}

/// States of which none descends from another.
#[derive(Debug, Default)]
pub(super) struct States(Vec<State>);

impl States {
    /// Decodes the result of [`States::encode`]. Anything else counts as no state.
    pub(super) fn decode(saved: &[u8]) -> Self {
        let mut states = Self::default();
        for state in codec::decode_large::<Vec<State>>(SAVED_VERSION, saved).unwrap_or_default() {
            states.insert_own(state);
        }
        states
    }

    /// Returns the bytes for the disk, which are empty without a state.
    pub(super) fn encode(&self) -> Vec<u8> {
        if self.0.is_empty() { Vec::new() } else { codec::encode(SAVED_VERSION, &self.0) }
    }

    /// Adds the state of a peer in place of those that it descends from. Returns false if it is known already, or exceeds a
    /// limit. It displaces no other state, because this node may have the only copy of that.
    pub(super) fn insert(&mut self, state: State) -> bool {
        self.insert_within(state, STATES_MAX)
    }

    /// Like [`States::insert`], for a state that no peer would send again.
    pub(super) fn insert_own(&mut self, state: State) -> bool {
        self.insert_within(state, STATES_MAX + 1)
    }

    fn insert_within(&mut self, state: State, most: usize) -> bool {
        let is_sound = state.bytes.len() <= STATE_BYTES_MAX && state.lineage.is_sound();
        let rivals = self.0.iter().filter(|known| !state.lineage.covers(&known.lineage)).count();
        let fits = rivals < most || rivals < self.0.len();
        if !is_sound || !fits || self.0.iter().any(|known| known.lineage.covers(&state.lineage)) {
            return false;
        }
        self.0.retain(|known| !state.lineage.covers(&known.lineage));
        self.0.push(state);
        self.0.sort_by_key(|state| Reverse(state.lineage.latest()));
        if planted!(RivalStateDropped) {
            self.0.truncate(1);
        }
        true
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.0.len() >= STATES_MAX
    }

    /// Returns the turns from which the states descend.
    pub(super) fn lineage(&self) -> Lineage {
        let mut all = Lineage::default();
        self.0.iter().for_each(|state| all.join(&state.lineage));
        all
    }

    /// Returns the states that a node with the lineage `known` lacks.
    pub(super) fn beyond(&self, known: &Lineage) -> Vec<State> {
        self.0.iter().filter(|state| !known.covers(&state.lineage)).cloned().collect()
    }

    /// Returns the states, newest first. Those of a clock that was ahead come last.
    pub(super) fn newest_first(&self, now: Timestamp) -> Vec<&State> {
        let mut states: Vec<&State> = self.0.iter().collect();
        states.sort_by_key(|state| (!is_credible(state.at, now), Reverse(state.at)));
        states
    }

    /// Returns the due times of the states.
    pub(super) fn times(&self) -> impl Iterator<Item = Timestamp> {
        self.0.iter().map(|state| state.at)
    }
}

/// Returns saved states in which `edit` has replaced results, or `None` if it has replaced none.
pub fn edit_saved(saved: &[u8], edit: impl Fn(&[u8]) -> Option<Vec<u8>>) -> Option<Vec<u8>> {
    let (mut states, mut is_changed) = (States::decode(saved), false);
    for state in &mut states.0 {
        if let Some(bytes) = edit(&state.bytes) {
            (state.bytes, is_changed) = (bytes, true);
        }
    }
    is_changed.then(|| states.encode())
}

/// Tells whether a turn can have been due `at` this time. If not, the next turn does not wait for it.
pub(super) fn is_credible(at: Timestamp, now: Timestamp) -> bool {
    at <= now.saturating_add(AHEAD_MAX) || planted!(FutureTurnAwaited)
}

/// Maximum time that a leader waits because the clock of the last one was ahead of its own.
const AHEAD_MAX: Duration = Duration::from_secs(10);
/// Maximum states of one duty, besides this node's own. The nodes that have further ones send them again after the next turn.
const STATES_MAX: usize = 4;
const SAVED_VERSION: u8 = 1;
