//! Remembers which batches each peer is known to have.
//!
//! This evidence answers three questions:
//!
//! - May a client be answered? [`Segment::copies`] counts the nodes that have reported a batch as durable.
//! - May this node drop its copy? [`Segment::confirmed_at`] tells when a holder last answered that it has all batches that
//!   this node has. A repair round does not count: the holder would not learn that it must stop relying on this node.
//! - May this node stop? [`Segment::handed_over_to`] tells which peers have confirmed the same since the stop began.
//!
//! Evidence is valid only until the peer restarts, because the peer may have lost its disk in the meantime. It also ends when
//! the member table shows such a loss. A message of the peer's last run can arrive after the news of its restart. So a comparison
//! counts only if its salt shows that it began in the [present runs](is_of_present_runs) of both nodes.

use super::context::Context;
use super::members::Members;
use super::peer_map::PeerMap;
use super::segments::Segment;
use crate::id::{Boot, NodeId};
use crate::merkle::Digest;
use crate::message::Salt;
use crate::seq_set::SeqSet;
use crate::time::Instant;

/// Which batches of one segment each peer is known to have.
#[derive(Debug, Default)]
pub(super) struct Evidence(PeerMap<Record>);

/// Which batches of one segment one peer is known to have.
#[derive(Debug, Default)]
struct Record {
    /// Identifies the run of the peer in which it gave this evidence. After a restart, the evidence is invalid.
    boot: Option<Boot>,
    /// Batches that the peer has reported as durable. Peers report them only to the origin of the segment.
    held: SeqSet,
    /// The Merkle root of the segment when both nodes last held the same batches.
    equal: Option<Digest>,
    /// The Merkle root that the peer has confirmed as a holder when this node asked to drop its copy, and the time.
    confirmed: Option<(Digest, Instant)>,
    /// The Merkle root that the peer has confirmed since this node began to stop, and the lost disks and members that this
    /// node knew then. The news of a lost disk can arrive before the news that its node has restarted. A peer that is itself
    /// stopping does not confirm anything.
    handed_over: Option<(Digest, [u8; 16])>,
    /// When this node last asked the peer to confirm that it has all of this node's batches; none if it has answered.
    asked: Option<Instant>,
}

impl Segment {
    /// Returns how many nodes are known to hold a batch, including this one.
    pub(super) fn copies(&self, members: &Members, seq: u32) -> usize {
        1 + self.holding(members, seq).count()
    }

    /// Returns the peers that have reported a batch as durable.
    pub(super) fn holding(&self, members: &Members, seq: u32) -> impl Iterator<Item = NodeId> {
        let valid = self.evidence.0.iter().filter(|(peer, record)| record.boot == members.boot(**peer));
        valid.filter(move |(_, record)| record.held.contains(seq)).map(|(peer, _)| *peer)
    }

    /// Returns the batches that a peer has reported as durable.
    pub(super) fn held_by(&self, members: &Members, peer: NodeId) -> SeqSet {
        self.record(members, peer).map(|record| record.held.clone()).unwrap_or_default()
    }

    /// Returns when a holder last confirmed that this node may drop the batches of the segment that it has now.
    pub(super) fn confirmed_at(&self, members: &Members, peer: NodeId) -> Option<Instant> {
        let (root, at) = self.record(members, peer)?.confirmed?;
        self.has_root(root).then_some(at)
    }

    /// Tells whether a peer has shown that it has all batches of the segment that this node has now.
    pub(super) fn is_equal_at(&self, members: &Members, peer: NodeId) -> bool {
        self.record(members, peer).and_then(|record| record.equal).is_some_and(|root| self.has_root(root))
    }

    fn has_root(&self, root: Digest) -> bool {
        Some(root) == self.root() || planted!(RootCachedTooLong)
    }

    /// Returns the live members that have confirmed, since this node began to stop, that they have all batches of the
    /// segment that this node has now.
    pub(super) fn handed_over_to(&self, members: &Members) -> Vec<NodeId> {
        let Some(root) = self.root() else { return Vec::new() };
        let confirmed = Some((root, members.losses()));
        let is_shown = |peer: NodeId| self.record(members, peer).is_some_and(|record| record.handed_over == confirmed);
        let live = self.evidence.0.keys().filter(|peer| members.is_live(**peer) && members.is_member(**peer));
        live.copied().filter(|peer| is_shown(*peer)).collect()
    }

    fn record(&self, members: &Members, peer: NodeId) -> Option<&Record> {
        self.evidence.0.get(&peer).filter(|record| record.boot == members.boot(peer))
    }

    /// Returns the evidence that a peer has given since its last start. Discards older evidence.
    fn record_mut(&mut self, members: &Members, peer: NodeId) -> &mut Record {
        let boot = members.boot(peer);
        let record = self.evidence.0.or_default(peer);
        if record.boot != boot {
            *record = Record { boot, asked: record.asked, ..Record::default() };
        }
        record
    }

    /// Notes which batches a peer has reported as durable. `is_all` tells whether the peer has no other batches.
    pub(super) fn note_held(&mut self, members: &Members, peer: NodeId, held: &SeqSet, is_all: bool) {
        let held = held.intersection(&self.held);
        let record = self.record_mut(members, peer);
        record.held = if is_all { held } else { record.held.union(&held) };
    }

