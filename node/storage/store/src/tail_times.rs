//! Remembers the times of the records in each unsealed batch, which the ledger lacks. During a burst the tail is long, and a
//! search of the last seconds needs little of it.

use std::collections::BTreeMap;
use std::ops::Range;

use logmesh_base::segment::SegmentId;
use parking_lot::Mutex;

use crate::catalog::Times;
use crate::tail_run::TailEntry;

/// The times of the batches that were committed since the store was opened.
#[derive(Default)]
pub(crate) struct TailTimes(Mutex<BTreeMap<SegmentId, BTreeMap<u32, Times>>>);

impl TailTimes {
    /// Notes the times of a batch. Must be called before the batch is written.
    pub(crate) fn note(&self, segment: &SegmentId, seq: u32, times: Times) {
        let mut segments = self.0.lock();
        if segments.len() >= SEGMENTS_MAX && !segments.contains_key(segment) {
            segments.pop_first();
        }
        segments.entry(*segment).or_default().insert(seq, times);
    }

    /// Returns times between which all records of these batches are, or `None` if those of a batch are unknown.
    pub(crate) fn of(&self, segment: &SegmentId, batches: &[TailEntry]) -> Option<Times> {
        let segments = self.0.lock();
        let mut known = segments.get(segment)?.range(batches.first()?.0..);
        let mut each = batches.iter().map(|(seq, _)| known.find(|(other, _)| *other == seq).map(|(_, times)| *times));
        let mut all = each.next()??;
        each.try_for_each(|times| times.map(|times| all.widen(times))).map(|()| all)
    }

    /// Forgets batches that leave the tail.
    pub(crate) fn forget(&self, segment: &SegmentId, seqs: Range<u32>) {
        let mut segments = self.0.lock();
        let Some(batches) = segments.get_mut(segment) else { return };
        batches.extract_if(seqs, |_, _| true).for_each(drop);
        if batches.is_empty() {
            segments.remove(segment);
        }
    }
}

/// Maximum segments, each with at most 65,536 batches. Beyond it, the times of the earliest window are forgotten.
const SEGMENTS_MAX: usize = 4_096;
