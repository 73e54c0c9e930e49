//! Splits the bytes of a file into lines, and joins partial lines and multi-line records, separately for each stream.

use std::sync::Arc;
use std::time::Duration;

use logmesh_base::time::Timestamp;
use logmesh_ingest::table::{Columns, Part, Table};
use logmesh_ingest::text::{Line, Splitter, decode_line, unfinished_bytes};
use logmesh_ingest::{CutAt, JOINED_BYTES_MAX};

use super::position::{DATED_TAIL_BYTES_MAX, Position};
use super::rewriting::{start_of, time_of, without_closing};
use crate::containers::{self, Fragment};
use crate::job::Job;
use crate::multiline::{Joinable, Joiner, Multiline};
use crate::settings::Format;
use crate::times::between;

/// The lines of one file on their way to records.
pub(super) struct Lines {
    /// The offset of the next line.
    pub(super) offset: u64,
    splitter: Splitter,
    table: Table,
    /// The offset up to which the table has seen the lines, while that is before `offset`.
    recalled: Option<u64>,
    /// Number of bytes after `offset` that only close a JSON array.
    pub(super) closing_bytes: u64,
    /// The finished records.
    pub(super) finished: Vec<Text>,
    streams: [Stream; 2],
    /// Whether the previous line was the first part of a line that is too long.
    is_within_line: bool,
}

#[derive(Default)]
struct Stream {
    /// Lines before this offset were stored before the file was opened.
    stored: u64,
    /// The fragments of a line so far.
    partial: Option<Text>,
    /// Whether the last line was finished without its end, so that the next one is its rest.
    is_within_line: bool,
    /// The lines of a record so far.
    record: Joiner<Text>,
    multiline: Option<Multiline>,
}

/// A line or several joined lines.
pub(super) struct Text {
    pub(super) text: String,
    pub(super) stream: usize,
    /// The time according to the container runtime.
    pub(super) time: Option<Timestamp>,
    pub(super) cut_at: CutAt,
    /// The offset of the first line. `None` if that is in the previous file.
    pub(super) offset: Option<u64>,
    /// The columns, if this is the row of a table.
    pub(super) columns: Option<Arc<Columns>>,
    /// Whether the text was not valid in its encoding.
    pub(super) is_misencoded: bool,
    /// The bytes of the fragments of an unfinished line, because a runtime can split it within a character.
    bytes: Vec<u8>,
    extended_at: Timestamp,
}

impl Lines {
    /// Continues where [`Lines::save`] has left a position.
    pub(super) fn new(job: &Job, &Position { offsets, is_within, .. }: &Position) -> Self {
        let stream = |at: usize| Stream {
            stored: offsets[at],
            is_within_line: is_within[at],
            multiline: job.multiline.clone(),
            ..Stream::default()
        };
        Self {
            offset: offsets[0].min(offsets[1]),
            splitter: Splitter::new(job.encoding, RECORD_BYTES_MAX),
            table: Table::new(&job.header),
            recalled: Some(0),
            closing_bytes: 0,
            finished: Vec::new(),
            streams: [0, 1].map(stream),
            is_within_line: false,
        }
    }

    /// Changes the rule that joins lines. Finishes the records of another one.
    pub(super) fn set_multiline(&mut self, multiline: Option<&Multiline>) {
        for stream in self.streams.iter_mut().filter(|stream| stream.multiline.as_ref() != multiline) {
            stream.finish(&mut self.finished);
            stream.multiline = multiline.cloned();
        }
    }

    /// Notes the first bytes of the file, which show its encoding.
    pub(super) fn set_head(&mut self, head: &[u8]) {
        self.splitter.set_head(head);
        // A position from a time when the file was read as UTF-8 can be within a line feed of UTF-16.
        self.offset = self.aligned(self.offset);
    }

    /// Notes for each stream the first line that is not in a finished record.
    pub(super) fn save(&self, position: &mut Position) {
        for (at, stream) in self.streams.iter().enumerate() {
            let unfinished = stream.record.parts().next().or(stream.partial.as_ref());
            position.offsets[at] = unfinished.and_then(|text| text.offset).unwrap_or(self.offset.max(stream.stored));
            position.is_within[at] = unfinished.map_or(stream.is_within_line, |text| text.cut_at.start);
        }
    }

