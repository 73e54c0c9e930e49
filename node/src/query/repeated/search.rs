//! Compares the entries of nodes by their hashes, and remembers the result for each slot of time. A later query only asks
//! for the numbers of entries, which headers have, and compares the slots whose numbers have changed.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::ops::RangeInclusive;

use logmesh_logql::{Repeated, Source};
use parking_lot::Mutex;
use tracing::debug;

use super::slots::{HASHES_MAX, Slot, SlotQuery, Slots, Wanted};
use super::{ENTRIES_MAX, partials};
use crate::query::coordinate::ScanResults;
use crate::query::error::QueryError;
use crate::query::service::QueryService;
use crate::query::tenants::Scope;
use crate::query::wire::{Outcome, Work};

/// The slots that this node has compared.
#[derive(Default)]
pub(crate) struct KnownSlots {
    state: Mutex<Known>,
    hasher: RandomState,
}

#[derive(Default)]
struct Known {
    /// By the hash of a search and the number of a slot.
    slots: HashMap<(u64, i64), KnownSlot>,
    bytes: usize,
}

struct KnownSlot {
    entries: u64,
    repeated: Option<Repeated>,
}

/// The search for the repeated entries of one aggregation.
pub(super) struct Search<'a> {
    service: &'a QueryService,
    scope: &'a Scope,
    source: &'a Source,
    /// The streams that several nodes have.
    streams: Vec<u64>,
    slots: Slots,
    seed: u64,
    /// Identifies the entries and the length of slots.
    name: u64,
}

/// The entries of a slot.
#[derive(Clone, Copy, Debug, Default)]
struct Count {
    entries: u64,
    nodes: u32,
    /// Whether several nodes have entries that were not compared yet.
    is_new: bool,
}

impl<'a> Search<'a> {
    pub(super) fn new(service: &'a QueryService, scope: &'a Scope, source: &'a Source, streams: Vec<u64>) -> Self {
        let slots = Slots::covering(source.range());
        let name = service.known_slots.hasher.hash_one((&scope.tenants, &scope.selector, source.text(), slots));
        Self { service, scope, source, streams, slots, seed: rand::random(), name }
    }

    /// Adds the repeated entries to `repeated`.
    pub(super) async fn run(&self, repeated: &mut Repeated) -> Result<(), QueryError> {
        let range = self.source.range();
        let all = self.slots.of(range.start)..=self.slots.of(range.end);
        let (mut counts, is_complete) = self.counts(&self.source.without_filters(), &all).await?;
        self.recall(&mut counts, repeated);
        let mut sizes = counts.clone();
        if new_entries(&sizes) > HASHES_MAX && self.source.has_filters() {
            let (passing, _) = self.counts(self.source, &all).await?;
            sizes.iter_mut().for_each(|(slot, size)| size.entries = passing.get(slot).map_or(0, |count| count.entries));
        }
        let runs = runs(&sizes);
        if new_entries(&sizes) > HASHES_MAX || runs.len() > RUNS_MAX {
            debug!(entries = new_entries(&sizes), "too many entries to compare; the query may count entries twice");
            return Ok(());
        }
        for run in runs {
            let (found, is_run_complete) = self.compare(&run).await?;
            // A node that has failed since it counted its entries may have others.
            if is_run_complete || !is_complete {
                self.remember(counts.range(run), &found);
            }
            repeated.extend(&found);
            if repeated.size_bytes() > KNOWN_BYTES_MAX {
                break;
            }
        }
        Ok(())
    }

    /// Returns the entries of each slot, and whether the answer is complete.
    async fn counts(
        &self,
        source: &Source,
        slots: &RangeInclusive<i64>,
    ) -> Result<(BTreeMap<i64, Count>, bool), QueryError> {
        let results = self.scan(source, slots, Wanted::Counts).await?;
        let (is_complete, mut counts) = (results.completeness.complete, BTreeMap::<i64, Count>::new());
        for slot in slots_of(results.outcomes) {
            let count = counts.entry(slot.number).or_default();
            *count = Count { entries: count.entries.saturating_add(slot.count), nodes: count.nodes + 1, is_new: false };
        }
        Ok((counts, is_complete))
    }

    /// Adds the known entries to `repeated`, and marks the other slots as new.
    fn recall(&self, counts: &mut BTreeMap<i64, Count>, repeated: &mut Repeated) {
        let known = self.service.known_slots.state.lock();
        for (slot, count) in counts.iter_mut().filter(|(_, count)| count.nodes > 1) {
            match known.slots.get(&(self.name, *slot)).filter(|known| known.entries == count.entries) {
                Some(known) => known.repeated.iter().for_each(|found| repeated.extend(found)),
                None => count.is_new = true,
            }
        }
    }

