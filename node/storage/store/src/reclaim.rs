//! Frees the disk space of dropped extents that share a file with extents that are still in use.

use std::time::Instant;

use rocksdb::WriteBatch;

use crate::db::Db;
use crate::error::WriteError;
use crate::files::loss_key;
use crate::keys::{Contents, Family};
use crate::options::FIRST_LEVEL_BYTES;
use crate::upkeep::{BlockFile, Packing};

impl Db {
    /// Deletes unused files, and rewrites the packs in which dropped extents take too much space. Waits for free space if a
    /// copy does not fit.
    pub(crate) fn reclaim(&self, packing: &mut Packing) -> Result<(), WriteError> {
        self.flush_deletions()?;
        if self.waste.lock().files.is_empty() {
            return Ok(());
        }
        let due = self.due_losses();
        self.list_files(packing)?;
        let (present, mut settled): (Vec<_>, Vec<_>) =
            due.into_iter().partition(|(_, it)| packing.files.contains_key(it));
        for (at, number) in present.into_iter().take(FILES_PER_CALL_MAX) {
            match self.free(packing.files[&number].0) {
                Ok(true) => settled.push((at, number)),
                unsettled => {
                    self.waste.lock().files.insert(number, Instant::now());
                    // Another pack may need less space.
                    if unsettled != Err(WriteError::DiskFull) {
                        unsettled?;
                    }
                }
            }
        }
        self.forget_losses(&settled)
    }

    /// Returns the files that have lost extents, the earliest first. Skips those that are still losing some, as in an expiry.
    fn due_losses(&self) -> Vec<(Instant, u64)> {
        // With the lock, each noted loss is written.
        let _changing = self.changing.lock();
        let mut due = Vec::from_iter(self.waste.lock().files.iter().map(|(number, at)| (*at, *number)));
        due.retain(|(at, number)| at.elapsed() >= self.settings.pack_after && !self.readers.is_retired(*number));
        due.sort_unstable();
        due
    }

    /// Removes the marks of files that have lost no further extent.
    fn forget_losses(&self, settled: &[(Instant, u64)]) -> Result<(), WriteError> {
        let (_changing, mut batch) = (self.changing.lock(), WriteBatch::default());
        for (at, number) in settled {
            let files = &mut self.waste.lock().files;
            if files.get(number) == Some(at) {
                files.remove(number);
                batch.delete_cf(self.family(Family::Settings), loss_key(*number));
            }
        }
        self.write_hint(batch)
    }

    /// Deletes or rewrites a file if that is worth it. Returns false if the file should disappear.
    fn free(&self, (file, bytes): BlockFile) -> Result<bool, WriteError> {
        if !self.is_used(&file) {
            self.delete_files(&self.readers.retire([file]));
            return Ok(false);
        }
        let Contents::Pack(pack) = file else { return Ok(true) };
        let dropped_bytes: u64 = self.view().packed(pack)?.1.iter().map(|place| self.bytes_on_disk(place)).sum();
        if dropped_bytes.saturating_mul(100) > bytes.saturating_mul(WASTE_PERCENT_MAX) {
            self.merge(pack.window, &[(file, bytes.saturating_sub(dropped_bytes))])?;
        }
        Ok(true)
    }

    /// Lets RocksDB free the space in its own files. It weighs a flushed tombstone by the bytes that it covers, and then
    /// compacts only their files. Without this, it would wait for new writes, which a full disk prevents.
    fn flush_deletions(&self) -> Result<(), WriteError> {
        let mut waste = self.waste.lock();
        if waste.unflushed_bytes < FLUSH_BYTES_MIN && waste.unflushed_ranges < FLUSH_RANGES_MIN
            || !self.disk.may_use_reserve(self.stats().memtable_bytes)
        {
            return Ok(());
        }
        (waste.unflushed_bytes, waste.unflushed_ranges) = (0, 0);
        let dropped_bytes = waste.small_bytes;
        drop(waste);
        self.flush()?;
        // RocksDB overlooks less than its first level holds.
        let bytes = self.file_bytes(Family::SmallBlocks);
        let kept_bytes = bytes.saturating_sub(dropped_bytes);
        if bytes <= 2 * FIRST_LEVEL_BYTES && kept_bytes <= dropped_bytes && self.disk.may_use_reserve(kept_bytes) {
            self.compact(Family::SmallBlocks);
        } else if dropped_bytes < FIRST_LEVEL_BYTES {
            return Ok(());
        }
        self.waste.lock().small_bytes -= dropped_bytes;
        Ok(())
    }
}

/// Maximum share of dropped extents in a pack. Freeing a byte therefore writes at most nine.
const WASTE_PERCENT_MAX: u64 = 10;
/// Maximum files that one call measures and rewrites, so that merging is not delayed for long.
const FILES_PER_CALL_MAX: usize = 64;
/// Fewer dropped bytes in RocksDB's own files are not worth a flush.
const FLUSH_BYTES_MIN: u64 = 1 << 20;
/// Number of deleted ranges that is worth a flush. Until then, RocksDB sorts all of them again after each new one.
const FLUSH_RANGES_MIN: usize = 256;
