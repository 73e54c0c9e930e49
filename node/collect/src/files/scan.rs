//! Matches the files on the disk with the known positions.
//!
//! An open file is identified by its inode, which cannot be reused while it is open. Every other file must match a
//! fingerprint. A rotated file is one of three things: a known file or its successor, which continues at the position;
//! a copy of a file that still exists, which is not read; or a new file, which is read from its beginning.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use logmesh_protocol::time::Timestamp;
use tracing::warn;

use super::content::Content;
use super::listing::{Kind, Listed, Listing, describe};
use super::position::{Fingerprint, HEAD_BYTES, Likeness, Position, Stamp, TAIL_BYTES};
use super::reader::{Reader, State};
use super::{Files, Known, count_truncation};
use crate::settings::Start;
use crate::times::{Times, between};

/// A file that has just been opened.
struct Candidate<'a> {
    listed: &'a Listed,
    stamp: Stamp,
    content: Content,
    head: Vec<u8>,
}

enum Identity {
    Continues(u64, Likeness),
    CopyOf(u64),
    New,
}

impl Files {
    /// Opens the files that have unread lines or may get some.
    pub(super) fn scan(&mut self, now: Timestamp) {
        let Listing { files, directories, mut problems, .. } = Listing::search(&self.jobs);
        self.directories = directories;
        for (job, status) in self.statuses.iter_mut().enumerate() {
            status.files = Some(files.iter().filter(|file| file.job == job).count() as u64);
            (status.lag_bytes, status.problem) = (Some(0), problems.remove(&job));
        }
        let (mut unread, idle) = self.locate(now, &files);
        // Originals must be known before their copies, and older files have the first claim to a position.
        unread.sort_by_key(|file| (file.kind, file.stamp.modified));
        let mut free = self.close_idle(unread.len());
        // Only a scan notices that a closed file grows.
        self.must_scan |= unread.len() + idle.len() > free;
        for (at, file) in unread.iter().chain(&idle).enumerate() {
            if free == 0 && !self.skips(file) {
                *self.statuses[file.job].lag_bytes.get_or_insert(0) +=
                    if at < unread.len() { file.stamp.bytes } else { 0 };
                continue;
            }
            match self.open(now, file) {
                Ok(is_open) => free = free.saturating_sub(is_open.into()),
                Err(error) if error.kind() == ErrorKind::NotFound => self.must_scan = true,
                Err(error) => self.statuses[file.job].problem = Some(describe(&file.path, &error)),
            }
        }
        self.forget_gone(now);
    }

