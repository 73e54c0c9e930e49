//! Where a node stands in the order of a duty, and which other nodes it talks to.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{ASKED_MAX, Seat};
use crate::duty::context::Context;
use crate::duty::view::{Candidate, Fitness, Position, fold, mix};
use crate::id::NodeId;

impl Seat {
    /// Tells whether `node` precedes this one. All candidates precede a node that declines.
    pub(super) fn is_ahead(&self, context: &Context, node: NodeId) -> bool {
        context.view.find(node).is_some_and(|other| self.is_ahead_as(context, node, other.fitness))
    }

    /// Tells whether `node` precedes this one if it has this fitness.
    pub(super) fn is_ahead_as(&self, context: &Context, node: NodeId, fitness: Fitness) -> bool {
        let position = context.view.find(node).map(|other| other.position(self.hash));
        position.is_some_and(|(_, score, _)| self.position(context).is_none_or(|own| (fitness, score, node) < own))
    }

    /// Returns the first `count` wanted nodes that precede this one.
    pub(super) fn first_ahead(
        &self,
        context: &Context,
        count: usize,
        is_wanted: impl Fn(NodeId) -> bool,
    ) -> BTreeSet<NodeId> {
        let mut first = self.first_others(context, count, is_wanted);
        first.retain(|node| self.is_ahead(context, *node));
        first
    }

    /// Returns the first `count` wanted nodes other than this one.
    pub(super) fn first_others(
        &self,
        context: &Context,
        count: usize,
        is_wanted: impl Fn(NodeId) -> bool,
    ) -> BTreeSet<NodeId> {
        let first = context.view.first(self.hash, count, |other| other.node != context.node && is_wanted(other.node));
        first.iter().map(|other| other.node).collect()
    }

    /// Returns the nodes that get a copy of each state: the next ones, and one of another zone if they all share this one.
    pub(super) fn keepers(&self, context: &Context) -> Vec<NodeId> {
        let takes_part = |other: &Candidate| other.node != context.node && !self.passed.contains_key(&other.node);
        let mut keepers = context.view.first(self.hash, KEEPERS, takes_part);
        let is_elsewhere = |other: &Candidate| context.own().is_some_and(|own| own.zone != other.zone);
        if !keepers.iter().any(is_elsewhere) {
            keepers.extend(context.view.first(self.hash, 1, |other| takes_part(other) && is_elsewhere(other)));
        }
        keepers.iter().map(|keeper| keeper.node).collect()
    }

    /// Tells whether this node gets copies from the first candidate.
    pub(super) fn is_among_keepers(&self, context: &Context) -> bool {
        self.rank(context) <= KEEPERS
    }

    /// Tells whether this node expects a sign after each turn. A node with a state does, so that a leader soon gets it.
    pub(super) fn is_near(&self, context: &Context) -> bool {
        !self.states.is_empty() || self.is_among_keepers(context)
    }

    /// Returns how long this node waits for a sign that is due. It grows with the rank, so that one node acts first, and so
    /// that the checks of a large mesh add up to few.
    pub(super) fn patience(&self, context: &Context) -> Duration {
        match self.rank(context) {
            rank if rank <= KEEPERS || !self.states.is_empty() => NEAR_PATIENCE * rank.min(KEEPERS + 1) as u32,
            rank => FAR_PATIENCE * rank as u32,
        }
    }

    /// Returns a digest that changes if this node's next steps may change.
    pub(super) fn front_digest(&self, context: &Context) -> u64 {
        let first = context.view.first(self.hash, ASKED_MAX, |_| true);
        let add = |digest, candidate: &Candidate| {
            mix(digest ^ fold(candidate.boot.as_bytes())) ^ fold(candidate.node.as_bytes())
        };
        first.iter().fold(u64::from(self.is_willing(context)), add)
    }

    /// Returns the number of candidates that precede this node.
    fn rank(&self, context: &Context) -> usize {
        let own = self.position(context);
        context.view.iter().filter(|other| own.is_none_or(|own| other.position(self.hash) < own)).count()
    }

    fn position(&self, context: &Context) -> Option<Position> {
        context.own().filter(|_| self.is_willing(context)).map(|own| own.position(self.hash))
    }
}

/// Number of nodes besides the leader that have each state.
pub const KEEPERS: usize = 2;
/// The patience of the second candidate. The next ones wait for multiples of it.
const NEAR_PATIENCE: Duration = Duration::from_secs(3);
/// The patience of a candidate that gets no copies, for each node ahead of it.
pub const FAR_PATIENCE: Duration = Duration::from_secs(10);
