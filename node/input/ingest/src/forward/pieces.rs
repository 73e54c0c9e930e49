//! Joins the pieces into which Docker splits lines of more than 16 KiB. A message is acknowledged only when its pieces
//! are stored. A line whose last piece does not come is stored as far as it is known, and keeps Docker's fields.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use rmp::encode::{write_bin, write_bool, write_map_len};

use super::Progress;
use crate::msgpack::{Reader, Token};

/// The unfinished lines of one connection, and the acknowledgements that wait for them.
#[derive(Clone, Debug, Default)]
pub struct Pieces {
    lines: Vec<OpenLine>,
    /// Each acknowledgement with the number of its message.
    acknowledgements: VecDeque<(u64, Vec<u8>)>,
    /// The number of the current message.
    message: u64,
    /// Whether the sender waits for each acknowledgement before it sends the next piece, so that holding one is useless.
    sender_waits: bool,
    /// The state within the current message.
    pub(super) progress: Progress,
}

/// An event that contains a piece of a line.
pub(super) struct Piece<'a> {
    tag: &'a str,
    /// The encoded time and record.
    event: Reader<'a>,
    /// The encoded values of `partial_id`, `container_id` and `source`.
    id: [&'a [u8]; 3],
    ordinal: Option<u64>,
    is_last: bool,
    /// The text, which may begin or end inside a character.
    log: &'a [u8],
}

/// Consecutive pieces of a line.
#[derive(Clone, Debug)]
pub(super) struct OpenLine {
    pub(super) tag: String,
    id: [Vec<u8>; 3],
    first_event: Vec<u8>,
    log: Vec<u8>,
    last_ordinal: Option<u64>,
    has_first: bool,
    has_last: bool,
    /// The first message with one of these pieces whose sender expects an acknowledgement.
    acknowledged_from: Option<u64>,
    due: Instant,
}

impl Pieces {
    /// Returns the time at which [`decode`](super::decode) must be called even without messages.
    pub fn due(&self) -> Option<Instant> {
        self.lines.iter().map(|line| line.due).min()
    }

    /// Returns the approximate memory.
    pub fn bytes(&self) -> usize {
        let line = |line: &OpenLine| line.tag.len() + 2 * line.first_event.len() + line.log.len();
        let acknowledgements = self.acknowledgements.iter().map(|(_, bytes)| size_of::<(u64, Vec<u8>)>() + bytes.len());
        self.lines.iter().map(line).chain(acknowledgements).sum()
    }

    /// Returns whether the sender waits for an acknowledgement.
    pub fn owes_acknowledgements(&self) -> bool {
        !self.acknowledgements.is_empty()
    }

    /// Removes the acknowledgements that wait for no piece. Send them only when the decoded records are durable.
    pub fn take_acknowledgements(&mut self) -> Vec<u8> {
        let held_from = self.lines.iter().filter_map(|line| line.acknowledged_from).min().unwrap_or(u64::MAX);
        let ready = self.acknowledgements.partition_point(|(message, _)| *message < held_from);
        self.acknowledgements.drain(..ready).flat_map(|(_, bytes)| bytes).collect()
    }

    /// Begins the next message.
    pub(super) fn on_message(&mut self, acknowledgement: Option<Vec<u8>>) {
        self.message += 1;
        self.sender_waits &= self.acknowledgements.is_empty();
        self.acknowledgements.extend(acknowledgement.map(|bytes| (self.message, bytes)));
    }

    /// Adds a piece of the current message, and returns the lines that end with it or before it. A line beyond
    /// `line_bytes_max` becomes several, so that no text is cut off.
    pub(super) fn add(&mut self, piece: &Piece<'_>, line_bytes_max: usize, now: Instant) -> Vec<OpenLine> {
        let mut ended = Vec::new();
        let at = self.lines.iter().position(|line| line.tag == piece.tag && line.id == piece.id);
        let mut open = at.map(|at| self.lines.remove(at));
        ended.extend(open.take_if(|line| {
            let is_next = line.last_ordinal.map(|ordinal| ordinal.saturating_add(1)) == piece.ordinal;
            !is_next || line.log.len() + piece.log.len() > line_bytes_max
        }));
        let mut line = open.unwrap_or_else(|| OpenLine::new(piece, ended.is_empty(), now));
        line.log.extend_from_slice(piece.log);
        (line.last_ordinal, line.has_last) = (piece.ordinal, piece.is_last);
        if line.acknowledged_from.is_none() {
            line.acknowledged_from =
                self.acknowledgements.back().map(|last| last.0).filter(|last| *last == self.message);
            line.due = match line.acknowledged_from {
                Some(_) if self.sender_waits => now,
                Some(_) => now + ACKNOWLEDGEMENT_DELAY_MAX,
                None => now + PIECE_WAIT,
            };
        }
        if piece.is_last {
            ended.push(line);
        } else {
            self.lines.push(line);
        }
        if self.lines.len() > LINES_MAX {
            ended.push(self.lines.remove(0));
        }
        ended
    }

