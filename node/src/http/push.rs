//! Receives records by Loki's push protocol, by OTLP and as plain lines. The three differ only in how they are decoded.

use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use logmesh_ingest::{Accepted, BodyError, Form, Limits, Rejected, Untimely, decompress, lines, loki_push, otlp};
use logmesh_store::{Disk, DiskState};
use tokio::sync::oneshot;

use super::body;
use super::params::Params;
use super::refusal::Refused;
use super::tenant::writable_tenant;
use super::{App, NodeState, SharedApp};
use crate::clock::Clock;
use crate::config::{show_duration, show_size};
use crate::handles::{Push, Refusal, Share};

/// `POST /loki/api/v1/push`
pub(super) async fn loki(State(app): State<SharedApp>, request: Request) -> Result<Response, Refused> {
    let received = receive(&app, request, Protocol::Loki).await?;
    Ok(received.answer(StatusCode::NO_CONTENT.into_response()))
}

/// `POST /otlp/v1/logs`
pub(super) async fn otlp_logs(State(app): State<SharedApp>, request: Request) -> Result<Response, Refused> {
    let form = form_of(request.headers())?;
    let received = receive(&app, request, Protocol::Otlp).await?;
    if let Some(refused) = received.retry_response() {
        return Ok(refused);
    }
    // OTLP reports rejected records as a partial success, with status 200.
    let body = otlp::response(&received.accepted, form == Form::Json);
    let kind = if form == Form::Json { "application/json" } else { "application/x-protobuf" };
    let response = ([(CONTENT_TYPE, kind)], body).into_response();
    Ok(received.with_copies(response))
}

/// `POST /logmesh/v1/lines`
pub(super) async fn plain_lines(State(app): State<SharedApp>, request: Request) -> Result<Response, Refused> {
    let received = receive(&app, request, Protocol::Lines).await?;
    Ok(received.answer(StatusCode::NO_CONTENT.into_response()))
}

type Request = axum::http::Request<Body>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Loki,
    Otlp,
    Lines,
}

/// A stored push. Some of its records may have been rejected.
struct Received {
    accepted: Accepted,
    copies: u8,
    strict_copies: Option<u8>,
    /// The response if records were rejected and this node's clock may be the reason.
    postponed: Option<Refused>,
}

impl Received {
    fn with_copies(&self, mut response: Response) -> Response {
        response.headers_mut().insert(COPIES, HeaderValue::from(u16::from(self.copies)));
        response
    }

    /// Returns a 503 if the client should send the push again.
    fn retry_response(&self) -> Option<Response> {
        let postponed = self.postponed.clone().map(|refused| self.with_copies(refused.into_response()));
        postponed.or_else(|| self.too_few_copies())
    }

    /// Returns a 503 if the client requires more copies than were made.
    fn too_few_copies(&self) -> Option<Response> {
        let wanted = self.strict_copies.filter(|wanted| self.copies < *wanted)?;
        let sentence = format!(
            "stored in {} of {wanted} copies: the records are durable and will be copied; sending them again stores them twice",
            self.copies
        );
        let refused = Refused::new(StatusCode::SERVICE_UNAVAILABLE, sentence).retry_after(Duration::from_secs(5));
        Some(self.with_copies(refused.into_response()))
    }

    /// Returns `good` if all records were stored, and a 400 if some were rejected. If the client should send the push
    /// again, returns a 503 instead.
    fn answer(&self, good: Response) -> Response {
        if let Some(refused) = self.retry_response() {
            return refused;
        }
        let rejected = &self.accepted.rejected;
        if rejected.is_empty() {
            return self.with_copies(good);
        }
        self.with_copies(Refused::bad_request(rejected.to_string()).into_response())
    }
}

