//! Opens a store: locks the directory, checks the format and configures RocksDB.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::time::{SystemTime, UNIX_EPOCH};

use logmesh_base::format::DiskFormat;
use parking_lot::Mutex;
use rocksdb::statistics::StatsLevel;
use rocksdb::{BlockBasedOptions, Cache, ColumnFamilyDescriptor, DB, DBCompressionType, DBRecoveryMode, Options};
use thiserror::Error;

use crate::catalog::Catalog;
use crate::db::{CURRENT, DAMAGED, DATABASE, Db, ReadError, WRITE_BUFFERS, WriteError, is_damage, mark, staging};
use crate::disk::DiskGauge;
use crate::format::{self, Format};
use crate::keys::Family;
use crate::readers::Readers;
use crate::rebuild_ledger::rebuild_ledger;
use crate::recover::{Recovered, check_files, recover, sweep};
use crate::salvage::{self, Salvage};
use crate::settings::Settings;
use crate::stats::Counters;
use crate::vital;

/// Opens the store in the directory `path`, which is created if it does not exist. The returned file locks the
/// directory while it is open.
///
/// If the database is damaged, it is first replaced by a new one that contains everything that can still be read. If it
/// is only temporarily unreadable, because of an I/O error or a lack of file descriptors, it is left unchanged.
pub(crate) fn open(path: &Path, settings: Settings) -> Result<(Db, File, Recovered), OpenError> {
    let failed = |source| OpenError::Directory { path: path.to_owned(), source };
    std::fs::create_dir_all(path).map_err(failed)?;
    let lock = lock(path)?;
    let format = format::check(path)?;
    salvage::finish(path).map_err(failed)?;
    // After a salvage, the database is a new one, and the copies may not be restored yet.
    if !path.join(LOSS).exists() {
        vital::discard_if_bypassed(path).map_err(failed)?;
    }
    let cache = Cache::new_lru_cache(settings.block_cache_bytes);
    if !is_damaged(path) {
        match open_database(path, &settings, &cache, format) {
            Err(error) if is_damaged(path) => tracing::error!(%error, "the database is damaged"),
            opened => return opened.map(|(db, recovered)| (db, lock, recovered)),
        }
    }
    tracing::warn!(path = %path.display(), "salvaging the damaged database; this reads most of its files");
    // Record the loss before the salvage, because a crash during the salvage could otherwise hide it.
    mark(path, LOSS).map_err(failed)?;
    Salvage { path, settings: &settings, cache: &cache }.run()?;
    remove_mark(path, DAMAGED).map_err(failed)?;
    let (db, recovered) = open_database(path, &settings, &cache, format)?;
    Ok((db, lock, recovered))
}

