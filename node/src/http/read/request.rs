//! Code that all query routes share: reads requests, runs queries over the mesh, and writes answers with their
//! completeness.

use std::time::Duration;

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use logmesh_logql::{Encoding, Expr, Interrupt, LogExpr};
use logmesh_protocol::query::Completeness;
use logmesh_protocol::time::TimeRange;
use serde_json::{Map, Value};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::super::audit;
use super::super::body::read_form;
use super::super::caller::Caller;
use super::super::missing;
use super::super::params::Params;
use super::super::refusal::Refused;
use crate::app::App;
use crate::clock::Clock;
use crate::handles::Join;
use crate::limits::{Limit, Readers};
use crate::query::{CancelOnDrop, QueryError, ScanResults, Scope, Work};

pub(super) type HttpRequest = axum::http::Request<Body>;

/// A request to a query route.
pub(super) struct ReadRequest {
    headers: HeaderMap,
    pub(super) params: Params,
    pub(super) scope: Scope,
    /// The limits of the tenants in `scope`.
    pub(super) readers: Readers,
    strict: bool,
}

impl ReadRequest {
    /// Reads the parameters from the URL and the form. Counts the request against the rate of its tenants.
    pub(super) async fn read(app: &App, request: HttpRequest) -> Result<Self, Refused> {
        let (parts, body) = request.into_parts();
        let form = read_form(body, FORM_BYTES_MAX).await?;
        let params = Params::read(&parts.uri, &form);
        let caller = Caller::of(&parts)?;
        caller.audit(&params);
        let (scope, strict) = (caller.scope()?, params.flag("strict")?);
        if app.auth.is_some() {
            audit::check_length(&params)?;
        }
        let readers = app.limiter.readers(&scope.tenants);
        app.limiter.readers(&scope.charged).start_request()?;
        caller.audit_in_full();
        Ok(Self { headers: parts.headers, params, scope, readers, strict })
    }

    /// Returns the requested time range. `default` is its length if the request does not specify one.
    pub(super) fn range(&self, default: Duration) -> Result<TimeRange, Refused> {
        self.allowed_range(self.params.range(Clock::timestamp(), self.readers.range_within(default))?)
    }

    /// Returns `range` unless it is too long for a query.
    pub(super) fn allowed_range(&self, range: TimeRange) -> Result<TimeRange, Refused> {
        let nanos = range.end.as_nanos().abs_diff(range.start.as_nanos());
        self.readers.check(Limit::Range, nanos / 1_000_000, "the time range is longer than the maximum")?;
        Ok(range)
    }

    /// Returns the parameter `query`, which must be a log query.
    pub(super) fn log_query(&self) -> Result<LogExpr, Refused> {
        match logmesh_logql::parse(self.params.required("query")?).map_err(bad_request)? {
            Expr::Log(log) => Ok(log),
            Expr::Metric(_) => Err(Refused::bad_request("parameter query: must be a log query, not a metric query")),
        }
    }

    /// Returns the parameter `limit`.
    pub(super) fn limit(&self, default: u32) -> Result<u32, Refused> {
        match self.params.number("limit")? {
            Some(0) => Err(Refused::bad_request("parameter limit: must be at least 1")),
            limit => Ok(limit.unwrap_or(default)),
        }
    }

    /// Returns the parameter `step`. The default depends on the length of the range.
    pub(super) fn step(&self, range: &TimeRange) -> Result<Duration, Refused> {
        match self.params.duration("step")? {
            Some(step) if step.is_zero() => Err(Refused::bad_request("parameter step: must not be zero")),
            Some(step) => Ok(step),
            None => Ok(logmesh_logql::dynamic_step(range)),
        }
    }

    /// Returns the encoding that the header `X-Loki-Response-Encoding-Flags` asks for.
    pub(super) fn encoding(&self) -> Encoding {
        let flags = self.headers.get_all("x-loki-response-encoding-flags").iter();
        let mut flags = flags.filter_map(|value| value.to_str().ok()).flat_map(|flags| flags.split(','));
        Encoding { categorize_labels: flags.any(|flag| flag.trim() == "categorize-labels") }
    }

    /// Answers with `data`, which must be JSON. A header and [`missing::fields`] say whether the answer is complete.
    /// With `strict=true`, an incomplete answer becomes a 503.
    pub(super) fn answer(&self, data: &str, completeness: &Completeness) -> Result<Response, Refused> {
        let missing = missing::fields_text(completeness);
        self.respond(format!("{{\"status\":\"success\",\"data\":{data}{missing}}}"), completeness)
    }

    /// Like [`ReadRequest::answer`], for routes whose answer is a plain object without `status` and `data`.
    pub(super) fn answer_bare(&self, fields: Value, completeness: &Completeness) -> Result<Response, Refused> {
        let mut fields = if let Value::Object(fields) = fields { fields } else { Map::new() };
        fields.extend(missing::fields(completeness));
        self.respond(Value::Object(fields).to_string(), completeness)
    }

