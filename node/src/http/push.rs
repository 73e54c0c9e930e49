//! Receives records over HTTP. The protocols differ only in how they decode the body and report the result.

pub(super) mod elasticsearch;
pub(super) mod grpc;
pub(super) mod refusals;

use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Request, State};
use axum::http::header::{AsHeaderName, CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use logmesh_api::push::{RECORDS, RecordCounts};
use logmesh_ingest::{
    Accepted, Arrival, BodyError, Form, Limits, Order, SNAPPY_FRAMES_MAGIC, cloudevents, decompress, gelf, lines,
    loki_push, otlp,
};
use logmesh_intake::forwarding::{self, Closed};
use logmesh_intake::{Admitted, Delivery, IntakeError, run_decoder};
use percent_encoding::percent_decode;

use super::body;
use super::caller::Caller;
use super::params::Params;
use super::refusal::Refused;
use crate::app::{App, SharedApp};

/// `POST /loki/api/v1/push`
pub(super) async fn loki(State(app): State<SharedApp>, request: Request) -> Result<Response, Refused> {
    let mut push = Push::read(&app, request, "loki").await?;
    let decode = match push.form()? {
        Form::Json => loki_push::decode_json,
        Form::Protobuf => {
            // The format is compressed with snappy anyway, and some clients say so.
            let is_block = !push.body.starts_with(SNAPPY_FRAMES_MAGIC);
            push.encoding.take_if(|encoding| is_block && encoding.eq_ignore_ascii_case("snappy"));
            push.unpack().await?;
            let unpacked = loki_push::unpacked_bytes(&push.body).min(app.config.limits.body_bytes_max);
            push.admitted.share.retake(2 * unpacked + push.body.len()).await?;
            push.admitted.body_bytes = unpacked;
            loki_push::decode_protobuf
        }
    };
    let received = push.store(move |arrival, body| decode(body, arrival.limits, arrival.now)).await?;
    Ok(received.answer_as_loki())
}

/// `POST /otlp/v1/logs`
pub(super) async fn otlp_logs(State(app): State<SharedApp>, request: Request) -> Result<Response, Refused> {
    let push = Push::read(&app, request, "otlp").await?;
    let is_json = push.form()? == Form::Json;
    let decode = if is_json { otlp::decode_json } else { otlp::decode_protobuf };
    let received = push.store(move |arrival, body| decode(body, arrival.limits, arrival.now)).await?;
    let kind = if is_json { "application/json" } else { "application/x-protobuf" };
    let response = otlp::response(&received.accepted, &received.changes(), is_json);
    Ok(received.answer_partial(([(CONTENT_TYPE, kind)], response).into_response()))
}

/// `POST /logmesh/v1/lines`
pub(super) async fn plain_lines(State(app): State<SharedApp>, request: Request) -> Result<Response, Refused> {
    let labels = Params::read(request.uri(), &Bytes::new()).others(&["copies", "strict"]);
    let push = Push::read(&app, request, "lines").await?;
    let value = |name: &str| push.headers.get(name).and_then(|value| value.to_str().ok());
    let reading =
        lines::Reading::parse(value("content-type"), value("logmesh-time-format"), value("logmesh-time-zone"));
    let decode = move |arrival: Arrival<'_>, body: &[u8]| {
        lines::decode_as(reading.as_ref().map_err(Clone::clone)?, body, &labels, arrival.limits, arrival.now)
    };
    let received = push.store(decode).await?;
    Ok(received.answer_as_loki())
}

/// `POST /gelf`
pub(super) async fn gelf_messages(State(app): State<SharedApp>, request: Request) -> Result<Response, Refused> {
    let mut push = Push::read(&app, request, "gelf+http").await?;
    // Some libraries send `Content-Encoding: gzip,deflate` for either of the two.
    push.encoding = gelf::compression(&push.body).map(str::to_owned).or(push.encoding);
    let received = push.store(gelf::decode_body).await?;
    Ok(received.answer((StatusCode::ACCEPTED, received.changes().join("\n"))))
}

/// `POST /cloudevents`
pub(super) async fn cloud_events(State(app): State<SharedApp>, request: Request) -> Result<Response, Refused> {
    let push = Push::read(&app, request, "cloudevents").await?;
    let content_type = header(&push.headers, CONTENT_TYPE).unwrap_or_default().to_owned();
    let mut attributes = Vec::new();
    for (name, value) in &push.headers {
        if let Some(name) = name.as_str().strip_prefix("ce-") {
            attributes.push((name.to_owned(), percent_decode(value.as_bytes()).decode_utf8_lossy().into_owned()));
        }
    }
    let received = push.store(move |arrival, body| cloudevents::decode(arrival, &content_type, &attributes, body));
    // Brokers take a body for a reply event, so only the headers tell of changes.
    Ok(received.await?.answer(StatusCode::OK))
}

