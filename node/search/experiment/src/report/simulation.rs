//! Simulates experiments that are looked at 30 times, and counts the verdicts. `--nocapture` shows the table of the manual.

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;

/// The name of a case, its measure, the shares of its variants, the number of its outcomes, and a true gain in the goal.
type Case = (&'static str, Measure, &'static [f64], usize, f64);

const CASES: [Case; 5] = [
    ("a rate of 10 %", Measure::Rate, &[0.5, 0.5], 1, 0.3),
    ("a rate, 10 % canary", Measure::Rate, &[0.9, 0.1], 1, 0.5),
    ("a skewed mean", Measure::Sum, &[0.5, 0.5], 1, 0.6),
    ("a skewed mean, 10 % canary", Measure::Sum, &[0.9, 0.1], 1, 1.2),
    ("a rate, 3 variants, 2 guardrails", Measure::Rate, &[0.34, 0.33, 0.33], 3, 0.4),
];

#[test]
fn daily_looks_rarely_find_an_effect_that_does_not_exist() {
    for case in CASES {
        let [won, failed, fixed] = simulate(case, 0.0);
        println!("{}, no effect: won {won}, failed {failed}; a fixed interval excluded 0 in {fixed}", case.0);
        assert!(won + failed <= 60 && fixed > 150, "{}", case.0);
    }
}

#[test]
fn a_real_effect_is_usually_found() {
    for case in CASES {
        let [won, failed, _] = simulate(case, case.4);
        println!("{}, {:+} %: won {won}, failed {failed}", case.0, 100.0 * case.4);
        assert!(won >= 750 && failed <= 60, "{}", case.0);
    }
}

/// Returns in how many of 1,000 experiments a look shows a winner, a failure, or a fixed interval without 0. The last variant
/// has the gain. Each look adds 300 units, of which a tenth has each outcome. Values are log-normal with σ = 1.
fn simulate((_, measure, shares, outcomes, _): Case, gain: f64) -> [u32; 3] {
    let (mut random, mut totals) = (ChaCha8Rng::seed_from_u64(1), [0; 3]);
    let split = Split(shares.iter().enumerate().map(|(at, share)| (at.to_string(), *share)).collect());
    let design = Design {
        outcomes: vec![Outcome { measure, ..Outcome::default() }; outcomes],
        split: Some(split),
        ..Design::default()
    };
    for _ in 0..1000 {
        let (mut sums, mut seen) = (vec![(0, vec![[0.0; 2]; outcomes]); shares.len()], [false; 3]);
        for _ in 0..30 {
            for _ in 0..300 {
                let (mut rest, last) = (random.random::<f64>(), shares.len() - 1);
                let variant = (0..last)
                    .find(|at| {
                        rest -= shares[*at];
                        rest < 0.0
                    })
                    .unwrap_or(last);
                sums[variant].0 += 1;
                for (at, [sum, squares]) in sums[variant].1.iter_mut().enumerate() {
                    let value = draw(&mut random, measure, if (variant, at) == (last, 0) { gain } else { 0.0 });
                    (*sum, *squares) = (*sum + value, *squares + value * value);
                }
            }
            let variants =
                sums.iter().enumerate().map(|(at, (units, sums))| (at.to_string(), arm(*units, sums))).collect();
            let report = Report::new(&design, &Counts { variants, ..Counts::default() });
            let [low, high] = report.variants[1].outcomes[0].difference.unwrap().interval;
            let now = [report.winner.is_some(), report.verdict == Verdict::Fail, low > 0.0 || high < 0.0];
            seen = [0, 1, 2].map(|at| seen[at] || now[at]);
        }
        totals = [0, 1, 2].map(|at| totals[at] + u32::from(seen[at]));
    }
    totals
}

fn draw(random: &mut ChaCha8Rng, measure: Measure, gain: f64) -> f64 {
    if random.random::<f64>() >= 0.1 * (1.0 + gain) {
        0.0
    } else if measure == Measure::Rate {
        1.0
    } else {
        let radius = (-2.0 * (1.0 - random.random::<f64>()).ln()).sqrt();
        (radius * (std::f64::consts::TAU * random.random::<f64>()).cos()).exp()
    }
}

fn arm(count: u64, sums: &[[f64; 2]]) -> Arm {
    let sample = |sums: &[f64; 2]| {
        let [mean, square] = sums.map(|sum| sum / count as f64);
        Sample { count, mean, variance: (square - mean * mean).max(0.0) }
    };
    Arm { units: count, outcomes: sums.iter().map(sample).collect() }
}
