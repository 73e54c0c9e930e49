//! Frees memory and disk space when little is written: buffers, the write-ahead log, and deleted batches that wait for a
//! compaction.

use std::sync::atomic::Ordering;

use rocksdb::{BottommostLevelCompaction, CompactOptions};

use crate::db::Db;
use crate::directory::witness::logs;
use crate::error::WriteError;
use crate::keys::Family;

impl Db {
    /// Writes all buffers to disk if the store has been idle since the last call, so that RocksDB deletes its write-ahead
    /// log. Does nothing if the log is small and few batches were sealed or dropped.
    pub(crate) fn shrink_if_idle(&self) -> Result<(), WriteError> {
        let stats = self.stats();
        let bytes = stats.raw_bytes + stats.sealed_raw_bytes;
        let new_bytes = bytes - self.bytes_at_last_shrink.swap(bytes, Ordering::Relaxed);
        let sealed = stats.sealed_raw_bytes - self.sealed_at_last_compaction.load(Ordering::Relaxed);
        let (dropped, files) = (self.waste.lock().tail_bytes, self.file_bytes(Family::Tail));
        let has_space = dropped > 0 && self.disk.may_use_reserve(files.saturating_sub(dropped));
        let is_wasteful = sealed + if has_space { dropped } else { 0 } >= WASTE_BYTES_MIN.max(files / WASTE_PARTS);
        // One small buffer can keep the whole log, so its size counts, not the size of the buffers.
        let logged = stats.wal_bytes.saturating_sub(self.waste.lock().logged_at_flush);
        if new_bytes > IDLE_BYTES_MAX || logged < LOG_BYTES_MIN && !is_wasteful {
            return Ok(());
        }
        self.flush()?;
        if is_wasteful {
            self.compact(Family::Tail);
            self.waste.lock().tail_bytes = 0;
            self.sealed_at_last_compaction.store(stats.sealed_raw_bytes, Ordering::Relaxed);
        }
        // The cache keeps the blocks of deleted files until it is full.
        let mut cache = self.block_cache.clone();
        [0, self.settings.block_cache_bytes].into_iter().for_each(|bytes| cache.set_capacity(bytes));
        Ok(())
    }

    /// Writes all buffers to disk, so that the next start needs no write-ahead log. Removes the deleted entries of small
    /// families, unless that would free little. Does nothing if the disk has failed or is nearly full.
    pub(crate) fn shrink_before_stop(&self) -> Result<(), WriteError> {
        let bytes = self.log_bytes() + self.file_bytes(Family::Tail);
        if self.disk.failure().is_some() || !self.disk.may_use_reserve(self.log_bytes()) {
            return Ok(());
        }
        self.flush()?;
        for family in [Family::Tail, Family::Ledger].into_iter().filter(|_| bytes >= STOP_BYTES_MIN) {
            let bytes = self.file_bytes(family);
            if bytes <= STOP_COMPACTION_BYTES_MAX && self.disk.may_use_reserve(bytes) {
                self.compact(family);
            }
        }
        Ok(())
    }

    /// Writes the buffers of all families to disk.
    pub(crate) fn flush(&self) -> Result<(), WriteError> {
        let flush = |family| self.rocks.flush_cf(self.family(family));
        let logged = self.stats().wal_bytes;
        Family::ALL.into_iter().try_for_each(flush).map_err(|error| self.write_failed(error))?;
        self.waste.lock().logged_at_flush = logged;
        Ok(())
    }

    /// Rewrites the files of a family without their deleted entries.
    pub(crate) fn compact(&self, family: Family) {
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        // Otherwise, deleted entries stay if an automatic compaction moves them to the last level at the same time.
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.rocks.compact_range_cf_opt(self.family(family), None::<&[u8]>, None::<&[u8]>, &options);
    }

    /// Returns the size of the files of a family.
    pub(crate) fn file_bytes(&self, family: Family) -> u64 {
        self.rocks.property_int_value_cf(self.family(family), "rocksdb.live-sst-files-size").ok().flatten().unwrap_or(0)
    }

    /// Returns the size of the write-ahead log, from a list of all files. Files that cannot be read count as empty.
    pub(crate) fn log_bytes(&self) -> u64 {
        logs(&self.path).iter().filter_map(|log| log.metadata().ok()).map(|metadata| metadata.len()).sum()
    }

    /// Makes the witness durable. After a failure, it only knows less at the next start.
    pub(crate) fn sync_witness(&self) {
        let mut witness = self.witness.lock();
        witness.sync();
        let unsynced = witness.take_unsynced();
        drop(witness);
        unsynced.inspect(|file| _ = file.sync_data());
    }
}

/// A store that has written and sealed at most this much since the last call counts as idle.
const IDLE_BYTES_MAX: u64 = 1 << 20;
/// A smaller write-ahead log is not worth a flush. The buffers of an idle store take about as much memory.
const LOG_BYTES_MIN: u64 = 4 << 20;
/// Fewer sealed and dropped bytes leave too little in the tail to be worth a compaction.
const WASTE_BYTES_MIN: u64 = 4 << 20;
/// A large tail, as on a forwarder, is rewritten only if that may free one of this many parts.
const WASTE_PARTS: u64 = 4;
/// A smaller write-ahead log and tail are not worth a compaction before a stop.
const STOP_BYTES_MIN: u64 = 256 << 10;
/// Maximum size of a family that is compacted before a stop. This takes about a second.
const STOP_COMPACTION_BYTES_MAX: u64 = 128 << 20;
