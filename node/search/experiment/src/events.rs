//! The lines of an experiment, reduced to what the join needs.

use serde::{Deserialize, Serialize};

use crate::design::Measure;
use crate::partition::PIECE_EVENTS_MAX;

/// A line of an experiment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Event {
    /// The hash of the unit, which is never 0.
    pub(crate) unit: u64,
    /// The variant and the group of an exposure, the bits of a value, or the source and the kind of a defect.
    pub(crate) detail: u64,
    pub(crate) time: i64,
    /// A hash that is equal for copies of an entry. Only in lists that [count each entry](Role::counts_each).
    pub(crate) entry: u64,
}

/// The meaning of events. They must be joined in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Role {
    Exposure,
    /// The outcome with this index.
    Outcome(u8, Measure),
    Defect,
}

/// Why a line is left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Defect {
    /// It lacks the unit.
    NoUnit,
    /// An exposure lacks the variant.
    NoVariant,
    /// An outcome lacks the value.
    NoValue,
    /// The value is not a number within [`VALUE_MAX`](crate::VALUE_MAX).
    NotANumber,
    /// A stage of the query has failed.
    PipelineError,
}

/// Events of one shard with the same meaning.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EventList {
    pub(crate) shard: u8,
    pub(crate) role: Role,
    pub(crate) events: Vec<Event>,
}

impl Role {
    /// Returns whether a copy of an entry would change the result.
    pub(crate) fn counts_each(self) -> bool {
        !matches!(self, Self::Exposure | Self::Outcome(_, Measure::Rate))
    }
}

impl Defect {
    pub(crate) const ALL: [Self; 5] =
        [Self::NoUnit, Self::NoVariant, Self::NoValue, Self::NotANumber, Self::PipelineError];
}

impl EventList {
    /// Returns the index of the shard.
    pub fn shard(&self) -> usize {
        self.shard.into()
    }

    /// Returns the size in memory.
    pub fn size_bytes(&self) -> usize {
        size_of::<Self>() + self.events.capacity() * size_of::<Event>()
    }

    /// Replaces the numbers of variants and groups by the result of [`Names::adopt`](crate::Names::adopt).
    pub fn renumber(&mut self, numbers: &[Vec<u8>; 2]) {
        for event in self.events.iter_mut().filter(|_| self.role == Role::Exposure) {
            let old = pair_of(event.detail);
            event.detail = detail_of([0, 1].map(|list| *numbers[list].get(usize::from(old[list])).unwrap_or(&0)));
        }
    }

    /// Adds events. Before the list grows, it drops those that cannot matter.
    pub(crate) fn extend(&mut self, more: &[Event]) {
        if self.events.len() + more.len() > self.events.capacity() {
            self.compact();
            self.events.reserve_exact(more.len() + self.events.len() / 2);
        }
        self.events.extend_from_slice(more);
    }

    /// Returns the events in lists that each fit into a message.
    pub(crate) fn into_pieces(mut self) -> Vec<Self> {
        self.compact();
        let piece = |events: &[Event]| Self { shard: self.shard, role: self.role, events: events.to_vec() };
        self.events.chunks(PIECE_EVENTS_MAX).map(piece).collect()
    }

    /// Keeps the first exposure of a unit to each variant and group, and the last line of a unit for a rate.
    fn compact(&mut self) {
        if self.role.counts_each() {
            return;
        }
        let keeps_last = self.role != Role::Exposure;
        self.events.sort_unstable();
        self.events.dedup_by(|later, kept| {
            let is_alike = (later.unit, later.detail) == (kept.unit, kept.detail);
            if is_alike && keeps_last {
                kept.time = later.time;
            }
            is_alike
        });
    }
}

/// Returns the detail for a variant and a group, or for a source and a defect.
#[inline]
pub(crate) fn detail_of(pair: [u8; 2]) -> u64 {
    u16::from_le_bytes(pair).into()
}

/// Inverts [`detail_of`]. Ignores the higher bits.
#[inline]
pub(crate) fn pair_of(detail: u64) -> [u8; 2] {
    (detail as u16).to_le_bytes()
}
