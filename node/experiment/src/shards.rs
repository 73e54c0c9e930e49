//! Collects the lines of one scan, divided by the hashes of their units. If memory is short, it gives up the last shards,
//! and a further pass begins with them.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use twox_hash::XxHash3_64;

use crate::JoinError;
use crate::design::Measure;
use crate::events::{Defect, Event, EventList, Role, detail_of};
use crate::names::{GROUPS, Names, VARIANTS};
use crate::units::Units;

/// The lines of a scan. Threads add to it, each with its own [`Recorder`].
#[derive(Debug)]
pub struct Shards {
    measures: Vec<Measure>,
    seed: u64,
    names: Names,
    shards: Vec<Mutex<Option<Shard>>>,
    first: usize,
    /// The first shard that was given up.
    end: AtomicUsize,
    bytes: AtomicUsize,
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
    /// The batch for each shard, and then the batch of defects for each.
    batches: Vec<Vec<Event>>,
    /// The hashes and numbers of variants and of groups, in the order of the hashes.
    known: [Vec<(u64, u8)>; 2],
}

impl Shards {
    /// Returns the empty shards from `first` on. All scans of an experiment need the same `seed`.
    pub fn new(measures: &[Measure], seed: u64, first: usize, joins: bool) -> Self {
        let shard = || if joins { Shard::Joined(Units::new(measures)) } else { Shard::Listed(Vec::new()) };
        let shards = Vec::from_iter((0..SHARDS).map(|at| (at >= first).then(shard)));
        let bytes = shards.iter().flatten().map(Shard::size_bytes).sum::<usize>().into();
        let (shards, names) = (shards.into_iter().map(Mutex::new).collect(), Names::default());
        Self { measures: measures.to_vec(), seed, names, shards, first, end: SHARDS.into(), bytes }
    }

    /// Returns a recorder for a source. Source 0 is the exposure and must be recorded first. The outcomes follow.
    pub fn recorder(&self, source: usize) -> Recorder<'_> {
        let role = source.checked_sub(1).map_or(Role::Exposure, |at| Role::Outcome(at as u8, self.measures[at]));
        let (batches, known) = (vec![Vec::new(); 2 * SHARDS], Default::default());
        Recorder { shards: self, source: source as u8, role, batches, known }
    }

    /// Gives up shards until their size in bytes `fits`. Only one thread may call this at a time.
    pub fn shrink(&self, mut fits: impl FnMut(usize) -> bool) -> Result<(), JoinError> {
        while !fits(self.bytes.load(Ordering::Relaxed)) {
            if self.kept().len() <= 1 {
                return Err(JoinError::Memory);
            }
            let last = self.shards[self.end.fetch_sub(1, Ordering::Relaxed) - 1].lock().take();
            self.bytes.fetch_sub(last.as_ref().map_or(0, Shard::size_bytes), Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns the shards that have all their lines.
    #[inline]
    pub fn kept(&self) -> Range<usize> {
        self.first..self.end.load(Ordering::Relaxed)
    }

    /// Returns the names, and the kept shards. Lists of events fit into a message.
    pub fn finish(self) -> (Names, impl Iterator<Item = Shard>) {
        let finish = |shard| match shard {
            Shard::Joined(units) => Shard::Joined(units),
            Shard::Listed(lists) => Shard::Listed(lists.into_iter().flat_map(EventList::into_pieces).collect()),
        };
        (self.names, self.shards.into_iter().filter_map(Mutex::into_inner).map(finish))
    }

    fn add(&self, at: usize, role: Role, events: &[Event]) {
        let Some(shard) = &mut *self.shards[at].lock() else { return };
        let before = shard.size_bytes();
        match shard {
            Shard::Joined(units) => units.add(&self.names, role, events),
            Shard::Listed(lists) => match lists.iter_mut().find(|list| list.role == role) {
                Some(list) => list.extend(events),
                None => lists.push(EventList { shard: at as u8, role, events: events.to_vec() }),
            },
        }
        self.bytes.fetch_add(shard.size_bytes() - before, Ordering::Relaxed);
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
        let detail = detail_of([self.number(VARIANTS, variant)?, self.number(GROUPS, group)?]);
        self.push(0, Event { unit: self.hash(unit), detail, time, entry: 0 });
        Ok(())
    }

    /// Adds a line of an outcome. `entry` must be equal for copies of the line. A rate needs neither this nor the value.
    /// The value NaN only counts the line as left out in the variant of its unit.
    #[inline]
    pub fn observe(&mut self, unit: &[u8], time: i64, value: f64, entry: u64) {
        let (detail, entry) = if self.role.counts_each() { (value.to_bits(), entry) } else { (0, 0) };
        self.push(0, Event { unit: self.hash(unit), detail, time, entry });
    }

    /// Counts a line that is left out.
    pub fn reject(&mut self, defect: Defect, time: i64, entry: u64) {
        let unit = self.hash([time.to_le_bytes(), entry.to_le_bytes()].as_flattened());
        self.push(SHARDS, Event { unit, detail: detail_of([self.source, defect as u8]), time, entry });
    }

    /// Adds the remaining batches.
    pub fn finish(mut self) {
        (0..self.batches.len()).for_each(|batch| self.flush(batch));
    }

    #[inline]
    fn hash(&self, text: &[u8]) -> u64 {
        XxHash3_64::oneshot_with_seed(self.shards.seed, text).max(1)
    }

    #[inline]
    fn number(&mut self, list: usize, name: &[u8]) -> Result<u8, JoinError> {
        let hash = if name.is_empty() { 0 } else { self.hash(name) };
        match self.known[list].binary_search_by_key(&hash, |(hash, _)| *hash) {
            Ok(at) => Ok(self.known[list][at].1),
            Err(at) => {
                let number = self.shards.names.number(list, &String::from_utf8_lossy(name))?;
                self.known[list].insert(at, (hash, number));
                Ok(number)
            }
        }
    }

    /// Adds an event to the batch of its shard, among the batches from `first` on.
    #[inline]
    fn push(&mut self, first: usize, event: Event) {
        let shard = (event.unit >> 56) as usize;
        if self.shards.kept().contains(&shard) {
            self.batches[first + shard].push(event);
            if self.batches[first + shard].len() == BATCH_EVENTS {
                self.flush(first + shard);
            }
        }
    }

    fn flush(&mut self, batch: usize) {
        if !self.batches[batch].is_empty() {
            let role = if batch < SHARDS { self.role } else { Role::Defect };
            self.shards.add(batch % SHARDS, role, &self.batches[batch]);
            self.batches[batch].clear();
        }
    }
}

/// Number of shards: one for each value of the highest byte of a hash.
pub const SHARDS: usize = 256;
/// Number of events that take a lock together. A guess: the batches of a thread fit into its cache.
const BATCH_EVENTS: usize = 64;

#[cfg(test)]
mod tests;
