//! The Forward protocol of Fluentd and Fluent Bit, version 1, in the modes Message, Forward, PackedForward and
//! CompressedPackedForward. The handshake with a shared key is not supported.

mod parts;
mod pieces;
#[cfg(test)]
mod tests;

use std::io::{self, Read};
use std::time::Instant;

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use jiff::tz::TimeZone;
use logmesh_base::record::CHUNK_ID;

pub use self::parts::Parts;
pub use self::pieces::Pieces;
use self::pieces::{OpenLine, Piece};
use crate::accepted::Accepted;
use crate::body::{BodyError, decompress, shortened};
use crate::cut::cut_plain;
use crate::entries::{Arrival, Entries, Entry, Id};
use crate::limits::Limits;
use crate::msgpack::{Reader, Token};
use crate::order::Repeats;
use crate::timestamps::read_value;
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
    /// A text that tells the message from others, and stays the same when it is sent again.
    id: Option<String>,
    /// Whether this is one of [`Parts`], but not the first.
    is_continued: bool,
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

    /// Returns the encoded events.
    pub fn events(&self) -> &Bytes {
        &self.events
    }

    /// Returns whether the sender may expect an acknowledgement.
    pub fn is_acknowledged(&self) -> bool {
        self.id.is_some()
    }

    /// Returns the response that tells the sender that the message is durable, if the sender expects one.
    pub(crate) fn acknowledgement(&self) -> Option<Vec<u8>> {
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
        message.read_options(frame, reader)?;
        Some(message)
    }

    fn read_options(&mut self, frame: &Bytes, mut reader: Reader<'_>) -> Option<()> {
        let Some(Token::Map(options)) = reader.token() else { return Some(()) };
        for _ in 0..options {
            let (name, value) = (reader.values(1)?, reader.values(1)?);
            match (name.peek()?, value.peek()?) {
                (Token::Bytes(b"chunk"), Token::Bytes(id)) => {
                    (self.chunk, self.id) = (Some(frame.slice_ref(value.0)), Some(shortened(&text(id))));
                }
                (Token::Bytes(b"compressed"), Token::Bytes(name)) if name != b"text" => {
                    self.compression = Some(shortened(&text(name)));
                }
                (Token::Bytes(b"fluent_signal"), Token::Integer(signal)) => self.is_other_signal = signal != 0,
                _ => {}
            }
        }
        Some(())
    }
}

/// The state between the events of a message, which may come in [`Parts`].
#[derive(Clone, Debug, Default)]
struct Progress {
    /// The id of the last event.
    id: Option<Id>,
    /// The times so far.
    repeats: Option<Repeats>,
    /// The attributes of the present group of Fluent Bit.
    group: String,
}

impl Progress {
    /// Gives an entry its id, whose metadata tells it from the equal entries of other messages. Equal entries of a list get
    /// different times, which depend on nothing but their message, so that all nodes store it alike. Single events with a
    /// coarse time keep the order of their arrival instead.
    fn identify(&mut self, limits: &Limits, entry: &mut Entry) {
        let Some(id) = &mut self.id else { return };
        id.index += 1;
        entry.field(limits, CHUNK_ID, &id.name);
        if let Some(nanos) = entry.nanos.as_mut().filter(|_| id.is_stored) {
            *nanos = self.repeats.get_or_insert_with(|| Repeats::new(TIMESTAMPS_MAX)).next(*nanos);
        }
        entry.id = Some(id.clone());
    }
}

/// The bounds of one call of [`decode`].
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Maximum bytes of a decompressed message. Larger messages are an error.
    pub message_bytes_max: usize,
    /// Maximum bytes of the unfinished lines after the call. With 0, all are stored.
    pub pieces_bytes_max: usize,
    /// The current time, at which some unfinished lines may be due.
    pub now: Instant,
}

/// Decodes the events of messages that arrived on one connection. `pieces` has the unfinished lines of earlier calls.
/// Keep its changes only if the records are stored.
pub fn decode(
    arrival: Arrival<'_>,
    messages: &[Message],
    pieces: &mut Pieces,
    bounds: Bounds,
) -> Result<Accepted, BodyError> {
    // The sender would not learn of a rejection, and the size of the messages bounds both.
    let limits = &Limits { streams_max: usize::MAX, windows_max: usize::MAX, ..arrival.limits.clone() };
    let arrival = Arrival { limits, ..arrival };
    let mut decoder = Decoder { arrival, entries: Entries::new(arrival, "fluent"), pieces, bounds };
    messages.iter().try_for_each(|message| decoder.message(message))?;
    let ended = decoder.pieces.expire(bounds.now, bounds.pieces_bytes_max, messages.is_empty());
    decoder.push_joined(&ended)?;
    Ok(decoder.entries.finish())
}

struct Decoder<'a> {
    arrival: Arrival<'a>,
    entries: Entries<'a>,
    pieces: &'a mut Pieces,
    bounds: Bounds,
}

