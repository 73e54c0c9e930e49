//! Keeps the unsealed batches that queries have read. Rules and dashboards read the newest records again and again, and
//! would otherwise decompress and hash the whole tail each time.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use foldhash::fast::RandomState;
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::SegmentId;
use parking_lot::Mutex;

use crate::tail_batch::TailBatch;

/// Decoded batches of the tail.
#[derive(Default)]
pub(crate) struct TailCache(Mutex<HashMap<SegmentId, Kept, RandomState>>);

/// The batches of one segment.
struct Kept {
    batches: HashMap<u32, (LedgerEntry, Arc<TailBatch>), RandomState>,
    bytes: usize,
    used: Instant,
}

impl TailCache {
    /// Returns the batch with this ledger entry, if it is in the cache.
    pub(crate) fn find(&self, segment: &SegmentId, seq: u32, entry: &LedgerEntry) -> Option<Arc<TailBatch>> {
        let mut segments = self.0.lock();
        let kept = segments.get_mut(segment)?;
        let (_, batch) = kept.batches.get(&seq).filter(|(known, _)| known == entry)?;
        kept.used = Instant::now();
        Some(batch.clone())
    }

    /// Keeps a batch if it fits, and if `is_current` confirms that no rewrite of its segment has begun since it was read.
    pub(crate) fn keep(
        &self,
        segment: &SegmentId,
        (seq, entry): (u32, &LedgerEntry),
        batch: &Arc<TailBatch>,
        is_current: impl FnOnce() -> bool,
    ) {
        let mut segments = self.0.lock();
        let bytes = segments.values().map(|kept| kept.bytes).sum::<usize>() + batch.size_bytes();
        let fits = bytes <= BYTES_MAX && (segments.len() < SEGMENTS_MAX || segments.contains_key(segment));
        // A rewrite that begins after this check forgets the batch again, because it needs the lock for that.
        if fits && is_current() {
            let new = || Kept { batches: HashMap::default(), bytes: 0, used: Instant::now() };
            let kept = segments.entry(*segment).or_insert_with(new);
            let replaced = kept.batches.insert(seq, (*entry, batch.clone()));
            kept.bytes += batch.size_bytes();
            kept.bytes -= replaced.map_or(0, |(_, batch)| batch.size_bytes());
        }
    }

    /// Frees the batches of a segment. Must be called during each rewrite, before its write.
    pub(crate) fn forget(&self, segment: &SegmentId) {
        // Frees the memory after the lock.
        let _kept = self.0.lock().remove(segment);
    }

    /// Frees the batches that queries have not read for a while.
    pub(crate) fn tidy(&self) {
        self.0.lock().retain(|_, kept| kept.used.elapsed() < UNUSED_MAX);
    }
}

/// Maximum size of the batches. Enough for two tails that are about to be sealed. Further batches are read each time.
const BYTES_MAX: usize = 32 << 20;
/// Maximum segments with batches in the cache.
const SEGMENTS_MAX: usize = 64;
/// Batches that were not read for this long are freed. Most rules run every minute.
const UNUSED_MAX: Duration = Duration::from_secs(90);