    /// Returns the part of the first bytes that stays when the file grows.
    pub(super) fn lasting<'b>(&self, head: &'b [u8]) -> &'b [u8] {
        if self.splitter.is_export() { without_closing(head) } else { head }
    }

    /// Returns the first offset at or after `offset` at which a character can begin.
    pub(super) fn aligned(&self, offset: u64) -> u64 {
        offset.next_multiple_of(self.splitter.unit_bytes() as u64)
    }

    /// Returns the offset of earlier lines that must be passed to [`Lines::recall`], because one may be a header. A position
    /// cannot contain its text.
    pub(super) fn forgotten(&self) -> Option<u64> {
        self.recalled.filter(|recalled| *recalled < self.offset && !self.table.is_settled())
    }

    /// Looks for headers in `bytes`, which begin at the offset `from`.
    pub(super) fn recall(&mut self, from: u64, bytes: &[u8]) {
        let (mut splitter, mut length) = (self.splitter.clone(), 0);
        for line in splitter.lines(bytes, from + bytes.len() as u64 == self.offset) {
            self.table.add(&line.text);
            length += line.length as u64;
            if self.table.is_settled() {
                break;
            }
        }
        self.recalled = (length > 0).then_some(from + length);
    }

    /// Returns the number of bytes at the end that must wait for the rest of their character.
    pub(super) fn waiting_bytes(&self, job: &Job, bytes: &[u8]) -> usize {
        let unfinished = if self.splitter.unit_bytes() == 1 { unfinished_bytes(bytes) } else { 0 };
        // In another encoding, a single byte can be a whole letter.
        if unfinished != 1 || decode_line(job.encoding, bytes).1 { unfinished } else { 0 }
    }

    /// Returns whether the file must wait until its encoding is named.
    pub(super) fn is_unmarked(&self) -> bool {
        self.splitter.is_unmarked()
    }

    /// Returns whether `bytes` begin with a whole line.
    pub(super) fn has_line(&self, bytes: &[u8]) -> bool {
        self.splitter.clone().lines(bytes, false).next().is_some()
    }

    /// Consumes the whole lines in `bytes`, which begin at `self.offset`. With `is_final`, also consumes the rest. Returns the
    /// index of the last line with a timestamp, if that is near the end.
    pub(super) fn consume(&mut self, job: &Job, now: Timestamp, bytes: &[u8], is_final: bool) -> Option<usize> {
        let (mut splitter, first, mut last) = (self.splitter.clone(), self.offset, Vec::new());
        for line in splitter.lines(bytes, is_final) {
            self.add_line(job, now, &line);
            let is_near_end = bytes.len().saturating_sub((self.offset - first) as usize) <= DATED_TAIL_BYTES_MAX;
            last.extend((is_near_end && job.format == Format::Plain && !line.is_blank()).then_some(line));
        }
        let is_unended = is_final && !matches!(bytes.last(), None | Some(b'\n' | b'\r' | 0));
        self.streams[0].is_within_line |= is_unended && job.format == Format::Plain && !splitter.is_export();
        (self.splitter, self.closing_bytes) = (splitter, 0);
        self.recalled = self.recalled.filter(|_| self.offset == first);
        let lasting = self.lasting(bytes).len();
        if bytes.len() < READ_BYTES && self.offset >= first + lasting as u64 {
            (self.offset, self.closing_bytes) = (first + lasting as u64, (bytes.len() - lasting) as u64);
        }
        let dated = last.iter().rfind(|line| time_of(now, self.table.columns(), &line.text).is_some());
        dated.map(|line| start_of(line, bytes))
    }

    /// Finishes the records that have waited long enough, or all with `is_final`.
    pub(super) fn expire(&mut self, job: &Job, now: Timestamp, is_final: bool) {
        let is_due = |text: &Text, timeout| is_final || between(text.extended_at, now) >= timeout;
        for stream in &mut self.streams {
            if let Some(mut line) = stream.partial.take_if(|line| is_due(line, LINE_TIMEOUT)) {
                stream.is_within_line = line.columns.is_none();
                line.cut_at.end = stream.is_within_line;
                stream.join(job, line, &mut self.finished);
            }
            if stream.record.parts().next_back().is_some_and(|last| is_due(last, job.multiline_timeout)) {
                stream.finish(&mut self.finished);
            }
        }
    }

    /// Takes the unfinished records of the previous file.
    pub(super) fn take_over(&mut self, previous: &mut Self) {
        for (stream, previous) in self.streams.iter_mut().zip(&mut previous.streams) {
            (stream.partial, stream.record) = (previous.partial.take(), std::mem::take(&mut previous.record));
            stream.multiline.clone_from(&previous.multiline);
            stream.partial.iter_mut().chain(stream.record.parts_mut()).for_each(|text| text.offset = None);
        }
    }

    /// Finishes the records that began in the previous file. They cannot wait, because no position leads back to them.
    pub(super) fn finish_inherited(&mut self, job: &Job) {
        for stream in &mut self.streams {
            if stream.record.parts().any(|text| text.offset.is_none()) {
                stream.finish(&mut self.finished);
            }
            self.finished.extend(stream.partial.take_if(|text| text.offset.is_none()).map(|text| text.decoded(job)));
        }
    }

    fn add_line(&mut self, job: &Job, now: Timestamp, line: &Line<'_>) {
        let offset = self.offset;
        self.offset += line.length as u64;
        let is_within_line = std::mem::replace(&mut self.is_within_line, line.is_unfinished);
        let (is_rest, columns) = match self.table.add(&line.text) {
            Part::Text => (false, None),
            Part::Row(columns) => (false, Some(columns)),
            Part::Rest => (true, None),
        };
        // A blank line of a plain file counts only within a stack trace or a cell. A container's empty line has a prefix.
        if line.is_blank() && !is_rest && !is_within_line && (job.multiline.is_none() || job.format != Format::Plain) {
            self.streams[0].is_within_line = false;
            return;
        }
        // The escapes of invalid bytes are not JSON. `Text::decoded` takes the text of such a fragment from its bytes.
        let lossy = (line.is_misencoded && job.format != Format::Plain).then(|| String::from_utf8_lossy(line.bytes));
        let framed = lossy.as_deref().map(|text| containers::decode(job.format, text)).filter(|it| it.time.is_some());
        let fragment = framed.unwrap_or_else(|| containers::decode(job.format, &line.text));
        let stream = &mut self.streams[fragment.stream];
        if offset < stream.stored {
            return;
        }
        // After a gap, a file between the two may be missing.
        let is_distant =
            |text: &Text| text.time.zip(fragment.time).is_none_or(|(one, other)| between(one, other) > GAP_MAX);
        let has_ended = |text: &mut Text| {
            (text.columns.is_some() && !is_rest && !is_within_line) || (text.offset.is_none() && is_distant(text))
        };
        if let Some(text) = stream.partial.take_if(has_ended) {
            stream.join(job, text, &mut self.finished);
        }
        if let Some(row) = stream.partial.as_mut().filter(|_| is_rest && !is_within_line) {
            row.text.push('\n');
        }
        let mut text = stream.partial.take().unwrap_or(Text {
            text: String::new(),
            stream: fragment.stream,
            time: fragment.time,
            cut_at: CutAt { start: std::mem::take(&mut stream.is_within_line), end: false },
            offset: Some(offset),
            columns,
            is_misencoded: false,
            bytes: Vec::new(),
            extended_at: now,
        });
        text.add_fragment(now, line, &fragment);
        // The next fragment may complete the last character.
        let bytes_max = JOINED_BYTES_MAX + if unfinished_bytes(&text.bytes) > 0 { RECORD_BYTES_MAX } else { 0 };
        let is_partial = fragment.is_partial || line.is_unfinished;
        if (is_partial || (self.table.is_open() && text.columns.is_some())) && text.text.len() < bytes_max {
            stream.partial = Some(text);
        } else {
            (text.cut_at.end, stream.is_within_line) = (is_partial, is_partial);
            stream.join(job, text, &mut self.finished);
        }
    }
}

