//! Frees disk space after a burst: the write-ahead log, and deleted batches that wait for a compaction.

use std::sync::atomic::Ordering;

use crate::db::{DATABASE, Db, WriteError};
use crate::keys::Family;

impl Db {
    /// Writes all buffers to disk if the store has been idle since the last call, so that RocksDB deletes its write-ahead
    /// log. Does nothing if the log is small and few batches were sealed.
    pub(crate) fn shrink_if_idle(&self) -> Result<(), WriteError> {
        let stats = self.stats();
        let bytes = stats.raw_bytes + stats.sealed_raw_bytes;
        let new_bytes = bytes - self.bytes_at_last_shrink.swap(bytes, Ordering::Relaxed);
        let sealed = stats.sealed_raw_bytes - self.sealed_at_last_compaction.load(Ordering::Relaxed);
        // One small buffer can keep the whole log, so its size counts, not the size of the buffers.
        if new_bytes > IDLE_BYTES_MAX || self.log_bytes() < LOG_BYTES_MIN && sealed < SEALED_BYTES_MIN {
            return Ok(());
        }
        for family in Family::ALL {
            self.rocks.flush_cf(self.family(family)).map_err(|error| self.write_failed(error))?;
        }
        self.rocks.compact_range_cf(self.family(Family::Tail), None::<&[u8]>, None::<&[u8]>);
        self.sealed_at_last_compaction.store(stats.sealed_raw_bytes, Ordering::Relaxed);
        Ok(())
    }

    /// Returns the size of the write-ahead log. Files that cannot be read count as empty.
    pub(crate) fn log_bytes(&self) -> u64 {
        let files = std::fs::read_dir(self.path.join(DATABASE)).into_iter().flatten().flatten();
        let logs = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "log"));
        logs.filter_map(|file| file.metadata().ok()).map(|metadata| metadata.len()).sum()
    }
}

/// A store that has written and sealed at most this much since the last call counts as idle.
const IDLE_BYTES_MAX: u64 = 1 << 20;
/// A smaller write-ahead log is not worth a flush.
const LOG_BYTES_MIN: u64 = 16 << 20;
/// Fewer sealed bytes leave too little in the tail to be worth a compaction.
const SEALED_BYTES_MIN: u64 = 64 << 20;
