//! Keeps the aggregates of metric queries, so that a later scan reads only the times that it lacks or that have changed.
//!
//! Equal entries have equal timestamps, so the aggregates of different times add up. An entry of the cache names the batches
//! and the deletions from which it was computed. The cache must never change a result.

mod batches;
mod borders;
mod entries;
mod pieces;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use logmesh_api::explain::CacheUse;
use logmesh_logql::{Cuts, Part};
use logmesh_protocol::time::TimeRange;
use logmesh_runtime::limits::Limit;
use logmesh_runtime::metrics::CacheMetrics;
use logmesh_runtime::recorder::RESERVED_TENANTS;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use self::batches::Batches;
use self::entries::{Entries, Entry, Habits, Key, Shape};
use self::pieces::Choice;
use super::mask::{Deleted, Masks};
use super::run::{Context, Selected, run};
use super::tenants::Scope;
use super::wire::{Scanned, Work};

/// The aggregates of a node's recent scans. The default keeps none.
#[derive(Default)]
pub struct Cache {
    bytes_max: usize,
    entries: Mutex<Entries>,
    metrics: CacheMetrics,
}

impl Cache {
    /// Returns a cache of this size. `masks` are the present deletions.
    pub fn new(bytes_max: u64, masks: &Masks, metrics: CacheMetrics) -> Self {
        let cache = Self { bytes_max: bytes_max.try_into().unwrap_or(usize::MAX), metrics, ..Self::default() };
        cache.tidy(masks);
        cache
    }

    /// Empties the cache at each erasure, and removes unused entries. Ends when the node stops.
    pub(super) async fn keep_tidy(&self, mut deleted: watch::Receiver<Deleted>) {
        loop {
            let masks = deleted.borrow_and_update().masks.clone();
            self.tidy(&masks);
            drop(masks);
            if let Ok(Err(_)) = timeout(TIDY_EVERY, deleted.changed()).await {
                return;
            }
        }
    }

    fn tidy(&self, masks: &Masks) {
        let mut entries = self.entries.lock();
        entries.tidy(masks.erasures());
        self.metrics.bytes.set(entries.size_bytes() as i64);
    }

    /// Like [`run`], but takes from the cache what it can.
    pub(super) fn run(&self, context: &Context<'_>, work: Work, selected: Selected) -> Result<Scanned, String> {
        let Work::Part(part) = &work else { return run(context, work, selected) };
        let Some(key) = self.key(context, part) else { return run(context, work, selected) };
        let shape = Shape::of(part);
        let known = self.entries.lock().overlapping(key, shape.range);
        let previous = known.iter().find(|entry| entry.is_previous(&shape, &selected));
        let habits = Habits::after(previous.map(Arc::as_ref), part, self.entry_bytes_max());
        let replaced = previous.map(|entry| entry.number);
        // Most short scans cost less than their entries, so only one that has read many blocks uses the cache the next time.
        if previous.is_none() && shape.range.nanos() < SHORT_NANOS {
            let scanned = run(context, work, selected)?;
            // With a selector, the number of blocks could show that a hidden stream contains a word.
            if context.scope.shows_cost() && scanned.report.iter().any(|it| it.scan.blocks_read >= COSTLY_BLOCKS) {
                self.insert(context, (key, None), Entry::new(shape, habits));
            }
            return Ok(scanned);
        }
        if !habits.is_hopeless()
            && let Some((scanned, entry)) = self.run_in_cells(context, part, &selected, (&known, habits))?
        {
            self.insert(context, (key, replaced), entry);
            return Ok(scanned);
        }
        run(context, work, selected)
    }

    /// Returns the key of the entries that a scan may use, or `None` if it must not use the cache.
    fn key(&self, context: &Context<'_>, part: &Part) -> Option<Key> {
        let (Scope { tenants, selector, .. }, range) = (context.scope, part.range());
        let is_wanted = self.bytes_max > 0
            && context.scope.uses_cache
            && range.nanos() >= RANGE_NANOS_MIN
            && TIMES.contains(&range.start.as_nanos())
            && TIMES.contains(&range.end.as_nanos())
            // Whether a query exceeds its limit must not depend on earlier queries.
            && context.readers.max(Limit::ScannedBytes) == u64::MAX
            // An erasure changes the lines of these tenants without hiding them first.
            && !tenants.iter().any(|tenant| RESERVED_TENANTS.contains(&tenant.as_str()));
        let text = is_wanted.then(|| part.cache_key())??;
        // The text of a query can contain what an erasure removes.
        Some(*blake3::hash(format!("{:?}{text}", (tenants, selector)).as_bytes()).as_bytes())
    }

