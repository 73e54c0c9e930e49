//! Nodes in reserve: former members that stopped cleanly and stayed away.
//!
//! Such a node has relied on the copies of others. If one of these is lost before repair has restored them, its disk may
//! have the last copy. So answers are complete without it only while nothing is lost, until the members retire it.
//!
//! Neither step counts as a [loss](MemberTable::losses). Otherwise, each would make answers depend on all other stopped
//! nodes. Older releases see a node that has left.

use super::{MemberRow, MemberState, MemberTable};
use crate::id::NodeId;

impl MemberRow {
    /// Returns whether the node has departed after a clean stop, and is not [retired](MemberTable::retire) yet.
    pub fn is_in_reserve(&self) -> bool {
        self.state == MemberState::Left && self.clean.is_some_and(|mark| mark.starts_with(RESERVE))
    }

    /// Returns the row of a stopped member after its departure.
    pub(super) fn put_in_reserve(&self) -> Self {
        let mark = |losses| if planted!(RetiredAtOnce) { RETIRED } else { reserve_mark(losses) };
        Self { state: MemberState::Left, clean: self.clean.map(mark), ..self.clone() }
    }
}

impl MemberTable {
    /// Returns whether answers are incomplete without a former member: it [was given up](MemberRow::is_given_up), or it is
    /// in reserve and something was lost since its stop.
    pub fn counts_as_given_up(&self, node: NodeId) -> bool {
        self.row(node).is_some_and(|row| row.is_given_up() || (row.is_in_reserve() && !self.is_clean(node)))
    }

    /// Makes answers independent of a node in reserve. Returns whether it was in reserve.
    pub fn retire(&mut self, node: NodeId) -> bool {
        let Some(row) = self.row(node).filter(|row| row.is_in_reserve()) else { return false };
        !self.merge([MemberRow { clean: Some(RETIRED), ..row.clone() }]).is_empty()
    }
}

/// Returns the [`MemberRow::clean`] of a node in reserve: a tag, and the beginning of the losses at its stop.
pub(super) fn reserve_mark(losses: [u8; 16]) -> [u8; 16] {
    std::array::from_fn(|at| at.checked_sub(RESERVE.len()).map_or_else(|| RESERVE[at], |at| losses[at]))
}

const RESERVE: &[u8] = b"kept";
/// The value of [`MemberRow::clean`] for a retired node. It is greater than each [`reserve_mark`], so it wins a merge.
pub(super) const RETIRED: [u8; 16] = *b"retired         ";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::Boot;

    fn row(number: u8) -> MemberRow {
        MemberRow::joining(NodeId::from_bytes([number; 32]), 1, Boot::from_bytes([1; 16]), String::new(), 1)
    }

    #[test]
    fn a_loss_makes_a_node_in_reserve_count_until_it_is_forgotten() {
        let (mut table, node) = (MemberTable::new(), row(1).node);
        let losses = table.losses();
        table.merge([MemberRow { clean: Some(losses), ..row(1) }, row(2)]);
        assert!(table.give_up(node) && !table.is_member(node) && table.losses() == losses);
        assert!(table.is_clean(node) && !table.counts_as_given_up(node));
        table.depart(row(2).node);
        assert!(table.counts_as_given_up(node));
        let (mut forgotten, losses) = (table.clone(), table.losses());
        assert!(forgotten.depart(node) && !forgotten.depart(node));
        table.merge(forgotten.rows().cloned());
        assert!(!table.row(node).unwrap().is_expected() && table.losses() == losses);
    }
}
