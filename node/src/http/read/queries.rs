//! `query` and `query_range`: LogQL queries.

use std::time::Instant;

use axum::extract::State;
use axum::response::Response;
use logmesh_logql::{self as logql, Direction, Encoding, Expr, QueryParams, QueryResult};
use logmesh_query::{Evaluated, Largest, result_len};
use logmesh_runtime::clock::Clock;
use logmesh_runtime::limits::Limit;

use super::super::held::hold;
use super::super::refusal::Refused;
use super::request::{HOUR, HttpRequest, ReadRequest, bad_request};
use super::stats::QueryStats;
use super::steps::points_of;
use crate::app::{App, SharedApp};

/// `/loki/api/v1/query_range`
pub(in super::super) async fn query_range(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let begun = Instant::now();
    let request = ReadRequest::read(&app, request).await?;
    let (expr, params) = read_range(&request)?;
    run_query(&app, &request, &expr, params, begun).await
}

/// Returns the query and the parameters of `query_range`.
pub(super) fn read_range(request: &ReadRequest) -> Result<(Expr, QueryParams), Refused> {
    let range = request.range(HOUR)?;
    let step = request.step(&range)?;
    let expr = parse(request)?;
    let range = if matches!(expr, Expr::Metric(_)) { points_of(request, range, step)? } else { range };
    Ok((expr, QueryParams { interval: request.interval()?, ..QueryParams::range(range.start, range.end, step) }))
}

/// `/loki/api/v1/query`
pub(in super::super) async fn query(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let begun = Instant::now();
    let request = ReadRequest::read(&app, request).await?;
    let (expr, params) = read_instant(&request)?;
    run_query(&app, &request, &expr, params, begun).await
}

/// Returns the query and the parameters of `query`.
pub(super) fn read_instant(request: &ReadRequest) -> Result<(Expr, QueryParams), Refused> {
    let time = request.params.timestamp("time")?.unwrap_or_else(Clock::timestamp);
    Ok((parse(request)?, QueryParams::instant(time)))
}

fn parse(request: &ReadRequest) -> Result<Expr, Refused> {
    logql::parse_request(request.params.required("query")?).map_err(bad_request)
}

async fn run_query(
    app: &App,
    request: &ReadRequest,
    expr: &Expr,
    params: QueryParams,
    begun: Instant,
) -> Result<Response, Refused> {
    let (params, encoding) = (limited(request, expr, params)?, request.encoding());
    let print =
        move |result, cost| data_json(&result, encoding, &QueryStats { begun, cost, returned: result_len(&result) });
    let (response, data, admitted) = if request.accepts_fewer_series() && matches!(expr, Expr::Metric(_)) {
        let Evaluated { result: Largest { result, cost, is_partial }, completeness, admitted } =
            app.queries.evaluate_largest(&request.scope, expr, &params).await?;
        let data = app.queries.run_blocking(move || print(result, cost)).await?;
        let answer = if is_partial { ReadRequest::answer_fewer_series } else { ReadRequest::answer };
        (answer(request, &data, &completeness)?, data, admitted)
    } else {
        let Evaluated { result: data, completeness, admitted } =
            app.queries.evaluate_with(&request.scope, expr, &params, print).await?;
        (request.answer(&data, &completeness)?, data, admitted)
    };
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
    // Paging cannot divide the entries of one nanosecond. The limit for the bytes of an answer still applies to them.
    if matches!(expr, Expr::Log(_)) && params.end.as_nanos().abs_diff(params.start.as_nanos()) != 1 {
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
