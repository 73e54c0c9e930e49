//! The part of a query that the archive answers: which batches it adds to the scans of the nodes, and which node reads them.
//!
//! A node drops only batches that the archive has. So a listing after the scans has every batch that they lacked. In a mesh
//! with an archive, each node says exactly which batches it has read, and the archive supplies each other one once. Each
//! node also names the hours that it knows to be in the archive, because a coordinator that was away may not know them yet.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::completeness::Completeness;
use super::plan::overlaps;
use crate::archive::Hours;
use crate::id::{Boot, JournalId, NodeId};
use crate::replica::Replica;
use crate::segment::{ExtentId, SegmentId, Window};
use crate::seq_set::SeqSet;
use crate::time::TimeRange;

/// What the scans of the nodes have left to the archive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remainder {
    /// The batches that nodes have read.
    read: BTreeMap<SegmentId, SeqSet>,
    /// The batches that the plan knows of, and no node can read.
    lacking: BTreeMap<SegmentId, SeqSet>,
    /// The nodes that have scanned without saying what they have read.
    pub(super) inexact: Vec<NodeId>,
    offloaded: Hours,
}

/// What one node has read, and what it has left to the archive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage {
    /// The batches that it has read.
    pub(super) batches: Vec<(SegmentId, SeqSet)>,
    /// The hours of its register in the range of the query.
    pub(super) offloaded: Hours,
}

/// An extent in an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offer {
    /// The segment and the range of batches.
    pub id: ExtentId,
    /// Whether reading it has failed before.
    pub has_failed: bool,
}

/// Divides the extents of one window into parts, each for one scan.
///
/// Equal entries have the same window, and a scan counts them once. So only a large window has several parts, by origin. The
/// parts do not depend on the query, so that all its scans see the same ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Division {
    window: Window,
    parts: usize,
}

impl Remainder {
    /// Returns the remainder of a plan, before any node has scanned.
    pub(super) fn new(lacking: BTreeMap<SegmentId, SeqSet>) -> Self {
        Self { lacking, ..Self::default() }
    }

    /// Returns the hours that the scanning nodes know to be in the archive.
    pub fn offloaded(&self) -> &Hours {
        &self.offloaded
    }

    /// Returns a node that has not said which batches it has read. The archive cannot be read then, because batches could
    /// count twice.
    pub fn inexact(&self) -> Option<NodeId> {
        self.inexact.first().copied()
    }

    /// Returns the segments of a window of which nodes have read batches.
    pub fn read_in(&self, window: Window) -> impl Iterator<Item = (&SegmentId, &SeqSet)> {
        let journal = JournalId { node: NodeId::from_bytes([0; 32]), boot: Boot::from_bytes([0; 16]) };
        self.read.range(SegmentId { window, journal, part: 0 }..).take_while(move |(id, _)| id.window == window)
    }

    /// Returns the batches to read from each extent: together all that no node has read, each once.
    ///
    /// Prefers whole extents, because a part of one must be rebuilt, and among those the first ones. Extents that have failed
    /// get only what no other has.
    pub fn cover(&self, offers: &[Offer]) -> Vec<SeqSet> {
        let mut covered: BTreeMap<SegmentId, SeqSet> = BTreeMap::new();
        let mut chosen = vec![SeqSet::new(); offers.len()];
        for (has_failed, takes_parts) in [(false, false), (false, true), (true, true)] {
            for (Offer { id, .. }, seqs) in offers.iter().zip(&mut chosen).filter(|it| it.0.has_failed == has_failed) {
                let read = || self.read.get(&id.segment).cloned().unwrap_or_default();
                let covered = covered.entry(id.segment).or_insert_with(read);
                let left = id.seqs().difference(covered);
                if !left.is_empty() && (takes_parts || left == id.seqs()) {
                    *covered = covered.union(&left);
                    *seqs = left;
                }
            }
        }
        chosen
    }

    /// Notes that the archive supplies these batches, so that those which no node could read are not missing any more.
    pub fn on_found(&mut self, segment: &SegmentId, seqs: &SeqSet, completeness: &mut Completeness) {
        if let Some(lacking) = self.lacking.get_mut(segment) {
            completeness.note_found(segment.origin(), lacking.intersection(seqs).len());
            *lacking = lacking.difference(seqs);
        }
    }

    pub(super) fn add(&mut self, Coverage { batches, offloaded }: Coverage) {
        for (class, windows) in offloaded {
            let known = self.offloaded.entry(class).or_default();
            *known = known.union(&windows);
        }
        for (segment, seqs) in batches.into_iter().filter(|(_, seqs)| !seqs.is_empty()) {
            let known = self.read.entry(segment).or_default();
            *known = known.union(&seqs);
        }
    }
}

