//! The messages with which a coordinator compares the entries of nodes. They need message version 6.

use std::ops::RangeInclusive;

use logmesh_logql::Part;
use logmesh_protocol::time::{TimeRange, Timestamp};
use serde::{Deserialize, Serialize};

/// A request about the entries of streams that several nodes have.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SlotQuery {
    /// A log query for the entries.
    pub(crate) part: Part,
    /// The results of [`logmesh_logql::Repeated::hash_of_stream`] for the streams, in ascending order.
    pub(crate) streams: Vec<u64>,
    /// Only entries in these ascending ranges matter.
    pub(crate) ranges: Vec<TimeRange>,
    pub(crate) slots: Slots,
    /// The seed of the hashes of entries. It is random, so that clients cannot choose entries with equal hashes.
    pub(crate) seed: u64,
    pub(crate) wanted: Wanted,
}

/// The answer that a [`SlotQuery`] asks for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Wanted {
    /// The number of entries in each slot.
    Counts,
    /// A hash of each entry.
    Hashes,
    /// The entries with these ascending hashes, as the result of the log query.
    Entries(Vec<u64>),
}

/// The number of entries in a slot, or the hashes of some entries of any slots.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Slot {
    pub(crate) number: i64,
    pub(crate) count: u64,
    pub(crate) hashes: Vec<u64>,
}

/// Divides time into slots of a power of two of minutes. Like the range of a step, a slot includes its end.
#[derive(Clone, Copy, Debug, Hash, Serialize, Deserialize)]
pub(crate) struct Slots {
    exponent: u8,
}

impl Slot {
    /// Returns the approximate size in memory.
    pub(crate) fn size_bytes(&self) -> usize {
        size_of::<Self>() + size_of_val(&self.hashes[..])
    }
}

impl Slots {
    /// Returns the shortest slots of which `range` has at most [`SLOTS_MAX`].
    pub(crate) fn covering(range: TimeRange) -> Self {
        let minutes = range.nanos() / MINUTE_NANOS as u64;
        Self { exponent: (minutes / SLOTS_MAX + 1).next_power_of_two().ilog2() as u8 }
    }

    /// Returns the number of the slot that contains `time`.
    pub(crate) fn of(self, time: Timestamp) -> i64 {
        time.as_nanos().saturating_sub(1).div_euclid(self.nanos()) + 1
    }

    /// Returns the last time of a slot.
    pub(crate) fn end_of(self, slot: i64) -> Timestamp {
        Timestamp::from_nanos(slot.saturating_mul(self.nanos()))
    }

    /// Returns the times of these slots.
    pub(crate) fn range(self, slots: &RangeInclusive<i64>) -> TimeRange {
        let after = |slot: i64| Timestamp::from_nanos(self.end_of(slot).as_nanos().saturating_add(1));
        TimeRange { start: after(slots.start() - 1), end: after(*slots.end()) }
    }

    fn nanos(self) -> i64 {
        MINUTE_NANOS << self.exponent.min(EXPONENT_MAX)
    }
}

/// Maximum entries whose hashes a query compares. Rebuilding their lines takes a few CPU seconds.
pub(crate) const HASHES_MAX: u64 = 8_000_000;
/// Maximum slots of a query. The newest slot is compared again whenever it has grown, so slots should be short.
const SLOTS_MAX: u64 = 4096;
const MINUTE_NANOS: i64 = 60_000_000_000;
/// Slots of 32 years, which is more than any range needs.
const EXPONENT_MAX: u8 = 24;

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert, proptest};

    use super::*;

    proptest! {
        #[test]
        fn a_time_is_in_its_slot_and_in_no_neighbour(
            minute in -9i64..40_000_000,
            offset in -1i64..2,
            length in 0..1i64 << 62,
        ) {
            let time = Timestamp::from_nanos(minute * MINUTE_NANOS + offset);
            let range = TimeRange { start: Timestamp::from_nanos(0), end: Timestamp::from_nanos(length) };
            let slots = Slots::covering(range);
            let (slot, contains) = (slots.of(time), |slot: i64| slots.range(&(slot..=slot)).contains(time));
            prop_assert!(contains(slot) && !contains(slot - 1) && !contains(slot + 1));
            prop_assert!(slots.of(range.end) <= SLOTS_MAX as i64);
        }
    }
}