    /// Notes which known files still exist. Returns the closed files that may have unread lines, and those that may get
    /// some.
    fn locate<'a>(&mut self, now: Timestamp, files: &'a [Listed]) -> (Vec<&'a Listed>, Vec<&'a Listed>) {
        let mut unknown: HashMap<_, _> = files.iter().map(|file| (file.stamp.inode, file)).collect();
        let mut idle = Vec::new();
        for (id, known) in &mut self.known {
            let Some(reader) = &mut known.reader else { continue };
            let listed = (reader.state != State::Truncated).then(|| unknown.remove(&known.position.stamp.inode));
            let kind = listed.flatten().map(|file| file.kind);
            if std::mem::replace(&mut known.kind, kind) != kind {
                reader.changed_at = now;
                known.position.is_rotated |= kind > Some(Kind::Current);
                self.changed.insert(*id);
            }
        }
        for known in self.known.values_mut().filter(|known| known.reader.is_none()) {
            let Position { stamp, unread_bytes, .. } = known.position;
            let listed = unknown.get(&stamp.inode).copied().filter(|file| file.stamp == stamp);
            known.kind = listed.map(|file| file.kind);
            if listed.is_some() && unread_bytes == 0 && known.gone_since.is_none() {
                idle.extend(unknown.remove(&stamp.inode).filter(|file| file.kind == Kind::Current));
            }
        }
        self.copies.retain(|stamp, original| {
            let is_listed = unknown.get(&stamp.inode).is_some_and(|file| file.stamp == *stamp);
            is_listed && self.known.get(original).is_some_and(Known::exists)
        });
        (unknown.into_values().filter(|file| !self.copies.contains_key(&file.stamp)).collect(), idle)
    }

    /// Closes idle files until `wanted` files can be opened. Returns how many can be opened.
    fn close_idle(&mut self, wanted: usize) -> usize {
        let mut free = self.open_max.saturating_sub(self.known.values().filter(|known| known.reader.is_some()).count());
        let mut idle: Vec<_> = self.known.values_mut().filter(|known| free < wanted && known.is_idle()).collect();
        idle.sort_by_key(|known| known.position.stamp.modified);
        for known in idle.into_iter().take(wanted.saturating_sub(free)) {
            (known.reader, self.must_scan) = (None, true);
            free += 1;
        }
        free
    }

    /// Opens a file and gives it a position. Returns whether it stays open.
    fn open(&mut self, now: Timestamp, listed: &Listed) -> io::Result<bool> {
        let candidate = Candidate::open(now, listed)?;
        self.must_scan |= candidate.is_none();
        let Some(mut candidate) = candidate else { return Ok(false) };
        let (id, mut position) = match self.identify(&mut candidate)? {
            Identity::CopyOf(original) => {
                self.copies.insert(candidate.stamp, original);
                return Ok(false);
            }
            Identity::Continues(id, likeness) => (id, candidate.continue_at(&self.known[&id].position, likeness)),
            Identity::New => (self.next_id, candidate.first_position(self.next_id, self.skips(listed))?),
        };
        self.next_id = self.next_id.max(id + 1);
        let job = &self.jobs[listed.job];
        (position.job, position.is_rotated) = (job.name.clone(), listed.kind != Kind::Current);
        let mut reader = Reader::new(job, now, candidate.content, &position);
        reader.set_head(&mut position, &candidate.head);
        reader.is_own = std::fs::metadata("/dev/stderr").is_ok_and(|own| Stamp::of(&own).inode == listed.stamp.inode);
        let reader = (!self.skips(listed)).then(|| Box::new(reader));
        let (is_open, kind, behind_since) = (reader.is_some(), Some(listed.kind), Some(now));
        let previous =
            self.known.insert(id, Known { reader, kind, behind_since, ..Known::new(Some(listed.job), position) });
        if previous.is_some_and(|previous| previous.state() == Some(State::Truncated)) {
            count_truncation(&mut self.statuses[listed.job], &listed.log);
        }
        self.changed.insert(id);
        Ok(is_open)
    }

    /// Returns whether the present content of a file is left out, because its job starts at the end.
    fn skips(&self, file: &Listed) -> bool {
        self.start == Start::End && self.new_jobs.contains(&file.job)
    }

    fn identify(&mut self, candidate: &mut Candidate<'_>) -> io::Result<Identity> {
        let (stamp, is_rotated) = (candidate.stamp, candidate.listed.kind != Kind::Current);
        let mut related: Vec<_> =
            self.known.iter_mut().rev().filter(|(_, known)| candidate.is_related(&known.position)).collect();
        related.sort_by_key(|(_, known)| (known.position.stamp != stamp, known.position.stamp.inode != stamp.inode));
        let mut identity = Identity::New;
        for (id, known) in related {
            // The original may have grown or been truncated since its last check.
            if let Some(reader) = &mut known.reader {
                reader.verify(&mut known.position)?;
            }
            let position = &known.position;
            if !candidate.may_continue(known) {
                continue;
            }
            let is_free = !known.exists() || position.stamp.inode == stamp.inode;
            let may_be_original = known.kind < Some(candidate.listed.kind);
            // A shorter copy must be older than the lines that it lacks.
            let is_older = stamp.modified <= position.stamp.modified.saturating_add(COPY_WAIT);
            match position.fingerprint.compare(&candidate.head, &mut candidate.content)? {
                Likeness::Same if is_free => return Ok(Identity::Continues(*id, Likeness::Same)),
                Likeness::Same if is_rotated || known.kind.is_none() => identity = Identity::CopyOf(*id),
                Likeness::Shorter if is_rotated && !is_free && may_be_original => {
                    identity = Identity::CopyOf(*id);
                }
                Likeness::Shorter if is_rotated && is_free && is_older => {
                    identity = Identity::Continues(*id, Likeness::Shorter)
                }
                Likeness::Same | Likeness::Shorter | Likeness::Different => {}
            }
        }
        Ok(identity)
    }

    /// Counts the unread bytes of files that have disappeared, and removes their positions after a while.
    fn forget_gone(&mut self, now: Timestamp) {
        let mut gone = Vec::new();
        for (id, known) in self.known.iter_mut().filter(|(_, known)| known.reader.is_none() && known.kind.is_none()) {
            let age = between(*known.gone_since.get_or_insert(now), now);
            gone.push((age, *id));
            let Some(job) = known.job.filter(|_| age >= LOST_AFTER && known.position.unread_bytes > 0) else {
                continue;
            };
            let bytes = std::mem::take(&mut known.position.unread_bytes);
            // If the file returns, it must not count as read to its end.
            known.position.stamp.bytes = 0;
            warn!(file = known.position.log, bytes, "file disappeared before it was read to its end");
            self.statuses[job].lost_bytes += bytes;
            self.changed.insert(*id);
        }
        gone.sort_unstable();
        for (rank, (age, id)) in gone.into_iter().enumerate() {
            if rank >= GONE_MAX || age >= FORGET_AFTER {
                self.known.remove(&id);
                self.changed.insert(id);
            }
        }
    }
}

