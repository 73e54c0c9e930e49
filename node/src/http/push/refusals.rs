//! Gives refusals the status and the form that the senders of each protocol understand. It applies to the refusals of
//! other middleware, too.

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER};
use axum::http::response::Parts;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use logmesh_ingest::Form;
use serde_json::json;

use super::{elasticsearch, grpc, header};

/// Translates the response to a request if it is a refusal.
pub(in crate::http) async fn translate(request: Request, next: Next) -> Response {
    let dialect = Dialect::of(&request);
    let response = next.run(request).await;
    let Some(dialect) = dialect.filter(|_| !response.status().is_success()) else { return response };
    let (mut parts, body) = response.into_parts();
    let body = to_bytes(body, REFUSAL_BYTES_MAX).await.unwrap_or_default();
    let sentence = String::from_utf8_lossy(body.trim_ascii());
    let status = grpc::Status::new(parts.status, &sentence, header(&parts.headers, RETRY_AFTER));
    // These senders repeat a request after a 429, 502, 503 or 504, and drop the records after any other status.
    if matches!(parts.status.as_u16(), 408 | 500 | 507) {
        parts.status = StatusCode::SERVICE_UNAVAILABLE;
    }
    match dialect {
        Dialect::Grpc => status.into_response(),
        Dialect::Otlp(Form::Protobuf) => with_body(parts, "application/x-protobuf", status.to_protobuf()),
        Dialect::Otlp(Form::Json) => with_body(parts, "application/json", status.to_json()),
        Dialect::Elasticsearch => {
            let error = json!({ "type": "exception", "reason": sentence });
            let body = json!({ "error": error, "status": parts.status.as_u16() });
            (elasticsearch::HEADERS, with_body(parts, "application/json", body.to_string())).into_response()
        }
        Dialect::CloudEvents => Response::from_parts(parts, body.clone().into()),
    }
}

/// The protocols that differ from Loki's in their refusals.
#[derive(Clone, Copy)]
enum Dialect {
    Grpc,
    Otlp(Form),
    Elasticsearch,
    CloudEvents,
}

impl Dialect {
    fn of(request: &Request) -> Option<Self> {
        if grpc::is_grpc(request.headers()) {
            return Some(Self::Grpc);
        }
        match request.uri().path().split('/').nth(1)? {
            "otlp" => Some(Self::Otlp(Form::of(header(request.headers(), CONTENT_TYPE)).unwrap_or(Form::Json))),
            "elasticsearch" => Some(Self::Elasticsearch),
            "cloudevents" => Some(Self::CloudEvents),
            _ => request.uri().path().ends_with("/_doc").then_some(Self::Elasticsearch),
        }
    }
}

fn with_body(mut parts: Parts, content_type: &'static str, body: impl Into<Body>) -> Response {
    parts.headers.remove(CONTENT_LENGTH);
    parts.headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    Response::from_parts(parts, body.into())
}

/// Maximum bytes of a refusal's text. A longer text is omitted.
const REFUSAL_BYTES_MAX: usize = 1 << 20;
