//! Removes records from stored batches, which keep their ids. A batch in the tail is overwritten, and an extent is sealed
//! again.
//!
//! Afterwards, no read returns these records. Their bytes stay in files until RocksDB and [`crate::reclaim`] free the space.

use logmesh_protocol::batch::{self, Covers};
use logmesh_protocol::segment::{ExtentId, SegmentId};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::version::DiskFormat;
use rocksdb::WriteBatch;

use crate::batch::Packed;
use crate::db::Db;
use crate::ledger::Held;
use crate::seal::{Priority, SealError, Source};
use crate::writer::put_batch;

/// Removes the covered records from the batches `seqs`. Returns the damaged batches.
pub(crate) fn erase(db: &Db, segment: &SegmentId, seqs: &SeqSet, covers: &Covers<'_>) -> Result<SeqSet, SealError> {
    let (all, mut damaged) = (db.view().held(segment)?, SeqSet::new());
    for held in all.iter().filter(|held| held.range().any(|seq| seqs.contains(seq))) {
        match erase_held(db, segment, held, covers) {
            Err(SealError::Damaged(more)) => damaged = damaged.union(&more),
            other => other?,
        }
    }
    Ok(damaged)
}

/// Removes the covered records from a batch of the tail, or from all batches of an extent.
fn erase_held(db: &Db, segment: &SegmentId, held: &Held, covers: &Covers<'_>) -> Result<(), SealError> {
    let range = held.range();
    let id = ExtentId { segment: *segment, from: range.start, to: range.end };
    let (mut source, mut changed) = (Source::read(&db.view(), &id, true)?, None);
    for ((seq, bytes), entry) in range.zip(&mut source.batches).zip(&mut source.entries) {
        let Some(erased) = batch::erase(bytes, covers).map_err(|_| SealError::Unsealable(seq))? else { continue };
        let packed = Packed::from_canonical(*segment, seq, &erased).map_err(|_| SealError::Unsealable(seq))?;
        (*bytes, *entry, changed) = (erased, packed.entry, Some(packed));
    }
    let Some(packed) = changed else { return Ok(()) };
    db.raise_format(DiskFormat::Six)?;
    match held {
        Held::Batch(..) => overwrite(db, &packed),
        Held::Extent(..) => source.seal(db, id, Priority::Low).map(drop),
    }
}

/// Replaces a batch in the tail, unless it was sealed or removed in the meantime.
fn overwrite(db: &Db, packed: &Packed) -> Result<(), SealError> {
    let _changing = db.changing.lock();
    db.finish_drop(&packed.segment)?;
    let Some(Held::Batch(..)) = db.view().held_at(&packed.segment, packed.seq)? else { return Err(SealError::Changed) };
    let mut batch = WriteBatch::default();
    put_batch(db, &mut batch, packed);
    Ok(db.write_segment(&packed.segment, batch)?)
}