    fn remember<'c>(&self, counts: impl Iterator<Item = (&'c i64, &'c Count)>, found: &Repeated) {
        let mut by_slot = found.split(|time| self.slots.of(time));
        let known = &mut *self.service.known_slots.state.lock();
        for (slot, count) in counts.filter(|(_, count)| count.is_new) {
            let found = by_slot.remove(slot);
            let bytes = SLOT_BYTES + found.as_ref().map_or(0, |found| found.size_bytes());
            if known.bytes + bytes > KNOWN_BYTES_MAX {
                *known = Known::default();
            }
            known.bytes += bytes;
            known.slots.insert((self.name, *slot), KnownSlot { entries: count.entries, repeated: found });
        }
    }

    /// Returns the repeated entries of these slots, and whether the answers were complete. Returns none if there are more
    /// than [`ENTRIES_MAX`].
    async fn compare(&self, slots: &RangeInclusive<i64>) -> Result<(Repeated, bool), QueryError> {
        // The next scan needs the permit that these results hold.
        let ScanResults { outcomes, completeness, admitted, .. } =
            self.scan(self.source, slots, Wanted::Hashes).await?;
        let (hashes, mut found) = (self.service.run_blocking(|| repeated_hashes(outcomes)).await?, Repeated::default());
        drop(admitted);
        if hashes.is_empty() || hashes.len() > ENTRIES_MAX as usize {
            return Ok((found, completeness.complete));
        }
        let entries = self.scan(self.source, slots, Wanted::Entries(hashes)).await?;
        let is_complete = completeness.complete && entries.completeness.complete;
        found.add(partials(entries));
        Ok((found, is_complete))
    }

    async fn scan(
        &self,
        source: &Source,
        slots: &RangeInclusive<i64>,
        wanted: Wanted,
    ) -> Result<ScanResults, QueryError> {
        let part = source.entries(self.slots.range(slots), ENTRIES_MAX).map_err(QueryError::invalid)?;
        let query = SlotQuery { part, streams: self.streams.clone(), slots: self.slots, seed: self.seed, wanted };
        self.service.scan(self.scope, Work::Slots(query)).await
    }
}

fn new_entries(counts: &BTreeMap<i64, Count>) -> u64 {
    counts.values().filter(|count| count.is_new).fold(0, |sum, count| sum.saturating_add(count.entries))
}

/// Joins the new slots into ranges that one scan can hash.
fn runs(counts: &BTreeMap<i64, Count>) -> Vec<RangeInclusive<i64>> {
    let (mut runs, mut entries, mut gap) = (Vec::<RangeInclusive<i64>>::new(), 0u64, 0u64);
    for (slot, count) in counts {
        if !count.is_new {
            gap = gap.saturating_add(count.entries);
            continue;
        }
        let joined = entries.saturating_add(gap).saturating_add(count.entries);
        match runs.last_mut().filter(|_| gap <= GAP_ENTRIES_MAX && joined <= RUN_ENTRIES) {
            Some(run) => (*run, entries) = (*run.start()..=*slot, joined),
            None => {
                runs.push(*slot..=*slot);
                entries = count.entries;
            }
        }
        gap = 0;
    }
    runs
}

/// Returns the hashes that occur more than once, in ascending order. Each node returns an entry only once.
fn repeated_hashes(outcomes: Vec<Outcome>) -> Vec<u64> {
    let mut hashes: Vec<u64> = slots_of(outcomes).flat_map(|slot| slot.hashes).collect();
    hashes.sort_unstable();
    hashes.chunk_by(|one, other| one == other).filter(|same| same.len() > 1).map(|same| same[0]).collect()
}

fn slots_of(outcomes: Vec<Outcome>) -> impl Iterator<Item = Slot> {
    outcomes.into_iter().flat_map(|outcome| if let Outcome::Slots(slots) = outcome { slots } else { Vec::new() })
}

/// Number of entries above which a run takes no further slot. Their hashes take 16 MB.
const RUN_ENTRIES: u64 = 2_000_000;
/// Maximum known entries between two slots of a run. Hashing them again is cheaper than a further scan. A guess.
const GAP_ENTRIES_MAX: u64 = 20_000;
/// Maximum runs of an aggregation, because each needs its own scans. A guess.
const RUNS_MAX: usize = 64;
/// Maximum memory for known slots. Beyond it, all are forgotten. It also limits the repeated entries of a query.
const KNOWN_BYTES_MAX: usize = 32 << 20;
/// Estimated memory for each slot, without its entries.
const SLOT_BYTES: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_end_before_large_gaps_and_at_their_size() {
        let (small, large) = (GAP_ENTRIES_MAX, RUN_ENTRIES);
        let slots =
            [(1, 5, true), (2, small, false), (7, 5, true), (8, small + 1, false), (9, 5, true), (10, large, true)];
        let counts = slots.map(|(slot, entries, is_new)| (slot, Count { entries, nodes: 2, is_new }));
        assert_eq!(runs(&counts.into()), [1..=7, 9..=9, 10..=10]);
    }
}
