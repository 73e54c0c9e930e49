//! Loki's push API, `POST /loki/api/v1/push`, in JSON or snappy-compressed protobuf (grafana.com/docs/loki, "Ingest
//! logs").

mod json;
mod protobuf;

pub use json::decode_json;
pub use protobuf::decode_protobuf;

use logmesh_base::varint::take_u64;

use crate::collector::RecordError;

/// Returns the decompressed size of a protobuf push, as stated at the beginning of its snappy body. The result is at
/// least the size of the body, which may not be compressed.
pub fn unpacked_bytes(body: &[u8]) -> usize {
    let length = take_u64(&mut &body[..]).unwrap_or(0);
    usize::try_from(length).unwrap_or(usize::MAX).max(body.len())
}

/// Parses a timestamp in nanoseconds, as in the JSON format.
fn timestamp_of(text: &str) -> Result<i64, RecordError> {
    text.parse().map_err(|_| RecordError::NotATimestamp(crate::body::shortened(text)))
}

#[cfg(test)]
mod tests;
