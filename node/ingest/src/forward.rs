//! The Forward protocol of Fluentd and Fluent Bit, version 1, in the modes Message, Forward, PackedForward and
//! CompressedPackedForward. The handshake with a shared key is not supported.

use std::io::{self, Read};

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;

use crate::accepted::Accepted;
use crate::body::{BodyError, decompress, shortened};
use crate::entries::{Arrival, Entries, Entry};
use crate::limits::Limits;
use crate::lines::nanos_of_count;
use crate::msgpack::{Reader, Token};
use crate::wire::text;

/// A message whose events are not yet decoded.
#[derive(Clone, Debug, Default)]
pub struct Message {
    tag: String,
    /// The encoded events, one after the other.
    events: Bytes,
    /// Whether `events` is one time and one record, without an array around them.
    is_single: bool,
    compression: Option<String>,
    /// The encoded id of the message, if the sender expects an acknowledgement.
    chunk: Option<Bytes>,
    /// Whether the message contains Fluent Bit's metrics or traces.
    is_other_signal: bool,
}

impl Message {
    /// Reads the tag and the options of a message. A heartbeat is a message without events.
    pub fn parse(frame: &Bytes) -> Result<Self, BodyError> {
        let sentence = "expected a Forward message: [tag, events, options] or [tag, time, record, options]";
        Self::read(frame).ok_or_else(|| BodyError::Malformed(sentence.to_owned()))
    }

    /// Measures the decompressed events without keeping them. Returns `bytes_max` if they are larger, damaged, or
    /// compressed with anything but gzip.
    pub fn unpacked_bytes(&self, bytes_max: usize) -> usize {
        match self.compression.as_deref() {
            None => self.events.len(),
            Some("gzip") => {
                let mut events = MultiGzDecoder::new(&self.events[..]).take(bytes_max as u64);
                io::copy(&mut events, &mut io::sink()).map_or(bytes_max, |bytes| bytes as usize)
            }
            Some(_) => bytes_max,
        }
    }

    /// Returns the response that tells the sender that the message is durable, if the sender expects one.
    pub fn acknowledgement(&self) -> Option<Vec<u8>> {
        self.chunk.as_ref().map(|chunk| [ACK_PREFIX, chunk].concat())
    }

    fn read(frame: &Bytes) -> Option<Self> {
        let (mut reader, mut message) = (Reader(frame), Self::default());
        if reader.peek()? == Token::Nil {
            return Some(message);
        }
        let (Token::Array(2..=4), Token::Bytes(tag)) = (reader.token()?, reader.token()?) else { return None };
        message.tag = text(tag).into_owned();
        let before = reader;
        message.events = frame.slice_ref(match reader.token()? {
            Token::Bytes(packed) => packed,
            Token::Array(count) => reader.values(count)?.0,
            Token::Nil | Token::Integer(_) | Token::Float(_) | Token::Extension(_) => {
                (reader, message.is_single) = (before, true);
                reader.values(2)?.0
            }
            Token::Boolean(_) | Token::Map(_) => return None,
        });
        let Some(Token::Map(options)) = reader.token() else { return Some(message) };
        for _ in 0..options {
            let (name, value) = (reader.values(1)?, reader.values(1)?);
            match (name.peek()?, value.peek()?) {
                (Token::Bytes(b"chunk"), Token::Bytes(_)) => message.chunk = Some(frame.slice_ref(value.0)),
                (Token::Bytes(b"compressed"), Token::Bytes(name)) if name != b"text" => {
                    message.compression = Some(shortened(&text(name)));
                }
                (Token::Bytes(b"fluent_signal"), Token::Integer(signal)) => message.is_other_signal = signal != 0,
                _ => {}
            }
        }
        Some(message)
    }
}

/// Decodes the events of messages. Fails if a decompressed message has more than `message_bytes_max`.
pub fn decode(arrival: Arrival<'_>, messages: &[Message], message_bytes_max: usize) -> Result<Accepted, BodyError> {
    let mut entries = Entries::new(arrival, "fluent");
    let unpacked = Limits { body_bytes_max: message_bytes_max, ..Limits::default() };
    for message in messages {
        if message.is_other_signal {
            entries.records.reject(|| "a message contains metrics or traces; send only logs".to_owned());
            continue;
        }
        let events = match decompress(message.compression.as_deref(), message.events.clone(), &unpacked) {
            Err(BodyError::TooLarge { what, limit, .. }) => {
                return Err(BodyError::TooLarge { what, limit, setting: "listen.message_bytes_max" });
            }
            other => other?,
        };
        let mut events = Reader(&events);
        while !events.0.is_empty() {
            match next_event(&mut events, message.is_single)
                .and_then(|event| entry(arrival.limits, &message.tag, event))
            {
                Some(entry) => entries.push_adapted(entry)?,
                None => entries.records.reject(|| "an event is not an array of a time and a record".to_owned()),
            }
        }
    }
    Ok(entries.finish())
}

/// Consumes an event, and returns a reader for its time and record. Consumes all input if the event is incomplete.
fn next_event<'a>(events: &mut Reader<'a>, is_single: bool) -> Option<Reader<'a>> {
    let mut rest = Reader(std::mem::take(&mut events.0));
    if is_single {
        return Some(rest);
    }
    let mut event = rest.values(1)?;
    *events = rest;
    (event.token()? == Token::Array(2)).then_some(event)
}

fn entry(limits: &Limits, tag: &str, mut event: Reader<'_>) -> Option<Entry> {
    let (mut entry, mut time, mut record) = (Entry::default(), event.values(1)?, String::new());
    // Since version 2.1, Fluent Bit can send an array of the time and a map with metadata.
    if time.peek()? == Token::Array(2) {
        time.token();
    }
    entry.nanos = nanos(time.token()?);
    if let Token::Bytes(line) = event.peek()? {
        // The specification requires a map, but Python's handler sends a string by default.
        entry.line = text(line).into_owned();
    } else {
        event.put_json(&mut record, DEPTH_MAX)?;
        entry = entry.with_document(limits, record.as_bytes()).unwrap_or_else(|_| Entry::plain(record));
    }
    entry.label(limits, "tag", tag);
    if let Some(Token::Map(1..)) = time.peek() {
        let mut metadata = String::new();
        time.put_json(&mut metadata, DEPTH_MAX)?;
        entry.field(limits, "fluent_metadata", &metadata);
    }
    Some(entry)
}

/// Converts a Unix time, or the extension EventTime with seconds and nanoseconds.
fn nanos(time: Token<'_>) -> Option<i64> {
    match time {
        Token::Integer(seconds) => nanos_of_count(&seconds.to_string()),
        Token::Float(seconds) => nanos_of_count(&seconds.to_string()),
        Token::Extension([0, content @ ..]) => {
            let mut content = Reader(content);
            i64::try_from(content.number(4)? * 1_000_000_000 + content.number(4)?).ok()
        }
        Token::Nil | Token::Boolean(_) | Token::Bytes(_) | Token::Extension(_) | Token::Array(_) | Token::Map(_) => {
            None
        }
    }
}

/// A map with one entry, and its key `ack`.
const ACK_PREFIX: &[u8] = b"\x81\xa3ack";
/// Values of a record that are nested deeper are stored in hexadecimal.
const DEPTH_MAX: usize = 64;
