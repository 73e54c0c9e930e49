//! Access to RocksDB: column families, snapshots, and writes that are durable when they return.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::num::NonZeroU64;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use logmesh_base::format::DiskFormat;
use logmesh_base::segment::{Class, SegmentId};
use parking_lot::{Mutex, RwLock};
use rocksdb::{
    Cache, ColumnFamily, DB, DBPinnableSlice, Direction, ErrorKind, IngestExternalFileOptions, IteratorMode, Options,
    ReadOptions, Snapshot, SstFileWriter, WriteBatch, WriteOptions,
};
use rustix::fs::{Advice, fadvise};
use thiserror::Error;

use crate::catalog::Catalog;
use crate::disk::{DiskGauge, is_over_quota};
use crate::erase::marks::Marks;
use crate::extent::BlockFormat;
use crate::foreign::Foreign;
use crate::format::Format;
use crate::keys::{Family, Home, Pack, Place};
use crate::known_extents::{Change, KnownExtents};
use crate::old;
use crate::pack::{Contents, NewestFiles};
use crate::readers::Readers;
use crate::reclaim::Waste;
use crate::scan::hidden::KnownHidden;
use crate::scan::overlaps::Overlaps;
use crate::settings::{BLOCK_BYTES_MAX, Settings};
use crate::stats::Counters;
use crate::tail_cache::TailCache;

/// The open database.
pub(crate) struct Db {
    pub(crate) rocks: DB,
    /// Needed to read RocksDB's statistics.
    pub(crate) options: Options,
    pub(crate) block_options: Options,
    pub(crate) block_cache: Cache,
    pub(crate) path: PathBuf,
    pub(crate) settings: Settings,
    pub(crate) readers: Readers,
    pub(crate) catalog: Catalog,
    pub(crate) foreign_catalog: Catalog,
    pub(crate) known_extents: KnownExtents,
    pub(crate) tail_cache: TailCache,
    pub(crate) overlaps: Overlaps,
    pub(crate) hidden: KnownHidden,
    pub(crate) disk: DiskGauge,
    pub(crate) counters: Counters,
    /// Locked by every change from its first read to its write, so that only one change runs at a time.
    pub(crate) changing: Mutex<()>,
    /// Segments that [`Db::finish_drop`] must remove.
    pub(crate) dropping: Mutex<BTreeSet<SegmentId>>,
    /// The next result of `next_generation`. Starts with the current time, so that the numbers keep growing after a
    /// restart.
    pub(crate) generation: AtomicU64,
    /// Locked while files are merged.
    pub(crate) newest_files: Mutex<NewestFiles>,
    pub(crate) waste: Mutex<Waste>,
    /// Bytes written and sealed until the last call of [`Db::shrink_if_idle`].
    pub(crate) bytes_at_last_shrink: AtomicU64,
    /// Bytes sealed until [`Db::shrink_if_idle`] last compacted the tail.
    pub(crate) sealed_at_last_compaction: AtomicU64,
    /// Number of failed flushes and compactions at the last call of [`Db::check_background`].
    pub(crate) background_errors: AtomicU64,
    pub(crate) format: Format,
    /// Held while a vital setting and its copy change, so that both end with the same value.
    pub(crate) copying: Mutex<()>,
    /// Shared from the write of an extent's file until its header refers to it.
    pub(crate) filing: RwLock<()>,
    pub(crate) marks: Mutex<Marks>,
}

impl Db {
    /// Returns the handle of `family`.
    pub(crate) fn family(&self, family: Family) -> &ColumnFamily {
        self.rocks.cf_handle(family.name()).expect("open() creates all families")
    }

    /// Prepares a write of something that formats before `format` lack.
    pub(crate) fn raise_format(&self, format: DiskFormat) -> Result<(), WriteError> {
        self.format.raise(format).map_err(|error| WriteError::Format(error.kind()))
    }

    /// Prepares a write of batches to `segment`. The caller must hold [`Db::changing`].
    pub(crate) fn prepare_write(&self, segment: &SegmentId) -> Result<(), WriteError> {
        // Older releases would delete the segment after `mesh.retention`, so they must refuse to open the store.
        if segment.class() != Class::DEFAULT {
            self.raise_format(DiskFormat::Five)?;
        }
        self.finish_drop(segment)
    }

    /// Returns the format of the blocks in new extents.
    pub(crate) fn block_format(&self) -> BlockFormat {
        match self.format.written() {
            DiskFormat::Two => old::block_format(&self.settings),
            format @ (DiskFormat::Five | DiskFormat::Six) => {
                BlockFormat::Searchable { block_bytes: self.settings.block_bytes.min(BLOCK_BYTES_MAX), format }
            }
        }
    }

