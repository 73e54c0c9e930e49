//! Joins the exposures and outcomes of one shard in a hash table. The result does not depend on the order of the lines.

use std::collections::BTreeMap;
use std::hint::black_box;

use crate::coverage::{Coverage, Lines};
use crate::design::Measure;
use crate::events::{Defect, Event, EventList, Role, pair_of};
use crate::names::{Names, VARIANTS, VARIANTS_MAX};
use crate::partition::place_of;

/// The units of a shard, in a table with linear probing.
///
/// A slot has the hash of the unit, the time of its first exposure, and its state: variant, group, `MIXED`, `UNEXPOSED`, and
/// two bits for each outcome. Each outcome with values adds a fixed-point sum of two words, and a mean also a count.
#[derive(Debug)]
pub struct Units {
    words: Vec<u64>,
    slots: usize,
    len: usize,
    /// The number of words in a slot.
    width: usize,
    /// The measure of each outcome, and the index of its first word.
    outcomes: Vec<(Measure, usize)>,
    /// The number of lines that are left out, by their source and defect.
    defects: BTreeMap<[u8; 2], u64>,
    /// For each outcome, [`Coverage::values`] by the numbers of the variants.
    values: Vec<[Lines; VARIANTS_MAX]>,
}

/// A unit with at least one exposure.
#[derive(Clone, Copy, Debug)]
pub struct Unit<'a> {
    words: &'a [u64],
    outcomes: &'a [(Measure, usize)],
}

impl Units {
    pub(crate) fn new(measures: &[Measure]) -> Self {
        let (mut width, mut outcomes) = (STATE + 1, Vec::new());
        for measure in measures {
            outcomes.push((*measure, width));
            width += match measure {
                Measure::Rate => 0,
                Measure::Sum => 2,
                Measure::Mean => 3,
            };
        }
        let (defects, values) = (BTreeMap::new(), vec![Default::default(); measures.len()]);
        Self { words: vec![0; width], slots: 1, len: 0, width, outcomes, defects, values }
    }

    /// Joins the lists that all scans have returned for one shard. Equal events count once if `are_exact`, which says that
    /// they have hashes of whole entries. Otherwise, they may be different entries, and the result is `None`.
    pub fn join(measures: &[Measure], names: &Names, lists: Vec<EventList>, are_exact: bool) -> Option<Self> {
        let (mut units, mut roles) = (Self::new(measures), BTreeMap::<Role, Vec<Event>>::new());
        lists.into_iter().for_each(|list| roles.entry(list.role).or_default().extend(list.events));
        for (role, mut events) in roles {
            if role.counts_each() {
                let len = events.len();
                events.sort_unstable();
                events.dedup();
                if events.len() < len && !are_exact {
                    return None;
                }
            }
            units.add(names, role, &events);
        }
        Some(units)
    }

