//! Answers that arrive in parts: the time range is read in slices, and each slice is followed by one line of JSON.
//!
//! The body of the response drives the work, so a disconnect cancels it.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use logmesh_logql::Direction;
use logmesh_protocol::query::Completeness;
use logmesh_protocol::time::TimeRange;
use serde_json::json;
use tokio::time::{Instant, timeout_at};

use super::super::missing;
use super::super::refusal::Refused;
use super::request::ReadRequest;
use crate::app::SharedApp;
use crate::query::ScanResults;

/// The progress of a query through its time range.
pub(super) struct Slices {
    range: TimeRange,
    direction: Direction,
    /// All borders between slices are a multiple of this after the start of the range.
    step_nanos: u64,
    /// The length of the part of the range that is not read yet.
    left_nanos: u64,
    /// The length of the next slice.
    slice_nanos: u64,
    /// Bytes that all slices so far have scanned.
    pub(super) bytes: u64,
    /// The completeness of all slices so far.
    pub(super) completeness: Completeness,
}

impl Slices {
    pub(super) fn new(range: TimeRange, direction: Direction, step_nanos: u64) -> Self {
        let (left_nanos, slice_nanos) = (nanos(range), nanos(range).div_ceil(FIRST_SLICE_DIVISOR));
        Self { range, direction, step_nanos, left_nanos, slice_nanos, bytes: 0, completeness: Completeness::default() }
    }

    /// Returns the next slice: either whole steps, or the shorter step at the end of the range.
    pub(super) fn next(&self) -> TimeRange {
        let steps = self.slice_nanos.min(self.left_nanos).next_multiple_of(self.step_nanos);
        let (from, length) = match (self.direction, self.left_nanos % self.step_nanos) {
            (Direction::Forward, _) => (nanos(self.range) - self.left_nanos, steps.min(self.left_nanos)),
            (Direction::Backward, 0) => (self.left_nanos - steps, steps),
            (Direction::Backward, rest) => (self.left_nanos - rest, rest),
        };
        let at = |nanos| self.range.start.saturating_add(Duration::from_nanos(nanos));
        TimeRange { start: at(from), end: at(from + length) }
    }

    /// Makes the next slice shorter, because it has too much data.
    pub(super) fn shorten(&mut self) {
        self.slice_nanos = nanos(self.next()).div_ceil(8);
    }

    /// Moves past the next slice, whose scan has taken the time `took`. Fails if the request cannot be answered any more.
    pub(super) fn advance(&mut self, request: &ReadRequest, scan: &ScanResults, took: Duration) -> Result<(), Refused> {
        let length = nanos(self.next());
        self.left_nanos -= length;
        self.slice_nanos = self.slice_nanos.max(length.saturating_mul(growth(took)));
        self.bytes += scan.bytes;
        missing::combine(&mut self.completeness, scan.completeness.clone());
        request.readers.check_scanned(self.bytes)?;
        request.require_complete(&self.completeness)
    }

    /// Whether the whole range is read.
    pub(super) fn is_done(&self) -> bool {
        self.left_nanos == 0
    }

    /// Returns the share of the range that is read, from 0 to 1.
    pub(super) fn progress(&self) -> f64 {
        1.0 - self.left_nanos as f64 / nanos(self.range).max(1) as f64
    }
}

/// A query that answers in parts.
pub(super) trait Sliced: Sized + Send + 'static {
    /// Reads the next slice. Returns a line of JSON with its line break, and the query unless it is finished.
    fn next_line(self) -> impl Future<Output = Result<(Bytes, Option<Self>), Refused>> + Send;
}

/// Answers with the lines of `query`. An error in the first slice gets an HTTP status. A later error is the last line.
pub(super) async fn respond(app: SharedApp, query: impl Sliced) -> Result<Response, Refused> {
    let (deadline, too_long) = (Instant::now() + app.config.query.timeout, app.took_too_long());
    let next = move |query| {
        let too_long = too_long.clone();
        async move { timeout_at(deadline, Sliced::next_line(query)).await.unwrap_or(Err(too_long)) }
    };
    let (first, query) = next(query).await?;
    app.metrics.queries.inc();
    let others = stream::unfold(query, move |query| {
        let line = query.map(&next);
        async { Some(line?.await.unwrap_or_else(|error| (error_line(&error), None))) }
    });
    let lines = stream::iter([first]).chain(others).map(Ok::<_, Infallible>);
    // The second header keeps nginx from holding lines back.
    let headers = [("content-type", "application/x-ndjson"), ("x-accel-buffering", "no")];
    Ok((headers, Body::from_stream(lines)).into_response())
}

fn error_line(error: &Refused) -> Bytes {
    format!("{}\n", json!({ "error": error.to_string(), "status": error.status().as_u16() })).into()
}

/// Returns how many times longer the next slice is. Each slice has a fixed cost, but results should keep arriving.
fn growth(took: Duration) -> u64 {
    match took.as_millis() {
        ..100 => 4,
        100..500 => 2,
        500.. => 1,
    }
}

/// Returns the length of a range in nanoseconds.
pub(super) fn nanos(range: TimeRange) -> u64 {
    range.end.as_nanos().abs_diff(range.start.as_nanos())
}

/// The range is this many times longer than its first slice. A fast query then needs four slices.
const FIRST_SLICE_DIVISOR: u64 = 64;
