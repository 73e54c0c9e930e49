//! Keeps the runs of unsealed batches that queries have read. Rules and dashboards read the newest records again and again,
//! and would otherwise decompress, hash and sort the whole tail each time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use logmesh_base::segment::SegmentId;
use parking_lot::Mutex;

use crate::tail_run::{TailEntry, TailRun};

/// Runs by their segment and their first batch. They do not overlap.
#[derive(Default)]
pub(crate) struct TailCache(Mutex<BTreeMap<(SegmentId, u32), Kept>>);

struct Kept {
    batches: Vec<TailEntry>,
    run: Arc<TailRun>,
    bytes: usize,
    used: Instant,
}

impl TailCache {
    /// Divides batches into runs of about `bytes_max` uncompressed bytes at most. Prefers the runs in the cache. New batches
    /// absorb the runs before them that are not much larger, so a growing tail has few runs, and each is rarely rebuilt.
    pub(crate) fn divide(&self, segment: &SegmentId, tail: &[TailEntry], bytes_max: u64) -> Vec<Vec<TailEntry>> {
        if tail.is_empty() {
            return Vec::new();
        }
        let (kept, mut runs, mut at) = (self.0.lock(), Vec::<(usize, u64)>::new(), 0);
        let known = BTreeMap::from_iter(kept.range((*segment, 0)..=(*segment, u32::MAX)).map(|(key, it)| (key.1, it)));
        let kept_at = |at: usize| known.get(&tail[at].0).filter(|kept| tail[at..].starts_with(&kept.batches));
        let size = |(_, entry): &TailEntry| u64::from(entry.raw_bytes);
        while at < tail.len() {
            let (mut start, mut bytes) = (at, 0);
            if let Some(kept) = kept_at(at) {
                (at, bytes) = (at + kept.batches.len(), kept.batches.iter().map(size).sum());
            } else {
                while at < tail.len() && bytes < bytes_max && kept_at(at).is_none() {
                    (at, bytes) = (at + 1, bytes + size(&tail[at]));
                }
                while let Some(last) = runs.pop_if(|(_, last)| *last <= 2 * bytes && *last + bytes <= bytes_max) {
                    (start, bytes) = (last.0, bytes + last.1);
                }
            }
            runs.push((start, bytes));
        }
        let ends = runs.iter().skip(1).map(|(start, _)| *start).chain([tail.len()]);
        runs.iter().zip(ends).map(|((start, _), end)| tail[*start..end].to_vec()).collect()
    }

    /// Returns the run of exactly these batches, if it is in the cache.
    pub(crate) fn find(&self, segment: &SegmentId, batches: &[TailEntry]) -> Option<Arc<TailRun>> {
        let mut runs = self.0.lock();
        let kept = runs.get_mut(&(*segment, batches.first()?.0)).filter(|kept| kept.batches == batches)?;
        kept.used = Instant::now();
        Some(kept.run.clone())
    }

    /// Keeps a run if `is_current` confirms that no rewrite of its segment has begun since it was read, and if no larger run
    /// overlaps it. Frees the smaller ones, and those that were not read for the longest time.
    pub(crate) fn keep(
        &self,
        segment: &SegmentId,
        batches: &[TailEntry],
        run: &Arc<TailRun>,
        is_current: impl FnOnce() -> bool,
    ) {
        let (Some((first, _)), Some((last, _))) = (batches.first(), batches.last()) else { return };
        let bytes = run.size_bytes() + size_of_val(batches);
        let mut runs = self.0.lock();
        let before = (*segment, 0)..=(*segment, *last);
        let overlaps = |kept: &Kept| kept.batches.last().is_some_and(|(seq, _)| seq >= first);
        // A rewrite that begins after this check forgets the run again, because it needs the lock for that.
        if !is_current() || runs.range(before.clone()).any(|(_, kept)| overlaps(kept) && kept.bytes > bytes) {
            return;
        }
        runs.extract_if(before, |_, kept| overlaps(kept)).for_each(drop);
        runs.insert(
            (*segment, *first),
            Kept { batches: batches.to_vec(), run: run.clone(), bytes, used: Instant::now() },
        );
        while runs.len() > RUNS_MAX || runs.values().map(|kept| kept.bytes).sum::<usize>() > BYTES_MAX {
            let oldest = runs.iter().min_by_key(|(_, kept)| kept.used).map(|(key, _)| *key);
            runs.remove(&oldest.expect("an empty cache is within its limits"));
        }
    }

    /// Frees the runs of a segment. Must be called during each rewrite, before its write.
    pub(crate) fn forget(&self, segment: &SegmentId) {
        // Frees the memory after the lock.
        let _kept = Vec::from_iter(self.0.lock().extract_if((*segment, 0)..=(*segment, u32::MAX), |_, _| true));
    }

    /// Frees the runs that queries have not read for a while.
    pub(crate) fn tidy(&self) {
        self.0.lock().retain(|_, kept| kept.used.elapsed() < UNUSED_MAX);
    }
}

/// Maximum size of the runs. Enough for two tails that are about to be sealed.
const BYTES_MAX: usize = 32 << 20;
/// Maximum number of runs.
const RUNS_MAX: usize = 512;
/// Runs that were not read for this long are freed. Most rules run every minute.
const UNUSED_MAX: Duration = Duration::from_secs(90);
