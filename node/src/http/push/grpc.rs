//! OTLP over gRPC. The service has one unary method, so a request is a POST with a single message
//! (github.com/grpc/grpc, `doc/PROTOCOL-HTTP2.md`).

use std::convert::Infallible;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{AppendHeaders, IntoResponse, Response};
use data_encoding::BASE64_NOPAD;
use http_body_util::StreamBody;
use hyper::body::Frame;
use logmesh_ingest::otlp;
use logmesh_protocol::varint::{put_bytes, put_u64};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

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
    Ok(received.answer_partial(success(&otlp::response(&received.accepted, false))))
}

/// Translates every refusal of a gRPC request, including those of other middleware. Clients decide from `grpc-status`
/// whether to send the records again.
pub(in crate::http) async fn translate_refusal(request: Request, next: Next) -> Response {
    let is_grpc = is_grpc(request.headers());
    let response = next.run(request).await;
    if !is_grpc || response.status().is_success() {
        return response;
    }
    let (parts, body) = response.into_parts();
    let sentence = to_bytes(body, REFUSAL_BYTES_MAX).await.unwrap_or_default();
    let sentence: String =
        String::from_utf8_lossy(sentence.trim_ascii()).chars().take(MESSAGE_CHARACTERS_MAX).collect();
    let code = Code::of(parts.status);
    let retry_seconds = header(&parts.headers, RETRY_AFTER).and_then(|seconds| seconds.parse().ok());
    let details = retry_seconds.map(|seconds| ("grpc-status-details-bin", retry_details(code, &sentence, seconds)));
    let status =
        [(STATUS, (code as u8).to_string()), ("grpc-message", utf8_percent_encode(&sentence, ESCAPED).to_string())];
    (HEADERS, status, AppendHeaders(details), Body::empty()).into_response()
}

fn is_grpc(headers: &HeaderMap) -> bool {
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

/// Encodes a `google.rpc.Status` with a `RetryInfo`, the equivalent of `Retry-After` (OTLP, "OTLP/gRPC Throttling").
fn retry_details(code: Code, sentence: &str, seconds: u64) -> String {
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
    let retry_info = bytes(1, &integer(1, seconds));
    let any = [bytes(1, b"type.googleapis.com/google.rpc.RetryInfo"), bytes(2, &retry_info)].concat();
    BASE64_NOPAD.encode(&[integer(1, code as u64), bytes(2, sentence.as_bytes()), bytes(3, &any)].concat())
}

#[derive(Clone, Copy)]
enum Code {
    InvalidArgument = 3,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    Unimplemented = 12,
    Internal = 13,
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
            408 | 429 | 502.. => Self::Unavailable,
            400..500 => Self::InvalidArgument,
            _ => Self::Internal,
        }
    }
}

const STATUS: &str = "grpc-status";
const HEADERS: [(&str, &str); 2] =
    [("content-type", "application/grpc"), ("grpc-accept-encoding", "gzip,deflate,zstd")];
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
/// Maximum bytes of a refusal's text. A longer text is omitted.
const REFUSAL_BYTES_MAX: usize = 1 << 20;
/// Longer messages are cut, because clients limit the headers to 8 KiB.
const MESSAGE_CHARACTERS_MAX: usize = 400;