    /// Removes the lines that are due, or all if they have more than `bytes_max`. `is_silent` says that no message has
    /// arrived since the last call.
    pub(super) fn expire(&mut self, now: Instant, bytes_max: usize, is_silent: bool) -> Vec<OpenLine> {
        let is_full = !self.lines.is_empty() && self.bytes() > bytes_max;
        let ended: Vec<OpenLine> = self.lines.extract_if(.., |line| is_full || line.due <= now).collect();
        self.sender_waits |= is_silent && ended.iter().any(|line| line.acknowledged_from.is_some());
        ended
    }
}

impl<'a> Piece<'a> {
    /// Returns the piece in an event, if it has one. Docker sends all fields as strings, but relays may convert them.
    pub(super) fn of(tag: &'a str, event: Reader<'a>) -> Option<Self> {
        let mut piece = Self { tag, event, id: [&[]; 3], ordinal: None, is_last: false, log: &[] };
        let (mut is_partial, mut logs) = (false, 0);
        for (key, value) in members(event) {
            let is_true = |token: Token<'_>| matches!(token, Token::Boolean(true) | Token::Bytes(b"true"));
            let Token::Bytes(key) = key.peek()? else { continue };
            match (key, value.peek()?) {
                (b"log", Token::Bytes(log)) => (piece.log, logs) = (log, logs + 1),
                (b"partial_message", token) => is_partial = is_true(token),
                (b"partial_last", token) => piece.is_last = is_true(token),
                (b"partial_ordinal", Token::Bytes(digits)) => piece.ordinal = str::from_utf8(digits).ok()?.parse().ok(),
                (b"partial_ordinal", Token::Integer(number)) => piece.ordinal = number.try_into().ok(),
                (b"partial_id", _) => piece.id[0] = value.0,
                (b"container_id", _) => piece.id[1] = value.0,
                (b"source", _) => piece.id[2] = value.0,
                _ => {}
            }
        }
        (is_partial && logs == 1 && !piece.id[0].is_empty()).then_some(piece)
    }
}

impl OpenLine {
    fn new(piece: &Piece<'_>, may_be_first: bool, now: Instant) -> Self {
        Self {
            tag: piece.tag.to_owned(),
            id: piece.id.map(<[u8]>::to_vec),
            first_event: piece.event.0.to_vec(),
            log: Vec::new(),
            last_ordinal: None,
            has_first: piece.ordinal.map_or(may_be_first, |ordinal| ordinal <= 1),
            has_last: false,
            acknowledged_from: None,
            due: now,
        }
    }

    /// Returns the time and the record of the first piece, with the text of all. A whole line loses the fields that
    /// describe pieces.
    pub(super) fn to_event(&self) -> Vec<u8> {
        let (event, is_whole) = (Reader(&self.first_event), self.has_first && self.has_last);
        let is_kept = |(key, _): &(Reader<'_>, Reader<'_>)| {
            !is_whole || !matches!(key.peek(), Some(Token::Bytes(key)) if PIECE_FIELDS.contains(&key))
        };
        let mut out = { event }.values(1).map(|time| time.0.to_vec()).unwrap_or_default();
        write_map_len(&mut out, members(event).filter(is_kept).count() as u32).expect(WRITABLE);
        for (key, value) in members(event).filter(is_kept) {
            out.extend_from_slice(key.0);
            match key.peek().zip(value.peek()) {
                Some((Token::Bytes(b"log"), Token::Bytes(_))) => write_bin(&mut out, &self.log).expect(WRITABLE),
                Some((Token::Bytes(b"partial_last"), _)) => write_bool(&mut out, self.has_last).expect(WRITABLE),
                _ => out.extend_from_slice(value.0),
            }
        }
        out
    }
}

/// Returns the keys and values in the record of an event.
fn members<'a>(mut event: Reader<'a>) -> impl Iterator<Item = (Reader<'a>, Reader<'a>)> {
    let count = match event.values(1).and_then(|_| event.token()) {
        Some(Token::Map(count)) => count,
        _ => 0,
    };
    (0..count).map_while(move |_| Some((event.values(1)?, event.values(1)?)))
}

const PIECE_FIELDS: [&[u8]; 4] = [b"partial_message", b"partial_id", b"partial_ordinal", b"partial_last"];
/// Maximum unfinished lines of a connection. Beyond it, the one that has waited longest is stored as it is.
const LINES_MAX: usize = 256;
/// Time for which a line waits for its next piece. A guess: Docker sends the pieces as soon as the container writes them.
const PIECE_WAIT: Duration = Duration::from_secs(3);
/// Maximum time for which an acknowledgement waits for the last piece. A guess.
const ACKNOWLEDGEMENT_DELAY_MAX: Duration = Duration::from_secs(1);
const WRITABLE: &str = "writing to a vector cannot fail";
