//! Remembers the comparisons that this node has coordinated, and the precision that the streams of each selector need.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use logmesh_protocol::time::TimeRange;
use logmesh_store::Precision;
use parking_lot::Mutex;

use super::comparison::{Comparison, common_nanos};
use super::messages::SEGMENTS_MAX;

/// The memory of a coordinator. Its keys are results of [`Comparisons::name`].
pub(crate) struct Comparisons {
    bytes_max: usize,
    kept: Mutex<Kept>,
    needs: Mutex<HashMap<u64, Need>>,
    hasher: RandomState,
}

#[derive(Default)]
struct Kept {
    /// The comparisons of the same entries at different times, the oldest first.
    by_name: HashMap<u64, Vec<Entry>>,
    bytes: usize,
}

struct Entry {
    comparison: Arc<Comparison>,
    bytes: usize,
    made: Instant,
}

/// The precision for streams that several nodes have.
#[derive(Clone, Copy)]
struct Need {
    since: Instant,
    /// The consecutive comparisons in which the footprints of pushes have left suspects.
    misses: u8,
}

impl Comparisons {
    /// Returns an empty memory for comparisons of `bytes_max` together.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, kept: Mutex::default(), needs: Mutex::default(), hasher: RandomState::default() }
    }

    /// Returns a key that clients cannot predict.
    pub(crate) fn name(&self, value: impl Hash) -> u64 {
        self.hasher.hash_one(value)
    }

    /// Returns the comparison that covers most of `asked`. One that has skipped some of these times only serves the next run of
    /// its own query, because a smaller query may stay within the limits.
    pub(crate) fn best(&self, name: u64, asked: TimeRange) -> Arc<Comparison> {
        let is_exact = |it: &Comparison| it.skipped.is_none_or(|(skipped, _)| common_nanos(skipped, asked) == 0);
        let is_rerun = |it: &Comparison| common_nanos(it.asked, asked) >= it.asked.nanos() / 8 * 7;
        let kept = self.kept.lock();
        let all = kept.by_name.get(&name).into_iter().flatten().map(|entry| &entry.comparison);
        let usable = all.filter(|it| common_nanos(it.range, asked) > 0 && (is_exact(it) || is_rerun(it)));
        let best = usable.max_by_key(|it| common_nanos(it.range, asked));
        best.cloned().unwrap_or_else(|| Arc::new(Comparison::empty()))
    }

    /// Keeps a comparison, instead of those whose times it mostly has. Beyond the limits, it replaces the oldest ones.
    pub(crate) fn keep(&self, name: u64, comparison: Arc<Comparison>) {
        if comparison.segment_count() > SEGMENTS_MAX {
            return;
        }
        let (asked, bytes) = (comparison.asked, comparison.size_bytes());
        let kept = &mut *self.kept.lock();
        let entries = kept.by_name.entry(name).or_default();
        kept.bytes -= entries.iter().map(|entry| entry.bytes).sum::<usize>();
        entries.retain(|it| common_nanos(it.comparison.asked, asked) <= it.comparison.asked.nanos() / 2);
        if entries.len() >= RANGES_MAX {
            entries.remove(0);
        }
        entries.push(Entry { comparison, bytes, made: Instant::now() });
        kept.bytes += entries.iter().map(|entry| entry.bytes).sum::<usize>();
        if kept.bytes > self.bytes_max {
            kept.shrink(self.bytes_max);
        }
    }

    /// Forgets all comparisons.
    pub(crate) fn clear(&self) {
        *self.kept.lock() = Kept::default();
    }

    /// Returns the precision with which to ask for the footprints of a selector.
    pub(crate) fn precision(&self, selector: u64) -> Precision {
        match self.needs.lock().get(&selector).filter(|need| need.since.elapsed() < NEED_AGE_MAX) {
            None => Precision::Streams,
            Some(need) if need.misses < MISSES_MAX => Precision::Pushes,
            Some(_) => Precision::Entries,
        }
    }

    /// Notes whether footprints of this precision have left suspects that a higher one could have cleared.
    pub(crate) fn note(&self, selector: u64, precision: Precision, has_missed: bool) {
        let mut needs = self.needs.lock();
        match (precision, needs.get_mut(&selector)) {
            (Precision::Streams, _) if has_missed => {
                if needs.len() >= NEEDS_MAX {
                    needs.clear();
                }
                needs.insert(selector, Need { since: Instant::now(), misses: 0 });
            }
            (Precision::Pushes, Some(need)) => need.misses = if has_missed { need.misses.saturating_add(1) } else { 0 },
            (Precision::Streams | Precision::Pushes | Precision::Entries, _) => {}
        }
    }
}

impl Kept {
    /// Frees a quarter of the memory, so that this is rarely needed.
    fn shrink(&mut self, bytes_max: usize) {
        let mut all = Vec::from_iter(self.by_name.values().flatten().map(|entry| (entry.made, entry.bytes)));
        all.sort_unstable();
        let (mut excess, mut until) = (self.bytes.saturating_sub(bytes_max / 4 * 3), None);
        for (made, bytes) in all {
            if excess > 0 {
                (excess, until) = (excess.saturating_sub(bytes), Some(made));
            }
        }
        self.by_name.values_mut().for_each(|entries| entries.retain(|entry| Some(entry.made) > until));
        self.by_name.retain(|_, entries| !entries.is_empty());
        self.bytes = self.by_name.values().flatten().map(|entry| entry.bytes).sum();
    }
}

/// Maximum comparisons of the same entries. An answer in parts needs one for each slice.
const RANGES_MAX: usize = 64;
/// Number of misses from which the nodes return a footprint for each entry. A single miss can be chance.
const MISSES_MAX: u8 = 2;
/// The time after which a selector begins with the lowest precision again.
const NEED_AGE_MAX: Duration = Duration::from_secs(600);
/// Maximum selectors with a precision. Beyond it, all are forgotten.
const NEEDS_MAX: usize = 1 << 15;
