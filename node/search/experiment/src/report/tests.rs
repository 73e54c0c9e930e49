//! Checks the numbers of reports against SciPy and statsmodels, and their verdicts on small tables.

use serde_json::Value;

use super::*;
use crate::coverage::Lines;
use crate::design::{Better, IfEmpty, Tolerance};

#[test]
fn intervals_and_tests_agree_with_scipy_and_statsmodels_to_four_digits() {
    let tables = Vec::from_iter(include_str!("../../tests/reference.jsonl").lines());
    assert_eq!(tables.len(), 100);
    for text in tables {
        let table: Value = serde_json::from_str(text).unwrap();
        let (rows, mut counts, mut shares) = (table["variants"].as_array().unwrap(), Counts::default(), Vec::new());
        for (at, row) in rows.iter().enumerate() {
            let [share, hits, mean, variance] =
                ["share", "hits", "mean", "variance"].map(|name| row[name].as_f64().unwrap());
            let count = row["units"].as_u64().unwrap();
            let outcomes = vec![rate(hits as u64, count), Sample { count, mean, variance }];
            counts.variants.insert(at.to_string(), Arm { units: count, outcomes });
            shares.push((at.to_string(), share));
        }
        let outcomes = vec![Outcome::default(), Outcome { measure: Measure::Sum, ..Outcome::default() }];
        let report = Report::new(&Design { outcomes, split: Some(Split(shares)), ..Design::default() }, &counts);
        let check = |found: Option<f64>, expected: &Value| {
            let is_near = |(found, expected): (f64, f64)| (found - expected).abs() <= 5e-5 * expected.abs() + 1e-15;
            let agrees = found.zip(expected.as_f64()).map_or(found == expected.as_f64(), is_near);
            assert!(agrees, "{found:?} instead of {expected} in {text}");
        };
        check(report.split.map(|split| split.p_value), &table["split"]);
        for (variant, row) in report.variants.iter().zip(rows) {
            let own = variant.outcomes.iter().flat_map(|estimate| estimate.interval.unwrap()).map(Some);
            let differences = variant.outcomes.iter().filter_map(|estimate| estimate.difference);
            let compared =
                differences.flat_map(|found| [Some(found.interval[0]), Some(found.interval[1]), found.p_value]);
            let (found, expected) = (Vec::from_iter(own.chain(compared)), row["expected"].as_array().unwrap());
            assert_eq!(found.len(), expected.len());
            found.into_iter().zip(expected).for_each(|(found, expected)| check(found, expected));
        }
    }
}

#[test]
fn goal_and_guardrail_decide_together() {
    use Verdict::{Fail, NotEnoughData, Pass};
    // The control has 1,000 of 10,000 in both outcomes. Higher is better for the goal, and lower for the guardrail.
    for (hits, tolerances, expected) in [
        ([1300, 1000], ["", ""], Pass),
        ([1090, 1000], ["", ""], NotEnoughData),
        ([700, 1000], ["", ""], Fail),
        ([1300, 1300], ["", ""], Fail),
        ([1000, 1300], ["", ""], Fail),
        ([1300, 700], ["", "0"], Pass),
        ([1300, 1000], ["", "1%"], NotEnoughData),
        ([1300, 1300], ["", "50%"], Pass),
        ([1300, 1300], ["", "0.03"], NotEnoughData),
        ([1300, 1300], ["", "0.01"], Fail),
        ([1000, 1000], ["20%", ""], Pass),
        ([1000, 1000], ["2%", ""], NotEnoughData),
    ] {
        let outcome =
            |at: usize, better| Outcome { better, tolerance: tolerances[at].parse().ok(), ..Outcome::default() };
        let design =
            Design { outcomes: vec![outcome(0, Better::Higher), outcome(1, Better::Lower)], ..Design::default() };
        let report = Report::new(&design, &counts(&[("control", 10_000, &[1000, 1000]), ("b", 10_000, &hits)]));
        assert_eq!(report.verdict, expected, "{hits:?} {tolerances:?}");
        assert_eq!(report.winner.is_some(), expected == Pass && hits[0] > 1000);
    }
}

