//! The Graylog Extended Log Format, version 1.1: one JSON object per message.

mod datagrams;

pub use self::datagrams::Datagrams;
use crate::accepted::Accepted;
use crate::body::{BodyError, has_zlib_header};
use crate::entries::{Arrival, Entries, Entry};
use crate::json::{Json, JsonError};
use crate::wire::text;

/// Decodes messages from a socket. A message that is not a JSON object is stored as a plain line.
pub fn decode<'m>(arrival: Arrival<'_>, messages: impl IntoIterator<Item = &'m [u8]>) -> Result<Accepted, BodyError> {
    let mut entries = Entries::new(arrival, JOB);
    for message in messages {
        let message = message.strip_suffix(b"\0").unwrap_or(message);
        entries.push_adapted(entry(arrival, message).unwrap_or_else(|_| Entry::plain(text(message))))?;
    }
    Ok(entries.finish())
}

/// Decodes the body of an HTTP request: messages or arrays of messages, with optional white space between them.
pub fn decode_body(arrival: Arrival<'_>, body: &[u8]) -> Result<Accepted, BodyError> {
    let (mut entries, mut json) = (Entries::new(arrival, JOB), Json::new(body.strip_suffix(b"\0").unwrap_or(body)));
    while let Some(byte) = json.peek() {
        if byte != b'[' {
            entries.push_adapted(entry(arrival, json.raw_value()?)?)?;
            continue;
        }
        let mut first = true;
        json.take(b'[', "an array")?;
        while json.next_element(&mut first)? {
            entries.push_adapted(entry(arrival, json.raw_value()?)?)?;
        }
    }
    Ok(entries.finish())
}

/// Recognises a compressed message by its first bytes, and returns its content encoding.
pub fn compression(message: &[u8]) -> Option<&'static str> {
    if message.starts_with(GZIP_MAGIC) { Some("gzip") } else { has_zlib_header(message).then_some("deflate") }
}

fn entry(arrival: Arrival<'_>, message: &[u8]) -> Result<Entry, JsonError> {
    let mut entry = Entry::default().with_document(arrival, message)?;
    entry.take_sent("version", |version| matches!(version, "1.0" | "1.1").then_some(()));
    if let Some(severity) = entry.take_sent("level", |level| level.parse().ok().filter(|severity| *severity < 8)) {
        entry.severity(arrival.limits, severity);
    }
    Ok(entry)
}

const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];
const JOB: &str = "gelf";
