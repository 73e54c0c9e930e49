//! Runs the test cases of the query engine over HTTP. The records are pushed to a single node and to a mesh of three
//! nodes. Both must give the same answers as the engine alone. The cases are those of the engine's own tests; only the
//! module `check` is replaced.
//!
//! Cases with some options cannot run over HTTP: `series` is a setting of the node, and a node refuses requests with
//! `limit 0`, `step 0s` or an end before the start. [`check::UNASKED_MAX`] limits the number of these cases.

use logmesh_tests as harness;

mod check;
#[path = "../../node/search/logql/tests/cases/corpus.rs"]
mod corpus;
/// The engine's test code, which reads the cases and computes the expected answers.
#[allow(dead_code, reason = "some parts are used only by the engine's own tests")]
#[path = "../../node/search/logql/tests/cases/check.rs"]
mod engine;
#[path = "../../node/search/logql/tests/cases/logs.rs"]
mod logs;
#[path = "../../node/search/logql/tests/cases/metric.rs"]
mod metric;
#[path = "../../node/search/logql/tests/cases/metrics.rs"]
mod metrics;
#[path = "../../node/search/logql/tests/cases/parsers.rs"]
mod parsers;
#[path = "../../node/search/logql/tests/cases/refused.rs"]
mod refused;
#[path = "../../node/search/logql/tests/cases/rules.rs"]
mod rules;
#[path = "../../node/search/logql/tests/cases/shapes.rs"]
mod shapes;

#[test]
fn nodes_answer_like_the_query_engine() {
    let mut failures = String::new();
    for suite in corpus::suites() {
        let cases: Vec<check::Case<'_>> =
            suite.cases.iter().map(|case| (case.query.as_str(), case.ask, case.want.as_str())).collect();
        let failed = check::failures(&suite.records, &cases);
        if !failed.is_empty() {
            failures += &format!("\n{}:{failed}", suite.name);
        }
    }
    assert!(failures.is_empty(), "{failures}");
}
