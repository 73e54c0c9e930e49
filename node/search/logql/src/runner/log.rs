//! Runs a log query on a node that stores the data. The search extracts only the labels that the filters need. The
//! other labels are extracted at the end, and only from the lines in the result.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use logmesh_base::record::Labels;
use logmesh_base::rows::{Rows, StreamRows};
use logmesh_base::time::{TimeRange, Timestamp};
use logmesh_template::Interrupt;

use super::picker::filter_stages;
use super::top::{Found, Top};
use super::{Stats, lines_bytes, rows_within};
use crate::ast::LogExpr;
use crate::budget::Lease;
use crate::error::{EvalError, PlanError};
use crate::fingerprint::Fingerprint;
use crate::partial::{Entry, Partial, entry_bytes};
use crate::pipeline::{Fields, Output, Pairs, Pipeline, RowLabels, Selection};
use crate::plan::{Direction, ENTRIES_BYTES_MAX, QueryParams};
use crate::selector::{StreamMatcher, selected};

/// Selects the first lines in the requested order.
#[derive(Debug)]
pub(super) struct LogRunner {
    matcher: StreamMatcher,
    filters: Pipeline,
    whole: Pipeline,
    time: TimeRange,
    direction: Direction,
    /// The selected entries with their encoded metadata.
    top: Top<Vec<u8>>,
    /// The memory of the entries.
    pub(super) lease: Lease,
    metadata: Pairs,
    fields: Fields,
    /// Whether the filters may need the metadata of the current block.
    needs_metadata: bool,
    interrupt: Interrupt,
    stats: Stats,
}

impl LogRunner {
    pub(super) fn new(log: &LogExpr, matcher: StreamMatcher, params: &QueryParams) -> Result<Self, PlanError> {
        Ok(Self {
            matcher,
            filters: Pipeline::new(&filter_stages(&log.stages), &Output::FilterOnly)?.at(params.end),
            whole: Pipeline::new(&log.stages, &Output::All)?.at(params.end),
            time: TimeRange { start: params.start, end: params.end },
            direction: params.direction,
            top: Top::new(params),
            lease: Lease::default(),
            metadata: Pairs::default(),
            fields: Fields::default(),
            needs_metadata: false,
            interrupt: Interrupt::default(),
            stats: Stats::default(),
        })
    }

    pub(super) fn until(self, interrupt: Interrupt) -> Self {
        let (filters, whole) = (self.filters.until(interrupt.clone()), self.whole.until(interrupt.clone()));
        Self { filters, whole, interrupt, ..self }
    }

    pub(super) fn add_rows(&mut self, rows: &Rows) -> Result<(), EvalError> {
        let rows = &*selected(std::slice::from_ref(&self.matcher), rows);
        self.needs_metadata = self.filters.has_steps() && self.filters.needs_metadata(rows);
        for stream in &rows.streams {
            if self.matcher.may_match(&stream.labels) {
                self.add_stream(rows, stream)?;
            }
        }
        Ok(())
    }

    /// Returns the time beyond which no rows are needed.
    pub(super) fn bound(&self) -> Option<Timestamp> {
        let worst = self.top.worst_time()?.as_nanos();
        // Rows with the timestamp of the last entry are still needed, because they may replace it.
        let bound = match self.direction {
            Direction::Backward => worst.checked_sub(1),
            Direction::Forward => worst.checked_add(1),
        };
        bound.map(Timestamp::from_nanos)
    }

    /// Returns whether no more rows are needed. This is only the case for a limit of 0, because later rows can replace
    /// entries of a full result.
    pub(super) fn is_done(&self) -> bool {
        self.top.is_closed()
    }

    fn add_stream(&mut self, rows: &Rows, stream: &StreamRows) -> Result<(), EvalError> {
        let range = rows_within(rows, &stream.rows, self.time_left());
        self.stats.rows += range.len() as u64;
        self.stats.bytes += lines_bytes(rows, &range);
        let found: Box<dyn DoubleEndedIterator<Item = usize>> = match self.filters.select(rows, range.clone()) {
            Selection::All => Box::new(range),
            Selection::Some(found) => Box::new(found.into_iter()),
        };
        self.interrupt.check()?;
        match self.direction {
            Direction::Backward => self.add_found(rows, stream, found.rev()),
            Direction::Forward => self.add_found(rows, stream, found),
        }
    }

    /// Returns the part of the time range in which rows are still needed.
    fn time_left(&self) -> TimeRange {
        let TimeRange { start, end } = self.time;
        match (self.top.worst_time(), self.direction) {
            (None, _) => self.time,
            (Some(worst), Direction::Backward) => TimeRange { start: start.max(worst), end },
            (Some(worst), Direction::Forward) => {
                TimeRange { start, end: end.min(worst.saturating_add(Duration::from_nanos(1))) }
            }
        }
    }