    /// Notes that a peer has the same batches as this node. `root` is their Merkle root.
    pub(super) fn note_equal(&mut self, members: &Members, peer: NodeId, root: Digest) {
        let record = self.record_mut(members, peer);
        (record.equal, record.asked) = (Some(root), None);
    }

    /// Notes that a holder has confirmed `root` after this node had asked to drop its copy.
    pub(super) fn note_confirmed(&mut self, members: &Members, peer: NodeId, root: Digest, now: Instant) {
        self.record_mut(members, peer).confirmed = Some((root, now));
    }

    /// Forgets the confirmations of all peers but `holders`. The others may drop their copies before they are holders again.
    pub(super) fn keep_confirmations_of(&mut self, holders: &[NodeId]) {
        let others = self.evidence.0.iter_mut().filter(|(peer, _)| !holders.contains(peer));
        others.for_each(|(_, record)| record.confirmed = None);
    }

    /// Notes that a peer has confirmed `root` after this node had begun to stop.
    pub(super) fn note_handed_over(&mut self, members: &Members, peer: NodeId, root: Digest) {
        self.record_mut(members, peer).handed_over = Some((root, members.losses()));
    }

    /// Notes that a peer may lack some of this node's batches.
    pub(super) fn note_unequal(&mut self, peer: NodeId) {
        if let Some(record) = self.evidence.0.get_mut(&peer) {
            (record.equal, record.confirmed) = (None, None);
        }
    }

    /// Notes that a peer has said that it lacks some of this node's batches. It must also confirm a handover again.
    pub(super) fn note_lacking(&mut self, peer: NodeId) {
        if let Some(record) = self.evidence.0.get_mut(&peer) {
            (record.equal, record.confirmed, record.handed_over) = (None, None, None);
        }
    }

    /// Forgets all that a peer has shown, because it has lost its disk.
    pub(super) fn forget_evidence(&mut self, peer: NodeId) {
        self.evidence.0.remove(&peer);
    }

    /// Returns when this node last asked a peer to confirm that it has all batches; none if it has answered.
    pub(super) fn asked(&self, peer: NodeId) -> Option<Instant> {
        self.evidence.0.get(&peer)?.asked
    }

    pub(super) fn note_asked(&mut self, peer: NodeId, now: Instant) {
        self.evidence.0.or_default(peer).asked = Some(now);
    }
}

/// Returns the salt for a comparison with `peer`. One half is random, and the other depends on the starts of both nodes.
pub(super) fn salt_for(context: &mut Context, members: &Members, peer: NodeId) -> Salt {
    let mut salt = context.salt();
    salt[4..].copy_from_slice(&sum_of_starts(context, members, peer));
    salt
}

/// Tells whether one of the two nodes chose `salt` when it knew their present starts. No earlier run can have sent it then.
pub(super) fn is_of_present_runs(context: &Context, members: &Members, peer: NodeId, salt: Salt) -> bool {
    salt.ends_with(&sum_of_starts(context, members, peer))
}

fn sum_of_starts(context: &Context, members: &Members, peer: NodeId) -> [u8; 4] {
    let starts = [Some(context.boot), members.boot(peer)];
    let words = starts.iter().flatten().flat_map(|boot| boot.as_bytes().as_chunks().0);
    words.map(|word| u32::from_le_bytes(*word)).fold(0, u32::wrapping_add).to_le_bytes()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::config::Config;
    use crate::member::MemberRow;
    use crate::replica::interface::{Announcement, Peer};
    use crate::replica::members::Absences;
    use crate::replica::state::State;

    fn boot(number: u8) -> Boot {
        Boot::from_bytes([number; 16])
    }

    #[test]
    fn evidence_does_not_survive_a_restart_of_the_peer() {
        let (me, peer) = (NodeId::from_bytes([1; 32]), NodeId::from_bytes([2; 32]));
        let mut context = Context::new(me, boot(1), Config::default(), 1);
        let rows = vec![MemberRow::joining(peer, 1, boot(1), String::new(), 1)];
        let mut members = Members::recovered(&context, &mut State { rows, ..State::default() }, Absences::default());
        let mut hear = |members: &mut Members, number| {
            let said = Arc::new(Announcement::default());
            members.hear(&mut context, peer, Peer { live: true, boot: boot(number), said });
        };
        hear(&mut members, 1);
        let mut segment = Segment::default();
        segment.held = SeqSet::from_range(0..2);
        // Returns the number of copies of the first batch, and whether the peer has shown the root `[7; 32]`.
        let answers = |segment: &Segment, members: &Members| {
            let root = Some(Digest::from_bytes([7; 32]));
            let record = segment.record(members, peer);
            (segment.copies(members, 0), record.is_some_and(|record| record.equal == root))
        };
        segment.note_held(&members, peer, &SeqSet::from_range(0..9), false);
        segment.note_equal(&members, peer, Digest::from_bytes([7; 32]));
        assert_eq!(answers(&segment, &members), (2, true));
        assert_eq!(segment.held_by(&members, peer), segment.held, "only batches that are held here count");
        hear(&mut members, 2);
        assert_eq!(answers(&segment, &members), (1, false));
        segment.note_held(&members, peer, &SeqSet::from_range(1..2), false);
        assert_eq!(segment.held_by(&members, peer), SeqSet::from_range(1..2), "the old record is replaced");
    }
}
