//! Sealing: encodes consecutive batches as an extent, which replaces them in one write.
//!
//! Before anything is removed, the new extent is decoded in memory and must reproduce each batch byte for byte.

use logmesh_base::batch::id_of;
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::ExtentId;
use logmesh_base::seq_set::SeqSet;
use rocksdb::WriteBatch;

use crate::cores;
use crate::db::{Db, SETTING_VERSION, View};
use crate::error::{ReadError, SealError};
use crate::extent::{Extent, Sealed, encode_checked, outline_of, place_of};
use crate::header::Header;
use crate::held::Held;
use crate::keys::{Contents, Family, Home, Place, batch_key, extent_key, scattered_key};
use crate::known_extents::Change::{Move, Rewrite};
use crate::ledger::encode_entries;
use crate::notes;
use crate::settings::EXTENT_RAW_BYTES_MAX;
use crate::stats::Counters;

/// The priority at which an extent is encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// That of the caller.
    Normal,
    /// That of [`cores::lower_priority`].
    Low,
}

impl Priority {
    /// Runs `work` on a core at this priority.
    pub(crate) fn run<T: Send>(self, work: impl FnOnce() -> T + Send) -> T {
        match self {
            Self::Normal => cores::on_core(work),
            Self::Low => cores::at_low_priority(work),
        }
    }
}

/// Seals the batches of `id`.
pub(crate) fn seal(db: &Db, id: ExtentId, priority: Priority) -> Result<Extent, SealError> {
    // The check of the extent hashes all batches. They are hashed before, too, only to find the cause of a failure.
    let sealed = Source::read(&db.view(), &id, false).and_then(|source| source.seal(db, id, priority));
    sealed.map_err(|error| match error {
        SealError::Damaged(_) | SealError::Unsealable(_) | SealError::Encoding(_) => {
            Source::read(&db.view(), &id, true).err().unwrap_or(error)
        }
        other => other,
    })
}

/// The batches to seal.
pub(crate) struct Source {
    pub(crate) batches: Vec<Vec<u8>>,
    pub(crate) entries: Vec<LedgerEntry>,
}

impl Source {
    /// Reads the batches. Compares those of the tail with their ids only if `verifies`.
    pub(crate) fn read(view: &View<'_>, id: &ExtentId, verifies: bool) -> Result<Self, SealError> {
        let held = view.held_within(&id.segment, id.from..id.to)?;
        let entries = entries_within(&held, id).ok_or(SealError::Incomplete)?;
        let raw_bytes: u64 = entries.iter().map(|entry| u64::from(entry.raw_bytes)).sum();
        if raw_bytes > EXTENT_RAW_BYTES_MAX {
            return Err(SealError::TooLarge(raw_bytes));
        }
        let (mut batches, mut damaged) = (Vec::with_capacity(entries.len()), SeqSet::new());
        for held in held {
            match held {
                Held::Batch(seq, entry) => match view.tail_unverified(&id.segment, seq)? {
                    Some(canonical) if !verifies || id_of(&canonical) == Some(entry.id) => batches.push(canonical),
                    Some(_) | None => _ = damaged.insert(seq),
                },
                Held::Extent(inner, entries) => {
                    let lost = view.batches((&inner, &entries), &|_| true, &mut |_, batch| batches.push(batch))?;
                    damaged = damaged.union(&lost);
                }
            }
        }
        if damaged.is_empty() { Ok(Self { batches, entries }) } else { Err(SealError::Damaged(damaged)) }
    }

    /// Writes the batches as the extent `id`.
    pub(crate) fn seal(self, db: &Db, id: ExtentId, priority: Priority) -> Result<Extent, SealError> {
        let (change, sealed) = self.encode(db, id, priority)?;
        change.write(db, &sealed)
    }

    /// Returns the checked extent `id`, and the change that writes it.
    pub(crate) fn encode(self, db: &Db, id: ExtentId, priority: Priority) -> Result<(Change, Sealed), SealError> {
        if !db.disk.may_use_reserve(self.raw_bytes()) {
            return Err(SealError::DiskFull);
        }
        let Self { batches, entries } = self;
        let work = || {
            let summary = db.summaries.summarise(&batches);
            let sealed = encode_checked(db.block_bytes(), &id, batches, &entries);
            summary.filter(|_| sealed.is_ok()).into_iter().for_each(|summary| db.summaries.keep(id, summary));
            sealed
        };
        // The write keeps the caller's priority, because commits wait for it.
        let sealed = priority.run(work)?;
        Ok((Change { id, entries, expected: Expected::Batches }, sealed))
    }