/// Opens the database and reads the ledger. Marks the database if it is damaged.
fn open_database(
    path: &Path,
    settings: &Settings,
    cache: &Cache,
    format: DiskFormat,
) -> Result<(Db, Recovered), OpenError> {
    let failed = |source| OpenError::Directory { path: path.to_owned(), source };
    let staging = staging(path);
    if staging.exists() {
        std::fs::remove_dir_all(&staging).map_err(failed)?;
    }
    std::fs::create_dir_all(&staging).map_err(failed)?;
    let options = database_options(settings);
    let opened = DB::open_cf_descriptors(&options, path.join(DATABASE), families(settings, cache));
    let rocks = opened.map_err(|source| {
        if is_damage(&source)
            && let Err(error) = mark(path, DAMAGED)
        {
            return failed(error);
        }
        OpenError::Storage { path: path.to_owned(), source }
    })?;
    vital::note_opened(path, settings);
    let started = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as u64);
    let db = Db {
        rocks,
        options,
        block_options: family_options(Family::Blocks, settings, cache),
        block_cache: cache.clone(),
        path: path.to_owned(),
        disk: DiskGauge::new(path, settings),
        settings: settings.clone(),
        readers: Readers::default(),
        catalog: Catalog::new(settings.header_cache_bytes),
        foreign_catalog: Catalog::new(settings.foreign_header_cache_bytes),
        known_extents: Default::default(),
        tail_cache: Default::default(),
        overlaps: Default::default(),
        hidden: Default::default(),
        counters: Counters::default(),
        changing: Mutex::new(()),
        dropping: Mutex::default(),
        generation: AtomicU64::new(started),
        newest_files: Mutex::default(),
        waste: Mutex::default(),
        bytes_at_last_shrink: AtomicU64::new(0),
        sealed_at_last_compaction: AtomicU64::new(0),
        background_errors: AtomicU64::new(0),
        format: Format::new(path, format),
        copying: Mutex::new(()),
        filing: Default::default(),
        marks: Mutex::default(),
    };
    let unread = |source| OpenError::Ledger { path: path.to_owned(), source };
    check_files(&db).map_err(unread)?;
    let has_lost_data = path.join(LOSS).exists();
    if has_lost_data {
        let repaired = vital::restore(&db).and_then(|()| db.forget_marks()).and_then(|()| rebuild_ledger(&db));
        repaired.map_err(|source| OpenError::Salvage { path: path.to_owned(), source })?;
    }
    vital::refresh(&db).map_err(unread)?;
    let swept = sweep(&db).map_err(unread)?;
    let segments = recover(&db).map_err(unread)?;
    tracing::info!(path = %path.display(), segments = segments.len(), swept, "store opened");
    Ok((db, Recovered { segments, has_lost_data }))
}

/// Returns whether the database is marked as damaged, or lacks `CURRENT`. Without that file, RocksDB would create an
/// empty database.
fn is_damaged(path: &Path) -> bool {
    let database = path.join(DATABASE);
    let has_files = || std::fs::read_dir(&database).is_ok_and(|mut entries| entries.next().is_some());
    path.join(DAMAGED).exists() || (!database.join(CURRENT).exists() && has_files())
}

/// Deletes the file `name` of the store at `path`, if it exists.
pub(crate) fn remove_mark(path: &Path, name: &str) -> std::io::Result<()> {
    match std::fs::remove_file(path.join(name)) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
        _ => File::open(path)?.sync_all(),
    }
}

fn lock(path: &Path) -> Result<File, OpenError> {
    let file = path.join(LOCK);
    let failed = |source| OpenError::Directory { path: path.to_owned(), source };
    let lock = File::options().create(true).truncate(false).write(true).open(&file).map_err(failed)?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(OpenError::Locked { path: path.to_owned() }),
        Err(TryLockError::Error(source)) => Err(failed(source)),
    }
}

/// Returns the options of the database.
pub(crate) fn database_options(settings: &Settings) -> Options {
    let mut options = Options::default();
    // Accept an incomplete record at the end of the write-ahead log. A crash can cause it, and the record was never
    // acknowledged.
    options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_max_total_wal_size(settings.wal_bytes_max);
    options.set_max_open_files(settings.open_files_max);
    // Limits memory to twice the tail's write buffer: one buffer is filled while another is flushed.
    options.set_db_write_buffer_size(settings.tail_memtable_bytes.saturating_mul(2));
    options.set_max_background_jobs(2);
    // RocksDB's own log gets 130 kB at each start. More of it would outweigh the records of a quiet host.
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(512 << 10);
    options.set_bytes_per_sync(1 << 20);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options.enable_statistics();
    // Collect only counters. Timers would read the clock on every operation.
    options.set_statistics_level(StatsLevel::ExceptHistogramOrTimers);
    options
}

/// Returns all column families with their options.
pub(crate) fn families(settings: &Settings, cache: &Cache) -> Vec<ColumnFamilyDescriptor> {
    // RocksDB requires a default family, which stays empty. Its buffer must be small, because after a full disk,
    // RocksDB resumes only when the free space exceeds the largest write buffer.
    let mut unused = Options::default();
    unused.set_write_buffer_size(1 << 20);
    let ours = Family::ALL.map(|family| (family.name(), family_options(family, settings, cache)));
    let families = ours.into_iter().chain([("default", unused)]);
    families.map(|(name, options)| ColumnFamilyDescriptor::new(name, options)).collect()
}

