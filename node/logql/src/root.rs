//! The coordinator's part of a query: merges partial results and evaluates the rest of the expression.

mod range;
mod vector;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry as MapEntry;
use std::sync::Arc;

use logmesh_protocol::record::Labels;
use logmesh_protocol::rows::Rows;

use crate::budget::Budget;
use crate::error::EvalError;
use crate::fingerprint::Fingerprint;
use crate::partial::{Entry, Pane, Partial, SeriesPart, labels_bytes};
use crate::plan::{Direction, Grid, INNER_SERIES_MAX, Leaf, Plan, QueryParams, Work};
use crate::result::{QueryResult, Sample, SeriesPoints, Stream, StreamEntry};
use crate::runner::{Found, Kept, Top, space_out};
use crate::series_labels::SeriesLabels;
use crate::summary::Summary;
use vector::{Series, Value};

/// Merges partial results in any order. Each must be added exactly once.
#[derive(Debug)]
pub struct Merge {
    plan: Plan,
    state: State,
}

/// An entry of a result, with the stream, line and fingerprint that identify it together with its timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MergedEntry {
    /// The labels of the stream as they are stored.
    pub stream: Arc<Labels>,
    /// The line as it is stored, if the pipeline changed it.
    pub stored: Option<String>,
    /// The fingerprint of the stored metadata.
    pub fingerprint: Fingerprint,
    /// The labels of the stream after the pipeline, if the pipeline changed them.
    pub labels: Option<Labels>,
    /// The entry after the pipeline.
    pub entry: StreamEntry,
}

#[derive(Debug)]
enum State {
    Log(Top<EntryRest>),
    Metric(Vec<LeafSeries>, Budget),
}

/// The data of an entry besides its stream and stored line.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct EntryRest {
    /// The line after the pipeline, if it differs from the stored one.
    line: Option<String>,
    /// The stream's labels after the pipeline, if they differ.
    labels: Option<Labels>,
    metadata: Vec<(String, String)>,
    parsed: Vec<(String, String)>,
}

/// The merged series of a leaf.
#[derive(Debug, Default)]
struct LeafSeries(BTreeMap<SeriesLabels, Cells>);

/// The merged values of a series. `counts` and `bytes` have one element per step. Fields that the range function does
/// not need are empty.
#[derive(Debug, Default)]
struct Cells {
    counts: Vec<u64>,
    bytes: Vec<u64>,
    panes: BTreeMap<u32, Summary>,
}

impl Merge {
    /// Creates an empty merge for a plan.
    pub fn new(plan: &Plan) -> Self {
        let state = match plan.part.work() {
            Work::Log(_) => State::Log(Top::new(plan.part.params())),
            Work::Metric { leaves, .. } => {
                State::Metric(leaves.iter().map(|_| LeafSeries::default()).collect(), Budget::default())
            }
        };
        Self { plan: plan.clone(), state }
    }

    /// Adds a partial result.
    pub fn add(&mut self, partial: Partial) -> Result<(), EvalError> {
        match (&mut self.state, partial, self.plan.part.work()) {
            (State::Log(top), Partial::Log { streams, entries }, Work::Log(_)) => add_entries(top, streams, entries),
            (State::Metric(merged, budget), Partial::Metric { leaves: parts }, Work::Metric { leaves, grid }) => {
                if parts.len() != leaves.len() {
                    return Err(mismatch("wrong number of aggregations"));
                }
                for ((merged, parts), leaf) in merged.iter_mut().zip(parts).zip(leaves) {
                    for part in parts {
                        merged.add(part, leaf, *grid, budget)?;
                    }
                }
                Ok(())
            }
            (State::Log(_) | State::Metric(..), _, _) => Err(mismatch("wrong kind of result")),
        }
    }

    /// Subtracts surplus copies of entries (see [`crate::Repeated`]) from the result of a metric query. Does nothing
    /// for log queries.
    pub fn subtract(&mut self, rows: &Rows) -> Result<(), EvalError> {
        let State::Metric(merged, _) = &mut self.state else { return Ok(()) };
        let mut runner = self.plan.part.runner().map_err(|error| EvalError::Partial(error.to_string()))?;
        let _ = runner.add_rows(rows)?;
        let Partial::Metric { leaves } = runner.finish()? else { return Ok(()) };
        for (merged, parts) in merged.iter_mut().zip(leaves) {
            parts.into_iter().for_each(|part| merged.subtract(part));
        }
        Ok(())
    }

    /// Returns the entries of a log query in the requested order, or nothing for a metric query.
    pub fn into_entries(self) -> Vec<MergedEntry> {
        match self.state {
            State::Log(top) => entries(top, self.plan.part.params()).collect(),
            State::Metric(..) => Vec::new(),
        }
    }

