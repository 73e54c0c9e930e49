//! Follows one open file and turns its new bytes into records.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use logmesh_base::time::Timestamp;
use logmesh_ingest::CutAt;
use logmesh_ingest::table::{LOCAL_NUMBERS, Row, UNFIT};
use logmesh_ingest::text::{UNMARKED, describe_misencoded};

use super::content::Content;
use super::dating::{Bounds, Dating, Source};
use super::lines::{LINE_TIMEOUT, Lines, READ_BYTES, RECORD_BYTES_MAX};
use super::listing::Kind;
use super::losses::{Loss, cut_bytes};
use super::position::{HEAD_BYTES, Likeness, Position, Stamp};
use super::rewriting::{Earlier, Sequel, Successor, is_rerun};
use crate::access::Access;
use crate::collected::{Collected, Labels, OWN_NAME, OwnLimit, Record, labels_of};
use crate::containers::{PodLog, STREAMS, docker_labels, docker_mark};
use crate::job::Job;
use crate::multiline::is_frame;
use crate::pods::{Container, Pods, Verdict};
use crate::settings::Format;
use crate::status::SourceStatus;
use crate::times::between;
use crate::unknown::UNKNOWN_LABELS;

/// An open file.
pub(super) struct Reader {
    content: Content,
    /// The offset after the data, when the file had the stamp of its position.
    end: u64,
    lines: Lines,
    /// Whether the file was written again, so that the next read must begin at its start.
    is_rewound: bool,
    /// The labels of each stream. `None` until they are known.
    labels: Option<[Arc<Labels>; 2]>,
    /// Whether a container's labels are still missing.
    lacks_labels: bool,
    /// Set for the log of a pod, together with the labels.
    container: Option<Arc<Container>>,
    /// Whether this is the log of a Logmesh node.
    pub(super) is_own: bool,
    /// The labels that an earlier run has found. A deleted container reveals none.
    pub(super) saved_labels: Option<Labels>,
    pub(super) state: State,
    /// Whether the lines of a pod may be read. Other files are always allowed.
    pub(super) verdict: Verdict,
    /// Whether it was reported that the lines are skipped.
    is_skip_reported: bool,
    /// The unread bytes that were cut off the file, until they are reported.
    pub(super) cut_bytes: u64,
    pub(super) is_deleted: bool,
    pub(super) opened_at: Timestamp,
    /// The time at which the last write, rename or deletion was noticed.
    pub(super) changed_at: Timestamp,
    dating: Dating,
}

/// The next step of a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// The file may have unread lines.
    Behind,
    /// All whole lines are read.
    AtEnd,
    /// The file no longer has the content that was read. The reader must be closed.
    Truncated,
    /// Everything is read, and no more is expected. The reader must be closed.
    Done,
}

/// The surroundings of a read.
pub(super) struct Context<'a> {
    pub(super) now: Timestamp,
    /// Whether no run will follow, so that nothing may wait.
    pub(super) is_ending: bool,
    pub(super) job: &'a Job,
    pub(super) access: &'a Access,
    pub(super) pods: Option<&'a Pods>,
    pub(super) own: &'a mut OwnLimit,
    pub(super) status: &'a mut SourceStatus,
    pub(super) collected: &'a mut Collected,
}

impl Reader {
    pub(super) fn new(job: &Job, now: Timestamp, content: Content, end: u64, position: &Position) -> Self {
        Self {
            content,
            end,
            lines: Lines::new(job, position),
            is_rewound: false,
            labels: None,
            lacks_labels: true,
            container: None,
            is_own: false,
            saved_labels: None,
            state: State::Behind,
            verdict: Verdict::Allowed,
            is_skip_reported: false,
            cut_bytes: 0,
            is_deleted: false,
            opened_at: now,
            changed_at: now,
            dating: Dating::new(),
        }
    }

