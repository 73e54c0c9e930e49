//! Remembers the work of erasures, so that a restart repeats none of it and a crash skips none.
//!
//! The marks are settings, and change in the same atomic write as the data that they describe.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use logmesh_base::format::DiskFormat;
use logmesh_base::id::DeletionId;
use logmesh_base::segment::{SegmentId, Window};
use rocksdb::WriteBatch;

use crate::db::{Db, SETTING_VERSION};
use crate::error::{ReadError, WriteError};
use crate::keys::Family;

/// An erasure, and the windows that may have its records.
pub type Reach = (DeletionId, RangeInclusive<Window>);

/// The work of one purge.
pub(crate) struct Unpurged {
    pub(crate) windows: Vec<RangeInclusive<Window>>,
    /// Whether an erasure has never been purged.
    pub(crate) has_new: bool,
    /// The marks of residue, with their values.
    residue: BTreeMap<Box<[u8]>, Box<[u8]>>,
    /// The next value of [`PURGED`], if it changes.
    purged: Option<Vec<u8>>,
}

impl Db {
    /// Begins the check of a segment. Returns whether its extents are known to be clean under `key`.
    pub(crate) fn begin_check(&self, segment: &SegmentId, key: [u8; 16]) -> Result<bool, WriteError> {
        // With the lock, no change of the segment is half done.
        let _changing = self.changing.lock();
        self.marks.lock().checking = Some(*segment);
        let known = self.mark(&checked_key(segment))?;
        if known.as_ref().is_some_and(|known| *known != key) {
            let deleted = self.rocks.delete_cf(self.family(Family::Settings), checked_key(segment));
            deleted.map_err(|error| self.write_failed(error))?;
        }
        Ok(known.is_some_and(|known| known == key))
    }

    /// Notes that all extents of a segment are clean under `key`, unless they have changed since [`Db::begin_check`].
    pub(crate) fn finish_check(&self, segment: &SegmentId, key: [u8; 16]) -> Result<(), WriteError> {
        let _changing = self.changing.lock();
        // An older release would change extents and leave the mark.
        if self.marks.lock().checking.take() != Some(*segment) || self.format.written() < DiskFormat::Six {
            return Ok(());
        }
        // This needs no fsync, because a lost mark only repeats the check.
        let mut options = rocksdb::WriteOptions::default();
        options.set_no_slowdown(true);
        let value = [&[SETTING_VERSION], &key[..]].concat();
        if self.rocks.put_cf_opt(self.family(Family::Settings), checked_key(segment), value, &options).is_err() {
            return self.check_background();
        }
        Ok(())
    }

    /// Prepares a write that adds or removes extents of a segment. Returns whether they were known to be clean. The caller
    /// must hold [`Db::changing`].
    pub(crate) fn forget_check(&self, segment: &SegmentId, batch: &mut WriteBatch) -> bool {
        self.marks.lock().checking.take_if(|checking| checking == segment);
        let known = self.mark(&checked_key(segment));
        if known != Ok(None) {
            batch.delete_cf(self.family(Family::Settings), checked_key(segment));
        }
        matches!(known, Ok(Some(_)))
    }

    /// Prepares a write that may leave erased records in files. The caller must hold [`Db::changing`].
    pub(crate) fn note_residue(&self, window: Window, batch: &mut WriteBatch) {
        let mut marks = self.marks.lock();
        if marks.purged.is_none() {
            marks.purged = self.mark(PURGED).ok().map(|known| windows_of(&known.unwrap_or_default()));
        }
        // Other windows are purged anyway when they get an erasure.
        if marks.purged.as_ref().is_none_or(|purged| purged.iter().any(|windows| windows.contains(&window))) {
            let value = [&[SETTING_VERSION], &self.next_generation().to_be_bytes()[..]].concat();
            batch.put_cf(self.family(Family::Settings), [RESIDUE, &window.0.to_be_bytes()].concat(), value);
        }
    }

