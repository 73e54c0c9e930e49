//! Collects the exposures and outcomes of one scan in shards.

use std::ops::Range;

use twox_hash::XxHash3_64;

use crate::JoinError;
use crate::design::Measure;
use crate::events::{Defect, Event, EventList, Role, detail_of};
use crate::names::{GROUPS, Names, Numbers, VARIANTS};
use crate::partition::{Batches, Partition};
use crate::units::Units;

/// The lines of a scan. Threads add to it, each with its own [`Recorder`].
#[derive(Debug)]
pub struct Shards {
    measures: Vec<Measure>,
    seed: u64,
    names: Names,
    shards: Partition<Shard>,
}

/// The lines of some units.
#[derive(Debug)]
pub enum Shard {
    /// The result of the join, if the scan reads all lines.
    Joined(Units),
    /// The events, if other scans have further lines.
    Listed(Vec<EventList>),
}

/// Adds the lines of one source to [`Shards`], in batches. Call [`Recorder::finish`] before the next source begins.
#[derive(Debug)]
pub struct Recorder<'a> {
    shards: &'a Shards,
    source: u8,
    role: Role,
    events: Batches<Event>,
    defects: Batches<Event>,
    numbers: Numbers<'a, 2>,
}

impl Shards {
    /// Returns the empty shards from `first` on. All scans of an experiment need the same `seed`.
    pub fn new(measures: &[Measure], seed: u64, first: usize, joins: bool) -> Self {
        let shard = |_| if joins { Shard::Joined(Units::new(measures)) } else { Shard::Listed(Vec::new()) };
        let shards = Partition::new(first, shard, Shard::size_bytes);
        Self { measures: measures.to_vec(), seed, names: Names::default(), shards }
    }

    /// Returns a recorder for a source. Source 0 is the exposure and must be recorded first. The outcomes follow.
    pub fn recorder(&self, source: usize) -> Recorder<'_> {
        let role = source.checked_sub(1).map_or(Role::Exposure, |at| Role::Outcome(at as u8, self.measures[at]));
        let (events, defects, numbers) = (Batches::new(), Batches::new(), Numbers::new(&self.names, self.seed));
        Recorder { shards: self, source: source as u8, role, events, defects, numbers }
    }

    /// Gives up shards until their size in bytes `fits`. Only one thread may call this at a time.
    pub fn shrink(&self, fits: impl FnMut(usize) -> bool) -> Result<(), JoinError> {
        self.shards.shrink(fits)
    }

    /// Returns the shards that have all their lines.
    pub fn kept(&self) -> Range<usize> {
        self.shards.kept()
    }

    /// Returns the names, and the kept shards. Lists of events fit into a message.
    pub fn finish(self) -> (Names, impl Iterator<Item = Shard>) {
        let finish = |shard| match shard {
            Shard::Joined(units) => Shard::Joined(units),
            Shard::Listed(lists) => Shard::Listed(lists.into_iter().flat_map(EventList::into_pieces).collect()),
        };
        (self.names, self.shards.into_shards().map(finish))
    }

    /// Returns the function that adds a batch to its shard.
    #[inline]
    fn adder(&self, role: Role) -> impl Fn(&mut Shard, u8, &[Event]) {
        move |shard, at, events| match shard {
            Shard::Joined(units) => units.add(&self.names, role, events),
            Shard::Listed(lists) => match lists.iter_mut().find(|list| list.role == role) {
                Some(list) => list.extend(events),
                None => lists.push(EventList { shard: at, role, events: events.to_vec() }),
            },
        }
    }
}

impl Shard {
    fn size_bytes(&self) -> usize {
        match self {
            Self::Joined(units) => units.size_bytes(),
            Self::Listed(lists) => lists.iter().map(EventList::size_bytes).sum(),
        }
    }
}

impl Recorder<'_> {
    /// Adds an exposure.
    #[inline]
    pub fn expose(&mut self, [unit, variant, group]: [&[u8]; 3], time: i64) -> Result<(), JoinError> {
        let detail = detail_of([self.numbers.of(VARIANTS, variant)?, self.numbers.of(GROUPS, group)?]);
        self.push(Event { unit: self.hash(unit), detail, time, entry: 0 });
        Ok(())
    }

    /// Adds a line of an outcome. `entry` must be equal for copies of the line. A rate needs neither this nor the value.
    /// The value NaN only counts the line as left out in the variant of its unit.
    #[inline]
    pub fn observe(&mut self, unit: &[u8], time: i64, value: f64, entry: u64) {
        let (detail, entry) = if self.role.counts_each() { (value.to_bits(), entry) } else { (0, 0) };
        self.push(Event { unit: self.hash(unit), detail, time, entry });
    }

    /// Counts a line that is left out.
    pub fn reject(&mut self, defect: Defect, time: i64, entry: u64) {
        let unit = self.hash([time.to_le_bytes(), entry.to_le_bytes()].as_flattened());
        let event = Event { unit, detail: detail_of([self.source, defect as u8]), time, entry };
        self.defects.push(&self.shards.shards, unit, event, self.shards.adder(Role::Defect));
    }

    /// Adds the remaining batches.
    pub fn finish(self) {
        self.events.finish(&self.shards.shards, self.shards.adder(self.role));
        self.defects.finish(&self.shards.shards, self.shards.adder(Role::Defect));
    }

    #[inline]
    fn hash(&self, text: &[u8]) -> u64 {
        XxHash3_64::oneshot_with_seed(self.shards.seed, text).max(1)
    }

    #[inline]
    fn push(&mut self, event: Event) {
        self.events.push(&self.shards.shards, event.unit, event, self.shards.adder(self.role));
    }
}

#[cfg(test)]
mod tests;