    /// Notices whether the file has changed. For an unchanged file, this costs one system call.
    pub(super) fn check(&mut self, now: Timestamp, position: &mut Position) -> io::Result<()> {
        let metadata = self.content.metadata()?;
        let stamp = Stamp::of(&metadata);
        self.is_deleted = metadata.nlink() == 0;
        // A write to a file that is mapped into memory need not change its stamp.
        if stamp == position.stamp && !(self.end < stamp.bytes && self.content.has_data_at(self.end)?) {
            if position.unread_bytes == 0 {
                position.written_after = now;
            }
            return Ok(());
        }
        let is_rerun = is_rerun(position, &metadata, &mut self.content)?;
        if is_rerun && between(stamp.modified, now) < RERUN_WAIT {
            return Ok(());
        }
        let earlier_end = std::mem::replace(&mut self.end, self.content.end(stamp.bytes)?);
        if !self.verify(position).inspect_err(|_| self.end = earlier_end)? {
            self.end = earlier_end;
            return Ok(());
        }
        if self.state == State::Behind && !is_rerun {
            self.cut_bytes += cut_bytes(earlier_end, self.end, position.unread_bytes);
        }
        position.unread_bytes = (position.unread_bytes + self.end).saturating_sub(earlier_end);
        if is_rerun {
            position.seek(0, self.end);
            self.is_rewound = true;
        }
        (position.stamp, self.changed_at, self.state) = (stamp, now, State::Behind);
        self.content.handle_changed()
    }

    /// Returns whether the file still has the content that was read, and extends its fingerprint.
    pub(super) fn verify(&mut self, position: &mut Position) -> io::Result<bool> {
        if self.content.is_gzip() {
            return Ok(true);
        }
        let head = self.content.read(0, HEAD_BYTES)?;
        if self.state == State::Truncated || position.fingerprint.compare(&head, &mut self.content)? != Likeness::Same {
            self.state = State::Truncated;
            return Ok(false);
        }
        self.set_head(position, &head);
        Ok(true)
    }

    /// Notes the first bytes of the file.
    pub(super) fn set_head(&mut self, position: &mut Position, head: &[u8]) {
        self.lines.set_head(head);
        let data = if self.content.is_gzip() { head } else { head.get(..self.end as usize).unwrap_or(head) };
        position.fingerprint.set_head(if data.len() < HEAD_BYTES { self.lines.lasting(data) } else { data });
    }

    /// Returns why the rest of a compressed file cannot be read.
    pub(super) fn damage(&self) -> Option<&str> {
        self.content.damage()
    }

    /// Returns a loss that is not reported yet.
    pub(super) fn take_loss(&mut self) -> Option<Loss> {
        if self.verdict == Verdict::Skipped && !self.is_at_start() && !self.is_skip_reported {
            self.is_skip_reported = true;
            return Some(Loss::UnknownPod);
        }
        (self.cut_bytes > 0).then(|| Loss::Unread(std::mem::take(&mut self.cut_bytes)))
    }

    /// Returns the labels that all streams share, unless some are still missing.
    pub(super) fn known_labels(&self) -> Option<Labels> {
        let mut labels = Labels::clone(&self.labels.as_ref().filter(|_| !self.lacks_labels)?[0]);
        labels.remove("stream");
        Some(labels)
    }

    pub(super) fn is_at_start(&self) -> bool {
        self.lines.offset == 0
    }

    /// Takes the unfinished records of the previous file, whose position passes them. The caller must read this file in the
    /// same poll, which finishes them.
    pub(super) fn take_over(&mut self, previous: &mut Self, position: &mut Position) {
        (self.labels, self.lacks_labels, self.is_own) =
            (previous.labels.clone(), previous.lacks_labels, previous.is_own);
        self.container.clone_from(&previous.container);
        self.verdict = previous.verdict;
        self.lines.take_over(&mut previous.lines);
        previous.lines.save(position);
    }

    /// Skips the lines that were read in the earlier file with this name.
    pub(super) fn resume(
        &mut self,
        job: &Job,
        now: Timestamp,
        position: &mut Position,
        earlier: Earlier<'_>,
    ) -> io::Result<Sequel> {
        let successor = Successor { job, content: &mut self.content, end: self.end, modified: position.stamp.modified };
        let sequel = successor.compare(now, earlier)?;
        if let Sequel::ContinuesAt(offset) = sequel {
            position.seek(offset, self.end);
            position.is_within = earlier.position.is_within.map(|is_within| is_within && offset > 0);
            position.fingerprint.take_tail(&earlier.position.fingerprint, offset);
            (position.times, self.lines) = (earlier.position.times, Lines::new(job, position));
            self.verify(position)?;
        }
        Ok(sequel)
    }

