//! Queries with their records and expected results. Every case runs twice: over all records at once, and over records
//! in small blocks on three nodes whose partial results are serialized. Both must give the same result.

#![expect(clippy::unwrap_used, reason = "an invalid test case must fail")]

#[path = "cases/check.rs"]
mod check;
#[path = "cases/corpus.rs"]
mod corpus;
#[path = "cases/logs.rs"]
mod logs;
#[path = "cases/metric.rs"]
mod metric;
#[path = "cases/metrics.rs"]
mod metrics;
#[path = "cases/parsers.rs"]
mod parsers;
#[path = "cases/refused.rs"]
mod refused;
#[path = "cases/rules.rs"]
mod rules;
#[path = "cases/shapes.rs"]
mod shapes;

#[test]
fn all_cases_of_the_corpus_pass() {
    let suites = corpus::suites();
    let mut failures = String::new();
    for suite in &suites {
        let cases: Vec<check::Case<'_>> =
            suite.cases.iter().map(|case| (case.query.as_str(), case.ask, case.want.as_str())).collect();
        let failed = check::failures(&suite.records, &cases);
        if !failed.is_empty() {
            failures += &format!("\n{}:{failed}", suite.name);
        }
    }
    let count: usize = suites.iter().map(|suite| suite.cases.len()).sum();
    assert!(failures.is_empty(), "{failures}");
    assert!(count >= 350, "there are only {count} cases");
}
