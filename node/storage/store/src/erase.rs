//! Removes records from stored batches, which keep their ids. A batch in the tail is overwritten, and an extent is sealed
//! again.
//!
//! Afterwards, no read returns these records. Their bytes stay in files until the next [`purge`].

pub(crate) mod purge;

use logmesh_base::batch::Covers;
use logmesh_base::id::DeletionId;
use logmesh_base::record::RecordRef;
use logmesh_base::segment::{ExtentId, SegmentId};
use logmesh_base::seq_set::SeqSet;
use rocksdb::WriteBatch;

use crate::batch::Packed;
use crate::batch::blank::{Blanks, erase_and_blank};
use crate::cores;
use crate::db::Db;
use crate::error::SealError;
use crate::held::Held;
use crate::keys::{Family, segment_bounds};
use crate::marks::{all_batches, key_of};
use crate::seal::{Priority, Source};
use crate::tail::put_batch;
use crate::upkeep::Checked;

/// The records to remove from a segment.
pub struct Erasure<'a> {
    /// The erasures whose records `covers` selects. Neither checks nor scans search an extent for them again.
    pub ids: &'a [DeletionId],
    /// Returns whether these batches of an extent may have records of these erasures. If not, the store does not rebuild them.
    pub may_cover: &'a dyn Fn(&SeqSet, &[DeletionId]) -> bool,
    /// Selects the records.
    pub covers: &'a SharedCovers<'a>,
    /// Changes records that stay.
    pub blanks: &'a Blanks<'a>,
}

/// Like [`Covers`], for use on another thread.
type SharedCovers<'a> = dyn Fn(&str, &[u8], &RecordRef<'_>) -> Option<DeletionId> + Sync + 'a;

/// The result of [`Store::erase`](crate::Store::erase).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Erased {
    /// The damaged batches. They stay as they are, together with their extents.
    pub damaged: SeqSet,
    /// Whether any record was removed.
    pub has_changed: bool,
}

/// Removes the covered records from the batches `seqs`.
pub(crate) fn erase(db: &Db, segment: &SegmentId, seqs: &SeqSet, erasure: &Erasure<'_>) -> Result<Erased, SealError> {
    let mut pass = Pass { db, segment, erasure, erased: Erased::default(), tail: Vec::new(), tail_bytes: 0 };
    for _ in 1..PASSES_MAX {
        let had_changed = pass.erased.has_changed;
        match pass.run(seqs) {
            Err(SealError::Changed | SealError::Incomplete) => (pass.tail, pass.tail_bytes) = (Vec::new(), 0),
            // Only a pass that changes nothing can mark the extents as clean.
            Ok(()) if pass.erased.has_changed && !had_changed => {}
            ended => return ended.map(|()| pass.erased),
        }
    }
    pass.run(seqs).map(|()| pass.erased)
}

struct Pass<'a> {
    db: &'a Db,
    segment: &'a SegmentId,
    erasure: &'a Erasure<'a>,
    erased: Erased,
    /// Changed batches of the tail, which share one write.
    tail: Vec<Packed>,
    tail_bytes: usize,
}

