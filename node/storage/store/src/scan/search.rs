//! Reads searchable blocks: only the columns that the line tests and the caller need.

use std::sync::Arc;

use logmesh_base::record::Labels;
use logmesh_base::rows::{LineText, Rows, StreamRows};
use logmesh_base::time::Timestamp;
use logmesh_blocks::{Block, BlockError, RowSet};

use crate::error::ReadError;
use crate::header::BlockEntry;
use crate::pieces::StoredPart;
use crate::scan::ScanRequest;
use crate::scan::filter::LineFilter;
use crate::scan::hidden::Hidden;
use crate::scan::plan::Shared;
use crate::scan::repeats::{Keys, Read};
use crate::scan::select::within;
use crate::searchable;

/// What to read from a block.
pub(crate) struct Search<'a> {
    pub(crate) request: &'a ScanRequest<'a>,
    pub(crate) filter: &'a LineFilter<'a>,
    pub(crate) entry: &'a BlockEntry,
    /// The labels of each stream of the block, or `None` if it does not match.
    pub(crate) matching: &'a [Option<&'a Arc<Labels>>],
    /// The times at which other blocks may have the same entries, sorted by stream.
    pub(crate) shared: &'a [Shared],
    /// The deleted rows.
    pub(crate) hidden: Option<&'a Hidden>,
}

