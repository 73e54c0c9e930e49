//! Combines entries for queries that only count them. Returns one row for all entries
//! of a stream that count alike.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use logmesh_blocks::{Block, BlockError, RowSet};
use logmesh_protocol::rows::{Counting, Excerpts, LineText, Rows, StreamRows};
use logmesh_protocol::time::Timestamp;

use crate::scan::search::Search;
use crate::scan::select::within;
use crate::searchable;

/// Consecutive rows of a stream whose times count alike.
struct Run {
    stream: usize,
    rows: Range<usize>,
    /// The time of the first row.
    time: i64,
}

impl Search<'_> {
    /// Returns how the query counts entries, if the rows of the block may be combined.
    pub(super) fn combining(&self) -> Option<&dyn Counting> {
        let counting = self.request.counting?;
        let needs_lines = matches!(self.request.lines, LineText::Lines | LineText::Picked(_));
        let needs_rows =
            counting.needs_lengths() || counting.alike_until(Timestamp::from_nanos(self.entry.first)).is_none();
        (!needs_lines && !needs_rows && self.shared.is_empty()).then_some(counting)
    }

    /// Whether all times from `first` to `last` are in the requested range and count alike.
    pub(super) fn is_alike(&self, counting: &dyn Counting, first: i64, last: i64) -> bool {
        let (first, last, range) = (Timestamp::from_nanos(first), Timestamp::from_nanos(last), &self.request.range);
        range.contains(first) && range.contains(last) && counting.alike_until(first) >= Some(last)
    }

    /// Whether [`Search::is_alike`] holds for the times of each matching stream.
    pub(super) fn are_streams_alike(&self, counting: &dyn Counting) -> bool {
        let mut spans = self.matching_streams().map(|(stream, _)| self.entry.span(stream));
        self.is_alike(counting, self.entry.first, self.entry.last)
            || spans.all(|span| self.is_alike(counting, span.first, span.last))
    }

    /// Combines the selected rows. Returns `None` if the query needs some of them separately.
    pub(super) fn combined(
        &self,
        block: &Block<'_>,
        selected: &RowSet,
        counting: &dyn Counting,
    ) -> Result<Option<Rows>, BlockError> {
        let Some(runs) = self.runs(block, counting)? else { return Ok(None) };
        let mut excerpts = match self.request.lines {
            LineText::Excerpts(shorten) => Some(block.excerpts(selected, shorten)?),
            LineText::Lengths | LineText::Lines | LineText::Picked(_) => None,
        };
        let (metadata, metadata_at) = self.needed_metadata(block, selected)?;
        let excerpt_count = excerpts.as_ref().map_or(1, |excerpts| excerpts.ends.len());
        let code_count = excerpt_count * metadata.len().max(1);
        if code_count > CODES_MAX {
            return Ok(None);
        }
        // The code of a row determines its excerpt and its metadata.
        let codes = match &mut excerpts {
            None => metadata_at,
            Some(excerpts) => {
                let pairs = excerpts.at.iter_mut().zip(&metadata_at);
                pairs.for_each(|(code, metadata)| *code += metadata * excerpt_count as u32);
                std::mem::take(&mut excerpts.at)
            }
        };
        let (mut rows, mut excerpts_at) = (Rows { metadata, ..Rows::default() }, Vec::new());
        let mut counts = vec![[0; LANES]; code_count];
        for runs in runs.chunk_by(|one, other| one.stream == other.stream) {
            for run in runs {
                count(&codes, selected.places(&run.rows), &mut counts, |code, count| {
                    rows.counts.push(count);
                    rows.timestamps.push(Timestamp::from_nanos(run.time));
                    rows.metadata_at.extend((!rows.metadata.is_empty()).then(|| code / excerpt_count as u32));
                    excerpts_at.push(code % excerpt_count as u32);
                });
            }
            self.end_stream(runs[0].stream, &mut rows);
        }
        rows.excerpts = excerpts.map(|excerpts| Excerpts { at: excerpts_at, numbers: Vec::new(), ..excerpts });
        Ok(Some(rows))
    }

    /// Divides the rows of the matching streams in the requested range into runs. Reads the timestamps only if necessary.
    fn runs(&self, block: &Block<'_>, counting: &dyn Counting) -> Result<Option<Vec<Run>>, BlockError> {
        if self.are_streams_alike(counting) {
            let run = |(stream, rows)| Run { stream, rows, time: self.entry.span(stream).first };
            return Ok(Some(self.matching_streams().map(run).collect()));
        }
        let (timestamps, mut runs) = (block.timestamps()?, Vec::new());
        for (stream, rows) in self.matching_streams() {
            let mut rest = within(&timestamps[rows.clone()], rows.start, &self.request.range);
            while !rest.is_empty() {
                let time = timestamps[rest.start];
                let Some(until) = counting.alike_until(Timestamp::from_nanos(time)) else { return Ok(None) };
                let end =
                    rest.start + timestamps[rest.clone()].partition_point(|time| *time <= until.as_nanos()).max(1);
                runs.push(Run { stream, rows: rest.start..end, time });
                rest.start = end;
            }
        }
        Ok(Some(runs))
    }

    /// Returns the distinct metadata, and the index of each selected row's metadata. Both are empty if the query does not
    /// read the metadata.
    pub(super) fn needed_metadata(
        &self,
        block: &Block<'_>,
        selected: &RowSet,
    ) -> Result<(Vec<Bytes>, Vec<u32>), BlockError> {
        let is_needed = match (self.request.counting, &self.entry.tally) {
            (None, _) => true,
            (Some(counting), Some(tally)) => {
                counting.reads_metadata(&tally.other_names)
                    || tally.levels.iter().any(|level| counting.reads_metadata(level))
            }
            (Some(counting), None) => block.distinct_metadata()?.iter().any(|value| counting.reads_metadata(value)),
        };
        if is_needed { searchable::metadata(block, selected) } else { Ok(Default::default()) }
    }

    /// Returns the matching streams: their indexes and their rows.
    pub(super) fn matching_streams(&self) -> impl Iterator<Item = (usize, Range<usize>)> {
        self.entry.stream_ranges().enumerate().filter(|(stream, _)| self.matching[*stream].is_some())
    }

    /// Assigns all rows since the previous stream to `stream`.
    pub(super) fn end_stream(&self, stream: usize, rows: &mut Rows) {
        let first = rows.streams.last().map_or(0, |previous| previous.rows.end);
        if let Some(labels) = self.matching[stream].filter(|_| first < rows.len()) {
            rows.streams.push(StreamRows { labels: Arc::clone(labels), rows: first..rows.len() });
        }
    }
}