    /// Reads the next part of the file. `kind` is `None` if the globs no longer match the file.
    pub(super) fn read(
        &mut self,
        context: &mut Context<'_>,
        position: &mut Position,
        kind: Option<Kind>,
    ) -> io::Result<()> {
        let quiet = between(self.changed_at, context.now);
        let is_over = match kind {
            _ if self.content.is_gzip() && context.job.format == Format::Plain => true,
            Some(Kind::Current) => false,
            None if !self.is_deleted => quiet >= MOVED_WAIT,
            None | Some(Kind::Rotated | Kind::Compressed) => quiet >= ROTATED_WAIT,
        };
        let is_final = is_over || quiet >= LINE_TIMEOUT || context.is_ending;
        let mut outcome = Ok(());
        if std::mem::take(&mut self.is_rewound) {
            self.lines = Lines::new(context.job, position);
        }
        if self.state == State::Behind || (self.state == State::AtEnd && is_final && position.unread_bytes > 0) {
            if !self.find_labels(context, &position.log) {
                return Ok(());
            }
            let annotated = self.container.as_ref().and_then(|container| container.multiline.as_ref());
            self.lines.set_multiline(annotated.unwrap_or(&context.job.multiline).as_ref());
            outcome = self.read_lines(context, position, is_final, is_over);
        }
        self.lines.finish_inherited(context.job);
        let is_complete = is_over && !self.is_being_compressed(context.now, position);
        if self.state != State::Behind {
            let is_last = is_complete || self.state == State::Truncated || context.is_ending;
            self.lines.expire(context.job, context.now, is_last);
        }
        self.emit(context, position);
        self.dating.report(&position.log, context.status);
        if self.state == State::AtEnd && !self.content.is_gzip() {
            self.dating.handle_end();
            position.written_after = position.written_after.max(position.stamp.modified).min(context.now);
        }
        context.collected.has_more |= outcome.is_ok() && self.state == State::Behind;
        self.lines.save(position);
        let read_bytes = self.content.bytes_before(position.offsets[0].min(position.offsets[1]));
        position.unread_bytes = self.end.saturating_sub(read_bytes + self.lines.closing_bytes);
        if self.content.is_gzip() {
            // The decoder reads ahead, so it reaches the end of the file before the last line is read.
            position.unread_bytes =
                if is_complete && self.state == State::AtEnd { 0 } else { position.unread_bytes.max(1) };
        }
        if is_over && self.state == State::AtEnd {
            self.state = State::Done;
        }
        outcome
    }

    /// Returns whether a compressed file ends early and may still grow. A later scan opens it again.
    fn is_being_compressed(&self, now: Timestamp, position: &Position) -> bool {
        self.damage().is_some() && between(position.stamp.modified, now) < LINE_TIMEOUT
    }

    fn read_lines(
        &mut self,
        context: &mut Context<'_>,
        position: &mut Position,
        is_final: bool,
        is_over: bool,
    ) -> io::Result<()> {
        let offset = self.lines.offset;
        if let Some(from) = self.lines.forgotten().filter(|_| self.content.is_gzip() || self.end > offset) {
            self.lines.recall(from, &self.content.read(from, (offset - from).min(RECORD_BYTES_MAX as u64) as usize)?);
            if self.lines.forgotten().is_some() {
                self.state = State::Behind;
                return Ok(());
            }
        }
        // Bytes beyond the stamp wait for the next check, because the fingerprint of an empty file proves nothing.
        let end = self.lines.aligned(self.end).min(position.stamp.bytes);
        let known = if self.content.is_gzip() { u64::MAX } else { end.saturating_sub(offset) };
        let mut length = READ_BYTES;
        let mut bytes = self.content.read(offset, known.min(length as u64) as usize)?;
        if bytes.len() == length && !self.lines.has_line(&bytes) {
            length = RECORD_BYTES_MAX;
            bytes = self.content.read(offset, known.min(length as u64) as usize)?;
        }
        // Verify after reading. Otherwise the file could be truncated and filled again between the two.
        if !self.verify(position)? {
            return Ok(());
        }
        if self.lines.offset != offset {
            // The first bytes have shown another encoding, in which no line begins here.
            return Ok(());
        }
        self.state = if bytes.len() < length { State::AtEnd } else { State::Behind };
        let is_final = is_final && self.state == State::AtEnd && !self.is_being_compressed(context.now, position);
        if is_final && !is_over && !context.is_ending {
            bytes.truncate(bytes.len() - self.lines.waiting_bytes(context.job, &bytes));
        }
        let dated = self.lines.consume(context.job, context.now, &bytes, is_final);
        if self.lines.is_unmarked() {
            self.state = State::Behind;
            return Err(io::Error::other(format!("{UNMARKED} with `encoding` in a job of collect.jobs")));
        }
        if self.lines.offset > offset {
            position.fingerprint.set_tail(offset, &bytes[..(self.lines.offset - offset) as usize], dated);
        }
        Ok(())
    }