/// An admitted push whose body has arrived.
struct Push<'a> {
    app: &'a App,
    admitted: Admitted,
    order: Order,
    copies: u8,
    strict_copies: Option<u8>,
    headers: HeaderMap,
    body: Bytes,
    /// The compression of `body`.
    encoding: Option<String>,
}

impl<'a> Push<'a> {
    /// Admits a request and reads its body. `protocol` is the name in metrics.
    async fn read(app: &'a App, request: Request, protocol: &'static str) -> Result<Self, Refused> {
        let (parts, body) = request.into_parts();
        let params = Params::read(&parts.uri, &Bytes::new());
        let tenant = Caller::of(&parts)?.writable_tenant()?;
        let (order, delivery) = (app.intake.order(&tenant), Delivery::new(protocol, tenant));
        let stored_copies = app.settings.current().copies;
        let (usual, copies_max) = match app.forwarding {
            Some(_) => (1, forwarding::COPIES_MAX),
            None => (stored_copies.min(delivery.copies), stored_copies),
        };
        let copies = params.number("copies")?.map_or(usual, |copies| copies.min(255) as u8);
        if copies == 0 || copies > copies_max {
            return Err(Refused::bad_request(format!("parameter copies: {copies} is not between 1 and {copies_max}")));
        }
        let strict_copies = params.flag("strict")?.then_some(copies);
        let mut admitted = app.intake.admit(Delivery { copies, is_answered: true, ..delivery })?;
        let body = body::read(&parts.headers, body, app.config.limits.body_bytes_max, &mut admitted.share).await?;
        app.metrics.on_body(protocol, body.len());
        let encoding = header(&parts.headers, CONTENT_ENCODING).map(str::to_owned);
        Ok(Self { app, admitted, order, copies, strict_copies, headers: parts.headers, body, encoding })
    }

    fn form(&self) -> Result<Form, BodyError> {
        Form::of(header(&self.headers, CONTENT_TYPE))
    }

    /// Decompresses and decodes the body, and stores its records.
    async fn store(
        mut self,
        decode: impl FnOnce(Arrival<'_>, &[u8]) -> Result<Accepted, BodyError> + Send + 'static,
    ) -> Result<Received, Refused> {
        self.unpack().await?;
        self.admitted.body_bytes = self.admitted.body_bytes.max(self.body.len());
        let Self { app, admitted, order, copies, strict_copies, body, .. } = self;
        let decode = move |limits: &Limits, now| decode(Arrival { limits, now, order: &order }, &body);
        let stored = app.intake.store(admitted, decode).await?;
        let copies = match &app.forwarding {
            Some(forwarding) => forwarding.wait_for_copies(copies).await,
            None => stored.copies,
        };
        let postponed = stored.postponed.map(Refused::from);
        Ok(Received {
            accepted: stored.accepted,
            dropped: stored.dropped,
            copies,
            strict_copies,
            postponed,
            warnings: stored.warnings,
        })
    }

    /// Decompresses the body. Reserves the memory first: the usual amount for a body of this length, or the maximum if
    /// the usual amount was too little.
    async fn unpack(&mut self) -> Result<(), Refused> {
        let Some(encoding) = self.encoding.take() else { return Ok(()) };
        let bytes_max = self.app.config.limits.body_bytes_max;
        let usual = self.body.len().saturating_mul(USUAL_RATIO).min(bytes_max);
        for bytes in [usual, bytes_max] {
            self.admitted.share.retake(self.body.len() + 2 * bytes).await?;
            let (encoding, body, limits) = (encoding.clone(), self.body.clone(), self.app.config.limits.clone());
            let limits = Limits { body_bytes_max: bytes, ..limits };
            let unpacked = run_decoder(bytes, move || decompress(Some(&encoding), body, &limits)).await?;
            if bytes == bytes_max || !matches!(unpacked, Err(BodyError::TooLarge { .. })) {
                // A failure does not tell how much was decompressed, so an unusual ratio counts as the maximum.
                let wasted = if bytes == usual { self.body.len() } else { bytes };
                self.body = unpacked.inspect_err(|_| self.admitted.tenant.charge_push(wasted as u64, 0))?;
                break;
            }
        }
        Ok(())
    }
}

/// A stored push. Some of its records may have been rejected.
struct Received {
    accepted: Accepted,
    dropped: u64,
    copies: u8,
    strict_copies: Option<u8>,
    /// The response if records were rejected and this node's clock may be the reason.
    postponed: Option<Refused>,
    warnings: Vec<String>,
}

impl Received {
    /// Returns the sentences about records that were not stored as they were sent.
    fn changes(&self) -> Vec<String> {
        let adapted = &self.accepted.adapted;
        self.warnings
            .iter()
            .chain(&self.accepted.warning)
            .cloned()
            .chain((adapted.count > 0).then(|| adapted.to_string()))
            .collect()
    }

