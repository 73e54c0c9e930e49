//! `patterns`: common patterns of log lines, and how often each occurs.

use axum::extract::State;
use axum::response::Response;
use logmesh_analysis::miner::Pattern;
use logmesh_logql::{self as logql, Expr};
use logmesh_query::PatternsQuery;
use serde_json::{Value, json};

use super::super::refusal::Refused;
use super::client::Client;
use super::request::{HOUR, HttpRequest, ReadRequest, bad_request};
use crate::app::SharedApp;

/// `/loki/api/v1/patterns`
pub(in super::super) async fn patterns(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let query = request.params.required("query")?.to_owned();
    if let Expr::Metric(_) = logql::parse_request(&query).map_err(bad_request)? {
        return Err(Refused::bad_request("parameter query: must be a log query, not a metric query"));
    }
    let range = request.range(HOUR)?;
    let step = request.step(&range)?;
    let found = app.queries.patterns(&request.scope, PatternsQuery { range, step, query }).await?;
    let patterns = found.result.iter().take(PATTERNS_LIMIT);
    let patterns: Vec<Value> = patterns.flat_map(|pattern| to_json(pattern, request.client)).collect();
    request.answer(&json!(patterns).to_string(), &found.completeness)
}

/// Returns the items of the answer for a pattern. Grafana gets one for each level, which it joins and can filter by. Other
/// clients get one, with the most frequent level.
fn to_json(pattern: &Pattern, client: Client) -> Vec<Value> {
    let item = |text: &str, level: &str, samples| json!({ "pattern": text, "level": level, "samples": samples });
    let levels = pattern.levels.iter();
    if client.is_grafana() {
        // Grafana uses the text as a filter.
        let text = pattern.for_filter();
        levels.map(|(level, samples)| item(&text, level, samples)).collect()
    } else {
        levels.take(1).map(|(level, _)| item(&pattern.pattern, level, &pattern.samples)).collect()
    }
}

/// Maximum patterns in an answer. Less frequent patterns are left out. A guess; no user interface shows this many.
const PATTERNS_LIMIT: usize = 1_000;