    /// Returns the units that have an exposure.
    pub fn iter(&self) -> impl Iterator<Item = Unit<'_>> {
        let used =
            self.words.chunks_exact(self.width).filter(|words| words[HASH] != 0 && words[STATE] & UNEXPOSED == 0);
        used.map(|words| Unit { words, outcomes: &self.outcomes })
    }

    /// Returns what became of the lines of an outcome. [`Coverage::read`] is empty.
    pub fn coverage(&self, outcome: usize, names: &Names) -> Coverage {
        let (mut coverage, mut units, mut before) = (Coverage::default(), [0; 256], [0; 256]);
        // The state of an empty slot has no bits.
        for state in self.words.chunks_exact(self.width).map(|words| words[STATE]).filter(|state| state & MIXED == 0) {
            let [counts, is_early] = [FIRST_OUTCOME, FIRST_EARLY].map(|first| state & first << outcome != 0);
            let is_exposed = state & UNEXPOSED == 0;
            units[usize::from(pair_of(state)[0])] += u64::from(counts);
            before[usize::from(pair_of(state)[0])] += u64::from(is_early & is_exposed);
            coverage.early_units += u64::from(is_early & !counts & is_exposed);
            coverage.unmatched_units += u64::from(is_early & !is_exposed);
        }
        let variants = &names.lists()[VARIANTS];
        coverage.units = variants.iter().cloned().zip(units).collect();
        coverage.before = variants.iter().cloned().zip(before).collect();
        coverage.values = variants.iter().cloned().zip(self.values[outcome]).collect();
        coverage
    }

    /// Returns the number of lines that are left out for each source and defect. Source 0 is the exposure, and the outcomes
    /// follow.
    pub fn defects(&self) -> impl Iterator<Item = ((usize, Defect), u64)> {
        self.defects.iter().filter_map(|([source, defect], count)| {
            Some(((usize::from(*source), *Defect::ALL.get(usize::from(*defect))?), *count))
        })
    }

    pub(crate) fn size_bytes(&self) -> usize {
        size_of_val(&self.words[..])
    }

    /// Adds events. All exposures must come before the first outcome.
    pub(crate) fn add(&mut self, names: &Names, role: Role, events: &[Event]) {
        match role {
            Role::Exposure => {
                self.fetch(events);
                events.iter().for_each(|event| self.expose(names, event));
            }
            Role::Outcome(outcome, _) if usize::from(outcome) < self.outcomes.len() => {
                self.fetch(events);
                events.iter().for_each(|event| self.observe(outcome.into(), event));
            }
            Role::Outcome(..) => {}
            Role::Defect => {
                events.iter().for_each(|event| *self.defects.entry(pair_of(event.detail)).or_default() += 1)
            }
        }
    }

    /// Loads the first slots of events into the cache. These loads overlap, unlike those between the branches of a search.
    fn fetch(&self, events: &[Event]) {
        let load = |at: usize| self.words.get(at).copied().unwrap_or(0);
        let starts = events.iter().map(|event| place_of(event.unit, self.slots) * self.width);
        black_box(starts.fold(0, |all, start| all ^ load(start) ^ load(start + CACHE_LINE_WORDS)));
    }

    #[inline]
    fn expose(&mut self, names: &Names, event: &Event) {
        self.reserve();
        let start = self.find(event.unit);
        let (slot, pair) = (&mut self.words[start..=start + STATE], pair_of(event.detail));
        if slot[HASH] == 0 {
            self.len += 1;
            return slot.copy_from_slice(&[event.unit, event.time as u64, event.detail & PAIR]);
        }
        let (first_pair, first) = (pair_of(slot[STATE]), slot[TIME] as i64);
        if pair[VARIANTS] != first_pair[VARIANTS] {
            slot[STATE] |= MIXED;
        }
        if event.time < first || (event.time == first && pair != first_pair && names.precedes(pair, first_pair)) {
            (slot[TIME], slot[STATE]) = (event.time as u64, slot[STATE] & MIXED | event.detail & PAIR);
        }
    }

    #[inline]
    fn observe(&mut self, outcome: usize, event: &Event) {
        let (mut start, (measure, at)) = (self.find(event.unit), self.outcomes[outcome]);
        if self.words[start + HASH] == 0 {
            start = self.add_unexposed(event.unit);
        }
        let (slot, value) = (&mut self.words[start..start + self.width], f64::from_bits(event.detail));
        if slot[STATE] & UNEXPOSED != 0 || event.time < slot[TIME] as i64 {
            slot[STATE] |= FIRST_EARLY << outcome;
            return;
        }
        if measure != Measure::Rate
            && slot[STATE] & MIXED == 0
            && let Some(lines) = self.values[outcome].get_mut(usize::from(pair_of(slot[STATE])[0]))
        {
            lines.count(!value.is_nan());
        }
        if value.is_nan() {
            return;
        }
        slot[STATE] |= FIRST_OUTCOME << outcome;
        if measure != Measure::Rate {
            let sum = sum_in(&slot[at..]).saturating_add((value * SCALE) as i128);
            (slot[at], slot[at + 1]) = (sum as u64, (sum >> 64) as u64);
        }
        if measure == Measure::Mean {
            slot[at + 2] += 1;
        }
    }

    /// Adds a unit that has only outcomes, so that it is counted once. Returns the index of its first word.
    fn add_unexposed(&mut self, unit: u64) -> usize {
        self.reserve();
        let start = self.find(unit);
        self.words[start..=start + STATE].copy_from_slice(&[unit, 0, UNEXPOSED]);
        self.len += 1;
        start
    }

    /// Makes space for one more unit.
    #[inline]
    fn reserve(&mut self) {
        if (self.len + 1) * 5 > self.slots * 4 {
            self.grow();
        }
    }

    /// Returns the index of the first word of the slot that has a unit, or that would take it.
    #[inline]
    fn find(&self, unit: u64) -> usize {
        let mut start = place_of(unit, self.slots) * self.width;
        while self.words[start] != unit && self.words[start] != 0 {
            start = if start + self.width == self.words.len() { 0 } else { start + self.width };
        }
        start
    }

    /// Enlarges the table. Large ones grow in small steps, because all shards grow at about the same time.
    #[cold]
    fn grow(&mut self) {
        self.slots += if self.slots < DOUBLED_SLOTS_MAX { self.slots } else { self.slots / 3 };
        let old = std::mem::replace(&mut self.words, vec![0; self.slots * self.width]);
        for slot in old.chunks_exact(self.width).filter(|slot| slot[HASH] != 0) {
            let start = self.find(slot[HASH]);
            self.words[start..start + self.width].copy_from_slice(slot);
        }
    }
}

