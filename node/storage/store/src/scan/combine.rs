//! Combines entries for queries that only count them. Returns one row for all entries
//! of a stream that count alike.

use std::ops::Range;
use std::sync::Arc;

use logmesh_base::record::metadata_pairs;
use logmesh_base::rows::{Counting, LineText, Need, Rows, Shorten, StreamRows, Syntax};
use logmesh_base::time::Timestamp;
use logmesh_blocks::{Block, BlockError, RowSet};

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

    /// Like [`Search::combining`], if one time may also stand for all that count alike.
    pub(super) fn combining_times(&self) -> Option<&dyn Counting> {
        self.combining().filter(|counting| !counting.needs_ends())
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
        let mut rows = self.reserved_rows();
        if let LineText::Excerpts(shorten) = self.request.lines {
            rows.excerpts = Some(self.excerpts(block, selected, shorten, &mut rows.detached)?);
        }
        self.add_metadata(block, selected, self.metadata_needs(), &mut rows)?;
        let excerpt_count = rows.excerpts.as_ref().map_or(1, |excerpts| excerpts.ends.len());
        let code_count = excerpt_count * rows.metadata.len().max(1);
        if code_count > CODES_MAX || rows.detached.has_keys() {
            for run in &runs {
                rows.timestamps.resize(selected.places(&run.rows).end, Timestamp::from_nanos(run.time));
            }
            return Ok(Some(Rows { streams: self.streams(selected), ..rows }));
        }
        // The code of a row determines its excerpt and its metadata.
        let (mut codes, samples) = (std::mem::take(&mut rows.metadata_at), std::mem::take(&mut rows.detached.samples));
        if let Some(excerpts) = &mut rows.excerpts {
            excerpts.at.iter_mut().zip(&codes).for_each(|(code, metadata)| *code += metadata * excerpt_count as u32);
            codes = std::mem::take(&mut excerpts.at);
        }
        let mut groups = Groups::new(&codes, code_count, &samples);
        for runs in runs.chunk_by(|one, other| one.stream == other.stream) {
            for run in runs {
                groups.add(selected.places(&run.rows));
                rows.timestamps.resize(groups.found.len(), Timestamp::from_nanos(run.time));
            }
            self.end_stream(runs[0].stream, &mut rows);
        }
        let Groups { found, grouped, .. } = groups;
        rows.counts.extend(found.iter().map(|(_, count)| count));
        if !rows.metadata.is_empty() {
            rows.metadata_at = found.iter().map(|(code, _)| code / excerpt_count as u32).collect();
        }
        if let Some(excerpts) = &mut rows.excerpts {
            excerpts.at = found.iter().map(|(code, _)| code % excerpt_count as u32).collect();
        }
        rows.detached.samples = grouped;
        Ok(Some(rows))
    }

    /// Returns no rows, with memory for one row of each stream.
    pub(super) fn reserved_rows(&self) -> Rows {
        let len = self.matching.len();
        let (streams, timestamps, counts) = (Vec::with_capacity(len), Vec::with_capacity(len), Vec::with_capacity(len));
        Rows { streams, timestamps, counts, ..Rows::default() }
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

    /// Returns how to shorten the metadata of the returned rows.
    pub(super) fn metadata_needs(&self) -> Option<&dyn Shorten> {
        match self.request.lines {
            LineText::Lengths | LineText::Excerpts(_) => self.request.counting?.shorten(),
            LineText::Lines | LineText::Picked(_) => None,
        }
    }

    /// Adds the metadata of the selected rows, unless the query does not read it. `shorten` tells which parts are needed.
    pub(super) fn add_metadata(
        &self,
        block: &Block<'_>,
        selected: &RowSet,
        shorten: Option<&dyn Shorten>,
        rows: &mut Rows,
    ) -> Result<(), BlockError> {
        rows.has_short_metadata = shorten.is_some();
        (rows.metadata, rows.metadata_at) = match shorten {
            _ if !self.needs_metadata(block, shorten)? => return Ok(()),
            Some(shorten) => searchable::short_metadata(block, selected, shorten, &mut rows.detached)?,
            None => searchable::metadata(block, selected)?,
        };
        Ok(())
    }

    /// Returns whether the query may read some metadata of the block.
    pub(super) fn needs_metadata(&self, block: &Block<'_>, shorten: Option<&dyn Shorten>) -> Result<bool, BlockError> {
        let reads = |metadata: &[u8]| match shorten.filter(|shorten| shorten.lines(Syntax::Metadata).is_some()) {
            Some(shorten) => metadata_pairs(metadata)
                .iter()
                .any(|(name, _)| !matches!(shorten.field(Syntax::Metadata, &[name.as_bytes()]), Need::Nothing)),
            None => self.request.counting.is_none_or(|counting| counting.reads_metadata(metadata)),
        };
        Ok(match &self.entry.tally {
            _ if shorten.is_none() && self.request.counting.is_none() => true,
            Some(tally) => reads(&tally.other_names) || tally.levels.iter().any(|level| reads(level)),
            None if shorten.is_some() || block.has_metadata_table() => true,
            None => block.distinct_metadata()?.iter().any(|value| reads(value)),
        })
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

/// Groups rows by their codes.
struct Groups<'a> {
    /// The code of each row. May be empty if only one code is possible.
    codes: &'a [u32],
    /// Columns with a number for each row, or with nothing.
    numbers: &'a [Vec<f64>],
    /// Counters for each possible code. All are 0 between two calls.
    counters: Vec<[u32; LANES]>,
    /// The code and the size of each group.
    found: Vec<(u32, u32)>,
    /// The numbers in the order of the groups.
    grouped: Vec<Vec<f64>>,
}

impl<'a> Groups<'a> {
    fn new(codes: &'a [u32], code_count: usize, numbers: &'a [Vec<f64>]) -> Self {
        let (found, grouped) =
            (Vec::with_capacity(code_count), numbers.iter().map(|column| Vec::with_capacity(column.len())).collect());
        Self { codes, numbers, counters: vec![[0; LANES]; code_count], found, grouped }
    }

    /// Adds a group for each distinct code of these rows.
    fn add(&mut self, rows: Range<usize>) {
        let (first, code_count) = (self.found.len(), self.counters.len());
        self.count(rows.clone());
        let take = |code: u32| match std::mem::take(&mut self.counters[code as usize]).iter().sum() {
            0 => {}
            count => self.found.push((code, count)),
        };
        match self.codes.get(rows.clone()) {
            Some(codes) if codes.len() < code_count => codes.iter().copied().for_each(take),
            Some(_) | None => (0..code_count as u32).for_each(take),
        }
        let numbers = self.numbers;
        for column in (0..numbers.len()).filter(|column| !numbers[*column].is_empty()) {
            self.add_numbers(column, rows.clone(), first);
        }
    }

    fn count(&mut self, rows: Range<usize>) {
        let counters = &mut self.counters[..];
        if let [only] = counters {
            only[0] = rows.len() as u32;
            return;
        }
        let (chunks, rest) = self.codes[rows].as_chunks::<LANES>();
        for chunk in chunks {
            for (lane, code) in chunk.iter().enumerate() {
                let count = &mut counters[*code as usize][lane];
                *count = count.wrapping_add(1);
            }
        }
        rest.iter().for_each(|code| counters[*code as usize][0] += 1);
    }

    /// Adds the numbers of rows whose groups begin at the index `first`. Uses the counters as positions in `grouped`.
    fn add_numbers(&mut self, column: usize, rows: Range<usize>, first: usize) {
        let (counters, grouped) = (&mut self.counters[..], &mut self.grouped[column]);
        if counters.len() == 1 {
            return grouped.extend_from_slice(&self.numbers[column][rows]);
        }
        let mut end = grouped.len() as u32;
        for (code, count) in &self.found[first..] {
            counters[*code as usize][0] = end;
            end += count;
        }
        grouped.resize(end as usize, 0.0);
        let grouped = &mut grouped[..];
        for (code, number) in self.codes[rows.clone()].iter().zip(&self.numbers[column][rows]) {
            let next = &mut counters[*code as usize][0];
            grouped[*next as usize] = *number;
            *next += 1;
        }
        self.found[first..].iter().for_each(|(code, _)| counters[*code as usize][0] = 0);
    }
}

/// Number of counters for each code. With only one, the processor would wait for each addition before the next.
const LANES: usize = 4;
/// Maximum number of different rows that are combined. More would need too much memory to count.
const CODES_MAX: usize = 1 << 16;
