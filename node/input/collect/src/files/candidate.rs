//! A file that has just been opened, and the evidence that relates it to known files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use logmesh_base::time::Timestamp;

use super::Known;
use super::content::Content;
use super::listing::{Kind, Listed, originals};
use super::position::{Fingerprint, HEAD_BYTES, Likeness, Position, Stamp, TAIL_BYTES};
use super::rewriting::is_rerun;
use crate::times::{Times, between};

/// A file without a position.
pub(super) struct Candidate<'a> {
    pub(super) listed: &'a Listed,
    pub(super) stamp: Stamp,
    pub(super) content: Content,
    pub(super) head: Vec<u8>,
    /// The offset after the data.
    pub(super) end: u64,
    /// Other logs that can have been rotated to this file.
    former_logs: Vec<String>,
}

impl<'a> Candidate<'a> {
    /// Examines a file. Returns `None` if it was replaced since the search, or if it may be an unfinished copy.
    pub(super) fn open(
        file: Arc<File>,
        known: &BTreeMap<u64, Known>,
        now: Timestamp,
        listed: &'a Listed,
    ) -> io::Result<Option<Self>> {
        let mut content = Content::new(file, listed.kind == Kind::Compressed);
        let stamp = Stamp::of(&content.metadata()?);
        let is_fresh = between(stamp.modified, now) < COPY_WAIT;
        let is_compressing = is_fresh && content.is_gzip() && listed.path.with_extension("").exists();
        if stamp.inode != listed.stamp.inode || is_compressing {
            return Ok(None);
        }
        let (head, end) = (content.read(0, HEAD_BYTES)?, content.end(stamp.bytes)?);
        let has_line = head.len() == HEAD_BYTES || head.contains(&b'\n');
        let former_logs = former_logs(known, listed);
        let may_be_copy = listed.kind != Kind::Current || !former_logs.is_empty();
        Ok((!may_be_copy || has_line || !is_fresh).then_some(Self { listed, stamp, content, head, end, former_logs }))
    }

    /// Returns the time at which the file was created, if the file system records it.
    pub(super) fn created(&self) -> Option<Timestamp> {
        let since_epoch = self.content.metadata().ok()?.created().ok()?.duration_since(UNIX_EPOCH).ok()?;
        Some(Timestamp::from_nanos(0).saturating_add(since_epoch))
    }

    /// Returns whether a position can belong to this file or to its original.
    pub(super) fn is_related(&self, position: &Position) -> bool {
        let Listed { log, path, kind, .. } = self.listed;
        let has_same_inode = position.stamp.inode == self.stamp.inode;
        if position.log == *log || position.stamp == self.stamp {
            return true;
        }
        if self.former_logs.contains(&position.log) {
            // Unrelated logs in other directories can have the same name and the same first lines.
            return has_same_inode || position.fingerprint.head_bytes() == HEAD_BYTES || self.is_near(position);
        }
        // Some programs compress `app.log` to a name such as `app-monday.log.gz`.
        let has_own_name = *kind == Kind::Compressed && path.as_os_str().len() <= log.len() + ".gz".len();
        (has_own_name || has_same_inode) && Path::new(&position.log).parent() == path.parent()
    }

    /// Returns whether this file is in the directory of a position's log, or in a direct subdirectory.
    pub(super) fn is_near(&self, position: &Position) -> bool {
        self.listed.path.ancestors().skip(1).take(2).any(|near| Path::new(&position.log).parent() == Some(near))
    }

    /// Returns whether a rotation of a position's log can have produced the name of this file, or have removed it.
    pub(super) fn may_be_rotation_of(&self, position: &Position) -> bool {
        self.listed.kind != Kind::Current || self.listed.is_gone || self.former_logs.contains(&position.log)
    }

    /// Returns whether a partial match is evidence of a copy. The first line alone suffices only with a rotated name.
    pub(super) fn may_be_shorter_copy(&self, position: &Position) -> bool {
        self.is_near(position) && (self.listed.kind != Kind::Current || self.head.len() == HEAD_BYTES)
    }

    /// Returns whether this file has more bytes than a current file, and so cannot be its copy.
    pub(super) fn is_longer_than(&mut self, known: &Known) -> io::Result<bool> {
        let bytes = known.position.stamp.bytes;
        if known.kind != Some(Kind::Current) {
            return Ok(false);
        }
        Ok(if self.content.is_gzip() { !self.content.read(bytes, 1)?.is_empty() } else { self.stamp.bytes > bytes })
    }

