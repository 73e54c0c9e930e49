//! Remembers what this node's store has lost, until repair has restored it or an operator accepts the loss.
//!
//! **A listed loss.** The node knows the batches. They are quarantined, and only answers that lack them are incomplete.
//!
//! **An unknown loss,** as of the whole store. The node may have acknowledged records that no other node has heard of, so repair
//! cannot end it. The node says so in each survey, and all answers are incomplete. It neither stops cleanly nor leaves, so that
//! answers keep needing it. A store loses nothing if its last run has ended with a clean stop: other nodes have confirmed all of it.

use std::collections::BTreeMap;

use super::Replica;
use crate::segment::SegmentId;
use crate::seq_set::SeqSet;

impl Replica {
    /// Returns the batches that damage has taken from this node, and that it has not got again.
    pub fn lost(&self) -> BTreeMap<SegmentId, SeqSet> {
        let lost = self.segments.quarantined().map(|(id, seqs)| (id, seqs.difference(&self.segments.held(&id))));
        lost.filter(|(_, seqs)| !seqs.is_empty()).collect()
    }

    /// Tells whether this node has lost records, and cannot tell which.
    pub fn has_unknown_loss(&self) -> bool {
        self.persistence.has_unknown_loss && !planted!(LostStoreUntold)
    }

    pub(super) fn accept_loss(&mut self) {
        for (id, seqs) in self.lost() {
            let segment = self.segments.find_mut(&id).expect("it has lost batches");
            segment.quarantined = segment.quarantined.difference(&seqs);
            segment.given_up_end = segment.given_up_end.max(seqs.end());
        }
        self.persistence.has_unknown_loss = false;
        self.persist_state();
    }
}