    /// Adds the headers that say what was stored.
    fn with_headers(&self, mut response: Response) -> Response {
        let rejected = &self.accepted.rejected;
        let counts = RecordCounts {
            stored: self.accepted.record_count,
            rejected: rejected.count,
            dropped: self.dropped,
            adapted: self.accepted.adapted.count,
            too_old: rejected.untimely.latest_old.is_some(),
            reasons_at: (response.status() == StatusCode::BAD_REQUEST)
                .then(|| if rejected.is_empty() { 0 } else { rejected.heading().len() }),
        };
        let counts = HeaderValue::try_from(counts.to_string()).expect("keys and numbers are ASCII");
        response.headers_mut().insert(RECORDS, counts);
        response.headers_mut().insert(COPIES, HeaderValue::from(u16::from(self.copies)));
        for warning in self.changes().iter().filter_map(|sentence| header_value(sentence)) {
            response.headers_mut().append(WARNING, warning);
        }
        response
    }

    /// Returns a 503 if the client should send the push again.
    fn retry_response(&self) -> Option<Response> {
        let postponed = self.postponed.clone().map(|refused| self.with_headers(refused.into_response()));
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
        Some(self.with_headers(refused.into_response()))
    }

    /// Returns `good` if all records were stored, and a 400 if some were rejected. If the client should send the push
    /// again, returns a 503 instead.
    fn answer(&self, good: impl IntoResponse) -> Response {
        let rejected = &self.accepted.rejected;
        let outcome = if rejected.is_empty() { Ok(good) } else { Err(Refused::bad_request(rejected.to_string())) };
        self.answer_partial(outcome.into_response())
    }

    /// Like [`Received::answer`], but also returns a 400 if records were adapted. Loki does so for the same records, and
    /// its clients log no other answer.
    fn answer_as_loki(&self) -> Response {
        let Accepted { rejected, adapted, .. } = &self.accepted;
        if adapted.count == 0 {
            return self.answer(StatusCode::NO_CONTENT);
        }
        let sentence = match rejected.is_empty() {
            true => {
                [adapted.to_string()].iter().chain(&rejected.notes).map(String::as_str).collect::<Vec<_>>().join(" ")
            }
            false => format!("{rejected}; {adapted}"),
        };
        self.answer_partial(Refused::bad_request(sentence).into_response())
    }

    /// Returns `response`, which already reports the rejected records, or a 503 if the client should send the push
    /// again.
    fn answer_partial(&self, response: Response) -> Response {
        self.retry_response().unwrap_or_else(|| self.with_headers(response))
    }
}

/// Returns the value of a header. A value that is not ASCII becomes `?`.
fn header(headers: &HeaderMap, name: impl AsHeaderName) -> Option<&str> {
    headers.get(name).map(|value| value.to_str().unwrap_or("?"))
}

/// Returns a sentence with `?` for each character that a header cannot have.
fn header_value(sentence: &str) -> Option<HeaderValue> {
    HeaderValue::try_from(sentence.replace(|c: char| !matches!(c, ' '..='~'), "?")).ok()
}

impl From<BodyError> for Refused {
    fn from(error: BodyError) -> Self {
        let status = StatusCode::from_u16(error.status()).unwrap_or(StatusCode::BAD_REQUEST);
        Self::new(status, error.to_string())
    }
}

impl From<IntakeError> for Refused {
    fn from(error: IntakeError) -> Self {
        let status = match error {
            IntakeError::Body(error) => return error.into(),
            IntakeError::Limit(exceeded) => return exceeded.into(),
            IntakeError::Memory => StatusCode::TOO_MANY_REQUESTS,
            IntakeError::Forwarder(Closed::Tenant { .. }) => StatusCode::FORBIDDEN,
            IntakeError::DiskFull { .. } | IntakeError::Forwarder(Closed::Budget { .. } | Closed::Refused { .. }) => {
                StatusCode::INSUFFICIENT_STORAGE
            }
            IntakeError::Bug => StatusCode::INTERNAL_SERVER_ERROR,
            IntakeError::Left
            | IntakeError::Stopping
            | IntakeError::DiskFailed(_)
            | IntakeError::Store
            | IntakeError::NotRelayed
            | IntakeError::Clock { .. } => StatusCode::SERVICE_UNAVAILABLE,
        };
        let refused = Self::new(status, error.to_string());
        match error.retry_after() {
            Some(after) => refused.retry_after(after),
            None => refused,
        }
    }
}

/// The header with the number of nodes that have stored a push durably.
pub(super) const COPIES: &str = "logmesh-copies";
/// The header that names a label that became metadata, or says why records were adapted.
const WARNING: &str = "logmesh-warning";
/// Usual compression ratio of logs.
const USUAL_RATIO: usize = 12;
