//! Frees the disk space of dropped extents that share a file with extents that are still in use.

use std::collections::BTreeMap;

use crate::db::{Db, PackState};
use crate::error::WriteError;
use crate::keys::{Contents, Family, Pack};

impl Db {
    /// Rewrites the files in which dropped extents take too much space. Waits for free space if a copy does not fit.
    pub(crate) fn reclaim(&self) -> Result<(), WriteError> {
        for (pack, bytes) in self.packs_to_measure()? {
            // Marked first, so that a drop during the measurement marks the pack again.
            self.waste.lock().packs.insert(pack.number, PackState::Measured);
            if let Err(error) = self.rewrite_if_wasteful(pack, bytes) {
                self.note_dropped_from(pack);
                // Another pack may need less space.
                if error != WriteError::DiskFull {
                    return Err(error);
                }
            }
        }
        self.compact_small_blocks();
        Ok(())
    }

    /// Returns packs that may have changed, with their sizes. Skips those that are still losing extents, as in an expiry.
    fn packs_to_measure(&self) -> Result<Vec<(Pack, u64)>, WriteError> {
        let files = self.block_files()?.into_values().flatten();
        let packs: BTreeMap<u64, (Pack, u64)> = files
            .filter_map(|(contents, bytes)| match contents {
                Contents::Pack(pack) => Some((pack.number, (pack, bytes))),
                Contents::Extent(_) => None,
            })
            .collect();
        let mut waste = self.waste.lock();
        waste.packs.retain(|number, _| packs.contains_key(number));
        let is_due = |(pack, _): &(Pack, u64)| match waste.packs.get(&pack.number) {
            None => true,
            Some(PackState::Changed(at)) => at.elapsed() >= self.settings.pack_after,
            Some(PackState::Measured) => false,
        };
        Ok(packs.into_values().filter(is_due).take(PACKS_PER_CALL_MAX).collect())
    }

    fn rewrite_if_wasteful(&self, pack: Pack, bytes: u64) -> Result<(), WriteError> {
        let (used, dropped) = self.view().packed(pack)?;
        let dropped_bytes = dropped.iter().map(|place| self.bytes_on_disk(place)).sum();
        // A pack without used extents is deleted when its last reader ends.
        if !used.is_empty() && is_wasteful(dropped_bytes, bytes) {
            self.merge(pack.window, &[(Contents::Pack(pack), bytes.saturating_sub(dropped_bytes))])?;
        }
        Ok(())
    }

    /// Compacts [`Family::SmallBlocks`] if that frees enough. RocksDB compacts only after new writes, which a full disk
    /// prevents.
    fn compact_small_blocks(&self) {
        let dropped_bytes = self.waste.lock().small_bytes;
        if dropped_bytes < SMALL_BYTES_MIN {
            return;
        }
        let bytes = self.file_bytes(Family::SmallBlocks);
        if is_wasteful(dropped_bytes, bytes) && self.disk.may_use_reserve(bytes.saturating_sub(dropped_bytes)) {
            self.compact(Family::SmallBlocks);
            self.waste.lock().small_bytes -= dropped_bytes;
        }
    }
}

fn is_wasteful(dropped_bytes: u64, bytes: u64) -> bool {
    dropped_bytes.saturating_mul(100) > bytes.saturating_mul(WASTE_PERCENT_MAX)
}

/// Maximum share of dropped extents in a file. Freeing a byte therefore writes at most nine.
const WASTE_PERCENT_MAX: u64 = 10;
/// Maximum packs that one call measures and rewrites, so that merging is not delayed for long.
const PACKS_PER_CALL_MAX: usize = 64;
/// Fewer dropped bytes in small extents are not worth a compaction.
const SMALL_BYTES_MIN: u64 = 1 << 20;
