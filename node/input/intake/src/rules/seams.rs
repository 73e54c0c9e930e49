//! Lets redaction read across the cuts that were made before the rules could see a text: between the pieces of a line, and
//! where a forwarder has cut out the middle. Where the other side of a cut is unknown, the text next to it counts as secret.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;

use logmesh_ingest::{Accepted, CUT_MARK, CutAt, JOINED_BYTES_MAX, PIECE};
use logmesh_protocol::record::{Chunk, RecordRef};
use parking_lot::Mutex;

use super::unfinished::MATCH_BYTES_MAX as CONTEXT_BYTES;

/// The text around a piece of a line. A side is `None` if it exists but is unknown, and empty if it does not exist.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Seam {
    pub(super) before: Option<String>,
    pub(super) after: Option<String>,
}

/// The ends of the last stored pieces and collected records, whose lines may continue in a later delivery.
#[derive(Default)]
pub(crate) struct Ends {
    hasher: RandomState,
    /// The key of each line with its end, the latest last.
    kept: Mutex<VecDeque<(u64, String)>>,
}

/// A record that is a piece of a line.
struct Piece<'a> {
    /// Tells the line from others of its stream.
    id: &'a str,
    line: &'a str,
    /// Whether an earlier piece certainly exists.
    continues: bool,
    /// Whether a later piece certainly exists.
    is_open: bool,
    /// Whether a later piece certainly does not exist.
    is_last: bool,
}

impl Ends {
    /// Returns the seams of the pieces, by the number of their record in the chunks. Also returns the new ends for
    /// [`Ends::keep`].
    pub(crate) fn seams(&self, tenant: &str, accepted: &Accepted) -> (HashMap<u64, Seam>, Vec<(u64, String)>) {
        let (mut seams, mut last, mut number) = (HashMap::<u64, Seam>::new(), HashMap::<u64, (u64, &str)>::new(), 0);
        for chunk in accepted.groups.iter().flat_map(|group| &group.chunks) {
            let chunk = Chunk::decode(chunk).expect(VALID);
            let keys = Vec::from_iter(chunk.streams.iter().map(|labels| self.hasher.hash_one((tenant, labels))));
            for record in chunk.records().map(|record| record.expect(VALID)) {
                number += 1;
                // Collection stores a line that waits too long for its end, and can only mark the rest.
                let Some(piece) = Piece::of(&record) else {
                    if accepted.splits {
                        let line = str::from_utf8(record.line).expect(VALID);
                        last.insert(keys[record.stream as usize], (0, end_of(line)));
                    }
                    continue;
                };
                let key = keys[record.stream as usize];
                let key = if piece.id.is_empty() { key } else { self.hasher.hash_one((key, piece.id)) };
                let before = match last.insert(key, (number, if piece.is_last { "" } else { end_of(piece.line) })) {
                    Some((previous, end)) => {
                        let start = if end.is_empty() { "" } else { start_of(piece.line) };
                        seams.entry(previous).and_modify(|seam| seam.after = Some(start.to_owned()));
                        Some(end.to_owned())
                    }
                    // The predecessor may have gone to another member, and the kept end belong to an earlier piece.
                    None if piece.continues && piece.id.is_empty() && !accepted.splits => None,
                    None => self.kept.lock().iter().find(|(known, _)| *known == key).map(|(_, end)| end.clone()),
                };
                let before = before.or_else(|| (!piece.continues).then(String::new));
                seams.insert(number, Seam { before, after: (!piece.is_open).then(String::new) });
            }
        }
        (seams, last.into_iter().take(ENDS_MAX).map(|(key, (_, end))| (key, end.to_owned())).collect())
    }

    /// Remembers the ends of a delivery. It must be stored, because a refused one comes again.
    pub(crate) fn keep(&self, ends: Vec<(u64, String)>) {
        for (key, end) in ends {
            let mut kept = self.kept.lock();
            kept.retain(|(known, _)| *known != key);
            kept.extend((!end.is_empty()).then_some((key, end)));
            if kept.len() > ENDS_MAX {
                kept.pop_front();
            }
        }
    }
}

impl<'a> Piece<'a> {
    /// Recognises the marks of collection, and those of Docker, which `logmesh push` uses too.
    fn of(record: &RecordRef<'a>) -> Option<Self> {
        let pairs = record.metadata();
        let value = |name: &str| pairs.iter().find(|(other, _)| *other == name).map(|(_, value)| *value);
        let line = || str::from_utf8(record.line).expect(VALID);
        if let (Some(id), Some("true")) = (value("partial_id"), value("partial_message")) {
            let (continues, is_last) =
                (value("partial_ordinal").is_some_and(|ordinal| ordinal != "1"), value("partial_last") == Some("true"));
            return Some(Self { id, line: line(), continues, is_open: !is_last, is_last });
        }
        let CutAt { start: continues, end } = CutAt::parse(value(CutAt::NAME).unwrap_or_default());
        // A forwarder of release 0.3.0 does not name the cuts.
        let is_open = end || record.line.len() >= JOINED_BYTES_MAX;
        pairs.contains(&PIECE).then(|| Self { id: "", line: line(), continues, is_open, is_last: false })
    }
}

