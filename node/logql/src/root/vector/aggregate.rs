//! Combines the series of each group into one: `sum`, `count` and similar aggregations.

use crate::ast::{Grouping, RangeOp, VectorOp};
use crate::groups::{Cell, Cells, Keys, Span, key};
use crate::root::series::{Point, Series, Sink, Stop};
use crate::summary::Summary;

/// The state of an aggregation.
pub(super) struct Fold<'a> {
    op: VectorOp,
    grouping: &'a Grouping,
    keys: Keys,
    /// The cells of `count`, one for each step.
    counts: Cells<u64>,
    /// The cells of the other aggregations.
    summaries: Cells<Option<Summary>>,
    scratch: Vec<u8>,
}

impl<'a> Fold<'a> {
    pub(super) fn new(op: VectorOp, grouping: &'a Grouping, steps: usize) -> Self {
        let (counts, summaries) = (Cells::new(steps), Cells::new(steps));
        Self { op, grouping, keys: Keys::default(), counts, summaries, scratch: Vec::new() }
    }

    #[inline]
    pub(super) fn add(&mut self, series: Series<'_>) {
        let group = self.keys.place_again(key::project(series.key, self.grouping, &mut self.scratch));
        let Some(function) = summarised_like(self.op) else {
            return series.points.iter().for_each(|(step, _)| self.counts.add(group, Span::pane(*step), 1));
        };
        for (step, value) in series.points {
            self.summaries.update(group, Span::pane(*step), |summary| match summary {
                Some(summary) => summary.add(0, *value),
                None => *summary = Summary::new(function, 0, *value),
            });
        }
    }

    /// Returns the number of groups.
    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.keys.size_bytes() + self.counts.size_bytes() + self.summaries.size_bytes()
    }

    /// Passes the series of each group to `sink`.
    pub(super) fn finish(mut self, sink: &mut Sink<'_>) -> Result<(), Stop> {
        self.keys.drop_index();
        let mut points: Vec<Point> = Vec::new();
        self.counts.visit(&self.keys, |key, cells| {
            points.clear();
            points.extend(cells.iter().map(|cell| (cell.span.number(), cell.value as f64)));
            sink(Series::new(key, &points))
        })?;
        let point = |cell: &Cell<Option<Summary>>| Some((cell.span.number(), value(self.op, cell.value.as_ref()?)));
        self.summaries.visit(&self.keys, |key, cells| {
            points.clear();
            points.extend(cells.iter().filter_map(point));
            Series::new(key, &points).pass_to(sink)
        })
    }
}

/// Returns the range function that needs the same summary of values as `op`, or `None` if `op` only counts them.
fn summarised_like(op: VectorOp) -> Option<RangeOp> {
    match op {
        VectorOp::Sum | VectorOp::Avg => Some(RangeOp::SumOverTime),
        VectorOp::Min => Some(RangeOp::MinOverTime),
        VectorOp::Max => Some(RangeOp::MaxOverTime),
        VectorOp::Stdvar | VectorOp::Stddev => Some(RangeOp::StdvarOverTime),
        VectorOp::Count => None,
        VectorOp::Topk | VectorOp::Bottomk | VectorOp::Sort | VectorOp::SortDesc | VectorOp::ApproxTopk => {
            unreachable!("{op:?} does not combine series")
        }
    }
}

fn value(op: VectorOp, summary: &Summary) -> f64 {
    match summary {
        Summary::Sum { count, sum } if op == VectorOp::Avg => sum.mean(*count),
        Summary::Sum { sum, .. } => sum.value(),
        Summary::Moments(moments) if op == VectorOp::Stddev => moments.variance().sqrt(),
        Summary::Moments(moments) => moments.variance(),
        Summary::Least(value) | Summary::Greatest(value) => *value,
        Summary::First(..)
        | Summary::Last(..)
        | Summary::Values(_)
        | Summary::Samples(_)
        | Summary::Distribution(_) => {
            unreachable!("no aggregation over series has this summary")
        }
    }
}
