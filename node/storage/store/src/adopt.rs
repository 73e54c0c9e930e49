//! Adoption: stores an extent that a peer sealed, which saves this node the work of sealing the same batches.
//!
//! The peer has rebuilt all batches from the extent, and its header states their ids. If the ledger has the same ids, the
//! hashes of the extent prove that it is what the peer has checked. Otherwise, every batch is rebuilt and hashed here,
//! and the extent is rejected if one differs from the ledger. An extent of an old format is then
//! [converted](crate::convert).

use bytes::Bytes;
use logmesh_base::batch::{Notes, id_of};
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::ExtentId;
use logmesh_base::seq_set::SeqSet;
use thiserror::Error;

use crate::batch::check;
use crate::commit::Stored;
use crate::cores;
use crate::db::Db;
use crate::error::{ReadError, SealError, WriteError};
use crate::extent::{Sealed, hash_of_ids};
use crate::held::Held;
use crate::notes;
use crate::seal::{Change, Expected, Priority, entries_within};
use crate::settings::EXTENT_RAW_BYTES_MAX;

/// Stores the extent `id` from the `bytes` that a peer sent.
pub(crate) fn adopt(db: &Db, id: &ExtentId, bytes: &Bytes) -> Result<Vec<Stored>, AdoptError> {
    if !db.disk.has_reserve() {
        return Err(AdoptError::DiskFull);
    }
    {
        let _changing = db.changing.lock();
        db.finish_drop(&id.segment).map_err(AdoptError::Write)?;
    }
    if let Some(entries) = covering(db, id)? {
        return Ok(stored(id, &entries));
    }
    let sealed = Sealed::from_bytes(bytes).map_err(|_| AdoptError::Malformed)?;
    if sealed.header.id != *id {
        return Err(AdoptError::Malformed);
    }
    let known = entries_within(&db.view().held_within(&id.segment, id.from..id.to)?, id);
    let notes = notes::decode(&sealed.header).map_err(|_| AdoptError::Malformed)?;
    if would_lose_times(db, id, &notes)? {
        return Err(AdoptError::LacksTimes);
    }
    // Erased batches have the same ids as those in the ledger, but other sizes.
    let entries = match known.filter(|_| notes.iter().all(|notes| notes.erased.is_none())) {
        Some(known) if sealed.header.batch_ids == Some(hash_of_ids(&known)) => known,
        // A thread of its own costs more than a small extent.
        Some(_) | None if bytes.len() < LOW_PRIORITY_BYTES_MIN => rebuild(sealed.clone(), id)?,
        Some(_) | None => cores::at_low_priority(|| rebuild(sealed.clone(), id))?,
    };
    let differing = differing(db, id, &entries)?;
    if !differing.is_empty() {
        return Err(AdoptError::Differs(differing));
    }
    let sealed = db.converted(sealed, &entries, Priority::Low).ok_or(AdoptError::Malformed)?;
    let change = Change { id: *id, entries, expected: Expected::Anything };
    change.write(db, &sealed)?;
    db.note_outdated(&sealed.header);
    Ok(stored(id, &change.entries))
}

/// Rebuilds all batches and checks that each can be decoded completely. Returns their ledger entries.
fn rebuild(sealed: Sealed, id: &ExtentId) -> Result<Vec<LedgerEntry>, AdoptError> {
    let opened = sealed.open().map_err(|_| AdoptError::Malformed)?;
    let (mut entries, mut raw_bytes, mut sound) = (Vec::new(), 0u64, true);
    let sizes = &opened.header.sizes;
    let rebuilt = opened.rebuild(&|_| true, &mut |seq, batch| {
        let batch = batch.filter(|canonical| sound && check(&id.segment, seq, canonical).is_ok());
        let Some((batch_id, canonical)) = batch.and_then(|canonical| Some((id_of(&canonical)?, canonical))) else {
            sound = false;
            return;
        };
        raw_bytes += canonical.len() as u64;
        sound = raw_bytes <= EXTENT_RAW_BYTES_MAX;
        entries.push(LedgerEntry {
            id: batch_id,
            size_bytes: sizes[(seq - id.from) as usize],
            raw_bytes: u32::try_from(canonical.len()).unwrap_or(u32::MAX),
        });
    });
    if sound && rebuilt.is_ok() { Ok(entries) } else { Err(AdoptError::Malformed) }
}