    /// Returns whether a matching fingerprint would be evidence that this file has the lines of `known`.
    pub(super) fn may_continue(&self, known: &Known) -> bool {
        let Position { stamp, fingerprint, is_rotated, .. } = known.position;
        if stamp == self.stamp || fingerprint.head_bytes() == 0 {
            return stamp == self.stamp;
        }
        // The number of a device can change when the host restarts.
        let has_same_inode = stamp.inode.1 == self.stamp.inode.1 && known.reader.is_none();
        // A new file can begin with the same few lines as the old one. A long match means that an editor or rsync has
        // replaced the file.
        self.may_be_rotation_of(&known.position)
            || (!is_rotated && (has_same_inode || fingerprint.head_bytes() == HEAD_BYTES))
    }

    pub(super) fn continue_at(&mut self, known: &Position, likeness: Likeness) -> io::Result<Position> {
        let offset = known.offsets[0].min(known.offsets[1]);
        let unread_bytes = self.end.saturating_sub(if self.content.is_gzip() { 0 } else { offset });
        let fingerprint = if likeness == Likeness::Same { known.fingerprint } else { Fingerprint::default() };
        let mut position = Position { stamp: self.stamp, unread_bytes, fingerprint, ..known.clone() };
        if self.listed.kind == Kind::Current && is_rerun(known, &self.content.metadata()?, &mut self.content)? {
            position.seek(0, self.end);
        }
        Ok(position)
    }

    /// Returns the position of a new file whose present content is history.
    pub(super) fn first_position(&mut self, now: Timestamp, id: u64, is_skipped: bool) -> io::Result<Position> {
        let mut fingerprint = Fingerprint::default();
        let offset = match (is_skipped, self.content.is_gzip()) {
            (false, _) => 0,
            (true, true) => i64::MAX as u64,
            (true, false) => {
                let tail = self.end.saturating_sub(TAIL_BYTES as u64);
                fingerprint.set_tail(tail, &self.content.read(tail, (self.end - tail) as usize)?, None);
                self.end
            }
        };
        Ok(Position {
            job: String::new(),
            is_rotated: false,
            log: self.listed.log.clone(),
            stamp: self.stamp,
            fingerprint,
            offsets: [offset; 2],
            is_within: [false; 2],
            unread_bytes: self.end.saturating_sub(offset),
            history_bytes: if self.content.is_gzip() { u64::MAX } else { self.end },
            written_after: now,
            times: Times::of_file(id),
        })
    }
}

/// Returns the known logs with a former name of a file: those in its directory, or else those one level up, or else the only one
/// anywhere. Several distant logs are ambiguous, and a wrong choice would lose lines.
fn former_logs(known: &BTreeMap<u64, Known>, listed: &Listed) -> Vec<String> {
    let names = former_names(listed);
    let logs = known.values().map(|known| &known.position.log);
    let named = names.iter().flat_map(|name| logs.clone().filter(move |log| log.ends_with(name)));
    let named: BTreeSet<&String> = named.filter(|log| **log != listed.log).collect();
    for directory in listed.path.ancestors().skip(1).take(2) {
        let near: Vec<_> =
            named.iter().copied().filter(|log| Path::new(log).parent() == Some(directory)).cloned().collect();
        if !near.is_empty() {
            return near;
        }
    }
    if named.len() == 1 { named.into_iter().cloned().collect() } else { Vec::new() }
}

/// Returns `/app.log` for `app.1.log`, and for an `app.log.1` without an `app.log` next to it. These are the results of
/// logrotate's `extension` and `olddir`.
fn former_names(listed: &Listed) -> Vec<String> {
    let name = listed.log.rsplit('/').next().unwrap_or_default();
    let (stem, extension) = name.rsplit_once('.').unwrap_or_default();
    let is_moved = listed.kind != Kind::Current && !Path::new(&listed.log).exists();
    originals(stem).map(|stem| format!("/{stem}.{extension}")).chain(is_moved.then(|| format!("/{name}"))).collect()
}

/// How long a copy must be unchanged to count as finished.
pub(super) const COPY_WAIT: Duration = Duration::from_secs(2);
