//! Removal of whole segments. Batches that are stored between the request and the removal are kept.

use logmesh_base::format::DiskFormat;
use logmesh_base::segment::{Class, SegmentId};
use rocksdb::WriteBatch;

use crate::db::Db;
use crate::error::WriteError;
use crate::extent::place_of;
use crate::held::Held;
use crate::keys::{Family, segment_bounds};

impl Db {
    /// Marks everything that the store has of `segment` for removal by [`Db::finish_drop`].
    pub(crate) fn begin_drop(&self, segment: &SegmentId) {
        self.dropping.lock().insert(*segment);
    }

    /// Prepares a write of batches to `segment`. The caller must hold [`Db::changing`].
    pub(crate) fn prepare_write(&self, segment: &SegmentId) -> Result<(), WriteError> {
        // Older releases would delete the segment after `mesh.retention`, so they must refuse to open the store.
        if segment.class() != Class::DEFAULT {
            self.raise_format(DiskFormat::Five)?;
        }
        self.finish_drop(segment)
    }

    /// Removes `segment` if [`Db::begin_drop`] marked it. Every write of batches calls this first, so that a later
    /// removal does not include the new batches. The caller must hold [`Db::changing`].
    pub(crate) fn finish_drop(&self, segment: &SegmentId) -> Result<(), WriteError> {
        if !self.dropping.lock().contains(segment) {
            return Ok(());
        }
        let filed = self.view().filed(segment)?;
        let (start, end) = segment_bounds(segment);
        let mut batch = WriteBatch::default();
        for family in [Family::Tail, Family::Ledger, Family::Extents] {
            batch.delete_range_cf(self.family(family), &start, &end);
        }
        let files = self.remove_parts(filed.iter().filter_map(|(id, value)| place_of(*id, value)), &mut batch);
        // Batches that were never checked may have erased records.
        let has_tail = self.view().range(Family::Tail, &start, &end).next().is_some();
        if !self.forget_check(segment, &mut batch) || has_tail {
            self.note_residue(segment.window, &mut batch);
        }
        let tail_bytes = if has_tail { self.tail_bytes_of(segment) } else { 0 };
        self.write_segment(segment, batch)?;
        self.waste.lock().tail_bytes += tail_bytes;
        self.tail_times.forget(segment, 0..u32::MAX);
        self.dropping.lock().remove(segment);
        self.retire(files);
        Ok(())
    }

    /// Returns the size of the batches of a segment that are not sealed, or 0 if its ledger cannot be read.
    fn tail_bytes_of(&self, segment: &SegmentId) -> u64 {
        let size = |held: &Held| match held {
            Held::Batch(_, entry) => u64::from(entry.size_bytes),
            Held::Extent(..) => 0,
        };
        self.view().held(segment).unwrap_or_default().iter().map(size).sum()
    }
}
