//! Reads a source in pieces of whole records, which limits the memory needed. If lines arrive slowly, a piece is returned
//! before it is full, as in `tail -f | logmesh push`.

use std::io::{self, Read};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use logmesh_collect::{Joinable, Joiner, Multiline};
use logmesh_ingest::PIECE;
use logmesh_ingest::table::{Columns, Header, Row, Rows};
use logmesh_ingest::text::{Encoding, Splitter, UNMARKED};

/// The way in which a source is read.
#[derive(Clone, Debug, Default)]
pub(super) struct Reading {
    /// `None` if it is not named.
    pub(super) encoding: Option<&'static Encoding>,
    pub(super) multiline: Option<Multiline>,
    pub(super) header: Header,
    /// If no bytes arrive for this time, the next piece has the records so far. `None` waits for a full piece.
    pub(super) quiet: Option<Duration>,
}

/// The records that were read together.
#[derive(Clone, Debug, Default)]
pub(super) struct Piece {
    /// The records. None is empty.
    pub(super) records: Vec<String>,
    /// The columns of the records that are rows, up to the last of these.
    columns: Vec<Option<Arc<Columns>>>,
    /// The records that are parts of a longer one, by their indexes.
    parts: Vec<(usize, Part)>,
    /// Number of lines that are not valid in the encoding.
    pub(super) misencoded: u64,
}

/// The place of a record in one that is too long to be joined.
#[derive(Clone, Copy, Debug)]
struct Part {
    /// A hash of the first part, so that a repeated push has equal records.
    id: u128,
    ordinal: u64,
    is_last: bool,
}

/// A line, or several that are joined.
struct Joined(String, Option<Part>);

/// The pieces of one source, which a separate thread reads.
pub(super) struct Pieces {
    reads: Receiver<io::Result<Vec<u8>>>,
    reading: Reading,
    pending: Vec<u8>,
    /// The size of `pending` at which it is split. It grows with an unfinished line, which keeps the work linear.
    full_bytes: usize,
    splitter: Splitter,
    rows: Rows,
    joiner: Joiner<Joined>,
    /// Number of lines longer than [`LINE_BYTES_MAX`], which are skipped.
    pub(super) lines_left_out: u64,
    leaving_out: bool,
    ended: bool,
}

impl Piece {
    /// Returns the values of each record.
    pub(super) fn rows(&self) -> Vec<Row<'_>> {
        let columns = self.columns.iter().map(Option::as_deref).chain(std::iter::repeat(None));
        let mut rows = Vec::from_iter(columns.zip(&self.records).map(|(columns, record)| Row::of(columns, record)));
        // These are the marks of Docker, by which rules find the neighbours of a part.
        for (at, Part { id, ordinal, is_last }) in &self.parts {
            rows[*at].fields.extend([
                (PIECE.0, PIECE.1.into()),
                ("partial_id", format!("{id:032x}").into()),
                ("partial_last", is_last.to_string().into()),
                ("partial_message", "true".into()),
                ("partial_ordinal", ordinal.to_string().into()),
            ]);
        }
        rows
    }

    /// Adds the records that `join` finishes.
    fn add_joined(&mut self, join: impl FnOnce(&mut Vec<Joined>)) {
        let mut finished = Vec::new();
        join(&mut finished);
        for Joined(text, part) in finished {
            self.parts.extend(part.map(|part| (self.records.len(), part)));
            self.records.push(text);
        }
    }

    fn add_row(&mut self, columns: Arc<Columns>, row: String) {
        self.columns.resize(self.records.len(), None);
        self.columns.push(Some(columns));
        self.records.push(row);
    }
}

impl Joinable for Joined {
    fn text(&self) -> &str {
        &self.0
    }

    fn append(&mut self, line: Self) {
        self.0.extend(["\n", &line.0]);
    }

    fn mark_cut(&mut self, rest: &mut Self) {
        let id = || u128::from_le_bytes(logmesh_protocol::codec::digest(self.0.as_bytes()));
        let part = self.1.unwrap_or_else(|| Part { id: id(), ordinal: 1, is_last: true });
        (self.1, rest.1) = (Some(Part { is_last: false, ..part }), Some(Part { ordinal: part.ordinal + 1, ..part }));
    }
}

impl Pieces {
    /// Starts to read `source`.
    pub(super) fn read(source: impl Read + Send + 'static, reading: Reading) -> Self {
        let (sender, reads) = sync_channel(READS_WAITING_MAX);
        thread::spawn(move || read_all(source, |read| sender.send(read).is_ok()));
        Self {
            reads,
            splitter: Splitter::new(reading.encoding, LINE_BYTES_MAX),
            rows: Rows::new(&reading.header),
            reading,
            pending: Vec::new(),
            full_bytes: PIECE_BYTES,
            joiner: Joiner::default(),
            lines_left_out: 0,
            leaving_out: false,
            ended: false,
        }
    }

    /// Returns the next piece, or `None` at the end of the source.
    pub(super) fn next(&mut self) -> io::Result<Option<Piece>> {
        let mut since = Instant::now();
        while !self.ended {
            let mut is_quiet = false;
            match self.reads.recv_timeout(self.reading.quiet.unwrap_or(Duration::MAX)) {
                Ok(read) => self.pending.extend_from_slice(&read?),
                Err(RecvTimeoutError::Disconnected) => self.ended = true,
                Err(RecvTimeoutError::Timeout) => is_quiet = true,
            }
            // A source that writes a little all the time is never quiet.
            let is_due = self.reading.quiet.is_some_and(|quiet| since.elapsed() >= 2 * quiet);
            if self.ended || is_quiet || is_due || self.pending.len() >= self.full_bytes {
                let piece = self.cut(is_quiet);
                if self.splitter.is_unmarked() {
                    return Err(io::Error::other(format!("{UNMARKED} with `logmesh push --encoding`")));
                }
                if !piece.records.is_empty() || piece.misencoded > 0 {
                    return Ok(Some(piece));
                }
                since = Instant::now();
            }
        }
        Ok(None)
    }

