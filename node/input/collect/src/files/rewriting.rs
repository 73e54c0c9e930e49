//! Tells old lines from new ones when a program writes its file again.
//!
//! Equal lines with equal timestamps are the same lines, so reading continues after the last one that is known. Without
//! timestamps, the same content is the output of another run, and the same content with more lines is the same log.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use jiff::tz::TimeZone;
use logmesh_base::time::Timestamp;
use logmesh_ingest::table::{Columns, Row, Table};
use logmesh_ingest::text::{Line, Splitter, UTF_8};
use logmesh_ingest::timestamps::{TimestampFormat, TimestampReader};

use super::content::Content;
use super::position::{HEAD_BYTES, Likeness, Position, Stamp};
use crate::job::Job;
use crate::times::between;

/// The relation of a new file to the one that had its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sequel {
    /// The bytes before this offset were read in the earlier file.
    ContinuesAt(u64),
    /// The file begins like the earlier one, and its writer may not have finished.
    Undecided,
    New,
}

/// A file that was truncated or deleted.
#[derive(Clone, Copy)]
pub(super) struct Earlier<'a> {
    pub(super) position: &'a Position,
    /// Whether this has only just happened.
    pub(super) is_recent: bool,
}

/// A file that has not been read yet.
pub(super) struct Successor<'a> {
    pub(super) job: &'a Job,
    pub(super) content: &'a mut Content,
    /// The offset after its data.
    pub(super) end: u64,
    pub(super) modified: Timestamp,
}

impl Successor<'_> {
    pub(super) fn compare(self, now: Timestamp, earlier: Earlier<'_>) -> io::Result<Sequel> {
        let Earlier { position: earlier, is_recent } = earlier;
        let bytes = self.content.read(0, self.end.min(SEARCH_BYTES_MAX) as usize)?;
        let likeness = earlier.fingerprint.compare(&bytes, self.content)?;
        let offset = earlier.offsets[0];
        let is_longer = likeness == Likeness::Same && self.end > offset;
        Ok(match self.find_tail(&bytes, earlier, likeness) {
            Some(found) => Sequel::ContinuesAt(found),
            // An unfinished first line cannot be compared yet.
            None if !is_recent || (likeness == Likeness::Different && bytes.contains(&b'\n')) => Sequel::New,
            None if is_longer => Sequel::ContinuesAt(offset),
            None if between(self.modified, now) < WRITE_WAIT => Sequel::Undecided,
            None => Sequel::New,
        })
    }

    /// Returns the offset after the last bytes that were read in the earlier file, if they begin with a dated line.
    fn find_tail(&self, bytes: &[u8], earlier: &Position, likeness: Likeness) -> Option<u64> {
        let (tail, length) = earlier.fingerprint.tail();
        let (mut splitter, mut table) = (Splitter::new(self.job.encoding, usize::MAX), Table::new(&self.job.header));
        // After a plain truncation, a program can write the same line again within the same second.
        let was_quiet = earlier.written_after > earlier.stamp.modified.saturating_add(WRITE_WAIT);
        let (is_same_log, mut first_time) = (was_quiet || earlier.fingerprint.has_first_line(bytes), None);
        for (number, line) in splitter.lines(bytes, true).filter(|line| !line.is_blank()).enumerate() {
            table.add(&line.text);
            let (start, time) = (start_of(&line, bytes), || time_of(self.modified, table.columns(), &line.text));
            first_time = first_time.or_else(|| (number < FIRST_LINES).then(time).flatten());
            let (window, after) = bytes[start..].split_at_checked(length)?;
            let is_end = |byte: Option<&u8>| byte.is_none_or(|byte| b"\r\n\0}".contains(byte));
            if (likeness == Likeness::Same && start as u64 != tail) || !(is_end(window.last()) || is_end(after.first()))
            {
                continue;
            }
            let is_old = |time| is_same_log || first_time.is_some_and(|first| first < time);
            if earlier.fingerprint.has_tail(window) && time().is_some_and(is_old) {
                return Some((start + length) as u64);
            }
        }
        None
    }
}

/// Returns whether a file that was read to its end has been written again with the same size, and has no timestamps.
pub(super) fn is_rerun(position: &Position, metadata: &Metadata, content: &mut Content) -> io::Result<bool> {
    let (old, new) = (position.stamp, Stamp::of(metadata));
    // `touch` sets both times.
    let is_touched = (metadata.atime(), metadata.atime_nsec()) == (metadata.mtime(), metadata.mtime_nsec());
    let is_written = old.inode.1 == new.inode.1 && old.bytes == new.bytes && old.modified < new.modified && !is_touched;
    let was_read = (1..=RERUN_BYTES_MAX).contains(&new.bytes) && position.offsets[0] == new.bytes;
    if !is_written || !was_read || position.is_rotated || position.times.has_timestamps() || !content.is_local() {
        return Ok(false);
    }
    let head = content.read(0, HEAD_BYTES)?;
    Ok(Splitter::new(Some(UTF_8), usize::MAX)
        .lines(&head, true)
        .all(|line| time_of(new.modified, None, &line.text).is_none()))
}

/// Returns the time of a line, only to compare it with others of its file.
pub(super) fn time_of(latest: Timestamp, columns: Option<&Columns>, line: &str) -> Option<i64> {
    let latest = jiff::Timestamp::from_nanosecond(latest.as_nanos().into()).ok()?;
    let reader = TimestampReader { format: TimestampFormat::Common, zone: TimeZone::UTC, latest };
    Row::of(columns, line).time(&reader, line.as_bytes()).nanos()
}

/// Returns the index of a line's text in the bytes from which it was split. The line must not be blank.
pub(super) fn start_of(line: &Line<'_>, bytes: &[u8]) -> usize {
    line.bytes.as_ptr().addr() - bytes.as_ptr().addr()
}

/// Returns the bytes of a JSON export without the bracket at their end, which its writer replaces to add an object.
pub(super) fn without_closing(bytes: &[u8]) -> &[u8] {
    let inner = bytes.trim_ascii_end().strip_suffix(b"]").map(<[u8]>::trim_ascii_end);
    inner.filter(|inner| inner.is_empty() || inner.ends_with(b"}")).unwrap_or(bytes)
}

/// Maximum size of a file that is read again because it was written again with the same content.
const RERUN_BYTES_MAX: u64 = 1 << 20;
/// Number of bytes at the beginning of a file that are searched for the last known line.
const SEARCH_BYTES_MAX: u64 = 32 << 20;
/// Number of lines among which the first timestamp of a file is looked for.
const FIRST_LINES: usize = 100;
/// How long a file must be unchanged to count as written.
const WRITE_WAIT: Duration = Duration::from_secs(2);
