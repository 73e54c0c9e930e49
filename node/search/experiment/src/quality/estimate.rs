//! Turns the sums of a cell into metrics with 95 % intervals.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use statrs::distribution::{ContinuousCDF, Normal};

use super::question::Task;
use super::scores::{Curve, auc};
use super::tally::{Cell, Mean};
use crate::statistics::{Sample, student, wilson};

/// The value of a metric.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
#[schemars(rename = "QualityEstimate")]
pub struct Estimate {
    /// The value for the predictions at hand.
    pub value: f64,
    /// Its 95 % interval, unless there is only one prediction or unit.
    pub interval: Option<[f64; 2]>,
    /// The number of predictions on which it rests. For the AUC, those with the rarer label.
    pub count: u64,
}

/// The metrics that the lines allow.
#[derive(Clone, Copy, Debug)]
pub(super) struct Possible {
    pub(super) task: Task,
    /// Whether there is a positive class.
    pub(super) is_binary: bool,
    /// Whether each prediction has a class, or a score with a meaningful threshold.
    pub(super) has_decisions: bool,
    pub(super) has_probabilities: bool,
}

/// The estimates by the names of their metrics.
pub(super) type Estimates = BTreeMap<String, Estimate>;

impl Estimate {
    /// Returns a rate that is as precise as `size` independent predictions.
    pub(super) fn rate(value: f64, size: Option<f64>, count: u64) -> Self {
        let interval =
            size.map(|size| wilson(Sample { count: (size.round() as u64).max(1), mean: value, variance: 0.0 }));
        Self { value, interval, count }
    }

    /// Returns the difference from an independent estimate. The interval combines the distances to both limits, as
    /// Newcombe's does.
    pub(super) fn minus(self, other: Self) -> Self {
        let value = self.value - other.value;
        let interval = self.interval.zip(other.interval).map(|([low, high], [other_low, other_high])| {
            let below = (self.value - low).hypot(other_high - other.value);
            [value - below, value + (high - self.value).hypot(other.value - other_low)]
        });
        Self { value, interval, count: self.count.min(other.count) }
    }

    /// Applies a function that only rises or only falls.
    pub(super) fn map(self, function: impl Fn(f64) -> f64) -> Self {
        let interval =
            self.interval.map(|limits| limits.map(&function)).map(|[one, other]| [one.min(other), one.max(other)]);
        Self { value: function(self.value), interval, ..self }
    }
}

impl Cell {
    /// Returns all metrics that are defined for the cell.
    pub(super) fn estimates(&self, possible: Possible, curve: &Curve) -> Estimates {
        let (rate, size) = (|mean| self.rate(mean), |mean| Some(self.mean(mean)?.map(|size| size.max(0.0))));
        let share = |mean| Some(size(mean)?.map(|share| share.min(1.0)));
        let mut all = match possible.task {
            Task::Number => {
                let rmse = size(Mean::Second).map(|squared| squared.map(f64::sqrt));
                vec![("mae", size(Mean::First)), ("rmse", rmse), ("bias", self.mean(Mean::Third))]
            }
            Task::Ranking => vec![("ndcg", share(Mean::First)), ("reciprocal_rank", share(Mean::Second))],
            Task::Class if !possible.has_decisions => Vec::new(),
            Task::Class if !possible.is_binary => {
                vec![
                    ("accuracy", rate(Mean::First)),
                    ("precision", self.over_classes(0)),
                    ("recall", self.over_classes(1)),
                ]
            }
            Task::Class => vec![
                ("accuracy", rate(Mean::First)),
                ("precision", rate(Mean::Third)),
                ("recall", rate(Mean::Recall)),
                ("selection_rate", rate(Mean::Selected)),
                ("labelled_selection_rate", rate(Mean::LabelledSelected)),
                ("false_positive_rate", rate(Mean::FalsePositives)),
                ("false_negative_rate", rate(Mean::Recall).map(|recall| recall.map(|recall| 1.0 - recall))),
            ],
        };
        if possible.is_binary {
            all.extend([
                ("auc", self.auc(curve)),
                ("log_loss", size(Mean::Second).filter(|_| possible.has_probabilities)),
            ]);
        }
        all.into_iter().filter_map(|(name, estimate)| Some((name.to_owned(), estimate?))).collect()
    }

    /// Returns the values of a mean, or `None` if there are none.
    pub(super) fn sample(&self, mean: Mean) -> Option<Sample> {
        let [count, sum, squares] =
            [0, 1, 2].map(|at| self.folds.iter().map(|sums| sums[at][mean as usize]).sum::<f64>());
        let mean = sum / count;
        (count > 0.0).then(|| Sample { count: count as u64, mean, variance: (squares / count - mean * mean).max(0.0) })
    }

    fn rate(&self, mean: Mean) -> Option<Estimate> {
        let sample = self.sample(mean)?;
        Some(Estimate::rate(
            sample.mean,
            self.inflation(&[(mean, 1.0)]).map(|factor| sample.count as f64 / factor),
            sample.count,
        ))
    }