    /// Returns a snapshot.
    pub(crate) fn view(&self) -> View<'_> {
        // Register the reader before taking the snapshot, because otherwise a file in the snapshot could be deleted in
        // between.
        let (era, version) = (self.readers.enter(), self.known_extents.version());
        View { db: self, source: Source::Database { snapshot: self.rocks.snapshot(), era }, version }
    }

    /// Returns a view that has only these extents.
    pub(crate) fn view_of<'a>(&'a self, foreign: &'a Foreign) -> View<'a> {
        View { db: self, source: Source::Foreign(foreign), version: 0 }
    }

    /// Writes `batch` atomically and durably.
    pub(crate) fn write(&self, batch: WriteBatch) -> Result<(), WriteError> {
        self.write_built(&|| WriteBatch::from_data(batch.data()))
    }

    /// Like [`Db::write`], for a batch that changes `segment`.
    pub(crate) fn write_segment(&self, segment: &SegmentId, batch: WriteBatch) -> Result<(), WriteError> {
        self.known_extents.change(Change::Rewrite, std::iter::once(*segment), || {
            self.tail_cache.forget(segment);
            self.write(batch)
        })
    }

    /// Writes the result of `build` atomically and durably. Calls it for each attempt, because RocksDB consumes the batch.
    pub(crate) fn write_built(&self, build: &dyn Fn() -> WriteBatch) -> Result<(), WriteError> {
        if let Some(error) = self.disk.failure() {
            return Err(WriteError::of_failure(error));
        }
        let began = Instant::now();
        self.write_unless_stuck(build).map_err(|error| match self.write_failed(error) {
            // After any write error except a full disk, RocksDB stays read-only until it is reopened.
            WriteError::Storage(error) if is_damage(&error) => WriteError::Failed(self.note_damage(error.as_ref())),
            WriteError::Storage(error) => WriteError::of_failure(self.disk.note_failure(error.as_ref())),
            other => other,
        })?;
        Counters::add(&self.counters.fsyncs, 1);
        self.disk.note_written();
        if let Some(observe) = self.counters.fsync_observer.get() {
            observe(began.elapsed());
        }
        Ok(())
    }

    /// Writes a batch durably. If RocksDB has stopped writes because it must flush its buffers first, waits for the
    /// flush, but only while the disk has space for it. RocksDB itself would wait for free space without a limit.
    fn write_unless_stuck(&self, build: &dyn Fn() -> WriteBatch) -> Result<(), rocksdb::Error> {
        let mut options = WriteOptions::default();
        options.set_sync(true);
        options.set_no_slowdown(true);
        let mut result = self.rocks.write_opt(build(), &options);
        while let Err(error) = &result
            && error.as_ref().contains(WRITES_STOPPED)
        {
            if !self.disk.has_free(self.settings.tail_memtable_bytes as u64 * WRITE_BUFFERS as u64) {
                break;
            }
            std::thread::sleep(STOPPED_PAUSE);
            result = self.rocks.write_opt(build(), &options);
        }
        result
    }

    /// Fails if a failed flush or compaction has left the database read-only. RocksDB does not report this. If the
    /// number of background errors has changed, this method therefore tests the database with a small write.
    pub(crate) fn check_background(&self) -> Result<(), WriteError> {
        let errors = self.rocks.property_int_value("rocksdb.background-errors").ok().flatten().unwrap_or(0);
        if self.background_errors.swap(errors, Ordering::Relaxed) == errors {
            return Ok(());
        }
        let mut batch = WriteBatch::default();
        batch.delete_cf(self.family(Family::Settings), "check");
        self.write(batch)
    }

    /// Writes the row order and the blocks of an extent durably to a file of their own.
    pub(crate) fn ingest(&self, parts: &[(Vec<u8>, &[u8])]) -> Result<(), WriteError> {
        self.write_file(&mut |file| {
            parts.iter().try_for_each(|(key, value)| file.put(key, value)).map_err(|error| self.write_failed(error))
        })
    }

    /// Adds a file with parts of extents to [`Family::Blocks`] durably, without the write-ahead log. `fill` writes the
    /// entries in the order of their keys. Readers do not see them until an extent's header refers to them.
    pub(crate) fn write_file(&self, fill: &mut Fill<'_>) -> Result<(), WriteError> {
        let path = staging(&self.path).join(format!("{}.sst", self.next_generation()));
        let result = self.ingest_from(&path, fill);
        if result.is_err() {
            // The failure may have left the database read-only. Make the next `check_background` test this with a
            // write.
            self.background_errors.store(u64::MAX, Ordering::Relaxed);
            // Ignore errors: RocksDB may have moved the file already, and the next start removes leftover files.
            let _ = std::fs::remove_file(&path);
        }
        result
    }

    fn ingest_from(&self, path: &Path, fill: &mut Fill<'_>) -> Result<(), WriteError> {
        let failed = |error| self.write_failed(error);
        let mut writer = SstFileWriter::create(&self.block_options);
        writer.open(path).map_err(failed)?;
        fill(&mut writer)?;
        writer.finish().map_err(failed)?;
        Counters::add(&self.counters.file_bytes, writer.file_size());
        // Only the speed of later reads depends on this.
        let _ = prefetch(path, writer.file_size());
        let mut options = IngestExternalFileOptions::default();
        // Older snapshots may see the file, because none of their headers refers to it. Hiding it would make RocksDB rewrite
        // the file, and a file cannot be deleted while it is being rewritten.
        options.set_snapshot_consistency(false);
        options.set_move_files(true);
        self.rocks.ingest_external_file_cf_opts(self.family(Family::Blocks), &options, vec![path]).map_err(failed)
    }

    /// Removes the row order and blocks of extents. For extents in files of RocksDB, adds the removal to `batch`. Returns
    /// the other extents. The caller must pass these to [`Db::retire`] after writing `batch`.
    pub(crate) fn remove_parts(&self, places: impl Iterator<Item = Place>, batch: &mut WriteBatch) -> Vec<Place> {
        let (files, shared): (Vec<_>, Vec<_>) = places.partition(|place| place.home != Home::Shared);
        for place in shared {
            self.note_dropped_small(&place);
            let (start, end) = place.bounds();
            batch.delete_range_cf(self.family(place.family()), start, end);
        }
        files
    }

    /// Deletes the files of `extents` as soon as no reader uses them. New readers must no longer be able to see the
    /// extents.
    pub(crate) fn retire(&self, extents: impl IntoIterator<Item = Place>) {
        let unseen = self.readers.retire(extents);
        self.delete_files(&unseen);
    }

    /// Deletes the files at `places`, except packs with other extents that are still in use.
    pub(crate) fn delete_files(&self, places: &[Place]) {
        let (packed, own): (Vec<Place>, Vec<Place>) = places.iter().partition(|place| place.home == Home::Pack);
        own.iter().for_each(|place| self.delete_file(&place.bounds()));
        let packs: BTreeMap<u64, Pack> = packed.iter().map(|place| (place.generation, Pack::of(place))).collect();
        for pack in packs.into_values() {
            match self.is_used(&Contents::Pack(pack)) {
                true => self.note_dropped_from(pack),
                false => self.delete_file(&pack.bounds()),
            }
        }
    }

    /// Deletes the file of [`Family::Blocks`] with these keys.
    pub(crate) fn delete_file(&self, (start, end): &(Vec<u8>, Vec<u8>)) {
        if let Err(error) = self.rocks.delete_file_in_range_cf(self.family(Family::Blocks), start, end) {
            tracing::warn!(%error, "could not delete the file of dropped extents; the next start will");
        }
    }

    /// Converts the error of a failed read of `family`.
    ///
    /// The checksums of [`Family::Blocks`] are not verified here, so an error means that the index of a file is damaged,
    /// and with it all its extents. In the files of other families, the damage may be in a different entry. The
    /// requested entry is then only reported as unreadable, and the next start repairs the database and keeps all
    /// entries that can be read.
    pub(crate) fn read_failed(&self, family: Family, error: rocksdb::Error) -> ReadError {
        // If `CURRENT` is missing, the whole directory is probably missing, for example because the disk is not
        // mounted.
        let has_database = || self.path.join(DATABASE).join(CURRENT).is_file();
        if !is_damage(&error) || !has_database() {
            return ReadError::Unreadable(error);
        }
        if family == Family::Blocks {
            tracing::warn!(%error, "the file of an extent is damaged");
            return ReadError::Damaged;
        }
        self.note_damage(error.as_ref());
        ReadError::Unreadable(error)
    }

    /// Marks the database as damaged, so that the next start repairs it. Without a repair, RocksDB would refuse all
    /// writes as soon as a compaction reads the damaged file.
    pub(crate) fn note_damage(&self, error: &str) -> Arc<str> {
        if let Err(error) = mark(&self.path, DAMAGED) {
            tracing::warn!(%error, "could not mark the database as damaged for the next start");
        }
        self.disk.note_failure(error)
    }

    /// Returns a number that no extent has used before.
    pub(crate) fn next_generation(&self) -> u64 {
        self.generation.fetch_add(1, Ordering::Relaxed)
    }

    /// Converts the error of a failed write.
    pub(crate) fn write_failed(&self, error: rocksdb::Error) -> WriteError {
        if error.as_ref().contains(NO_SPACE) || error.as_ref().contains(WRITES_STOPPED) {
            self.disk.note_no_space();
            return WriteError::DiskFull;
        }
        WriteError::Storage(error)
    }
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

