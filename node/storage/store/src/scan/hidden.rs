//! Leaves deleted records out of a scan. A block is searched for them only if its segment is not erased yet, and its index
//! allows them. Its deleted rows are remembered, so that later scans can use its header and its columns as if nothing were deleted.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;

use foldhash::fast::RandomState;
use logmesh_base::id::DeletionId;
use logmesh_base::record::Labels;
use logmesh_base::rows::{LineText, Rows};
use logmesh_base::segment::SegmentId;
use logmesh_base::time::{TimeRange, Timestamp};
use logmesh_blocks::{Probe, RowSet};
use parking_lot::Mutex;

use crate::catalog::Listed;
use crate::db::View;
use crate::error::ReadError;
use crate::index::IndexReader;
use crate::pieces::StoredPart;
use crate::scan::filter::LineFilter;
use crate::scan::plan::{BlockKey, Planner};
use crate::scan::repeats::Keys;
use crate::scan::search::Search;
use crate::scan::{ScanDetails, ScanRequest};

/// The deletions of a tenant.
pub trait Hiding: Send + Sync {
    /// Returns the deletions that can still cover records after these erasures, which are in ascending order.
    fn without(&self, erased: &[DeletionId]) -> Arc<dyn Hiding>;
    /// Returns whether a block with these streams and times may have deleted records. `may_meet` asks its index.
    fn may_hide_in(
        &self,
        streams: &[Arc<Labels>],
        times: (Timestamp, Timestamp),
        may_meet: &dyn Fn(&Probe) -> bool,
    ) -> bool;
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
pub(crate) struct Hidden(pub(super) Vec<Range<u32>>);

/// The deleted rows of the blocks that scans have read, each for one [`Hiding::version`].
#[derive(Default)]
pub(crate) struct KnownHidden {
    state: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    /// A block has no rows here if it did not have to be read.
    blocks: HashMap<BlockKey, (u64, Option<Arc<Hidden>>), RandomState>,
    bytes: usize,
}

/// The deletions of one scan that are not erased yet.
#[derive(Default)]
pub(crate) struct Unerased {
    /// The result of [`View::checked_for`] for each segment.
    keys: Mutex<HashMap<SegmentId, Option<[u8; 16]>, RandomState>>,
    by_key: Mutex<HashMap<[u8; 16], Arc<dyn Hiding>, RandomState>>,
}

impl Planner<'_> {
    /// Returns the deleted rows of a searchable block, or `None` if no deletion covers it. Adds a read to `details`.
    pub(super) fn hidden(
        &self,
        (listed, at): (&Listed, usize),
        details: &mut ScanDetails,
    ) -> Result<Option<Arc<Hidden>>, ReadError> {
        let Some(all) = self.request.hiding else { return Ok(None) };
        let (header, unerased) =
            (&listed.filed.header, self.unerased.of(self.view, all, &listed.filed.header.id.segment));
        let (hiding, entry) = (unerased.as_deref().unwrap_or(all), &header.blocks[at]);
        let (first, last) = (Timestamp::from_nanos(entry.first), Timestamp::from_nanos(entry.last));
        let Some(version) = hiding.version(first, last) else { return Ok(None) };
        let (key, state) = (BlockKey::of(listed, at), &self.caches.hidden.state);
        if let Some((_, hidden)) = state.lock().blocks.get(&key).filter(|(known, _)| *known == version) {
            return Ok(hidden.clone());
        }
        let has_label = |_: usize, name: &str, wanted: Option<&str>| {
            let mut values = listed.streams(entry).iter().filter_map(|labels| labels.value(name));
            values.any(|value| wanted.is_none_or(|wanted| value.eq_ignore_ascii_case(wanted)))
        };
        let index = IndexReader::new(self.view, listed, &has_label);
        let may_meet = |probe: &Probe| index.head().is_none_or(|head| probe.candidates(&head, &index).includes(at));
        let hidden = match hiding.may_hide_in(listed.streams(entry), (first, last), &may_meet) {
            true => Some(Arc::new(read(self.view, self.request, hiding, (listed, at), details)?)),
            false => None,
        };
        if !(self.request.is_cancelled)() {
            state.lock().insert(key, version, hidden.clone());
        }
        Ok(hidden)
    }

