//! Marks answers while a new node holds back records until it knows the rules of its mesh.

use logmesh_api::problems::HOLDS_BACK;
use logmesh_protocol::query::{Completeness, Doubt};

use super::Coordinator;

impl Coordinator {
    /// Returns the doubts about held records. Call it before a scan, because the records may be released during it.
    ///
    /// Gossip may be late, so a node that holds records also answers no survey.
    pub fn held_records(&self) -> Completeness {
        let (seen, mut completeness) = (self.seen.borrow(), Completeness::default());
        let told = seen.facts.iter().filter(|(_, facts)| facts.contains_key(HOLDS_RECORDS)).map(|(node, _)| *node);
        let live = told.filter(|node| seen.view.peers.get(node).is_some_and(|peer| peer.live));
        for node in live.chain(self.holds_records.borrow().then_some(self.node)) {
            completeness
                .note_doubt(Doubt::Member, format!("the new node {} {HOLDS_BACK}; {ADVICE}", seen.called(node)));
        }
        completeness
    }
}

/// The gossip fact of a node that has held records.
pub const HOLDS_RECORDS: &str = "holds_records";
const ADVICE: &str = "if this lasts, start its seeds, or remove those that do not exist from node.seeds. After `logmesh join`, restart \
    it. A forwarder must reach a member instead";
