//! The protobuf format: a `logproto.PushRequest` in snappy's block format.
//!
//! `PushRequest { streams = 1 }`, `Stream { labels = 1, entries = 2, hash = 3 }`,
//! `Entry { timestamp = 1 { seconds = 1, nanos = 2 }, line = 2, structuredMetadata = 3 { name = 1, value = 2 } }`.

use std::borrow::Cow;

use logmesh_base::time::Timestamp;

use crate::accepted::Accepted;
use crate::body::{BodyError, FIRST_FIELD_TAG, decompress_snappy_block};
use crate::collector::{RecordCollector, StreamAt};
use crate::limits::Limits;
use crate::metadata::Metadata;
use crate::selector;
use crate::wire::{Fields, WireError, text};

/// Decodes a snappy-compressed push in protobuf.
pub fn decode_protobuf(body: &[u8], limits: &Limits, now: Timestamp) -> Result<Accepted, BodyError> {
    let raw = unsnap(body, limits)?;
    let (mut collector, mut metadata) = (RecordCollector::new(limits, now).expecting(raw.len()), Metadata::new(limits));
    let (mut fields, mut stream_count) = (Fields::new(&raw), 0);
    while let Some((number, value)) = fields.take_field()? {
        if number == 1 {
            decode_stream(value.bytes(1)?, &mut collector, &mut metadata)?;
            stream_count += 1;
        }
    }
    if stream_count == 0 { Err(BodyError::NoStreams) } else { Ok(collector.finish()) }
}

/// Decompresses a snappy body. Some clients compress only with `Content-Encoding`, or not at all.
fn unsnap<'a>(body: &'a [u8], limits: &Limits) -> Result<Cow<'a, [u8]>, BodyError> {
    match decompress_snappy_block(body, limits)? {
        Some(raw) => Ok(raw.into()),
        None if body.first() == Some(&FIRST_FIELD_TAG) => Ok(body.into()),
        None => {
            let hint = "send a snappy-compressed PushRequest, or JSON with Content-Type: application/json";
            Err(BodyError::Malformed(format!("cannot decompress the body as snappy; {hint}")))
        }
    }
}

fn decode_stream<'a>(
    message: &'a [u8],
    collector: &mut RecordCollector<'a>,
    metadata: &mut Metadata,
) -> Result<(), BodyError> {
    let spelling = labels_field(message)?;
    let stream = collector.stream_of(spelling, || selector::parse(&text(spelling)));
    let mut fields = Fields::new(message);
    while let Some((number, value)) = fields.take_field()? {
        if number == 2 {
            decode_entry(value.bytes(2)?, stream, collector, metadata)?;
        }
    }
    Ok(())
}

/// Returns the labels, which nearly always come first.
fn labels_field(message: &[u8]) -> Result<&[u8], WireError> {
    let mut fields = Fields::new(message);
    while let Some((number, value)) = fields.take_field()? {
        if number == 1 {
            return value.bytes(1);
        }
    }
    Ok(b"{}")
}

fn decode_entry(
    message: &[u8],
    stream: StreamAt,
    collector: &mut RecordCollector<'_>,
    metadata: &mut Metadata,
) -> Result<(), BodyError> {
    let (mut timestamp, mut line) = (0, &b""[..]);
    metadata.clear();
    let mut fields = Fields::new(message);
    while let Some((number, value)) = fields.take_field()? {
        match number {
            1 => timestamp = decode_timestamp(value.bytes(1)?)?,
            2 => line = value.bytes(2)?,
            3 => decode_pair(value.bytes(3)?, metadata)?,
            _ => {}
        }
    }
    collector.push(stream, timestamp, metadata, &text(line))
}

/// Returns nanoseconds since 1970. Values beyond 64 bits are clamped, and the time limits then reject the record.
fn decode_timestamp(message: &[u8]) -> Result<i64, WireError> {
    let (mut seconds, mut nanos) = (0, 0);
    let mut fields = Fields::new(message);
    while let Some((number, value)) = fields.take_field()? {
        match number {
            1 => seconds = value.varint(1)?.cast_signed(),
            // Protobuf sign-extends an int32 to 64 bits, so use only the low half.
            2 => nanos = i64::from((value.varint(2)? as u32).cast_signed()),
            _ => {}
        }
    }
    Ok(seconds.saturating_mul(1_000_000_000).saturating_add(nanos))
}

fn decode_pair(message: &[u8], metadata: &mut Metadata) -> Result<(), WireError> {
    let (mut name, mut pair_value) = (&b""[..], &b""[..]);
    let mut fields = Fields::new(message);
    while let Some((number, value)) = fields.take_field()? {
        match number {
            1 => name = value.bytes(1)?,
            2 => pair_value = value.bytes(2)?,
            _ => {}
        }
    }
    metadata.put(&text(name), &text(pair_value));
    Ok(())
}