    fn mean(&self, mean: Mean) -> Option<Estimate> {
        let sample = self.sample(mean)?;
        let factor = self.inflation(&[(mean, 1.0)]).filter(|_| sample.count > 1);
        let interval = factor.map(|factor| student(Sample { variance: sample.variance * factor, ..sample }));
        Some(Estimate { value: sample.mean, interval, count: sample.count })
    }

    /// Returns the AUC. Its interval is that of a rate with the same variance, so it stays between 0 and 1. Units widen it as
    /// much as that of the difference between the mean scores of both labels.
    fn auc(&self, curve: &Curve) -> Option<Estimate> {
        let (auc, variance, rarer) = auc(curve)?;
        let size = if variance > ROUNDING { auc * (1.0 - auc) / variance } else { rarer as f64 };
        let factor = self.inflation(&[(Mean::ScoreOfPositives, 1.0), (Mean::ScoreOfNegatives, -1.0)]);
        Some(Estimate::rate(auc, factor.map(|factor| size / factor), rarer))
    }

    /// Returns the mean precision (0) or recall (1) of all classes that occur. One that is undefined counts as 0.
    fn over_classes(&self, total: usize) -> Option<Estimate> {
        let (count, factor) = (self.sample(Mean::First)?.count, self.inflation(&[(Mean::First, 1.0)]));
        let classes = Vec::from_iter(self.classes.iter().filter(|counts| counts[0] + counts[1] > 0.0));
        let mut sum = Estimate { value: 0.0, interval: Some([0.0; 2]), count };
        for counts in classes.iter().filter(|counts| counts[total] > 0.0) {
            let own = Estimate::rate(counts[2] / counts[total], factor.map(|factor| counts[total] / factor), count);
            sum = sum.minus(own.map(|share| -share));
        }
        Some(sum.map(|sum| sum / classes.len() as f64))
    }

    /// Returns the factor by which units raise the variance of a sum of means, each with its sign. It is at least 1, or `None`
    /// if all predictions have one unit. This is a jackknife that leaves out one fold at a time.
    fn inflation(&self, terms: &[(Mean, f64)]) -> Option<f64> {
        if self.folds.len() == 1 {
            return Some(1.0);
        }
        let (mut shifts, mut independent, mut all) = (vec![0.0; self.folds.len()], 0.0, 0.0);
        for (mean, sign) in terms {
            let (sample, at) = (self.sample(*mean)?, *mean as usize);
            for (shift, [counts, sums, _]) in shifts.iter_mut().zip(&self.folds) {
                let others = Some(sample.count as f64 - counts[at]).filter(|others| *others > 0.0)?;
                *shift += sign * (sums[at] - counts[at] * sample.mean) / others;
            }
            independent += sample.variance / sample.count as f64;
            all += sample.count as f64;
        }
        let used = self.folds.iter().filter(|sums| terms.iter().any(|(mean, _)| sums[0][*mean as usize] > 0.0)).count();
        if independent <= 0.0 {
            // Equal values say nothing about the dependence, so few units count once each.
            return Some(if used < self.folds.len() { all / used as f64 } else { 1.0 });
        }
        let squares: f64 = shifts.iter().map(|shift| shift * shift).sum();
        // The few folds estimate the variance roughly, for which Student's interval allows.
        let [_, radius] = student(Sample {
            count: used as u64,
            mean: 0.0,
            variance: squares * (used as f64 - 1.0).powi(2) / used as f64,
        });
        Some(((radius / critical(1)).powi(2) / independent).max(1.0))
    }
}

/// Returns the greatest difference between the estimates of groups. The lower limit allows for the choice among all pairs. The
/// upper one is 1 if a group has no interval.
pub(super) fn gap(groups: &[Option<Estimate>]) -> Option<Estimate> {
    let known = Vec::from_iter(groups.iter().flatten().copied());
    let mut counts = Vec::from_iter(known.iter().map(|estimate| estimate.count));
    counts.sort_unstable_by(|one, other| other.cmp(one));
    let count = *counts.get(1)?;
    let widening = critical(known.len() * (known.len() - 1) / 2) / critical(1);
    let (mut value, mut low, mut high) = (0.0_f64, 0.0_f64, f64::from(known.len() < groups.len()));
    for (at, one) in known.iter().enumerate() {
        for difference in known[..at].iter().flat_map(|other| [one.minus(*other), other.minus(*one)]) {
            let [below, above] = difference.interval.unwrap_or([-1.0, 1.0]);
            value = value.max(difference.value);
            (low, high) = (low.max(difference.value - (difference.value - below) * widening), high.max(above));
        }
    }
    Some(Estimate { value, interval: Some([low, high.min(1.0)]), count })
}

/// Returns the radius of a normal interval, such that this many hold together with 95 %.
fn critical(intervals: usize) -> f64 {
    Normal::standard().inverse_cdf(1.0 - 0.025 / intervals as f64)
}

/// A variance below this is an error of rounding.
const ROUNDING: f64 = 1e-15;
