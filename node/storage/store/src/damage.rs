//! Damages stored data on purpose, to test detection and repair, forges data for benchmarks, and searches files for erased
//! records. Compiled only for tests.

mod files;
mod forged;
mod search;

use logmesh_base::segment::{ExtentId, SegmentId};
use rocksdb::WriteBatch;

pub use self::forged::Forged;
pub use self::search::{Form, search};
use crate::error::{ReadError, SealError, WriteError};
use crate::extent::pieces;
use crate::keys::{CONVERTED, Family, batch_key, extent_key};
use crate::object::ExtentCopy;
use crate::seal::{Change, Expected};
use crate::store::Store;

/// Which data to damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// A batch in the tail.
    Tail(SegmentId, u32),
    /// The header of an extent.
    Header(ExtentId),
    /// The row order of an extent.
    RowOrder(ExtentId),
    /// A block of an extent, counted from 0.
    Block(ExtentId, usize),
    /// The filters and value counts of an extent.
    Filters(ExtentId),
}

/// Flips one bit of the byte at `at` (modulo the length) of `target`, directly in the database.
pub fn flip(store: &Store, target: Target, at: usize) -> Result<(), WriteError> {
    let db = store.db();
    let part_key = |id: &ExtentId, part| {
        let filed = db.view().extent(id)?;
        let (number, _) = pieces(part, &[], &filed.header).next().ok_or(ReadError::Unknown)?;
        Ok::<_, ReadError>((filed.place.family(), filed.place.key(number)))
    };
    let (family, key) = match target {
        Target::Tail(segment, seq) => (Family::Tail, batch_key(&segment, seq).to_vec()),
        Target::Header(id) => (Family::Extents, extent_key(&id).to_vec()),
        Target::RowOrder(id) => part_key(&id, 0)?,
        Target::Block(id, block) => part_key(&id, block + 1)?,
        Target::Filters(id) => part_key(&id, db.view().extent(&id)?.header.blocks.len() + 1)?,
    };
    let mut value = db.view().value(family, &key)?.ok_or(ReadError::Unknown)?.to_vec();
    let length = value.len();
    value[at % length] ^= 1;
    let mut batch = WriteBatch::default();
    batch.put_cf(db.family(family), key, value);
    let segment = match target {
        Target::Tail(segment, _) => segment,
        Target::Header(id) | Target::RowOrder(id) | Target::Block(id, _) | Target::Filters(id) => id.segment,
    };
    db.write_segment(&segment, batch)
}

/// Stores an extent without converting it, as if an older release had sealed it. The next start looks for such extents.
pub fn plant(store: &Store, extent: &ExtentCopy) -> Result<(), SealError> {
    let (db, mut batch) = (store.db(), WriteBatch::default());
    batch.delete_cf(db.family(Family::Settings), CONVERTED);
    db.write(batch)?;
    let change = Change { id: extent.id, entries: extent.ledger.clone(), expected: Expected::Anything };
    change.write(db, &extent.open().map_err(SealError::encoding)?).map(drop)
}