impl Decoder<'_> {
    fn message(&mut self, message: &Message) -> Result<(), BodyError> {
        self.pieces.on_message(message.acknowledgement());
        if !message.is_continued {
            let id = message.id.clone().map(|name| Id { name, index: 0, is_stored: !message.is_single });
            self.pieces.progress = Progress { id, ..Progress::default() };
        }
        if message.is_other_signal {
            self.entries.rejected().add(|| "a message contains metrics or traces; send only logs".to_owned());
            return Ok(());
        }
        let events = self.unpack(message)?;
        let (mut events, mut group) = (Reader(&events), std::mem::take(&mut self.pieces.progress.group));
        while !events.0.is_empty() {
            let event = next_event(&mut events, message.is_single).unwrap_or(Reader(&[]));
            if let Some(attributes) = group_attributes(event) {
                group = attributes;
            } else if let Some(piece) = Piece::of(&message.tag, event) {
                let ended = self.pieces.add(&piece, self.arrival.limits.line_bytes_max, self.bounds.now);
                self.push_joined(&ended)?;
            } else {
                self.push(&message.tag, event, &group)?;
            }
        }
        self.pieces.progress.group = group;
        Ok(())
    }

    fn unpack(&self, message: &Message) -> Result<Bytes, BodyError> {
        let Some(compression) = &message.compression else { return Ok(message.events.clone()) };
        let limits = Limits { body_bytes_max: self.bounds.message_bytes_max, ..Limits::default() };
        match decompress(Some(compression), message.events.clone(), &limits) {
            Err(BodyError::TooLarge { what, limit, .. }) => {
                Err(BodyError::TooLarge { what, limit, setting: "listen.message_bytes_max" })
            }
            other => other,
        }
    }

    fn push_joined(&mut self, lines: &[OpenLine]) -> Result<(), BodyError> {
        lines.iter().try_for_each(|line| self.push(&line.tag, Reader(&line.to_event()), ""))
    }

    fn push(&mut self, tag: &str, event: Reader<'_>, group: &str) -> Result<(), BodyError> {
        let Some(mut entry) = entry(self.arrival, tag, event) else {
            self.entries.rejected().add(|| "an event is not an array of a time and a record".to_owned());
            return Ok(());
        };
        entry.field(
            self.arrival.limits,
            "fluent_group",
            &cut_plain(group, 2 * self.arrival.limits.metadata_bytes_max + 1),
        );
        self.pieces.progress.identify(self.arrival.limits, &mut entry);
        self.entries.push_adapted(entry)
    }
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

/// Recognises the events with the times -1 and -2, between which Fluent Bit puts the records of an OpenTelemetry
/// resource. Returns the attributes of the following records as JSON, or an empty text.
fn group_attributes(mut event: Reader<'_>) -> Option<String> {
    let seconds = match time_of(&mut event)?.0 {
        Token::Integer(seconds) => seconds,
        Token::Extension([0, content @ ..]) => Reader(content).number(4)?.into(),
        _ => return None,
    };
    let mut attributes = String::new();
    match (seconds, event.peek()?) {
        (-1 | 0xffff_ffff, Token::Map(1..)) => event.put_json(&mut attributes, DEPTH_MAX)?,
        (-2 | -1 | 0xffff_fffe | 0xffff_ffff, _) => {}
        _ => return None,
    }
    Some(attributes)
}

/// Consumes the time of an event. Returns it with a reader for the metadata that Fluent Bit can send next to it.
fn time_of<'a>(event: &mut Reader<'a>) -> Option<(Token<'a>, Reader<'a>)> {
    let mut time = event.values(1)?;
    if time.peek()? == Token::Array(2) {
        time.token();
    }
    Some((time.token()?, time))
}

fn entry(arrival: Arrival<'_>, tag: &str, mut event: Reader<'_>) -> Option<Entry> {
    let (limits, mut entry, mut record) = (arrival.limits, Entry::default(), String::new());
    let (time, mut metadata) = time_of(&mut event)?;
    entry.nanos = nanos(arrival, time);
    if let Token::Bytes(line) = event.peek()? {
        // The specification requires a map, but Python's handler sends a string by default.
        entry.line = text(line).into_owned();
    } else {
        event.put_json(&mut record, DEPTH_MAX)?;
        entry = entry.with_document(arrival, record.as_bytes()).unwrap_or_else(|_| Entry::plain(record));
    }
    entry.label(limits, "tag", tag);
    if let Some(Token::Map(1..)) = metadata.peek() {
        let mut json = String::new();
        metadata.put_json(&mut json, DEPTH_MAX)?;
        entry.field(limits, "fluent_metadata", &json);
    }
    Some(entry)
}

/// Converts a Unix time, or the extension EventTime with seconds and nanoseconds.
fn nanos(arrival: Arrival<'_>, time: Token<'_>) -> Option<i64> {
    let read = |seconds: String| read_value(&seconds, &TimeZone::UTC, arrival.now).nanos();
    match time {
        Token::Integer(seconds) => read(seconds.to_string()),
        Token::Float(seconds) => read(seconds.to_string()),
        Token::Extension([0, content @ ..]) => {
            let mut content = Reader(content);
            i64::try_from(content.number(4)? * 1_000_000_000 + content.number(4)?).ok()
        }
        Token::Nil | Token::Boolean(_) | Token::Bytes(_) | Token::Extension(_) | Token::Array(_) | Token::Map(_) => {
            None
        }
    }
}

/// Maximum timestamps that a message remembers, in 64 KiB.
const TIMESTAMPS_MAX: usize = 4096;
/// A map with one entry, and its key `ack`.
const ACK_PREFIX: &[u8] = b"\x81\xa3ack";
/// Values of a record that are nested deeper are stored in hexadecimal.
const DEPTH_MAX: usize = 64;
