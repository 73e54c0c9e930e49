//! Matches the files on the disk with the known positions.
//!
//! An open file is identified by its inode, which cannot be reused while it is open. Every other file must match a
//! fingerprint. A rotated file is one of three things: a known file or its successor, which continues at the position;
//! a copy of a file that still exists, which is not read; or a new file, which is read from its beginning.

use std::collections::{HashMap, HashSet};
use std::io::{self, ErrorKind};
use std::time::Duration;

use logmesh_base::time::Timestamp;

use super::candidate::{COPY_WAIT, Candidate};
use super::listing::{Kind, Listed, Listing, describe};
use super::losses::cut_bytes;
use super::position::{Likeness, Position, Stamp};
use super::reader::{Reader, State, WRITE_DELAY_MAX};
use super::{Files, Known, count_truncation};
use crate::settings::Start;
use crate::times::between;

enum Identity {
    Continues(u64, Likeness),
    CopyOf(u64),
    New,
}

impl Files {
    /// Opens the files that have unread lines or may get some.
    pub(super) fn scan(&mut self, now: Timestamp) {
        let Listing { mut files, directories, mut problems, .. } = Listing::search(&self.access, &self.jobs);
        self.watched_since.get_or_insert(now);
        self.directories = directories;
        for (job, status) in self.statuses.iter_mut().enumerate() {
            status.files = Some(files.iter().filter(|file| file.job == job).count() as u64);
            (status.lag_bytes, status.problem) = (Some(0), problems.remove(&job));
        }
        self.descriptors.add_gone(&mut files, self.open_max);
        let (mut unread, idle) = self.locate(now, &files);
        let inodes: HashSet<_> = self.known.values().map(|known| known.position.stamp.inode).collect();
        let has_stayed = |file: &Listed| file.kind == Kind::Current && inodes.contains(&file.stamp.inode);
        // Originals must be known before their copies, and older files have the first claim to a position.
        unread.sort_by_key(|file| (file.kind, !has_stayed(file), file.stamp.modified));
        let mut free = self.close_idle(unread.len());
        // Only a scan notices that a closed file grows.
        self.must_scan |= unread.len() + idle.len() > free;
        let mut waiting = HashSet::new();
        self.is_crowded = false;
        for (at, file) in unread.iter().chain(&idle).enumerate() {
            if free == 0 && !self.skips(file) {
                self.is_crowded |= at < unread.len();
                waiting.extend((file.is_gone && at < unread.len()).then_some(file.stamp.inode));
                *self.statuses[file.job].lag_bytes.get_or_insert(0) +=
                    if at < unread.len() { file.stamp.bytes } else { 0 };
                continue;
            }
            match self.open(now, file) {
                Ok(true) => free = free.saturating_sub(1),
                Ok(false) if self.skips(file) || self.copies.contains_key(&file.stamp) => {}
                Ok(false) => _ = waiting.insert(file.stamp.inode),
                Err(error) if error.kind() == ErrorKind::NotFound => self.must_scan = true,
                Err(error) => self.statuses[file.job].problem = Some(describe(&file.path, &error)),
            }
        }
        self.descriptors.keep(&waiting);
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
            if let Some(file) = listed.flatten() {
                known.path.clone_from(&file.path);
            }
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
            let Some(file) = listed else { continue };
            known.path.clone_from(&file.path);
            known.missed_since = None;
            if unread_bytes == 0 && known.gone_since.is_none() {
                idle.extend(unknown.remove(&stamp.inode).filter(|file| file.kind == Kind::Current));
            }
        }
        self.undecided.retain(|inode, _| unknown.contains_key(inode));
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
        let candidate = Candidate::open(self.descriptors.open(&self.access, listed)?, &self.known, now, listed)?;
        self.must_scan |= candidate.is_none();
        let Some(mut candidate) = candidate else { return Ok(false) };
        let (id, mut position) = match self.identify(now, &mut candidate)? {
            Identity::CopyOf(original) if listed.kind == Kind::Current && self.known[&original].kind.is_some() => {
                if between(*self.undecided.entry(candidate.stamp.inode).or_insert(now), now) < TRUNCATION_WAIT {
                    self.must_scan = true;
                    return Ok(false);
                }
                (self.next_id, self.first_position(now, &mut candidate)?)
            }
            Identity::CopyOf(original) => {
                self.copies.insert(candidate.stamp, original);
                return Ok(false);
            }
            Identity::Continues(id, likeness) => (id, candidate.continue_at(&self.known[&id].position, likeness)?),
            Identity::New => (self.next_id, self.first_position(now, &mut candidate)?),
        };
        self.next_id = self.next_id.max(id + 1);
        let job = &self.jobs[listed.job];
        (position.job, position.is_rotated) = (job.name.clone(), listed.kind != Kind::Current);
        let earlier = self.known.get(&id).filter(|_| !candidate.content.is_gzip()).map(|known| &known.position);
        let mut reader = Reader::new(job, now, candidate.content, candidate.end, &position);
        reader.cut_bytes = earlier.map_or(0, |it| {
            cut_bytes(it.offsets[0].min(it.offsets[1]).saturating_add(it.unread_bytes), candidate.end, it.unread_bytes)
        });
        reader.set_head(&mut position, &candidate.head);
        reader.is_own = std::fs::metadata("/dev/stderr").is_ok_and(|own| Stamp::of(&own).inode == listed.stamp.inode);
        let note = self.known.get(&id).map(|known| known.note.clone()).unwrap_or_default();
        reader.saved_labels = Some(note.labels.clone()).filter(|labels| !labels.is_empty());
        if listed.is_gone {
            reader.check(now, &mut position)?;
        }
        let reader = (!self.skips(listed)).then(|| Box::new(reader));
        let (is_open, kind, behind_since) = (reader.is_some(), (!listed.is_gone).then_some(listed.kind), Some(now));
        let known = Known { note, ..Known::new(Some(listed.job), position) };
        let previous = self.known.insert(id, Known { reader, kind, path: listed.path.clone(), behind_since, ..known });
        if previous.is_some_and(|previous| previous.state() == Some(State::Truncated)) {
            count_truncation(&mut self.statuses[listed.job], &listed.log);
        }
        self.changed.insert(id);
        Ok(is_open)
    }

    /// Returns the position of a new file. The file has no history if it follows a known file, or if it was created while the
    /// node watched.
    fn first_position(&self, now: Timestamp, candidate: &mut Candidate<'_>) -> io::Result<Position> {
        let position = candidate.first_position(now, self.next_id, self.skips(candidate.listed))?;
        let (modified, is_current) = (candidate.stamp.modified.min(now), candidate.listed.kind == Kind::Current);
        let precedes = |known: &&Position| {
            // The node keeps checking a renamed file after its successor has been written.
            let overlap = if is_current && known.log == position.log { WRITE_DELAY_MAX } else { Duration::ZERO };
            known.written_after < modified.saturating_add(overlap)
                && candidate.is_related(known)
                && candidate.is_near(known)
        };
        let earlier = self.known.values().map(|known| &known.position).filter(precedes);
        let created = || {
            let since = self.watched_since.filter(|since| is_current && *since < modified)?;
            Some(candidate.created().unwrap_or(since)).filter(|created| *created >= since)
        };
        Ok(match earlier.map(|known| known.written_after).max().or_else(created) {
            Some(time) => Position { history_bytes: 0, written_after: time.min(modified), ..position },
            None => position,
        })
    }

    /// Returns whether the present content of a file is left out, because its job starts at the end.
    fn skips(&self, file: &Listed) -> bool {
        self.start == Start::End && self.new_jobs.contains(&file.job)
    }

    fn identify(&mut self, now: Timestamp, candidate: &mut Candidate<'_>) -> io::Result<Identity> {
        let stamp = candidate.stamp;
        let mut related: Vec<_> =
            self.known.iter_mut().rev().filter(|(_, known)| candidate.is_related(&known.position)).collect();
        related.sort_by_key(|(_, known)| (known.position.stamp != stamp, known.position.stamp.inode != stamp.inode));
        let mut identity = Identity::New;
        for (id, known) in related {
            // The original may have grown or been truncated since its last check.
            if let Some(reader) = &mut known.reader {
                reader.check(now, &mut known.position)?;
                reader.verify(&mut known.position)?;
            }
            let (position, is_rotated) = (&known.position, candidate.may_be_rotation_of(&known.position));
            if position.fingerprint.head_bytes() == 0 && (is_rotated || position.stamp.inode.1 == stamp.inode.1) {
                // A file that was empty cannot be recognised. Its successor is read as a new file.
                known.missed_since = None;
            }
            if !candidate.may_continue(known) {
                continue;
            }
            let is_free = !known.exists() || position.stamp.inode == stamp.inode;
            let may_be_original = known.kind < Some(candidate.listed.kind.max(Kind::Rotated));
            // A shorter copy must be older than the lines that it lacks.
            let is_older = stamp.modified <= position.stamp.modified.saturating_add(COPY_WAIT);
            match position.fingerprint.compare(&candidate.head, &mut candidate.content)? {
                Likeness::Same if is_free => return Ok(Identity::Continues(*id, Likeness::Same)),
                Likeness::Same if candidate.is_longer_than(known)? => {}
                Likeness::Same if is_rotated || known.kind.is_none() => identity = Identity::CopyOf(*id),
                Likeness::Shorter if !candidate.may_be_shorter_copy(position) => {}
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

    /// Notes which files have disappeared, and removes their positions after a while.
    fn forget_gone(&mut self, now: Timestamp) {
        let mut gone = Vec::new();
        for (id, known) in self.known.iter_mut().filter(|(_, known)| known.reader.is_none() && known.kind.is_none()) {
            let age = between(*known.gone_since.get_or_insert(now), now);
            gone.push((age, *id));
            if known.is_losing() {
                known.behind_since.get_or_insert(now);
            }
        }
        gone.sort_unstable();
        for (rank, (age, id)) in gone.into_iter().enumerate() {
            let known = &self.known[&id];
            if ((rank >= GONE_MAX && known.missed_since.is_none()) || age >= FORGET_AFTER) && !known.is_losing() {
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

/// How long a file such as `app.1.log` waits if it looks like a copy of `app.log`. Unless `app.log` is truncated by then, the
/// file is a log of its own.
const TRUNCATION_WAIT: Duration = Duration::from_secs(10);
/// How long the position of a missing file is kept. The file may be on a disk that is not mounted yet.
const FORGET_AFTER: Duration = Duration::from_secs(86_400);
/// Maximum positions of missing files. The oldest are removed.
const GONE_MAX: usize = 10_000;