    /// Scans the times that the `known` entries lack. Returns the result and its entry, or `None` if the scan must run without
    /// the cache, because batches are missing or damaged, or its range has too many cells.
    fn run_in_cells(
        &self,
        context: &Context<'_>,
        part: &Part,
        selected: &Selected,
        (known, habits): (&[Arc<Entry>], Habits),
    ) -> Result<Option<(Scanned, Entry)>, String> {
        let (range, panes) = (part.range(), part.pane_borders());
        let Some(borders) = borders::of_cells(&panes, context.now, habits.slides && !habits.is_timed) else {
            return Ok(None);
        };
        let Some(batches) = Batches::read(context.store, selected, range) else { return Ok(None) };
        let (mut choice, mut used) = (Choice::new(part, panes, borders, habits.is_timed), Vec::new());
        for entry in known.iter().filter(|entry| entry.habits.is_timed == habits.is_timed) {
            let changed = |time| match entry.deletions == context.deletions(entry.shape.range) {
                true => batches.changed_since(&entry.batches, context, (part, time)),
                false => vec![time],
            };
            used.extend(choice.add(&entry.pieces, changed).then_some(entry));
        }
        let limits = Cuts { bytes_max: self.entry_bytes_max(), groups_max: habits.groups_max(), ..Cuts::default() };
        let Some(cuts) = choice.cuts(limits).map(Arc::new) else { return Ok(None) };
        let work = Work::Part(part.clone().with_cuts(cuts.clone()));
        let mut scanned = run(context, work, batches.selection(|first, last| cuts.scans(first, last)))?;
        if !scanned.read.damaged.is_empty() || !scanned.read.unreadable.is_empty() {
            return Ok(None);
        }
        let report = scanned.report.get_or_insert_default();
        report.scan.cache = self.count_use(&cuts);
        report.streams = union(used.iter().map(|entry| &entry.streams).chain([&report.streams]));
        let rows = used.iter().fold(scanned.read.rows_kept, |rows, entry| rows.saturating_add(entry.habits.rows));
        let empty = Entry::new(Shape::of(part), Habits { rows, ..habits });
        let entry = choice.into_pieces(&cuts).map(|pieces| {
            let (deletions, streams) = (context.deletions(range), report.streams.clone());
            Entry { pieces, batches, deletions, streams, ..empty }
        });
        let entry = entry.filter(|entry| entry.size_bytes() <= self.entry_bytes_max());
        Ok(Some((scanned, entry.unwrap_or_else(|| Entry::new(Shape::of(part), habits.after_overflow())))))
    }

    fn count_use(&self, cuts: &Cuts) -> CacheUse {
        let reused = cuts.folded.iter().chain(&cuts.kept).map(|piece| piece.time.nanos());
        let [reused_seconds, scanned_seconds] = [reused.sum(), cuts.scanned().map(|time| time.nanos()).sum()]
            .map(|nanos: u64| Duration::from_nanos(nanos).as_secs());
        self.metrics.reused_seconds.inc_by(reused_seconds);
        self.metrics.scanned_seconds.inc_by(scanned_seconds);
        CacheUse { reused_seconds, scanned_seconds }
    }

    fn insert(&self, context: &Context<'_>, (key, replaced): (Key, Option<u64>), entry: Entry) {
        let (erasures, mut entries) = (context.masks.erasures(), self.entries.lock());
        // A scan that has begun before an erasure can have its records.
        if entries.erasures() == erasures {
            entries.insert(key, entry, replaced, self.bytes_max);
            self.metrics.bytes.set(entries.size_bytes() as i64);
        }
    }

    fn entry_bytes_max(&self) -> usize {
        self.bytes_max / 2
    }
}

impl Context<'_> {
    /// Returns a hash of the deletions that apply to `range`.
    fn deletions(&self, range: TimeRange) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new();
        let ids = self.scope.tenants.iter().flat_map(|tenant| self.masks.ids(tenant, range));
        ids.for_each(|id| _ = hasher.update(id.as_bytes()));
        *hasher.finalize().as_bytes()
    }
}

/// Returns the streams of several scans, unless those of any are unknown or they are too many.
fn union<'a>(lists: impl Iterator<Item = &'a Option<Vec<u64>>>) -> Option<Vec<u64>> {
    let lists: Vec<_> = lists.map(Option::as_ref).collect::<Option<_>>()?;
    let all = BTreeSet::from_iter(lists.into_iter().flatten().copied());
    (all.len() <= STREAMS_MAX).then(|| Vec::from_iter(all))
}

/// Minimum time range of a scan that uses the cache. A shorter one consists of little but its edges.
const RANGE_NANOS_MIN: u64 = 120_000_000_000;
/// A scan of a shorter range uses the cache only after it has read [`COSTLY_BLOCKS`] blocks. Both are guesses.
const SHORT_NANOS: u64 = 900_000_000_000;
const COSTLY_BLOCKS: u64 = 4;
/// The times that the cache serves: from 1970 to 2116. Sums of them do not overflow, and each has its own window.
const TIMES: std::ops::Range<i64> = 0..i64::MAX / 2;
/// Maximum streams that an entry names for the report of a scan.
const STREAMS_MAX: usize = 1 << 10;
const TIDY_EVERY: Duration = Duration::from_mins(10);
