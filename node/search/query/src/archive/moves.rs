//! Notices if batches move to or from the archive between two scans of a query. One scan would then count equal entries once, although
//! the coordinator has found them in two scans and subtracts a copy.

use std::collections::{BTreeMap, BTreeSet};

use logmesh_protocol::query::{Division, Remainder, overlaps};
use logmesh_protocol::segment::{SegmentId, Window};
use logmesh_protocol::time::TimeRange;

/// How the scans of a query have first read each window.
#[derive(Debug, Default)]
pub(crate) struct ArchiveMoves {
    /// At most one for each aggregation, and one for the whole query.
    first: Vec<NodeReads>,
    divisions: BTreeMap<Window, Division>,
    pub(crate) has_moved: bool,
}

/// The batches that the nodes have read from their own stores.
#[derive(Debug)]
pub(crate) struct NodeReads {
    pub(crate) range: TimeRange,
    pub(crate) remainder: Remainder,
    /// The segments that were not left to their origins.
    pub(crate) assigned: BTreeSet<SegmentId>,
}

impl ArchiveMoves {
    /// Compares the reads of a scan with the earlier ones, in the windows that nodes have begun to drop.
    pub(crate) fn add_reads(&mut self, reads: NodeReads, offloaded: impl Iterator<Item = Window>) {
        for window in offloaded.filter(|window| overlaps(*window, &reads.range)) {
            let now = BTreeMap::from_iter(reads.remainder.read_in(window));
            for first in self.first.iter().filter(|first| overlaps(window, &first.range)) {
                // A holder can read a segment that an earlier scan has left to the archive.
                self.has_moved |= first.remainder.read_in(window).count() != now.len();
                self.has_moved |= first.remainder.read_in(window).any(|(segment, seqs)| {
                    !now.get(segment).is_some_and(|now| now.is_superset(seqs))
                        || first.assigned.contains(segment) != reads.assigned.contains(segment)
                });
            }
        }
        if !self.first.iter().any(|first| first.range.start <= reads.range.start && reads.range.end <= first.range.end)
        {
            self.first.push(reads);
        }
    }

    /// Notes how a scan divides the objects of a window. A new object can change that.
    pub(crate) fn add_division(&mut self, window: Window, division: Division) {
        self.has_moved |= *self.divisions.entry(window).or_insert(division) != division;
    }
}
