//! Compares one outcome of a variant with that of the control. It trusts the numbers; the report knows the doubts.

use super::{Difference, Finding, UNITS_MIN};
use crate::design::{Better, Measure, Outcome, Tolerance};
use crate::statistics::{Interval, Sample, newcombe, newcombe_at, sequence, welch, welch_at};

/// The numbers of two variants for one outcome.
#[derive(Clone, Copy)]
pub(super) struct Contrast<'a> {
    pub(super) outcome: &'a Outcome,
    pub(super) control: Sample,
    pub(super) other: Sample,
    /// The chance that the interval that decides misses.
    pub(super) alpha: f64,
}

impl Contrast<'_> {
    /// Returns the difference. Its finding comes from the test for a fixed sample if `is_final`, and else from the sequence.
    pub(super) fn difference(self, is_final: bool) -> Difference {
        let (Self { control, other, alpha, .. }, is_rate) = (self, self.outcome.measure == Measure::Rate);
        let (interval, p_value) = if is_rate { newcombe(control, other) } else { welch(control, other) };
        let (sequence, test) = (self.sequence(), if is_rate { newcombe_at } else { welch_at });
        let final_interval = sequence.filter(|_| is_final).map(|_| test(control, other, alpha).0);
        let (value, deciding) = (other.mean - control.mean, final_interval.or(sequence));
        let is_much_worse = -self.gains([value; 2])[0] > HARM_MAX * control.mean.abs();
        Difference {
            value,
            relative: (control.mean != 0.0).then(|| value / control.mean.abs()),
            interval,
            p_value,
            sequence,
            final_interval,
            finding: self.finding(deciding),
            possible_loss: deciding.map(|interval| 0.0 - self.gains(interval)[0].min(0.0)),
            shows_harm: is_much_worse || self.gains(interval)[1] < 0.0,
        }
    }

    /// Returns the factor by which the units must grow until the sequence has a finding, if means and variances stay.
    pub(super) fn growth_needed(self) -> Option<f64> {
        let decides = |growth: f64| {
            let grown = |sample: Sample| Sample { count: (sample.count as f64 * growth) as u64, ..sample };
            let later = Self { control: grown(self.control), other: grown(self.other), ..self };
            later.finding(later.sequence()) != Finding::Undecided
        };
        let (mut few, mut enough) = (1.0_f64, Some(GROWTH_MAX).filter(|growth| decides(*growth))?);
        while enough > 1.001 * few {
            let middle = (few * enough).sqrt();
            if decides(middle) { enough = middle } else { few = middle }
        }
        Some(enough)
    }

    /// Returns `None` if a variant has too few units.
    fn sequence(self) -> Option<Interval> {
        let smoothed = |sample: Sample| if self.outcome.measure == Measure::Rate { sample.smoothed() } else { sample };
        let has_enough = self.control.count.min(self.other.count) >= UNITS_MIN;
        has_enough.then(|| sequence(smoothed(self.control), smoothed(self.other), self.alpha))
    }

    fn finding(self, interval: Option<Interval>) -> Finding {
        let tolerated = self.outcome.tolerance.map(|tolerance| match tolerance {
            Tolerance::Relative(fraction) => fraction * self.control.mean.abs(),
            Tolerance::Absolute(loss) => loss,
        });
        match interval.map(|interval| self.gains(interval)) {
            Some([_, most]) if most < -tolerated.unwrap_or(0.0) => Finding::Worse,
            Some([least, _]) if least > 0.0 => Finding::Better,
            Some([least, _]) if tolerated.is_some_and(|loss| least > -loss) => Finding::WithinTolerance,
            Some(_) | None => Finding::Undecided,
        }
    }

    /// Returns the least and the greatest improvement in an interval of differences.
    fn gains(self, [low, high]: Interval) -> Interval {
        if self.outcome.better == Better::Higher { [low, high] } else { [-high, -low] }
    }
}

/// Maximum observed loss, as a fraction of the control's value, that is no harm while chance explains it. A guess.
const HARM_MAX: f64 = 0.2;
/// Maximum growth for which the units that are still needed are estimated.
const GROWTH_MAX: f64 = 100.0;
