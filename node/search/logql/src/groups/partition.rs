//! Selects some of the groups of an aggregation by a hash of their labels. All nodes must compute the same hashes.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use super::{Layout, key};
use crate::ast::Grouping;

/// Says which groups of a metric query a node should return from one scan.
///
/// If they exceed its memory or the size of the answer, the node leaves out those with the greatest hashes, and says where
/// it has stopped. The coordinator asks for the rest in further passes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Pass {
    /// Maximum memory for the groups in the answer.
    pub(crate) answer_bytes_max: u64,
    /// The wanted groups. `None` stands for all groups of all range aggregations.
    pub(crate) only: Option<Partition>,
}

/// Some groups of one range aggregation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Partition {
    /// The index of the range aggregation.
    pub(crate) leaf: u32,
    /// The groups belong to all of these.
    pub(crate) shares: Vec<Share>,
    /// The [`hash_of`] their packed keys is in this range.
    pub(crate) hashes: Range<u64>,
}

/// The series for which the hash of some labels is in a range.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Share {
    pub(crate) labels: Grouping,
    /// Makes the hash independent of those of other shares. Greater than zero.
    pub(crate) seed: u64,
    pub(crate) hashes: Range<u64>,
}

/// Tells which groups are in some shares and have hashes in a range.
#[derive(Debug)]
pub(crate) struct Sieve {
    layout: Layout,
    shares: Vec<Share>,
    pub(crate) hashes: Range<u64>,
    scratch: [Vec<u8>; 2],
}

impl Pass {
    /// Returns the first pass of a query.
    pub fn first() -> Self {
        Self { answer_bytes_max: u64::MAX, only: None }
    }

    /// Limits the memory for the groups in the answer of each node. An answer with a single group can be larger.
    pub fn within(self, answer_bytes_max: u64) -> Self {
        Self { answer_bytes_max, ..self }
    }
}

impl Sieve {
    pub(crate) fn new(layout: Layout, shares: &[Share], hashes: Range<u64>) -> Self {
        Self { layout, shares: shares.to_vec(), hashes, scratch: Default::default() }
    }

    #[inline]
    pub(crate) fn keeps_all(&self) -> bool {
        self.shares.is_empty() && self.hashes == (0..HASHES)
    }

    /// Returns whether the group with this key is wanted.
    #[inline]
    pub(crate) fn keeps(&mut self, key: &[u8]) -> bool {
        let [packed, scratch] = &mut self.scratch;
        let has_hash = self.hashes == (0..HASHES) || {
            packed.clear();
            self.layout.pack(key, packed);
            self.hashes.contains(&hash_of(packed))
        };
        has_hash && is_in_all(&self.shares, key, scratch)
    }

    /// Returns whether the group with this packed key is wanted.
    #[inline]
    pub(crate) fn keeps_packed(&mut self, packed: &[u8]) -> bool {
        (self.hashes == (0..HASHES) || self.hashes.contains(&hash_of(packed)))
            && (self.shares.is_empty() || self.is_in_shares(packed))
    }

    #[inline(never)]
    fn is_in_shares(&mut self, packed: &[u8]) -> bool {
        let [key, scratch] = &mut self.scratch;
        key.clear();
        self.layout.unpack(packed, key);
        is_in_all(&self.shares, key, scratch)
    }
}

/// Returns the hash of a packed key by which a node leaves out groups. It is less than [`HASHES`], and ignores zeros at the
/// end.
#[inline]
pub(super) fn hash_of(packed: &[u8]) -> u64 {
    XxHash3_64::oneshot(&packed[..packed.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)]) >> 32
}

/// Returns whether the series with this key belongs to all `shares`.
#[inline]
pub(crate) fn is_in_all(shares: &[Share], key: &[u8], scratch: &mut Vec<u8>) -> bool {
    shares.iter().all(|share| {
        let hash = XxHash3_64::oneshot_with_seed(share.seed, key::project(key, &share.labels, scratch));
        share.hashes.contains(&(hash >> 32))
    })
}

/// The number of different hashes.
pub(crate) const HASHES: u64 = 1 << 32;

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of different releases must agree. The value is the high half of XXH3 of no bytes.
    #[test]
    fn the_hash_does_not_change() {
        assert_eq!([hash_of(b""), hash_of(b"\0\0")], [0x2d06_8005; 2]);
    }
}
