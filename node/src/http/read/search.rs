//! `search`: a log query that sends its lines while it runs, so that the first ones need not wait for the whole range.

use std::time::Instant;

use axum::extract::State;
use axum::response::Response;
use logmesh_logql::Expr;
use logmesh_query::{Evaluation, Slice};

use super::super::held::held_bytes;
use super::super::refusal::Refused;
use super::queries::{data_json, limited, read_instant, read_range};
use super::request::{HttpRequest, ReadRequest};
use super::slices::{line, respond};
use super::stats::QueryStats;
use crate::app::SharedApp;

/// `/logmesh/v1/search`
pub(in super::super) async fn search(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let begun = Instant::now();
    let request = ReadRequest::read(&app, request).await?;
    let (expr, params) = if request.params.flag("instant")? { read_instant(&request)? } else { read_range(&request)? };
    let is_metric = matches!(expr, Expr::Metric(_));
    if is_metric && !request.params.flag("interim")? {
        return Err(Refused::bad_request("parameter query: must be a log query, not a metric query"));
    }
    if !is_metric && params.step.is_none() {
        return Err(Refused::bad_request("parameter instant: needs a metric query"));
    }
    if params.interval.is_some() {
        return Err(Refused::bad_request("parameter interval: only /loki/api/v1/query_range supports it"));
    }
    let params = limited(&request, &expr, params)?;
    let (encoding, metrics) = (request.encoding(), app.metrics.clone());
    let print = move |slice: Slice<'_, Evaluation>| {
        let stats = QueryStats { begun, cost: slice.progress.cost.clone(), returned: slice.query.returned() };
        let line = line(&data_json(&slice.result, encoding, &stats), "", slice.progress);
        if slice.progress.is_done {
            metrics.latencies.on_query(begun.elapsed());
        }
        // The line counts towards the memory of queries until the client has read it.
        let memory = slice.admitted.map(|admitted| admitted.into_memory(line.len()));
        held_bytes(line.into(), memory)
    };
    let slices = app.queries.evaluate_in_slices(request.scope.clone(), expr, params);
    respond(&request, if is_metric { slices.undivided() } else { slices }, print).await
}