async fn receive(app: &App, request: Request, protocol: Protocol) -> Result<Received, Refused> {
    if *app.state.borrow() == NodeState::Left {
        let sentence = "this node has left the mesh; send this to another node";
        return Err(Refused::new(StatusCode::SERVICE_UNAVAILABLE, sentence).retry_after(LEFT_RETRY));
    }
    let (parts, body) = request.into_parts();
    let params = Params::read(&parts.uri, &Bytes::new());
    let tenant = writable_tenant(&parts.headers)?;
    let copies_max = app.settings.current().copies;
    let copies = params.number("copies")?.map_or(copies_max.min(DEFAULT_COPIES), |copies| copies.min(255) as u8);
    if copies == 0 || copies > copies_max {
        return Err(Refused::bad_request(format!("parameter copies: {copies} is not between 1 and {copies_max}")));
    }
    let strict = params.flag("strict")?;
    let body_bytes_max = app.config.limits.body_bytes_max;
    let (body, mut share) = body::read(&parts.headers, body, body_bytes_max, &app.budget).await?;
    app.metrics.on_body(protocol.name(), body.len());
    let accepted = decode(app, (&parts.headers, &parts.uri), body, protocol, &mut share).await?;
    app.metrics.on_accepted(protocol.name(), &accepted);
    let copies_held = store(app, tenant, &accepted, (copies, share)).await?;
    let postponed = postpone_untimely(app, &accepted.rejected).await;
    Ok(Received { accepted, copies: copies_held, strict_copies: strict.then_some(copies), postponed })
}

impl App {
    /// Returns the limits for records. Records older than the current retention are rejected, because they would be
    /// deleted immediately.
    fn limits(&self) -> Limits {
        let past_max = self.config.limits.past_max.min(self.settings.current().retention);
        Limits { past_max, ..self.config.limits.clone() }
    }
}

/// Returns a 503 if records were rejected for their timestamps while this node's clock is in doubt. After a 400,
/// shippers would drop records that may be good.
async fn postpone_untimely(app: &App, rejected: &Rejected) -> Option<Refused> {
    if rejected.untimely == Untimely::default() {
        return None;
    }
    let clock = app.mesh.ask(|replica, now| replica.clock_status(now)).await?;
    let ahead = clock.ahead_nanos?;
    if !rejected.untimely.may_be_timely(clock.certain, app.limits().past_max) {
        return None;
    }
    let (difference, way) =
        (Duration::from_secs(ahead.unsigned_abs() / 1_000_000_000), if ahead > 0 { "ahead of" } else { "behind" });
    let sentence = format!(
        "this node's clock may be wrong: it is {} {way} what it was or what its peers show; set it, or send this again later; {rejected}",
        show_duration(difference)
    );
    Some(Refused::new(StatusCode::SERVICE_UNAVAILABLE, sentence).retry_after(CLOCK_RETRY))
}

/// Decodes a body on a blocking thread, because that can take long.
async fn decode(
    app: &App,
    (headers, uri): (&HeaderMap, &Uri),
    body: Bytes,
    protocol: Protocol,
    share: &mut Share,
) -> Result<Accepted, Refused> {
    let form = if protocol == Protocol::Lines { Form::Json } else { form_of(headers)? };
    let labels = Params::read(uri, &Bytes::new()).others(&["copies", "strict"]);
    let body = unpack(app, headers, body, share).await?;
    if (protocol, form) == (Protocol::Loki, Form::Protobuf) {
        let unpacked = loki_push::unpacked_bytes(&body).min(app.config.limits.body_bytes_max);
        share.retake(2 * unpacked + body.len()).await?;
    }
    let (limits, now) = (app.limits(), Clock::timestamp());
    run_blocking(move || match (protocol, form) {
        (Protocol::Loki, Form::Json) => loki_push::decode_json(&body, &limits, now),
        (Protocol::Loki, Form::Protobuf) => loki_push::decode_protobuf(&body, &limits, now),
        (Protocol::Otlp, Form::Json) => otlp::decode_json(&body, &limits, now),
        (Protocol::Otlp, Form::Protobuf) => otlp::decode_protobuf(&body, &limits, now),
        (Protocol::Lines, Form::Json | Form::Protobuf) => lines::decode(&body, &labels, &limits, now),
    })
    .await
}

/// Decompresses a body. Reserves the memory first: the usual amount for a body of this length, or the maximum if the
/// usual amount was too little.
async fn unpack(app: &App, headers: &HeaderMap, body: Bytes, share: &mut Share) -> Result<Bytes, Refused> {
    let Some(encoding) = headers.get(CONTENT_ENCODING) else { return Ok(body) };
    let encoding = encoding.to_str().unwrap_or("?").to_owned();
    let bytes_max = app.config.limits.body_bytes_max;
    let usual = body.len().saturating_mul(USUAL_RATIO).min(bytes_max);
    for bytes in [usual, bytes_max] {
        share.retake(body.len() + 2 * bytes).await?;
        let (encoding, body, limits) = (encoding.clone(), body.clone(), app.config.limits.clone());
        let limits = Limits { body_bytes_max: bytes, ..limits };
        let unpacked = run_blocking(move || Ok(decompress(Some(&encoding), body, &limits))).await?;
        let again = bytes < bytes_max && matches!(unpacked, Err(BodyError::TooLarge { .. }));
        if !again {
            return Ok(unpacked?);
        }
    }
    unreachable!("the last round returns")
}

