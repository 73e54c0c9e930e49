//! Finds repeated entries in a mesh with nodes of 393e3fe. Compares hashes, and remembers the result for each slot of time. A later
//! query only asks for the numbers of entries, which headers have, and compares the slots whose numbers have changed.

use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::ops::RangeInclusive;

use logmesh_logql::{Repeated, Source};
use tracing::debug;

use super::{ENTRIES_MAX, Searched, partials};
use crate::compared::{HASHES_MAX, Known, KnownSlot, Shared, Slot, SlotQuery, Slots, Wanted};
use crate::coordinate::ScanResults;
use crate::error::QueryError;
use crate::service::QueryService;
use crate::tenants::Scope;
use crate::wire::{Outcome, Work};

/// The search for the repeated entries of one aggregation.
pub(super) struct Search<'a> {
    service: &'a QueryService,
    scope: &'a Scope,
    source: &'a Source,
    shared: Shared,
    slots: Slots,
    seed: u64,
    /// Identifies the entries and the length of slots.
    name: u64,
}

/// The entries of a slot.
#[derive(Clone, Copy, Debug, Default)]
struct Count {
    entries: u64,
    /// The sum of the squared entries of each node. It changes if the nodes divide the same entries in another way.
    squares: u64,
    nodes: u32,
    /// Whether several nodes have entries that were not compared yet.
    is_new: bool,
}

impl<'a> Search<'a> {
    pub(super) fn new(service: &'a QueryService, scope: &'a Scope, source: &'a Source, shared: Shared) -> Self {
        let slots = Slots::covering(source.range());
        let name = service.known_slots.hasher.hash_one((
            &scope.tenants,
            &scope.selector,
            scope.reading.is_gathered,
            scope.pacing.only.as_ref().map(|only| only.node),
            source.text(),
            slots,
        ));
        Self { service, scope, source, shared, slots, seed: rand::random(), name }
    }

    /// Adds the repeated entries to `repeated`.
    pub(super) async fn run(&self, repeated: &mut Repeated) -> Result<Searched, QueryError> {
        let range = self.source.range();
        let all = self.slots.of(range.start)..=self.slots.of(range.end);
        let (mut counts, is_complete) = self.counts(&self.source.without_filters(), &all).await?;
        let mut searched = self.recall(&mut counts, repeated);
        let mut sizes = counts.clone();
        if new_entries(&sizes) > HASHES_MAX && self.source.has_filters() {
            let (passing, _) = self.counts(self.source, &all).await?;
            sizes.iter_mut().for_each(|(slot, size)| size.entries = passing.get(slot).map_or(0, |count| count.entries));
        }
        let runs = runs(&sizes);
        if new_entries(&sizes) > HASHES_MAX || runs.len() > RUNS_MAX {
            debug!(entries = new_entries(&sizes), "too many entries to compare; the query may count entries twice");
            return Ok(searched.max(Searched::TooManyEntries));
        }
        for run in runs {
            let (found, is_run_complete) = self.compare(&run).await?;
            let outcome = if found.is_some() { Searched::All } else { Searched::TooManyRepeated };
            let found = found.unwrap_or_default();
            searched = searched.max(outcome);
            // A node that has failed since it counted its entries may have others.
            if (is_run_complete || !is_complete) && !self.scope.reading.has_moved() {
                self.remember(counts.range(run), &found, outcome);
            }
            repeated.extend(&found);
            if repeated.size_bytes() > KNOWN_BYTES_MAX {
                return Ok(Searched::TooManyRepeated);
            }
        }
        Ok(searched)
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
            count.entries = count.entries.saturating_add(slot.count);
            count.squares = count.squares.wrapping_add(slot.count.wrapping_mul(slot.count));
            count.nodes += 1;
        }
        Ok((counts, is_complete))
    }

    /// Adds the known entries to `repeated`, and marks the other slots as new.
    fn recall(&self, counts: &mut BTreeMap<i64, Count>, repeated: &mut Repeated) -> Searched {
        let (known, mut searched) = (self.service.known_slots.state.lock(), Searched::All);
        for (slot, count) in counts.iter_mut().filter(|(_, count)| count.nodes > 1) {
            match known.slots.get(&(self.name, *slot)).filter(|known| known.entries == (count.entries, count.squares)) {
                Some(known) => {
                    known.repeated.iter().for_each(|found| repeated.extend(found));
                    searched = searched.max(known.searched);
                }
                None => count.is_new = true,
            }
        }
        searched
    }

    fn remember<'c>(&self, counts: impl Iterator<Item = (&'c i64, &'c Count)>, found: &Repeated, searched: Searched) {
        let mut by_slot = found.split(|time| self.slots.of(time));
        let known = &mut *self.service.known_slots.state.lock();
        for (slot, count) in counts.filter(|(_, count)| count.is_new) {
            let found = by_slot.remove(slot);
            let bytes = SLOT_BYTES + found.as_ref().map_or(0, |found| found.size_bytes());
            if known.bytes + bytes > KNOWN_BYTES_MAX {
                *known = Known::default();
            }
            known.bytes += bytes;
            known.slots.insert(
                (self.name, *slot),
                KnownSlot { entries: (count.entries, count.squares), repeated: found, searched },
            );
        }
    }

    /// Returns the repeated entries of these slots, and whether the answers were complete. Returns none if there are more
    /// than [`ENTRIES_MAX`].
    async fn compare(&self, slots: &RangeInclusive<i64>) -> Result<(Option<Repeated>, bool), QueryError> {
        // The next scan needs the permit that these results hold.
        let ScanResults { outcomes, completeness, admitted, .. } =
            self.scan(self.source, slots, Wanted::Hashes).await?;
        let (hashes, mut found) = (self.service.run_blocking(|| repeated_hashes(outcomes)).await?, Repeated::default());
        drop(admitted);
        if hashes.is_empty() || hashes.len() > ENTRIES_MAX as usize {
            return Ok((hashes.is_empty().then_some(found), completeness.complete));
        }
        let entries = self.scan(self.source, slots, Wanted::Entries(hashes)).await?;
        let is_complete = completeness.complete && entries.completeness.complete;
        found.add(partials(entries));
        Ok((Some(found), is_complete))
    }

    async fn scan(
        &self,
        source: &Source,
        slots: &RangeInclusive<i64>,
        wanted: Wanted,
    ) -> Result<ScanResults, QueryError> {
        let part = source.entries(self.slots.range(slots), ENTRIES_MAX).map_err(QueryError::invalid)?;
        let (streams, ranges) = (self.shared.streams.clone(), self.shared.ranges.clone());
        let query = SlotQuery { part, streams, ranges, slots: self.slots, seed: self.seed, wanted };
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
        let counts = slots.map(|(slot, entries, is_new)| (slot, Count { entries, squares: 0, nodes: 2, is_new }));
        assert_eq!(runs(&counts.into()), [1..=7, 9..=9, 10..=10]);
    }
}
