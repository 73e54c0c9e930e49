//! Stores the extents of an object from a backup or the archive.
//!
//! Extents whose batches are all new are verified by their hashes, and written together as one pack. Nothing is decompressed,
//! unless it is [converted](crate::convert).
//! Only if the store has some batches of an extent, or if some belong to other tenants, the rest is rebuilt for the tail.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc;

use bytes::Bytes;
use logmesh_base::batch::{Batch, BatchFrame};
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::{ExtentId, SegmentId};
use logmesh_base::seq_set::SeqSet;
use rocksdb::WriteBatch;
use thiserror::Error;

use crate::batch::pack;
use crate::commit::{Commit, CommitError, Stored};
use crate::db::Db;
use crate::error::{ReadError, WriteError};
use crate::extent::{Sealed, hash_of_ids};
use crate::held::Held;
use crate::keys::{Family, Home, Pack, Place, extent_key};
use crate::known_extents::Change;
use crate::ledger::{decode_entries, encode_entries};
use crate::object::Entry;
use crate::seal::Priority;
use crate::store::Store;

/// An extent as an object has it. Nothing of it is verified yet.
#[derive(Clone, Debug)]
pub struct Packaged {
    /// The segment and the range of batches.
    pub id: ExtentId,
    /// The ledger entries, the header, and the parts.
    pub bytes: [Bytes; 3],
}

/// The result of [`Store::restore`].
#[derive(Debug, Default)]
pub struct Restored {
    /// The extents that the store has as a whole, with their batches.
    pub extents: Vec<(ExtentId, Vec<Stored>)>,
    /// The other batches of the selected tenants, which the store has, too.
    pub batches: Vec<Stored>,
    /// The extents that do not match their hashes. Nothing of them was stored.
    pub damaged: Vec<ExtentId>,
}

impl Packaged {
    /// Returns the extent with this entry in the footer of `object`, without copying it.
    pub fn of(object: &Bytes, entry: &Entry) -> Self {
        let ranges = [&entry.ledger, &entry.header, &entry.parts];
        Self { id: entry.id, bytes: ranges.map(|range| object.slice(range.start as usize..range.end as usize)) }
    }

    fn verify(&self) -> Option<Verified> {
        let [ledger, header, parts] = self.bytes.clone();
        let (ledger, sealed) = (decode_entries(&ledger)?, Sealed::from_parts(header, parts).ok()?);
        let header = &sealed.header;
        let agrees = header.id == self.id
            && header.sizes.len() == ledger.len()
            && header.batch_ids.is_none_or(|hash| hash == hash_of_ids(&ledger));
        agrees.then_some(Verified { sealed, ledger })
    }
}

impl Store {
    /// Stores the batches of `tenants`, or of all if there are none, durably. The extents must have one window and class.
    /// After an error, some may be stored, and a repetition reports them.
    pub fn restore(&self, extents: &[Packaged], tenants: &[String]) -> Result<Restored, RestoreError> {
        let db = self.db();
        let (mut restored, mut new, mut others) = (Restored::default(), Vec::<Verified>::new(), Vec::new());
        let mut taken: BTreeMap<SegmentId, SeqSet> = BTreeMap::new();
        for extent in extents {
            let Some(verified) = extent.verify() else {
                restored.damaged.push(extent.id);
                continue;
            };
            let ExtentId { segment, from, to } = extent.id;
            let named = &verified.sealed.header.tenants;
            let selected = named.iter().filter(|it| tenants.is_empty() || tenants.contains(&it.tenant)).count();
            if selected == 0 && !tenants.is_empty() {
                continue;
            }
            let is_whole = selected == named.len();
            db.prepare_restore([segment])?;
            let taken = taken.entry(segment).or_default();
            match &db.view().held_within(&segment, from..to)?[..] {
                [] if is_whole && taken.intersection(&extent.id.seqs()).is_empty() => {
                    let Verified { sealed, ledger } = verified;
                    let Some(sealed) = db.converted(sealed, &ledger, Priority::Normal) else {
                        restored.damaged.push(extent.id);
                        continue;
                    };
                    *taken = taken.union(&extent.id.seqs());
                    new.push(Verified { sealed, ledger });
                }
                [Held::Extent(id, ledger)] if is_whole && *id == extent.id => {
                    restored.extents.push((*id, stored(id, ledger)));
                }
                _ => others.push((verified, if is_whole { &[][..] } else { tenants })),
            }
        }
        new.sort_by_key(|extent| extent_key(&extent.id()));
        db.write_new(&new)?;
        new.iter().for_each(|extent| db.note_outdated(&extent.sealed.header));
        restored.extents.extend(new.iter().map(|extent| (extent.id(), stored(&extent.id(), &extent.ledger))));
        for (extent, tenants) in others {
            match self.restore_batches(&extent, tenants)? {
                Some(batches) => restored.batches.extend(batches),
                None => restored.damaged.push(extent.id()),
            }
        }
        Ok(restored)
    }

