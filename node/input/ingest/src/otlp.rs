//! OpenTelemetry logs over HTTP, `POST /otlp/v1/logs` (opentelemetry.io/docs/specs/otlp, "OTLP/HTTP").
//!
//! Resource attributes that identify the source become labels, as in Loki's default configuration
//! (grafana.com/docs/loki, "Ingesting logs to Loki using OpenTelemetry Collector"). Everything else except the body
//! becomes structured metadata. A record whose `time_unix_nano` is 0 gets the time at which it was observed, or else
//! the current time. A string body becomes the line as it is; other bodies are converted to JSON.

mod json;
mod mapping;
mod model;
mod protobuf;
mod value;

use logmesh_base::varint::{put_bytes, put_u64};

pub use json::decode_json;
pub use protobuf::decode_protobuf;

use crate::accepted::Accepted;
use crate::json::put_json_string;

/// Returns the response body: an `ExportLogsServiceResponse`, with `partial_success` if records were rejected or there are
/// `warnings`. With 0 rejected records, it is a warning that exporters log (OTLP, "Partial Success").
pub fn response(accepted: &Accepted, warnings: &[String], json: bool) -> Vec<u8> {
    let rejected = &accepted.rejected;
    let sentences = (!rejected.is_empty()).then(|| rejected.to_string()).into_iter().chain(warnings.iter().cloned());
    let message = Vec::from_iter(sentences).join("; ");
    if message.is_empty() {
        return if json { b"{}".to_vec() } else { Vec::new() };
    }
    if json {
        // Protobuf's JSON mapping represents 64-bit integers as strings.
        let mut out = format!("{{\"partialSuccess\":{{\"rejectedLogRecords\":\"{}\",\"errorMessage\":", rejected.count);
        put_json_string(&mut out, &message);
        out.push_str("}}");
        return out.into_bytes();
    }
    let (mut partial, mut out) = (vec![REJECTED_LOG_RECORDS_TAG], vec![PARTIAL_SUCCESS_TAG]);
    put_u64(&mut partial, rejected.count);
    partial.push(ERROR_MESSAGE_TAG);
    put_bytes(&mut partial, message.as_bytes());
    put_bytes(&mut out, &partial);
    out
}

/// Field 1, a message.
const PARTIAL_SUCCESS_TAG: u8 = 1 << 3 | 2;
/// Field 1, an integer.
const REJECTED_LOG_RECORDS_TAG: u8 = 1 << 3;
/// Field 2, a string.
const ERROR_MESSAGE_TAG: u8 = 2 << 3 | 2;

#[cfg(test)]
mod tests;