/// Calls `found` with each distinct code of `codes[places]` and its number. `counts` has zeros for each possible code,
/// before and after the call. If only one code is possible, `codes` may be empty.
fn count(codes: &[u32], places: Range<usize>, counts: &mut [[u32; LANES]], mut found: impl FnMut(u32, u32)) {
    if counts.len() == 1 {
        counts[0][0] = places.len() as u32;
    } else {
        let (chunks, rest) = codes[places.clone()].as_chunks::<LANES>();
        for chunk in chunks {
            for (lane, code) in chunk.iter().enumerate() {
                let count = &mut counts[*code as usize][lane];
                *count = count.wrapping_add(1);
            }
        }
        rest.iter().for_each(|code| counts[*code as usize][0] += 1);
    }
    let code_count = counts.len();
    let take = |code: u32| match std::mem::take(&mut counts[code as usize]).iter().sum() {
        0 => {}
        count => found(code, count),
    };
    match codes.get(places) {
        Some(codes) if codes.len() < code_count => codes.iter().copied().for_each(take),
        Some(_) | None => (0..code_count as u32).for_each(take),
    }
}

/// Number of counters for each code. With only one, the processor would wait for each addition before the next.
const LANES: usize = 4;
/// Maximum number of different rows that are combined. More would need too much memory to count.
const CODES_MAX: usize = 1 << 16;
