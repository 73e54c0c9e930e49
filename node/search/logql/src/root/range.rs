//! Computes the value of a range function at each step.
//!
//! A pane is an interval of time whose samples are all in the ranges of the same steps. When the range moves to the
//! next step, new panes are added and old ones subtracted, so the cost of a pane does not depend on the number of
//! steps.

mod counter;
mod quantile;

use std::collections::VecDeque;

use super::series::Point;
use crate::ast::RangeOp;
use crate::exact::{CompactSum, Moments};
use crate::partial::Pane;
use crate::plan::{Grid, Leaf};
use crate::summary::{Summary, is_greater, is_less};
use counter::CounterWindow;

/// The ranges of all steps of an aggregation.
pub(super) struct Ranges<'a> {
    leaf: &'a Leaf,
    grid: Grid,
    /// For each step, the numbers of the first and last pane in its range.
    panes: Vec<(u32, u32)>,
    /// Whether each range is a single pane.
    are_single: bool,
}

impl<'a> Ranges<'a> {
    pub(super) fn new(leaf: &'a Leaf, grid: Grid) -> Self {
        let panes: Vec<_> =
            (0..grid.len()).map(|step| grid.panes_of(step, leaf.aggregation.range, leaf.aggregation.offset)).collect();
        Self { leaf, grid, are_single: panes.iter().all(|(first, last)| first == last), panes }
    }

    /// Appends the values of the range function to `points`. `panes` contains the summarised samples, oldest first.
    pub(super) fn add_points(&self, panes: &mut [Pane], points: &mut Vec<Point>) {
        let aggregation = &self.leaf.aggregation;
        let window: &mut dyn Window = match aggregation.op {
            RangeOp::StdvarOverTime => &mut MomentsWindow { moments: Moments::default(), root: false },
            RangeOp::StddevOverTime => &mut MomentsWindow { moments: Moments::default(), root: true },
            RangeOp::MinOverTime => &mut ExtremeWindow { beats: is_less, best: VecDeque::new() },
            RangeOp::MaxOverTime => &mut ExtremeWindow { beats: is_greater, best: VecDeque::new() },
            RangeOp::FirstOverTime => &mut EdgeWindow { last: false },
            RangeOp::LastOverTime => &mut EdgeWindow { last: true },
            RangeOp::QuantileOverTime => &mut *quantile::window(panes, self.leaf, self.are_single),
            RangeOp::RateCounter => &mut CounterWindow::new(panes, aggregation, self.grid),
            RangeOp::AvgOverTime => &mut SumWindow::new(Divisor::Count),
            RangeOp::Rate => &mut SumWindow::new(Divisor::Fixed(aggregation.range.as_seconds())),
            RangeOp::SumOverTime
            | RangeOp::CountOverTime
            | RangeOp::BytesOverTime
            | RangeOp::BytesRate
            | RangeOp::AbsentOverTime => &mut SumWindow::new(Divisor::Fixed(1.0)),
        };
        self.slide(window, panes, points);
    }

    fn slide(&self, window: &mut dyn Window, panes: &[Pane], points: &mut Vec<Point>) {
        let (mut start, mut end, mut step) = (0, 0, 0);
        while start < panes.len() {
            if start == end {
                step += self.panes[step..].partition_point(|(_, last)| *last < panes[end].number);
            }
            let Some((first, last)) = self.panes.get(step) else { return };
            while panes.get(end).is_some_and(|pane| pane.number <= *last) {
                window.enter(end, &panes[end].summary);
                end += 1;
            }
            while start < end && panes[start].number < *first {
                window.leave(start, &panes[start].summary);
                start += 1;
            }
            if start < end {
                points.push((step as u32, window.value(&panes[start..end], start, step)));
            }
            step += 1;
        }
    }
}

/// The state of a sliding range.
trait Window {
    /// Adds the samples of `pane` to the range. `pane` is later than all others in the range, and `at` is its index.
    fn enter(&mut self, at: usize, pane: &Summary);