    /// Returns whether the extents of a segment may have deleted records from `first` to `last`.
    pub(super) fn may_hide(&self, segment: &SegmentId, first: Timestamp, last: Timestamp) -> bool {
        self.request.hiding.is_some_and(|all| self.unerased.covers(self.view, all, segment, (first, last)))
    }
}

impl Unerased {
    /// Returns whether the extents of a segment may still have records of these deletions in these times.
    pub(super) fn covers(
        &self,
        view: &View<'_>,
        all: &dyn Hiding,
        segment: &SegmentId,
        (first, last): (Timestamp, Timestamp),
    ) -> bool {
        self.of(view, all, segment).as_deref().unwrap_or(all).version(first, last).is_some()
    }

    /// Returns the deletions whose records the extents of a segment may have, or `None` for all.
    fn of(&self, view: &View<'_>, all: &dyn Hiding, segment: &SegmentId) -> Option<Arc<dyn Hiding>> {
        let key = (*self.keys.lock().entry(*segment).or_insert_with(|| view.checked_for(segment)))?;
        Some(self.by_key.lock().entry(key).or_insert_with(|| all.without(&view.db.erasures_of(key))).clone())
    }
}

impl Known {
    fn insert(&mut self, key: BlockKey, version: u64, hidden: Option<Arc<Hidden>>) {
        let size = |hidden: &Option<Arc<Hidden>>| BLOCK_BYTES + hidden.as_ref().map_or(0, |it| size_of_val(&it.0[..]));
        self.bytes += size(&hidden);
        self.bytes -= self.blocks.insert(key, (version, hidden)).map_or(0, |(_, old)| size(&old));
        if self.bytes <= KNOWN_BYTES_MAX {
            return;
        }
        for was_read in [false, true] {
            self.blocks.retain(|_, (_, hidden)| {
                let stays = self.bytes <= KNOWN_BYTES_MAX / 8 * 7 || hidden.is_some() != was_read;
                self.bytes -= if stays { 0 } else { size(hidden) };
                stays
            });
        }
    }
}

/// Tests all rows of the streams that may be deleted.
fn read(
    view: &View<'_>,
    request: &ScanRequest<'_>,
    hiding: &dyn Hiding,
    (listed, at): (&Listed, usize),
    details: &mut ScanDetails,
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
    let part = StoredPart::new(view, &listed.filed, at + 1);
    let read = search.read(&part, &Keys::new(), &mut 0)?;
    let rows: Vec<u32> = search.matching_streams().flat_map(|(_, rows)| rows.start as u32..rows.end as u32).collect();
    let (bytes, read_bytes, _) = part.into_usage();
    details.blocks_read += 1;
    details.block_bytes += bytes as u64;
    details.block_bytes_read += read_bytes as u64;
    details.lines_rebuilt += if matches!(lines, LineText::Lines) { rows.len() as u64 } else { 0 };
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
    /// Returns the time of one row of each matching stream in the range, if the header tells it and no row is deleted.
    pub(super) fn one_of_each(&self) -> Option<Rows> {
        self.hidden.is_none_or(|hidden| hidden.0.is_empty()).then_some(())?;
        let (mut rows, range) = (Rows::default(), self.request.range);
        for (stream, _) in self.matching_streams() {
            let span = self.entry.span(stream);
            let [first, last] = [span.first, span.last].map(Timestamp::from_nanos);
            if range.overlaps(first, last) {
                rows.timestamps.push([first, last].into_iter().find(|time| range.contains(*time))?);
                self.end_stream(stream, &mut rows);
            }
        }
        Some(rows)
    }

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

/// Maximum memory for deleted rows. Beyond it, an eighth is forgotten, first the blocks that were not read.
const KNOWN_BYTES_MAX: usize = 32 << 20;
/// Estimated memory for each block, without its ranges.
const BLOCK_BYTES: usize = 192;
