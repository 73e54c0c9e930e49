//! The aggregates of a finished scan by cell, and how they count for a later scan.

use std::convert::Infallible;

use logmesh_base::time::{TimeRange, Timestamp};

use super::series::SeriesTable;
use crate::error::EvalError;
use crate::groups::{Group, Kept, KeyList, Span, Table};
use crate::summary::Summary;

/// The aggregates of a scan with [`crate::Cuts`]. They never change.
#[derive(Debug)]
pub struct Layer {
    /// The groups of each range aggregation.
    pub(super) leaves: Vec<Frozen>,
    nanos: u64,
    bytes: usize,
}

/// The groups of one range aggregation, in columns.
#[derive(Debug, Default)]
pub(super) struct Frozen {
    /// Whether each group has one summary, with all its samples in the order of their times.
    is_timed: bool,
    keys: KeyList,
    /// For each group, the end of its values in the following columns.
    ends: Vec<u32>,
    cells: Vec<u16>,
    /// Like the following columns, empty if the aggregation does not need it.
    counts: Vec<u64>,
    bytes: Vec<u64>,
    summaries: Vec<Summary>,
}

/// A cell or time range of a layer, and the steps for which it counts.
pub(super) struct Share {
    pub(super) cell: usize,
    pub(super) time: TimeRange,
    pub(super) steps: (usize, usize),
}

impl Layer {
    pub(super) fn new(leaves: Vec<Frozen>, nanos: u64) -> Self {
        Self { bytes: leaves.iter().map(Frozen::size_bytes).sum(), leaves, nanos }
    }

    /// Returns the total length of its cells.
    pub fn nanos(&self) -> u64 {
        self.nanos
    }

    /// Returns the approximate memory in use.
    pub fn size_bytes(&self) -> usize {
        self.bytes
    }
}

impl Frozen {
    /// Converts a table whose steps are cells.
    pub(super) fn new(mut table: Table, is_timed: bool) -> Self {
        let mut frozen = Self { is_timed, ..Self::default() };
        let Ok(()) = table.visit(|key, group| {
            frozen.push(key, group);
            Ok::<_, Infallible>(())
        });
        // A copy has no spare capacity.
        frozen.keys = frozen.keys.clone();
        frozen.ends.shrink_to_fit();
        frozen.cells.shrink_to_fit();
        frozen.counts.shrink_to_fit();
        frozen.bytes.shrink_to_fit();
        frozen.summaries.shrink_to_fit();
        frozen
    }

    fn push(&mut self, key: &[u8], group: Group<'_>) {
        let index = |span: Span| (span.number() / 2) as u16;
        match group {
            Group::Counts(cells) => {
                self.cells.extend(cells.iter().map(|cell| index(cell.span)));
                self.counts.extend(cells.iter().map(|cell| cell.value));
            }
            Group::Bytes(cells) => {
                self.cells.extend(cells.iter().map(|cell| index(cell.span)));
                self.counts.extend(cells.iter().map(|cell| cell.value.count));
                self.bytes.extend(cells.iter().map(|cell| cell.value.bytes));
            }
            Group::Samples(cells) => {
                for (span, mut summary) in cells.iter_mut().filter_map(|cell| Some((cell.span, cell.value.take()?))) {
                    summary.shrink();
                    if let Summary::Samples(samples) = &mut summary {
                        samples.sort_unstable_by_key(|(time, _)| *time);
                        samples.shrink_to_fit();
                    }
                    self.cells.push(index(span));
                    self.summaries.push(summary);
                }
            }
        }
        self.keys.push(key);
        self.ends.push(self.cells.len() as u32);
    }

    fn size_bytes(&self) -> usize {
        let numbers = size_of_val(&self.counts[..]) + size_of_val(&self.bytes[..]);
        let summaries = self.summaries.iter().map(|summary| size_of::<Summary>() + summary.heap_bytes()).sum::<usize>();
        let places = size_of_val(&self.ends[..]) + size_of_val(&self.cells[..]);
        size_of::<Self>() + self.keys.size_bytes() + places + numbers + summaries
    }

    /// Adds `shares` to a table. They must be in the order of their times, and each must have steps.
    pub(super) fn add_to(&self, table: &mut SeriesTable, shares: &[Share]) -> Result<(), EvalError> {
        if self.is_timed { self.add_samples(table, shares) } else { self.add_cells(table, shares) }
    }

    fn add_cells(&self, table: &mut SeriesTable, shares: &[Share]) -> Result<(), EvalError> {
        let mut steps_of = vec![None; shares.last().map_or(0, |last| last.cell + 1)];
        shares.iter().for_each(|share| steps_of[share.cell] = Some(share.steps));
        let mut start = 0;
        for (group, end) in self.ends.iter().enumerate() {
            let values = std::mem::replace(&mut start, *end as usize)..*end as usize;
            let mut values =
                values.filter_map(|at| Some((at, (*steps_of.get(usize::from(self.cells[at]))?)?))).peekable();
            if values.peek().is_none() {
                continue;
            }
            let series = table.place_key(self.keys.get(group))?;
            for (at, steps) in values {
                match self.summaries.get(at) {
                    Some(summary) => table.add_summary(series, steps, summary.clone()),
                    None => table.add(series, steps, self.counts[at], self.bytes.get(at).copied().unwrap_or(0)),
                }
            }
        }
        Ok(())
    }

    fn add_samples(&self, table: &mut SeriesTable, shares: &[Share]) -> Result<(), EvalError> {
        for (group, summary) in self.summaries.iter().enumerate() {
            let Summary::Samples(samples) = summary else { unreachable!("a timed layer has only samples") };
            let mut runs = runs(samples, shares).peekable();
            if runs.peek().is_none() {
                continue;
            }
            let series = table.place_key(self.keys.get(group))?;
            for (run, steps) in runs {
                let Kept::Sample(op) = table.kept() else {
                    table.add(series, steps, run.len() as u64, 0);
                    continue;
                };
                let Some(mut summary) = Summary::new(op, run[0].0, run[0].1) else { continue };
                run[1..].iter().for_each(|(time, value)| summary.add(*time, *value));
                table.add_summary(series, steps, summary);
            }
        }
        Ok(())
    }
}

/// The samples of a share, and its steps.
type Run<'a> = (&'a [(i64, f64)], (usize, usize));

/// Returns the samples of each share that has any.
fn runs<'a>(mut samples: &'a [(i64, f64)], mut shares: &'a [Share]) -> impl Iterator<Item = Run<'a>> {
    std::iter::from_fn(move || {
        loop {
            let next = Timestamp::from_nanos(samples.first()?.0);
            shares = &shares[shares.partition_point(|share| share.time.end <= next)..];
            let Share { time, steps, .. } = shares.first()?;
            let before = |end: Timestamp| samples.partition_point(|(time, _)| *time < end.as_nanos());
            let (from, to) = (before(time.start), before(time.end));
            let run = &samples[from..to];
            samples = &samples[to..];
            if !run.is_empty() {
                return Some((run, *steps));
            }
        }
    })
}
