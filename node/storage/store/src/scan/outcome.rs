//! Statistics of a scan, and the batches that it could not read.

use std::collections::BTreeMap;
use std::ops::Range;

use logmesh_base::segment::SegmentId;
use logmesh_base::seq_set::SeqSet;

use crate::error::ReadError;
use crate::scan::ScanDetails;
use crate::scan::skip::Verdict;

/// Statistics of a scan, and the batches that it could not read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanOutcome {
    /// The size of the lines that were searched.
    pub bytes_scanned: u64,
    /// The number of rows in the selected streams and time range whose lines were tested.
    pub rows_scanned: u64,
    /// The number of blocks that were decompressed.
    pub blocks_read: u64,
    /// The number of blocks that were skipped because of their streams, times or index. Does not include the blocks of extents
    /// that were skipped as a whole.
    pub blocks_skipped: u64,
    /// Batches that are missing or do not match their hash, so their rows may be missing from the result.
    pub damaged: Vec<(SegmentId, SeqSet)>,
    /// Batches that could not be read now, so their rows may be missing from the result. Their bytes may be undamaged.
    pub unreadable: Vec<(SegmentId, SeqSet)>,
}

/// The statistics of a part of a scan, and the batches that it could not read.
#[derive(Default)]
pub(crate) struct Findings {
    /// The statistics. Its lists of batches are empty until [`Findings::finish`].
    pub(crate) outcome: ScanOutcome,
    pub(crate) details: ScanDetails,
    pub(crate) damaged: Batches,
    pub(crate) unreadable: Batches,
}

impl Findings {
    /// Adds a batch that is damaged, or cannot be read now.
    pub(crate) fn add_unread(&mut self, segment: &SegmentId, seq: u32, error: &ReadError) {
        let batches = if *error == ReadError::Damaged { &mut self.damaged } else { &mut self.unreadable };
        batches.add_range(segment, seq..seq + 1);
    }

    /// Adds what another part of the scan has found.
    pub(crate) fn add(&mut self, other: Self) {
        let Self { outcome, details, damaged, unreadable } = other;
        self.details.add(details);
        self.outcome.bytes_scanned += outcome.bytes_scanned;
        self.outcome.rows_scanned += outcome.rows_scanned;
        self.outcome.blocks_read += outcome.blocks_read;
        self.outcome.blocks_skipped += outcome.blocks_skipped;
        damaged.0.iter().for_each(|(segment, seqs)| self.damaged.add(segment, seqs));
        unreadable.0.iter().for_each(|(segment, seqs)| self.unreadable.add(segment, seqs));
    }

    /// Adds a block that has no rows of matching streams in the time range.
    pub(crate) fn add_unselected(&mut self, has_matching_streams: bool) {
        self.outcome.blocks_skipped += 1;
        self.details.skipped_by_time += u64::from(has_matching_streams);
        self.details.skipped_by_streams += u64::from(!has_matching_streams);
    }

    /// Adds the blocks that these verdicts skip.
    pub(crate) fn add_verdicts(&mut self, verdicts: &[Verdict]) {
        for verdict in verdicts {
            self.outcome.blocks_skipped += u64::from(*verdict != Verdict::Read);
            self.details.skipped_by_text += u64::from(*verdict == Verdict::LacksText);
            self.details.skipped_by_fields += u64::from(*verdict == Verdict::LacksFields);
        }
    }

    /// Returns the outcome of the scan.
    pub(crate) fn finish(self) -> ScanOutcome {
        ScanOutcome { damaged: self.damaged.into_vec(), unreadable: self.unreadable.into_vec(), ..self.outcome }
    }
}

/// Batches of several segments.
#[derive(Default)]
pub(crate) struct Batches(BTreeMap<SegmentId, SeqSet>);

impl Batches {
    /// Adds batches.
    pub(crate) fn add(&mut self, segment: &SegmentId, seqs: &SeqSet) {
        if !seqs.is_empty() {
            let known = self.0.entry(*segment).or_default();
            *known = known.union(seqs);
        }
    }

    /// Adds a range of batches.
    pub(crate) fn add_range(&mut self, segment: &SegmentId, range: Range<u32>) {
        self.add(segment, &SeqSet::from_range(range));
    }

    /// Returns all batches by segment.
    pub(crate) fn into_vec(self) -> Vec<(SegmentId, SeqSet)> {
        self.0.into_iter().collect()
    }
}
