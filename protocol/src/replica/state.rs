//! The persisted state: this node's row, the member table, the heads of other nodes and the quarantined batches. Only
//! this module encodes and decodes this state.

use std::collections::BTreeMap;

use serde::Deserialize;
use smallvec::SmallVec;

use super::classes::Classes;
use super::expiry::Expiry;
use super::interface::{Persistent, Recovered};
use super::members::Absences;
use super::on_rise::Rise;
use super::requests::Requests;
use super::scrub::Scrub;
use super::share::Share;
use crate::codec::{self, DecodeError};
use crate::deletion::DeletionTable;
use crate::id::{Boot, JournalId, NodeId};
use crate::member::{MemberRow, MemberTable};
use crate::policy::PolicyTable;
use crate::segment::{SegmentId, Window};
use crate::seq_set::SeqSet;
use crate::time::Timestamp;

/// The persisted state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub(super) struct State {
    /// None before the first start.
    pub(super) mine: Option<MemberRow>,
    pub(super) rows: Vec<MemberRow>,
    /// For each node, its heads and when it announced them, by its own clock.
    pub(super) heads: BTreeMap<NodeId, (Option<Timestamp>, BTreeMap<SegmentId, u32>)>,
    pub(super) quarantined: BTreeMap<SegmentId, SeqSet>,
    /// Whether other members may still be unaware that this node is running, because it is new or had stopped cleanly.
    pub(super) is_unheard: bool,
}

/// A [`State`] that borrows its fields. The state is written often, and the rows and heads of a thousand nodes are
/// expensive to copy.
pub(super) struct Kept<'a> {
    pub(super) mine: Option<&'a MemberRow>,
    pub(super) table: &'a MemberTable,
    pub(super) heads: Vec<KeptHeads>,
    pub(super) quarantined: Vec<(SegmentId, &'a SeqSet)>,
    pub(super) is_unheard: bool,
}

/// A node, the time of its last announcement by its own clock, and its heads in order. Most nodes have at most one
/// head.
pub(super) type KeptHeads = (NodeId, (Option<Timestamp>, SmallVec<(SegmentId, u32), 1>));

impl Kept<'_> {
    /// Returns the bytes of a [`State`]: the encoded fields one after the other. Maps are encoded like lists of
    /// pairs.
    pub(super) fn encode(&self) -> Vec<u8> {
        let rows = self.table.encode().get(1..).unwrap_or_default();
        let mut out = codec::encode(VERSION, &self.mine);
        // The heads take about as much space as the rows.
        out.reserve(2 * rows.len());
        out.extend_from_slice(rows);
        codec::append(&mut out, &(&self.heads, &self.quarantined, self.is_unheard));
        out
    }
}

impl Persistent {
    /// Tells whether the next start of the node could decode these bytes.
    pub fn decodes(self, bytes: &[u8]) -> bool {
        match self {
            Self::State => State::decode(bytes).is_ok(),
            Self::Expiry => Expiry::decodes(bytes),
            Self::Policies(_) => PolicyTable::decode_shard(bytes).is_ok(),
            Self::Classes => Classes::decodes(bytes),
            Self::Share => Share::decodes(bytes),
            Self::Absences => Absences::decodes(bytes),
            Self::Requests => Requests::decodes(bytes),
            Self::Scrub => Scrub::decodes(bytes),
            Self::Level => Rise::decodes(bytes),
            Self::Deletions => DeletionTable::decode(bytes).is_ok(),
        }
    }
}

impl Recovered {
    /// Tells whether the saved `state` is that of a node which has never met another one.
    pub fn has_been_alone(state: &[u8]) -> bool {
        State::decode(state).is_ok_and(|state| state.mine.is_some() && state.rows.len() <= 1)
    }

    /// Returns the saved state of a node whose store is empty or has lost data, such as these batches. The node claims nothing
    /// any more. The batches count as quarantined, so it seeks them, and answers that lack them are incomplete. `is_unknown`
    /// tells whether the store [may have lost further records](super::Replica::has_unknown_loss).
    pub fn state_after_loss(state: &[u8], mut lost: BTreeMap<SegmentId, SeqSet>, is_unknown: bool) -> Vec<u8> {
        for (segment, seqs) in State::decode(state).unwrap_or_default().quarantined {
            let all = lost.entry(segment).or_default();
            *all = all.union(&seqs);
        }
        let left_out = lost.len().saturating_sub(LOST_SEGMENTS_MAX);
        let mut lost = BTreeMap::from_iter(lost.into_iter().skip(left_out));
        if is_unknown || left_out > 0 {
            lost.insert(UNKNOWN_LOSS, SeqSet::from_range(0..1));
        }
        let quarantined = lost.iter().map(|(segment, seqs)| (*segment, seqs)).collect();
        Kept { mine: None, table: &MemberTable::new(), heads: Vec::new(), quarantined, is_unheard: false }.encode()
    }