impl Search<'_> {
    /// Returns the rows of a block that pass the filter, or `None` if there are none. Adds the number of tested lines to
    /// `tested`.
    pub(crate) fn read(&self, part: &StoredPart<'_>, keys: &Keys, tested: &mut u64) -> Result<Option<Read>, ReadError> {
        let listed = self.request.needs_only_streams.then(|| self.one_of_each()).flatten();
        let read = match listed.or_else(|| self.totals(self.combining_times()?)) {
            Some(rows) => {
                *tested += rows.counts.iter().map(|count| u64::from(*count)).sum::<u64>();
                Ok(Read { rows, ..Read::default() })
            }
            None => searchable::open(part, self.entry).and_then(|block| self.search(&block, keys, tested)),
        };
        read.map(|read| Some(read).filter(|read| !read.rows.is_empty())).map_err(|error| match error {
            BlockError::Unreadable => part.take_error().unwrap_or(ReadError::Damaged),
            BlockError::OutOfMemory => ReadError::OutOfMemory,
            BlockError::Damaged | BlockError::TooLarge | BlockError::Inconsistent => ReadError::Damaged,
        })
    }

    fn search(&self, block: &Block<'_>, keys: &Keys, tested: &mut u64) -> Result<Read, BlockError> {
        let selected = self.rows_in_range(block)?;
        *tested += selected.len(self.entry.row_count()) as u64;
        let escaped = crate::escaped_rows::of(self.entry);
        let mut selected = self.filter.select(block, self.entry.row_count(), selected, &escaped)?;
        if let Some(picking) = self.picking() {
            selected = self.passing(block, selected, picking)?;
        }
        if selected.is_empty() {
            return Ok(Read::default());
        }
        if let Some(counting) = self.combining_times()
            && let Some(rows) = self.combined(block, &selected, counting)?
        {
            return Ok(Read { rows, ..Read::default() });
        }
        let mut timestamps = block.timestamps_of(&selected)?;
        if let LineText::Picked(picking) = self.request.lines {
            selected = self.within_limit(selected, &mut timestamps, picking);
        }
        let keys = self.keys(block, &selected, &timestamps, keys)?;
        Ok(Read { rows: self.rows(block, &selected, timestamps)?, keys, selected: Some(selected) })
    }

    /// Whether all rows of the block are in the requested time range.
    fn is_inside(&self) -> bool {
        [self.entry.first, self.entry.last].iter().all(|time| self.request.range.contains(Timestamp::from_nanos(*time)))
    }

    /// Returns the rows of the matching streams in the requested time range. If the query counts entries, leaves out rows
    /// that are equal to another row.
    fn rows_in_range(&self, block: &Block<'_>) -> Result<RowSet, BlockError> {
        let mut selected = RowSet::All;
        if self.matching.iter().any(Option::is_none) || !self.is_inside() {
            let timestamps = if self.is_inside() { None } else { Some(block.timestamps()?) };
            let mut rows = Vec::new();
            for (_, mut range) in self.matching_streams() {
                if let Some(timestamps) = &timestamps {
                    range = within(&timestamps[range.clone()], range.start, &self.request.range);
                }
                rows.extend(range.start as u32..range.end as u32);
            }
            selected = RowSet::Some(rows);
        }
        if let Some(suspects) = self.request.suspects {
            selected = selected.intersection(self.suspect_rows(block, suspects)?);
        }
        if self.request.counting.is_some() {
            selected = selected.intersection(self.distinct_rows(block)?);
        }
        Ok(self.without_hidden(selected))
    }

    /// Returns the keys of the selected rows that other blocks may contain, too. `timestamps` has their times.
    pub(super) fn keys(
        &self,
        block: &Block<'_>,
        selected: &RowSet,
        timestamps: &[i64],
        keys: &Keys,
    ) -> Result<Vec<(usize, u64)>, BlockError> {
        let (mut places, starts) = (Vec::new(), self.entry.stream_starts());
        for Shared { stream, times } in self.shared {
            let (start, count) = (starts[*stream] as usize, self.entry.stream_rows[*stream] as usize);
            let of_stream = selected.places(&(start..start + count));
            let from = of_stream.start + timestamps[of_stream.clone()].partition_point(|time| time < times.start());
            let to = of_stream.start + timestamps[of_stream].partition_point(|time| time <= times.end());
            let keys = keys.of_stream(&self.matching[*stream].ok_or(BlockError::Inconsistent)?.to_bytes());
            places.extend((from..to).map(|place| (place, keys)));
        }
        if places.is_empty() {
            return Ok(Vec::new());
        }
        let rows = RowSet::Some(places.iter().map(|(place, _)| selected.row(*place)).collect());
        let (text, metadata) = (block.lines(&rows)?, self.metadata_keys(block, &rows)?);
        let lines = places.into_iter().zip(text.iter());
        let keys = lines.map(|((place, keys), line)| {
            let row = selected.row(place) as usize;
            (place, keys.key(timestamps[place], metadata.of(row), line))
        });
        Ok(keys.collect())
    }

    /// Returns the streams of the selected rows.
    pub(super) fn streams(&self, selected: &RowSet) -> Vec<StreamRows> {
        let streams = self.matching.iter().zip(self.entry.stream_ranges()).filter_map(|(labels, range)| {
            let (labels, rows) = ((*labels)?, selected.places(&range));
            (!rows.is_empty()).then(|| StreamRows { labels: Arc::clone(labels), rows })
        });
        streams.collect()
    }

    /// Returns the selected rows. `timestamps` has their times.
    fn rows(&self, block: &Block<'_>, selected: &RowSet, timestamps: Vec<i64>) -> Result<Rows, BlockError> {
        let mut rows =
            Rows { timestamps: timestamps.into_iter().map(Timestamp::from_nanos).collect(), ..Rows::default() };
        if rows.is_empty() {
            return Ok(rows);
        }
        rows.streams = self.streams(selected);
        if self.request.suspects.is_some() && matches!(self.request.lines, LineText::Lengths) {
            return Ok(rows);
        }
        self.add_metadata(block, selected, self.metadata_needs(), &mut rows)?;
        match self.request.lines {
            LineText::Lines | LineText::Picked(_) => {
                let lines = block.lines(selected)?;
                return Ok(Rows { lines: lines.text.into(), line_ends: lines.ends, ..rows });
            }
            LineText::Excerpts(shorten) => {
                rows.excerpts = Some(self.excerpts(block, selected, shorten, &mut rows.detached)?)
            }
            LineText::Lengths => {}
        }
        if self.request.counting.is_none_or(|counting| counting.needs_lengths()) {
            rows.line_ends = block.lengths(selected)?;
            let mut end = 0u32;
            for length in &mut rows.line_ends {
                end = end.checked_add(*length).ok_or(BlockError::Damaged)?;
                *length = end;
            }
        }
        Ok(rows)
    }
}