    fn raw_bytes(&self) -> u64 {
        self.batches.iter().map(|canonical| canonical.len() as u64).sum()
    }
}

/// Returns the ledger entries of all batches of `id`. Returns `None` if `held` lacks a batch, or contains an extent
/// that is only partly within the range of `id`.
pub(crate) fn entries_within(held: &[Held], id: &ExtentId) -> Option<Vec<LedgerEntry>> {
    let mut entries = Vec::new();
    let mut next = id.from;
    for held in held {
        let range = held.range();
        if range.start != next || range.end > id.to {
            return None;
        }
        next = range.end;
        entries.extend(range.map_while(|seq| held.entry(seq)));
    }
    (next == id.to && !entries.is_empty()).then_some(entries)
}

/// An extent that replaces everything that the store has within its range.
pub(crate) struct Change {
    pub(crate) id: ExtentId,
    /// The new ledger entries. Batches that the store already has must have the same ids.
    pub(crate) entries: Vec<LedgerEntry>,
    pub(crate) expected: Expected,
}

/// The data that the store must still have in the range of a [`Change`].
pub(crate) enum Expected {
    Anything,
    /// All batches. Otherwise, a seal could restore a segment that was dropped in the meantime.
    Batches,
    /// Exactly these extents, so that no erased record returns.
    Extents(Vec<Extent>),
}

impl Change {
    /// Writes the extent. Its last step is an atomic write, which makes the extent visible to readers and removes the
    /// data that it replaces. Fails if the range has changed in the meantime.
    pub(crate) fn write(&self, db: &Db, sealed: &Sealed) -> Result<Extent, SealError> {
        let described = sealed.describe().map_err(SealError::encoding)?;
        let _filing = db.filing.read();
        let place = self.place(db, sealed);
        let parts = sealed.entries(&place);
        let mut batch = WriteBatch::default();
        match place.home {
            Home::Shared => parts.iter().for_each(|(key, part)| batch.put_cf(db.family(place.family()), key, part)),
            Home::File | Home::Pack => db.ingest(&parts)?,
        }
        let written = self.replace(db, sealed, &place, batch);
        // After these two errors, the extent is certainly not visible, so its file can be deleted. After any other
        // error, the extent may become visible at the next start. If it does not, the sweep deletes the file.
        if matches!(written, Err(SealError::Changed | SealError::Read(_))) && place.home == Home::File {
            db.delete_file(&Contents::of(place).bounds());
        }
        written.map(|()| described)
    }

    fn place(&self, db: &Db, sealed: &Sealed) -> Place {
        let raw_bytes: u64 = self.entries.iter().map(|entry| u64::from(entry.raw_bytes)).sum();
        let large = sealed.bytes().max(raw_bytes / COUNTED_RATIO_MAX) >= db.settings.extent_file_bytes_min as u64;
        let home = if large { Home::File } else { Home::Shared };
        Place { id: self.id, generation: db.next_generation(), home }
    }

    fn replace(&self, db: &Db, sealed: &Sealed, place: &Place, mut batch: WriteBatch) -> Result<(), SealError> {
        let changing = db.changing.lock();
        db.finish_drop(&self.id.segment)?;
        let view = db.view();
        let held = view.held_within(&self.id.segment, self.id.from..self.id.to)?;
        let is_unchanged = |extent: &Extent| {
            let value = view.header_value(&extent.id).ok().flatten();
            value.is_some_and(|value| outline_of(&value).is_ok_and(|outline| outline.digest == extent.digest))
        };
        let is_gone = match &self.expected {
            Expected::Anything => false,
            Expected::Batches => entries_within(&held, &self.id).is_none(),
            Expected::Extents(extents) => !extents.iter().all(is_unchanged),
        };
        if is_gone || !self.still_fits(&held) {
            return Err(SealError::Changed);
        }
        let replaced = self.remove(&view, &held, &mut batch)?;
        db.forget_check_of(&self.id.segment, &self.id.seqs(), &mut batch);
        let may_erase = !held.is_empty() && notes::has_erased(&sealed.header);
        if may_erase {
            db.note_residue(self.id.segment.window, &mut batch);
        }
        batch.put_cf(db.family(Family::Ledger), extent_key(&self.id), encode_entries(&self.entries));
        batch.put_cf(db.family(Family::Extents), extent_key(&self.id), sealed.header_value(place));
        if held.iter().all(|held| matches!(held, Held::Batch(..))) {
            db.mark_if_scattered(&sealed.header, &mut batch);
        }
        let change = if may_erase { Rewrite } else { Move };
        db.write_segments(change, std::iter::once(self.id.segment), &|| WriteBatch::from_data(batch.data()))?;
        db.witness.lock().note_batches(std::iter::once((self.id.segment, self.id.from..self.id.to)));
        db.tail_times.forget(&self.id.segment, self.id.from..self.id.to);
        drop(view);
        db.retire(replaced);
        drop(changing);
        db.note_if_classed(*place, sealed.bytes());
        if matches!(self.expected, Expected::Extents(_)) {
            return Ok(());
        }
        Counters::add(&db.counters.extents, 1);
        let raw_bytes = self.entries.iter().map(|entry| u64::from(entry.raw_bytes)).sum();
        Counters::add(&db.counters.sealed_raw_bytes, raw_bytes);
        Counters::add(&db.counters.sealed_stored_bytes, sealed.bytes());
        db.flush_tail_if_grown();
        Ok(())
    }

