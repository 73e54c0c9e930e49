//! Finds members by the names and ids that operators use.

use std::collections::{BTreeMap, BTreeSet};

use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::Replica;
use logmesh_runtime::announce::Seen;
use thiserror::Error;

/// The members of the mesh, for a search by name or id.
pub(crate) struct Members {
    /// The names of all members, and of nodes that were given up. A name is empty if it is unknown.
    names: BTreeMap<NodeId, String>,
    running: BTreeSet<NodeId>,
    departed: BTreeMap<NodeId, String>,
}

impl Members {
    /// Returns the members that `replica` knows, with the names that their nodes have announced.
    pub(crate) fn of(replica: &Replica, seen: &Seen) -> Self {
        let (members, departed): (Vec<_>, Vec<_>) = replica.members_table().rows().partition(|row| row.is_expected());
        let name_of = |node: &NodeId| seen.name(*node).cloned().unwrap_or_default();
        let live = seen.view.peers.iter().filter(|(_, peer)| peer.live).map(|(node, _)| *node);
        Self {
            running: live.chain([replica.id()]).collect(),
            names: members.into_iter().map(|member| (member.node, name_of(&member.node))).collect(),
            departed: departed.into_iter().map(|member| (member.node, name_of(&member.node))).collect(),
        }
    }

    /// Returns the member with this name, short id or id. If several match, exactly one of them must be away.
    pub(crate) fn find(&self, wanted: &str) -> Result<NodeId, NotFound> {
        let has_id = |node: &NodeId| node.short() == wanted || node.to_string() == wanted;
        let is_called = |(node, name): &(&NodeId, &String)| *name == wanted || has_id(node);
        let mut found: Vec<_> = self.names.iter().filter(is_called).collect();
        if found.iter().any(|(node, _)| !self.running.contains(node)) {
            found.retain(|(node, _)| !self.running.contains(node));
        }
        match found[..] {
            [(node, _)] => Ok(*node),
            [] if self.departed.iter().any(|row| is_called(&row)) => {
                Err(NotFound::Departed { wanted: wanted.to_owned() })
            }
            [] => Err(NotFound::Unknown { wanted: wanted.to_owned(), members: list(self.names.iter()) }),
            _ => Err(NotFound::Ambiguous { wanted: wanted.to_owned(), members: list(found.into_iter()) }),
        }
    }
}

/// Why a member was not found.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum NotFound {
    /// No member has this name or id.
    #[error("no member has the name or id {wanted:?}; the members are {members}")]
    Unknown {
        /// The name or id.
        wanted: String,
        /// The members.
        members: String,
    },
    /// The node is no longer a member.
    #[error("{wanted} is no longer a member; there is nothing left to do")]
    Departed {
        /// The name or id.
        wanted: String,
    },
    /// Several members have this name.
    #[error("several members have the name {wanted:?}: {members}; use the id in brackets")]
    Ambiguous {
        /// The name.
        wanted: String,
        /// The members with this name.
        members: String,
    },
}

fn list<'a>(nodes: impl Iterator<Item = (&'a NodeId, &'a String)>) -> String {
    let named = |(node, name): (&NodeId, &String)| match name.as_str() {
        "" => node.short(),
        name => format!("{name} ({})", node.short()),
    };
    nodes.take(LISTED_MAX).map(named).collect::<Vec<_>>().join(", ")
}

/// Maximum number of members that a message lists.
const LISTED_MAX: usize = 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_found_by_name_or_id_and_doubts_are_explained() {
        let node = |byte| NodeId::from_bytes([byte; 32]);
        let names = [(1, "a"), (2, "b"), (3, "b"), (4, "")].map(|(id, name)| (node(id), name.into())).into();
        let mut members = Members { names, running: BTreeSet::new(), departed: [(node(5), "e".into())].into() };
        for wanted in ["a", &node(1).short(), &node(1).to_string()] {
            assert_eq!(members.find(wanted), Ok(node(1)));
        }
        let ambiguous = members.find("b").unwrap_err().to_string();
        assert!(ambiguous.contains(&node(2).short()) && ambiguous.contains(&node(3).short()), "{ambiguous}");
        let unknown = members.find("c").unwrap_err().to_string();
        assert!(unknown.contains(&format!("a ({})", node(1).short())), "{unknown}");
        assert!(matches!(members.find(&node(5).short()), Err(NotFound::Departed { .. })));
        assert!(matches!(members.find("e"), Err(NotFound::Departed { .. })));
        members.running.insert(node(2));
        assert_eq!(members.find("b"), Ok(node(3)));
    }
}
