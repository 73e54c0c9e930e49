//! What a part of the state machine can use besides its own state.

use std::sync::Arc;

use super::context::Context;
use super::expiry::{Expiry, awaits_proof};
use super::members::Members;
use super::segments::{Segment, Segments};
use crate::id::NodeId;
use crate::segment::SegmentId;

/// What every part can read.
#[derive(Clone, Copy)]
pub(super) struct Facts<'a> {
    pub(super) context: &'a Context,
    pub(super) members: &'a Members,
    pub(super) segments: &'a Segments,
    pub(super) expiry: &'a Expiry,
}

/// Like [`Facts`], but can also change segments and request outputs.
pub(super) struct Scope<'a> {
    pub(super) context: &'a mut Context,
    pub(super) members: &'a Members,
    pub(super) segments: &'a mut Segments,
    pub(super) expiry: &'a Expiry,
}

impl Scope<'_> {
    pub(super) fn facts(&self) -> Facts<'_> {
        Facts { context: self.context, members: self.members, segments: self.segments, expiry: self.expiry }
    }
}

impl Facts<'_> {
    /// Returns the nodes that should hold a segment, and those that can stand in for them.
    pub(super) fn order(&self, id: &SegmentId) -> Order {
        let kept = self.segments.find(id).map(|segment| self.kept_order(id, segment).clone());
        Order { nodes: kept.unwrap_or_else(|| self.compute_order(id)), copies: usize::from(self.context.config.copies) }
    }

    /// Returns the nodes that should hold a segment. Loops over all segments use this, because it needs no lookup.
    pub(super) fn holders<'s>(&self, id: &SegmentId, segment: &'s Segment) -> &'s [NodeId] {
        let order = self.kept_order(id, segment);
        &order[..order.len().min(usize::from(self.context.config.copies))]
    }

    pub(super) fn is_holder(&self, id: &SegmentId, node: NodeId) -> bool {
        self.order(id).holders().contains(&node)
    }

    fn kept_order<'s>(&self, id: &SegmentId, segment: &'s Segment) -> &'s Arc<[NodeId]> {
        segment.order.get_or_init(|| self.compute_order(id))
    }

    fn compute_order(&self, id: &SegmentId) -> Arc<[NodeId]> {
        let mut nodes = self.members.order(id);
        nodes.truncate(usize::from(self.context.config.copies) + SPARES_KEPT);
        Arc::from(nodes)
    }

    /// Tells whether a segment has expired on all nodes, or is being deleted here. Nothing more is stored in it.
    pub(super) fn is_gone(&self, id: &SegmentId) -> bool {
        self.expiry.is_expired(self.context, id) || self.segments.is_dropping(id)
    }

    /// Tells whether this node may go away without handing a segment over. That can lose the only copy, so it needs the same
    /// proof of the time as a deletion. Peers whose wall clocks agree are no proof, because all clocks can jump together.
    pub(super) fn may_abandon(&self, id: &SegmentId) -> bool {
        self.segments.is_dropping(id) || (self.expiry.is_expired(self.context, id) && !awaits_proof(self.context, id))
    }

    /// Tells whether a segment's ledger must list what the store has written. This includes an expired segment that is still on
    /// the disk, because the clock that has expired it may turn out to be wrong.
    pub(super) fn has_ledger(&self, id: &SegmentId) -> bool {
        !self.segments.is_dropping(id) && (self.segments.find(id).is_some() || !self.may_abandon(id))
    }

    /// Tells whether other nodes may have deleted a segment already, because clocks differ or because they offload it.
    /// Such segments are not compared.
    pub(super) fn is_expiring(&self, id: &SegmentId) -> bool {
        self.expiry.is_expiring(self.context, id) || self.context.is_offloaded(id)
    }
}

/// The first nodes in the placement order of a segment.
#[derive(Clone, Debug)]
pub(super) struct Order {
    nodes: Arc<[NodeId]>,
    copies: usize,
}

impl Order {
    /// Returns the nodes that should hold the segment.
    pub(super) fn holders(&self) -> &[NodeId] {
        &self.nodes[..self.copies.min(self.nodes.len())]
    }

    /// Returns the nodes that can stand in for holders.
    pub(super) fn spares(&self) -> &[NodeId] {
        &self.nodes[self.copies.min(self.nodes.len())..]
    }

    pub(super) fn all(&self) -> &[NodeId] {
        &self.nodes
    }
}

/// How many nodes after the holders are kept.
const SPARES_KEPT: usize = 13;
