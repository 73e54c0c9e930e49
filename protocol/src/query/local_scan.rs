//! One node's part of a query: which batches it reads, and which of them its result lacks.

use std::collections::BTreeMap;

use super::archived::Coverage;
use super::coordinator::ScanOrder;
use super::plan::OwnScan;
use crate::archive::Hours;
use crate::replica::{OwnSegment, Replica};
use crate::segment::SegmentId;
use crate::seq_set::SeqSet;
use crate::time::TimeRange;

/// The scan of one node. The node checks its own state before and after it reads the data.
#[derive(Clone, Debug)]
pub struct LocalScan {
    range: TimeRange,
    order: ScanOrder,
    own: Vec<OwnSegment>,
    /// Whether the scan reads only the batches that the node has at its start.
    is_exact: bool,
    /// The hours in the node's register at the start of an exact scan.
    offloaded: Hours,
}

/// Batches to read from one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selection {
    /// All batches that the store holds when it reads the segment.
    All,
    /// These batches.
    Only(SeqSet),
}

impl LocalScan {
    /// Begins a scan. Returns none if this node may lack segments that it wrote, because it has lost its disk or has
    /// left since the survey.
    pub fn start(replica: &Replica, range: TimeRange, order: ScanOrder) -> Option<Self> {
        let own = own_segments(replica, &range, order.own.as_ref())?;
        Some(Self { range, order, own, is_exact: false, offloaded: Hours::new() })
    }

    /// Makes the scan read only the batches that the node has now, so that it can tell them. A mesh with an archive needs this.
    pub fn make_exact(&mut self, replica: &Replica) {
        self.is_exact = true;
        if !planted!(OffloadsUntold) {
            self.offloaded = Coverage::of_register(replica, &self.range).offloaded;
        }
    }

    /// Returns what the scan reads and what it leaves to the archive, if it is exact.
    pub fn coverage(&self) -> Option<Coverage> {
        let only =
            |(segment, selection)| if let Selection::Only(seqs) = selection { Some((segment, seqs)) } else { None };
        let batches = || self.selection().into_iter().filter_map(only).collect();
        self.is_exact.then(|| Coverage { batches: batches(), offloaded: self.offloaded.clone() })
    }

    /// Returns the segments to read. A segment appears once, so no batch is read twice.
    pub fn selection(&self) -> BTreeMap<SegmentId, Selection> {
        let is_shared = |segment: &SegmentId| self.order.own.iter().any(|own| own.except.contains_key(segment));
        let own = self.own.iter().map(|own| match self.is_exact || is_shared(&own.segment) {
            true => (own.segment, Selection::Only(own.readable.clone())),
            false => (own.segment, Selection::All),
        });
        let mut selection: BTreeMap<SegmentId, Selection> = own.collect();
        for (segment, seqs) in &self.order.assigned {
            match selection.entry(*segment).or_insert_with(|| Selection::Only(SeqSet::new())) {
                Selection::Only(selected) => *selected = selected.union(seqs),
                Selection::All => {}
            }
        }
        selection
    }

    /// Returns the batches that the result lacks: those that the store could not read (`unread`), and those that this
    /// node has dropped or quarantined before or during the read. Returns none if this node may lack segments that it
    /// wrote.
    pub fn finish(
        self,
        replica: &Replica,
        unread: impl IntoIterator<Item = (SegmentId, SeqSet)>,
    ) -> Option<BTreeMap<SegmentId, SeqSet>> {
        let after = match planted!(ScanUnchecked) {
            true => Vec::new(),
            false => own_segments(replica, &self.range, self.order.own.as_ref())?,
        };
        let exact = self.own.iter().filter(|_| self.is_exact).map(|own| (own.segment, own.readable.clone()));
        let damaged = self.own.iter().chain(&after).map(|own| (own.segment, own.damaged.clone()));
        // A listing of streams does not notice that a segment is gone.
        let dropped = self.order.assigned.into_iter().chain(exact).filter(|(segment, _)| !replica.has_segment(segment));
        let mut lacking: BTreeMap<SegmentId, SeqSet> = BTreeMap::new();
        for (segment, seqs) in damaged.chain(dropped).chain(unread).filter(|(_, seqs)| !seqs.is_empty()) {
            let known = lacking.entry(segment).or_default();
            *known = known.union(&seqs);
        }
        Some(lacking)
    }
}

fn own_segments(replica: &Replica, range: &TimeRange, own: Option<&OwnScan>) -> Option<Vec<OwnSegment>> {
    own.map_or(Some(Vec::new()), |own| replica.own_segments(range, own))
}