/// Returns the directory for new SST files that RocksDB has not ingested yet.
pub(crate) fn staging(store: &Path) -> PathBuf {
    store.join("staging")
}

/// The data that a reader sees.
pub(crate) struct View<'a> {
    pub(crate) db: &'a Db,
    source: Source<'a>,
    /// See [`KnownExtents::version`].
    pub(crate) version: u64,
}

/// Where the data of a view is.
enum Source<'a> {
    /// A snapshot of the database. Everything in it stays readable until the view is dropped.
    Database { snapshot: Snapshot<'a>, era: u64 },
    /// Extents of objects. The view has no keys then, and keeps no file from being deleted.
    Foreign(&'a Foreign),
}

impl<'a> View<'a> {
    /// Returns the extents of the view if they are not in the database.
    pub(crate) fn foreign(&self) -> Option<&'a Foreign> {
        match self.source {
            Source::Database { .. } => None,
            Source::Foreign(foreign) => Some(foreign),
        }
    }

    /// Returns the cache for the headers of its extents.
    pub(crate) fn catalog(&self) -> &'a Catalog {
        if self.foreign().is_some() { &self.db.foreign_catalog } else { &self.db.catalog }
    }

    fn snapshot(&self) -> Option<&Snapshot<'a>> {
        match &self.source {
            Source::Database { snapshot, .. } => Some(snapshot),
            Source::Foreign(_) => None,
        }
    }

    /// Returns one value, or `None` if the key does not exist.
    pub(crate) fn value(&self, family: Family, key: &[u8]) -> Result<Option<DBPinnableSlice<'_>>, ReadError> {
        let Some(snapshot) = self.snapshot() else { return Ok(None) };
        let read = snapshot.get_pinned_cf_opt(self.db.family(family), key, value_options(family));
        read.map_err(|error| self.db.read_failed(family, error))
    }

    /// Passes the values of these keys to `sink` in order, without copying them.
    pub(crate) fn read_values(
        &self,
        family: Family,
        keys: Range<Vec<u8>>,
        sink: &mut dyn FnMut(&[u8]) -> Result<(), ReadError>,
    ) -> Result<(), ReadError> {
        let Some(snapshot) = self.snapshot() else { return Ok(()) };
        let mut options = value_options(family);
        options.set_iterate_upper_bound(keys.end);
        let mut values = snapshot.raw_iterator_cf_opt(self.db.family(family), options);
        values.seek(keys.start);
        while let Some(value) = values.value() {
            sink(value)?;
            values.next();
        }
        values.status().map_err(|error| self.db.read_failed(family, error))
    }

    /// Returns the value of a key that should exist, or `None` if it is missing or damaged. An error means that the
    /// value cannot be read now. It may be undamaged.
    pub(crate) fn value_if_sound(&self, family: Family, key: &[u8]) -> Result<Option<DBPinnableSlice<'_>>, ReadError> {
        match self.value(family, key) {
            Err(ReadError::Damaged) => Ok(None),
            read => read,
        }
    }

    /// Iterates over the keys from `start` (inclusive) to `end` (exclusive).
    pub(crate) fn range(&self, family: Family, start: &[u8], end: &[u8]) -> impl Iterator<Item = KeyValue> + use<'_> {
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(start);
        options.set_iterate_upper_bound(end);
        let items = self.snapshot().map(|it| it.iterator_cf_opt(self.db.family(family), options, IteratorMode::Start));
        items.into_iter().flatten().map(move |item| item.map_err(|error| self.db.read_failed(family, error)))
    }

    /// Returns the last entry between `start` and `key`, both inclusive.
    pub(crate) fn last_before(&self, family: Family, start: &[u8], key: &[u8]) -> Option<KeyValue> {
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(start);
        let mode = IteratorMode::From(key, Direction::Reverse);
        let item = self.snapshot()?.iterator_cf_opt(self.db.family(family), options, mode).next();
        item.map(|item| item.map_err(|error| self.db.read_failed(family, error)))
    }
}

