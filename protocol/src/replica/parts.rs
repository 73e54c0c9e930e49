//! Chooses the size and the number of each new segment of the journal, so that even a few hundred megabytes spread evenly
//! once this node has released its segments.
//!
//! Placement is random for each segment, which is even only for many of them. The origin is free to skip part numbers, so
//! it picks one whose holders have received little from this journal.

use std::collections::BTreeMap;

use crate::config::Config;
use crate::id::NodeId;
use crate::placement::{self, Place};
use crate::segment::SegmentId;

/// How much this journal has written, and for whom.
#[derive(Debug, Default)]
pub(super) struct Spread {
    raw_bytes: u64,
    /// The members as they are, or will be, after this node's release.
    places: Vec<Place>,
    /// Raw bytes for each holder since placement last changed. At most one entry for each member.
    received: BTreeMap<NodeId, u64>,
}

impl Spread {
    pub(super) fn on_placement_changed(&mut self, me: NodeId, places: &[Place]) {
        let mut places = places.to_vec();
        places.iter_mut().filter(|place| place.node == me).for_each(|place| place.released = vec![me]);
        if places != self.places {
            (self.places, self.received) = (places, BTreeMap::new());
        }
    }

    /// Returns the raw size at which a segment is full. It grows with the journal, so that small segments stay few.
    pub(super) fn segment_bytes(&self, config: &Config) -> u64 {
        let parts = if self.places.len() > usize::from(config.copies) { PARTS_MIN } else { MIRRORED_PARTS_MIN };
        match self.places.len() {
            ..=1 => config.segment_bytes_max,
            _ => (self.raw_bytes / parts).max(config.spread_bytes).min(config.segment_bytes_max),
        }
    }

    /// Returns how many part numbers to skip after that of `first`, and the holders of the resulting segment.
    pub(super) fn choose(&mut self, config: &Config, first: SegmentId) -> (u32, Vec<NodeId>) {
        let has_choice = self.raw_bytes >= config.spread_bytes && self.places.len() > usize::from(config.copies);
        let candidates = (0..if has_choice { CANDIDATES } else { 1 }).map(|skipped| {
            let segment = SegmentId { part: first.part.wrapping_add(skipped), ..first };
            (skipped, placement::holders(&segment, &self.places, config.copies))
        });
        let best = candidates.min_by_key(|(_, holders)| holders.iter().map(|node| self.load(*node)).sum::<u64>());
        let (skipped, holders) = best.expect("there is a candidate");
        // Segments of several windows can begin before any of them has grown.
        holders.iter().for_each(|node| *self.received.entry(*node).or_default() += 1);
        (skipped, holders)
    }

    pub(super) fn on_appended(&mut self, holders: &[NodeId], raw_bytes: u64) {
        self.raw_bytes += raw_bytes;
        holders.iter().for_each(|node| *self.received.entry(*node).or_default() += raw_bytes);
    }

    /// Returns the bytes of a member in relation to its share.
    fn load(&self, node: NodeId) -> u64 {
        let place = self.places.binary_search_by_key(&node, |place| place.node).ok().map(|at| &self.places[at]);
        let share = place.map_or(1, |place| u64::from(place.weight) * u64::from(placement::SHARES - place.shed));
        self.received.get(&node).map_or(0, |bytes| bytes.saturating_mul(u64::from(placement::SHARES)) / share.max(1))
    }
}

/// A segment takes at most the inverse of this number of the journal. This bounds the imbalance.
const PARTS_MIN: u64 = 16;
/// The same if each member has all segments. Only their scans must spread then, and larger segments are searched faster.
const MIRRORED_PARTS_MIN: u64 = 4;
/// Number of part numbers among which a new segment is chosen. Each costs a hash for each member.
const CANDIDATES: u32 = 16;