    /// Returns the result of the query.
    pub fn finish(self) -> Result<QueryResult, EvalError> {
        let params = self.plan.part.params().clone();
        match (self.state, self.plan.root, self.plan.part.work()) {
            (State::Log(top), _, _) => Ok(QueryResult::Streams(streams(entries(top, &params)))),
            (State::Metric(merged, _), Some(root), Work::Metric { leaves, grid }) => {
                let pairs = merged.into_iter().zip(leaves);
                let values = pairs.map(|(merged, leaf)| Some(points(merged.0, leaf, *grid))).collect();
                let value = vector::evaluate(&root, values, grid.len())?;
                let by_value = root.sorts() && params.step.is_none();
                finish_metric(value, *grid, &params, by_value)
            }
            (State::Metric(..), _, _) => Err(mismatch("a metric query without a root")),
        }
    }
}

impl MergedEntry {
    /// Returns the line as it is stored.
    pub fn stored_line(&self) -> &str {
        self.stored.as_deref().unwrap_or(&self.entry.line)
    }

    /// Returns the labels of the stream and the entry, both after the pipeline.
    pub fn into_shown(self) -> (Labels, StreamEntry) {
        (self.labels.unwrap_or_else(|| Arc::unwrap_or_clone(self.stream)), self.entry)
    }
}

fn mismatch(what: &str) -> EvalError {
    EvalError::Partial(what.to_owned())
}

fn add_entries(top: &mut Top<EntryRest>, streams: Vec<Labels>, entries: Vec<Entry>) -> Result<(), EvalError> {
    let streams: Vec<Arc<Labels>> = streams.into_iter().map(Arc::new).collect();
    for entry in entries {
        let labels =
            streams.get(entry.stream as usize).ok_or_else(|| mismatch("an entry refers to a missing stream"))?;
        let fingerprint = entry.fingerprint(labels);
        let (stored, line) = match entry.stored {
            Some(stored) => (stored, Some(entry.line)),
            None => (entry.line, None),
        };
        let rest = EntryRest { line, labels: entry.labels, metadata: entry.metadata, parsed: entry.parsed };
        let found = Found { rank: entry.rank, line: stored, fingerprint, rest };
        top.add(entry.timestamp, labels, found, EntryRest::bytes)?;
    }
    Ok(())
}

impl EntryRest {
    fn bytes(&self) -> usize {
        let pairs = self.metadata.iter().chain(&self.parsed).map(|(name, value)| name.len() + value.len() + 48);
        let changed = self.line.as_ref().map_or(0, String::len)
            + self.labels.as_ref().map_or(0, |labels| labels_bytes(labels.iter()));
        changed + pairs.sum::<usize>()
    }
}

impl LeafSeries {
    fn add(&mut self, mut part: SeriesPart, leaf: &Leaf, grid: Grid, budget: &Budget) -> Result<(), EvalError> {
        part.upgrade();
        check_fit(&part, leaf, grid)?;
        let values = part.panes.iter().map(|pane| pane.summary.values()).sum();
        let kept = Kept::by(&leaf.aggregation);
        let series_count = self.0.len() as u64;
        let cells = match self.0.entry(part.labels) {
            MapEntry::Occupied(entry) => entry.into_mut(),
            MapEntry::Vacant(entry) => {
                if series_count >= u64::from(INNER_SERIES_MAX) {
                    return Err(EvalError::SeriesMax(INNER_SERIES_MAX));
                }
                budget.take_series(grid.len())?;
                let cells = |wanted: bool| vec![0; if wanted { grid.len() } else { 0 }];
                let counts = cells(!matches!(kept, Kept::Sample(_)));
                entry.insert(Cells { counts, bytes: cells(kept == Kept::Bytes), panes: BTreeMap::new() })
            }
        };
        add_cells(&mut cells.counts, part.first as usize, &part.counts);
        add_cells(&mut cells.bytes, part.first as usize, &part.bytes);
        for pane in part.panes {
            match cells.panes.entry(pane.number) {
                MapEntry::Occupied(entry) => entry.into_mut().merge(pane.summary),
                MapEntry::Vacant(entry) => {
                    budget.take_pane()?;
                    entry.insert(pane.summary);
                }
            }
        }
        budget.take_values(values).or_else(|_| self.settle(values, budget))
    }

    /// Combines equal samples, because the budget had no memory for the last `values` that were added.
    fn settle(&mut self, values: u64, budget: &Budget) -> Result<(), EvalError> {
        let freed: u64 = self.0.values_mut().flat_map(|cells| cells.panes.values_mut()).map(Summary::settle).sum();
        budget.release_values(freed.saturating_sub(values));
        budget.take_values(values.saturating_sub(freed))
    }

    fn subtract(&mut self, part: SeriesPart) {
        let Some(cells) = self.0.get_mut(&part.labels) else { return };
        for (cells, less) in [(&mut cells.counts, part.counts), (&mut cells.bytes, part.bytes)] {
            for (cell, less) in cells.iter_mut().skip(part.first as usize).zip(less) {
                *cell = cell.saturating_sub(less);
            }
        }
        for pane in part.panes {
            if let Some(summary) = cells.panes.get_mut(&pane.number) {
                summary.subtract(&pane.summary);
            }
        }
    }
}