impl Seam {
    /// Returns the parts of a piece that may belong to a secret on an unknown side.
    pub(super) fn doubts(&self, text: &str) -> impl Iterator<Item = Range<usize>> {
        let first = self.before.is_none().then(|| 0..text.floor_char_boundary(WORD_BYTES_MAX));
        first.into_iter().chain(self.after.is_none().then(|| last_word(text)))
    }
}

/// Returns the parts of a text that may belong to a secret of which the middle of the text had the name or a part. JSON stays
/// valid.
pub(super) fn around_marks(text: &str) -> Vec<Range<usize>> {
    let mut marks = text.match_indices(CUT_MARK).map(|(at, _)| at).peekable();
    let is_json = marks.peek().is_some() && serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
    let mut parts = Vec::new();
    while let Some(at) = marks.next() {
        let start = at + CUT_MARK.len();
        let rest = start_of(&text[start..marks.peek().copied().unwrap_or(text.len())]);
        parts.extend([last_word(&text[..at]), start..start + if is_json { within_string(rest) } else { rest.len() }]);
    }
    parts
}

/// Returns the length of the text up to the end of its JSON string, without an incomplete escape.
fn within_string(text: &str) -> usize {
    let mut at = 0;
    loop {
        let step = match &text.as_bytes()[at..] {
            [] | [b'"', ..] => return at,
            [b'\\', b'u', ..] => r"\u0000".len(),
            [b'\\', ..] => 2,
            _ => 1,
        };
        if at + step > text.len() {
            return at;
        }
        at += step;
    }
}

fn last_word(text: &str) -> Range<usize> {
    let from = text.ceil_char_boundary(text.len().saturating_sub(WORD_BYTES_MAX));
    let start = text[from..].rfind([' ', '\t', '\n', '"', ',']).map_or(from, |at| from + at + 1);
    start..text.len()
}

fn start_of(text: &str) -> &str {
    &text[..text.floor_char_boundary(CONTEXT_BYTES)]
}

fn end_of(text: &str) -> &str {
    &text[text.ceil_char_boundary(text.len().saturating_sub(CONTEXT_BYTES))..]
}

/// Maximum size of the text that counts as secret at the edge of a piece.
const WORD_BYTES_MAX: usize = 256;
/// Maximum lines whose ends are kept, in 8 MiB. Beyond it, the oldest is forgotten.
const ENDS_MAX: usize = 1024;
const VALID: &str = "decoders write valid chunks";

#[cfg(test)]
mod tests {
    use logmesh_ingest::Limits;
    use logmesh_ingest::records::Records;
    use logmesh_protocol::time::Timestamp;

    use super::*;

    #[test]
    fn the_rest_of_a_collected_line_follows_the_end_of_a_stored_delivery() {
        let (ends, limits, now) = (Ends::default(), Limits::default(), Timestamp::from_nanos(1 << 60));
        let seams = |metadata: &[(&str, &str)], line: &str| {
            let mut records = Records::new(&limits, now);
            let stream = records.stream(&[("job", "files")]);
            records.push(stream, now, metadata, line).unwrap();
            ends.seams("t", &Accepted { splits: true, ..records.finish() })
        };
        ends.keep(seams(&[], "password=").1);
        for _refused in 0..2 {
            let expected = Seam { before: Some("password=".to_owned()), after: Some(String::new()) };
            assert_eq!(seams(&[PIECE], "hunter2").0[&1], expected);
        }
    }

    #[test]
    fn a_forwarded_piece_does_not_follow_the_end_of_an_earlier_request() {
        let (ends, limits, now) = (Ends::default(), Limits::default(), Timestamp::from_nanos(1 << 60));
        for line in ["the end of an earlier line", "hunter2"] {
            let mut records = Records::new(&limits, now);
            let stream = records.stream(&[("job", "files")]);
            records.push(stream, now, &CutAt::mark_piece(&[], 1, 2), line).unwrap();
            let (seams, new_ends) = ends.seams("t", &records.finish());
            assert_eq!(seams[&1], Seam { before: None, after: Some(String::new()) });
            ends.keep(new_ends);
        }
    }

    #[test]
    fn the_text_next_to_a_mark_is_in_doubt() {
        for (text, expected) in [
            ("no mark", &[][..]),
            ("a pass[…cut…] \"x y\" z", &["pass", " \"x y\" z"]),
            (r#"{"a":"b c[…cut…]d \"e","f":"[…cut…]"}"#, &["c", r#"d \"e"#, "", ""]),
        ] {
            assert_eq!(Vec::from_iter(around_marks(text).into_iter().map(|part| &text[part])), expected);
        }
    }
}