impl Drop for View<'_> {
    fn drop(&mut self) {
        if let Source::Database { era, .. } = self.source {
            self.db.delete_files(&self.db.readers.leave(era));
        }
    }
}

fn value_options(family: Family) -> ReadOptions {
    let mut options = ReadOptions::default();
    let has_records = matches!(family, Family::Tail | Family::Blocks | Family::SmallBlocks);
    options.fill_cache(!has_records);
    // Skip RocksDB's checksums for `Blocks`, because every read verifies the BLAKE3 hashes of the blocks.
    options.set_verify_checksums(family != Family::Blocks);
    options
}

/// A key and its value.
pub(crate) type KeyValue = Result<(Box<[u8]>, Box<[u8]>), ReadError>;

/// Why a read failed. Only after [`ReadError::Damaged`] and [`ReadError::LedgerDamaged`] may the store delete the data,
/// because it is certainly lost. After any other error, it may be undamaged.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ReadError {
    /// The operating system did not return the bytes: an I/O error, or no free file descriptor.
    #[error("read failed: {0}")]
    Unreadable(#[source] rocksdb::Error),
    /// The object with the bytes cannot be read.
    #[error("the object cannot be read")]
    Unreachable,
    /// Decompression ran out of memory.
    #[error("not enough memory to read")]
    OutOfMemory,
    /// The ledger of the segment is damaged, so the store does not know which batches it has.
    #[error("the ledger is damaged")]
    LedgerDamaged,
    /// The store does not have the extent.
    #[error("no such extent")]
    Unknown,
    /// The bytes cannot be decoded or do not match their checksum.
    #[error("hash mismatch")]
    Damaged,
}

