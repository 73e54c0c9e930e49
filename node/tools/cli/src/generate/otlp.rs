//! Encodes generated entries as an `ExportLogsServiceRequest` of OpenTelemetry, in protobuf.
//!
//! The fields and their numbers (opentelemetry-proto, `logs.proto` and `common.proto`): `Request { resource_logs = 1 }`,
//! `ResourceLogs { resource = 1 { attributes = 1 }, scope_logs = 2 { log_records = 2 } }`, `LogRecord { time_unix_nano
//! = 1, severity_text = 3, body = 5, attributes = 6, trace_id = 9, span_id = 10 }`, `KeyValue { key = 1, value = 2 }`,
//! `AnyValue { string = 1, bool = 2, int = 3, double = 4 }`.

use std::collections::BTreeMap;

use data_encoding::HEXLOWER;
use logmesh_generate::{Stream, Value, otlp_fields};

use super::super::loki_push::{put_bytes, put_number};

/// Returns the body of a request. The entries must be of the kind `otlp`.
pub(super) fn body<'a>(entries: impl Iterator<Item = (Stream, i64, &'a str)>) -> Vec<u8> {
    let mut scopes: BTreeMap<Stream, Vec<u8>> = BTreeMap::new();
    for (stream, nanos, entry) in entries {
        put_bytes(scopes.entry(stream).or_default(), 2, &record(nanos, entry));
    }
    let mut request = Vec::new();
    for (stream, scope) in scopes {
        let (mut attributes, mut logs) = (Vec::new(), Vec::new());
        for (name, value) in resource(stream) {
            put_bytes(&mut attributes, 1, &attribute(name, Value::Text(&value)));
        }
        put_bytes(&mut logs, 1, &attributes);
        put_bytes(&mut logs, 2, &scope);
        put_bytes(&mut request, 1, &logs);
    }
    request
}

/// Returns the attributes of the resource with which a stream is pushed.
pub(super) fn resource(stream: Stream) -> Vec<(&'static str, String)> {
    let mut attributes = stream.resource();
    attributes.push(("service.namespace", "generate".to_owned()));
    attributes
}

fn record(nanos: i64, entry: &str) -> Vec<u8> {
    let id = |text: &str| HEXLOWER.decode(text.as_bytes()).expect("generated ids are hexadecimal");
    let mut record = Vec::with_capacity(2 * entry.len());
    put_fixed(&mut record, 1, nanos.to_le_bytes());
    for field in otlp_fields(entry) {
        match field {
            ("severity_text", Value::Text(text)) => put_bytes(&mut record, 3, text.as_bytes()),
            ("body", value) => put_bytes(&mut record, 5, &any_value(value)),
            ("trace_id", Value::Text(text)) => put_bytes(&mut record, 9, &id(text)),
            ("span_id", Value::Text(text)) => put_bytes(&mut record, 10, &id(text)),
            (name, value) => put_bytes(&mut record, 6, &attribute(name, value)),
        }
    }
    record
}

fn attribute(name: &str, value: Value<'_>) -> Vec<u8> {
    let mut pair = Vec::with_capacity(128);
    put_bytes(&mut pair, 1, name.as_bytes());
    put_bytes(&mut pair, 2, &any_value(value));
    pair
}

fn any_value(value: Value<'_>) -> Vec<u8> {
    let mut out = Vec::with_capacity(80);
    match value {
        Value::Text(text) => put_bytes(&mut out, 1, text.as_bytes()),
        Value::Boolean(boolean) => put_number(&mut out, 2, u64::from(boolean)),
        Value::Integer(number) => put_number(&mut out, 3, number as u64),
        Value::Float(number) => put_fixed(&mut out, 4, number.to_le_bytes()),
    }
    out
}

fn put_fixed(out: &mut Vec<u8>, field: u8, bytes: [u8; 8]) {
    out.push(field << 3 | 1);
    out.extend_from_slice(&bytes);
}
