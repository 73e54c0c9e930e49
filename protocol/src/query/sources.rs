//! Remembers which nodes the scans of one query have read from, so that later scans read from the same ones.
//!
//! A node drops equal entries among its own batches, and the coordinator subtracts those that several nodes have. It finds
//! these in earlier scans. If a batch is read on another node in between, an entry counts twice or not at all.

use std::collections::BTreeMap;

use super::coordinator::ScanOrder;
use super::split::Split;
use crate::id::NodeId;
use crate::member::MemberDisk;
use crate::segment::SegmentId;
use crate::seq_set::SeqSet;

/// The nodes from which a query has first read each segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sources {
    /// The origins that have scanned their own segments. None before the first scan.
    own: Option<BTreeMap<NodeId, MemberDisk>>,
    assigned: BTreeMap<SegmentId, Parts>,
    /// For each slow node, the nodes that have scanned for it.
    splits: BTreeMap<NodeId, BTreeMap<SegmentId, Parts>>,
    has_moved: bool,
}

type Parts = BTreeMap<NodeId, SeqSet>;

impl Sources {
    /// Adds the orders of a scan that has ended. Batches that have arrived since the first scan of their segment may be
    /// read anywhere, because they are newer than the query.
    ///
    /// `splits` has the scans that have moved. With `compares_parts`, the caller finds the equal entries among the parts of
    /// those that have not moved before, so that they count like one scan.
    pub fn add(&mut self, orders: BTreeMap<NodeId, ScanOrder>, splits: &BTreeMap<NodeId, Split>, compares_parts: bool) {
        let own = BTreeMap::from_iter(orders.iter().filter_map(|(node, it)| Some((*node, it.own.as_ref()?.since))));
        let has_new_split = self.own.is_some() && splits.keys().any(|node| !self.has_split(*node));
        let has_returned = self.splits.keys().any(|node| orders.contains_key(node) && !splits.contains_key(node));
        self.has_moved |= has_returned || (has_new_split && !compares_parts);
        self.has_moved |= *self.own.get_or_insert_with(|| own.clone()) != own;
        self.has_moved |= !add_parts(&mut self.assigned, orders.into_iter().map(|(node, it)| (node, it.assigned)));
        for (node, split) in splits {
            self.has_moved |= !add_parts(self.splits.entry(*node).or_default(), split.clone());
        }
    }

    /// Returns whether no scan has ended yet.
    pub fn is_empty(&self) -> bool {
        self.own.is_none()
    }

    /// Returns whether two scans may have read a batch on different nodes.
    pub fn has_moved(&self) -> bool {
        self.has_moved
    }

    pub(super) fn has_read(&self, segment: &SegmentId, node: NodeId) -> bool {
        self.assigned.get(segment).is_some_and(|parts| parts.contains_key(&node))
    }

    pub(super) fn has_split(&self, node: NodeId) -> bool {
        self.splits.contains_key(&node)
    }

    pub(super) fn split_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.splits.keys().copied()
    }

    /// Returns the batches of a segment that each node has read for a slow one.
    pub(super) fn parts_of(&self, slow: NodeId, segment: &SegmentId) -> impl Iterator<Item = (NodeId, &SeqSet)> {
        let parts = self.splits.get(&slow).and_then(|segments| segments.get(segment));
        parts.into_iter().flatten().map(|(node, seqs)| (*node, seqs))
    }
}

/// Notes who has read the segments that are new. Returns whether the batches of all others were read on the same nodes again.
fn add_parts(
    known: &mut BTreeMap<SegmentId, Parts>,
    read: impl IntoIterator<Item = (NodeId, Vec<(SegmentId, SeqSet)>)>,
) -> bool {
    let (mut segments, mut are_kept) = (BTreeMap::<SegmentId, Parts>::new(), true);
    for (node, batches) in read {
        batches.into_iter().for_each(|(segment, seqs)| _ = segments.entry(segment).or_default().insert(node, seqs));
    }
    for (segment, parts) in segments {
        let first = known.entry(segment).or_insert_with(|| parts.clone());
        are_kept &= first.iter().all(|(node, seqs)| parts.get(node).is_some_and(|part| part.is_superset(seqs)));
    }
    are_kept
}