    /// Removes all whole lines from `pending`. At the end of the source, this includes a last line without a line end.
    fn cut(&mut self, is_quiet: bool) -> Piece {
        let (mut piece, mut taken) = (Piece::default(), 0);
        for line in self.splitter.lines(&self.pending, self.ended) {
            taken += line.length;
            let is_rest = std::mem::replace(&mut self.leaving_out, line.is_unfinished);
            if is_rest || line.is_unfinished || line.text.len() > LINE_BYTES_MAX {
                self.lines_left_out += u64::from(!is_rest);
                continue;
            }
            piece.misencoded += u64::from(line.is_misencoded);
            let is_row = self.rows.add(&line.text, |columns, row| {
                self.reading.multiline.iter().for_each(|rule| piece.add_joined(|all| self.joiner.finish(rule, all)));
                piece.add_row(columns, row);
            });
            match &self.reading.multiline {
                _ if is_row => {}
                Some(rule) => piece.add_joined(|all| self.joiner.add(rule, Joined(line.text.into_owned(), None), all)),
                None if line.is_blank() => {}
                None => piece.records.push(line.text.into_owned()),
            }
        }
        if let Some(multiline) = self.reading.multiline.as_ref().filter(|_| self.ended || is_quiet) {
            piece.add_joined(|all| self.joiner.finish(multiline, all));
        }
        if self.ended || is_quiet {
            self.rows.finish(|columns, row| piece.add_row(columns, row));
        }
        self.pending.drain(..taken);
        self.full_bytes = (2 * self.pending.len()).clamp(PIECE_BYTES, LINE_BYTES_MAX);
        piece
    }
}

/// Reads until the source ends, an error occurs, or the receiver is gone.
fn read_all(mut source: impl Read, mut hand_on: impl FnMut(io::Result<Vec<u8>>) -> bool) {
    loop {
        let mut buffer = vec![0; READ_BYTES];
        match source.read(&mut buffer) {
            Ok(0) => return,
            Ok(length) => {
                buffer.truncate(length);
                if !hand_on(Ok(buffer)) {
                    return;
                }
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => {
                hand_on(Err(error));
                return;
            }
        }
    }
}

/// Size of a piece.
const PIECE_BYTES: usize = 1 << 20;

/// Maximum length of a line. No node accepts longer lines.
pub(super) const LINE_BYTES_MAX: usize = 16 << 20;

const READ_BYTES: usize = 256 << 10;

const READS_WAITING_MAX: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: Reading = Reading { encoding: None, multiline: None, header: Header::Auto, quiet: None };

    fn pieces_of(source: impl Read + Send + 'static) -> (Vec<Vec<String>>, u64) {
        let mut pieces = Pieces::read(source, PLAIN);
        let all = std::iter::from_fn(|| pieces.next().unwrap()).map(|piece| piece.records).collect();
        (all, pieces.lines_left_out)
    }

    #[test]
    fn pieces_are_whole_lines_and_nothing_is_lost() {
        let lines: Vec<String> = (0..30_000).map(|n| format!(r#"{{"line":"{n:60}"}}"#)).collect();
        for text in [lines.join("\n"), lines.join("\r"), format!("[{}]", lines.join(","))] {
            let (pieces, left_out) = pieces_of(io::Cursor::new(text));
            assert!(pieces.len() >= 2 && pieces.concat() == lines && left_out == 0);
        }
    }

    #[test]
    fn a_last_line_needs_no_end_and_empty_lines_are_no_records() {
        assert_eq!(pieces_of(&b"a\n\n\r\n  \nb"[..]).0, [["a", "b"]]);
        assert!(pieces_of(&b""[..]).0.is_empty());
    }

    #[test]
    fn an_endless_line_is_left_out_and_its_neighbours_are_kept() {
        let long = io::repeat(b'x').take(40 << 20);
        let (pieces, left_out) = pieces_of((&b"before\n"[..]).chain(long).chain(&b"\nafter\n"[..]));
        assert_eq!(pieces.concat(), ["before", "after"]);
        assert_eq!(left_out, 1);
    }

    #[test]
    fn what_comes_slowly_is_not_held_back() {
        for multiline in [None, Multiline::parse("^[a-z]").unwrap()] {
            let (reader, mut writer) = io::pipe().unwrap();
            let mut pieces =
                Pieces::read(reader, Reading { multiline, quiet: Some(Duration::from_millis(1)), ..PLAIN });
            io::Write::write_all(&mut writer, b"whole\nhal").unwrap();
            // The pipe stays open, so the piece is returned only because no more bytes arrive.
            assert_eq!(pieces.next().unwrap().unwrap().records, ["whole"]);
            io::Write::write_all(&mut writer, b"f\n").unwrap();
            assert_eq!(pieces.next().unwrap().unwrap().records, ["half"]);
            drop(writer);
            assert!(pieces.next().unwrap().is_none());
        }
    }

    #[test]
    fn a_source_that_breaks_is_told() {
        struct Broken;
        impl Read for Broken {
            fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
                Err(io::Error::other("broken"))
            }
        }
        assert!(Pieces::read((&b"a\n"[..]).chain(Broken), PLAIN).next().is_err());
    }
}
