//! Tests Docker's pieces and Fluent Bit's groups over several calls of the decoder.

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::{prop_assert_eq, proptest};
use rmp::encode::{write_bin, write_map_len, write_str};

use super::*;
use crate::Order;
use crate::sample::{NOW, Row, plain_limits, rows};

/// A connection with its own clock. Lines have at most 12 bytes.
struct Connection {
    pieces: Pieces,
    bounds: Bounds,
}

impl Connection {
    fn new() -> Self {
        let bounds = Bounds { message_bytes_max: 1 << 20, pieces_bytes_max: 1 << 20, now: Instant::now() };
        Self { pieces: Pieces::default(), bounds }
    }

    fn rows(&mut self, messages: &[Message]) -> Vec<Row> {
        let limits = Limits { line_bytes_max: 12, ..plain_limits() };
        let arrival = Arrival { limits: &limits, now: NOW, order: &Order::default() };
        rows(&decode(arrival, messages, &mut self.pieces, self.bounds).unwrap())
    }

    /// Checks the stored lines, each with the names of its metadata but for the chunk's id, and the ids that are acknowledged.
    #[track_caller]
    fn check(&mut self, messages: &[Message], lines: &[&str], acknowledged: &str) {
        let show = |(_, _, metadata, line): Row| {
            let names = metadata.iter().map(|(name, _)| name).filter(|name| *name != CHUNK_ID);
            names.fold(line, |all, name| format!("{all} {name}"))
        };
        assert_eq!(self.rows(messages).into_iter().map(show).collect::<Vec<_>>(), lines);
        let wanted: Vec<u8> = acknowledged.bytes().flat_map(|id| [ACK_PREFIX, &[0xa1, id]].concat()).collect();
        assert_eq!(self.pieces.take_acknowledgements(), wanted);
    }

    fn after(&mut self, millis: u64) -> &mut Self {
        self.bounds.now += Duration::from_millis(millis);
        self
    }
}

fn message(fields: &[(&str, &[u8])], chunk: &str) -> Message {
    let mut frame = b"\x94\xa1t\xce\x65\x53\xf1\0".to_vec();
    write_map_len(&mut frame, fields.len() as u32).unwrap();
    for (name, value) in fields {
        write_str(&mut frame, name).unwrap();
        write_bin(&mut frame, value).unwrap();
    }
    write_map_len(&mut frame, 1).unwrap();
    write_str(&mut frame, if chunk.is_empty() { "other" } else { "chunk" }).unwrap();
    write_str(&mut frame, chunk).unwrap();
    Message::parse(&frame.into()).unwrap()
}

/// Returns the piece with this ordinal of a line with `count` pieces.
fn piece(id: &str, (ordinal, count): (usize, usize), log: impl AsRef<[u8]>, chunk: &str) -> Message {
    let (is_last, ordinal) = ((ordinal == count).to_string(), ordinal.to_string());
    let fields = [
        ("partial_last", is_last.as_bytes()),
        ("log", log.as_ref()),
        ("partial_message", b"true"),
        ("partial_id", id.as_bytes()),
        ("partial_ordinal", ordinal.as_bytes()),
    ];
    message(&fields, chunk)
}

fn unfinished(text: &str) -> String {
    format!("{text} partial_last partial_message partial_id partial_ordinal")
}

#[test]
fn a_piece_and_all_later_messages_are_acknowledged_when_it_is_stored() {
    let mut connection = Connection::new();
    let plain = |chunk| message(&[("log", b"plain")], chunk);
    connection.check(&[plain("1"), piece("a", (1, 2), b"Z\xc3", "2"), plain("3")], &["plain", "plain"], "1");
    connection.check(&[piece("b", (1, 2), "b", "4"), piece("a", (2, 2), b"\xbcrich", "5")], &["Zürich"], "23");
    connection.after(999).check(&[piece("b", (2, 2), "", "6")], &["b"], "456");
    assert_eq!((connection.pieces.due(), connection.pieces.bytes()), (None, 0));
}

