//! Access to RocksDB: column families, snapshots, and writes that are durable when they return.
//!
//! The last reader of a dropped extent deletes its file, so this module also tells which files are still in use.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use logmesh_base::segment::{ExtentId, SegmentId, Window};
use parking_lot::{FairMutex, Mutex, RwLock};
use rocksdb::statistics::Ticker;
use rocksdb::{
    Cache, ColumnFamily, DB, DBPinnableSlice, Direction, IteratorMode, Options, ReadOptions, Snapshot, WriteBatch,
    WriteOptions,
};

use crate::catalog::Catalog;
use crate::cores;
use crate::directory::witness::Witness;
use crate::directory::{CURRENT, DAMAGED, DATABASE, mark};
use crate::disk::DiskGauge;
use crate::error::{ReadError, WriteError, is_damage};
use crate::extent::place_of;
use crate::footprints::Summaries;
use crate::foreign::Foreign;
use crate::keys::{
    Contents, EXTENT_KEY_BYTES, Family, IndexPage, LedgerKey, Pack, Place, cover_key, extent_key, in_pack,
    index_bounds, index_key, summary_key,
};
use crate::known_extents::{Change, KnownExtents};
use crate::known_indexes::{KnownIndexes, Moment};
use crate::options::WRITE_BUFFERS;
use crate::period::Period;
use crate::readers::Readers;
use crate::reads::Delays;
use crate::scattered::Scattered;
use crate::settings::{BLOCK_BYTES_MAX, Settings};
use crate::stale::with_stale;
use crate::stats::{Counters, Stats};
use crate::tail_cache::TailCache;
use crate::tail_times::TailTimes;
use crate::unindexed::Unindexed;
use crate::unsummarized::Unsummarized;
use crate::upkeep::{Marks, Packing, Unconverted, Waste};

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
    pub(crate) known_indexes: KnownIndexes,
    pub(crate) tail_cache: TailCache,
    pub(crate) summaries: Summaries,
    pub(crate) tail_times: TailTimes,
    pub(crate) unsummarized: Mutex<Unsummarized>,
    pub(crate) unindexed: Mutex<Unindexed>,
    pub(crate) scattered: Mutex<Scattered>,
    /// One of these is locked while an extent is coalesced.
    pub(crate) coalescing: Vec<Mutex<()>>,
    pub(crate) unconverted: Mutex<Unconverted>,
    /// Locked while window indexes are built.
    pub(crate) indexing: Mutex<()>,
    pub(crate) disk: DiskGauge,
    pub(crate) counters: Counters,
    /// Locked by every change from its first read to its write, so that only one change runs at a time. It is fair,
    /// because a loop in the background would otherwise take it again before a waiting push.
    pub(crate) changing: FairMutex<()>,
    /// Segments that [`Db::finish_drop`] must remove.
    pub(crate) dropping: Mutex<BTreeSet<SegmentId>>,
    /// The next result of `next_generation`. Starts with the current time, so that the numbers keep growing after a
    /// restart.
    pub(crate) generation: AtomicU64,
    /// Locked while files are merged or swept.
    pub(crate) packing: Mutex<Packing>,
    pub(crate) waste: Mutex<Waste>,
    /// Bytes written and sealed until the last call of [`Db::shrink_if_idle`].
    pub(crate) bytes_at_last_shrink: AtomicU64,
    /// Bytes sealed until [`Db::shrink_if_idle`] last compacted the tail.
    pub(crate) sealed_at_last_compaction: AtomicU64,
    /// Number of failed flushes and compactions at the last call of [`Db::check_background`].
    pub(crate) background_errors: AtomicU64,
    /// Held while a vital setting and its copy change, so that both end with the same value.
    pub(crate) copying: Mutex<()>,
    /// Shared from the write of an extent's file until its header refers to it.
    pub(crate) filing: RwLock<()>,
    pub(crate) marks: Mutex<Marks>,
    /// Locked during each durable write, so that its number is known.
    pub(crate) witness: FairMutex<Witness>,
}

impl Db {
    /// Returns the handle of `family`.
    pub(crate) fn family(&self, family: Family) -> &ColumnFamily {
        self.rocks.cf_handle(family.name()).expect("open() creates all families")
    }

