//! Selects the first entries in the requested order, without duplicates and in bounded memory. Nodes use it for lines,
//! and the coordinator for the results of nodes. The result does not depend on the order in which entries are added.

use std::collections::BTreeMap;
use std::sync::Arc;

use logmesh_base::record::Labels;
use logmesh_base::time::Timestamp;

use crate::error::EvalError;
use crate::fingerprint::Fingerprint;
use crate::plan::{Direction, ENTRIES_BYTES_MAX, QueryParams};

/// The first entries in the requested order, among all that were added so far.
#[derive(Debug)]
pub(crate) struct Top<T> {
    limit: usize,
    direction: Direction,
    spacing: Option<Spacing>,
    bytes: u64,
    len: usize,
    /// The entries, grouped by timestamp and stream. Each group is sorted by rank.
    groups: BTreeMap<(Timestamp, Arc<Labels>), Vec<Found<T>>>,
}

/// An entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Found<T> {
    /// The position of this entry among the entries of the same stream with the same timestamp.
    pub(crate) rank: u32,
    pub(crate) line: String,
    pub(crate) fingerprint: Fingerprint,
    /// Additional data.
    pub(crate) rest: T,
}

impl<T: Ord> Top<T> {
    /// Creates an empty selection for these parameters.
    pub(crate) fn new(params: &QueryParams) -> Self {
        let spacing = Spacing::new(params);
        let limit = params.limit as usize * spacing.map_or(1, |_| SLOTS as usize + 1);
        Self { limit, direction: params.direction, spacing, bytes: 0, len: 0, groups: BTreeMap::new() }
    }

    /// Returns the timestamp of the last entry, if the limit is reached.
    pub(crate) fn worst_time(&self) -> Option<Timestamp> {
        if self.len < self.limit {
            return None;
        }
        let worst = match self.direction {
            Direction::Backward => self.groups.first_key_value(),
            Direction::Forward => self.groups.last_key_value(),
        };
        worst.map(|((timestamp, _), _)| *timestamp)
    }

    /// Returns whether an entry at `timestamp` could still be selected.
    pub(crate) fn admits(&self, timestamp: Timestamp) -> bool {
        match (self.worst_time(), self.direction) {
            (None, _) => self.limit > 0,
            (Some(worst), Direction::Backward) => timestamp >= worst,
            (Some(worst), Direction::Forward) => timestamp <= worst,
        }
    }

    /// Adds an entry, and drops the last one if there are too many. `size` returns the number of bytes in
    /// [`Found::rest`].
    ///
    /// If two entries have the same stream, timestamp, line and fingerprint, only the first one in the requested order is
    /// kept. If the last one were kept instead, the line could move behind entries that the limit has already dropped.
    pub(crate) fn add(
        &mut self,
        timestamp: Timestamp,
        labels: &Arc<Labels>,
        found: Found<T>,
        size: impl Fn(&T) -> usize,
    ) -> Result<(), EvalError> {
        let key = (timestamp, labels.clone());
        let weight = |found: &Found<T>| (found.line.len() + size(&found.rest) + ENTRY_BYTES) as u64;
        if !self.beats_worst(&key, &found) || !self.takes_slot(&key, &found, weight) {
            return Ok(());
        }
        let group = self.groups.entry(key).or_default();
        let found =
            match group.iter().position(|other| other.fingerprint == found.fingerprint && other.line == found.line) {
                None => found,
                Some(at) => {
                    let other = group.remove(at);
                    self.len -= 1;
                    self.bytes -= weight(&other);
                    match self.direction {
                        Direction::Backward => found.max(other),
                        Direction::Forward => found.min(other),
                    }
                }
            };
        self.len += 1;
        self.bytes += weight(&found);
        let at = group.partition_point(|other| *other <= found);
        group.insert(at, found);
        if self.len > self.limit {
            self.drop_worst(weight);
        }
        if self.bytes > ENTRIES_BYTES_MAX { Err(EvalError::EntriesBytesMax(ENTRIES_BYTES_MAX)) } else { Ok(()) }
    }

