//! `search`: a log query that sends its lines while it runs, so that the first ones need not wait for the whole range.

use std::time::Instant;

use axum::extract::State;
use axum::response::Response;
use logmesh_logql::{Expr, QueryParams};
use logmesh_query::{Evaluation, Slice};

use super::super::held::held_bytes;
use super::super::refusal::Refused;
use super::queries::{data_json, limited};
use super::request::{HOUR, HttpRequest, ReadRequest};
use super::slices::{line, respond};
use super::stats::QueryStats;
use crate::app::SharedApp;

/// `/logmesh/v1/search`
pub(in super::super) async fn search(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let begun = Instant::now();
    let request = ReadRequest::read(&app, request).await?;
    let range = request.range(HOUR)?;
    let expr = Expr::Log(request.log_query()?);
    if request.interval()?.is_some() {
        return Err(Refused::bad_request("parameter interval: only /loki/api/v1/query_range supports it"));
    }
    let params = limited(&request, &expr, QueryParams::range(range.start, range.end, request.step(&range)?))?;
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
    respond(&request, app.queries.evaluate_in_slices(request.scope.clone(), expr, params), print).await
}