fn family_options(family: Family, settings: &Settings, cache: &Cache) -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_block_size(16 << 10);
    // The indexes of open files stay in memory. This stores the common prefix of their long keys less often.
    table.set_index_block_restart_interval(8);
    let mut options = Options::default();
    options.set_compression_type(DBCompressionType::None);
    options.set_level_compaction_dynamic_level_bytes(true);
    options.set_max_write_buffer_number(WRITE_BUFFERS);
    // By default, RocksDB slows writes down before it stops them. Disable this, because `Db::write` cannot wait for
    // writes that are only slowed down.
    options.set_level_zero_slowdown_writes_trigger(FILES_UNTIL_STOP);
    options.set_level_zero_stop_writes_trigger(FILES_UNTIL_STOP);
    options.set_soft_pending_compaction_bytes_limit(0);
    match family {
        Family::Tail => {
            options.set_write_buffer_size(settings.tail_memtable_bytes);
            // A later compaction has less to copy, because more of the batches are sealed by then.
            options.set_level_zero_file_num_compaction_trigger(8);
        }
        Family::Ledger => {
            // No compression, because ids are hashes, and RocksDB already omits the bytes that a key shares with the
            // previous key.
            options.set_write_buffer_size(8 << 20);
            table.set_bloom_filter(10.0, false);
        }
        Family::Extents | Family::SmallBlocks => options.set_write_buffer_size(4 << 20),
        // A small buffer is enough for `Blocks`. It holds only tombstones, because extents are ingested as files.
        Family::Blocks | Family::Settings | Family::Quarantine => options.set_write_buffer_size(1 << 20),
    }
    options.set_block_based_table_factory(&table);
    options
}

/// Why a store could not be opened.
#[derive(Debug, Error)]
pub enum OpenError {
    /// Another process uses the directory.
    #[error("{path} is in use by another process; stop it, or choose another directory", path = path.display())]
    Locked {
        /// The directory.
        path: PathBuf,
    },
    /// The directory contains other files.
    #[error("{path} is not empty and not a logmesh store; choose another directory", path = path.display())]
    NotAStore {
        /// The directory.
        path: PathBuf,
    },
    /// The store has a format that this version does not know.
    #[error("{path} has store format {found}, this logmesh reads {known}; run the version that wrote it", path = path.display())]
    Format {
        /// The directory.
        path: PathBuf,
        /// The format of the store.
        found: u32,
        /// The newest format that this version knows.
        known: u32,
    },
    /// The directory cannot be used.
    #[error("{path} cannot be used", path = path.display())]
    Directory {
        /// The directory.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// RocksDB cannot open the database.
    #[error("the database in {path} cannot be opened: {source}", path = path.display())]
    Storage {
        /// The directory.
        path: PathBuf,
        /// The cause.
        source: rocksdb::Error,
    },
    /// Reading the ledger or the settings failed.
    #[error("the ledger or the settings in {path} cannot be read: {source}", path = path.display())]
    Ledger {
        /// The directory.
        path: PathBuf,
        /// The cause.
        source: ReadError,
    },
    /// The ledger could not be rebuilt after a salvage.
    #[error("the damaged database in {path} cannot be repaired: {source}", path = path.display())]
    Salvage {
        /// The directory.
        path: PathBuf,
        /// The cause.
        source: WriteError,
    },
}

/// RocksDB stops writes when this many files wait for their first compaction. This is RocksDB's default.
const FILES_UNTIL_STOP: i32 = 36;

/// Name of the file that marks a store as having lost data. `Store::forget_loss` removes it.
pub(crate) const LOSS: &str = "LOSS";
pub(crate) const LOCK: &str = "LOCK";
