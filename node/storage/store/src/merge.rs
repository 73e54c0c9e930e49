//! Copies the extents of several files to a new pack.
//!
//! The bytes are copied unchanged. Readers use a pack only when one atomic write has changed the headers of its extents,
//! so a crash at any moment leaves either the old files or the pack unused, and a later `reclaim` deletes them. The bytes of
//! an extent that is dropped or replaced stay in the pack until `reclaim` rewrites it.

use std::collections::BTreeSet;

use logmesh_base::segment::{SegmentId, Window};
use rocksdb::WriteBatch;

use crate::db::Db;
use crate::error::{ReadError, WriteError};
use crate::extent::{HEADER_AT, place_bytes, place_of};
use crate::keys::{Contents, Family, Pack, Place, extent_key, in_pack};
use crate::known_extents::Change;
use crate::upkeep::BlockFile;

impl Db {
    /// Copies the extents of `files` to a new pack. Returns the number of files that are no longer needed. The caller
    /// must hold [`Db::packing`].
    pub(crate) fn merge(&self, window: Window, files: &[BlockFile]) -> Result<usize, WriteError> {
        if !self.disk.may_use_reserve(files.iter().map(|(_, bytes)| bytes).sum()) {
            return Err(WriteError::DiskFull);
        }
        let pack = Pack { window, number: self.next_generation() };
        let copied = self.copy(files, pack)?;
        let moved = self.redirect(&copied, pack);
        // After any other error, the pack may be in use at the next start.
        if matches!(moved, Ok(0) | Err(WriteError::Read(_))) {
            self.delete_file(&pack.bounds());
        }
        tracing::debug!(files = files.len(), extents = copied.len(), "files of extents merged");
        moved.map(|_| files.len())
    }

    /// Writes the extents of `files` to the file of `pack`. Skips damaged extents. Returns the old places of the others.
    fn copy(&self, files: &[BlockFile], pack: Pack) -> Result<Vec<Place>, WriteError> {
        let view = self.view();
        let mut places = Vec::new();
        for (contents, _) in files {
            match contents {
                Contents::Extent(place) => places.extend(view.is_at(place)?.then_some(*place)),
                Contents::Pack(old) => places.extend(view.packed(*old)?.0),
            }
        }
        // RocksDB needs the keys in order.
        places.sort_by_key(|place| extent_key(&place.id));
        let mut copied = Vec::new();
        self.write_file(&mut |file| {
            let ids: Vec<u8> = places.iter().flat_map(|place| extent_key(&place.id)).collect();
            file.put(pack.key(), ids).map_err(|error| self.write_failed(error))?;
            for place in &places {
                let sealed = match view.sealed(&place.id) {
                    Err(ReadError::Damaged) => continue,
                    read => read?,
                };
                for (key, piece) in sealed.entries(&in_pack(place.id, pack)) {
                    file.put(key, piece).map_err(|error| self.write_failed(error))?;
                }
                copied.push(*place);
            }
            Ok(())
        })?;
        Ok(copied)
    }

    /// Lets readers use `pack` for the extents at `places`, except those that were dropped or replaced meanwhile. Returns
    /// the number of these extents.
    fn redirect(&self, places: &[Place], pack: Pack) -> Result<usize, WriteError> {
        let changing = self.changing.lock();
        for segment in places.iter().map(|place| place.id.segment).collect::<BTreeSet<SegmentId>>() {
            self.finish_drop(&segment)?;
        }
        let view = self.view();
        let (mut batch, mut moved) = (WriteBatch::default(), Vec::new());
        for place in places {
            let Some(mut value) = view.header_value(&place.id)? else { continue };
            if place_of(place.id, &value) == Some(*place) {
                value[..HEADER_AT].copy_from_slice(&place_bytes(&in_pack(place.id, pack)));
                batch.put_cf(self.family(Family::Extents), extent_key(&place.id), value);
                moved.push(*place);
            }
        }
        drop(view);
        let files = self.remove_parts(moved.iter().copied(), &mut batch);
        let segments = Vec::from_iter(moved.iter().map(|place| place.id.segment));
        self.outdate_indexes(Change::Move, &segments, &mut batch);
        let write = || self.change_indexes(&[pack.window], || self.write(batch));
        self.known_extents.change(Change::Move, segments.iter().copied(), write)?;
        let (unseen, mut hint) = (self.readers.retire(files.into_iter().map(Contents::of)), WriteBatch::default());
        if moved.len() < places.len() {
            self.note_loss(pack.number, &mut hint);
        }
        drop(changing);
        self.delete_files(&unseen);
        self.write_hint(hint).map(|()| moved.len())
    }
}
