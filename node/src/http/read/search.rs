//! `search`: a log query that sends its lines while it runs, so that the first ones need not wait for the whole range.

use std::time::Instant;

use axum::body::Bytes;
use axum::extract::State;
use axum::response::Response;
use logmesh_logql::{self as logql, Expr, QueryParams};

use super::super::held::held_bytes;
use super::super::missing;
use super::super::refusal::Refused;
use super::queries::{data_json, limited, merge};
use super::request::{HOUR, HttpRequest, ReadRequest, bad_request};
use super::slices::{Sliced, Slices, nanos, respond};
use super::stats::QueryStats;
use crate::app::SharedApp;
use crate::limits::Limit;
use crate::query::{ScanResults, Work};

/// `/logmesh/v1/search`
pub(in super::super) async fn search(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let stats = QueryStats::start();
    let request = ReadRequest::read(&app, request).await?;
    let range = request.range(HOUR)?;
    let expr = Expr::Log(request.log_query()?);
    if request.params.duration("interval")?.is_some_and(|interval| !interval.is_zero()) {
        return Err(Refused::bad_request("parameter interval: only /loki/api/v1/query_range supports it"));
    }
    let params = limited(&request, &expr, QueryParams::range(range.start, range.end, request.step(&range)?))?;
    // Several slices can scan the same block, and could exceed a limit that `query_range` would stay within.
    let is_limited = request.readers.max(Limit::ScannedBytes) < u64::MAX;
    let slices = Slices::new(range, params.direction, if is_limited { nanos(range).max(1) } else { 1 });
    respond(app.clone(), Search { app, request, expr, params, slices, stats }).await
}

/// A running search.
struct Search {
    app: SharedApp,
    request: ReadRequest,
    expr: Expr,
    /// The parameters of the request, with `limit` reduced by the entries sent so far.
    params: QueryParams,
    slices: Slices,
    stats: QueryStats,
}

impl Sliced for Search {
    async fn next_line(mut self) -> Result<(Bytes, Option<Self>), Refused> {
        let (app, slice, begun) = (self.app.clone(), self.slices.next(), Instant::now());
        let params = QueryParams { start: slice.start, end: slice.end, ..self.params.clone() };
        let plan = logql::plan(&self.expr, &params).map_err(bad_request)?;
        let part = plan.part().expect("a log query reads records").clone();
        let results = app.scan_mesh(&self.request.scope, Work::Part(part)).await?;
        self.slices.advance(&self.request, &results, begun.elapsed())?;
        self.stats.scanned(&self.request.scope, &results);
        app.run_blocking(move || self.finish_slice(&plan, results)).await?
    }
}

impl Search {
    /// Returns the line with the entries of a slice, and the search unless it is finished.
    fn finish_slice(mut self, plan: &logql::Plan, results: ScanResults) -> Result<(Bytes, Option<Self>), Refused> {
        let result = merge(plan, results.outcomes, None).map_err(bad_request)?;
        self.params.limit -= self.stats.returned(&result);
        let data = data_json(&result, self.request.encoding(), &self.stats);
        let (is_done, completeness) = (self.slices.is_done() || self.params.limit == 0, &self.slices.completeness);
        let (complete, missing) = (completeness.complete, missing::fields_text(completeness));
        let progress = if is_done { 1.0 } else { self.slices.progress() };
        let line = format!(
            "{{\"data\":{data},\"progress\":{progress},\"done\":{is_done},\"complete\":{complete}{missing}}}\n"
        );
        if is_done {
            self.app.metrics.latencies.on_query(self.stats.elapsed());
            self.app.metrics.queries_incomplete.inc_by(u64::from(!complete));
        }
        // The line counts towards the memory of queries until the client has read it.
        let memory = results.admitted.map(|admitted| admitted.into_memory(line.len()));
        Ok((held_bytes(line.into(), memory), (!is_done).then_some(self)))
    }
}
