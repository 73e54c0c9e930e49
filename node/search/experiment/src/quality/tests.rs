//! Checks what needs many predictions: the coverage of intervals, and the AUC of rounded scores.

use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::scores::{Scores, auc};
use super::*;
use crate::Verdict;

#[test]
fn with_a_unit_equal_versions_rarely_differ_although_users_return() {
    let alarms = |unit: &str, loss: f64, runs: u64| {
        let form = format!(
            "id=i&outcome=o&score=s&label=l&version=v&against=a&tolerance=accuracy=0,auc=0,log_loss=0&unit={unit}"
        );
        (0..runs).filter(|seed| report(&form, *seed, loss).verdict == Verdict::Fail).count()
    };
    let (with, without, real) = (alarms("u", 0.0, 200), alarms("", 0.0, 50), alarms("u", 0.3, 20));
    println!("alarms: {with} of 200 with a unit, {without} of 50 without, and {real} of 20 for a real loss");
    assert!(with <= 16 && without > 8 && real >= 16);
}

#[test]
fn the_auc_of_more_scores_than_fit_has_four_digits_in_any_order() {
    let shapes: [fn(f64) -> f64; 3] = [|it| it, |it| 1e9 + it, |it| 1.0 / (1.0 + (-12.0 * it).exp())];
    for shape in shapes {
        let mut random = ChaCha8Rng::seed_from_u64(1);
        let case = |_| {
            let is_positive = random.random_bool(0.3);
            (
                shape(random.random_range(-1.0..1.0) + random.random_range(-1.0..1.0) + f64::from(is_positive)),
                is_positive,
            )
        };
        let mut cases = Vec::from_iter((0..500_000).map(case));
        let [mut whole, mut first, mut second] = <[Scores; 3]>::default();
        for (at, (score, is_positive)) in cases.iter().enumerate() {
            whole.add(&[0], *score, *is_positive);
            if at % 9 == 0 { &mut first } else { &mut second }.add(&[0], *score, *is_positive);
        }
        first.merge(second);
        let curves = whole.into_curves();
        assert!(curves == first.into_curves() && curves[&0].len() < 400_000);
        cases.sort_by(|one, other| one.0.total_cmp(&other.0));
        let (mut negatives, mut pairs) = (0.0, 0.0);
        for (_, is_positive) in &cases {
            if *is_positive { pairs += negatives } else { negatives += 1.0 }
        }
        let exact = pairs / negatives / (cases.len() as f64 - negatives);
        assert!((auc(&curves[&0]).unwrap().0 - exact).abs() < 1e-5);
    }
}

/// Returns the report on 400 users of very unequal activity and predictability. The version `b` is right less often by `loss`.
fn report(form: &str, seed: u64, loss: f64) -> Report {
    let given = |name| form.split('&').filter_map(|pair| pair.split_once('=')).find(|pair| pair.0 == name);
    let question = Question::parse(|name| Some(given(name)?.1), |_| None::<Duration>).unwrap();
    let (plan, names) = Plan::new(&question, 0..1, seed).unwrap();
    let (scan, mut random) = (Scan::new(plan, &names.lists(), 0, true).unwrap(), ChaCha8Rng::seed_from_u64(seed));
    let (mut predictions, mut outcomes, mut labels) = (scan.recorder(), scan.recorder(), Vec::new());
    for user in 0..400 {
        let (unit, version) = (format!("{seed} {user}"), [b"a", b"b"][user % 2]);
        let skill = random.random_range(0.4..1.0) - loss * (user % 2) as f64;
        for nth in 0..(4.0 * random.random_range(0.001_f64..1.0).powf(-0.8)) as usize {
            let (id, is_positive) = (format!("{user} {nth}"), random.random_bool(0.5));
            let number = random.random_range(0.1..0.4) + 0.5 * f64::from(is_positive == random.random_bool(skill));
            let prediction =
                Prediction { id: Some(id.as_bytes()), version, group: b"", unit: Some(unit.as_bytes()), time: 0 };
            predictions.predict(prediction, Value { text: b"", number }).unwrap();
            labels.push((id, if is_positive { b"1" } else { b"0" }));
        }
    }
    let mut read = predictions.finish();
    for (id, text) in labels {
        outcomes.observe(Some(id.as_bytes()), 0, Value { text, number: f64::NAN }).unwrap();
    }
    read.merge(&outcomes.finish(), []);
    let ((_, names, shards), mut tally) = (scan.finish(), Tally::default());
    shards.for_each(|cases| tally.add(&plan, cases).unwrap());
    Report::new((&question, &plan), tally, &read, &names, true)
}
