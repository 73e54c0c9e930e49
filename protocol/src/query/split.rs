//! Splits the scan of a slow node into parts for other holders. Each part is a fixed set of batches, and no batch is in two.
//!
//! The parts have all that the scan must read. The node has listed its own segments after the query began, so it has listed
//! each batch that it had acknowledged. Its other batches are named in the order.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::coordinator::ScanOrder;
use super::plan::{OwnScan, SurveyAnswer, overlaps, share};
use super::sources::Sources;
use crate::id::NodeId;
use crate::segment::{SegmentId, Window};
use crate::seq_set::SeqSet;
use crate::time::TimeRange;

/// The batches that each node reads in place of one scan. Those that no other node can read stay with the slow one.
pub type Split = BTreeMap<NodeId, Vec<(SegmentId, SeqSet)>>;

/// The knowledge of a coordinator when it splits a scan.
pub(super) struct Splitting<'a> {
    /// The slow node.
    pub(super) node: NodeId,
    pub(super) order: &'a ScanOrder,
    pub(super) range: TimeRange,
    /// Answers to a survey that has not left out the segments of `node`.
    pub(super) answers: &'a BTreeMap<NodeId, SurveyAnswer>,
    /// All slow nodes.
    pub(super) slow: &'a BTreeSet<NodeId>,
    pub(super) earlier: &'a Sources,
    /// Whether each window goes to one node, which then finds all equal entries in it.
    pub(super) keeps_windows: bool,
}

/// The batches to read of one segment, and those that each node has.
#[derive(Default)]
struct Wanted<'a> {
    seqs: SeqSet,
    holders: BTreeMap<NodeId, &'a SeqSet>,
}

impl<'a> Splitting<'a> {
    /// Returns the parts. Returns none if the answers do not show who has each batch.
    pub(super) fn split(&self) -> Option<Split> {
        let (wanted, mut split) = (Vec::from_iter(self.wanted()?), Split::new());
        // Each window is divided on its own, so that the result does not depend on the range.
        for window in wanted.chunk_by(|(one, _), (other, _)| one.window == other.window) {
            let (chosen, mut loads) = (self.keeps_windows.then(|| self.reader_of(window)), BTreeMap::new());
            for (segment, wanted) in window {
                for (node, seqs) in self.cover(segment, wanted, chosen, &loads)? {
                    *loads.entry(node).or_default() += seqs.len();
                    split.entry(node).or_default().push((*segment, seqs));
                }
            }
        }
        Some(split)
    }

    fn wanted(&self) -> Option<BTreeMap<SegmentId, Wanted<'a>>> {
        let mut wanted: BTreeMap<SegmentId, Wanted<'a>> = BTreeMap::new();
        let mut want = |segment: SegmentId, seqs: &SeqSet| {
            let known = &mut wanted.entry(segment).or_default().seqs;
            *known = known.union(seqs);
        };
        self.order.assigned.iter().for_each(|(segment, seqs)| want(*segment, seqs));
        let rows = || self.answers.iter().flat_map(|(node, answer)| answer.rows.iter().map(move |row| (*node, row)));
        if let Some(own) = &self.order.own {
            let answer = self.answers.get(&self.node)?;
            let has_damage = answer.damaged.iter().any(|(segment, seqs)| !self.own_part(own, segment, seqs).is_empty());
            if has_damage || !own.is_for(answer.journal()?) {
                return None;
            }
            let parts = rows().map(|(_, row)| (row.segment, self.own_part(own, &row.segment, &row.held)));
            parts.filter(|(_, seqs)| !seqs.is_empty()).for_each(|(segment, seqs)| want(segment, &seqs));
        }
        for (node, row) in rows() {
            wanted.entry(row.segment).and_modify(|wanted| _ = wanted.holders.insert(node, &row.held));
        }
        Some(wanted)
    }

    /// Returns those of the batches that the scan of the node's own segments reads.
    fn own_part(&self, own: &OwnScan, segment: &SegmentId, seqs: &SeqSet) -> SeqSet {
        let is_own = segment.origin() == self.node && own.since.covers(segment.journal.boot);
        match own.except.get(segment) {
            _ if !is_own || !overlaps(segment.window, &self.range) => SeqSet::new(),
            Some(except) => seqs.difference(except),
            None => seqs.clone(),
        }
    }

    /// Returns a node that has all wanted batches of a window and is not slow. Without one, the window stays.
    fn reader_of(&self, window: &[(SegmentId, Wanted<'_>)]) -> NodeId {
        let has_all = |node: &NodeId| {
            window.iter().all(|(_, it)| it.holders.get(node).is_some_and(|held| held.is_superset(&it.seqs)))
        };
        let (first, wanted) = &window[0];
        let able = wanted.holders.keys().copied().filter(|node| self.is_fast(*node) && has_all(node));
        able.max_by_key(|node| share(first, *node)).unwrap_or(self.node)
    }

    /// Assigns the wanted batches of a segment. Readers of earlier scans keep theirs. The others go to the `chosen` node, then
    /// to nodes that are not slow, in as few parts as possible, and among equals to the one with the least load.
    fn cover(
        &self,
        segment: &SegmentId,
        Wanted { seqs, holders }: &Wanted<'_>,
        chosen: Option<NodeId>,
        loads: &BTreeMap<NodeId, u64>,
    ) -> Option<BTreeMap<NodeId, SeqSet>> {
        let (mut left, mut parts) = (seqs.clone(), BTreeMap::<NodeId, SeqSet>::new());
        let earlier = self.earlier.parts_of(self.node, segment);
        let mut earlier = earlier.filter_map(|(node, read)| Some((node, read.intersection(holders.get(&node)?))));
        while !left.is_empty() {
            let best = || {
                let offers = holders.iter().map(|(node, held)| (*node, held.intersection(&left)));
                offers.filter(|(_, seqs)| !seqs.is_empty()).max_by_key(|(node, seqs)| {
                    let rank = (chosen == Some(*node), self.is_fast(*node), *node == self.node);
                    (rank, seqs.len(), Reverse(loads.get(node)), share(segment, *node))
                })
            };
            let (node, offered) = earlier.next().or_else(best)?;
            let part = parts.entry(node).or_default();
            *part = part.union(&offered.intersection(&left));
            left = left.difference(&offered);
        }
        parts.retain(|_, seqs| !seqs.is_empty());
        Some(parts)
    }

    fn is_fast(&self, node: NodeId) -> bool {
        node != self.node && !self.slow.contains(&node)
    }
}

/// Returns the batches of the windows that several parts have. Only these can have an entry in two parts.
pub(super) fn divided(mut split: Split) -> Split {
    let mut readers: BTreeMap<Window, BTreeSet<NodeId>> = BTreeMap::new();
    for (node, batches) in &split {
        batches.iter().for_each(|(segment, _)| _ = readers.entry(segment.window).or_default().insert(*node));
    }
    split.values_mut().for_each(|batches| batches.retain(|(segment, _)| readers[&segment.window].len() > 1));
    split.retain(|_, batches| !batches.is_empty());
    split
}
