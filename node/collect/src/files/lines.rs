//! Splits the bytes of a file into lines, and joins partial lines and multi-line records, separately for each stream.

use std::time::Duration;

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE};
use logmesh_protocol::time::Timestamp;

use crate::containers;
use crate::job::Job;
use crate::times::between;

/// The lines of one file on their way to records.
pub(super) struct Lines {
    /// The offset of the next line.
    pub(super) offset: u64,
    pub(super) encoding: &'static Encoding,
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
    /// The lines of a record so far.
    record: Option<Text>,
}

/// A line or several joined lines.
pub(super) struct Text {
    pub(super) text: String,
    pub(super) stream: usize,
    /// The time according to the container runtime.
    pub(super) time: Option<Timestamp>,
    pub(super) is_cut: bool,
    /// The offset of the first line. `None` if that is in the previous file.
    pub(super) offset: Option<u64>,
    extended_at: Timestamp,
}

impl Lines {
    /// Continues at offsets that [`Lines::offsets`] has returned.
    pub(super) fn new(offsets: [u64; 2], encoding: &'static Encoding) -> Self {
        let streams = offsets.map(|stored| Stream { stored, ..Stream::default() });
        Self { offset: offsets[0].min(offsets[1]), encoding, finished: Vec::new(), streams, is_within_line: false }
    }

    /// Returns for each stream the offset of the first line that is not in a finished record.
    pub(super) fn offsets(&self) -> [u64; 2] {
        self.streams.each_ref().map(|stream| {
            let unfinished = stream.record.as_ref().or(stream.partial.as_ref());
            unfinished.and_then(|text| text.offset).unwrap_or(self.offset.max(stream.stored))
        })
    }

    /// Returns the length of the first line, including its line feed.
    pub(super) fn line_length(&self, bytes: &[u8]) -> Option<usize> {
        if !self.is_utf16() {
            return memchr::memchr(b'\n', bytes).map(|at| at + 1);
        }
        let line_feed = if self.encoding == UTF_16LE { b"\n\0" } else { b"\0\n" };
        bytes.chunks_exact(2).position(|unit| unit == line_feed).map(|at| 2 * at + 2)
    }

    /// Consumes the whole lines in `bytes`, which begin at `self.offset`. With `is_final`, also consumes the rest.
    pub(super) fn consume(&mut self, job: &Job, now: Timestamp, mut bytes: &[u8], is_final: bool) {
        while let Some(length) = self.line_length(bytes) {
            self.add_line(job, now, &bytes[..length], false);
            bytes = &bytes[length..];
        }
        if bytes.len() >= RECORD_BYTES_MAX {
            // Cut before the first byte of a character of UTF-8.
            let last = bytes.iter().rev().take(4).position(|byte| byte & 0xc0 != 0x80).filter(|_| !self.is_utf16());
            self.add_line(job, now, &bytes[..bytes.len() - last.map_or(0, |at| at + 1)], true);
        } else if is_final && !bytes.is_empty() {
            self.add_line(job, now, bytes, false);
        }
    }

    /// Finishes the records that have waited long enough, or all with `is_final`.
    pub(super) fn expire(&mut self, job: &Job, now: Timestamp, is_final: bool) {
        let is_due = |timeout| move |text: &mut Text| is_final || between(text.extended_at, now) >= timeout;
        for stream in &mut self.streams {
            if let Some(line) = stream.partial.take_if(is_due(LINE_TIMEOUT)) {
                self.finished.extend(stream.join(job, line));
            }
            self.finished.extend(stream.record.take_if(is_due(job.multiline_timeout)));
        }
    }

    /// Takes the unfinished records of the previous file.
    pub(super) fn take_over(&mut self, previous: &mut Self) {
        let inherit = |text: Text| Text { offset: None, ..text };
        for (stream, previous) in self.streams.iter_mut().zip(&mut previous.streams) {
            (stream.partial, stream.record) =
                (previous.partial.take().map(inherit), previous.record.take().map(inherit));
        }
    }

    /// Finishes the records that began in the previous file. They cannot wait, because no position leads back to them.
    pub(super) fn finish_inherited(&mut self) {
        let unfinished = self.streams.iter_mut().flat_map(|stream| [&mut stream.record, &mut stream.partial]);
        self.finished.extend(unfinished.filter_map(|text| text.take_if(|text| text.offset.is_none())));
    }

    fn add_line(&mut self, job: &Job, now: Timestamp, bytes: &[u8], is_cut: bool) {
        let offset = self.offset;
        self.offset += bytes.len() as u64;
        let (line, _) = self.encoding.decode_without_bom_handling(bytes);
        // A program that keeps its offset after a truncation leaves a hole of zeros.
        let line = line.trim_start_matches(['\0', '\u{feff}']);
        if line.is_empty() {
            return;
        }
        let is_cut = std::mem::replace(&mut self.is_within_line, is_cut) || is_cut;
        let fragment = containers::decode(job.format, line.trim_end_matches(['\r', '\n']));
        let stream = &mut self.streams[fragment.stream];
        if offset < stream.stored {
            return;
        }
        let empty = Text {
            text: String::new(),
            stream: fragment.stream,
            time: fragment.time,
            is_cut,
            offset: Some(offset),
            extended_at: now,
        };
        // After a gap, a file between the two may be missing.
        let is_distant =
            |text: &Text| text.time.zip(fragment.time).is_none_or(|(one, other)| between(one, other) > GAP_MAX);
        if let Some(line) = stream.partial.take_if(|text| text.offset.is_none() && is_distant(text)) {
            self.finished.extend(stream.join(job, line));
        }
        let mut line = stream.partial.take().unwrap_or(empty);
        line.text.push_str(&fragment.text);
        line.extended_at = now;
        if fragment.is_partial && line.text.len() < RECORD_BYTES_MAX {
            stream.partial = Some(line);
        } else {
            line.is_cut |= fragment.is_partial;
            self.finished.extend(stream.join(job, line));
        }
    }

    fn is_utf16(&self) -> bool {
        self.encoding == UTF_16LE || self.encoding == UTF_16BE
    }
}

impl Stream {
    /// Adds a line. Returns a record if this finishes one.
    fn join(&mut self, job: &Job, mut line: Text) -> Option<Text> {
        let Some(multiline) = &job.multiline else { return Some(line) };
        let Some(record) = self.record.as_mut().filter(|record| multiline.continues(&record.text, &line.text)) else {
            return self.record.replace(line);
        };
        if record.text.len() + line.text.len() >= MULTILINE_BYTES_MAX {
            (record.is_cut, line.is_cut) = (true, true);
            return self.record.replace(line);
        }
        record.text.extend(["\n", &line.text]);
        record.extended_at = line.extended_at;
        None
    }
}

/// The size at which an unfinished line is cut. The rest becomes the next record.
pub(super) const RECORD_BYTES_MAX: usize = 1 << 20;
/// The size at which a multi-line record ends. The next line begins a new one.
const MULTILINE_BYTES_MAX: usize = 128 << 10;
/// Maximum time between two fragments of a line that are in different files.
const GAP_MAX: Duration = Duration::from_secs(1);
/// How long an unfinished line waits for its end. A program that buffers its output can pause within a line.
pub(super) const LINE_TIMEOUT: Duration = Duration::from_secs(60);