/// Why a write failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum WriteError {
    /// The disk has no free space.
    #[error("the disk is full")]
    DiskFull,
    /// RocksDB returned an error.
    #[error("write failed: {0}")]
    Storage(#[source] rocksdb::Error),
    /// This or an earlier write failed. The store accepts no more writes until it is reopened. Parts of the failed
    /// write may be on disk.
    #[error("write failed, and the store must be reopened: {0}")]
    Failed(Arc<str>),
    /// Existing data had to be read before the write, and this failed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The format file could not be written.
    #[error("cannot change the format of the store: {0}")]
    Format(std::io::ErrorKind),
    /// The value of a setting is larger than 16 MiB.
    #[error("the value is larger than {SETTING_BYTES_MAX} bytes")]
    TooLarge,
}

impl WriteError {
    /// Returns the error for writes after `failure` has stopped the store.
    pub(crate) fn of_failure(failure: Arc<str>) -> Self {
        if is_over_quota(&failure) { Self::DiskFull } else { Self::Failed(failure) }
    }
}

/// Maximum size of a value of [`Store::put_setting`](crate::Store::put_setting).
pub(crate) const SETTING_BYTES_MAX: usize = 16 << 20;

/// Returns whether `error` means that a database file is damaged or missing. Other errors may be temporary.
pub(crate) fn is_damage(error: &rocksdb::Error) -> bool {
    error.kind() == ErrorKind::Corruption || error.as_ref().contains(NO_FILE)
}

/// Creates the empty file `name` in the store at `path`, durably.
pub(crate) fn mark(path: &Path, name: &str) -> std::io::Result<()> {
    File::create(path.join(name))?.sync_all()?;
    File::open(path)?.sync_all()
}

/// Name of the file that marks a database for repair at the next start.
pub(crate) const DAMAGED: &str = "DAMAGED";

/// The file of RocksDB that names the current MANIFEST.
pub(crate) const CURRENT: &str = "CURRENT";

/// The directory of RocksDB within the store.
pub(crate) const DATABASE: &str = "rocksdb";

/// The operating system's message for a missing file (`strerror(ENOENT)`), as RocksDB reports it.
const NO_FILE: &str = "No such file";

/// Maximum write buffers of a column family. RocksDB stops writes when all of them wait to be flushed.
pub(crate) const WRITE_BUFFERS: i32 = 3;

/// Linux loads at most the disk's `read_ahead_kb` for one request. This is its default.
const PREFETCH_BYTES: NonZeroU64 = NonZeroU64::new(128 << 10).expect("not zero");

/// Pause between attempts to write while RocksDB has stopped writes.
const STOPPED_PAUSE: Duration = Duration::from_millis(2);

/// RocksDB's message for a write that would have to wait until buffers are flushed or files are compacted.
const WRITES_STOPPED: &str = "Write stall";

/// The operating system's message for a full disk (`strerror(ENOSPC)`), as RocksDB reports it.
const NO_SPACE: &str = "No space left";
