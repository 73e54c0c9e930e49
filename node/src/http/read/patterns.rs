//! `patterns`: common patterns of log lines, and how often each occurs.

use axum::extract::State;
use axum::response::Response;
use logmesh_logql::{self as logql, Expr};
use serde_json::{Value, json};

use super::super::refusal::Refused;
use super::request::{HOUR, HttpRequest, ReadRequest, bad_request};
use crate::app::SharedApp;
use crate::query::PatternsQuery;

/// `/loki/api/v1/patterns`
pub(in super::super) async fn patterns(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let query = request.params.required("query")?.to_owned();
    if let Expr::Metric(_) = logql::parse(&query).map_err(bad_request)? {
        return Err(Refused::bad_request("parameter query: must be a log query, not a metric query"));
    }
    let range = request.range(HOUR)?;
    let step = request.step(&range)?;
    let found = app.queries.patterns(&request.scope, PatternsQuery { range, step, query }).await?;
    let patterns: Vec<Value> = found
        .result
        .into_iter()
        .take(PATTERNS_LIMIT)
        .map(|one| json!({ "pattern": one.pattern, "samples": one.samples }))
        .collect();
    request.answer(&json!(patterns).to_string(), &found.completeness)
}

/// Maximum patterns in an answer. Less frequent patterns are left out. A guess; no user interface shows this many.
const PATTERNS_LIMIT: usize = 1_000;
