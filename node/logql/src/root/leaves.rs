//! Merges the groups that nodes return for the range aggregations of a query, and turns them into series. If the nodes
//! have left out groups, asks for those in further passes.

use std::ops::Range;

use super::mismatch;
use super::range::Ranges;
use super::series::{Point, Series, Sink, Stop};
use crate::budget::Budget;
use crate::error::EvalError;
use crate::groups::{
    Cell, GroupsPart, HASHES, Kept, Lines, Partition, Pass, Share, Span, Sweep, Table, Values, hash_of, is_in_all, key,
};
use crate::interrupt::Interrupt;
use crate::partial::{Pane, Partial, SeriesPart};
use crate::plan::{Grid, Leaf};
use crate::summary::Summary;

/// Runs a pass on all nodes, and returns their results.
pub type Scanner<'a> = dyn FnMut(Pass) -> Result<Vec<Partial>, EvalError> + 'a;

/// The merged groups of one range aggregation from one pass.
#[derive(Debug)]
pub(super) struct Merged {
    table: Table,
    kept: Kept,
    grid: Grid,
    /// Some node has left out the groups with this hash and greater ones, so the table is not exact for them.
    end: u64,
}

/// The source of the series of all range aggregations of a query.
pub(super) struct Leaves<'a> {
    pub(super) leaves: &'a [Leaf],
    pub(super) grid: Grid,
    /// The results of the first pass. Those that are incomplete are used only once, to free their memory.
    pub(super) first: Vec<Option<Merged>>,
    /// The surplus copies of entries.
    pub(super) surplus: Vec<Merged>,
    pub(super) budget: &'a Budget,
    pub(super) scanner: &'a mut Scanner<'a>,
}

/// Adds the result of a node. `all` has the tables of the range aggregations from the index `first` on.
pub(super) fn add(all: &mut [Merged], first: usize, count: usize, partial: Partial) -> Result<(), EvalError> {
    match partial {
        // Older releases know no passes, and return all series of all aggregations.
        Partial::Metric { leaves } if leaves.len() == count => {
            for (merged, parts) in all.iter_mut().zip(leaves.into_iter().skip(first)) {
                parts.into_iter().try_for_each(|part| merged.add_series(part))?;
            }
            Ok(())
        }
        Partial::Metric { .. } => Err(mismatch("wrong number of aggregations")),
        Partial::Groups(parts) => parts.into_iter().try_for_each(|part| {
            let merged = (part.leaf as usize).checked_sub(first).and_then(|at| all.get_mut(at));
            merged.ok_or_else(|| mismatch("groups of another aggregation"))?.add_groups(part)
        }),
        Partial::Log { .. } => Err(mismatch("wrong kind of result")),
    }
}

impl Leaves<'_> {
    /// Subtracts the surplus copies from the results of the first pass.
    pub(super) fn subtracted(mut self) -> Self {
        for (merged, surplus) in self.first.iter_mut().flatten().zip(&mut self.surplus) {
            merged.table.subtract(&mut surplus.table);
        }
        self
    }

    /// Passes the series of a range aggregation that are in all `shares` to `sink`.
    pub(super) fn stream(&mut self, at: usize, shares: &[Share], sink: &mut Sink<'_>) -> Result<(), Stop> {
        let (leaf, mut start, mut width) = (&self.leaves[at], 0, HASHES);
        if let Some(first) = &mut self.first[at] {
            let streamed = first.stream(leaf, shares, 0, sink);
            (start, width) = (first.end, first.end.max(1));
            self.first[at].take_if(|first| first.end < HASHES);
            streamed?;
        }
        while start < HASHES {
            let left = HASHES - start;
            let hashes = start..start + left.div_ceil(left.div_ceil(width));
            let mut merged = self.pass(at, shares, hashes.clone())?;
            let growth = match merged.table.keys.len() {
                0 | 1 => GROWTH_MAX,
                _ => (self.budget.bytes_max() / 4 / merged.table.size_bytes()).clamp(1, GROWTH_MAX),
            };
            width = if merged.end < hashes.end { merged.end - start } else { (hashes.end - start) * growth as u64 };
            merged.stream(leaf, shares, start, sink)?;
            start = merged.end;
        }
        Ok(())
    }

    /// Returns the groups with the first of these hashes, and as many others as the nodes could keep.
    fn pass(&mut self, at: usize, shares: &[Share], hashes: Range<u64>) -> Result<Merged, EvalError> {
        let (start, mut merged) =
            (hashes.start, [Merged { end: hashes.end, ..Merged::new(&self.leaves[at], self.grid) }]);
        let only = Some(Partition { leaf: at as u32, shares: shares.to_vec(), hashes });
        for partial in (self.scanner)(Pass { only, ..Pass::first() })? {
            add(&mut merged, at, self.leaves.len(), partial)?;
        }
        let [mut merged] = merged;
        merged.table.subtract(&mut self.surplus[at].table);
        if merged.end > start { Ok(merged) } else { Err(mismatch("a node has left out all groups")) }
    }
}

impl Merged {
    pub(super) fn new(leaf: &Leaf, grid: Grid) -> Self {
        let kept = Kept::by(&leaf.aggregation);
        Self { table: Table::new(kept, grid.panes()), kept, grid, end: HASHES }
    }

    fn add_groups(&mut self, part: GroupsPart) -> Result<(), EvalError> {
        self.check_size()?;
        self.end = self.end.min(part.end);
        part.add_to(&mut self.table, self.kept, self.grid).ok_or_else(|| mismatch("invalid groups"))
    }

