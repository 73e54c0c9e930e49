//! Rebuilds missing ledger entries after a salvage, from the headers of the extents and from the tail.

use logmesh_base::batch::id_of;
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::{ExtentId, SegmentId};
use rocksdb::WriteBatch;

use crate::batch::{Packed, check, unpack_unknown};
use crate::db::{Db, View};
use crate::error::{ReadError, WriteError};
use crate::extent::place_of;
use crate::held::Held;
use crate::keys::{Family, LedgerKey, Place};
use crate::ledger::encode_entries;
use crate::quarantine::remove_extent;
use crate::tail::{TAIL_VERSION, put_batch};

/// Adds ledger entries for all data that the ledger does not list. Returns their number.
pub(crate) fn rebuild_ledger(db: &Db) -> Result<usize, WriteError> {
    let unread = remove_undecodable(db)?;
    let (extents, tail) = (list_extents(db)?, list_tail(db)?);
    tracing::info!(extents, tail, unread, "ledger completed from the data");
    Ok(extents + tail)
}

/// Removes entries that cannot be decoded.
fn remove_undecodable(db: &Db) -> Result<usize, WriteError> {
    let view = db.view();
    let (mut batch, mut count) = (WriteBatch::default(), 0);
    for item in view.range(Family::Ledger, &[], END) {
        let (key, value) = item?;
        if Held::read(Ok((key.clone(), value))).is_err() {
            batch.delete_cf(db.family(Family::Ledger), key);
            count += 1;
        }
    }
    db.write(batch)?;
    Ok(count)
}

fn list_extents(db: &Db) -> Result<usize, WriteError> {
    let view = db.view();
    let mut listing = Listing { view: &view, batch: WriteBatch::default(), retired: Vec::new(), count: 0 };
    // The segment and end of the extent that was added last. Needed because `view` is a snapshot, which does not show
    // the entries that this loop adds.
    let mut added: Option<(SegmentId, u32)> = None;
    for item in view.range(Family::Extents, &[], END) {
        let (key, value) = item?;
        let Some(LedgerKey::Extent(id)) = LedgerKey::parse(&key) else { continue };
        let held = view.held_within(&id.segment, id.from..id.to)?;
        if held.iter().any(|held| matches!(held, Held::Extent(listed, _) if *listed == id)) {
            continue;
        }
        let is_covered = added.is_some_and(|(segment, end)| segment == id.segment && id.from < end);
        if is_covered || held.iter().any(|held| matches!(held, Held::Extent(..))) {
            // This extent was replaced by a larger one, but the salvage has restored it. Remove it again.
            listing.remove(&id, &value);
        } else if listing.add(&id, &value)? {
            added = Some((id.segment, id.to));
        }
        listing.write_if_large()?;
    }
    listing.write()
}

/// The undamaged batches of an extent and their entries.
type Sound = (Vec<LedgerEntry>, Vec<Packed>);

/// Collects changes to the ledger.
struct Listing<'a> {
    view: &'a View<'a>,
    batch: WriteBatch,
    retired: Vec<Place>,
    count: usize,
}

impl Listing<'_> {
    /// Adds an extent to the ledger. If some of its batches are damaged, this is impossible, because their ids are
    /// unknown. The extent is then removed, and its undamaged batches return to the tail. Returns whether the ledger
    /// now lists the extent.
    fn add(&mut self, id: &ExtentId, header: &[u8]) -> Result<bool, WriteError> {
        let Some((entries, sound)) = self.rebuild(id)? else { return Ok(false) };
        let db = self.view.db;
        let is_whole = entries.len() == (id.to - id.from) as usize;
        if is_whole {
            self.batch.put_cf(db.family(Family::Ledger), crate::keys::extent_key(id), encode_entries(&entries));
        } else {
            self.remove(id, header);
            sound.iter().for_each(|packed| put_batch(db, &mut self.batch, packed));
        }
        self.count += entries.len();
        Ok(is_whole)
    }

    /// Returns the undamaged batches of an extent with their ledger entries, or `None` if its header is damaged.
    fn rebuild(&self, id: &ExtentId) -> Result<Option<Sound>, ReadError> {
        let opened = match self.view.extent(id) {
            Ok(filed) => self.view.open(filed)?,
            Err(ReadError::Damaged | ReadError::Unknown) => return Ok(None),
            Err(error) => return Err(error),
        };
        let (mut entries, mut sound) = (Vec::new(), Vec::new());
        let rebuilt = opened.rebuild(&|_| true, &mut |seq, canonical| {
            let canonical = canonical.filter(|canonical| check(&id.segment, seq, canonical).is_ok());
            if let Some(packed) = canonical.and_then(|bytes| Packed::from_canonical(id.segment, seq, &bytes).ok()) {
                let size_bytes = opened.header.sizes[(seq - id.from) as usize];
                entries.push(LedgerEntry { size_bytes, ..packed.entry });
                sound.push(packed);
            }
        });
        if rebuilt.is_err() {
            tracing::warn!(segment = %id.segment, from = id.from, to = id.to, "an extent is partly damaged");
        }
        Ok(Some((entries, sound)))
    }

    fn remove(&mut self, id: &ExtentId, header: &[u8]) {
        let db = self.view.db;
        remove_extent(db, &mut self.batch, id);
        self.retired.extend(db.remove_parts(place_of(*id, header).into_iter(), &mut self.batch));
    }

    fn write_if_large(&mut self) -> Result<(), WriteError> {
        if self.batch.size_in_bytes() < WRITE_BYTES {
            return Ok(());
        }
        self.view.db.write(std::mem::take(&mut self.batch))
    }

    fn write(mut self) -> Result<usize, WriteError> {
        self.view.db.write(std::mem::take(&mut self.batch))?;
        self.view.db.retire(self.retired);
        Ok(self.count)
    }
}

fn list_tail(db: &Db) -> Result<usize, WriteError> {
    let view = db.view();
    let (mut batch, mut count) = (WriteBatch::default(), 0);
    for item in view.range(Family::Tail, &[], END) {
        let (key, value) = item?;
        let Some(LedgerKey::Batch(segment, seq)) = LedgerKey::parse(&key) else { continue };
        if view.held_at(&segment, seq)?.is_some() {
            continue;
        }
        let Some((&TAIL_VERSION, body)) = value.split_first() else { continue };
        let canonical = unpack_unknown(body).ok().filter(|canonical| check(&segment, seq, canonical).is_ok());
        let Some((id, canonical)) = canonical.and_then(|bytes| Some((id_of(&bytes)?, bytes))) else { continue };
        let entry = LedgerEntry {
            id,
            size_bytes: u32::try_from(body.len()).expect("at most BATCH_BYTES_MAX"),
            raw_bytes: u32::try_from(canonical.len()).expect("at most BATCH_BYTES_MAX"),
        };
        batch.put_cf(db.family(Family::Ledger), &key, encode_entries(&[entry]));
        count += 1;
    }
    db.write(batch)?;
    Ok(count)
}

/// A key after all data keys.
const END: &[u8] = &[0xff; SegmentId::BYTES + 21];
/// Approximate size of one write.
const WRITE_BYTES: usize = 4 << 20;