    /// Passes the finished records on.
    fn emit(&mut self, context: &mut Context<'_>, position: &mut Position) {
        let Some(labels) = self.labels.as_ref().filter(|_| !self.lines.finished.is_empty()) else { return };
        let (job, modified) = (context.job, position.stamp.modified.min(context.now));
        let (timestamps, latest) = (job.timestamps(modified), context.now.saturating_add(FUTURE_MAX));
        let undated = if timestamps.is_none() && !position.is_rotated { context.now } else { modified };
        let appended = position.written_after.min(context.now).saturating_sub(WRITE_DELAY_MAX);
        let is_excluded = self.verdict != Verdict::Allowed || self.container.as_ref().is_some_and(|it| it.is_excluded);
        for (annotation, cause) in self.container.iter().flat_map(|container| &container.faults) {
            context.status.warn((*cause).to_owned(), annotation, &position.log, self.lines.finished.len() as u64);
        }
        let is_annotated = self.container.as_ref().is_some_and(|container| container.multiline.is_some());
        if job.reports_traces && !is_annotated && !is_excluded {
            let frames = self.lines.finished.iter().filter(|record| is_frame(&record.text)).count();
            if frames > 0 {
                context.status.warn(UNJOINED.to_owned(), "multiline", &position.log, frames as u64);
            }
        }
        let mut records = std::mem::take(&mut self.lines.finished).into_iter();
        while let Some(text) = records.next() {
            let (line, fields) = (&text.text, job.extract.fields(&text.text));
            let earliest = if text.offset >= Some(position.history_bytes) { appended } else { Timestamp::MIN };
            let row = Row::of(text.columns.as_deref(), line);
            let (field, following) = (job.extract.timestamp(&fields), records.as_slice());
            let source = field.map_or(Source::Line(&row, following), |field| Source::Field(field, following));
            let find = || self.dating.find(timestamps.as_ref()?, source, line, Bounds { earliest, latest });
            let mut written = text.time.or_else(find);
            let columns = row.fields.iter().filter(|_| job.keeps_columns);
            let metadata = columns.map(|(name, value)| ((*name).to_owned(), value.to_string())).collect();
            if row.is_unfit && job.keeps_columns {
                context.status.warn(UNFIT.to_owned(), "header", &position.log, 1);
            }
            if text.is_misencoded {
                context.status.warn(describe_misencoded(job.encoding), "encoding", &position.log, 1);
            }
            let is_dropped = is_excluded || (!job.drop.is_empty() && job.drop.is_match(line));
            let (labels, bytes) = (labels[text.stream].clone(), line.len());
            let is_unlabelled = self.lacks_labels && labels.contains_key(UNKNOWN_LABELS);
            let cut_at = text.cut_at.value();
            let mut record = Record { labels, time: undated, metadata, line: text.text, is_cut: cut_at.is_some() };
            job.extract.apply(fields, &mut record);
            let is_kept = !is_dropped && job.stages.apply(&mut record, &mut written, context.now, context.status);
            let (written, bytes) = (written.filter(|written| *written <= latest), bytes.max(record.line.len()));
            record.time = self.dating.time(&mut position.times, written, (earliest, undated), bytes);
            context.status.records += 1;
            if !is_kept || (self.is_own && !context.own.admits(record.time)) {
                context.status.dropped += 1;
                continue;
            }
            // A stage may have converted the number.
            if text.columns.is_some() && record.metadata.iter().any(|(_, cell)| has_decimal_comma(cell)) {
                context.status.warn(LOCAL_NUMBERS.to_owned(), "stages", &position.log, 1);
            }
            record.metadata.extend(cut_at.map(|sides| (CutAt::NAME.to_owned(), sides.to_owned())));
            context.status.unlabelled += u64::from(is_unlabelled);
            context.collected.push(record);
        }
    }

