//! Answers the questions of backups and restores. Reading changes nothing.
//!
//! A restore stores batches under their old ids, as if their origin had sent them. Repair, expiry and erasure then treat
//! them like all others.

use super::Replica;
use crate::id::NodeId;
use crate::segment::SegmentId;
use crate::seq_set::SeqSet;

impl Replica {
    /// Tells whether this node knows all deletions. It does not after it has lost them, until others have sent theirs.
    pub fn knows_deletions(&self) -> bool {
        self.deletions.are_known()
    }

    /// Returns the nodes that must get a restored segment: its holders, and its origin if queries read it only there.
    pub fn restore_targets(&self, id: &SegmentId) -> Vec<NodeId> {
        let mut targets = self.facts().order(id).holders().to_vec();
        let vouches = self.members.table().row(id.origin()).is_some_and(|row| row.vouches_for(id.journal.boot));
        if vouches && !targets.contains(&id.origin()) {
            targets.push(id.origin());
        }
        targets
    }

    /// Tells whether this node would keep batches of a segment that it stores now.
    pub fn would_keep(&self, id: &SegmentId) -> bool {
        self.stop.is_none() && !self.facts().is_gone(id)
    }

    /// Returns the batches of a segment that this node holds.
    pub fn batches_of(&self, id: &SegmentId) -> SeqSet {
        self.segments.held(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::id::{BatchId, Boot, JournalId};
    use crate::ledger::LedgerEntry;
    use crate::replica::{Input, Output, Recovered, StoredBatch};
    use crate::segment::{ExtentId, Window};
    use crate::time::{Instant, Now};

    /// Returns whether a node begins a seal after it has stored a full extent's batches in the way that `input` says.
    fn seals(input: fn(ExtentId, Vec<StoredBatch>) -> Input) -> bool {
        let (window, boot, config) = (Window(500_000), Boot::from_bytes([1; 16]), Config::default());
        let now = Now { instant: Instant::default(), timestamp: window.start() };
        let segment = SegmentId { window, journal: JournalId { node: NodeId::from_bytes([2; 32]), boot }, part: 0 };
        let entry = LedgerEntry { id: BatchId::of(b""), size_bytes: 1, raw_bytes: 8 * config.seal_bytes as u32 };
        let mut replica = Replica::new(NodeId::from_bytes([1; 32]), boot, config, Recovered::default(), 1);
        replica.handle_timeout(now);
        while let Some(output) = replica.poll_output() {
            if let Output::Persist { what, .. } = output {
                replica.handle_input(now, Input::Persisted { what, outcome: Ok(()) });
            }
        }
        let batch = StoredBatch { segment, seq: 0, entry, from: Some(segment.origin()) };
        replica.handle_input(now, input(ExtentId { segment, from: 0, to: 1 }, vec![batch]));
        assert_eq!(replica.batches_of(&segment).len(), 1);
        std::iter::from_fn(|| replica.poll_output()).any(|output| matches!(output, Output::Seal { .. }))
    }

    #[test]
    fn a_restored_extent_is_not_sealed_again() {
        assert!(seals(|_, batches| Input::Stored(batches)));
        assert!(!seals(|extent, all| Input::Adopted { from: extent.segment.origin(), extent, batches: Some(all) }));
    }
}
