//! Receives records by Loki's push protocol, by OTLP and as plain lines. The three differ only in how they are decoded.

use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use logmesh_ingest::{Accepted, BodyError, Form, Limits, decompress, lines, loki_push, otlp};

use super::body;
use super::caller::Caller;
use super::params::Params;
use super::refusal::Refused;
use super::{App, SharedApp};
use crate::handles::Share;
use crate::intake::{Admitted, Delivery, IntakeError, Stored, run_blocking};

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
    warnings: Vec<String>,
}

impl Received {
    fn with_copies(&self, mut response: Response) -> Response {
        response.headers_mut().insert(COPIES, HeaderValue::from(u16::from(self.copies)));
        for warning in self.warnings.iter().filter_map(|warning| HeaderValue::from_str(warning).ok()) {
            response.headers_mut().append(WARNING, warning);
        }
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
    let (parts, body) = request.into_parts();
    let params = Params::read(&parts.uri, &Bytes::new());
    let tenant = Caller::of(&parts)?.writable_tenant()?;
    let delivery = Delivery::new(protocol.name(), tenant);
    let copies_max = app.settings.current().copies;
    let copies = params.number("copies")?.map_or(copies_max.min(delivery.copies), |copies| copies.min(255) as u8);
    if copies == 0 || copies > copies_max {
        return Err(Refused::bad_request(format!("parameter copies: {copies} is not between 1 and {copies_max}")));
    }
    let strict = params.flag("strict")?;
    let body_bytes_max = app.config.limits.body_bytes_max;
    let mut admitted = match app.intake.admit(Delivery { copies, ..delivery }) {
        Ok(admitted) => admitted,
        Err(error) => {
            body::discard_later(body);
            return Err(error.into());
        }
    };
    let body = body::read(&parts.headers, body, body_bytes_max, &mut admitted.share).await?;
    app.metrics.on_body(protocol.name(), body.len());
    let stored = store(app, (&parts.headers, &parts.uri), body, protocol, admitted).await?;
    let (strict_copies, postponed) = (strict.then_some(copies), stored.postponed.map(Refused::from));
    Ok(Received {
        accepted: stored.accepted,
        copies: stored.copies,
        strict_copies,
        postponed,
        warnings: stored.warnings,
    })
}

/// Decodes a body and stores its records.
async fn store(
    app: &App,
    (headers, uri): (&HeaderMap, &Uri),
    body: Bytes,
    protocol: Protocol,
    mut admitted: Admitted,
) -> Result<Stored, Refused> {
    let form = if protocol == Protocol::Lines { Form::Json } else { form_of(headers)? };
    let labels = Params::read(uri, &Bytes::new()).others(&["copies", "strict"]);
    let body = unpack(app, headers, body, &mut admitted.share).await?;
    if (protocol, form) == (Protocol::Loki, Form::Protobuf) {
        let unpacked = loki_push::unpacked_bytes(&body).min(app.config.limits.body_bytes_max);
        admitted.share.retake(2 * unpacked + body.len()).await?;
    }
    let decode = move |limits: &Limits, now| match (protocol, form) {
        (Protocol::Loki, Form::Json) => loki_push::decode_json(&body, limits, now),
        (Protocol::Loki, Form::Protobuf) => loki_push::decode_protobuf(&body, limits, now),
        (Protocol::Otlp, Form::Json) => otlp::decode_json(&body, limits, now),
        (Protocol::Otlp, Form::Protobuf) => otlp::decode_protobuf(&body, limits, now),
        (Protocol::Lines, Form::Json | Form::Protobuf) => lines::decode(&body, &labels, limits, now),
    };
    Ok(app.intake.store(admitted, decode).await?)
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
        let unpacked = run_blocking(move || decompress(Some(&encoding), body, &limits)).await?;
        let again = bytes < bytes_max && matches!(unpacked, Err(BodyError::TooLarge { .. }));
        if !again {
            return Ok(unpacked?);
        }
    }
    unreachable!("the last round returns")
}

fn form_of(headers: &HeaderMap) -> Result<Form, Refused> {
    Ok(Form::of(headers.get(CONTENT_TYPE).map(|value| value.to_str().unwrap_or("?")))?)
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

impl From<IntakeError> for Refused {
    fn from(error: IntakeError) -> Self {
        let status = match error {
            IntakeError::Body(error) => return error.into(),
            IntakeError::Limit(exceeded) => return exceeded.into(),
            IntakeError::Memory => StatusCode::TOO_MANY_REQUESTS,
            IntakeError::DiskFull { .. } => StatusCode::INSUFFICIENT_STORAGE,
            IntakeError::Bug => StatusCode::INTERNAL_SERVER_ERROR,
            IntakeError::Left
            | IntakeError::Stopping
            | IntakeError::DiskFailed(_)
            | IntakeError::Store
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
/// The header that names a label that became metadata.
const WARNING: &str = "logmesh-warning";
/// Usual compression ratio of logs.
const USUAL_RATIO: usize = 12;