    /// Determines the labels, and follows the changes of a pod. Returns false while the file waits for those of its container.
    fn find_labels(&mut self, context: &Context<'_>, log: &str) -> bool {
        let job = context.job;
        let path = (job.format == Format::Cri).then(|| PodLog::parse(log)).flatten();
        let found = context.pods.zip(path.as_ref()).map(|(pods, path)| pods.find(path, self.opened_at, context.now));
        let pod = found.as_ref().filter(|found| found.is_known).map(|found| &found.pod);
        if !self.lacks_labels && (pod.is_none() || pod == self.container.as_ref().map(|container| &container.pod)) {
            return true;
        }
        self.verdict = match found.as_ref().map_or(Verdict::Allowed, |found| found.verdict) {
            Verdict::Pending if context.is_ending => Verdict::Skipped,
            verdict => verdict,
        };
        let mut labels = labels_of([("job", &job.name), ("filename", log)]);
        let further = match job.format {
            Format::Plain => Some(Labels::new()),
            Format::Docker => docker_labels(context.access, Path::new(log)),
            Format::Cri => {
                labels.extend(path.iter().flat_map(PodLog::labels));
                (found.is_none() || pod.is_some()).then(Labels::new)
            }
        };
        self.lacks_labels = further.is_none();
        let is_awaited = found.as_ref().is_some_and(|found| found.is_awaited);
        let may_wait = (is_awaited || between(self.opened_at, context.now) < LABELS_WAIT) && !context.is_ending;
        if self.verdict == Verdict::Pending || (self.lacks_labels && self.labels.is_none() && may_wait) {
            return false;
        }
        self.container = found.zip(path).map(|(found, path)| Arc::new(found.pod.container(path.container)));
        let further = self.container.as_ref().map(|container| container.labels.clone()).or(further);
        let saved = self.saved_labels.clone().filter(|_| self.lacks_labels && self.is_deleted);
        let further = saved.or(further).or_else(|| docker_mark(log));
        // A pod must not override its namespace, because tokens can be limited to one.
        let labels: Labels = further.into_iter().flatten().chain(labels).chain(job.labels.clone()).collect();
        let image = labels.get("image").and_then(|image| image.rsplit('/').next()?.split([':', '@']).next());
        self.is_own |= image == Some(OWN_NAME) || labels.get("container").is_some_and(|name| name == OWN_NAME);
        let of_stream = |stream| Arc::new(labels_of([("stream", stream)]).into_iter().chain(labels.clone()).collect());
        self.labels = Some(match job.format {
            Format::Plain => [Arc::new(labels), Arc::default()],
            Format::Docker | Format::Cri => STREAMS.map(of_stream),
        });
        true
    }
}

/// Returns whether a cell is a number such as `1,5` or `-1.234,5`.
fn has_decimal_comma(cell: &str) -> bool {
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let parts = cell.trim_start_matches(['-', '+']).split_once(',');
    parts.is_some_and(|(whole, fraction)| {
        is_digits(fraction) && whole.split(['.', ' ', '\u{a0}', '\u{202f}']).all(is_digits)
    })
}

const UNJOINED: &str = "each line of a stack trace is a record of its own; the preset \"auto\" joins them";
/// How long a file must keep its size to count as written again. An append changes the time just before the size.
const RERUN_WAIT: Duration = Duration::from_millis(200);
/// How long a rotated or deleted file stays open after its last change. A rotated file is opened again if it grows.
const ROTATED_WAIT: Duration = Duration::from_secs(5);
/// How long a file stays open after its last change if it was moved to a place that no glob matches.
const MOVED_WAIT: Duration = Duration::from_secs(300);
/// How long a new file waits for the labels of its container. After that, it is read with a mark instead.
const LABELS_WAIT: Duration = Duration::from_secs(5);
/// A timestamp that is further in the future is ignored. The usual cause is a wrong time zone.
const FUTURE_MAX: Duration = Duration::from_secs(60);
/// Maximum time by which a guessed timestamp may precede the write of its line. A guess: enough for buffered output.
pub(super) const WRITE_DELAY_MAX: Duration = Duration::from_secs(300);