impl Unit<'_> {
    /// Returns the numbers of its variant and of the group of its first exposure, or `None` if it saw several variants.
    #[inline]
    pub fn variant_and_group(&self) -> Option<[u8; 2]> {
        (self.words[STATE] & MIXED == 0).then(|| pair_of(self.words[STATE]))
    }

    /// Returns the number of the variant of its first exposure.
    pub fn first_variant(&self) -> u8 {
        pair_of(self.words[STATE])[VARIANTS]
    }

    /// Returns its number for an outcome, or `None` if it has no line at or after its first exposure.
    #[inline]
    pub fn value(&self, outcome: usize) -> Option<f64> {
        let (measure, at) = self.outcomes[outcome];
        (self.words[STATE] & FIRST_OUTCOME << outcome != 0).then(|| match measure {
            Measure::Rate => 1.0,
            Measure::Sum => sum_in(&self.words[at..]) as f64 / SCALE,
            Measure::Mean => sum_in(&self.words[at..]) as f64 / SCALE / self.words[at + 2] as f64,
        })
    }
}

#[inline]
fn sum_in(words: &[u64]) -> i128 {
    (u128::from(words[1]) << 64 | u128::from(words[0])) as i128
}

/// Maximum magnitude of a value. The sum of a unit can hold two million of these.
pub const VALUE_MAX: f64 = 1e15;
/// The factor of fixed-point sums, which keeps 16 decimal places. Unlike floating-point sums, they ignore the order.
const SCALE: f64 = (1u64 << 56) as f64;
const HASH: usize = 0;
const TIME: usize = 1;
const STATE: usize = 2;
/// The bits of the state with the variant and the group.
const PAIR: u64 = 0xffff;
/// The bit of the state that says that the unit saw several variants.
const MIXED: u64 = 1 << 16;
/// The bit that says that the unit has outcomes, but no exposure.
const UNEXPOSED: u64 = 1 << 17;
/// The first of the bits that say that an outcome has a line that counts.
const FIRST_OUTCOME: u64 = 1 << 18;
/// The first of the bits that say that an outcome has a line before any exposure.
const FIRST_EARLY: u64 = FIRST_OUTCOME << crate::OUTCOMES_MAX;
const DOUBLED_SLOTS_MAX: usize = 8192;
const CACHE_LINE_WORDS: usize = 8;
