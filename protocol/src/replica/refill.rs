//! Estimates how much this node still lacks while repair fills it, for example after its disk was replaced.

use std::collections::BTreeMap;

use super::fetch::Fetches;
use super::members::Members;
use super::progress::Progress;
use super::repair::common::volume;
use super::scope::Facts;
use crate::id::NodeId;

/// The number of batches that each peer expects this node to have.
#[derive(Debug, Default)]
pub(super) struct Refill {
    /// The last [volume](crate::message::Message::Volume) of each peer, until this node has as much.
    volumes: BTreeMap<NodeId, u64>,
    /// Whether repair has found missing batches, and this node has not reached the volumes since.
    is_lacking: bool,
    pub(super) progress: Progress,
}

impl Refill {
    pub(super) fn on_volume(&mut self, members: &Members, from: NodeId, batches: u64) {
        if members.is_member(from) {
            self.volumes.insert(from, batches);
        }
    }

    pub(super) fn on_missing(&mut self) {
        self.is_lacking = true;
    }

    /// Forgets the volume of a peer that has the same data.
    pub(super) fn forget(&mut self, peer: NodeId) {
        self.volumes.remove(&peer);
    }

    /// Updates the estimate. There is none unless repair misses batches, because pushes in flight make volumes differ too.
    pub(super) fn tick(&mut self, facts: Facts<'_>, fetches: &Fetches) {
        let (context, mut lacking) = (facts.context, 0_u64);
        self.volumes.retain(|peer, _| facts.members.is_live(*peer));
        if self.is_lacking || fetches.has_queued() {
            self.volumes.retain(|peer, theirs| {
                let lack = theirs.saturating_sub(volume(facts, *peer));
                lacking = lacking.saturating_add(lack);
                lack > 0
            });
        }
        self.is_lacking = lacking > 0;
        // Each other holder of a batch has counted it.
        let witnesses = usize::from(context.config.copies).saturating_sub(1).min(self.volumes.len()).max(1);
        let batches = lacking.div_ceil(witnesses as u64);
        self.progress.note(context.now.instant, batches, batches);
    }
}