    /// Commits the batches of `tenants` that the store lacks. Returns all of theirs, or `None` if the extent is damaged.
    fn restore_batches(&self, extent: &Verified, tenants: &[String]) -> Result<Option<Vec<Stored>>, RestoreError> {
        let ExtentId { segment, from, to } = extent.id();
        let held = self.db().view().held_within(&segment, from..to)?;
        let entries = held.iter().flat_map(|held| held.range().filter_map(|seq| Some((seq, held.entry(seq)?))));
        let known: BTreeMap<u32, LedgerEntry> = entries.filter(|(seq, _)| (from..to).contains(seq)).collect();
        let kept = |seq: u32| known.get(&seq).map(|entry| Stored { segment, seq, entry: *entry, body: None });
        if tenants.is_empty() && known.len() == extent.ledger.len() {
            return Ok(Some((from..to).filter_map(kept).collect()));
        }
        let Some(batches) = extent.sealed.batches(&extent.ledger) else { return Ok(None) };
        let (mut all, mut frames) = (Vec::new(), Vec::new());
        for ((seq, batch), entry) in (from..to).zip(batches).zip(&extent.ledger) {
            let Ok(Batch { tenant, .. }) = Batch::decode(&batch) else { return Ok(None) };
            if tenants.is_empty() || tenants.iter().any(|selected| selected == tenant) {
                match kept(seq) {
                    Some(stored) => all.push(stored),
                    None => frames.push(BatchFrame { segment, seq, id: entry.id, body: pack(&batch) }),
                }
            }
        }
        if frames.is_empty() {
            return Ok(Some(all));
        }
        let (sender, outcome) = mpsc::sync_channel(1);
        self.commit(Commit::Frames(frames), Box::new(move |committed| _ = sender.send(committed)));
        let committed = outcome.recv().unwrap_or(Err(CommitError::Closed))?;
        all.extend(committed.stored);
        Ok(committed.refused.is_empty().then_some(all))
    }
}

/// An extent that matches its hashes and its ledger entries. In format 2, only rebuilding its batches proves the entries.
struct Verified {
    sealed: Sealed,
    ledger: Vec<LedgerEntry>,
}

impl Verified {
    fn id(&self) -> ExtentId {
        self.sealed.header.id
    }
}

impl Db {
    /// Finishes pending removals of these segments.
    fn prepare_restore(&self, segments: impl IntoIterator<Item = SegmentId>) -> Result<(), WriteError> {
        let _changing = self.changing.lock();
        segments.into_iter().try_for_each(|segment| self.finish_drop(&segment))
    }

    /// Writes extents that are sorted by their keys, and of which the store has no batch.
    fn write_new(&self, extents: &[Verified]) -> Result<(), RestoreError> {
        let Some(first) = extents.first() else { return Ok(()) };
        if !self.disk.has_reserve() {
            return Err(RestoreError::DiskFull);
        }
        let bytes: u64 = extents.iter().map(|extent| extent.sealed.bytes()).sum();
        let home = if bytes >= self.settings.extent_file_bytes_min as u64 { Home::Pack } else { Home::Shared };
        let _filing = self.filing.read();
        let pack = Pack { window: first.id().segment.window, number: self.next_generation() };
        let place = |extent: &Verified| Place { id: extent.id(), generation: pack.number, home };
        let pieces = || extents.iter().flat_map(|extent| extent.sealed.entries(&place(extent)));
        let mut batch = WriteBatch::default();
        if home == Home::Pack {
            let ids: Vec<u8> = extents.iter().flat_map(|extent| extent_key(&extent.id())).collect();
            self.write_file(&mut |file| {
                let listed = file.put(pack.key(), &ids);
                let written = listed.and_then(|()| pieces().try_for_each(|(key, piece)| file.put(key, piece)));
                written.map_err(|error| self.write_failed(error))
            })?;
        } else {
            pieces().for_each(|(key, piece)| batch.put_cf(self.family(place(first).family()), key, piece));
        }
        for extent in extents {
            let key = extent_key(&extent.id());
            batch.put_cf(self.family(Family::Ledger), key, encode_entries(&extent.ledger));
            batch.put_cf(self.family(Family::Extents), key, extent.sealed.header_value(&place(extent)));
        }
        let written = self.publish(extents, batch);
        // After any other error, the pack may be in use at the next start.
        if home == Home::Pack && matches!(written, Err(RestoreError::Changed | RestoreError::Read(_))) {
            self.delete_file(&pack.bounds());
        }
        written
    }

    /// Writes the headers of new extents, unless some of their batches have arrived meanwhile.
    fn publish(&self, extents: &[Verified], mut batch: WriteBatch) -> Result<(), RestoreError> {
        let _changing = self.changing.lock();
        let segments: BTreeSet<SegmentId> = extents.iter().map(|extent| extent.id().segment).collect();
        segments.iter().try_for_each(|segment| self.finish_drop(segment))?;
        let view = self.view();
        for ExtentId { segment, from, to } in extents.iter().map(Verified::id) {
            if !view.held_within(&segment, from..to)?.is_empty() {
                return Err(RestoreError::Changed);
            }
        }
        drop(view);
        for same in extents.chunk_by(|one, other| one.id().segment == other.id().segment) {
            let seqs = same.iter().fold(SeqSet::new(), |seqs, extent| seqs.union(&extent.id().seqs()));
            self.forget_check_of(&same[0].id().segment, &seqs, &mut batch);
        }
        self.write_segments(Change::Rewrite, segments.iter().copied(), &|| WriteBatch::from_data(batch.data()))?;
        self.witness.lock().note_batches(extents.iter().map(Verified::id).map(|id| (id.segment, id.from..id.to)));
        Ok(())
    }
}

fn stored(id: &ExtentId, ledger: &[LedgerEntry]) -> Vec<Stored> {
    let stored = |(seq, entry): (u32, &LedgerEntry)| Stored { segment: id.segment, seq, entry: *entry, body: None };
    (id.from..id.to).zip(ledger).map(stored).collect()
}

/// Why extents were not restored.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RestoreError {
    /// Some of the batches have arrived in another way meanwhile. The caller can retry at once.
    #[error("repair has stored some of the batches meanwhile")]
    Changed,
    /// The disk has no free space.
    #[error("the disk is full")]
    DiskFull,
    /// Reading from the database failed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// Writing extents failed.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// Writing batches failed.
    #[error(transparent)]
    Commit(#[from] CommitError),
}
