//! Nodes that run with a wrong mesh secret.
//!
//! Such a node accepts records, but cannot tell the others that it has started. If it had stopped cleanly, the member table
//! still excuses it. The only evidence is undecryptable gossip from its last address. Anyone could forge that, so it makes
//! answers incomplete while it lasts, and changes nothing else.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use logmesh_protocol::id::NodeId;
use logmesh_protocol::member::{MemberState, MemberTable};
use logmesh_protocol::query::{Completeness, MissingFrom, Reason};
use logmesh_runtime::announce::Seen;

/// Nodes of this mesh whose addresses send gossip that cannot be decrypted.
#[derive(Debug, Default)]
pub struct LockedOut(BTreeMap<NodeId, SocketAddr>);

impl LockedOut {
    /// Returns the nodes that last ran at `sources`, unless they are up.
    pub fn at(sources: &[SocketAddr], seen: &Seen) -> Self {
        let nodes = sources.iter().filter_map(|source| Some((*seen.last_at.get(source)?, *source)));
        Self(nodes.filter(|(node, _)| !is_up(seen, node)).collect())
    }

    /// Returns the value of [`LOCKED_OUT`], or `None` if there is no such node.
    pub fn fact(&self) -> Option<String> {
        (!self.is_empty()).then(|| self.0.iter().map(|(node, address)| format!("{node}={address} ")).collect())
    }

    /// Adds what live peers report. In a large mesh, a node that is locked out calls each member only rarely.
    pub(crate) fn add_reported(&mut self, seen: &Seen) {
        let reports = seen.facts.iter().filter_map(|(peer, facts)| facts.get(LOCKED_OUT).filter(|_| is_up(seen, peer)));
        let entries = reports.flat_map(|report| report.split_whitespace()).filter_map(|entry| entry.split_once('='));
        let nodes = entries.filter_map(|(node, address)| node.parse().ok().zip(address.parse().ok()));
        self.0.extend(nodes.filter(|(node, _): &(NodeId, SocketAddr)| !is_up(seen, node)));
    }

    /// Removes the node `own`, and those that an operator has declared lost. A host that was expelled by a change of the
    /// secret may keep calling.
    pub(crate) fn without_forgotten(mut self, own: NodeId, table: &MemberTable) -> Self {
        let counts = |node| table.row(node).is_some_and(|row| row.state != MemberState::Departed || row.is_given_up());
        self.0.retain(|node, _| *node != own && counts(*node));
        self
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the addresses from which the nodes gossip.
    pub fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.0.values().copied()
    }

    /// Names the nodes in an answer, unless it names them already.
    pub(crate) fn note_in(&self, completeness: &mut Completeness) {
        for node in self.0.keys().copied() {
            if completeness.missing.iter().all(|missing| missing.node != node) {
                let reason = Reason::Refused;
                completeness.note(MissingFrom { node, reason, included_until: None, at_least_batches: 0 });
            }
        }
    }
}

/// Gossip considers a node live for some seconds after its clean stop.
fn is_up(seen: &Seen, node: &NodeId) -> bool {
    seen.view.peers.get(node).is_some_and(|peer| peer.live && !peer.said.clean)
}

/// The gossip fact with the nodes from which a node itself has received undecryptable gossip. Reports are not passed on,
/// or they would never end.
pub const LOCKED_OUT: &str = "locked_out";
