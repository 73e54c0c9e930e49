//! Intervals and tests for rates and means: those for one look at a fixed sample, and a confidence sequence.

use statrs::distribution::{ChiSquared, Continuous, ContinuousCDF, Normal, StudentsT};

/// The numbers that the units of a variant contribute to an outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Sample {
    /// How many there are.
    pub count: u64,
    /// Their mean.
    pub mean: f64,
    /// Their mean squared distance from the mean.
    pub variance: f64,
}

/// A lower and an upper limit.
pub(crate) type Interval = [f64; 2];

impl Sample {
    fn size(self) -> f64 {
        self.count as f64
    }

    /// Returns the estimated variance of the mean.
    fn error_squared(self) -> f64 {
        self.variance / (self.size() - 1.0)
    }

    /// Returns a rate with one more success and one more failure (Agresti and Caffo), so that 0 of 100 is not certain.
    pub(crate) fn smoothed(self) -> Self {
        let rate = (self.mean * self.size() + 1.0) / (self.size() + 2.0);
        Self { variance: rate * (1.0 - rate), ..self }
    }
}

/// Returns Wilson's 95 % interval for a rate.
pub(crate) fn wilson(sample: Sample) -> Interval {
    wilson_with(sample, Z)
}

fn wilson_with(sample: Sample, z: f64) -> Interval {
    let (rate, prior) = (sample.mean, z * z / sample.size());
    let radius = (prior * rate * (1.0 - rate) + prior * prior / 4.0).sqrt();
    around(rate + prior / 2.0, radius).map(|limit| (limit / (1.0 + prior)).clamp(0.0, 1.0))
}

/// Returns Student's 95 % interval for a mean of at least two numbers.
pub(crate) fn student(sample: Sample) -> Interval {
    around(sample.mean, critical(t(sample.size() - 1.0), ALPHA) * sample.error_squared().sqrt())
}

/// Returns Newcombe's 95 % interval for the difference of two rates, and the p-value of the pooled z-test.
pub(crate) fn newcombe(control: Sample, other: Sample) -> (Interval, Option<f64>) {
    newcombe_at(control, other, ALPHA)
}

/// Like [`newcombe`], with an interval that misses with the chance `alpha`.
pub(crate) fn newcombe_at(control: Sample, other: Sample, alpha: f64) -> (Interval, Option<f64>) {
    let z = Normal::standard().inverse_cdf(1.0 - alpha / 2.0);
    let ([control_low, control_high], [low, high]) = (wilson_with(control, z), wilson_with(other, z));
    let difference = other.mean - control.mean;
    let below = (other.mean - low).hypot(control_high - control.mean);
    let above = (high - other.mean).hypot(control.mean - control_low);
    let pooled = (control.mean * control.size() + other.mean * other.size()) / (control.size() + other.size());
    let error = (pooled * (1.0 - pooled) * (1.0 / control.size() + 1.0 / other.size())).sqrt();
    let p_value = (error > 0.0).then(|| 2.0 * Normal::standard().sf(difference.abs() / error));
    ([difference - below, difference + above], p_value)
}

/// Returns Welch's 95 % interval for the difference of two means of at least two numbers each, and its p-value.
pub(crate) fn welch(control: Sample, other: Sample) -> (Interval, Option<f64>) {
    welch_at(control, other, ALPHA)
}

/// Like [`welch`], with an interval that misses with the chance `alpha`.
pub(crate) fn welch_at(control: Sample, other: Sample, alpha: f64) -> (Interval, Option<f64>) {
    let (difference, squared) = (other.mean - control.mean, control.error_squared() + other.error_squared());
    if squared <= 0.0 {
        return ([difference; 2], None);
    }
    let part = |sample: Sample| (sample.error_squared() / squared).powi(2) / (sample.size() - 1.0);
    let (t, error) = (t(1.0 / (part(control) + part(other))), squared.sqrt());
    (around(difference, critical(t, alpha) * error), Some(2.0 * t.sf(difference.abs() / error)))
}

/// Returns the p-value of Pearson's test of at least two counts, each with its intended share.
pub(crate) fn chi_squared(counts: &[(u64, f64)]) -> f64 {
    let total: f64 = counts.iter().map(|(count, _)| *count as f64).sum();
    let statistic: f64 =
        counts.iter().map(|(count, share)| (*count as f64 - total * share).powi(2) / (total * share)).sum();
    let distribution = ChiSquared::new(counts.len() as f64 - 1.0).expect("there are two counts");
    if statistic.is_finite() { distribution.sf(statistic) } else { 0.0 }
}

/// Returns the current interval of a confidence sequence for a difference. The chance that it ever misses is about `alpha`.
///
/// This is the asymptotic confidence sequence with a Gaussian mixture (Waudby-Smith and others, "Time-uniform central limit
/// theory and asymptotic confidence sequences", 2024). It takes the greater of the separate and the pooled variance, because a
/// small variant that has not yet seen a rare large value underestimates its own.
pub(crate) fn sequence(control: Sample, other: Sample, alpha: f64) -> Interval {
    let inverse = 1.0 / control.size() + 1.0 / other.size();
    let squares = control.variance * control.size() + other.variance * other.size();
    let pooled = squares / (control.size() + other.size() - 2.0) * inverse;
    let error = pooled.max(control.error_squared() + other.error_squared()).sqrt();
    // An even split of this many units would be as precise.
    let units = 4.0 / inverse;
    let level = -2.0 * alpha.ln();
    let time = units / TIGHTEST_UNITS * (level + level.ln_1p());
    around(other.mean - control.mean, error * ((1.0 + 1.0 / time) * (time.ln_1p() + level)).sqrt())
}

fn around(middle: f64, radius: f64) -> Interval {
    [middle - radius, middle + radius]
}

/// Returns the limit of a two-sided test. The library's has only four digits, which a step of Newton's method doubles.
fn critical(t: StudentsT, alpha: f64) -> f64 {
    let rough = t.inverse_cdf(1.0 - alpha / 2.0);
    rough + (t.sf(rough) - alpha / 2.0) / t.pdf(rough)
}

fn t(freedom: f64) -> StudentsT {
    StudentsT::new(0.0, 1.0, freedom.min(FREEDOM_MAX)).expect("there are two numbers")
}

/// The chance that a 95 % interval misses.
pub(crate) const ALPHA: f64 = 0.05;
/// The 97.5th percentile of the standard normal distribution.
const Z: f64 = 1.959_963_984_540_054;
/// The number of units at which the sequence is closest to the fixed interval. A guess. It must not depend on the data.
const TIGHTEST_UNITS: f64 = 5_000.0;
/// Maximum degrees of freedom. More would change no printed digit, and cost precision.
const FREEDOM_MAX: f64 = 1e7;