#[test]
fn a_guardrail_that_shows_harm_prevents_a_pass() {
    use Verdict::{Fail, NotEnoughData, Pass};
    for ([a, b], tolerance, is_final, verdict, words) in [
        ([1000, 1000], "", false, Pass, "In the guardrail 1, a loss of up to 1.4"),
        ([1000, 700], "", false, Pass, "The guardrail 1 is better."),
        (
            [1000, 1138],
            "",
            false,
            NotEnoughData,
            "The guardrail 1 shows harm of 1.38 points (13.8%), and a loss of up to",
        ),
        ([1000, 1138], "", true, Fail, "worse than control in the guardrail 1."),
        ([10, 16], "", false, NotEnoughData, "the guardrail 1 may be worse"),
        ([10, 16], "", true, NotEnoughData, "shows harm of 0.06 points (60%)"),
        ([0, 3], "", false, NotEnoughData, "shows harm of 0.03 points, and"),
        ([10, 16], "0.01", false, Pass, "In the guardrail 1, a loss of up to"),
    ] {
        let goal = Outcome { tolerance: "20%".parse().ok(), ..Outcome::default() };
        let guardrail = Outcome { better: Better::Lower, tolerance: tolerance.parse().ok(), ..Outcome::default() };
        let design = Design { outcomes: vec![goal, guardrail], is_final, ..Design::default() };
        let report = Report::new(&design, &counts(&[("control", 10_000, &[1000, a]), ("b", 10_000, &[1000, b])]));
        assert!(report.verdict == verdict && report.summary.contains(words), "{a} {b}: {}", report.summary);
    }
}

#[test]
fn a_final_test_is_corrected_for_several_variants() {
    let report = |is_final, variants: &[(&str, u64, &[u64])]| {
        Report::new(&Design { outcomes: vec![Outcome::default()], is_final, ..Design::default() }, &counts(variants))
    };
    // The p-value is 0.038.
    let all: [(&str, u64, &[u64]); 3] = [("a", 10_000, &[1000]), ("b", 10_000, &[1090]), ("c", 10_000, &[1000])];
    let (two, three, waiting) = (report(true, &all[..2]), report(true, &all), report(false, &all[..2]));
    assert!(two.winner.is_some() && two.summary.contains("valid once"), "{}", two.summary);
    assert!(three.winner.is_none() && !three.summary.contains("--final"), "{}", three.summary);
    // statsmodels: confint_proportions_2indep(1090, 10000, 1000, 10000, method="newcomb", alpha=0.025)
    let [low, high] = three.variants[1].outcomes[0].difference.unwrap().final_interval.unwrap();
    assert!((low + 0.00069925).abs() < 1e-7 && (high - 0.01870353).abs() < 1e-7, "{low} {high}");

    assert!(
        waiting.summary.contains("more units decide it") && waiting.summary.contains("--final"),
        "{}",
        waiting.summary
    );
    let further = waiting.variants[1].units_needed.unwrap() / 2;
    for (units, expected) in [(10_100 + further, Verdict::Pass), (10_000 + further * 9 / 10, Verdict::NotEnoughData)] {
        let later = report(false, &[("a", units, &[units / 10]), ("b", units, &[(units * 109).div_ceil(1000)])]);
        assert_eq!(later.verdict, expected, "{units}");
    }
    assert_eq!(report(false, &[all[0], all[2]]).variants[1].units_needed, None);
}

#[test]
fn units_in_several_variants_must_not_change_the_verdict() {
    use Verdict::{Fail, NotEnoughData, Pass};
    // Each variant has 1,000 hits of 10,000 with the mixed units, or b has more.
    for (mixed, b, tolerance, verdict, words) in [
        (
            [250, 0],
            1000,
            "",
            NotEnoughData,
            "counting the 250 units in several variants in their first variant changes it",
        ),
        ([0, 250], 1000, "", NotEnoughData, "changes it"),
        ([250, 0], 1000, "30%", Pass, "b is within the tolerance of a."),
        ([250, 0], 1400, "", Pass, "b is better than a."),
        ([0, 250], 700, "", Fail, "b is worse"),
    ] {
        let outcomes = vec![Outcome { tolerance: tolerance.parse().ok(), ..Outcome::default() }];
        let pure = counts(&[("a", 10_000 - mixed[0], &[1000 - mixed[0]]), ("b", 10_000 - mixed[1], &[b - mixed[1]])]);
        let with_mixed_units = counts(&[("a", 10_000, &[1000]), ("b", 10_000, &[b])]).variants;
        let report = Report::new(
            &Design { outcomes, ..Design::default() },
            &Counts { with_mixed_units, mixed_units: 250, ..pure },
        );
        assert!(report.verdict == verdict && report.summary.contains(words), "{mixed:?} {b}: {}", report.summary);
        assert_eq!(report.winner.is_some(), b == 1400);
    }
}

