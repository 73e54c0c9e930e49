//! Collects the series that a metric query returns. Only these count for its limits, and only these get labels.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use super::series::{Point, Rank, Series, Stop};
use crate::error::EvalError;
use crate::groups::key;
use crate::plan::{CELLS_MAX, Grid, Plan};
use crate::result::{QueryResult, Sample, SeriesPoints};

/// The series of a result.
pub(super) struct Answer {
    /// The series that would be left out first is on top.
    series: BinaryHeap<Returned>,
    series_max: u32,
    keeps_largest: bool,
    /// Whether `sort` or `sort_desc` determines the order.
    is_ranked: bool,
    is_instant: bool,
    points: u64,
    bytes: usize,
    bytes_max: usize,
}

struct Returned {
    /// The sum of the magnitudes of the values, if the largest series are kept.
    size: f64,
    rank: Rank,
    key: Box<[u8]>,
    points: Box<[Point]>,
}

impl Answer {
    pub(super) fn new(plan: &Plan, sorts: bool, bytes_max: usize) -> Self {
        let params = plan.part.params();
        Self {
            series: BinaryHeap::new(),
            series_max: params.series_max,
            keeps_largest: plan.keeps_largest,
            is_ranked: sorts && params.step.is_none(),
            is_instant: params.step.is_none(),
            points: 0,
            bytes: 0,
            bytes_max,
        }
    }

    pub(super) fn add(&mut self, series: Series<'_>) -> Result<(), Stop> {
        let rank = if self.is_ranked { series.rank } else { Rank::default() };
        let size = if self.keeps_largest { series.points.iter().map(|(_, value)| value.abs()).sum() } else { 0.0 };
        if self.series.len() >= self.series_max as usize {
            if !self.keeps_largest {
                return Err(EvalError::SeriesMax(self.series_max).into());
            }
            if self.series.peek().is_none_or(|last| last.compare(size, rank, series.key).is_lt()) {
                return Ok(());
            }
            let last = self.series.pop().expect("there is a last series");
            (self.points, self.bytes) = (self.points - last.points.len() as u64, self.bytes - last.size_bytes());
        }
        let returned = Returned { size, rank, key: series.key.into(), points: series.points.into() };
        (self.points, self.bytes) = (self.points + series.points.len() as u64, self.bytes + returned.size_bytes());
        self.series.push(returned);
        match (self.points > CELLS_MAX, self.bytes > self.bytes_max) {
            (true, _) => Err(EvalError::CellsMax(CELLS_MAX).into()),
            (false, true) => Err(EvalError::MemoryMax(self.bytes_max as u64).into()),
            (false, false) => Ok(()),
        }
    }

    pub(super) fn finish(self, grid: Grid) -> QueryResult {
        let mut series = self.series.into_vec();
        series
            .sort_unstable_by(|one, other| one.rank.cmp(&other.rank).then_with(|| key::compare(&one.key, &other.key)));
        let series = series.into_iter().map(|one| (key::labels(&one.key), one.points));
        if self.is_instant {
            let timestamp = grid.time(0);
            let samples = series.map(|(labels, points)| Sample { labels, timestamp, value: points[0].1 });
            return QueryResult::Vector(samples.collect());
        }
        let timed = |(step, value): &Point| (grid.time(*step as usize), *value);
        let series = series.map(|(labels, points)| SeriesPoints { labels, points: points.iter().map(timed).collect() });
        QueryResult::Matrix(series.collect())
    }
}

impl Returned {
    /// Returns `Less` if this series is kept rather than the other.
    fn compare(&self, size: f64, rank: Rank, key: &[u8]) -> Ordering {
        size.total_cmp(&self.size).then(self.rank.cmp(&rank)).then_with(|| key::compare(&self.key, key))
    }

    fn size_bytes(&self) -> usize {
        SERIES_BYTES + self.key.len() + size_of_val(&*self.points)
    }
}

impl Ord for Returned {
    fn cmp(&self, other: &Self) -> Ordering {
        self.compare(other.size, other.rank, &other.key)
    }
}

impl PartialOrd for Returned {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Returned {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Returned {}

/// Approximate memory of a returned series without the text of its labels and without its points.
const SERIES_BYTES: usize = 256;
