//! `query` and `query_range`: LogQL queries.

use std::time::Instant;

use axum::extract::State;
use axum::response::Response;
use logmesh_logql::{self as logql, Direction, Encoding, Expr, QueryParams, QueryResult};

use super::super::held::hold;
use super::super::refusal::Refused;
use super::request::{HOUR, HttpRequest, ReadRequest, bad_request};
use super::stats::QueryStats;
use crate::app::{App, SharedApp};
use crate::clock::Clock;
use crate::limits::Limit;
use crate::query::{Evaluated, result_len};

/// `/loki/api/v1/query_range`
pub(in super::super) async fn query_range(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let begun = Instant::now();
    let request = ReadRequest::read(&app, request).await?;
    let range = request.range(HOUR)?;
    let step = request.step(&range)?;
    let params = QueryParams { interval: request.interval()?, ..QueryParams::range(range.start, range.end, step) };
    run_query(&app, &request, params, begun).await
}

/// `/loki/api/v1/query`
pub(in super::super) async fn query(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let begun = Instant::now();
    let request = ReadRequest::read(&app, request).await?;
    let time = request.params.timestamp("time")?.unwrap_or_else(Clock::timestamp);
    run_query(&app, &request, QueryParams::instant(time), begun).await
}

async fn run_query(app: &App, request: &ReadRequest, params: QueryParams, begun: Instant) -> Result<Response, Refused> {
    let expr = logql::parse(request.params.required("query")?).map_err(bad_request)?;
    let (params, encoding) = (limited(request, &expr, params)?, request.encoding());
    let print =
        move |result, cost| data_json(&result, encoding, &QueryStats { begun, cost, returned: result_len(&result) });
    let Evaluated { result: data, completeness, admitted } =
        app.queries.evaluate_with(&request.scope, &expr, &params, print).await?;
    let response = request.answer(&data, &completeness)?;
    // While a slow client reads the answer, it counts for the memory and for its tenants, but not for the node.
    Ok(hold(response, admitted.map(|admitted| admitted.into_memory(data.len()))))
}

/// Returns the field `data` of an answer.
pub(super) fn data_json(result: &QueryResult, encoding: Encoding, stats: &QueryStats) -> String {
    let mut data = String::from("{");
    result.write_fields(&mut data, encoding);
    data + &format!(",\"stats\":{}}}", stats.to_json())
}

/// Adds the parameters that `query`, `query_range` and `search` have in common. Refuses a `limit` above `query.entries_max`.
pub(super) fn limited(request: &ReadRequest, expr: &Expr, params: QueryParams) -> Result<QueryParams, Refused> {
    let limit = request.limit(params.limit.min(request.readers.count_max(Limit::Entries)))?;
    // Clients send `limit` with metric queries, too, where it has no effect.
    if matches!(expr, Expr::Log(_)) {
        request.readers.check_entries("limit", limit)?;
    }
    let direction = match request.params.first("direction").map(str::to_ascii_lowercase).as_deref() {
        None | Some("backward") => Direction::Backward,
        Some("forward") => Direction::Forward,
        Some(other) => {
            let shown: String = other.chars().take(100).collect();
            let message = format!("parameter direction: {shown:?} is neither forward nor backward");
            return Err(Refused::bad_request(message));
        }
    };
    Ok(QueryParams { limit, direction, ..params })
}
