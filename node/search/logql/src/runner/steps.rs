//! Tells for which steps of a range aggregation a record counts. In a scan with [`Cuts`], cells take the place of steps.

use std::sync::Arc;

use logmesh_base::time::{TimeRange, Timestamp};
use logmesh_template::units::Nanoseconds;

use crate::ast::RangeAggregation;
use crate::plan::{Cuts, Grid};

/// The steps of one range aggregation.
#[derive(Debug)]
pub(super) struct Steps {
    grid: Grid,
    range: Nanoseconds,
    offset: Nanoseconds,
    pub(super) cuts: Option<Arc<Cuts>>,
    /// Whether each cell of `cuts` counts as a step.
    pub(super) is_by_cell: bool,
}

impl Steps {
    pub(super) fn new(grid: Grid, aggregation: &RangeAggregation) -> Self {
        Self { grid, range: aggregation.range, offset: aggregation.offset, cuts: None, is_by_cell: false }
    }

    /// Returns the time range of the records that the steps need.
    pub(super) fn record_range(&self) -> TimeRange {
        self.grid.record_range(self.range, self.offset)
    }

    /// Returns the steps of a scanned record at `time`, as a half-open interval. It is empty if the record does not count.
    #[inline]
    pub(super) fn over(&self, time: Timestamp) -> (usize, usize) {
        let Some(cuts) = &self.cuts else { return self.grid.steps_over(time, self.range, self.offset) };
        let cell = cuts.borders_until(time).wrapping_sub(1);
        if cuts.is_scanned.get(cell) == Some(&true) { self.in_cell(cell, time) } else { (0, 0) }
    }

    /// Like [`Steps::over`], for a record that an earlier scan has read.
    pub(super) fn of_piece(&self, time: Timestamp) -> (usize, usize) {
        self.in_cell(self.cuts.as_ref().map_or(0, |cuts| cuts.borders_until(time).saturating_sub(1)), time)
    }

    /// Returns a time until which [`Steps::over`] returns the same steps as for `time`.
    pub(super) fn same_until(&self, time: Timestamp) -> Timestamp {
        let Some(cuts) = &self.cuts else { return self.grid.same_steps_until(time, self.range, self.offset) };
        let next = cuts.borders.get(cuts.borders_until(time));
        next.map_or(Timestamp::MAX, |next| Timestamp::from_nanos(next.as_nanos() - 1))
    }

    /// Returns whether each record must be kept with its time.
    pub(super) fn is_timed(&self) -> bool {
        self.is_by_cell && self.cuts.as_ref().is_some_and(|cuts| cuts.is_timed)
    }

    #[inline]
    fn in_cell(&self, cell: usize, time: Timestamp) -> (usize, usize) {
        match self.grid.steps_over(time, self.range, self.offset) {
            (from, to) if from >= to || !self.is_by_cell => (from, to),
            _ if self.is_timed() => (0, 1),
            _ => (cell, cell + 1),
        }
    }
}
