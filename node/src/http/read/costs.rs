//! `costs`: the amount of logs by service, host, level and pattern, and the time until the disks are full.

use axum::extract::State;
use axum::response::Response;
use logmesh_analysis::words::all_streams;
use logmesh_query::CostsQuery;
use serde_json::json;

use super::super::refusal::Refused;
use super::request::{HOUR, HttpRequest, ReadRequest};
use crate::app::SharedApp;

/// `/logmesh/v1/costs`
pub(in super::super) async fn costs(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let log = if request.params.first("query").is_some() { request.log_query()? } else { all_streams() };
    if !log.stages.is_empty() {
        return Err(Refused::bad_request("parameter query: must be a selector without stages, such as {env=\"prod\"}"));
    }
    let (rows, patterns) = (request.limit(ROWS)?, request.params.number("patterns")?.unwrap_or(ROWS));
    if patterns > PATTERNS_MAX {
        return Err(Refused::bad_request(format!("parameter patterns: must be at most {PATTERNS_MAX}")));
    }
    let range = request.range(24 * HOUR)?;
    let query = CostsQuery { selector: log.selector, range, rows_max: rows as usize, patterns_max: patterns as usize };
    let (mut costs, completeness) = app.queries.costs(&request.scope, &query).await?;
    request.readers.check_listed(costs.services.rows.len().max(costs.hosts.rows.len()))?;
    if request.caller.grant().covers_all() {
        costs.disks = app.disks().await;
    }
    request.answer_bare(json!(costs), &completeness)
}

/// Default number of rows in each list.
const ROWS: u32 = 10;
/// Maximum patterns in an answer. Each needs two queries.
const PATTERNS_MAX: u32 = 50;