/// Returns whether the store knows when a batch was accepted, and the extent `id` with these `notes` does not. Its batches
/// have then passed through an older release.
fn would_lose_times(db: &Db, id: &ExtentId, notes: &[Notes]) -> Result<bool, ReadError> {
    let untimed: SeqSet =
        (id.from..).zip(notes).filter(|(_, notes)| notes.accepted.is_none()).map(|(seq, _)| seq).collect();
    if untimed.is_empty() {
        return Ok(false);
    }
    let (view, mut is_known) = (db.view(), false);
    for held in view.held_within(&id.segment, id.from..id.to)? {
        view.held_batches(&id.segment, &held, &|seq| untimed.contains(seq), &mut |_, batch| {
            is_known |= Notes::split(&batch).is_ok_and(|(notes, _)| notes.accepted.is_some());
        })?;
    }
    Ok(is_known)
}

/// Returns the ledger entries of the batches in `id`, if a single existing extent contains all of them.
fn covering(db: &Db, id: &ExtentId) -> Result<Option<Vec<LedgerEntry>>, AdoptError> {
    let held = db.view().held_at(&id.segment, id.from)?;
    Ok(match held {
        Some(Held::Extent(ours, entries)) if ours.to >= id.to => {
            Some(entries[(id.from - ours.from) as usize..(id.to - ours.from) as usize].to_vec())
        }
        _ => None,
    })
}

/// Returns the batches of the extent `id` that differ from the ledger. Fails if an existing extent is only partly
/// within the range of `id`.
fn differing(db: &Db, id: &ExtentId, entries: &[LedgerEntry]) -> Result<SeqSet, AdoptError> {
    let mut differing = SeqSet::new();
    for held in db.view().held_within(&id.segment, id.from..id.to)? {
        let range = held.range();
        if range.start < id.from || range.end > id.to {
            return Err(AdoptError::Overlaps);
        }
        for seq in range {
            if held.entry(seq).map(|entry| entry.id) != Some(entries[(seq - id.from) as usize].id) {
                differing.insert(seq);
            }
        }
    }
    Ok(differing)
}

fn stored(id: &ExtentId, entries: &[LedgerEntry]) -> Vec<Stored> {
    let segment = id.segment;
    (id.from..id.to).zip(entries).map(|(seq, entry)| Stored { segment, seq, entry: *entry, body: None }).collect()
}

/// Why an extent was not adopted. The store is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AdoptError {
    /// The extent cannot be decoded, contains a wrong hash, or does not have the requested id.
    #[error("the extent is malformed")]
    Malformed,
    /// The ledger has different ids for these batches.
    #[error("batches differ from the ledger")]
    Differs(SeqSet),
    /// The store knows when batches were accepted, and the extent does not.
    #[error("the extent lacks the times at which its batches were accepted")]
    LacksTimes,
    /// An existing extent overlaps one end of this one.
    #[error("an existing extent overlaps one end of this one")]
    Overlaps,
    /// Another change of the same range came first. The caller can retry.
    #[error("the range changed during adoption")]
    Changed,
    /// The disk has no free space.
    #[error("the disk is full")]
    DiskFull,
    /// Reading from the database failed.
    #[error("database read failed")]
    Read(#[from] ReadError),
    /// Writing to the database failed.
    #[error("database write failed")]
    Write(#[source] WriteError),
}

impl From<SealError> for AdoptError {
    fn from(error: SealError) -> Self {
        match error {
            SealError::DiskFull => Self::DiskFull,
            SealError::Read(error) => Self::Read(error),
            SealError::Write(error) => Self::Write(error),
            SealError::Changed | SealError::Incomplete => Self::Changed,
            SealError::TooLarge(_) | SealError::Damaged(_) | SealError::Unsealable(_) | SealError::Encoding(_) => {
                Self::Malformed
            }
        }
    }
}

/// Size from which an extent is rebuilt at a low priority, so that a refill takes only the time that pushes leave.
const LOW_PRIORITY_BYTES_MIN: usize = 64 << 10;