    fn add_series(&mut self, mut part: SeriesPart) -> Result<(), EvalError> {
        self.check_size()?;
        part.upgrade();
        self.check_fit(&part)?;
        let group = self.table.keys.place(&key::of(&part.labels));
        let lines =
            |(at, count): (usize, &u64)| Lines { count: *count, bytes: part.bytes.get(at).copied().unwrap_or(0) };
        let mut from = part.first as usize;
        for equal in part.counts.iter().enumerate().map(lines).collect::<Vec<_>>().chunk_by(Lines::eq) {
            if equal[0].count > 0 {
                self.table.add_lines(group, Span::steps((from, from + equal.len())), equal[0]);
            }
            from += equal.len();
        }
        part.panes.into_iter().for_each(|pane| self.table.add_summary(group, Span::pane(pane.number), pane.summary));
        Ok(())
    }

    /// Checks that a series matches its leaf.
    fn check_fit(&self, part: &SeriesPart) -> Result<(), EvalError> {
        let len = part.counts.len();
        let bytes_len = if self.kept == Kept::Bytes { len } else { 0 };
        if (part.first as usize).saturating_add(len) > self.grid.len() || part.bytes.len() != bytes_len {
            return Err(mismatch("a series has wrong steps"));
        }
        let fits = match self.kept {
            Kept::Count | Kept::Bytes => part.panes.is_empty(),
            Kept::Sample(op) => len == 0 && part.panes.iter().all(|pane| pane.summary.fits(op)),
        };
        let within = part.panes.iter().all(|pane| (pane.number as usize) < self.grid.panes());
        if fits && within { Ok(()) } else { Err(mismatch("a series belongs to another function")) }
    }

    fn check_size(&self) -> Result<(), EvalError> {
        if self.table.keys.size_bytes() > KEYS_BYTES_MAX {
            Err(EvalError::MemoryMax(KEYS_BYTES_MAX as u64))
        } else {
            Ok(())
        }
    }

    /// Passes the series to `sink` that are in all `shares`, and whose hashes are at least `start` and exact.
    fn stream(&mut self, leaf: &Leaf, shares: &[Share], start: u64, sink: &mut Sink<'_>) -> Result<(), Stop> {
        self.table.keys.drop_index();
        let (Table { keys, values }, hashes) = (&mut self.table, start..self.end);
        let mut output = Output { shares, hashes, sink, points: Vec::new(), scratch: Vec::new(), series: 0 };
        let aggregation = &leaf.aggregation;
        let divisor = if aggregation.op.is_rate() { aggregation.range.as_seconds() } else { 1.0 };
        let mut sweep = Sweep::new(self.grid.len());
        match values {
            Values::Counts(cells) => cells.visit(keys, |key, cells| {
                output.add(key, |points| {
                    sweep.run(cells, |step, lines| points.push((step, lines.count.cast_signed() as f64 / divisor)));
                })
            }),
            Values::Bytes(cells) => cells.visit(keys, |key, cells| {
                let value = |lines: Lines| lines.bytes.cast_signed().max(0) as f64 / divisor;
                output.add(key, |points| sweep.run(cells, |step, lines| points.push((step, value(lines)))))
            }),
            Values::Samples(cells) => {
                let (ranges, mut panes) = (Ranges::new(aggregation, self.grid), Vec::new());
                cells.visit(keys, |key, cells| {
                    output.add(key, |points| with_panes(cells, &mut panes, |panes| ranges.add_points(panes, points)))
                })
            }
        }
    }
}

/// Passes the wanted series of a table to a sink.
struct Output<'a, 's> {
    shares: &'a [Share],
    hashes: Range<u64>,
    sink: &'a mut Sink<'s>,
    points: Vec<Point>,
    scratch: Vec<u8>,
    series: u64,
}

impl Output<'_, '_> {
    #[inline]
    fn add(&mut self, key: &[u8], fill: impl FnOnce(&mut Vec<Point>)) -> Result<(), Stop> {
        self.series += 1;
        if self.series.is_multiple_of(SERIES_BETWEEN_CHECKS) && Interrupt::is_raised_here() {
            return Err(EvalError::Interrupted.into());
        }
        let has_hash = self.hashes == (0..HASHES) || self.hashes.contains(&hash_of(key));
        if !has_hash || !is_in_all(self.shares, key, &mut self.scratch) {
            return Ok(());
        }
        self.points.clear();
        fill(&mut self.points);
        Series::new(key, &self.points).pass_to(self.sink)
    }
}

/// Lends the summaries of cells to `work` as panes.
fn with_panes(cells: &mut [Cell<Option<Summary>>], panes: &mut Vec<Pane>, work: impl FnOnce(&mut [Pane])) {
    panes.extend(cells.iter_mut().filter_map(Pane::take));
    work(panes);
    for (cell, pane) in cells.iter_mut().zip(panes.drain(..)) {
        cell.value = Some(pane.summary);
    }
}

/// Maximum factor by which a pass asks for more hashes than the previous one, if that had few groups.
const GROWTH_MAX: usize = 16;
/// Maximum size of the keys of a table before another result is added. The sum stays below 4 GiB.
const KEYS_BYTES_MAX: usize = 2 << 30;
/// Number of series between two checks for cancellation.
const SERIES_BETWEEN_CHECKS: u64 = 64;
