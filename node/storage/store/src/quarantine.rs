//! Quarantine: removes damaged batches, so that repair fetches them again, and keeps the damaged bytes for diagnosis.
//!
//! Before removing a batch, the store reads it again. If the read fails, the batch is kept, because it may be
//! undamaged. If an extent is damaged, the whole extent is removed, and its undamaged batches return to the tail.

use std::time::{SystemTime, UNIX_EPOCH};

use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::{ExtentId, SegmentId};
use logmesh_base::seq_set::SeqSet;
use rocksdb::WriteBatch;

use crate::batch::Packed;
use crate::db::{Db, View};
use crate::error::{ReadError, WriteError};
use crate::extent::place_of;
use crate::held::Held;
use crate::keys::{Family, Place, batch_key, extent_key};
use crate::stats::Counters;
use crate::tail::put_batch;

/// Removes the damaged batches among `seqs` and returns them. The caller must first lock `Db::changing` and then take
/// `view`.
pub(crate) fn remove_damaged(view: &View<'_>, segment: &SegmentId, seqs: &SeqSet) -> Result<SeqSet, WriteError> {
    let mut removal = Removal { view, batch: WriteBatch::default(), taken: SeqSet::new(), retired: Vec::new() };
    let mut done = 0;
    for range in seqs.ranges() {
        for held in view.held_within(segment, range)? {
            // Skip an extent that was already handled. It can overlap several ranges of `seqs`.
            if held.range().start < done {
                continue;
            }
            done = held.range().end;
            match held {
                Held::Batch(seq, entry) => removal.take_batch(segment, seq, &entry)?,
                Held::Extent(id, entries) => removal.take_extent(&id, &entries)?,
            }
        }
    }
    removal.write(segment)
}

/// The changes that a single write makes.
struct Removal<'a> {
    view: &'a View<'a>,
    batch: WriteBatch,
    taken: SeqSet,
    retired: Vec<Place>,
}

impl Removal<'_> {
    fn take_batch(&mut self, segment: &SegmentId, seq: u32, entry: &LedgerEntry) -> Result<(), ReadError> {
        match self.view.tail_canonical(segment, seq, entry) {
            Ok(None) => {}
            Ok(Some(_)) => return Ok(()),
            Err(error) => {
                log_kept(segment, &error);
                return Ok(());
            }
        }
        let db = self.view.db;
        let key = batch_key(segment, seq);
        if let Some(value) = self.view.value_if_sound(Family::Tail, &key)? {
            self.keep(&key, &value);
        }
        self.batch.delete_cf(db.family(Family::Tail), key);
        self.batch.delete_cf(db.family(Family::Ledger), key);
        self.taken.insert(seq);
        Ok(())
    }

    fn take_extent(&mut self, id: &ExtentId, entries: &[LedgerEntry]) -> Result<(), ReadError> {
        let mut sound = Vec::new();
        let read = self.view.batches((id, entries), &|_| true, &mut |seq, canonical| {
            sound.push(Packed::from_canonical(id.segment, seq, &canonical));
        });
        let lost = match read {
            Ok(lost) => lost,
            Err(error) => {
                log_kept(&id.segment, &error);
                return Ok(());
            }
        };
        // If no batch is damaged, the whole extent is undamaged, because every row belongs to a batch.
        if lost.is_empty() {
            return Ok(());
        }
        let Ok(sound) = sound.into_iter().collect::<Result<Vec<Packed>, _>>() else {
            tracing::error!(segment = %id.segment, "keeping a damaged extent, because its sound batches are too large for the tail");
            return Ok(());
        };
        self.keep_parts(id)?;
        let db = self.view.db;
        remove_extent(db, &mut self.batch, id);
        sound.iter().for_each(|packed| put_batch(db, &mut self.batch, packed));
        self.taken = self.taken.union(&lost);
        Ok(())
    }

    /// Copies the damaged parts of an extent to the quarantine, and removes all parts.
    fn keep_parts(&mut self, id: &ExtentId) -> Result<(), ReadError> {
        let view = self.view;
        let Some(value) = view.header_value(id)? else { return Ok(()) };
        let Some(place) = place_of(*id, &value) else {
            self.keep(&extent_key(id), &value);
            return Ok(());
        };
        let files = view.db.remove_parts(std::iter::once(place), &mut self.batch);
        self.retired.extend(files);
        let filed = match view.extent(id) {
            Ok(filed) => filed,
            Err(ReadError::Damaged) => {
                self.keep(&extent_key(id), &value);
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        for part in 0..filed.header.parts().count() {
            if view.part(&filed, part)?.is_none()
                && let Some(bytes) = view.unverified_part(&filed, part)?
            {
                self.keep(&place.key(part), &bytes);
            }
        }
        Ok(())
    }

    fn keep(&mut self, key: &[u8], bytes: &[u8]) {
        let nanos = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as u64);
        let kept_as = [&nanos.to_be_bytes()[..], key].concat();
        let value = [&[VERSION], bytes].concat();
        self.batch.put_cf(self.view.db.family(Family::Quarantine), kept_as, value);
    }

    fn write(mut self, segment: &SegmentId) -> Result<SeqSet, WriteError> {
        if self.taken.is_empty() {
            return Ok(self.taken);
        }
        let db = self.view.db;
        limit_size(self.view, &mut self.batch)?;
        db.forget_check_of(segment, &self.taken, &mut self.batch);
        db.note_residue(segment.window, &mut self.batch);
        db.write_segment(segment, self.batch)?;
        db.retire(self.retired);
        Counters::add(&db.counters.quarantined, self.taken.len());
        tracing::warn!(batches = self.taken.len(), "damaged batches removed");
        Ok(self.taken)
    }
}

/// Logs that a batch is kept because it could not be read.
fn log_kept(segment: &SegmentId, error: &ReadError) {
    tracing::warn!(%segment, %error, "keeping batches that were reported as damaged but cannot be read now");
}

/// Adds the removal of an extent's header and ledger entries to `batch`. The caller must remove the row order and the
/// blocks.
pub(crate) fn remove_extent(db: &Db, batch: &mut WriteBatch, id: &ExtentId) {
    batch.delete_cf(db.family(Family::Ledger), extent_key(id));
    batch.delete_cf(db.family(Family::Extents), extent_key(id));
}

/// Deletes the oldest quarantined bytes if there are too many. Does not count the bytes that `batch` adds.
fn limit_size(view: &View<'_>, batch: &mut WriteBatch) -> Result<(), ReadError> {
    let sizes: Vec<(Box<[u8]>, u64)> = view
        .range(Family::Quarantine, &[], &[0xff; 9])
        .map(|item| item.map(|(key, value)| (key, value.len() as u64)))
        .collect::<Result<_, _>>()?;
    let mut total: u64 = sizes.iter().map(|(_, bytes)| bytes).sum();
    for (key, bytes) in sizes {
        if total <= view.db.settings.quarantine_bytes_max {
            break;
        }
        total -= bytes;
        batch.delete_cf(view.db.family(Family::Quarantine), key);
    }
    Ok(())
}

const VERSION: u8 = 1;
