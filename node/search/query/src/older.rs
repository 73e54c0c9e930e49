//! Says when a node of an older release has run a query with words or `fields`. It accepts these, but finds fewer lines.

use logmesh_protocol::id::NodeId;
use logmesh_protocol::query::{Completeness, Doubt};
use logmesh_protocol::reading::Reading;
use logmesh_runtime::announce::{Seen, WORDS};

use super::wire::Work;

/// Returns the nodes that read words and fields in an older way, or not at all.
fn older_readers(seen: &Seen) -> impl Iterator<Item = NodeId> {
    let is_present = |number: &String| number.parse().is_ok_and(|number: u8| number >= Reading::PRESENT as u8);
    seen.facts.iter().filter(move |(_, facts)| !facts.get(WORDS).is_some_and(is_present)).map(|(node, _)| *node)
}

/// Returns the live nodes that read words and fields in an older way, or not at all.
pub fn live_older_readers(seen: &Seen) -> Vec<NodeId> {
    older_readers(seen).filter(|older| seen.view.peers.iter().any(|(node, peer)| node == older && peer.live)).collect()
}

/// Returns whether a live node speaks only versions of messages before `version`.
pub(super) fn has_node_before(seen: &Seen, version: u8) -> bool {
    seen.view.peers.iter().any(|(node, peer)| peer.live && seen.version_with(*node).is_some_and(|own| own < version))
}

/// Marks the answer to `work` as incomplete, if it has words or `fields` and such a node `has_read` for it.
pub(super) fn note_older_readers(seen: &Seen, work: &Work, has_read: impl Fn(NodeId) -> bool, said: &mut Completeness) {
    if older_readers(seen).any(has_read) && work.has_additions() {
        said.note_doubt(Doubt::Unsearched, OLDER_READERS);
    }
}

const OLDER_READERS: &str = "a node of an older release has searched some of the lines, and may have missed escaped words \
                             and some fields; upgrade all nodes";
