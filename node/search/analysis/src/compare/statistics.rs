//! Decides whether two histograms differ: by more than a threshold, and by more than chance explains.

/// The conditions for a finding.
#[derive(Clone, Copy, Debug)]
pub(super) struct Criteria {
    /// The score to exceed.
    pub(super) threshold: f64,
    /// Number of tests in the comparison. They share [`FALSE_ALARMS`] (Bonferroni correction).
    pub(super) tests: usize,
}

impl Criteria {
    /// Returns the score if the sets differ. Each bin has the number of lines of both sets.
    pub(super) fn judge(self, bins: &[[usize; 2]]) -> Option<f64> {
        let bins: Vec<[f64; 2]> = bins.iter().filter(|bin| **bin != [0, 0]).map(|bin| bin.map(|n| n as f64)).collect();
        let totals = [0, 1].map(|set| bins.iter().map(|bin| bin[set]).sum::<f64>());
        if bins.len() < 2 || totals.contains(&0.0) {
            return None;
        }
        let score = stability_index(&bins, totals);
        (score > self.threshold && chance(&bins, totals) * (self.tests as f64) < FALSE_ALARMS).then_some(score)
    }
}

/// Returns the population stability index. An empty bin counts as half a line of the larger set, to keep it finite.
fn stability_index(bins: &[[f64; 2]], totals: [f64; 2]) -> f64 {
    let least = 0.5 / totals[0].max(totals[1]);
    let shares = bins.iter().map(|bin| [0, 1].map(|set| (bin[set] / totals[set]).max(least)));
    shares.map(|[one, other]| (one - other) * (one / other).ln()).sum()
}

/// Estimates the probability that equal populations differ at least this much. Uses the G-test with Chernoff's bound on
/// the tail of the chi-squared distribution. The bound is too high, which offsets the error of the test on small counts.
fn chance(bins: &[[f64; 2]], totals: [f64; 2]) -> f64 {
    let mut g = 0.0;
    for bin in bins {
        let share = (bin[0] + bin[1]) / (totals[0] + totals[1]);
        for (observed, total) in bin.iter().zip(totals).filter(|(observed, _)| **observed > 0.0) {
            g += 2.0 * observed * (observed / (share * total)).ln();
        }
    }
    let freedom = (bins.len() - 1) as f64;
    let ratio = (g / freedom).max(1.0);
    (freedom / 2.0 * (1.0 - ratio + ratio.ln())).exp()
}

/// Maximum probability that a comparison of equal populations has any finding, if their lines are independent.
const FALSE_ALARMS: f64 = 0.01;
