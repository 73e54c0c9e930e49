//! Comparisons from rows to reports.

mod drift;
mod names;
mod scales;
mod units;

use std::sync::Arc;

use logmesh_base::record::Labels;
use logmesh_base::rows::{Rows, StreamRows};
use logmesh_base::time::Timestamp;
use logmesh_template::Interrupt;
use proptest::prelude::*;
use twox_hash::XxHash3_64;

use super::sample::SAMPLE_LINES_MAX;
use super::*;

/// A time and a line. The selection has the times from [`SELECTED`] on.
type Record = (i64, String);
const SELECTED: i64 = 1_000_000;
const ALL: &str = r#"{app="shop"}"#;

struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = XxHash3_64::oneshot(&self.0.to_le_bytes());
        self.0 % bound
    }

    /// Returns a number that is usually small.
    fn skewed(&mut self, bound: u64) -> u64 {
        let bound = self.below(bound) + 1;
        self.below(bound)
    }
}

/// Generates a selection and a baseline of these sizes. `line` learns whether it generates a line of the selection.
fn records(seed: u64, sizes: [i64; 2], mut line: impl FnMut(&mut Random, bool) -> String) -> Vec<Record> {
    let mut random = Random(seed);
    let times = (0..sizes[1]).chain(SELECTED..SELECTED + sizes[0]);
    times.map(|time| (time, line(&mut random, time >= SELECTED))).collect()
}

fn request(random: &mut Random) -> String {
    let (route, user, took, rare) = (random.skewed(8), random.skewed(60), random.skewed(900), random.below(50) == 0);
    format!("msg=served route=/{route} user=u{user} took={took}ms retry={rare} trace=t{}", random.below(u64::MAX))
}

fn sample(comparison: &Comparison, records: &[Record]) -> Samples {
    let (mut runner, _) = SampleRunner::new(comparison, &Interrupt::default()).unwrap();
    let labels = Arc::new(Labels::new([("app".to_owned(), "shop".to_owned())]));
    for (time, line) in records {
        let rows = Rows {
            streams: vec![StreamRows { labels: labels.clone(), rows: 0..1 }],
            timestamps: vec![Timestamp::from_nanos(*time)],
            lines: line.clone().into(),
            line_ends: vec![line.len() as u32],
            ..Rows::default()
        };
        runner.add_rows(&rows, comparison.range()).unwrap();
    }
    runner.finish()
}

/// Scans the records of each node as a coordinator would. The baseline's range includes that of the selection.
fn merged(query: &str, nodes: &[Vec<Record>]) -> Samples {
    let range = |start| TimeRange { start: Timestamp::from_nanos(start), end: Timestamp::from_nanos(2 * SELECTED) };
    let sets = [SELECTED, 0].map(|start| LineSet { query: query.to_owned(), range: range(start) });
    let mut comparison = Comparison { sets, limit: SampleLimit::first(nodes.len()) };
    loop {
        let samples = Samples::merge(nodes.iter().map(|records| sample(&comparison, records)));
        let Some(limit) = samples.next_limit() else { return samples };
        comparison.limit = limit;
    }
}

fn report(query: &str, records: Vec<Record>) -> Report {
    Report::new(&merged(query, &[records]), THRESHOLD, &Choice::default())
}

fn describe(finding: &Finding) -> String {
    let measure = match &finding.measure {
        Measure::Value { value } => format!("={value}"),
        Measure::Presence => String::new(),
        Measure::Outside { .. } | Measure::Numeric | Measure::Unknown => unreachable!("only drift has these"),
        Measure::Numbers { percentile, unit } => format!(":p{percentile}:{unit:?}"),
    };
    let sign = if finding.selection > finding.baseline { '+' } else { '-' };
    finding.with.iter().fold(format!("{sign}{}{measure}", finding.field), |text, with| text + " " + &describe(with))
}

#[track_caller]
fn check(stages: &str, line: impl FnMut(&mut Random, bool) -> String, expected: &[&str]) {
    let report = report(&format!("{ALL} {stages}"), records(1, [1_000, 1_500], line));
    assert_eq!(report.findings.iter().map(describe).collect::<Vec<_>>(), expected);
}

