//! `query` and `query_range`: LogQL queries.

use axum::extract::State;
use axum::response::Response;
use logmesh_logql::{self as logql, Direction, Encoding, Expr, Merge, Plan, QueryParams, QueryResult, Stream};
use logmesh_protocol::query::Completeness;
use logmesh_protocol::rows::Rows;

use super::super::held::hold;
use super::super::refusal::Refused;
use super::repeated::repeated;
use super::request::{HOUR, HttpRequest, ReadRequest, bad_request};
use super::stats::QueryStats;
use crate::app::{App, SharedApp};
use crate::clock::Clock;
use crate::limits::Limit;
use crate::query::{Outcome, ScanResults, Scope, Work};

/// `/loki/api/v1/query_range`
pub(in super::super) async fn query_range(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let stats = QueryStats::start();
    let request = ReadRequest::read(&app, request).await?;
    let range = request.range(HOUR)?;
    let step = request.step(&range)?;
    let interval = request.params.duration("interval")?.filter(|interval| !interval.is_zero());
    let params = QueryParams { interval, ..QueryParams::range(range.start, range.end, step) };
    run_query(&app, &request, params, stats).await
}

/// `/loki/api/v1/query`
pub(in super::super) async fn query(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let stats = QueryStats::start();
    let request = ReadRequest::read(&app, request).await?;
    let time = request.params.timestamp("time")?.unwrap_or_else(Clock::timestamp);
    run_query(&app, &request, QueryParams::instant(time), stats).await
}

async fn run_query(
    app: &App,
    request: &ReadRequest,
    params: QueryParams,
    mut stats: QueryStats,
) -> Result<Response, Refused> {
    let expr = logql::parse(request.params.required("query")?).map_err(bad_request)?;
    let range_nanos = params.end.as_nanos().saturating_sub(params.start.as_nanos());
    let plan: Plan = logql::plan(&expr, &limited(request, &expr, params)?).map_err(bad_request)?;
    if let Some(read) = plan.part().map(logql::Part::range) {
        let lookback = read.end.as_nanos().saturating_sub(read.start.as_nanos()).saturating_sub(range_nanos);
        request.readers.check_lookback(lookback, "a window of the query is longer than the maximum")?;
    }
    // Search for duplicates before running the query. In the opposite order, the search could find entries that arrived
    // after the query, and their number would be subtracted from a result that does not include them.
    let repeated = match plan.part() {
        Some(part) => repeated(app, &request.scope, part).await,
        None => None,
    };
    let results = match plan.part() {
        Some(part) => app.query_mesh(&request.scope, Work::Part(part.clone())).await?,
        None => ScanResults::default(),
    };
    stats.scanned(&request.scope, &results);
    let (completeness, admitted) = (results.completeness, results.admitted);
    let encoding = request.encoding();
    let data = app.run_blocking(move || {
        let result = merge(&plan, results.outcomes, repeated.as_ref())?;
        stats.returned(&result);
        Ok::<_, logql::EvalError>(data_json(&result, encoding, &stats))
    });
    let data = data.await?.map_err(|error| refusal(request, &error))?;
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

/// Returns the response for a failed evaluation. Names the limit if the tenant's maximum of series is the cause.
fn refusal(request: &ReadRequest, error: &logql::EvalError) -> Refused {
    if let logql::EvalError::SeriesMax(reached) = error
        && let Err(exceeded) = request.readers.check(Limit::Series, u64::from(*reached) + 1, error)
    {
        return exceeded.into();
    }
    bad_request(error)
}

/// Returns the lines of a log query.
pub(super) async fn read_streams(
    app: &App,
    scope: &Scope,
    expr: &Expr,
    params: &QueryParams,
) -> Result<(Vec<Stream>, Completeness), Refused> {
    let plan = logql::plan(expr, params).map_err(bad_request)?;
    let part = plan.part().expect("a log query reads records").clone();
    let results = app.query_mesh(scope, Work::Part(part)).await?;
    let result = app.run_blocking(move || merge(&plan, results.outcomes, None)).await?.map_err(bad_request)?;
    let QueryResult::Streams(streams) = result else { unreachable!("a log query returns streams") };
    Ok((streams, results.completeness))
}

/// Merges the results of all nodes, without the entries in `repeated`.
pub(super) fn merge(
    plan: &Plan,
    outcomes: Vec<Outcome>,
    repeated: Option<&Rows>,
) -> Result<QueryResult, logql::EvalError> {
    let mut merge = Merge::new(plan);
    for outcome in outcomes {
        if let Outcome::Partial(partial) = outcome {
            merge.add(partial)?;
        }
    }
    if let Some(repeated) = repeated {
        merge.subtract(repeated)?;
    }
    merge.finish()
}

/// Adds the parameters that `query`, `query_range` and `search` have in common. Refuses a `limit` above `query.entries_max`.
pub(super) fn limited(request: &ReadRequest, expr: &Expr, params: QueryParams) -> Result<QueryParams, Refused> {
    let [entries_max, series_max] = [Limit::Entries, Limit::Series].map(|limit| request.readers.count_max(limit));
    let limit = request.limit(params.limit.min(entries_max))?;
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
    Ok(QueryParams { limit, direction, series_max, ..params })
}
