//! The rate of a counter over a sliding range, calculated as in Prometheus. If a value is smaller than the previous
//! one, the counter was reset, and the previous value is added to the increase. The increase is then extrapolated to
//! the ends of the range if samples are close enough to them
//! (<https://prometheus.io/docs/prometheus/latest/querying/functions/#rate>).

use std::ops::Range;

use logmesh_template::units::Nanoseconds;

use super::Window;
use crate::ast::RangeAggregation;
use crate::exact::ExactSum;
use crate::partial::Pane;
use crate::plan::Grid;
use crate::summary::Summary;

pub(super) struct CounterWindow {
    range: Nanoseconds,
    offset: Nanoseconds,
    grid: Grid,
    /// All samples, sorted by time and value.
    samples: Vec<(i64, f64)>,
    /// For each pane (a group of consecutive samples), the index of its first sample. The last element is the total
    /// number of samples.
    starts: Vec<usize>,
    /// The index of each sample that is smaller than its predecessor, and the value of that predecessor.
    resets: Vec<(usize, f64)>,
    /// The part of `resets` that is within the current range. `lost` is the sum of the values before these resets.
    resets_within: Range<usize>,
    lost: ExactSum,
}

impl CounterWindow {
    pub(super) fn new(panes: &[Pane], aggregation: &RangeAggregation, grid: Grid) -> Self {
        let (mut samples, mut starts) = (Vec::new(), vec![0]);
        for pane in panes {
            let start = samples.len();
            if let Summary::Samples(more) = &pane.summary {
                samples.extend_from_slice(more);
            }
            samples[start..].sort_by(|a, b| a.0.cmp(&b.0).then_with(|| a.1.total_cmp(&b.1)));
            starts.push(samples.len());
        }
        let pairs = samples.windows(2).enumerate();
        let resets = pairs.filter(|(_, pair)| pair[1].1 < pair[0].1).map(|(at, pair)| (at + 1, pair[0].1)).collect();
        Self {
            range: aggregation.range,
            offset: aggregation.offset,
            grid,
            samples,
            starts,
            resets,
            resets_within: 0..0,
            lost: ExactSum::default(),
        }
    }

    /// Moves the range to the samples `within`, and returns the sum of the values before its resets.
    fn lost(&mut self, within: &Range<usize>) -> f64 {
        while let Some((_, before)) = self.resets.get(self.resets_within.end).filter(|(at, _)| *at < within.end) {
            self.lost.add(*before);
            self.resets_within.end += 1;
        }
        // Ignore a reset at the first sample, because its predecessor is outside of the range.
        while self.resets_within.start < self.resets_within.end {
            let (at, before) = self.resets[self.resets_within.start];
            if at > within.start {
                break;
            }
            self.lost.remove(before);
            self.resets_within.start += 1;
        }
        self.lost.value()
    }
}

impl Window for CounterWindow {
    fn enter(&mut self, _at: usize, _pane: &Summary) {}

    fn leave(&mut self, _at: usize, _pane: &Summary) {}

    fn value(&mut self, within: &[Pane], start: usize, step: usize) -> f64 {
        let places = self.starts[start]..self.starts[start + within.len()];
        let lost = self.lost(&places);
        let samples = &self.samples[places];
        let (Some(first), Some(last)) = (samples.first(), samples.last()) else { return f64::NAN };
        // A single sample shows no increase.
        if samples.len() < 2 {
            return 0.0;
        }
        let rise = last.1 - first.1 + lost;
        // The exclusive start and the inclusive end of the range.
        let range = self.grid.step_range(step, self.range, self.offset);
        let [range_start, range_end] = [range.start, range.end].map(|time| time.as_nanos().saturating_sub(1));
        let seconds = |from: i64, to: i64| (i128::from(to) - i128::from(from)) as f64 / 1e9;
        let sampled = seconds(first.0, last.0);
        if sampled == 0.0 {
            return rise / self.range.as_seconds();
        }
        let between = sampled / (samples.len() - 1) as f64;
        let extension = |gap: f64| if gap >= between * THRESHOLD { between / 2.0 } else { gap };
        let mut before = extension(seconds(range_start, first.0));
        // Counters start at zero, which limits how far the increase can be extrapolated into the past.
        if rise > 0.0 && first.1 >= 0.0 {
            before = before.min(sampled * (first.1 / rise));
        }
        let after = extension(seconds(last.0, range_end));
        rise * ((sampled + before + after) / sampled / self.range.as_seconds())
    }
}

/// Maximum gap between the samples and each end of the range, as a multiple of the mean distance between samples.
/// Across a larger gap, the increase is extrapolated by only half the mean distance.
const THRESHOLD: f64 = 1.1;
