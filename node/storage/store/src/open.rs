//! Opens a store: locks the directory, checks the format and opens RocksDB.

use std::fs::{File, TryLockError};
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::time::{SystemTime, UNIX_EPOCH};

use parking_lot::{FairMutex, Mutex};
use rocksdb::{Cache, DB, Options};

use crate::catalog::Catalog;
use crate::db::Db;
use crate::directory::witness::Witness;
use crate::directory::{CURRENT, DAMAGED, DATABASE, LOCK, LOSS, mark, remove_mark, staging};
use crate::disk::DiskGauge;
use crate::error::{OpenError, is_damage};
use crate::format;
use crate::keys::Family;
use crate::known_indexes::KnownIndexes;
use crate::options::{database_options, families, family_options};
use crate::readers::Readers;
use crate::rebuild_ledger::rebuild_ledger;
use crate::recover::{Recovered, check_files, compare, recover};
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
    let is_older = format::check(path)?;
    salvage::finish(path).map_err(failed)?;
    // After a salvage, the database is a new one, and the copies may not be restored yet.
    if !path.join(LOSS).exists() {
        vital::discard_if_bypassed(path).map_err(failed)?;
    }
    check_logs(path).map_err(failed)?;
    let cache = Cache::new_lru_cache(settings.block_cache_bytes);
    if !is_damaged(path) {
        match open_database(path, &settings, &cache, is_older) {
            Err(error) if is_damaged(path) => tracing::error!(%error, "the database is damaged"),
            opened => return opened.map(|(db, recovered)| (db, lock, recovered)),
        }
    }
    tracing::warn!(path = %path.display(), "salvaging the damaged database; this reads most of its files");
    // Record the loss before the salvage, because a crash during the salvage could otherwise hide it.
    mark(path, LOSS).map_err(failed)?;
    Salvage { path, settings: &settings, cache: &cache }.run()?;
    remove_mark(path, DAMAGED).map_err(failed)?;
    let (db, recovered) = open_database(path, &settings, &cache, is_older)?;
    Ok((db, lock, recovered))
}

/// Marks the database as damaged if RocksDB would silently open an earlier state, and delete the later files.
fn check_logs(path: &Path) -> std::io::Result<()> {
    let witness = Witness::read(path)?;
    if witness.has_short_manifest() {
        tracing::error!("the manifest of the database has lost its end");
        // The salvage must not prefer the earlier state.
        return remove_mark(&path.join(DATABASE), CURRENT);
    }
    if witness.has_damaged_log()? {
        tracing::error!("the write-ahead log of the database lacks a part");
        return mark(path, DAMAGED);
    }
    Ok(())
}

/// Opens the database and reads the ledger. Marks the database if it is damaged.
fn open_database(
    path: &Path,
    settings: &Settings,
    cache: &Cache,
    is_older: bool,
) -> Result<(Db, Recovered), OpenError> {
    let failed = |source| OpenError::Directory { path: path.to_owned(), source };
    let (options, witness) = (database_options(settings), Witness::read(path).map_err(failed)?);
    let rocks = open_rocks(path, settings, cache, &options)?;
    if witness.is_ahead_of(rocks.latest_sequence_number()) && !path.join(LOSS).exists() {
        tracing::error!("the database lacks its last writes; its write-ahead log was removed or shortened");
        mark(path, LOSS).map_err(failed)?;
    }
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
        known_indexes: KnownIndexes::new(settings.index_cache_bytes),
        tail_cache: Default::default(),
        summaries: Default::default(),
        tail_times: Default::default(),
        unsummarized: Mutex::default(),
        unindexed: Mutex::default(),
        scattered: Mutex::default(),
        coalescing: (0..settings.coalesced_at_once).map(|_| Mutex::new(())).collect(),
        unconverted: Mutex::default(),
        indexing: Mutex::new(()),
        counters: Counters::default(),
        changing: FairMutex::new(()),
        dropping: Mutex::default(),
        generation: AtomicU64::new(started),
        packing: Mutex::default(),
        waste: Mutex::default(),
        bytes_at_last_shrink: AtomicU64::new(0),
        sealed_at_last_compaction: AtomicU64::new(0),
        background_errors: AtomicU64::new(0),
        copying: Mutex::new(()),
        filing: Default::default(),
        marks: Mutex::default(),
        witness: FairMutex::new(witness),
    };
    let unread = |source| OpenError::Ledger { path: path.to_owned(), source };
    check_files(&db).map_err(unread)?;
    let has_lost_data = path.join(LOSS).exists();
    if has_lost_data || is_older {
        let had_summaries = has_lost_data || db.view().has_summaries().map_err(unread)?;
        let forgotten = if had_summaries { db.forget_indexes().and_then(|()| db.forget_summaries()) } else { Ok(()) };
        forgotten.map_err(|source| OpenError::Salvage { path: path.to_owned(), source })?;
    }
    // Only now, because a crash must not leave outdated summaries in a store of the present format.
    if is_older {
        format::raise(path).map_err(failed)?;
    }
    if has_lost_data {
        let repaired = vital::restore(&db).and_then(|()| db.forget_marks()).and_then(|()| rebuild_ledger(&db));
        repaired.map_err(|source| OpenError::Salvage { path: path.to_owned(), source })?;
    }
    vital::refresh(&db).map_err(unread)?;
    let segments = recover(&db).map_err(unread)?;
    tracing::info!(path = %path.display(), segments = segments.len(), "store opened");
    let recovered = compare(&db, segments, has_lost_data);
    Ok((db, recovered))
}

fn open_rocks(path: &Path, settings: &Settings, cache: &Cache, options: &Options) -> Result<DB, OpenError> {
    let failed = |source| OpenError::Directory { path: path.to_owned(), source };
    let staging = staging(path);
    if staging.exists() {
        std::fs::remove_dir_all(&staging).map_err(failed)?;
    }
    std::fs::create_dir_all(&staging).map_err(failed)?;
    let opened = DB::open_cf_descriptors(options, path.join(DATABASE), families(settings, cache));
    let rocks = opened.map_err(|source| {
        if is_damage(&source)
            && let Err(error) = mark(path, DAMAGED)
        {
            return failed(error);
        }
        OpenError::Storage { path: path.to_owned(), source }
    })?;
    vital::note_opened(path, settings);
    Ok(rocks)
}

/// Returns whether the database is marked as damaged, or lacks `CURRENT`. Without that file, RocksDB would create an
/// empty database.
fn is_damaged(path: &Path) -> bool {
    let database = path.join(DATABASE);
    let has_files = || std::fs::read_dir(&database).is_ok_and(|mut entries| entries.next().is_some());
    path.join(DAMAGED).exists() || (!database.join(CURRENT).exists() && has_files())
}

/// Returns whether a process has the store in `path` open. Changes no file.
pub fn is_locked(path: &Path) -> bool {
    File::open(path.join(LOCK)).is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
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
