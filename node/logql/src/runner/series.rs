//! The series of a range aggregation while it runs.

use std::collections::HashMap;
use std::sync::Arc;

use logmesh_protocol::record::put_metadata;

use crate::ast::{Grouping, RangeAggregation, RangeOp};
use crate::budget::Budget;
use crate::error::EvalError;
use crate::partial::{Pane, SeriesPart};
use crate::plan::{Grid, INNER_SERIES_MAX, VALUES_MAX};
use crate::series_labels::SeriesLabels;
use crate::summary::Summary;

/// The data that a function needs of each line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kept {
    /// Nothing, because lines are only counted.
    Count,
    /// The length of the line.
    Bytes,
    /// The sample of the line, for this function.
    Sample(RangeOp),
}

impl Kept {
    /// Returns the data that an aggregation needs.
    pub(crate) fn by(aggregation: &RangeAggregation) -> Self {
        match aggregation.op {
            RangeOp::BytesOverTime | RangeOp::BytesRate => Kept::Bytes,
            op if aggregation.unwrap.is_some() && op != RangeOp::AbsentOverTime => Kept::Sample(op),
            _ => Kept::Count,
        }
    }
}

/// All series of one range aggregation.
#[derive(Debug)]
pub(super) struct SeriesTable {
    key: Grouping,
    kept: Kept,
    steps: usize,
    budget: Arc<Budget>,
    places: HashMap<Vec<u8>, usize, foldhash::fast::RandomState>,
    series: Vec<Series>,
    scratch: Vec<u8>,
    /// The key and index of the previous row's series.
    last: Option<(Vec<u8>, usize)>,
}

/// A series. The counters store differences: a row is added at the first step whose range contains it and subtracted
/// after the last. At the end, a running sum produces the values. Adding a row therefore costs the same for any number
/// of steps.
#[derive(Debug)]
struct Series {
    labels: SeriesLabels,
    counts: Vec<u64>,
    bytes: Vec<u64>,
    panes: Vec<Pane>,
    /// The index of the pane (see [`Pane`]) that contains the previous sample. The next sample usually belongs to the
    /// same pane.
    last: usize,
}

impl SeriesTable {
    pub(super) fn new(key: Grouping, kept: Kept, grid: Grid, budget: Arc<Budget>) -> Self {
        let (places, series, scratch) = (HashMap::default(), Vec::new(), Vec::new());
        Self { key, kept, steps: grid.len(), budget, places, series, scratch, last: None }
    }

    pub(super) fn key(&self) -> &Grouping {
        &self.key
    }

    pub(super) fn counts_bytes(&self) -> bool {
        self.kept == Kept::Bytes
    }