    /// Refuses an incomplete answer if the request has `strict=true`.
    pub(super) fn require_complete(&self, completeness: &Completeness) -> Result<(), Refused> {
        if !self.strict || completeness.complete {
            return Ok(());
        }
        let message = format!("the answer would be incomplete: {}", completeness.warnings().join("; "));
        Err(Refused::new(StatusCode::SERVICE_UNAVAILABLE, message).retry_after(Duration::from_secs(5)))
    }

    fn respond(&self, body: String, completeness: &Completeness) -> Result<Response, Refused> {
        let answer = ([(CONTENT_TYPE, "application/json; charset=utf-8")], body);
        let mut response = self.require_complete(completeness).map(|()| answer).into_response();
        let complete = HeaderValue::from_static(if completeness.complete { "true" } else { "false" });
        response.headers_mut().insert(COMPLETE, complete);
        Ok(response)
    }
}

impl App {
    /// Like [`App::scan_mesh`], but also counts the query in the metrics. If a query needs several scans, only one of
    /// them uses this method.
    pub(in super::super) async fn query_mesh(&self, scope: &Scope, work: Work) -> Result<ScanResults, Refused> {
        let results = self.scan_mesh(scope, work).await?;
        self.metrics.queries.inc();
        if !results.completeness.complete {
            self.metrics.queries_incomplete.inc();
        }
        Ok(results)
    }

    /// Refuses a query while the node looks for the other nodes. It may not know all members yet, so it could mark an
    /// incomplete answer as complete.
    pub(in super::super) fn refuse_while_looking(&self) -> Result<(), Refused> {
        if *self.join.borrow() != Join::Looking {
            return Ok(());
        }
        let message = "not ready: this node is still looking for the other nodes; retry in a moment";
        Err(Refused::new(StatusCode::SERVICE_UNAVAILABLE, message).retry_after(Duration::from_secs(1)))
    }

    /// Runs `work` for `scope` on all nodes that have its data.
    pub(super) async fn scan_mesh(&self, scope: &Scope, work: Work) -> Result<ScanResults, Refused> {
        self.refuse_while_looking()?;
        let (join, range) = (self.join.borrow().clone(), work.range());
        let charged = self.limiter.readers(&scope.charged);
        let admitted =
            self.coordinator.admission.admit(&charged, self.config.query.timeout).await?.ok_or_else(|| {
                self.metrics.queries_refused.inc();
                busy("this node has reached its limit of queries (query.concurrency, query.memory_max)")
            })?;
        let results = timeout(self.config.query.timeout, self.coordinator.run(scope, work, admitted));
        let results = results.await.map_err(|_| self.took_too_long())?;
        let mut results = results.map_err(|error| match error {
            QueryError::Stopping => {
                Refused::new(StatusCode::SERVICE_UNAVAILABLE, "this node is stopping; use another node")
            }
            QueryError::Failed(message) => Refused::bad_request(message),
            QueryError::Busy(message) => {
                self.metrics.queries_refused.inc();
                busy(&message)
            }
        })?;
        self.limiter.readers(&scope.tenants).check_scanned(results.bytes)?;
        results.completeness.evicted = self.policies.retention().warnings(&scope.tenants, range);
        if let Join::Unanswered(_) | Join::Refused(_) = join {
            results.completeness.note_unjoined(join.unready().unwrap_or_default());
        }
        Ok(results)
    }

    /// Runs CPU-intensive work on a thread for blocking tasks. Interrupts it if the client disconnects or the query
    /// times out.
    pub(super) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Refused> {
        let interrupt = Interrupt::default();
        let _cancel = CancelOnDrop::new(interrupt.clone());
        let done = timeout(self.config.query.timeout, spawn_blocking(move || interrupt.within(work)));
        let done = done.await.map_err(|_| self.took_too_long())?;
        let message = "the query failed with an internal error; see the log of this node";
        done.map_err(|_| Refused::new(StatusCode::INTERNAL_SERVER_ERROR, message))
    }

    /// Returns the error for a query that has reached its timeout.
    pub(super) fn took_too_long(&self) -> Refused {
        let message = format!("the query took longer than {:?} (query.timeout)", self.config.query.timeout);
        Refused::new(StatusCode::GATEWAY_TIMEOUT, message)
    }
}

fn busy(why: &str) -> Refused {
    Refused::new(StatusCode::TOO_MANY_REQUESTS, format!("{why}; retry in a few seconds")).retry_after(BUSY_RETRY)
}

/// Returns a 400 with the message of `error`.
pub(super) fn bad_request(error: impl std::fmt::Display) -> Refused {
    Refused::bad_request(error.to_string())
}

/// The header that says whether an answer is complete.
pub(in super::super) const COMPLETE: &str = "logmesh-complete";
pub(super) const HOUR: Duration = Duration::from_secs(3600);
pub(super) const SIX_HOURS: Duration = Duration::from_secs(6 * 3600);
/// Suggested delay before a client repeats a query that was refused because of a limit. A guess.
const BUSY_RETRY: Duration = Duration::from_secs(5);
/// Maximum size of a form.
const FORM_BYTES_MAX: usize = 1 << 20;