/// Runs `work` on a blocking thread.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, BodyError> + Send + 'static,
) -> Result<T, Refused> {
    let done = tokio::task::spawn_blocking(work).await;
    let broken = |_| Refused::new(StatusCode::INTERNAL_SERVER_ERROR, "decoding failed; the log of the node says why");
    Ok(done.map_err(broken)??)
}

fn form_of(headers: &HeaderMap) -> Result<Form, Refused> {
    Ok(Form::of(headers.get(CONTENT_TYPE).map(|value| value.to_str().unwrap_or("?")))?)
}

/// Stores accepted records. The memory reserved for them is released only when they are stored, even if the client has
/// disconnected.
async fn store(app: &App, tenant: String, accepted: &Accepted, (copies, share): (u8, Share)) -> Result<u8, Refused> {
    let groups: Vec<_> = accepted.groups.iter().map(|group| (group.window, group.chunks.clone())).collect();
    if groups.is_empty() {
        // There are no records to store, so report the requested number of copies.
        return Ok(copies);
    }
    let (reply, answer) = oneshot::channel();
    let outcome = app.mesh.push(Push { tenant, groups, copies, share, reply }, answer).await;
    outcome.map_err(|refusal| refused(&refusal, &app.store.disk(), app.config.own.disk_reserve))
}

/// Returns the response for records that were not stored: the reason, and when to send them again.
fn refused(refusal: &Refusal, disk: &Disk, reserve_bytes: u64) -> Refused {
    if let (Refusal::DiskFull | Refusal::Store, DiskState::Failed(error)) = (refusal, &disk.state) {
        let sentence =
            format!("this node cannot write to its disk ({error}); send this to another node, or again later");
        return Refused::new(StatusCode::SERVICE_UNAVAILABLE, sentence).retry_after(Duration::from_secs(5));
    }
    match refusal {
        Refusal::DiskFull => {
            let sentence = full_disk(disk.free_bytes, reserve_bytes);
            Refused::new(StatusCode::INSUFFICIENT_STORAGE, sentence).retry_after(Duration::from_secs(30))
        }
        Refusal::Stopping => {
            let sentence = "this node is stopping; send this to another node";
            Refused::new(StatusCode::SERVICE_UNAVAILABLE, sentence).retry_after(Duration::from_secs(5))
        }
        Refusal::Store => {
            let sentence = "the store could not take this; send it again a little later";
            Refused::new(StatusCode::SERVICE_UNAVAILABLE, sentence).retry_after(Duration::from_secs(1))
        }
    }
}

fn full_disk(free_bytes: u64, reserve_bytes: u64) -> String {
    let (free, reserve) = (show_size(free_bytes >> 20 << 20), show_size(reserve_bytes));
    let cause = match free_bytes < reserve_bytes {
        true => format!("{free} are free, and store.disk_reserve keeps {reserve} free"),
        false => format!("{free} are free, but the disk refuses writes for lack of space; a quota may apply"),
    };
    format!("this node's disk is full ({cause}); free some space there, or send this to another node")
}

impl Protocol {
    fn name(self) -> &'static str {
        match self {
            Self::Loki => "loki",
            Self::Otlp => "otlp",
            Self::Lines => "lines",
        }
    }
}

impl From<BodyError> for Refused {
    fn from(error: BodyError) -> Self {
        let status = StatusCode::from_u16(error.status()).unwrap_or(StatusCode::BAD_REQUEST);
        Self::new(status, error.to_string())
    }
}

/// Suggested delay before a client repeats a push to a node that has left the mesh. Long, because the node accepts
/// records only after an operator lets it join again.
const LEFT_RETRY: Duration = Duration::from_secs(300);
/// When clients should retry records that were rejected because this node's clock may be wrong. Peers confirm a clock
/// within 30 seconds.
const CLOCK_RETRY: Duration = Duration::from_secs(30);
/// The header with the number of nodes that have stored a push durably.
pub(super) const COPIES: &str = "logmesh-copies";
/// Usual compression ratio of logs.
const USUAL_RATIO: usize = 12;
/// Default number of copies that a push waits for: this node's and one more.
const DEFAULT_COPIES: u8 = 2;
