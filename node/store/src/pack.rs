//! Packs: merges the files of extents, so that a store with much data has few files.
//!
//! A pack contains extents of one window and retention class, because these expire together.
//!
//! The bytes are copied unchanged. Readers use a pack only when one atomic write has changed the headers of its extents,
//! so a crash at any moment leaves either the old files or the pack unused, and the next start deletes them. The bytes of
//! an extent that is dropped or replaced stay in the pack until `reclaim` rewrites it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use logmesh_base::format::DiskFormat;
use logmesh_base::segment::{Class, ExtentId, SegmentId, Window};
use rocksdb::WriteBatch;

use crate::db::{Db, ReadError, View, WriteError};
use crate::extent::{HEADER_AT, place_bytes, place_of};
use crate::keys::{EXTENT_KEY_BYTES, Family, Home, LedgerKey, Pack, Place, extent_key};
use crate::known_extents::Change;

/// The highest number of a file in each window and class, and when [`Db::pack`] first saw it.
pub(crate) type NewestFiles = BTreeMap<(Window, Class), (u64, Instant)>;

/// A file of [`Family::Blocks`], and its size.
pub(crate) type BlockFile = (Contents, u64);

/// The contents of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contents {
    Extent(Place),
    Pack(Pack),
}

impl Contents {
    /// Returns the contents of a file with this first key.
    pub(crate) fn parse(first_key: &[u8]) -> Option<Self> {
        Place::parse(first_key).map(Self::Extent).or_else(|| Pack::parse(first_key).map(Self::Pack))
    }

    /// Returns the bounds of all keys.
    pub(crate) fn bounds(&self) -> (Vec<u8>, Vec<u8>) {
        match self {
            Self::Extent(place) => place.bounds(),
            Self::Pack(pack) => pack.bounds(),
        }
    }

    /// Returns the window of the extents.
    pub(crate) fn window(&self) -> Window {
        match self {
            Self::Extent(place) => place.id.segment.window,
            Self::Pack(pack) => pack.window,
        }
    }

    /// Returns the retention class of a file with this last key.
    fn class(&self, last_key: &[u8]) -> Class {
        match self {
            Self::Extent(place) => place.id.segment.class(),
            Self::Pack(pack) => {
                let segment = last_key.strip_prefix(&pack.key()).and_then(<[u8]>::first_chunk);
                segment.map_or(Class::DEFAULT, |bytes| SegmentId::from_bytes(bytes).class())
            }
        }
    }

    fn number(&self) -> u64 {
        match self {
            Self::Extent(place) => place.generation,
            Self::Pack(pack) => pack.number,
        }
    }
}

impl Db {
    /// Merges the small files of each window in which enough of them have collected, after freeing the space of dropped
    /// extents. Returns the number of merged files.
    pub(crate) fn pack(&self) -> Result<usize, WriteError> {
        let mut newest = self.newest_files.lock();
        self.reclaim()?;
        let windows = self.block_files()?;
        newest.retain(|window, _| windows.contains_key(window));
        let mut merged = 0;
        for ((window, class), files) in windows {
            let last = files.iter().map(|(contents, _)| contents.number()).max().unwrap_or(0);
            let seen = newest.entry((window, class)).or_insert((last, Instant::now()));
            if seen.0 != last {
                *seen = (last, Instant::now());
            }
            for group in groups(files, self.settings.pack_bytes, self.few(seen.1.elapsed())) {
                merged += self.merge(window, &group)?;
            }
        }
        Ok(merged)
    }

    /// Returns how many small files are worth a merge if the window has got no new file for `quiet`.
    fn few(&self, quiet: Duration) -> usize {
        match self.settings.pack_after {
            after if quiet >= after * 20 => 2,
            after if quiet >= after => 8,
            _ => usize::MAX,
        }
    }

    /// Returns the files of extents and the packs, by window and class.
    pub(crate) fn block_files(&self) -> Result<BTreeMap<(Window, Class), Vec<BlockFile>>, ReadError> {
        let mut windows: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for file in self.rocks.live_files().map_err(ReadError::Unreadable)? {
            let is_ours = file.column_family_name == Family::Blocks.name();
            if let Some(contents) = file.start_key.filter(|_| is_ours).and_then(|key| Contents::parse(&key)) {
                let class = contents.class(&file.end_key.unwrap_or_default());
                windows.entry((contents.window(), class)).or_default().push((contents, file.size as u64));
            }
        }
        Ok(windows)
    }