/// Checks that a series matches its leaf.
fn check_fit(part: &SeriesPart, leaf: &Leaf, grid: Grid) -> Result<(), EvalError> {
    let len = part.counts.len();
    let kept = Kept::by(&leaf.aggregation);
    let bytes_len = if kept == Kept::Bytes { len } else { 0 };
    if (part.first as usize).saturating_add(len) > grid.len() || part.bytes.len() != bytes_len {
        return Err(mismatch("a series has wrong steps"));
    }
    let fits = match kept {
        Kept::Count | Kept::Bytes => part.panes.is_empty(),
        Kept::Sample(op) => len == 0 && part.panes.iter().all(|pane| pane.summary.fits(op)),
    };
    let within = part.panes.iter().all(|pane| (pane.number as usize) < grid.panes());
    if fits && within { Ok(()) } else { Err(mismatch("a series belongs to another function")) }
}

fn add_cells(cells: &mut [u64], first: usize, more: &[u64]) {
    for (cell, more) in cells.iter_mut().skip(first).zip(more) {
        *cell = cell.saturating_add(*more);
    }
}

/// Computes the values of the range function.
fn points(merged: BTreeMap<SeriesLabels, Cells>, leaf: &Leaf, grid: Grid) -> Vec<Series> {
    let aggregation = &leaf.aggregation;
    let divisor = if aggregation.op.is_rate() { aggregation.range.as_seconds() } else { 1.0 };
    let points = |cells: Cells| -> Vec<Option<f64>> {
        let value = |(count, amount): (&u64, &u64)| (*count > 0).then_some(*amount as f64 / divisor);
        match Kept::by(aggregation) {
            Kept::Count => cells.counts.iter().map(|count| value((count, count))).collect(),
            Kept::Bytes => cells.counts.iter().zip(&cells.bytes).map(value).collect(),
            Kept::Sample(_) => {
                let panes = cells.panes.into_iter().map(|(number, summary)| Pane { number, summary });
                range::values(&mut panes.collect::<Vec<_>>(), aggregation, grid)
            }
        }
    };
    merged.into_iter().map(|(labels, cells)| Series { labels, points: points(cells) }).collect()
}

/// Converts the value of a metric query to its result. If `by_value` is true, the query has already sorted the series
/// by value. Otherwise, they are sorted by labels.
fn finish_metric(value: Value, grid: Grid, params: &QueryParams, by_value: bool) -> Result<QueryResult, EvalError> {
    let mut series = match (value, params.step) {
        (Value::Scalar(number), None) => {
            return Ok(QueryResult::Scalar { timestamp: params.start, value: number });
        }
        // In a range query, a scalar becomes a series without labels.
        (Value::Scalar(number), Some(_)) => {
            vec![Series { labels: SeriesLabels::default(), points: vec![Some(number); grid.len()] }]
        }
        (Value::Vector(series), _) => series,
    };
    series.retain(|one| one.points.iter().any(Option::is_some));
    if series.len() > params.series_max as usize {
        return Err(EvalError::SeriesMax(params.series_max));
    }
    if !by_value {
        series.sort_by(|a, b| a.labels.cmp(&b.labels));
    }
    match params.step {
        None => {
            let sample = |one: Series| {
                let value = one.points.first().copied().flatten()?;
                Some(Sample { labels: one.labels, timestamp: params.start, value })
            };
            Ok(QueryResult::Vector(series.into_iter().filter_map(sample).collect()))
        }
        Some(_) => {
            let points = |one: Series| {
                let pairs = one.points.iter().enumerate();
                let points = pairs.filter_map(|(at, value)| value.map(|value| (grid.time(at), value))).collect();
                SeriesPoints { labels: one.labels, points }
            };
            Ok(QueryResult::Matrix(series.into_iter().map(points).collect()))
        }
    }
}

/// Returns the entries of the result in the requested order.
fn entries(top: Top<EntryRest>, params: &QueryParams) -> impl Iterator<Item = MergedEntry> + use<> {
    let entries = top.into_entries().map(|(timestamp, labels, found)| (timestamp, (labels, found)));
    let entries: Vec<_> = match params.direction {
        Direction::Forward => space_out(entries, params),
        Direction::Backward => space_out(entries.rev(), params),
    };
    entries.into_iter().map(|(timestamp, (stream, found))| {
        let EntryRest { line, labels, metadata, parsed } = found.rest;
        let (line, stored) = match line {
            Some(line) => (line, Some(found.line)),
            None => (found.line, None),
        };
        let entry = StreamEntry { timestamp, line, metadata, parsed };
        MergedEntry { stream, stored, fingerprint: found.fingerprint, labels, entry }
    })
}

/// Groups the entries by stream. The labels of a stream are those after the pipeline.
fn streams(entries: impl Iterator<Item = MergedEntry>) -> Vec<Stream> {
    let mut streams: BTreeMap<Labels, Vec<StreamEntry>> = BTreeMap::new();
    for (labels, entry) in entries.map(MergedEntry::into_shown) {
        streams.entry(labels).or_default().push(entry);
    }
    streams.into_iter().map(|(labels, entries)| Stream { labels, entries }).collect()
}
