//! Remembers the work of erasures, so that neither a restart nor a query repeats it, and a crash skips none.
//!
//! The marks are settings, and change in the same atomic write as the data that they describe.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use logmesh_base::id::DeletionId;
use logmesh_base::segment::{SegmentId, Window};
use logmesh_base::seq_set::SeqSet;
use rocksdb::WriteBatch;

use crate::db::{Db, SETTING_VERSION, View};
use crate::error::{ReadError, WriteError};
use crate::keys::Family;
use crate::upkeep::Checked;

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
    /// Begins the check of a segment for `erasures`. Returns the result of earlier checks, which may be of other erasures.
    pub(crate) fn begin_check(&self, segment: &SegmentId, erasures: &[DeletionId]) -> Result<Checked, WriteError> {
        // With the lock, no change of the segment is half done.
        let _changing = self.changing.lock();
        let (key, mut batch) = (key_of(erasures), WriteBatch::default());
        if self.mark(&list_key(key))?.is_none() {
            let value = [vec![SETTING_VERSION], bytes_of(erasures)].concat();
            batch.put_cf(self.family(Family::Settings), list_key(key), value);
            self.write_hint(batch)?;
        }
        let marked = self.checked(segment)?;
        // A drop must not take the segment for clean while its check fails.
        if let Some(outdated) = marked.clone().filter(|marked| marked.key != key) {
            let deleted = self.rocks.delete_cf(self.family(Family::Settings), checked_key(segment));
            deleted.map_err(|error| self.write_failed(error))?;
            self.note_partly(segment, outdated);
        }
        let mut marks = self.marks.lock();
        marks.checking = Some((*segment, SeqSet::new()));
        Ok(marked.or_else(|| marks.partly.get(segment).cloned()).unwrap_or_default())
    }

    /// Notes that the `clean` extents among the `sealed` batches are checked, unless they have changed since [`Db::begin_check`].
    pub(crate) fn finish_check(&self, segment: &SegmentId, clean: &Checked, sealed: &SeqSet) -> Result<(), WriteError> {
        let _changing = self.changing.lock();
        let checking = self.marks.lock().checking.take();
        let Some((_, changed)) = checking.filter(|(id, _)| id == segment && !clean.seqs.is_empty()) else {
            return Ok(());
        };
        if !changed.is_empty() || clean.seqs != *sealed {
            self.note_partly(segment, Checked { key: clean.key, seqs: clean.seqs.difference(&changed) });
            return Ok(());
        }
        self.marks.lock().partly.remove(segment);
        let mut batch = WriteBatch::default();
        batch.put_cf(
            self.family(Family::Settings),
            checked_key(segment),
            [&[SETTING_VERSION], &clean.key[..]].concat(),
        );
        self.write_hint(batch)
    }

    /// Prepares a write that adds or removes extents of a segment. Returns whether they were known to be clean. The caller
    /// must hold [`Db::changing`].
    pub(crate) fn forget_check(&self, segment: &SegmentId, batch: &mut WriteBatch) -> bool {
        self.forget_check_of(segment, &all_batches(), batch)
    }

    /// Like [`Db::forget_check`], for a write that changes only the batches `seqs`. Call it once for each segment.
    pub(crate) fn forget_check_of(&self, segment: &SegmentId, seqs: &SeqSet, batch: &mut WriteBatch) -> bool {
        if let Some((_, changed)) = self.marks.lock().checking.as_mut().filter(|(id, _)| id == segment) {
            *changed = changed.union(seqs);
        }
        let marked = self.checked(segment);
        if !matches!(marked, Ok(None)) {
            batch.delete_cf(self.family(Family::Settings), checked_key(segment));
        }
        let (marked, partly) = (marked.ok().flatten(), self.marks.lock().partly.remove(segment));
        if let Some(known) = marked.as_ref().or(partly.as_ref()) {
            self.note_partly(segment, Checked { key: known.key, seqs: known.seqs.difference(seqs) });
        }
        marked.is_some()
    }

    fn checked(&self, segment: &SegmentId) -> Result<Option<Checked>, ReadError> {
        let key = self.mark(&checked_key(segment))?.and_then(|key| key.try_into().ok());
        Ok(key.map(|key| Checked { key, seqs: all_batches() }))
    }

    fn note_partly(&self, segment: &SegmentId, checked: Checked) {
        let partly = &mut self.marks.lock().partly;
        if !checked.seqs.is_empty() {
            partly.insert(*segment, checked);
        }
        if partly.len() > PARTLY_CHECKED_MAX {
            partly.pop_first();
        }
    }

    /// Returns the erasures with this hash in ascending order, or none if they are unknown.
    pub(crate) fn erasures_of(&self, key: [u8; 16]) -> Vec<DeletionId> {
        let bytes = self.mark(&list_key(key)).ok().flatten().unwrap_or_default();
        let mut ids = Vec::from_iter(bytes.as_chunks().0.iter().map(|id| DeletionId::from_bytes(*id)));
        ids.sort_unstable();
        ids
    }

    /// Removes the lists of erasures to which no mark refers. Must not run during a check.
    pub(crate) fn forget_unused_lists(&self) -> Result<(), WriteError> {
        let (view, mut batch) = (self.view(), WriteBatch::default());
        let mut used = BTreeSet::from_iter(self.marks.lock().partly.values().map(|checked| list_key(checked.key)));
        for item in view.range(Family::Settings, CHECKED, &end_of(CHECKED)) {
            used.extend(item?.1.last_chunk().copied().map(list_key));
        }
        for item in view.range(Family::Settings, LISTS, &end_of(LISTS)) {
            let (key, _) = item?;
            if !used.contains(&key[..]) {
                batch.delete_cf(self.family(Family::Settings), key);
            }
        }
        self.write_hint(batch)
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
        batch.delete_cf(self.family(Family::Settings), SWEPT);
        self.marks.lock().purged = None;
        self.write(batch)
    }

    /// Returns the value of a mark.
    pub(crate) fn mark(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        let value = self.rocks.get_pinned_cf(self.family(Family::Settings), key);
        let value = value.map_err(|error| self.read_failed(Family::Settings, error))?;
        Ok(value.and_then(|value| value.strip_prefix(&[SETTING_VERSION]).map(<[u8]>::to_vec)))
    }
}

