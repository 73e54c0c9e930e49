//! Removal of whole segments. Batches that are stored between the request and the removal are kept.

use logmesh_base::segment::SegmentId;
use rocksdb::WriteBatch;

use crate::db::{Db, View};
use crate::error::{ReadError, WriteError};
use crate::extent::place_of;
use crate::held::Held;
use crate::keys::{Contents, Family, Home, Place, segment_bounds};
use crate::known_extents::Change;

impl Db {
    /// Marks everything that the store has of `segment` for removal by [`Db::finish_drop`].
    pub(crate) fn begin_drop(&self, segment: &SegmentId) {
        self.dropping.lock().insert(*segment);
    }

    /// Removes `segment` if [`Db::begin_drop`] marked it. Every write of batches calls this first, so that a later
    /// removal does not include the new batches. The caller must hold [`Db::changing`].
    pub(crate) fn finish_drop(&self, segment: &SegmentId) -> Result<(), WriteError> {
        self.remove_marked(segment, 1).map(|unseen| self.delete_files(&unseen))
    }

    /// Like [`Db::finish_drop`], but takes the lock, and removes the next marked segments in the same write.
    pub(crate) fn drop_with_next(&self, segment: &SegmentId) -> Result<(), WriteError> {
        if !self.dropping.lock().contains(segment) {
            return Ok(());
        }
        let changing = self.changing.lock();
        let unseen = self.remove_marked(segment, GROUP_SEGMENTS_MAX)?;
        drop(changing);
        self.delete_files(&unseen);
        Ok(())
    }

    /// Removes up to `count` marked segments if `first` is one. Returns the files for [`Db::delete_files`].
    fn remove_marked(&self, first: &SegmentId, count: usize) -> Result<Vec<Contents>, WriteError> {
        if !self.dropping.lock().contains(first) {
            return Ok(Vec::new());
        }
        let marked = Vec::from_iter(self.dropping.lock().range(first..).take(count).copied());
        let (view, mut group) = (self.view(), Group::default());
        for segment in marked {
            match group.add(&view, segment) {
                Err(error) if segment == *first => return Err(error.into()),
                Ok(()) if group.header_bytes + group.tail_bytes < GROUP_BYTES_MAX => {}
                Ok(()) | Err(_) => break,
            }
        }
        let Group { segments, runs, files, mut batch, header_bytes, tail_bytes } = group;
        runs.iter().for_each(|run| run.remove(&view, &mut batch));
        drop(view);
        let files = self.remove_parts(files.into_iter(), &mut batch);
        segments.iter().for_each(|segment| self.witness.lock().forget(*segment));
        self.write_segments(Change::Rewrite, segments.iter().copied(), &|| WriteBatch::from_data(batch.data()))?;
        for segment in &segments {
            self.tail_times.forget(segment, 0..u32::MAX);
            self.dropping.lock().remove(segment);
        }
        let mut waste = self.waste.lock();
        waste.tail_bytes += tail_bytes;
        waste.unflushed_bytes += header_bytes;
        waste.unflushed_ranges += runs.len();
        Ok(self.readers.retire(files.into_iter().map(Contents::of)))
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

/// Segments that one write removes.
#[derive(Default)]
struct Group {
    segments: Vec<SegmentId>,
    runs: Vec<Run>,
    /// Their extents in [`Family::Blocks`].
    files: Vec<Place>,
    batch: WriteBatch,
    header_bytes: u64,
    tail_bytes: u64,
}

/// The bounds of segments without another one between them. They share their tombstones, each of which slows reads down.
struct Run((Vec<u8>, Vec<u8>));

impl Group {
    fn add(&mut self, view: &View<'_>, segment: SegmentId) -> Result<(), ReadError> {
        let (db, bounds) = (view.db, segment_bounds(&segment));
        for (id, value) in view.filed(&segment)? {
            self.files.extend(place_of(id, &value).filter(|place| place.home != Home::Shared));
            self.header_bytes += value.len() as u64;
        }
        // Batches that were never checked may have erased records.
        let has_tail = view.has_keys(Family::Tail, &bounds);
        if !db.forget_check(&segment, &mut self.batch) || has_tail {
            db.note_residue(segment.window, &mut self.batch);
        }
        self.tail_bytes += if has_tail { db.tail_bytes_of(&segment) } else { 0 };
        let is_next =
            |end: &[u8]| *end < *bounds.0 && !view.has_keys(Family::Ledger, &(end.to_vec(), bounds.0.clone()));
        match self.runs.last_mut() {
            Some(Run((_, end))) if is_next(end) => *end = bounds.1,
            Some(_) | None => self.runs.push(Run(bounds)),
        }
        self.segments.push(segment);
        Ok(())
    }
}

impl Run {
    fn remove(&self, view: &View<'_>, batch: &mut WriteBatch) {
        let Self(bounds) = self;
        for family in [Family::Tail, Family::Ledger, Family::Extents] {
            if view.has_keys(family, bounds) {
                batch.delete_range_cf(view.db.family(family), &bounds.0, &bounds.1);
            }
        }
        if view.has_keys(Family::SmallBlocks, bounds) {
            view.db.remove_small(bounds, batch);
        }
    }
}

/// Maximum segments that one write removes. Commits wait meanwhile.
const GROUP_SEGMENTS_MAX: usize = 256;
/// Size of headers and unsealed batches from which a write takes no further segment.
const GROUP_BYTES_MAX: u64 = 4 << 20;