    /// Returns the index of the series for a row with these labels. A label with an empty value differs from a missing
    /// label.
    pub(super) fn place<'a>(&mut self, labels: impl Iterator<Item = (&'a str, &'a str)>) -> Result<usize, EvalError> {
        let key = &self.key;
        let mut labels = labels.filter(|(name, _)| key.has(name));
        // Most keys have few labels, which fit into an array and need no allocation.
        let (mut few, mut many) = ([("", ""); FEW], Vec::new());
        let mut len = 0;
        for pair in labels.by_ref().take(FEW) {
            few[len] = pair;
            len += 1;
        }
        if len == FEW {
            many.extend(few.into_iter().chain(labels));
        }
        let pairs = if len == FEW { &mut many[..] } else { &mut few[..len] };
        pairs.sort_unstable();
        self.scratch.clear();
        for (name, value) in pairs.iter() {
            put_metadata(&mut self.scratch, name, value);
        }
        // Consecutive rows often belong to the same series.
        if let Some((key, at)) = &self.last
            && *key == self.scratch
        {
            return Ok(*at);
        }
        if let Some(at) = self.places.get(&self.scratch) {
            let last = self.last.get_or_insert_default();
            last.0.clone_from(&self.scratch);
            last.1 = *at;
            return Ok(*at);
        }
        let at = self.series.len();
        if at >= INNER_SERIES_MAX as usize {
            return Err(EvalError::SeriesMax(INNER_SERIES_MAX));
        }
        self.budget.take_series(self.steps)?;
        self.places.insert(self.scratch.clone(), at);
        let cells = |wanted: bool| vec![0; if wanted { self.steps + 1 } else { 0 }];
        self.series.push(Series {
            labels: SeriesLabels::new(pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))),
            counts: cells(matches!(self.kept, Kept::Count | Kept::Bytes)),
            bytes: cells(self.kept == Kept::Bytes),
            panes: Vec::new(),
            last: 0,
        });
        Ok(at)
    }

    /// Adds `count` and `bytes` to the counters of the series at index `at`, for the steps `from..to`.
    #[inline]
    pub(super) fn add(&mut self, at: usize, (from, to): (usize, usize), count: u64, bytes: u64) {
        if from >= to {
            return;
        }
        let series = &mut self.series[at];
        series.counts[from] = series.counts[from].wrapping_add(count);
        series.counts[to] = series.counts[to].wrapping_sub(count);
        if self.kept == Kept::Bytes {
            series.bytes[from] = series.bytes[from].wrapping_add(bytes);
            series.bytes[to] = series.bytes[to].wrapping_sub(bytes);
        }
    }

    /// Adds samples to the series at index `at`. The ranges of the steps `from..to` contain them.
    #[inline]
    pub(super) fn add_samples(
        &mut self,
        at: usize,
        (from, to): (usize, usize),
        time: i64,
        mut values: &[f64],
    ) -> Result<(), EvalError> {
        let (Kept::Sample(op), [first, rest @ ..]) = (self.kept, values) else { return Ok(()) };
        let weight = Summary::weight(op) * values.len() as u64;
        if let Err(error) = self.budget.take_values(weight) {
            self.settle(error)?;
            self.budget.take_values(weight)?;
        }
        let pane = Grid::pane_number(from, to);
        let series = &mut self.series[at];
        if series.panes.get(series.last).is_none_or(|last| last.number != pane) {
            match series.panes.binary_search_by_key(&pane, |pane| pane.number) {
                Ok(found) => series.last = found,
                Err(place) => {
                    let Some(summary) = Summary::new(op, time, *first) else { return Ok(()) };
                    self.budget.take_pane()?;
                    series.panes.insert(place, Pane { number: pane, summary });
                    (series.last, values) = (place, rest);
                }
            }
        }
        series.panes[series.last].summary.add_all(time, values);
        Ok(())
    }

    /// Adds the series of another table of the same aggregation.
    pub(super) fn merge(&mut self, other: Self) -> Result<(), EvalError> {
        for more in other.series {
            let at = self.place(more.labels.iter())?;
            let Series { counts, bytes, panes, .. } = &mut self.series[at];
            for (cell, more) in counts.iter_mut().chain(bytes).zip(more.counts.iter().chain(&more.bytes)) {
                *cell = cell.wrapping_add(*more);
            }
            for pane in more.panes {
                match panes.binary_search_by_key(&pane.number, |own| own.number) {
                    Ok(found) => panes[found].summary.merge(pane.summary),
                    Err(place) => self.budget.take_pane().map(|()| panes.insert(place, pane))?,
                }
            }
        }
        Ok(())
    }

    /// Combines equal samples to free memory. Returns `error` if that frees so little that it would soon be necessary
    /// again.
    fn settle(&mut self, error: EvalError) -> Result<(), EvalError> {
        let freed = self.series.iter_mut().flat_map(|series| &mut series.panes).map(|pane| pane.summary.settle()).sum();
        self.budget.release_values(freed);
        if freed < VALUES_MAX / 8 { Err(error) } else { Ok(()) }
    }

    /// Returns all series with at least one line.
    pub(super) fn finish(self) -> Vec<SeriesPart> {
        self.series.into_iter().filter_map(Series::finish).collect()
    }
}

impl Series {
    fn finish(mut self) -> Option<SeriesPart> {
        sum_up(&mut self.counts);
        sum_up(&mut self.bytes);
        let first = self.counts.iter().position(|count| *count > 0);
        let end = self.counts.iter().rposition(|count| *count > 0).map_or(0, |last| last + 1);
        if first.is_none() && self.panes.is_empty() {
            return None;
        }
        let first = first.unwrap_or(0);
        let cells = |cells: &[u64]| cells.get(first..end).unwrap_or_default().to_vec();
        Some(SeriesPart {
            labels: self.labels,
            first: u32::try_from(first).expect("the steps are bounded"),
            counts: cells(&self.counts),
            bytes: cells(&self.bytes),
            panes: self.panes,
        })
    }
}

/// Rows with fewer labels than this need no allocation when their labels are sorted.
const FEW: usize = 8;

fn sum_up(cells: &mut [u64]) {
    let mut sum = 0u64;
    for cell in cells {
        sum = sum.wrapping_add(*cell);
        *cell = sum;
    }
}