impl View<'_> {
    /// Returns the hash of erasures whose records no extent of `segment` has in this view.
    pub(crate) fn checked_for(&self, segment: &SegmentId) -> Option<[u8; 16]> {
        self.value(Family::Settings, &checked_key(segment)).ok()??.strip_prefix(&[SETTING_VERSION])?.try_into().ok()
    }
}

/// Returns the hash of some erasures.
pub(crate) fn key_of(erasures: &[DeletionId]) -> [u8; 16] {
    *blake3::hash(&bytes_of(erasures)).as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// Returns all batches that a segment can have.
pub(crate) fn all_batches() -> SeqSet {
    SeqSet::from_range(0..u32::MAX)
}

/// Returns the window with which a key begins.
pub(crate) fn window_of(key: &[u8]) -> Option<Window> {
    key.first_chunk().map(|bytes| Window(u32::from_be_bytes(*bytes)))
}

fn checked_key(segment: &SegmentId) -> Vec<u8> {
    [CHECKED, &segment.to_bytes()].concat()
}

fn list_key(key: [u8; 16]) -> Vec<u8> {
    [LISTS, &key].concat()
}

fn bytes_of(erasures: &[DeletionId]) -> Vec<u8> {
    erasures.iter().flat_map(|id| *id.as_bytes()).collect()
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
    let (entries, _) = purged.as_chunks::<ENTRY_BYTES>();
    entries.iter().filter_map(|entry| Some(window_of(entry)?..=window_of(&entry[4..])?)).collect()
}

/// Returns a key after all that begin with `prefix`, which ends with a slash.
pub(crate) fn end_of(prefix: &[u8]) -> Vec<u8> {
    [&prefix[..prefix.len() - 1], b"0"].concat()
}

/// The value is the number below which all files are [swept](crate::sweep).
pub(crate) const SWEPT: &[u8] = b"files/swept";
const PREFIX: &[u8] = b"erased/";
/// A segment follows. The value is the key under which its extents are clean.
const CHECKED: &[u8] = b"erased/checked/";
/// Such a key follows. The value has the ids of the erasures whose hash it is.
const LISTS: &[u8] = b"erased/lists/";
/// A window follows, whose files may have erased records. The value changes with each write.
const RESIDUE: &[u8] = b"erased/residue/";
/// The value has the first window, the last window and the id of each purged erasure.
const PURGED: &[u8] = b"erased/purged";
const ENTRY_BYTES: usize = 4 + 4 + 16;
/// Maximum segments in [`Marks::partly`](crate::upkeep::Marks::partly). The oldest are forgotten, and checked at the next start.
const PARTLY_CHECKED_MAX: usize = 4096;
