//! The brief form of a survey, for nodes that have the same member table as the coordinator.
//!
//! A plain survey lists all live nodes, and its answer contains the whole member table. With a request to every node, this
//! work would grow with the square of the mesh.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::plan::SurveyAnswer;
use crate::id::NodeId;
use crate::member::MemberTable;
use crate::replica::Replica;
use crate::time::TimeRange;

/// A survey that refers to the coordinator's member table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BriefSurvey {
    range: TimeRange,
    /// The digest of the member table.
    members: [u8; 16],
    /// The members that do not scan their own segments, and the other nodes that do. Usually, there are none.
    unusual: BTreeSet<NodeId>,
}

impl BriefSurvey {
    /// Returns the survey of `range`. The nodes in `except` scan their own segments.
    pub fn new(table: &MemberTable, range: TimeRange, except: &[NodeId]) -> Self {
        Self { range, members: table.digest(), unusual: toggled(table, &except.iter().copied().collect()) }
    }

    /// Returns the same answer as a plain survey. The coordinator needs no member rows with it, because it has them all.
    /// Returns none if the node has another member table. The coordinator must then send the plain survey.
    pub fn answer(&self, replica: &Replica) -> Option<SurveyAnswer> {
        Some(replica.survey_without(&self.range, self.except(replica.members_table())?))
    }

    /// Returns a test for the nodes that scan their own segments. Listing them would make each node visit all members.
    fn except(&self, table: &MemberTable) -> Option<impl Fn(NodeId) -> bool> {
        (table.digest() == self.members).then_some(|node| table.is_member(node) != self.unusual.contains(&node))
    }
}

/// Returns the nodes that are either members or in `nodes`, but not both.
fn toggled(table: &MemberTable, nodes: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let members: BTreeSet<NodeId> = table.members().map(|row| row.node).collect();
    if nodes.is_empty() { members } else { &members ^ nodes }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;
    use crate::id::Boot;
    use crate::member::MemberRow;
    use crate::time::Timestamp;

    const RANGE: TimeRange = TimeRange { start: Timestamp::MIN, end: Timestamp::MAX };

    fn nodes(numbers: impl IntoIterator<Item = u8>) -> Vec<NodeId> {
        numbers.into_iter().map(|number| NodeId::from_bytes([number; 32])).collect()
    }

    fn table(count: u8) -> MemberTable {
        let row = |node| MemberRow::joining(node, 1, Boot::from_bytes([0; 16]), String::new(), 1);
        let mut table = MemberTable::new();
        table.merge(nodes(1..=count).into_iter().map(row));
        table
    }

    #[test]
    fn only_a_node_with_the_same_table_restores_the_list_of_nodes() {
        for except in [nodes([]), nodes([1, 2, 3]), nodes([2]), nodes([1, 3, 9])] {
            let survey = BriefSurvey::new(&table(3), RANGE, &except);
            let restored = nodes(0..=10).into_iter().filter(|node| survey.except(&table(3)).unwrap()(*node));
            assert_eq!(Vec::from_iter(restored), except);
            assert!(survey.except(&table(4)).is_none());
        }
    }

    #[test]
    fn the_size_does_not_grow_with_the_mesh() {
        let bytes = |count| codec::encode(6, &BriefSurvey::new(&table(count), RANGE, &nodes(1..=count))).len();
        assert_eq!(bytes(200), bytes(3));
    }
}
