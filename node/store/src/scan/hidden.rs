//! Leaves deleted records out of a scan. The deleted rows of a block are found once and remembered, so that later scans
//! can use its header and its columns as if nothing were deleted.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;

use foldhash::fast::RandomState;
use logmesh_base::record::Labels;
use logmesh_base::rows::{LineText, Rows};
use logmesh_base::time::{TimeRange, Timestamp};
use logmesh_blocks::RowSet;
use parking_lot::Mutex;

use crate::catalog::Listed;
use crate::db::View;
use crate::error::ReadError;
use crate::pieces::StoredPart;
use crate::scan::ScanRequest;
use crate::scan::filter::LineFilter;
use crate::scan::plan::BlockKey;
use crate::scan::repeats::Keys;
use crate::scan::search::Search;

/// The deletions of a tenant.
pub trait Hiding: Sync {
    /// Returns the deletions that cover any time from `first` to `last` as a hash, or `None` if there are none.
    fn version(&self, first: Timestamp, last: Timestamp) -> Option<u64>;
    /// Returns what decides whether a record of this stream is deleted, or `None` if none is from `first` to `last`.
    fn may_hide(&self, labels: &Labels, first: Timestamp, last: Timestamp) -> Option<Needed>;
    /// Returns the rows that are deleted. The result may be wrong if the scan is cancelled.
    fn hidden(&self, rows: &Rows) -> BTreeSet<usize>;
}

/// The parts of records that [`Hiding::hidden`] needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Needed {
    /// Only the timestamps.
    Times,
    /// The lines and the metadata, too.
    Lines,
}

/// The deleted rows of a block, as ascending ranges.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hidden(Vec<Range<u32>>);

/// The deleted rows of the blocks that scans have read, each for one [`Hiding::version`].
#[derive(Default)]
pub(crate) struct KnownHidden {
    state: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    blocks: HashMap<BlockKey, (u64, Arc<Hidden>), RandomState>,
    bytes: usize,
}

impl KnownHidden {
    /// Returns the deleted rows of a searchable block, or `None` if no deletion covers its times.
    pub(crate) fn find(
        &self,
        view: &View<'_>,
        request: &ScanRequest<'_>,
        (listed, at): (&Listed, usize),
    ) -> Result<Option<Arc<Hidden>>, ReadError> {
        let entry = &listed.filed.header.blocks[at];
        let (first, last) = (Timestamp::from_nanos(entry.first), Timestamp::from_nanos(entry.last));
        let Some((hiding, version)) = request.hiding.and_then(|hiding| Some((hiding, hiding.version(first, last)?)))
        else {
            return Ok(None);
        };
        let key = BlockKey::of(listed, at);
        if let Some((_, hidden)) = self.state.lock().blocks.get(&key).filter(|(known, _)| *known == version) {
            return Ok(Some(hidden.clone()));
        }
        let hidden = Arc::new(read(view, request, hiding, (listed, at))?);
        if !(request.is_cancelled)() {
            let (state, bytes) = (&mut *self.state.lock(), BLOCK_BYTES + size_of_val(&hidden.0[..]));
            if state.bytes + bytes > KNOWN_BYTES_MAX {
                *state = Known::default();
            }
            state.bytes += bytes;
            state.blocks.insert(key, (version, hidden.clone()));
        }
        Ok(Some(hidden))
    }
}

/// Tests all rows of the streams that may be deleted.
fn read(
    view: &View<'_>,
    request: &ScanRequest<'_>,
    hiding: &dyn Hiding,
    (listed, at): (&Listed, usize),
) -> Result<Hidden, ReadError> {
    let entry = &listed.filed.header.blocks[at];
    let (first, last, streams) =
        (Timestamp::from_nanos(entry.first), Timestamp::from_nanos(entry.last), listed.streams(entry));
    let needed: Vec<_> = streams.iter().map(|labels| hiding.may_hide(labels, first, last)).collect();
    let matching: Vec<_> = streams.iter().zip(&needed).map(|(labels, needed)| needed.map(|_| labels)).collect();
    let lines = match needed.into_iter().flatten().max() {
        None => return Ok(Hidden::default()),
        Some(Needed::Times) => LineText::Lengths,
        Some(Needed::Lines) => LineText::Lines,
    };
    let range = TimeRange { start: Timestamp::MIN, end: Timestamp::MAX };
    let (request, filter) =
        (&ScanRequest { lines, ..ScanRequest::new(request.tenant, range, &[]) }, &LineFilter::new(&[]));
    let search = Search { request, filter, entry, matching: &matching, shared: &[], hidden: None };
    let read = search.read(&StoredPart::new(view, &listed.filed, at + 1), &Keys::new(), &mut 0)?;
    let rows: Vec<u32> = search.matching_streams().flat_map(|(_, rows)| rows.start as u32..rows.end as u32).collect();
    let mut ranges: Vec<Range<u32>> = Vec::new();
    for row in hiding.hidden(&read.unwrap_or_default().rows).into_iter().map(|place| rows[place]) {
        match ranges.last_mut() {
            Some(last) if last.end == row => last.end += 1,
            Some(_) | None => ranges.push(row..row + 1),
        }
    }
    Ok(Hidden(ranges))
}

/// Returns rows with lines that do not come from a searchable block, without the deleted ones.
pub(super) fn visible_rows(request: &ScanRequest<'_>, rows: Rows) -> Option<Rows> {
    let hidden = request.hiding.map(|hiding| hiding.hidden(&rows)).unwrap_or_default();
    Some(if hidden.is_empty() { rows } else { rows.without(&hidden) }).filter(|rows| !rows.is_empty())
}

impl Search<'_> {
    /// Returns the selected rows that are not deleted.
    pub(super) fn without_hidden(&self, selected: RowSet) -> RowSet {
        let Some(Hidden(ranges)) = self.hidden.filter(|hidden| !hidden.0.is_empty()) else { return selected };
        let (mut visible, mut next) = (Vec::new(), 0);
        for range in ranges {
            visible.extend(next..range.start);
            next = range.end;
        }
        visible.extend(next..self.entry.row_count() as u32);
        selected.intersection(RowSet::Some(visible))
    }

    /// Returns the number of deleted rows in this range that the header does not list as repeated.
    pub(super) fn hidden_in(&self, rows: &Range<usize>) -> usize {
        let ranges = self.hidden.map_or(&[][..], |hidden| &hidden.0);
        let from = ranges.partition_point(|range| range.end as usize <= rows.start);
        let overlapping = ranges[from..].iter().take_while(|range| (range.start as usize) < rows.end);
        let clipped = overlapping.map(|range| rows.start.max(range.start as usize)..rows.end.min(range.end as usize));
        clipped.map(|range| range.len() - self.repeated_in(&range).len()).sum()
    }
}

/// Maximum memory for deleted rows. Beyond it, all are forgotten.
const KNOWN_BYTES_MAX: usize = 32 << 20;
/// Estimated memory for each block, without its ranges.
const BLOCK_BYTES: usize = 192;
