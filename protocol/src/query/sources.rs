//! Remembers which nodes the scans of one query have read from, so that later scans read from the same ones.
//!
//! A node drops equal entries among its own batches, and the coordinator subtracts those that several nodes have. It finds
//! these in earlier scans. If a batch is read on another node in between, an entry counts twice or not at all.

use std::collections::BTreeMap;

use super::coordinator::ScanOrder;
use super::plan::overlaps;
use super::split::Split;
use crate::id::NodeId;
use crate::member::MemberDisk;
use crate::segment::SegmentId;
use crate::seq_set::SeqSet;
use crate::time::TimeRange;

/// The nodes from which a query has first read each segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sources {
    /// The origins that have scanned their own segments. None before the first scan.
    own: Option<BTreeMap<NodeId, MemberDisk>>,
    /// The batches that these origins have left to other nodes, in the first scan of each range.
    excepted: Vec<(TimeRange, BTreeMap<SegmentId, SeqSet>)>,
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
    pub fn add(
        &mut self,
        range: TimeRange,
        orders: BTreeMap<NodeId, ScanOrder>,
        splits: &BTreeMap<NodeId, Split>,
        compares_parts: bool,
    ) {
        self.add_excepted(range, &orders);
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

    /// Notices if an origin has found or repaired damage since an earlier scan of the same window.
    fn add_excepted(&mut self, range: TimeRange, orders: &BTreeMap<NodeId, ScanOrder>) {
        let all = orders.values().flat_map(|order| &order.own).flat_map(|own| own.except.clone());
        let now = BTreeMap::from_iter(all.filter(|(_, seqs)| !seqs.is_empty()));
        for (earlier, first) in &self.excepted {
            let is_common =
                |(id, _): &(&SegmentId, &SeqSet)| overlaps(id.window, &range) && overlaps(id.window, earlier);
            self.has_moved |= first.iter().filter(is_common).ne(now.iter().filter(is_common));
        }
        if !self.excepted.iter().any(|(earlier, _)| earlier.start <= range.start && range.end <= earlier.end) {
            self.excepted.push((range, now));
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{Boot, JournalId};
    use crate::member::MemberRow;
    use crate::query::OwnScan;
    use crate::segment::Window;

    /// Each scan has its first window, and says whether the origin cannot read a batch of window 1.
    fn has_moved(scans: [(u32, bool); 2]) -> bool {
        let (node, boot, mut sources) = (NodeId::from_bytes([1; 32]), Boot::from_bytes([0; 16]), Sources::default());
        let segment = SegmentId { window: Window(1), journal: JournalId { node, boot }, part: 0 };
        for (first, is_damaged) in scans {
            let except = BTreeMap::from_iter(is_damaged.then(|| (segment, SeqSet::from_range(0..1))));
            let own = Some(OwnScan { since: MemberRow::joining(node, 1, boot, String::new(), 1).disk, except });
            let range = TimeRange { start: Window(first).start(), end: Window(2).end() };
            sources.add(range, [(node, ScanOrder { own, assigned: Vec::new() })].into(), &BTreeMap::new(), false);
        }
        sources.has_moved()
    }

    #[test]
    fn damage_that_is_found_or_repaired_between_two_scans_is_a_move() {
        assert!(has_moved([(1, false), (1, true)]));
        assert!(has_moved([(1, true), (1, false)]));
        assert!(!has_moved([(1, true), (1, true)]));
        assert!(!has_moved([(1, true), (2, false)]));
        assert!(!has_moved([(2, false), (1, true)]));
    }
}
