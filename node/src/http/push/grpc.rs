//! OTLP over gRPC. The service has one unary method, so a request is a POST with a single message
//! (github.com/grpc/grpc, `doc/PROTOCOL-HTTP2.md`).

use std::convert::Infallible;

use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{AppendHeaders, IntoResponse, Response};
use data_encoding::BASE64_NOPAD;
use http_body_util::StreamBody;
use hyper::body::Frame;
use logmesh_ingest::otlp;
use logmesh_protocol::varint::{put_bytes, put_u64};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::json;

use super::{Push, Refused, header};
use crate::app::SharedApp;

/// `POST /opentelemetry.proto.collector.logs.v1.LogsService/Export`
pub(in crate::http) async fn export(State(app): State<SharedApp>, request: Request) -> Result<Response, Refused> {
    if !is_grpc(request.headers()) {
        let sentence = "this route needs Content-Type: application/grpc; send OTLP over HTTP to /otlp/v1/logs";
        return Err(Refused::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, sentence));
    }
    let encoding = header(request.headers(), "grpc-encoding").map(str::to_owned);
    let mut push = Push::read(&app, request, "otlp+grpc").await?;
    let (is_compressed, message) = unframe(&push.body)?;
    (push.body, push.encoding) = (message, encoding.filter(|_| is_compressed));
    let received = push.store(|arrival, body| otlp::decode_protobuf(body, arrival.limits, arrival.now)).await?;
    Ok(received.answer_partial(success(&otlp::response(&received.accepted, &received.changes(), false))))
}

pub(super) fn is_grpc(headers: &HeaderMap) -> bool {
    matches!(header(headers, CONTENT_TYPE), Some("application/grpc" | "application/grpc+proto"))
}

/// Removes the prefix of a message: a flag for compression, and the length.
fn unframe(body: &Bytes) -> Result<(bool, Bytes), Refused> {
    match body.split_first_chunk::<5>() {
        Some(([flag @ (0 | 1), length @ ..], message)) if u32::from_be_bytes(*length) as usize == message.len() => {
            Ok((*flag == 1, body.slice_ref(message)))
        }
        _ => Err(Refused::bad_request("the body is not exactly one gRPC message")),
    }
}

fn success(message: &[u8]) -> Response {
    let framed = Bytes::from([&[0][..], &(message.len() as u32).to_be_bytes(), message].concat());
    let mut trailers = HeaderMap::new();
    trailers.insert(STATUS, HeaderValue::from(0));
    let frames = [Frame::data(framed), Frame::trailers(trailers)].map(Ok::<_, Infallible>);
    (HEADERS, Body::new(StreamBody::new(futures::stream::iter(frames)))).into_response()
}

/// A `google.rpc.Status`, the form of all errors in OTLP.
pub(super) struct Status<'a> {
    code: Code,
    sentence: &'a str,
    /// The delay of a `RetryInfo`, the equivalent of `Retry-After` (OTLP, "OTLP/gRPC Throttling").
    retry_seconds: Option<u64>,
}

impl<'a> Status<'a> {
    /// Translates an HTTP refusal.
    pub(super) fn new(status: StatusCode, sentence: &'a str, retry_after: Option<&str>) -> Self {
        Self { code: Code::of(status), sentence, retry_seconds: retry_after.and_then(|seconds| seconds.parse().ok()) }
    }

    pub(super) fn to_json(&self) -> String {
        json!({ "code": self.code as u8, "message": self.sentence }).to_string()
    }

    pub(super) fn to_protobuf(&self) -> Vec<u8> {
        let integer = |field: u8, value| {
            let mut out = vec![field << 3];
            put_u64(&mut out, value);
            out
        };
        let bytes = |field: u8, value: &[u8]| {
            let mut out = vec![field << 3 | 2];
            put_bytes(&mut out, value);
            out
        };
        let details = self.retry_seconds.map(|seconds| {
            let retry_info = bytes(1, &integer(1, seconds));
            bytes(3, &[bytes(1, b"type.googleapis.com/google.rpc.RetryInfo"), bytes(2, &retry_info)].concat())
        });
        [integer(1, self.code as u64), bytes(2, self.sentence.as_bytes()), details.unwrap_or_default()].concat()
    }
}

impl IntoResponse for Status<'_> {
    /// Returns the response of gRPC. Clients decide from `grpc-status` whether to send the records again.
    fn into_response(self) -> Response {
        let sentence: String = self.sentence.chars().take(MESSAGE_CHARACTERS_MAX).collect();
        let encoded = || BASE64_NOPAD.encode(&Status { sentence: &sentence, ..self }.to_protobuf());
        let details = self.retry_seconds.map(|_| ("grpc-status-details-bin", encoded()));
        let message = utf8_percent_encode(&sentence, ESCAPED).to_string();
        let status = [(STATUS, (self.code as u8).to_string()), ("grpc-message", message)];
        (HEADERS, status, AppendHeaders(details), Body::empty()).into_response()
    }
}

#[derive(Clone, Copy)]
enum Code {
    InvalidArgument = 3,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    Unimplemented = 12,
    Unavailable = 14,
    Unauthenticated = 16,
}

impl Code {
    /// All temporary refusals become `Unavailable`, because every OTLP exporter retries after it.
    fn of(status: StatusCode) -> Self {
        match status.as_u16() {
            401 => Self::Unauthenticated,
            403 | 421 => Self::PermissionDenied,
            404 | 405 | 415 => Self::Unimplemented,
            413 => Self::ResourceExhausted,
            408 | 429 | 500.. => Self::Unavailable,
            _ => Self::InvalidArgument,
        }
    }
}

const STATUS: &str = "grpc-status";
const HEADERS: [(&str, &str); 2] =
    [("content-type", "application/grpc"), ("grpc-accept-encoding", "gzip,deflate,zstd,snappy,lz4")];
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
/// Longer messages are cut, because clients limit the headers to 8 KiB.
const MESSAGE_CHARACTERS_MAX: usize = 400;
