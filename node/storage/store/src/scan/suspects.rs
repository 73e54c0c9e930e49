//! Restricts a scan to the times of [`ScanRequest::suspects`](crate::ScanRequest::suspects).

use logmesh_base::record::Labels;
use logmesh_blocks::{Block, BlockError, RowSet};

use crate::footprints::Footprint;
use crate::scan::plan::{Source, Unit};
use crate::scan::search::Search;

/// The entries that a caller wants to compare.
pub trait Suspects: Sync {
    /// Returns the footprints of a stream. Their first and their last times ascend.
    fn of(&self, labels: &Labels) -> &[Footprint];
}

impl Unit {
    /// Whether the unit may have rows at the times of `suspects`.
    pub(super) fn may_have(&self, suspects: &dyn Suspects) -> bool {
        let Source::Block(chosen, at) = &self.source else { return true };
        let entry = &chosen.listed.filed.header.blocks[*at];
        chosen.matching(entry).enumerate().any(|(stream, labels)| {
            let (span, footprints) = (entry.span(stream), labels.map_or(&[][..], |labels| suspects.of(labels)));
            meets(footprints, span.first, span.last)
        })
    }
}

impl Search<'_> {
    /// Returns the rows of the matching streams at the times of `suspects`.
    pub(super) fn suspect_rows(&self, block: &Block<'_>, suspects: &dyn Suspects) -> Result<RowSet, BlockError> {
        let (timestamps, mut found) = (block.timestamps()?, Vec::new());
        for (labels, mut rows) in self.matching.iter().zip(self.entry.stream_ranges()) {
            let Some(labels) = labels else { continue };
            for footprint in from(suspects.of(labels), timestamps[rows.start]) {
                let times = &timestamps[rows.clone()];
                let start = rows.start + times.partition_point(|time| *time < footprint.first);
                rows.start += times.partition_point(|time| *time <= footprint.last);
                found.extend(start as u32..rows.start as u32);
                if rows.is_empty() {
                    break;
                }
            }
        }
        Ok(RowSet::Some(found))
    }
}

/// Whether one of the footprints overlaps with these times.
pub(super) fn meets(footprints: &[Footprint], first: i64, last: i64) -> bool {
    from(footprints, first).first().is_some_and(|footprint| footprint.first <= last)
}

/// Returns the footprints that do not end before `time`.
fn from(footprints: &[Footprint], time: i64) -> &[Footprint] {
    &footprints[footprints.partition_point(|footprint| footprint.last < time)..]
}