    /// Returns whether all existing batches have the same ids as in this extent, and no existing extent is only partly
    /// within its range.
    fn still_fits(&self, held: &[Held]) -> bool {
        held.iter().all(|held| {
            let range = held.range();
            let within = range.start >= self.id.from && range.end <= self.id.to;
            within
                && range.into_iter().all(|seq| {
                    held.entry(seq).map(|entry| entry.id)
                        == self.entries.get((seq - self.id.from) as usize).map(|entry| entry.id)
                })
        })
    }

    /// Adds the removal of all existing data in the range to `batch`. Returns the extents whose files must be deleted
    /// after the write.
    fn remove(&self, view: &View<'_>, held: &[Held], batch: &mut WriteBatch) -> Result<Vec<Place>, ReadError> {
        let (db, id) = (view.db, &self.id);
        let (start, end) = (batch_key(&id.segment, id.from), batch_key(&id.segment, id.to));
        for family in [Family::Tail, Family::Ledger, Family::Extents] {
            // A range takes a single tombstone for any number of batches. But until the next flush, each one makes all reads
            // after a write slower, and a quiet host seals thousands of small extents between two flushes.
            if family != Family::Extents && held.len() > SINGLE_DELETES_MAX {
                batch.delete_range_cf(db.family(family), start, end);
            } else if family == Family::Tail {
                let seqs = held.iter().filter(|held| matches!(held, Held::Batch(..))).map(|held| held.range().start);
                seqs.for_each(|seq| batch.delete_cf(db.family(family), batch_key(&id.segment, seq)));
            } else {
                for item in view.range(family, &start, &end) {
                    batch.delete_cf(db.family(family), item?.0);
                }
            }
        }
        let mut places = Vec::new();
        for held in held {
            if let Held::Extent(id, _) = held
                && let Some(value) = view.header_value(id)?
            {
                places.extend(place_of(*id, &value));
            }
        }
        Ok(db.remove_parts(places.into_iter(), batch))
    }
}

impl Db {
    /// Lets the segment of a new extent with many streams be [coalesced](crate::coalesce).
    fn mark_if_scattered(&self, header: &Header, batch: &mut WriteBatch) {
        if self.is_scattered(header) {
            batch.put_cf(self.family(Family::Settings), scattered_key(&header.id.segment), [SETTING_VERSION]);
            self.scattered.lock().marks.insert(header.id.segment, self.next_generation());
        }
    }

    /// Returns whether coalescing is enabled, and a tenant has at least `index_streams_min` streams in the extent.
    pub(crate) fn is_scattered(&self, header: &Header) -> bool {
        let has_many = header.tenants.iter().any(|tenant| tenant.streams.len() >= self.settings.index_streams_min);
        has_many && self.settings.coalesced_bytes_max > 0
    }

    /// Writes the tail's buffer to disk if it has grown. This is cheapest right after a seal, because RocksDB does not
    /// write the batches that the seal has removed.
    fn flush_tail_if_grown(&self) {
        let family = self.family(Family::Tail);
        let bytes = self.rocks.property_int_value_cf(family, "rocksdb.cur-size-active-mem-table").ok().flatten();
        if bytes.unwrap_or(0) >= self.settings.tail_memtable_bytes as u64 / 2
            && let Err(error) = self.rocks.flush_cf(family)
        {
            tracing::warn!(%error, "could not flush the tail");
        }
    }
}

/// Maximum batches that a seal deletes one by one. A guess.
const SINGLE_DELETES_MAX: usize = 32;
/// A better compression does not make an extent count as small, so that a full one always gets a file.
const COUNTED_RATIO_MAX: u64 = 16;