    /// Removes the samples of `pane` from the range. `pane` is the oldest one in the range, and `at` is its index.
    fn leave(&mut self, at: usize, pane: &Summary);

    /// Returns the value for a step. `within` contains the panes of the range, at least one. `start` is the index of
    /// `within[0]` among all panes.
    fn value(&mut self, within: &[Pane], start: usize, step: usize) -> f64;
}

enum Divisor {
    Count,
    Fixed(f64),
}

struct SumWindow {
    count: u64,
    sum: CompactSum,
    divisor: Divisor,
}

impl SumWindow {
    fn new(divisor: Divisor) -> Self {
        Self { count: 0, sum: CompactSum::default(), divisor }
    }
}

impl Window for SumWindow {
    fn enter(&mut self, _at: usize, pane: &Summary) {
        if let Summary::Sum { count, sum } = pane {
            self.count = self.count.saturating_add(*count);
            self.sum.merge(sum);
        }
    }

    fn leave(&mut self, _at: usize, pane: &Summary) {
        if let Summary::Sum { count, sum } = pane {
            self.count = self.count.saturating_sub(*count);
            self.sum.subtract(sum);
        }
    }

    fn value(&mut self, _within: &[Pane], _start: usize, _step: usize) -> f64 {
        match self.divisor {
            Divisor::Count => self.sum.mean(self.count),
            Divisor::Fixed(seconds) => self.sum.value() / seconds,
        }
    }
}

struct MomentsWindow {
    moments: Moments,
    /// Whether to return the standard deviation instead of the variance.
    root: bool,
}

impl Window for MomentsWindow {
    fn enter(&mut self, _at: usize, pane: &Summary) {
        if let Summary::Moments(moments) = pane {
            self.moments.merge(moments);
        }
    }

    fn leave(&mut self, _at: usize, pane: &Summary) {
        if let Summary::Moments(moments) = pane {
            self.moments.subtract(moments);
        }
    }

    fn value(&mut self, _within: &[Pane], _start: usize, _step: usize) -> f64 {
        let variance = self.moments.variance();
        if self.root { variance.sqrt() } else { variance }
    }
}

/// The minimum or maximum in a sliding range. A new value removes all earlier values that are not better, because they
/// can no longer be the result. The best value comes first.
struct ExtremeWindow {
    beats: fn(f64, f64) -> bool,
    best: VecDeque<(usize, f64)>,
}

impl Window for ExtremeWindow {
    fn enter(&mut self, at: usize, pane: &Summary) {
        let (Summary::Least(value) | Summary::Greatest(value)) = pane else { return };
        while self.best.back().is_some_and(|(_, other)| !(self.beats)(*other, *value)) {
            self.best.pop_back();
        }
        self.best.push_back((at, *value));
    }

    fn leave(&mut self, at: usize, _pane: &Summary) {
        if self.best.front().is_some_and(|(first, _)| *first == at) {
            self.best.pop_front();
        }
    }

    fn value(&mut self, _within: &[Pane], _start: usize, _step: usize) -> f64 {
        self.best.front().map_or(f64::NAN, |(_, value)| *value)
    }
}

/// The first or last sample in a sliding range. Panes are sorted by time, so only the first or last pane is needed.
struct EdgeWindow {
    last: bool,
}

impl Window for EdgeWindow {
    fn enter(&mut self, _at: usize, _pane: &Summary) {}

    fn leave(&mut self, _at: usize, _pane: &Summary) {}

    fn value(&mut self, within: &[Pane], _start: usize, _step: usize) -> f64 {
        let pane = if self.last { within.last() } else { within.first() };
        match pane.map(|pane| &pane.summary) {
            Some(Summary::First(_, value) | Summary::Last(_, value)) => *value,
            _ => f64::NAN,
        }
    }
}