#[test]
fn a_flood_of_one_error_is_one_finding() {
    let line = |random: &mut Random, is_selected| match is_selected && random.below(2) == 0 {
        true => r#"{"msg":"no connection","db":{"pool":"ledger"}}"#.to_owned(),
        false => request(random),
    };
    check("", line, &["+msg=no connection +db_pool=ledger"]);
    check(r#"!= "ledger""#, line, &[]);
    check("| json | keep db_pool", line, &["+db_pool=ledger"]);
}

#[test]
fn values_and_fields_that_disappear_are_found() {
    check("", |random, is_selected| format!("host=h{}", random.below(8 - u64::from(is_selected))), &["-host=h7"]);
    let line = |random: &mut Random, is_selected| match is_selected && random.below(4) == 0 {
        true => r#"{"age":null}"#.to_owned(),
        false => format!(r#"{{"age":{}}}"#, random.below(90)),
    };
    check("", line, &["-age"]);
}

#[test]
fn numbers_are_compared_by_distribution() {
    let shifted = |random: &mut Random, is_selected| 100 + random.below(100) + 30 * u64::from(is_selected);
    check("", |random, is_selected| format!("score=0.{}", shifted(random, is_selected)), &["+score:p50:None"]);
    check("", |random, is_selected| format!("size={}KB", shifted(random, !is_selected)), &["-size:p50:Bytes"]);
    let outliers = |random: &mut Random, is_selected| match is_selected && random.below(15) == 0 {
        true => format!("took=2.{}s", random.below(1_000)),
        false => format!("took={}ms", 10 + random.below(50)),
    };
    check("", outliers, &["+took:p99:Seconds"]);
}

#[test]
fn one_value_among_very_many_is_found() {
    let user = |random: &mut Random, is_selected| match is_selected && random.below(10) == 0 {
        true => "user_id=42".to_owned(),
        false => format!("user_id={}", random.below(1 << 40)),
    };
    check("", user, &["+user_id=42"]);
}

#[test]
fn clocks_and_counters_are_no_findings() {
    let mut order = 0;
    let line = |_: &mut Random, _| {
        order += 1;
        format!("time=12:{} order={order}", order / 300)
    };
    check("", line, &[]);
}

#[test]
fn a_finding_needs_both_size_and_significance() {
    let verdict = |lines, percent: [u64; 2], threshold| {
        let mut at = 0;
        let records = records(0, [lines; 2], |_, is_selected| {
            at += 37;
            format!("hit={}", at % 100 < percent[usize::from(is_selected)])
        });
        Report::new(&merged(ALL, &[records]), threshold, &Choice::default()).verdict
    };
    assert_eq!(verdict(1_000, [44, 56], THRESHOLD), Verdict::Alike);
    assert_eq!(verdict(1_000, [44, 56], 0.01), Verdict::Different);
    assert_eq!(verdict(20, [30, 70], THRESHOLD), Verdict::Alike);
    assert_eq!(verdict(100, [30, 70], THRESHOLD), Verdict::Different);
    assert_eq!(verdict(9, [0, 100], THRESHOLD), Verdict::TooFewLines);
}

#[test]
fn equal_populations_differ_in_at_most_one_of_a_hundred_comparisons() {
    for sizes in [[10, 10], [30, 30], [10, 400], [200, 200]] {
        let reports = (0..300).map(|seed| report(ALL, records(seed, sizes, |random, _| request(random))));
        let alarms = reports.filter(|report| report.verdict != Verdict::Alike).count();
        println!("{sizes:?} lines: {alarms} false alarms in 300 comparisons");
        assert!(alarms <= 3, "{sizes:?}: {alarms}");
    }
}

#[test]
fn large_sets_are_counted_exactly_and_sampled() {
    let report = report(ALL, records(0, [50, 3_000], |_, _| "the same line".to_owned()));
    assert_eq!(report.selection, SetSize { lines: 50, examined: 50 });
    assert_eq!(report.baseline, SetSize { lines: 3_000, examined: SAMPLE_LINES_MAX as u64 });
}

#[test]
fn a_line_that_two_nodes_have_is_examined_once() {
    let records = records(0, [50, 50], |random, _| request(random));
    let twice = merged(ALL, &[records.clone(), records.clone()]);
    assert_eq!(Report::new(&twice, THRESHOLD, &Choice::default()), report(ALL, records));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn results_do_not_depend_on_how_lines_are_spread(
        seed: u64,
        sizes in [0..2_500i64, 0..2_500i64],
        nodes in 1..20usize,
        used in 1..20u64,
    ) {
        let records = records(seed, sizes, |random, is_selected| {
            let padding = "x".repeat(random.skewed(600) as usize);
            format!("{} a={padding} b={padding} bad={}", request(random), is_selected && random.below(5) == 0)
        });
        let (mut random, mut spread) = (Random(!seed), vec![Vec::new(); nodes]);
        for record in &records {
            let node = &mut spread[random.skewed(used) as usize % nodes];
            node.insert(random.below(node.len() as u64 + 1) as usize, record.clone());
        }
        let (spread, together) = (merged(ALL, &spread), merged(ALL, &[records]));
        prop_assert_eq!(Report::new(&spread, THRESHOLD, &Choice::default()), Report::new(&together, THRESHOLD, &Choice::default()));
        prop_assert!(spread == together);
    }
}
