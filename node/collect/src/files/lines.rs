//! Splits the bytes of a file into lines, and joins partial lines and multi-line records, separately for each stream.

use std::time::Duration;

use logmesh_base::time::Timestamp;
use logmesh_ingest::text::{Line, Splitter};

use crate::containers;
use crate::job::Job;
use crate::multiline::{Joinable, Joiner};
use crate::settings::Format;
use crate::times::between;

/// The lines of one file on their way to records.
pub(super) struct Lines {
    /// The offset of the next line.
    pub(super) offset: u64,
    splitter: Splitter,
    /// Number of lines that were not valid in their encoding, until they are reported.
    pub(super) misencoded: u64,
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
    record: Joiner<Text>,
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
    pub(super) fn new(job: &Job, offsets: [u64; 2]) -> Self {
        Self {
            offset: offsets[0].min(offsets[1]),
            splitter: Splitter::new(job.encoding, RECORD_BYTES_MAX),
            misencoded: 0,
            finished: Vec::new(),
            streams: offsets.map(|stored| Stream { stored, ..Stream::default() }),
            is_within_line: false,
        }
    }

    /// Notes the first bytes of the file, which show its encoding.
    pub(super) fn set_head(&mut self, head: &[u8]) {
        self.splitter.set_head(head);
        // A position from a time when the file was read as UTF-8 can be within a line feed of UTF-16.
        self.offset = self.offset.next_multiple_of(self.splitter.unit_bytes() as u64);
    }

    /// Returns for each stream the offset of the first line that is not in a finished record.
    pub(super) fn offsets(&self) -> [u64; 2] {
        self.streams.each_ref().map(|stream| {
            let unfinished = stream.record.parts().next().or(stream.partial.as_ref());
            unfinished.and_then(|text| text.offset).unwrap_or(self.offset.max(stream.stored))
        })
    }

    /// Returns whether `bytes` begin with a whole line.
    pub(super) fn has_line(&self, bytes: &[u8]) -> bool {
        self.splitter.clone().lines(bytes, false).next().is_some()
    }

    /// Consumes the whole lines in `bytes`, which begin at `self.offset`. With `is_final`, also consumes the rest.
    pub(super) fn consume(&mut self, job: &Job, now: Timestamp, bytes: &[u8], is_final: bool) {
        let mut splitter = self.splitter.clone();
        splitter.lines(bytes, is_final).for_each(|line| self.add_line(job, now, &line));
        self.splitter = splitter;
    }

    /// Finishes the records that have waited long enough, or all with `is_final`.
    pub(super) fn expire(&mut self, job: &Job, now: Timestamp, is_final: bool) {
        let is_due = |text: &Text, timeout| is_final || between(text.extended_at, now) >= timeout;
        for stream in &mut self.streams {
            if let Some(line) = stream.partial.take_if(|line| is_due(line, LINE_TIMEOUT)) {
                stream.join(job, line, &mut self.finished);
            }
            if stream.record.parts().next_back().is_some_and(|last| is_due(last, job.multiline_timeout)) {
                stream.finish(job, &mut self.finished);
            }
        }
    }

    /// Takes the unfinished records of the previous file.
    pub(super) fn take_over(&mut self, previous: &mut Self) {
        for (stream, previous) in self.streams.iter_mut().zip(&mut previous.streams) {
            (stream.partial, stream.record) = (previous.partial.take(), std::mem::take(&mut previous.record));
            stream.partial.iter_mut().chain(stream.record.parts_mut()).for_each(|text| text.offset = None);
        }
    }

    /// Finishes the records that began in the previous file. They cannot wait, because no position leads back to them.
    pub(super) fn finish_inherited(&mut self, job: &Job) {
        for stream in &mut self.streams {
            if stream.record.parts().any(|text| text.offset.is_none()) {
                stream.finish(job, &mut self.finished);
            }
            self.finished.extend(stream.partial.take_if(|text| text.offset.is_none()));
        }
    }

    fn add_line(&mut self, job: &Job, now: Timestamp, line: &Line<'_>) {
        let offset = self.offset;
        self.offset += line.length as u64;
        self.misencoded += u64::from(line.is_misencoded);
        let is_cut = std::mem::replace(&mut self.is_within_line, line.is_unfinished) || line.is_unfinished;
        // A blank line of a plain file counts only within a stack trace. A container's empty line has a prefix.
        if line.is_blank() && (job.multiline.is_none() || job.format != Format::Plain) {
            return;
        }
        let fragment = containers::decode(job.format, &line.text);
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
            stream.join(job, line, &mut self.finished);
        }
        let mut line = stream.partial.take().unwrap_or(empty);
        line.text.push_str(&fragment.text);
        line.extended_at = now;
        if fragment.is_partial && line.text.len() < RECORD_BYTES_MAX {
            stream.partial = Some(line);
        } else {
            line.is_cut |= fragment.is_partial;
            stream.join(job, line, &mut self.finished);
        }
    }
}

impl Stream {
    /// Adds a line, and appends the records that it finishes to `finished`.
    fn join(&mut self, job: &Job, line: Text, finished: &mut Vec<Text>) {
        match &job.multiline {
            Some(multiline) => self.record.add(multiline, line, finished),
            None => finished.push(line),
        }
    }

    fn finish(&mut self, job: &Job, finished: &mut Vec<Text>) {
        job.multiline.iter().for_each(|multiline| self.record.finish(multiline, finished));
    }
}

impl Joinable for Text {
    fn text(&self) -> &str {
        &self.text
    }

    fn append(&mut self, line: Self) {
        self.text.extend(["\n", &line.text]);
        self.extended_at = line.extended_at;
    }

    fn mark_cut(&mut self) {
        self.is_cut = true;
    }
}

/// The size at which an unfinished line is cut. The rest becomes the next record.
pub(super) const RECORD_BYTES_MAX: usize = 1 << 20;
/// Maximum time between two fragments of a line that are in different files.
const GAP_MAX: Duration = Duration::from_secs(1);
/// How long an unfinished line waits for its end. A program that buffers its output can pause within a line.
pub(super) const LINE_TIMEOUT: Duration = Duration::from_secs(60);