impl Text {
    fn add_fragment(&mut self, now: Timestamp, line: &Line<'_>, fragment: &Fragment<'_>) {
        self.text.push_str(&fragment.text);
        if fragment.is_partial || !self.bytes.is_empty() || (line.is_misencoded && fragment.time.is_some()) {
            // A line without the format of its runtime has no time.
            self.bytes.extend_from_slice(
                &fragment.time.map_or(line.bytes.into(), |_| containers::fragment_bytes(line.bytes)),
            );
        }
        self.is_misencoded |= line.is_misencoded;
        self.extended_at = now;
    }

    /// Decodes the fragments together if one was not valid alone.
    fn decoded(mut self, job: &Job) -> Self {
        let bytes = std::mem::take(&mut self.bytes);
        if self.is_misencoded && !bytes.is_empty() {
            let (text, is_misencoded) = decode_line(job.encoding, &bytes);
            (self.text, self.is_misencoded) = (text.into_owned(), is_misencoded);
        }
        self
    }
}

impl Stream {
    /// Adds a line, and appends the records that it finishes to `finished`.
    fn join(&mut self, job: &Job, line: Text, finished: &mut Vec<Text>) {
        let line = line.decoded(job);
        match &self.multiline {
            Some(multiline) => self.record.add(multiline, line, finished),
            None => finished.push(line),
        }
    }

    fn finish(&mut self, finished: &mut Vec<Text>) {
        self.multiline.iter().for_each(|multiline| self.record.finish(multiline, finished));
    }
}

impl Joinable for Text {
    fn text(&self) -> &str {
        &self.text
    }

    fn append(&mut self, line: Self) {
        self.text.extend(["\n", &line.text]);
        self.is_misencoded |= line.is_misencoded;
        (self.extended_at, self.cut_at.end) = (line.extended_at, line.cut_at.end);
    }

    fn mark_cut(&mut self, rest: &mut Self) {
        (self.cut_at.end, rest.cut_at.start) = (true, true);
    }
}

/// Bytes that are read from one file before it is the turn of the next.
pub(super) const READ_BYTES: usize = 256 << 10;
/// Maximum bytes of a line that are read at a time.
pub(super) const RECORD_BYTES_MAX: usize = 1 << 20;
/// Maximum time between two fragments of a line that are in different files.
const GAP_MAX: Duration = Duration::from_secs(1);
/// How long an unfinished line waits for its end. A program that buffers its output can pause within a line.
pub(super) const LINE_TIMEOUT: Duration = Duration::from_secs(60);