    /// Returns whether an entry would be selected.
    fn beats_worst(&self, key: &(Timestamp, Arc<Labels>), found: &Found<T>) -> bool {
        if self.len < self.limit {
            return true;
        }
        let worst = match self.direction {
            Direction::Backward => self.groups.first_key_value().and_then(|(key, group)| Some((key, group.first()?))),
            Direction::Forward => self.groups.last_key_value().and_then(|(key, group)| Some((key, group.last()?))),
        };
        worst.is_some_and(|worst| match self.direction {
            Direction::Backward => (key, found) > worst,
            Direction::Forward => (key, found) < worst,
        })
    }

    /// Returns whether an entry may be added. If the query has a minimum interval, each slot of [`Spacing`] holds only
    /// its first entry in the requested order. An existing entry is removed if the new one precedes it.
    fn takes_slot(
        &mut self,
        key: &(Timestamp, Arc<Labels>),
        found: &Found<T>,
        weight: impl Fn(&Found<T>) -> u64,
    ) -> bool {
        let Some((from, to)) = self.spacing.map(|spacing| spacing.slot(key.0)) else { return true };
        let lowest = Arc::new(Labels::default());
        let mut groups = self.groups.range((from, lowest.clone())..);
        let Some((other_key, group)) = groups.next().filter(|((time, _), _)| *time < to) else { return true };
        let Some(other) = group.first() else { return true };
        let better = match self.direction {
            Direction::Backward => (key, found) > (other_key, other),
            Direction::Forward => (key, found) < (other_key, other),
        };
        if better {
            let other_key = other_key.clone();
            for dropped in self.groups.remove(&other_key).unwrap_or_default() {
                self.bytes -= weight(&dropped);
                self.len -= 1;
            }
        }
        better
    }

    fn drop_worst(&mut self, weight: impl Fn(&Found<T>) -> u64) {
        let entry = match self.direction {
            Direction::Backward => self.groups.first_entry(),
            Direction::Forward => self.groups.last_entry(),
        };
        let Some(mut entry) = entry else { return };
        let group = entry.get_mut();
        let dropped = match self.direction {
            Direction::Backward => (!group.is_empty()).then(|| group.remove(0)),
            Direction::Forward => group.pop(),
        };
        if group.is_empty() {
            entry.remove();
        }
        if let Some(dropped) = dropped {
            self.bytes -= weight(&dropped);
            self.len -= 1;
        }
    }

    /// Returns the approximate memory of the entries.
    pub(crate) fn size_bytes(&self) -> usize {
        self.bytes as usize
    }

    /// Returns whether the limit is 0.
    pub(crate) fn is_closed(&self) -> bool {
        self.limit == 0
    }

    /// Returns the entries in ascending order. If the query has a minimum interval, the caller must still apply
    /// [`space_out`].
    pub(crate) fn into_entries(self) -> impl DoubleEndedIterator<Item = (Timestamp, Arc<Labels>, Found<T>)> {
        self.groups.into_iter().flat_map(|((timestamp, labels), group)| {
            group.into_iter().map(move |found| (timestamp, labels.clone(), found))
        })
    }
}

/// Time slots for queries with a minimum interval between entries. A slot is much shorter than the interval.
///
/// A node cannot apply the interval itself, because the preceding entry of the result may come from another node. Each
/// node therefore keeps the first entry of each slot, and [`space_out`] then selects entries that are at least the
/// interval apart. The result can lack an entry that should be in it, because another entry came first in the same
/// slot.
#[derive(Clone, Copy, Debug)]
struct Spacing {
    direction: Direction,
    start: i64,
    end: i64,
    slot: i64,
}

impl Spacing {
    fn new(params: &QueryParams) -> Option<Self> {
        let interval = i64::try_from(params.interval?.as_nanos()).unwrap_or(i64::MAX);
        let (start, end) = (params.start.as_nanos(), params.end.as_nanos());
        // Rounded up, so that an interval has at most `SLOTS` slots.
        let slot = interval / SLOTS + i64::from(interval % SLOTS != 0);
        (interval > 0).then_some(Self { direction: params.direction, start, end, slot })
    }