    /// Returns the windows of new erasures, and those with residue.
    pub(crate) fn begin_purge(&self, erasures: &[Reach]) -> Result<Unpurged, ReadError> {
        let _changing = self.changing.lock();
        let known = self.mark(PURGED)?.unwrap_or_default();
        self.marks.lock().purged = Some(erasures.iter().map(|(_, windows)| windows.clone()).collect());
        let purged = Some(Vec::from_iter(erasures.iter().flat_map(entry_of))).filter(|all| *all != known);
        let mut windows = new_among(erasures, &known);
        let has_new = !windows.is_empty();
        let residue: BTreeMap<_, _> =
            self.view().range(Family::Settings, RESIDUE, &end_of(RESIDUE)).collect::<Result<_, _>>()?;
        let marked = residue.keys().filter_map(|key| window_of(&key[RESIDUE.len()..]));
        windows.extend(marked.map(|window| window..=window));
        Ok(Unpurged { windows, has_new, residue, purged })
    }

    /// Returns whether each of these erasures has been purged once.
    pub(crate) fn has_purged(&self, erasures: &[Reach]) -> Result<bool, ReadError> {
        Ok(new_among(erasures, &self.mark(PURGED)?.unwrap_or_default()).is_empty())
    }

    /// Notes that a purge is done. Marks that were written again in the meantime stay.
    pub(crate) fn finish_purge(&self, done: &Unpurged) -> Result<(), WriteError> {
        let _changing = self.changing.lock();
        let (family, view, mut batch) = (self.family(Family::Settings), self.view(), WriteBatch::default());
        for (key, value) in &done.residue {
            if view.value(Family::Settings, key)?.as_deref() == Some(&value[..]) {
                batch.delete_cf(family, key);
            }
        }
        if let Some(purged) = &done.purged {
            batch.put_cf(family, PURGED, [&[SETTING_VERSION], &purged[..]].concat());
        }
        if batch.is_empty() { Ok(()) } else { self.write(batch) }
    }

    /// Removes all marks, because a salvage can bring back what they say is gone.
    pub(crate) fn forget_marks(&self) -> Result<(), WriteError> {
        let mut batch = WriteBatch::default();
        batch.delete_range_cf(self.family(Family::Settings), PREFIX, &end_of(PREFIX)[..]);
        self.marks.lock().purged = None;
        self.write(batch)
    }

    fn mark(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        let value = self.rocks.get_pinned_cf(self.family(Family::Settings), key);
        let value = value.map_err(|error| self.read_failed(Family::Settings, error))?;
        Ok(value.and_then(|value| value.strip_prefix(&[SETTING_VERSION]).map(<[u8]>::to_vec)))
    }
}

/// Returns the window with which a key begins.
pub(crate) fn window_of(key: &[u8]) -> Option<Window> {
    key.first_chunk().map(|bytes| Window(u32::from_be_bytes(*bytes)))
}

fn checked_key(segment: &SegmentId) -> Vec<u8> {
    [CHECKED, &segment.to_bytes()].concat()
}

fn entry_of((id, windows): &Reach) -> Vec<u8> {
    [&windows.start().0.to_be_bytes()[..], &windows.end().0.to_be_bytes(), id.as_bytes()].concat()
}

/// Returns the windows of the erasures that `purged` lacks.
fn new_among(erasures: &[Reach], purged: &[u8]) -> Vec<RangeInclusive<Window>> {
    let known: BTreeSet<_> = purged.chunks(ENTRY_BYTES).collect();
    erasures
        .iter()
        .filter(|erasure| !known.contains(&entry_of(erasure)[..]))
        .map(|(_, windows)| windows.clone())
        .collect()
}

fn windows_of(purged: &[u8]) -> Vec<RangeInclusive<Window>> {
    purged.chunks_exact(ENTRY_BYTES).filter_map(|entry| Some(window_of(entry)?..=window_of(&entry[4..])?)).collect()
}

/// Returns a key after all that begin with `prefix`, which ends with a slash.
fn end_of(prefix: &[u8]) -> Vec<u8> {
    [&prefix[..prefix.len() - 1], b"0"].concat()
}

const PREFIX: &[u8] = b"erased/";
/// A segment follows. The value is the key under which its extents are clean.
const CHECKED: &[u8] = b"erased/checked/";
/// A window follows, whose files may have erased records. The value changes with each write.
const RESIDUE: &[u8] = b"erased/residue/";
/// The value has the first window, the last window and the id of each purged erasure.
const PURGED: &[u8] = b"erased/purged";
const ENTRY_BYTES: usize = 4 + 4 + 16;