    /// Adds the rows `found`, which are in the requested order. Stops at the first row that cannot be in the result any
    /// more.
    fn add_found(
        &mut self,
        rows: &Rows,
        stream: &StreamRows,
        found: impl Iterator<Item = usize>,
    ) -> Result<(), EvalError> {
        let mut metadata_of = None;
        for row in found {
            let timestamp = rows.timestamps[row];
            if !self.top.admits(timestamp) {
                return Ok(());
            }
            if self.filters.has_steps() {
                self.interrupt.check()?;
                let at = rows.metadata_at.get(row).copied().filter(|_| self.needs_metadata);
                if metadata_of != Some(at) {
                    self.filters.set_metadata(
                        &mut self.metadata,
                        &stream.labels,
                        at.map_or(&[], |_| rows.metadata_of(row)),
                    );
                    metadata_of = Some(at);
                }
                self.fields.clear();
                let (metadata, fields) = (&self.metadata, &mut self.fields);
                let mut labels = RowLabels { stream: &stream.labels, metadata, fields, timestamp };
                if !self.filters.keeps(rows.line(row), &mut labels) {
                    continue;
                }
            }
            self.stats.rows_kept += 1;
            let same = &rows.timestamps[stream.rows.start..row];
            let rank = same.len() - same.partition_point(|other| *other < timestamp);
            self.lease.charge(self.top.size_bytes() + rows.line(row).len() + rows.metadata_of(row).len())?;
            let found = Found {
                rank: u32::try_from(rank).unwrap_or(u32::MAX),
                line: String::from_utf8_lossy(rows.line(row)).into_owned(),
                fingerprint: Fingerprint::of(rows.metadata_of(row)),
                rest: rows.metadata_of(row).to_vec(),
            };
            self.top.add(timestamp, &stream.labels, found, Vec::len)?;
        }
        Ok(())
    }

    pub(super) fn stats(&self) -> Stats {
        self.stats
    }

    pub(super) fn finish(mut self) -> Result<Partial, EvalError> {
        let mut streams: Vec<Arc<Labels>> = Vec::new();
        let mut places = HashMap::new();
        let mut entries = Vec::new();
        let (mut bytes, selected_bytes) = (0, self.top.size_bytes());
        let top = std::mem::replace(&mut self.top, Top::new(&QueryParams::instant(Timestamp::MIN)));
        for (timestamp, labels, found) in top.into_entries() {
            self.interrupt.check()?;
            let stream = *places.entry(labels.clone()).or_insert_with(|| {
                streams.push(labels.clone());
                u32::try_from(streams.len() - 1).expect("no more streams than entries")
            });
            let entry = Entry { stream, ..self.entry(timestamp, &labels, found) };
            // Check the size again, because templates can make lines longer.
            bytes += entry_bytes(&entry) as u64;
            if bytes > ENTRIES_BYTES_MAX {
                return Err(EvalError::EntriesBytesMax(ENTRIES_BYTES_MAX));
            }
            self.lease.charge(selected_bytes.max(bytes as usize))?;
            entries.push(entry);
        }
        Ok(Partial::Log { streams: streams.iter().map(|labels| (**labels).clone()).collect(), entries })
    }

    /// Runs the complete pipeline on a line that passed the filters.
    fn entry(&mut self, timestamp: Timestamp, labels: &Labels, found: Found<Vec<u8>>) -> Entry {
        self.metadata.set_metadata(labels, &found.rest);
        self.fields.clear();
        let mut row = RowLabels { stream: labels, metadata: &self.metadata, fields: &mut self.fields, timestamp };
        self.whole.keeps(found.line.as_bytes(), &mut row);
        let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        let metadata: OwnedPairs = row.metadata_labels().map(owned).collect();
        let stored_metadata = Some(found.fingerprint).filter(|own| *own != Fingerprint::of_shown(labels, &metadata));
        let labels = row.stream_changed().then(|| Labels::new(row.stream_labels().map(owned)));
        let parsed = self.fields.iter().chain(self.fields.error_labels()).map(owned).collect();
        let line = String::from_utf8_lossy(self.whole.line(found.line.as_bytes()));
        let (line, stored) =
            if *line == found.line { (found.line, None) } else { (line.into_owned(), Some(found.line)) };
        Entry { stream: 0, timestamp, rank: found.rank, line, stored, stored_metadata, labels, metadata, parsed }
    }
}

type OwnedPairs = Vec<(String, String)>;