impl Pass<'_> {
    fn run(&mut self, seqs: &SeqSet) -> Result<(), SealError> {
        let (db, ids) = (self.db, self.erasure.ids);
        let (known, mut clean) =
            (db.begin_check(self.segment, ids)?, Checked { key: key_of(ids), seqs: SeqSet::new() });
        let is_marked = known.key == clean.key && known.seqs == all_batches();
        // Every start asks for all segments, and must not read their ledgers.
        if is_marked && !db.view().has_keys(Family::Tail, &segment_bounds(self.segment)) {
            return Ok(());
        }
        let (done, all, mut sealed) = (db.erasures_of(known.key), db.view().held(self.segment)?, SeqSet::new());
        let new = Vec::from_iter(ids.iter().copied().filter(|id| done.binary_search(id).is_err()));
        for held in &all {
            let batches = SeqSet::from_range(held.range());
            let is_wanted = !batches.intersection(seqs).is_empty();
            if let Held::Batch(..) = held {
                _ = is_wanted && self.erase_unless_damaged(held)?;
                continue;
            }
            sealed = sealed.union(&batches);
            let open = if known.seqs.is_superset(&batches) { &new } else { ids };
            if open.is_empty()
                || is_wanted && (!(self.erasure.may_cover)(&batches, open) || self.erase_unless_damaged(held)?)
            {
                clean.seqs = clean.seqs.union(&batches);
            }
        }
        self.write_tail()?;
        if is_marked { Ok(()) } else { Ok(db.finish_check(self.segment, &clean, &sealed)?) }
    }

    /// Returns false if some of the batches are damaged.
    fn erase_unless_damaged(&mut self, held: &Held) -> Result<bool, SealError> {
        match self.erase_held(held) {
            Err(SealError::Damaged(more)) => self.erased.damaged = self.erased.damaged.union(&more),
            other => return other.map(|()| true),
        }
        Ok(false)
    }

    /// Removes the covered records from a batch of the tail, or from all batches of an extent.
    fn erase_held(&mut self, held: &Held) -> Result<(), SealError> {
        let (db, covers, blanks) = (self.db, self.erasure.covers, self.erasure.blanks);
        let id = ExtentId { segment: *self.segment, from: held.range().start, to: held.range().end };
        let work = || {
            let mut source = Source::read(&db.view(), &id, true)?;
            Ok::<_, SealError>((remove(&mut source, &id, covers, blanks)?, source))
        };
        let (changed, source) = if matches!(held, Held::Batch(..)) { work() } else { cores::at_low_priority(work) }?;
        let Some(packed) = changed else { return Ok(()) };
        self.erased.has_changed = true;
        if matches!(held, Held::Extent(..)) {
            return source.seal(db, id, Priority::Low).map(drop);
        }
        self.tail_bytes += packed.body.len();
        self.tail.push(packed);
        if self.tail_bytes >= WRITE_BYTES { self.write_tail() } else { Ok(()) }
    }

    /// Replaces batches in the tail, unless one was sealed or removed in the meantime.
    fn write_tail(&mut self) -> Result<(), SealError> {
        let (db, changed, mut batch) = (self.db, std::mem::take(&mut self.tail), WriteBatch::default());
        if std::mem::take(&mut self.tail_bytes) == 0 {
            return Ok(());
        }
        let _changing = db.changing.lock();
        db.finish_drop(self.segment)?;
        let view = db.view();
        for packed in &changed {
            let Some(Held::Batch(..)) = view.held_at(self.segment, packed.seq)? else { return Err(SealError::Changed) };
            put_batch(db, &mut batch, packed);
        }
        db.note_residue(self.segment.window, &mut batch);
        Ok(db.write_segment(self.segment, batch)?)
    }
}

/// Removes the covered records from `source`. Returns the last batch that has changed.
fn remove(
    source: &mut Source,
    id: &ExtentId,
    covers: &Covers<'_>,
    blanks: &Blanks<'_>,
) -> Result<Option<Packed>, SealError> {
    let mut changed = None;
    for ((seq, bytes), entry) in (id.from..).zip(&mut source.batches).zip(&mut source.entries) {
        let erased = erase_and_blank(bytes, covers, blanks);
        let Some(erased) = erased.map_err(|_| SealError::Unsealable(seq))? else { continue };
        let packed = Packed::from_canonical(id.segment, seq, &erased).map_err(|_| SealError::Unsealable(seq))?;
        (*bytes, *entry, changed) = (erased, packed.entry, Some(packed));
    }
    Ok(changed)
}

/// Maximum passes over a segment that seals keep changing.
const PASSES_MAX: usize = 4;
/// Size at which changed batches of the tail are written. Commits wait for such a write.
const WRITE_BYTES: usize = 1 << 20;