    /// Returns the slot of a timestamp as a half-open interval.
    fn slot(self, time: Timestamp) -> (Timestamp, Timestamp) {
        let time = i128::from(time.as_nanos());
        let (anchor, slot) = match self.direction {
            Direction::Forward => (i128::from(self.start), i128::from(self.slot)),
            Direction::Backward => (i128::from(self.end), i128::from(self.slot)),
        };
        let from = anchor + (time - anchor).div_euclid(slot) * slot;
        let clamp = |nanos: i128| {
            let nanos = nanos.clamp(i128::from(i64::MIN), i128::from(i64::MAX));
            Timestamp::from_nanos(i64::try_from(nanos).expect("it was clamped"))
        };
        (clamp(from), clamp(from + slot))
    }
}

/// Selects entries that are at least `params.interval` apart, up to the limit. `entries` must be in the requested
/// order.
pub(crate) fn space_out<E>(entries: impl Iterator<Item = (Timestamp, E)>, params: &QueryParams) -> Vec<(Timestamp, E)> {
    let interval = params.interval.unwrap_or_default();
    let mut last: Option<Timestamp> = None;
    let apart = |(timestamp, _): &(Timestamp, E)| {
        let far = last.is_none_or(|last| match params.direction {
            Direction::Forward => *timestamp >= last.saturating_add(interval),
            Direction::Backward => timestamp.saturating_add(interval) <= last,
        });
        if far {
            last = Some(*timestamp);
        }
        far
    };
    entries.filter(apart).take(params.limit as usize).collect()
}

/// Number of slots per interval.
const SLOTS: i64 = 64;

/// Approximate memory of an entry without its texts.
const ENTRY_BYTES: usize = 96;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::collection::vec;
    use proptest::prelude::{Just, Strategy, prop_assert_eq, proptest};

    use super::*;

    /// Timestamp, stream, rank, line, fingerprint and additional data.
    type Row = (i64, u8, u32, u8, u64, u8);

    fn shuffled() -> impl Strategy<Value = (Vec<Row>, Vec<Row>)> {
        vec((0i64..3, 0u8..2, 0u32..3, 0u8..3, 0u64..2, 0u8..2), 0..24)
            .prop_flat_map(|rows| (Just(rows.clone()), Just(rows).prop_shuffle()))
    }

    fn top(rows: &[Row], limit: u32, direction: Direction) -> Vec<Row> {
        let mut params = QueryParams::range(Timestamp::MIN, Timestamp::MAX, Duration::ZERO);
        (params.limit, params.direction) = (limit, direction);
        let mut top = Top::new(&params);
        for (time, stream, rank, line, fingerprint, rest) in rows {
            let labels = Arc::new(Labels::new([("s".to_owned(), stream.to_string())]));
            let found =
                Found { rank: *rank, line: line.to_string(), fingerprint: Fingerprint(*fingerprint), rest: *rest };
            top.add(Timestamp::from_nanos(*time), &labels, found, |_| 1).unwrap();
        }
        let row = |(time, labels, found): (Timestamp, Arc<Labels>, Found<u8>)| {
            let stream = labels.value("s").unwrap().parse().unwrap();
            (time.as_nanos(), stream, found.rank, found.line.parse().unwrap(), found.fingerprint.0, found.rest)
        };
        assert!(top.len == top.groups.values().map(Vec::len).sum::<usize>());
        let left = top.bytes;
        let rows: Vec<Row> = top.into_entries().map(row).collect();
        assert_eq!(left, rows.len() as u64 * (2 + ENTRY_BYTES) as u64);
        rows
    }

    /// The reference implementation: sorts all entries, removes duplicates and applies the limit.
    fn model(rows: &[Row], limit: u32, direction: Direction) -> Vec<Row> {
        let mut rows = rows.to_vec();
        rows.sort_unstable();
        if direction == Direction::Backward {
            rows.reverse();
        }
        let mut seen = std::collections::BTreeSet::new();
        rows.retain(|(time, stream, _, line, fingerprint, _)| seen.insert((*time, *stream, *line, *fingerprint)));
        rows.truncate(limit as usize);
        rows.sort_unstable();
        rows
    }

    proptest! {
        #[test]
        fn the_order_of_adding_does_not_matter((rows, shuffled) in shuffled(), limit in 0u32..8, forward: bool) {
            let direction = if forward { Direction::Forward } else { Direction::Backward };
            let wanted = model(&rows, limit, direction);
            prop_assert_eq!(top(&rows, limit, direction), wanted.clone());
            prop_assert_eq!(top(&shuffled, limit, direction), wanted);
        }
    }
}
