//! `counts/{kind}`: counts of levels, field values and percentiles, as a result that grows while the query runs.
//!
//! Each slice of the time range is an ordinary metric query, newest first. Its line of JSON has the whole result so far.

mod tally;

use std::time::Instant;

use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::response::Response;
use logmesh_logql::{self as logql, Direction, EvalError, LogExpr};
use serde_json::json;

use self::tally::{Tally, in_terms_of_counts};
use super::super::missing;
use super::super::refusal::Refused;
use super::repeated::repeated;
use super::request::{HOUR, HttpRequest, ReadRequest, bad_request};
use super::slices::{Sliced, Slices, nanos, respond};
use crate::app::SharedApp;
use crate::query::Work;

/// `/logmesh/v1/counts/{kind}`
pub(in super::super) async fn counts(
    State(app): State<SharedApp>,
    Path(kind): Path<String>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let range = request.range(HOUR)?;
    if range.start == range.end {
        return Err(Refused::bad_request("the time range is empty"));
    }
    let (tally, log) = (Tally::read(&kind, &request, range)?, request.log_query()?);
    let slices = Slices::new(range, Direction::Backward, tally.step_nanos());
    respond(app.clone(), Count { app, request, log, tally, slices }).await
}

/// A running count.
struct Count {
    app: SharedApp,
    request: ReadRequest,
    log: LogExpr,
    tally: Tally,
    slices: Slices,
}

impl Sliced for Count {
    async fn next_line(self) -> Result<(Bytes, Option<Self>), Refused> {
        let count = self.add_slice().await?;
        let (slices, is_done) = (&count.slices, count.slices.is_done());
        if is_done && !slices.completeness.complete {
            count.app.metrics.queries_incomplete.inc();
        }
        let mut line = json!({
            "data": count.tally.to_json(),
            "progress": slices.progress(),
            "counted_from": slices.next().end.as_nanos().to_string(),
            "bytes": if count.request.scope.shows_cost() { slices.bytes } else { 0 },
            "done": is_done,
            "complete": slices.completeness.complete,
        });
        missing::fields(&slices.completeness).into_iter().for_each(|(name, value)| line[name] = value);
        Ok((format!("{line}\n").into(), (!is_done).then_some(count)))
    }
}

impl Count {
    async fn add_slice(mut self) -> Result<Self, Refused> {
        let (app, slice, begun) = (self.app.clone(), self.slices.next(), Instant::now());
        let plan = self.tally.plan(&self.log, slice)?;
        let part = plan.part().expect("a range aggregation reads records");
        let scope = &self.request.scope;
        let repeated = if self.tally.counts_lines() { repeated(&app, scope, part).await } else { None };
        let results = match app.scan_mesh(scope, Work::Part(part.clone())).await {
            Err(error) if error == bad_request(EvalError::ValuesMax(logql::VALUES_MAX)) && nanos(slice) > 1 => {
                self.slices.shorten();
                return Ok(self);
            }
            results => results.map_err(in_terms_of_counts)?,
        };
        self.slices.advance(&self.request, &results, begun.elapsed())?;
        app.run_blocking(move || self.tally.add(&plan, results.outcomes, repeated.as_ref()).map(|()| self)).await?
    }
}