#[test]
fn doubtful_data_gets_no_verdict_but_a_note() {
    let (even, canary) =
        (counts(&[("a", 900, &[90]), ("b", 900, &[450])]), counts(&[("a", 9000, &[900]), ("b", 1000, &[500])]));
    for (counts, control, split, kind) in [
        (even.clone(), "a", "", ""),
        (canary.clone(), "a", "a=90,b=10", ""),
        (canary, "a", "", "wrong_split"),
        (even.clone(), "a", "a=1,b=1,c=1", "wrong_split"),
        (even.clone(), "a", "a=1,c=1", "wrong_split"),
        (even.clone(), "c", "", "no_control"),
        (Counts { alike_variants: Some(["B", "b"].map(str::to_owned)), ..even.clone() }, "a", "", "alike_variants"),
        (Counts { is_incomplete: true, ..even }, "a", "", "incomplete"),
        (counts(&[("a", 100, &[0]), ("b", 99, &[99])]), "a", "", "too_few_units"),
        (counts(&[("a", 900, &[90])]), "a", "", "single_variant"),
        (counts(&[]), "a", "", "no_exposures"),
        (Counts { groups: [Default::default()].into(), ..counts(&[]) }, "a", "", "no_groupsno_exposures"),
    ] {
        let (control, split) = (Some(control.to_owned()), split.parse().ok());
        let report =
            Report::new(&Design { outcomes: vec![Outcome::default()], control, split, ..Design::default() }, &counts);
        assert_eq!(String::from_iter(report.notes.iter().map(|note| note.kind.as_str())), kind);
        assert_eq!(report.verdict, if kind.is_empty() { Verdict::Pass } else { Verdict::NotEnoughData }, "{kind}");
    }
}

