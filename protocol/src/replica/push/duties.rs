//! Which nodes get the batches of a segment: the holders, stand-ins for holders that are away, and further nodes if a
//! client waits for more copies.

use std::cmp::Reverse;

use super::{Outgoing, Push};
use crate::id::NodeId;
use crate::replica::scope::{Facts, Scope};
use crate::segment::SegmentId;

/// Why a peer gets batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Duty {
    /// It is a holder and gets everything.
    Holder,
    /// The peer stands in for this holder, which is away. It gets the batches that the holder lacks.
    StandIn(NodeId),
    /// Clients wait for more copies than the holders can provide. The peer gets the batches for which these clients
    /// wait.
    Urgent,
}

impl Push {
    /// Decides which nodes get the batches of a segment, if clients wait for `copies` copies.
    pub(in crate::replica) fn assign(&mut self, scope: &mut Scope<'_>, segment: SegmentId, copies: u8) {
        let epochs = (scope.members.placement_epoch(), self.ability_epoch);
        let Some(outgoing) = self.outgoing.get_mut(&segment) else { return };
        self.open.insert(segment);
        let wanted = usize::from(copies).saturating_sub(1);
        if outgoing.steady != Some(epochs) || wanted > outgoing.duties.len() {
            let is_steady = outgoing.assign(scope.facts(), &segment, wanted);
            outgoing.steady = is_steady.then_some(epochs);
        }
        for (node, _) in &outgoing.duties {
            outgoing.transfers.or_default(*node);
            self.lanes.entry(*node).or_default().owe(segment);
            self.ready.insert(*node);
        }
    }
}

impl Outgoing {
    /// Decides which nodes get the segment, if clients wait until `wanted` other nodes hold it. Returns whether these
    /// nodes are exactly the other holders.
    fn assign(&mut self, facts: Facts<'_>, id: &SegmentId, wanted: usize) -> bool {
        let Facts { context, members, segments, .. } = facts;
        let order = facts.order(id);
        let holders: Vec<NodeId> = order.holders().iter().copied().filter(|node| *node != context.id).collect();
        let held = |node: &NodeId| segments.find(id).map_or(0, |segment| segment.held_by(members, *node).len());
        // Prefer nodes that already have batches of this segment. Then a stand-in keeps its role while other members
        // return one after the other.
        let mut spares: Vec<_> = order.spares().iter().copied().filter(|node| members.is_able(*node)).collect();
        spares.sort_by_key(|node| Reverse(held(node)));
        // A node that has just returned does not become a stand-in, because the missing holders may be about to return
        // too.
        let is_new = |node: &NodeId| held(node) == 0 && members.is_returning(*node, context.now.instant);
        let mut standins = spares.iter().copied().filter(|node| !is_new(node)).collect::<Vec<_>>().into_iter();
        self.duties.clear();
        for holder in holders.iter().copied() {
            if members.is_able(holder) {
                self.duties.push((holder, Duty::Holder));
            } else if is_long_unable(facts, holder) && context.config.mechanisms.standins {
                self.duties.extend(standins.next().map(|node| (node, Duty::StandIn(holder))));
            }
        }
        let lacking = wanted.saturating_sub(self.duties.len());
        spares.retain(|spare| !self.duties.iter().any(|(node, _)| node == spare));
        self.duties.extend(spares.into_iter().take(lacking).map(|spare| (spare, Duty::Urgent)));
        if !context.config.mechanisms.push {
            self.duties.clear();
        }
        self.duties.len() == holders.len() && self.duties.iter().all(|(_, duty)| *duty == Duty::Holder)
    }
}

/// Tells whether a node has been unable to take batches for long enough that others stand in for it.
fn is_long_unable(facts: Facts<'_>, node: NodeId) -> bool {
    let since = facts.members.peer(node).and_then(|peer| peer.unable_since);
    since.is_some_and(|since| facts.context.ago(since) >= facts.context.config.standin_after)
}