#[test]
fn a_line_without_its_last_piece_is_stored_when_it_is_due() {
    let mut connection = Connection::new();
    connection.check(&[piece("a", (1, 4), "a", "")], &[], "");
    connection.after(2999).check(&[piece("a", (2, 4), "b", "")], &[], "");
    connection.after(2999).check(&[], &[], "");
    connection.after(1).check(&[], &[&unfinished("ab")], "");
    connection.check(&[piece("a", (3, 4), "c", ""), piece("a", (4, 4), "d", "")], &[&unfinished("cd")], "");
}

#[test]
fn a_sender_that_waits_for_each_acknowledgement_is_delayed_once() {
    let mut connection = Connection::new();
    connection.check(&[piece("a", (1, 3), "a", "1")], &[], "");
    connection.after(1000).check(&[], &[&unfinished("a")], "1");
    connection.check(&[piece("a", (2, 3), "b", "2")], &[&unfinished("b")], "2");
    connection.check(&[piece("b", (1, 3), "c", "3"), piece("b", (2, 3), "d", "4")], &[&unfinished("cd")], "34");
    connection.check(&[piece("c", (1, 2), "e", "5")], &[], "");
}

#[test]
fn no_text_is_lost_at_a_limit_or_glued_over_a_gap() {
    let mut connection = Connection::new();
    let long = [1, 2, 3].map(|ordinal| piece("a", (ordinal, 3), "123456", ""));
    connection.check(&long, &[&unfinished("123456123456"), &unfinished("123456")], "");
    connection.check(
        &[piece("a", (1, 3), "a", ""), piece("a", (3, 3), "c", "")],
        &[&unfinished("a"), &unfinished("c")],
        "",
    );
    let many: Vec<Message> = (0..300).map(|id| piece(&id.to_string(), (1, 2), "x", "")).collect();
    assert_eq!(connection.rows(&many).len(), 300 - 256);
    connection.bounds.pieces_bytes_max = 0;
    assert_eq!((connection.rows(&[]).len(), connection.pieces.bytes()), (256, 0));
}

#[test]
fn group_markers_are_no_records() {
    let times: [[&[u8]; 2]; 3] = [
        [b"\xd7\0\xff\xff\xff\xff\0\0\0\0", b"\xd7\0\xff\xff\xff\xfe\0\0\0\0"],
        [b"\xff", b"\xfe"],
        [b"\xce\xff\xff\xff\xff", b"\xce\xff\xff\xff\xfe"],
    ];
    for [start, end] in times {
        let record = b"\x92\x92\xce\x65\x53\xf1\0\x80\x81\xa3log\xa1m";
        let parts: [&[u8]; 8] =
            [b"\x92\xa1t\x94\x92\x92", start, b"\x80\x81\xa5scope\x80", record, b"\x92\x92", end, b"\x80\x80", record];
        Connection::new().check(&[Message::parse(&parts.concat().into()).unwrap()], &["m fluent_group", "m"], "");
    }
}

proptest! {
    #[test]
    fn interleaved_lines_are_joined_however_they_arrive(turns in vec(0usize..3, 1..12), batch in 1usize..5) {
        let text = |line: usize| (0..turns.len()).filter(|at| turns[*at] == line).map(|at| format!("{at:x}")).collect::<String>();
        let mut seen = [0; 3];
        let mut next = |(at, line): (usize, &usize)| {
            seen[*line] += 1;
            piece(&line.to_string(), (seen[*line], text(*line).len()), format!("{at:x}"), "")
        };
        let (messages, mut connection) = (turns.iter().enumerate().map(&mut next).collect::<Vec<_>>(), Connection::new());
        let mut found: Vec<String> = messages.chunks(batch).flat_map(|batch| connection.rows(batch)).map(|row| row.3).collect();
        let mut wanted: Vec<String> = (0..3).map(text).filter(|line| !line.is_empty()).collect();
        found.sort();
        wanted.sort();
        prop_assert_eq!(found, wanted);
    }
}