#[test]
fn a_guardrail_holds_only_if_its_lines_were_joined() {
    use Verdict::{Fail, NotEnoughData, Pass};
    let check = |[goal, a, b]: [u64; 3], change: &dyn Fn(&mut Counts), if_empty, expected: (Verdict, &str)| {
        let guardrail = Outcome { better: Better::Lower, if_empty, ..Outcome::default() };
        let design = Design { outcomes: vec![Outcome::default(), guardrail], ..Design::default() };
        let mut counts = counts(&[("control", 900, &[300, a]), ("b", 900, &[goal, b])]);
        change(&mut counts);
        let report = Report::new(&design, &counts);
        let kinds = Vec::from_iter(report.notes.iter().map(|note| note.kind.as_str())).join(" ");
        assert_eq!((report.verdict, &*kinds), expected, "{:?}", counts.coverage[1]);
    };
    let wait = IfEmpty::Wait;
    check([600, 0, 0], &|_| {}, wait, (NotEnoughData, "no_outcome_lines"));
    check([600, 0, 0], &|_| {}, IfEmpty::Pass, (Pass, ""));
    check([100, 0, 0], &|_| {}, wait, (Fail, "no_outcome_lines"));

    let unmatched =
        |counts: &mut Counts| (counts.coverage[1].read.usable, counts.coverage[1].unmatched_units) = (200, 80);
    check([600, 0, 0], &unmatched, wait, (NotEnoughData, "unmatched_outcome empty_outcome"));
    check([600, 90, 0], &unmatched, wait, (NotEnoughData, "unmatched_outcome unjoined_variant"));
    check([600, 90, 90], &unmatched, wait, (Pass, "unmatched_outcome"));
    check([600, 3, 0], &unmatched, wait, (Pass, "unmatched_outcome"));
    check([600, 90, 0], &|_| {}, wait, (Pass, ""));
    let anonymous = |counts: &mut Counts| counts.defects = [((2, Defect::NoUnit), 80)].into();
    check([600, 90, 0], &anonymous, wait, (NotEnoughData, "no_unit unjoined_variant"));
    check([600, 9, 9], &|counts| counts.coverage[1].early_units = 19, wait, (Pass, "early_outcome"));
    for (before, expected) in [(110, (Pass, "")), (400, (NotEnoughData, "uneven_start"))] {
        let before = [("control".to_owned(), 90), ("b".to_owned(), before)];
        check([600, 50, 5], &|counts| counts.coverage[1].before = before.clone().into(), wait, expected);
    }

    for (left_out, expected) in [(180, (Pass, "")), (181, (NotEnoughData, "unusable_outcome"))] {
        check([600, 90, 90], &|counts| counts.coverage[1].read.left_out = left_out, IfEmpty::Pass, expected);
    }
    for (usable, left_out, expected) in
        [(970, 30, (Pass, "")), (0, 0, (Pass, "")), (800, 200, (NotEnoughData, "uneven_values"))]
    {
        let values =
            [("control".to_owned(), Lines { usable: 1000, left_out: 0 }), ("b".to_owned(), Lines { usable, left_out })];
        check([600, 90, 90], &|counts| counts.coverage[1].values = values.clone().into(), wait, expected);
    }
    let few = |counts: &mut Counts| counts.variants.get_mut("b").unwrap().outcomes[1].count = 5;
    check([600, 90, 5], &few, wait, (NotEnoughData, "too_few_units"));
}

#[test]
fn the_control_is_the_older_variant() {
    for [control, other] in
        [["stable", "canary"], ["v9", "v10"], ["1.9", "1.10"], ["Off", "blue"], ["prod", "new"], ["none", "discount"]]
    {
        let report = Report::new(&Design::default(), &counts(&[(control, 5, &[]), (other, 5, &[])]));
        assert_eq!((report.control.as_deref(), &*report.variants[0].name), (Some(control), control));
    }
}

#[test]
fn bad_splits_and_tolerances_are_refused() {
    for text in ["", "90,10", "a=1", "a=1,a=2", "a=0,b=1", "a=-1,b=2", "a=inf,b=1", "a=NaN,b=1"] {
        assert!(text.parse::<Split>().is_err(), "{text}");
    }
    assert_eq!("a=75%, b=25%".parse(), Ok(Split(vec![("a".to_owned(), 0.75), ("b".to_owned(), 0.25)])));
    assert!(["", "%", "-1", "NaN%", "inf"].iter().all(|text| text.parse::<Tolerance>().is_err()));
    let is_valid = |measure| ["0.99", "1", "5", "5%", "200%"].map(|text| Tolerance::parse(text, measure).is_ok());
    assert_eq!((is_valid(Measure::Rate), is_valid(Measure::Sum)), ([true, false, false, true, true], [true; 5]));
}

/// Returns the counts of variants, each with its name, its units and the units that have each outcome.
fn counts(variants: &[(&str, u64, &[u64])]) -> Counts {
    let arm = |units, hits: &[u64]| Arm { units, outcomes: hits.iter().map(|hits| rate(*hits, units)).collect() };
    let coverage = |at: usize| {
        let units = BTreeMap::from_iter(variants.iter().map(|(name, _, hits)| ((*name).to_owned(), hits[at])));
        Coverage { read: Lines { usable: units.values().sum(), left_out: 0 }, units, ..Coverage::default() }
    };
    let coverage = (0..variants.first().map_or(0, |(_, _, hits)| hits.len())).map(coverage).collect();
    let variants = variants.iter().map(|(name, units, hits)| ((*name).to_owned(), arm(*units, hits))).collect();
    Counts { variants, coverage, ..Counts::default() }
}

fn rate(hits: u64, count: u64) -> Sample {
    let mean = hits as f64 / count as f64;
    Sample { count, mean, variance: mean * (1.0 - mean) }
}