impl Known {
    /// Returns whether the file can still be read, under a name or through its descriptor.
    fn exists(&self) -> bool {
        self.state().map_or(self.kind.is_some(), |state| state != State::Truncated)
    }
}

impl<'a> Candidate<'a> {
    /// Opens a file. Returns `None` if it was replaced since the search, or if it may be an unfinished copy.
    fn open(now: Timestamp, listed: &'a Listed) -> io::Result<Option<Self>> {
        let mut content = Content::new(File::open(&listed.path)?, listed.kind == Kind::Compressed);
        let stamp = Stamp::of(&content.metadata()?);
        let is_fresh = between(stamp.modified, now) < COPY_WAIT;
        let is_compressing = is_fresh && content.is_gzip() && listed.path.with_extension("").exists();
        if stamp.inode != listed.stamp.inode || is_compressing {
            return Ok(None);
        }
        let head = content.read(0, HEAD_BYTES)?;
        let has_line = head.len() == HEAD_BYTES || head.contains(&b'\n');
        Ok((listed.kind == Kind::Current || has_line || !is_fresh).then_some(Self { listed, stamp, content, head }))
    }

    /// Returns whether a position can belong to this file or to its original.
    fn is_related(&self, position: &Position) -> bool {
        let Listed { log, path, kind, .. } = self.listed;
        // Some programs rotate `app.log` to a name such as `app-2026-12-17.log.gz`.
        let has_own_name = *kind == Kind::Compressed && path.as_os_str().len() <= log.len() + ".gz".len();
        let may_be_renamed = has_own_name || position.stamp.inode == self.stamp.inode;
        let is_near = || Path::new(&position.log).parent() == path.parent();
        position.log == *log || position.stamp == self.stamp || (may_be_renamed && is_near())
    }

    /// Returns whether a matching fingerprint would be evidence that this file has the lines of `known`.
    fn may_continue(&self, known: &Known) -> bool {
        let Position { stamp, fingerprint, is_rotated, .. } = known.position;
        if stamp == self.stamp || fingerprint.head_bytes() == 0 {
            return stamp == self.stamp;
        }
        // The number of a device can change when the host restarts.
        let has_same_inode = stamp.inode.1 == self.stamp.inode.1 && known.reader.is_none();
        // A new file can begin with the same few lines as the old one. A long match means that an editor or rsync has
        // replaced the file.
        self.listed.kind != Kind::Current || (!is_rotated && (has_same_inode || fingerprint.head_bytes() == HEAD_BYTES))
    }

    fn continue_at(&self, known: &Position, likeness: Likeness) -> Position {
        let offset = known.offsets[0].min(known.offsets[1]);
        let unread_bytes = self.stamp.bytes.saturating_sub(if self.content.is_gzip() { 0 } else { offset });
        let fingerprint = if likeness == Likeness::Same { known.fingerprint } else { Fingerprint::default() };
        Position { stamp: self.stamp, unread_bytes, fingerprint, ..known.clone() }
    }

    fn first_position(&mut self, id: u64, is_skipped: bool) -> io::Result<Position> {
        let mut fingerprint = Fingerprint::default();
        let offset = match (is_skipped, self.content.is_gzip()) {
            (false, _) => 0,
            (true, true) => i64::MAX as u64,
            (true, false) => {
                let tail = self.stamp.bytes.saturating_sub(TAIL_BYTES as u64);
                fingerprint.set_tail(tail, &self.content.read(tail, TAIL_BYTES)?);
                self.stamp.bytes
            }
        };
        Ok(Position {
            job: String::new(),
            is_rotated: false,
            log: self.listed.log.clone(),
            stamp: self.stamp,
            fingerprint,
            offsets: [offset; 2],
            unread_bytes: self.stamp.bytes.saturating_sub(offset),
            times: Times::of_file(id),
        })
    }
}

/// How long a copy must be unchanged to count as finished.
const COPY_WAIT: Duration = Duration::from_secs(2);
/// How long a file must be gone, without a copy, before its unread bytes count as lost.
const LOST_AFTER: Duration = Duration::from_secs(20);
/// How long the position of a missing file is kept. The file may be on a disk that is not mounted yet.
const FORGET_AFTER: Duration = Duration::from_secs(86_400);
/// Maximum positions of missing files. The oldest are removed.
const GONE_MAX: usize = 10_000;