    /// Returns the size of the blocks in new extents.
    pub(crate) fn block_bytes(&self) -> usize {
        self.settings.block_bytes.min(BLOCK_BYTES_MAX)
    }

    /// Returns a snapshot.
    pub(crate) fn view(&self) -> View<'_> {
        // Register the reader before taking the snapshot, because otherwise a file in the snapshot could be deleted in
        // between.
        let (era, version) = (self.readers.enter(), self.known_extents.version());
        let source = Source::Database { snapshot: self.rocks.snapshot(), era };
        View { db: self, source, version, taken: Instant::now(), delays: Delays::default() }
    }

    /// Returns a view that has only these extents.
    pub(crate) fn view_of<'a>(&'a self, foreign: &'a Foreign) -> View<'a> {
        View {
            db: self,
            source: Source::Foreign(foreign),
            version: 0,
            taken: Instant::now(),
            delays: Delays::default(),
        }
    }

    /// Writes `batch` atomically and durably.
    pub(crate) fn write(&self, batch: WriteBatch) -> Result<(), WriteError> {
        self.write_built(&|| WriteBatch::from_data(batch.data()))
    }

    /// Like [`Db::write`], but also writes if `batch` is empty.
    pub(crate) fn write_anyway(&self, mut batch: WriteBatch) -> Result<(), WriteError> {
        batch.delete_cf(self.family(Family::Settings), "check");
        self.write(batch)
    }

    /// Writes a batch whose loss only repeats work. Needs no fsync, and gives up if RocksDB has stopped writes.
    pub(crate) fn write_hint(&self, batch: WriteBatch) -> Result<(), WriteError> {
        let mut options = WriteOptions::default();
        options.set_no_slowdown(true);
        if batch.is_empty() || self.rocks.write_opt(batch, &options).is_ok() { Ok(()) } else { self.check_background() }
    }

    /// Like [`Db::write`], for a batch that changes `segment`.
    pub(crate) fn write_segment(&self, segment: &SegmentId, batch: WriteBatch) -> Result<(), WriteError> {
        self.write_segments(Change::Rewrite, std::iter::once(*segment), &|| WriteBatch::from_data(batch.data()))
    }

    /// Like [`Db::write_built`], for a batch that changes `segments`. Every change of a ledger must be written in this way,
    /// which outdates what is derived from it. The caller must hold [`Db::changing`].
    pub(crate) fn write_segments(
        &self,
        change: Change,
        segments: impl Iterator<Item = SegmentId> + Clone,
        build: &dyn Fn() -> WriteBatch,
    ) -> Result<(), WriteError> {
        let outdated = Vec::from_iter(segments.clone().filter(|id| self.unsummarized.lock().note_change(*id)));
        let written = self.known_extents.change(change, segments.clone(), || {
            let rewritten = Vec::from_iter(segments.filter(|_| change != Change::Append));
            rewritten.iter().for_each(|segment| self.tail_cache.forget(segment));
            let stale = if change == Change::Append { &outdated } else { &rewritten };
            let build = || {
                let mut batch = build();
                self.outdate_indexes(change, stale, &mut batch);
                outdated
                    .iter()
                    .for_each(|id| batch.put_cf(self.family(Family::Settings), summary_key(id), [SETTING_VERSION]));
                batch
            };
            self.change_indexes(&Vec::from_iter(stale.iter().map(|id| id.window)), || self.write_built(&build))
        });
        written.inspect_err(|_| outdated.iter().for_each(|id| self.unsummarized.lock().doubt_placeholder(id)))
    }

    /// Runs `write`, which may change the indexes that have `windows`. The caller must hold [`Db::changing`].
    pub(crate) fn change_indexes<T>(&self, windows: &[Window], write: impl FnOnce() -> T) -> T {
        let periods = Vec::from_iter(windows.iter().flat_map(|window| [Period::hour(*window), Period::day(*window)]));
        self.known_indexes.change(&periods, || (write(), self.rocks.latest_sequence_number()))
    }

    /// Marks segments as stale in the window indexes that have them. A [`Change::Rewrite`] deletes these indexes, because they
    /// may have the labels and ids of removed records. The batch must be written with [`Db::change_indexes`].
    pub(crate) fn outdate_indexes(&self, change: Change, segments: &[SegmentId], batch: &mut WriteBatch) {
        let (family, settings) = (self.family(Family::Extents), self.family(Family::Settings));
        let mut segments = segments.to_vec();
        segments.sort_unstable_by_key(|segment| segment.window);
        self.unindexed.lock().building.take_if(|building| segments.iter().any(|id| building.contains(id)));
        for (period, same) in Period::divide(&segments, Period::hour).chain(Period::divide(&segments, Period::day)) {
            let has_any = |ids: &[u8]| ids.as_chunks().0.iter().any(|id| same.contains(&SegmentId::from_bytes(id)));
            let sources = self.rocks.get_pinned_cf(family, index_key(period, IndexPage::Sources));
            if sources.is_ok_and(|ids| !ids.is_some_and(|ids| has_any(&ids))) {
                continue;
            }
            let cover = (change != Change::Rewrite).then(|| self.rocks.get_pinned_cf(settings, cover_key(period)));
            if let Some(cover) = cover.and_then(|cover| with_stale(&cover.ok()??, same)) {
                batch.put_cf(settings, cover_key(period), cover);
            } else {
                self.delete_index(period, batch);
            }
            self.unindexed.lock().note(same[0].window);
        }
    }

    pub(crate) fn delete_index(&self, period: Period, batch: &mut WriteBatch) {
        let (start, end) = index_bounds(period);
        batch.delete_range_cf(self.family(Family::Extents), start, end);
        batch.delete_cf(self.family(Family::Settings), cover_key(period));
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
        let write = || {
            let (batch, mut witness) = (build(), self.witness.lock());
            // The number afterwards may be that of a hint, which is not durable.
            let first = (!batch.is_empty()).then(|| self.rocks.latest_sequence_number() + 1);
            self.rocks.write_opt(batch, &options).map(|()| first.into_iter().for_each(|it| witness.note_write(it)))
        };
        let mut result = write();
        while let Err(error) = &result
            && error.as_ref().contains(WRITES_STOPPED)
        {
            if !self.disk.has_free(self.settings.tail_memtable_bytes as u64 * WRITE_BUFFERS as u64) {
                break;
            }
            std::thread::sleep(STOPPED_PAUSE);
            result = write();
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
        self.write_anyway(WriteBatch::default())
    }

    /// Deletes the files of `extents` as soon as no reader uses them. New readers must no longer be able to see the
    /// extents.
    pub(crate) fn retire(&self, extents: impl IntoIterator<Item = Place>) {
        self.delete_files(&self.readers.retire(extents.into_iter().map(Contents::of)));
    }

    /// Deletes these files, except packs with other extents that are still in use.
    pub(crate) fn delete_files(&self, files: &[Contents]) {
        let unused = files.iter().filter(|file| matches!(file, Contents::Extent(_)) || !self.is_used(file));
        unused.for_each(|file| self.delete_file(&file.bounds()));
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

    /// Deletes the file of [`Family::Blocks`] with these keys.
    pub(crate) fn delete_file(&self, (start, end): &(Vec<u8>, Vec<u8>)) {
        if let Err(error) = self.rocks.delete_file_in_range_cf(self.family(Family::Blocks), start, end) {
            tracing::warn!(%error, "could not delete the file of dropped extents; trying again later");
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

    /// Returns the current values.
    pub(crate) fn stats(&self) -> Stats {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let ticker = |ticker| self.options.get_ticker_count(ticker);
        let memtable =
            |family| self.rocks.property_int_value_cf(self.family(family), "rocksdb.cur-size-all-mem-tables");
        let counters = &self.counters;
        let uncoalesced_segments = self.scattered.lock().marks.len() as u64;
        let unconverted_segments = self.unconverted.lock().segments.len() as u64;
        Stats {
            uncoalesced_segments,
            unconverted_segments,
            batches: read(&counters.batches),
            raw_bytes: read(&counters.raw_bytes),
            tail_bytes: read(&counters.tail_bytes),
            commit_groups: read(&counters.commit_groups),
            fsyncs: read(&counters.fsyncs),
            extents: read(&counters.extents),
            sealed_raw_bytes: read(&counters.sealed_raw_bytes),
            sealed_stored_bytes: read(&counters.sealed_stored_bytes),
            wal_bytes: ticker(Ticker::WalFileBytes),
            table_bytes: ticker(Ticker::FlushWriteBytes)
                + ticker(Ticker::CompactWriteBytes)
                + read(&counters.file_bytes),
            quarantined: read(&counters.quarantined),
            unsummarized_segments: self.unsummarized.lock().len() as u64,
            unindexed_windows: self.unindexed.lock().waiting.len() as u64,
            queue_bytes: read(&counters.queue_bytes),
            memtable_bytes: Family::ALL.iter().filter_map(|family| memtable(*family).ok().flatten()).sum(),
        }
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

/// Adds a setting to `batch`. An empty value removes the key.
pub(crate) fn put_setting(db: &Db, batch: &mut WriteBatch, key: &str, value: &[u8]) {
    match value {
        [] => batch.delete_cf(db.family(Family::Settings), key),
        _ => batch.put_cf(db.family(Family::Settings), key, [&[SETTING_VERSION], value].concat()),
    }
}

/// The data that a reader sees.
pub(crate) struct View<'a> {
    pub(crate) db: &'a Db,
    source: Source<'a>,
    /// See [`KnownExtents::version`].
    pub(crate) version: u64,
    taken: Instant,
    pub(crate) delays: Delays,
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

    /// Returns RocksDB's number of the last write that the view has.
    pub(crate) fn last_write(&self) -> u64 {
        self.snapshot().map_or(0, Snapshot::sequence_number)
    }

    pub(crate) fn moment(&self) -> Moment {
        Moment { last_write: self.last_write(), taken: self.taken }
    }

    /// Returns one value, or `None` if the key does not exist.
    pub(crate) fn value(&self, family: Family, key: &[u8]) -> Result<Option<DBPinnableSlice<'_>>, ReadError> {
        let Some(snapshot) = self.snapshot() else { return Ok(None) };
        let on_disk = cores::time_on_disk();
        let read = cores::reading(|| snapshot.get_pinned_cf_opt(self.db.family(family), key, value_options(family)));
        if let Ok(Some(value)) = &read {
            self.delays.note(cores::time_on_disk() - on_disk, value.len());
        }
        read.map_err(|error| self.db.read_failed(family, error))
    }

    /// Passes the values of these keys to `sink` in order, without copying them. Unless `bytes` is 0, one read fetches that many.
    pub(crate) fn read_values(
        &self,
        family: Family,
        keys: Range<Vec<u8>>,
        bytes: usize,
        sink: &mut dyn FnMut(&[u8]) -> Result<(), ReadError>,
    ) -> Result<(), ReadError> {
        let Some(snapshot) = self.snapshot() else { return Ok(()) };
        let mut options = value_options(family);
        options.set_iterate_upper_bound(keys.end);
        options.set_readahead_size(bytes);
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

    /// Returns whether there is a key from `start` (inclusive) to `end` (exclusive). If that cannot be read, returns true.
    pub(crate) fn has_keys(&self, family: Family, (start, end): &(Vec<u8>, Vec<u8>)) -> bool {
        self.range(family, start, end).next().is_some()
    }

    /// Returns the last entry between `start` and `key`, both inclusive.
    pub(crate) fn last_before(&self, family: Family, start: &[u8], key: &[u8]) -> Option<KeyValue> {
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(start);
        let mode = IteratorMode::From(key, Direction::Reverse);
        let item = self.snapshot()?.iterator_cf_opt(self.db.family(family), options, mode).next();
        item.map(|item| item.map_err(|error| self.db.read_failed(family, error)))
    }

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

/// The first byte of every setting.
pub(crate) const SETTING_VERSION: u8 = 1;

/// Pause between attempts to write while RocksDB has stopped writes.
const STOPPED_PAUSE: Duration = Duration::from_millis(2);

/// RocksDB's message for a write that would have to wait until buffers are flushed or files are compacted.
const WRITES_STOPPED: &str = "Write stall";

/// The operating system's message for a full disk (`strerror(ENOSPC)`), as RocksDB reports it.
const NO_SPACE: &str = "No space left";