impl Coverage {
    /// Returns the coverage of a node that has read nothing.
    pub(crate) fn of_register(replica: &Replica, range: &TimeRange) -> Self {
        let mut offloaded = Hours::new();
        for (hour, _) in replica.offloaded(range).hours {
            offloaded.entry(hour.class).or_default().insert(hour.window.0);
        }
        Self { batches: Vec::new(), offloaded }
    }

    /// Removes the hours outside `range`.
    pub(super) fn within(mut self, range: &TimeRange) -> Self {
        for windows in self.offloaded.values_mut() {
            *windows = windows.iter().filter(|window| overlaps(Window(*window), range)).collect();
        }
        self.offloaded.retain(|_, windows| !windows.is_empty());
        self
    }
}

impl Division {
    /// Returns the division of a window that has this many objects and bytes in the archive.
    pub fn new(window: Window, objects: usize, bytes: u64) -> Self {
        let parts = usize::try_from(bytes / PART_BYTES).unwrap_or(usize::MAX).max(objects / PART_OBJECTS);
        Self { window, parts: parts.clamp(1, objects.max(1)) }
    }

    /// Whether two scans may have entries of the same time.
    pub fn is_divided(&self) -> bool {
        self.parts > 1
    }

    /// Returns the index of the node among `readers` nodes that reads a segment, and the number of the node's scan. Nodes take
    /// turns by window, so that they have equal shares, and find the headers of earlier queries in their caches.
    pub fn place(&self, segment: &SegmentId, readers: usize) -> (usize, usize) {
        let origin = u32::from_le_bytes(std::array::from_fn(|at| segment.origin().as_bytes()[at]));
        let part = origin as usize % self.parts;
        ((self.window.0 as usize + part) % readers, part / readers)
    }
}

/// The size of objects for which a window gets a further part. A guess: a scan of about a second.
const PART_BYTES: u64 = 32 << 20;
/// The number of objects for which a window gets a further part, so that the list of its extents fits into a message.
const PART_OBJECTS: usize = 256;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::{btree_set, vec};
    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};

    use super::*;
    use crate::query::{MissingFrom, Reason};

    fn segment(origin: u8) -> SegmentId {
        let journal = JournalId { node: NodeId::from_bytes([origin; 32]), boot: Boot::from_bytes([0; 16]) };
        SegmentId { window: Window(7), journal, part: 0 }
    }

    fn offer((from, more, has_failed): (u32, u32, bool)) -> Offer {
        Offer { id: ExtentId { segment: segment(1), from, to: from + more }, has_failed }
    }

    proptest! {
        #[test]
        fn each_batch_that_no_node_has_read_is_chosen_once(
            read in btree_set(0u32..20, 0..8), offers in vec((0u32..16, 1u32..6, any::<bool>()), 0..8),
        ) {
            let (mut remainder, offers) = (Remainder::default(), Vec::from_iter(offers.into_iter().map(offer)));
            remainder.add(Coverage { batches: vec![(segment(1), read.iter().copied().collect())], ..Coverage::default() });
            let chosen = remainder.cover(&offers);
            for seq in 0..22 {
                let having = || offers.iter().filter(|offer| offer.id.seqs().contains(seq));
                let from = Vec::from_iter(offers.iter().zip(&chosen).filter(|(_, seqs)| seqs.contains(seq)));
                prop_assert_eq!(from.len(), usize::from(!read.contains(&seq) && having().count() > 0));
                for (offer, _) in from {
                    prop_assert!(offer.id.seqs().contains(seq));
                    prop_assert!(!offer.has_failed || having().all(|other| other.has_failed));
                }
            }
        }
    }

    #[test]
    fn whole_extents_are_preferred() {
        let offers = [(0, 4, false), (2, 4, false), (4, 2, false)].map(offer);
        assert_eq!(Remainder::default().cover(&offers), [0..4, 0..0, 4..6].map(SeqSet::from_range));
    }

    #[test]
    fn batches_that_no_node_can_read_are_missing_until_the_archive_has_all() {
        let lacking = [(segment(1), SeqSet::from_range(2..6))].into();
        let (mut remainder, mut completeness) = (Remainder::new(lacking), Completeness::default());
        let node = segment(1).origin();
        completeness.note(MissingFrom { node, reason: Reason::Unreadable, included_until: None, at_least_batches: 4 });
        for (found, is_complete) in [(0..4, false), (0..5, false), (5..9, true)] {
            remainder.on_found(&segment(1), &SeqSet::from_range(found), &mut completeness);
            assert_eq!(completeness.complete, is_complete);
        }
    }

    #[test]
    fn only_a_large_window_has_several_scans() {
        let places = |objects, bytes| {
            let division = Division::new(Window(7), objects, bytes);
            BTreeSet::from_iter((0..60).map(|origin| division.place(&segment(origin), 3))).len()
        };
        assert_eq!([places(9, PART_BYTES), places(9, 4 * PART_BYTES), places(2 * PART_OBJECTS, 1)], [1, 4, 2]);
    }
}
