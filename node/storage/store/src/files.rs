//! Writes the files with the parts of extents, and removes parts from RocksDB's own files.

use std::collections::BTreeSet;
use std::fs::File;
use std::num::NonZeroU64;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Instant;

use logmesh_base::segment::Class;
use rocksdb::{IngestExternalFileOptions, Options, Range, SstFileWriter, WriteBatch};
use rustix::fs::{Advice, fadvise};

use crate::db::{Db, SETTING_VERSION};
use crate::directory::staging;
use crate::error::WriteError;
use crate::keys::{Contents, Family, Home, Place};
use crate::stats::Counters;

impl Db {
    /// Writes the row order and the blocks of an extent durably to a file of their own.
    pub(crate) fn ingest(&self, parts: &[(Vec<u8>, &[u8])]) -> Result<(), WriteError> {
        self.write_file(&mut |file| {
            parts.iter().try_for_each(|(key, value)| file.put(key, value)).map_err(|error| self.write_failed(error))
        })
    }

    /// Adds a file with parts of extents to [`Family::Blocks`] durably, without the write-ahead log. `fill` writes the
    /// entries in the order of their keys. Readers do not see them until an extent's header refers to them.
    pub(crate) fn write_file(&self, fill: &mut Fill<'_>) -> Result<(), WriteError> {
        self.with_staged_file(|path| {
            self.fill_file(path, &self.block_options, fill)?;
            let mut options = IngestExternalFileOptions::default();
            // Older snapshots may see the file, because none of their headers refers to it. Hiding it would make RocksDB rewrite
            // the file, and a file cannot be deleted while it is being rewritten.
            options.set_snapshot_consistency(false);
            options.set_move_files(true);
            let ingested = self.rocks.ingest_external_file_cf_opts(self.family(Family::Blocks), &options, vec![path]);
            ingested.map_err(|error| self.write_failed(error))
        })
    }

    /// Calls `ingest` with the path for a new file, and removes the file unless RocksDB has taken it.
    pub(crate) fn with_staged_file<T>(
        &self,
        ingest: impl FnOnce(&Path) -> Result<T, WriteError>,
    ) -> Result<T, WriteError> {
        let path = staging(&self.path).join(format!("{}.sst", self.next_generation()));
        let result = ingest(&path);
        if result.is_err() {
            // The failure may have left the database read-only. Make the next `check_background` test this with a
            // write.
            self.background_errors.store(u64::MAX, Ordering::Relaxed);
        }
        // Ignore errors: RocksDB may have moved the file already, and the next start removes leftover files.
        let _ = std::fs::remove_file(&path);
        result
    }

    /// Writes a file for a family with these options.
    pub(crate) fn fill_file<T>(
        &self,
        path: &Path,
        options: &Options,
        fill: impl FnOnce(&mut SstFileWriter<'_>) -> Result<T, WriteError>,
    ) -> Result<T, WriteError> {
        let failed = |error| self.write_failed(error);
        let mut writer = SstFileWriter::create(options);
        writer.open(path).map_err(failed)?;
        let result = fill(&mut writer)?;
        writer.finish().map_err(failed)?;
        Counters::add(&self.counters.file_bytes, writer.file_size());
        // Only the speed of later reads depends on this.
        let _ = prefetch(path, writer.file_size());
        Ok(result)
    }

    /// Removes the row order and blocks of extents. For extents in files of RocksDB, adds the removal to `batch`. Returns
    /// the other extents. The caller must hold [`Db::changing`], and pass these to [`Db::retire`] after writing `batch`.
    pub(crate) fn remove_parts(&self, places: impl Iterator<Item = Place>, batch: &mut WriteBatch) -> Vec<Place> {
        let (files, shared): (Vec<_>, Vec<_>) = places.partition(|place| place.home != Home::Shared);
        shared.iter().for_each(|place| self.remove_small(&place.bounds(), batch));
        let numbers = BTreeSet::from_iter(files.iter().map(|place| place.generation));
        numbers.into_iter().for_each(|number| self.note_loss(number, batch));
        files
    }

    /// Adds the removal of these keys of [`Family::SmallBlocks`] to `batch`.
    pub(crate) fn remove_small(&self, (start, end): &(Vec<u8>, Vec<u8>), batch: &mut WriteBatch) {
        let family = self.family(Family::SmallBlocks);
        let bytes: u64 = self.rocks.get_approximate_sizes_cf(family, &[Range::new(start, end)]).iter().sum();
        batch.delete_range_cf(family, start, end);
        let mut waste = self.waste.lock();
        waste.small_bytes += bytes;
        waste.unflushed_bytes += bytes;
        waste.unflushed_ranges += 1;
    }

    /// Notes that the file with this number has unused extents once `batch` is written.
    pub(crate) fn note_loss(&self, number: u64, batch: &mut WriteBatch) {
        batch.put_cf(self.family(Family::Settings), loss_key(number), [SETTING_VERSION]);
        self.waste.lock().files.insert(number, Instant::now());
    }

    /// Notes a new extent of this size, if it shares files with extents that expire at another time.
    pub(crate) fn note_if_classed(&self, place: Place, bytes: u64) {
        if place.home == Home::Shared && place.id.segment.class() != Class::DEFAULT {
            let classed = &mut self.waste.lock().classed;
            classed.push_front((Contents::Extent(place), bytes));
            classed.truncate(CLASSED_MAX);
        }
    }

    /// Returns the size of an extent in the files, to within one of RocksDB's blocks. Reads only indexes.
    pub(crate) fn bytes_on_disk(&self, place: &Place) -> u64 {
        let (start, end) = (place.key(0), place.key(u32::MAX as usize));
        self.rocks.get_approximate_sizes_cf(self.family(place.family()), &[Range::new(&start, &end)]).iter().sum()
    }
}

/// Returns the key of the mark that the file with this number has lost extents.
pub(crate) fn loss_key(number: u64) -> Vec<u8> {
    [LOSSES, &number.to_be_bytes()].concat()
}

/// Asks the kernel to load a file of `len` bytes into the page cache, without waiting for it. RocksDB's writer evicts the
/// file, although replication, packing and most searches read the newest files.
fn prefetch(path: &Path, len: u64) -> std::io::Result<()> {
    let file = File::open(path)?;
    for offset in (0..len).step_by(PREFETCH_BYTES.get() as usize) {
        fadvise(&file, offset, Some(PREFETCH_BYTES), Advice::WillNeed)?;
    }
    Ok(())
}

/// Writes the entries of a new file.
pub(crate) type Fill<'a> = dyn FnMut(&mut SstFileWriter<'_>) -> Result<(), WriteError> + 'a;

/// The beginning of each [`loss_key`].
pub(crate) const LOSSES: &[u8] = b"files/losses/";
/// Maximum small extents that wait for a pack. The oldest stay where they are.
const CLASSED_MAX: usize = 4096;
/// Linux loads at most the disk's `read_ahead_kb` for one request. This is its default.
const PREFETCH_BYTES: NonZeroU64 = NonZeroU64::new(128 << 10).expect("not zero");
