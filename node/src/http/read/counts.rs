//! `counts/{kind}`: counts of levels, field values and percentiles, as a result that grows while the query runs.
//!
//! The time range is read in slices, newest first. Each slice is an ordinary metric query, and is followed by one line
//! of JSON with the whole result so far. The body of the response drives the work, so a disconnect cancels it.

mod tally;

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use logmesh_logql::{self as logql, EvalError, LogExpr};
use logmesh_protocol::query::Completeness;
use logmesh_protocol::time::TimeRange;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use self::tally::{Tally, in_terms_of_counts};
use super::super::refusal::Refused;
use super::super::{SharedApp, missing};
use super::repeated::repeated;
use super::request::{HOUR, HttpRequest, ReadRequest, bad_request};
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
    let count = Count {
        tally: Tally::read(&kind, &request, range)?,
        log: request.log_query()?,
        range,
        left_nanos: nanos(range),
        slice_nanos: nanos(range).div_ceil(FIRST_SLICE_DIVISOR),
        bytes: 0,
        completeness: Completeness::default(),
        deadline: Instant::now() + app.config.query.timeout,
        app,
        request,
    };
    count.app.metrics.queries.inc();
    // An error in the first slice still gets an HTTP status.
    let (first, count) = count.next_frame().await?;
    let others = stream::unfold(count, |count| async {
        Some(count?.next_frame().await.unwrap_or_else(|error| (json!({ "error": error.to_string() }), None)))
    });
    let lines = stream::iter([first]).chain(others).map(|frame| Ok::<_, Infallible>(format!("{frame}\n")));
    // The second header keeps nginx from holding lines back.
    let headers = [("content-type", "application/x-ndjson"), ("x-accel-buffering", "no")];
    Ok((headers, Body::from_stream(lines)).into_response())
}

/// A running count.
struct Count {
    app: SharedApp,
    request: ReadRequest,
    log: LogExpr,
    tally: Tally,
    range: TimeRange,
    /// The length of the part of the range that is not counted yet.
    left_nanos: u64,
    /// The length of the next slice.
    slice_nanos: u64,
    bytes: u64,
    completeness: Completeness,
    deadline: Instant,
}

impl Count {
    /// Counts the next slice. Returns the result so far, and the count unless it is finished.
    async fn next_frame(self) -> Result<(Value, Option<Self>), Refused> {
        let too_long = self.app.took_too_long();
        let count = timeout_at(self.deadline, self.add_slice()).await.map_err(|_| too_long)??;
        count.request.require_complete(&count.completeness)?;
        let is_done = count.left_nanos == 0;
        if is_done && !count.completeness.complete {
            count.app.metrics.queries_incomplete.inc();
        }
        let mut frame = json!({
            "data": count.tally.to_json(),
            "progress": 1.0 - count.left_nanos as f64 / nanos(count.range) as f64,
            "counted_from": count.next_slice().end.as_nanos().to_string(),
            "bytes": if count.request.scope.shows_cost() { count.bytes } else { 0 },
            "done": is_done,
            "complete": count.completeness.complete,
        });
        missing::fields(&count.completeness).into_iter().for_each(|(name, value)| frame[name] = value);
        Ok((frame, (!is_done).then_some(count)))
    }

    async fn add_slice(mut self) -> Result<Self, Refused> {
        let (app, slice, begun) = (self.app.clone(), self.next_slice(), Instant::now());
        let plan = self.tally.plan(&self.log, slice)?;
        let part = plan.part().expect("a range aggregation reads records");
        let scope = &self.request.scope;
        let repeated = if self.tally.counts_lines() { repeated(&app, scope, part).await } else { None };
        let results = match app.scan_mesh(scope, Work::Part(part.clone())).await {
            Err(error) if error == bad_request(EvalError::ValuesMax(logql::VALUES_MAX)) && nanos(slice) > 1 => {
                return Ok(Self { slice_nanos: nanos(slice).div_ceil(8), ..self });
            }
            results => results.map_err(in_terms_of_counts)?,
        };
        missing::combine(&mut self.completeness, results.completeness);
        self.bytes += results.bytes;
        self.request.readers.check_scanned(self.bytes)?;
        self.left_nanos -= nanos(slice);
        self.slice_nanos = self.slice_nanos.max(nanos(slice).saturating_mul(growth(begun.elapsed())));
        app.run_blocking(move || self.tally.add(&plan, results.outcomes, repeated.as_ref()).map(|()| self)).await?
    }

    /// Returns the next slice: either whole steps, or the shorter step at the end of the range.
    fn next_slice(&self) -> TimeRange {
        let step = self.tally.step_nanos();
        let length = match self.left_nanos % step {
            0 => self.slice_nanos.min(self.left_nanos).next_multiple_of(step),
            rest => rest,
        };
        let at = |nanos| self.range.start.saturating_add(Duration::from_nanos(nanos));
        TimeRange { start: at(self.left_nanos - length), end: at(self.left_nanos) }
    }
}

/// Returns how many times longer the next slice is. Each slice has a fixed cost, but results should keep arriving.
fn growth(took: Duration) -> u64 {
    match took.as_millis() {
        ..100 => 4,
        100..500 => 2,
        500.. => 1,
    }
}

fn nanos(range: TimeRange) -> u64 {
    range.end.as_nanos().abs_diff(range.start.as_nanos())
}

/// The range is this many times longer than its first slice. A fast query then needs four slices.
const FIRST_SLICE_DIVISOR: u64 = 64;