    /// Tells whether the saved state knows of no earlier start.
    pub fn is_new(&self) -> bool {
        State::decode(&self.state).is_ok_and(|state| state.mine.is_none())
    }

    /// Tells whether the node `id` had left the mesh on an operator's word before it was stopped.
    pub fn has_left(&self, id: NodeId) -> bool {
        self.row(id).is_some_and(|mine| mine.has_left())
    }

    /// Returns the row that the node `id` has saved for itself.
    pub fn row(&self, id: NodeId) -> Option<MemberRow> {
        State::decode(&self.state).ok()?.mine.filter(|mine| mine.node == id)
    }
}

impl State {
    /// Decodes the result of [`Kept::encode`]. Before the first start of a node, `bytes` is empty.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        codec::decode_large(VERSION, bytes)
    }

    /// Returns the part of this state that belongs to the node `id`. If a data directory was copied and given a new
    /// key, its state belongs to another member. The new node then joins as a new member, and keeps only the
    /// quarantined batches, which describe the disk.
    pub(super) fn of(self, id: NodeId) -> Self {
        if self.mine.as_ref().is_none_or(|mine| mine.node == id) {
            return self;
        }
        Self { quarantined: self.quarantined, ..Self::default() }
    }
}

/// Stands for an unknown loss among the quarantined batches. Release 0.3.0 takes it for an expired segment.
pub(super) const UNKNOWN_LOSS: SegmentId = SegmentId {
    window: Window(0),
    journal: JournalId { node: NodeId::from_bytes([0; 32]), boot: Boot::from_bytes([0; 16]) },
    part: 0,
};
const VERSION: u8 = 2;
/// Maximum segments of a loss, so that the state fits into a setting. The oldest ones become an unknown loss.
const LOST_SEGMENTS_MAX: usize = 100_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_version_two_do_not_change() {
        let node = NodeId::from_bytes([1; 32]);
        let boot = Boot::from_bytes([2; 16]);
        let segment = SegmentId { window: Window(3), journal: JournalId { node, boot }, part: 4 };
        let row = MemberRow::joining(node, 5, boot, "a".into(), 1);
        let state = State {
            mine: Some(row.clone()),
            rows: vec![row],
            heads: BTreeMap::from([(node, (Some(Timestamp::from_nanos(6)), BTreeMap::from([(segment, 7)])))]),
            quarantined: BTreeMap::from([(segment, SeqSet::from_range(1..3))]),
            is_unheard: true,
        };
        let mut table = MemberTable::new();
        table.merge(state.rows.clone());
        let kept = Kept {
            mine: state.mine.as_ref(),
            table: &table,
            heads: state.heads.iter().map(|(node, (at, counts))| (*node, (*at, pairs(counts)))).collect(),
            quarantined: state.quarantined.iter().map(|(segment, seqs)| (*segment, seqs)).collect(),
            is_unheard: state.is_unheard,
        };
        let bytes = kept.encode();
        assert_eq!(State::decode(&bytes), Ok(state));
        let hash = crate::id::BatchId::of(&bytes).to_string();
        assert_eq!((bytes.len(), &hash[..16]), (351, "a49e35eeabc04756"));
    }

    fn pairs(counts: &BTreeMap<SegmentId, u32>) -> SmallVec<(SegmentId, u32), 1> {
        counts.iter().map(|(segment, count)| (*segment, *count)).collect()
    }

    #[test]
    fn a_node_with_a_new_key_does_not_use_the_row_of_the_old_one() {
        let (old, new, boot) = (NodeId::from_bytes([1; 32]), NodeId::from_bytes([2; 32]), Boot::from_bytes([2; 16]));
        let segment = SegmentId { window: Window(3), journal: JournalId { node: old, boot }, part: 4 };
        let row = MemberRow::joining(old, 5, boot, "a".into(), 1);
        let quarantined = BTreeMap::from([(segment, SeqSet::from_range(1..3))]);
        let state = State { mine: Some(row.clone()), rows: vec![row], quarantined, ..State::default() };
        assert_eq!(state.clone().of(old), state);
        assert_eq!(state.clone().of(new), State { quarantined: state.quarantined, ..State::default() });
    }

    #[test]
    fn no_bytes_are_the_state_before_the_first_start() {
        assert_eq!(State::decode(&[]), Ok(State::default()));
        assert!(State::decode(&[9]).is_err());
    }
}