    /// Copies the extents of `files` to a new pack. Returns the number of files that are no longer needed.
    pub(crate) fn merge(&self, window: Window, files: &[BlockFile]) -> Result<usize, WriteError> {
        if !self.disk.may_use_reserve(files.iter().map(|(_, bytes)| bytes).sum()) {
            return Err(WriteError::DiskFull);
        }
        self.raise_format(DiskFormat::Five)?;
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
        let _changing = self.changing.lock();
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
        self.known_extents.change(Change::Rewrite, moved.iter().map(|place| place.id.segment), || self.write(batch))?;
        let count = moved.len();
        self.retire(moved);
        Ok(count)
    }

    /// Returns whether a file contains an extent that is in use. If this cannot be read, returns true.
    pub(crate) fn is_used(&self, contents: &Contents) -> bool {
        let view = self.view();
        let is_used = match contents {
            Contents::Extent(place) => view.is_at(place),
            Contents::Pack(pack) => view.has_packed(*pack),
        };
        is_used.unwrap_or(true)
    }
}

impl View<'_> {
    /// Returns whether the header of an extent refers to `place`. A damaged header may refer to it.
    pub(crate) fn is_at(&self, place: &Place) -> Result<bool, ReadError> {
        let header = self.value(Family::Extents, &extent_key(&place.id))?;
        Ok(header.is_some_and(|value| place_of(place.id, &value).is_none_or(|used| used == *place)))
    }

    /// Returns the extents that are still in `pack`, and those that were dropped or replaced.
    pub(crate) fn packed(&self, pack: Pack) -> Result<(Vec<Place>, Vec<Place>), ReadError> {
        let (mut used, mut dropped) = (Vec::new(), Vec::new());
        for place in self.packed_ids(pack)?.into_iter().map(|id| in_pack(id, pack)) {
            if self.is_at(&place)? { &mut used } else { &mut dropped }.push(place);
        }
        Ok((used, dropped))
    }

    /// Returns whether an extent is still in `pack`.
    fn has_packed(&self, pack: Pack) -> Result<bool, ReadError> {
        // Extents are usually dropped in order, so begin with the last one.
        for id in self.packed_ids(pack)?.into_iter().rev() {
            if self.is_at(&in_pack(id, pack))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the extents that were in `pack` when it was written. If the list is damaged, returns all extents of the
    /// window.
    fn packed_ids(&self, pack: Pack) -> Result<Vec<ExtentId>, ReadError> {
        let extent = |key: &[u8]| match LedgerKey::parse(key) {
            Some(LedgerKey::Extent(id)) => Some(id),
            Some(LedgerKey::Batch(..)) | None => None,
        };
        let list = self.value_if_sound(Family::Blocks, &pack.key())?;
        if let Some(ids) = list.and_then(|list| list.chunks(EXTENT_KEY_BYTES).map(extent).collect()) {
            return Ok(ids);
        }
        let (start, end) = (pack.window.0.to_be_bytes(), pack.window.0.saturating_add(1).to_be_bytes());
        self.range(Family::Extents, &start, &end)
            .map(|item| Ok(extent(&item?.0)))
            .filter_map(Result::transpose)
            .collect()
    }
}

fn in_pack(id: ExtentId, pack: Pack) -> Place {
    Place { id, generation: pack.number, home: Home::Pack }
}

/// Returns groups of small files to merge: as many as fill packs of `pack_bytes`, and the rest if there are at least
/// `few` of them.
fn groups(files: Vec<BlockFile>, pack_bytes: u64, few: usize) -> Vec<Vec<BlockFile>> {
    let (mut groups, mut group, mut bytes) = (Vec::new(), Vec::new(), 0);
    for file in files.into_iter().filter(|(_, bytes)| *bytes < pack_bytes / 2) {
        bytes += file.1;
        group.push(file);
        if bytes >= pack_bytes {
            groups.push(std::mem::take(&mut group));
            bytes = 0;
        }
    }
    groups.extend(Some(group).filter(|group| group.len() >= few));
    groups
}
