//! Replication of new batches: this node sends each new batch to the other holders at once. The number of bytes on
//! their way to one peer is limited.
//!
//! There are no queues for the peers. Instead, this node computes what it owes a peer: the batches that it holds and
//! that the peer has not confirmed. So a slow or dead peer costs no memory and does not delay others. Only segments of
//! the present journal are pushed; repair replicates older ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::duties::Duty;
use self::sending::{Lane, Transfer};
use super::context::{Context, Timer};
use super::expiry::is_past_elsewhere;
use super::journal::Journal;
use super::peer_map::PeerMap;
use super::scope::{Facts, Scope};
use super::segments::Segment;
use crate::id::NodeId;
use crate::segment::{SegmentId, Window};
use crate::seq_set::SeqSet;

mod duties;
mod sending;

/// Which batches go to which peer.
#[derive(Debug, Default)]
pub(super) struct Push {
    /// The segments of the present journal, until they expire.
    outgoing: BTreeMap<SegmentId, Outgoing>,
    /// Those that may not be [finished](Push::is_finished). Frequent work visits only these.
    open: BTreeSet<SegmentId>,
    lanes: BTreeMap<NodeId, Lane>,
    /// Segments for which this node must decide again which peers get the batches.
    changed: BTreeSet<SegmentId>,
    /// Peers to which something may be sent.
    ready: BTreeSet<NodeId>,
    /// Increases whenever the set of nodes that can take batches may have changed.
    ability_epoch: u64,
}

/// One segment of the present journal.
#[derive(Debug, Default)]
struct Outgoing {
    duties: Vec<(NodeId, Duty)>,
    /// The placement epoch and ability epoch for which `duties` was computed. When either of them changes, `duties` is
    /// computed again. None if `duties` does not consist of exactly the other holders. In this case, it is computed
    /// again each time.
    steady: Option<(u64, u64)>,
    /// At most one transfer for each member.
    transfers: PeerMap<Transfer>,
}

impl Push {
    /// Notes that a batch of the present journal is durable here.
    pub(super) fn on_appended(&mut self, segment: SegmentId) {
        self.outgoing.entry(segment).or_default();
        self.changed.insert(segment);
        self.open.insert(segment);
    }

    /// Notes that damaged batches are whole again. Holders that were chosen meanwhile have not got them from this node.
    pub(super) fn on_restored(&mut self, segment: SegmentId) {
        self.changed.extend(self.outgoing.contains_key(&segment).then_some(segment));
    }

    /// Notes that a segment may no longer be finished.
    pub(super) fn reopen(&mut self, segment: SegmentId) {
        self.open.extend(self.outgoing.contains_key(&segment).then_some(segment));
    }

    pub(super) fn reopen_all(&mut self) {
        self.open.extend(self.outgoing.keys());
    }

    /// Reacts to a change of the nodes that can accept batches.
    pub(super) fn on_ability_changed(&mut self) {
        self.ability_epoch += 1;
        self.reopen_all();
        self.changed.extend(self.outgoing.keys().copied());
    }

    /// Reacts to a change of placement. Peers that were no holders could drop their copies at any time. Any of them may
    /// be a holder now, so they are asked again what they hold.
    pub(super) fn on_placement_changed(&mut self, context: &mut Context) {
        for Outgoing { duties, transfers, .. } in self.outgoing.values_mut() {
            let is_holder = |peer: &NodeId| duties.contains(&(*peer, Duty::Holder));
            for (_, transfer) in transfers.iter_mut().filter(|(peer, _)| !is_holder(peer)) {
                transfer.ask();
            }
        }
        context.arm(Timer::Push, Duration::ZERO);
        self.on_ability_changed();
    }

    /// Returns the next segment for which this node must decide again which peers get the batches.
    pub(super) fn next_changed(&mut self) -> Option<SegmentId> {
        self.changed.pop_first()
    }

    /// Forgets a segment that is dropped.
    pub(super) fn forget(&mut self, segment: &SegmentId) {
        self.changed.remove(segment);
        self.open.remove(segment);
        let Some(outgoing) = self.outgoing.remove(segment) else { return };
        for (peer, transfer) in outgoing.transfers.iter() {
            if let Some(lane) = self.lanes.get_mut(peer) {
                lane.forget(segment, transfer.bytes());
            }
        }
    }

    /// Finds holders that have been away for so long that they need a stand-in. Asks peers again what they hold if they
    /// have not answered. Called once a second.
    pub(super) fn tick(&mut self, scope: &mut Scope<'_>) {
        self.open = self.open().filter(|id| !self.is_finished(scope.facts(), id)).copied().collect();
        if scope.members.has_standin_change(scope.context) {
            self.on_ability_changed();
        }
        if self.open().flat_map(|id| self.outgoing[id].transfers.values()).any(Transfer::is_asking) {
            scope.context.arm(Timer::Push, Duration::ZERO);
        }
    }

    /// Tells whether a segment is quiet, all its holders have it, and no peer that can answer is expected to.
    fn is_finished(&self, facts: Facts<'_>, id: &SegmentId) -> bool {
        let Outgoing { duties, transfers, .. } = &self.outgoing[id];
        let is_busy =
            |peer, transfer: &Transfer| transfer.len() > 0 || (transfer.is_asking() && facts.members.is_live(peer));
        // A segment without another holder still lacks its second copy.
        let may_be_alone = facts.context.config.copies == 1 || !facts.members.has_others();
        (may_be_alone || facts.order(id).holders().iter().any(|node| *node != facts.context.id))
            && duties.iter().all(|(_, duty)| *duty == Duty::Holder)
            && !transfers.iter().any(|(peer, transfer)| is_busy(*peer, transfer))
            && facts.segments.find(id).is_none_or(|segment| self.is_quiet_and_copied(facts, id, segment))
    }

    fn is_quiet_and_copied(&self, facts: Facts<'_>, id: &SegmentId, segment: &Segment) -> bool {
        let mut others = facts.holders(id, segment).iter().filter(|node| **node != facts.context.id);
        facts.context.ago(segment.stored_at) >= facts.context.config.seal_after
            && others.all(|node| self.is_replicated_to(facts, id, *node))
    }
}

/// What the other parts ask.
impl Push {
    /// Returns the segments of the present journal that may lack a copy, or may still grow.
    pub(super) fn open(&self) -> impl Iterator<Item = &SegmentId> {
        self.open.iter()
    }

    /// Describes a segment that [`Push::open`] should have.
    pub(super) fn wrongly_finished(&self, facts: Facts<'_>) -> Option<String> {
        let (id, outgoing) =
            self.outgoing.iter().find(|(id, _)| !self.open.contains(id) && !self.is_finished(facts, id))?;
        Some(format!("{id:?} counts as pushed: {outgoing:?}, {:?}", facts.segments.find(id)))
    }

    /// Returns the batches of a segment that still have to reach a peer, including those on their way.
    fn owed(&self, facts: Facts<'_>, journal: &Journal, segment: &SegmentId, peer: NodeId) -> SeqSet {
        // Send nothing from an expired segment: peers with correct clocks would refuse it.
        if is_past_elsewhere(facts.context, segment.class(), segment.window) {
            return SeqSet::new();
        }
        let duties = self.outgoing.get(segment).map(|outgoing| &outgoing.duties[..]).unwrap_or_default();
        let Some((_, duty)) = duties.iter().find(|(node, _)| *node == peer) else { return SeqSet::new() };
        let Some(own) = facts.segments.find(segment) else { return SeqSet::new() };
        let due = match duty {
            Duty::Holder => own.held.clone(),
            Duty::StandIn(holder) => own.held.difference(&own.held_by(facts.members, *holder)),
            Duty::Urgent => own.held.intersection(&journal.waiting_for(segment)),
        };
        due.difference(&own.held_by(facts.members, peer))
    }

    /// Returns how many batches and bytes a peer still has to get from this node. For a holder that is away, this is
    /// everything that it lacks.
    pub(super) fn owed_in_total(&self, facts: Facts<'_>, journal: &Journal, peer: NodeId) -> (u64, u64) {
        let mut total = (0, 0);
        for (id, segment) in self.open().filter_map(|id| Some((id, facts.segments.find(id)?))) {
            let owed = match facts.holders(id, segment).contains(&peer) && peer != facts.context.id {
                true => segment.held.difference(&segment.held_by(facts.members, peer)),
                false => self.owed(facts, journal, id, peer),
            };
            total = (total.0 + owed.len(), total.1 + segment.size_of(&owed));
        }
        total
    }

    /// Returns false if a peer that can accept batches still has to get some from this node.
    pub(super) fn is_done(&self, facts: Facts<'_>, journal: &Journal) -> bool {
        self.lanes.iter().all(|(peer, lane)| {
            let is_owed = |segment| !self.owed(facts, journal, segment, *peer).is_empty();
            !facts.members.is_able(*peer) || !lane.owing().any(is_owed)
        })
    }

    /// Returns the nodes that are about to get batches of a segment.
    pub(super) fn receivers(&self, segment: &SegmentId) -> impl Iterator<Item = NodeId> {
        let duties = self.outgoing.get(segment).into_iter().flat_map(|outgoing| &outgoing.duties);
        duties.map(|(node, _)| *node)
    }

    /// Tells whether a peer has said that it holds all batches of a segment of the present journal, including those
    /// that are damaged here.
    pub(super) fn is_replicated_to(&self, facts: Facts<'_>, segment: &SegmentId, peer: NodeId) -> bool {
        let transfer = self.outgoing.get(segment).and_then(|outgoing| outgoing.transfers.get(&peer));
        let is_held = |own: &Segment| own.held_by(facts.members, peer).is_superset(&own.written());
        transfer.is_some_and(|transfer| !transfer.is_asking()) && facts.segments.find(segment).is_none_or(is_held)
    }

    /// Returns the heads of those segments of the present journal that lack a copy, or may soon lack one because they
    /// are still being written.
    pub(super) fn open_heads(&self, facts: Facts<'_>) -> BTreeMap<(Window, u32), u32> {
        if planted!(HeadsUntold) {
            return BTreeMap::new();
        }
        let mut heads = BTreeMap::new();
        for (id, segment) in self.open().filter_map(|id| Some((id, facts.segments.find(id)?))) {
            if self.is_quiet_and_copied(facts, id, segment) {
                continue;
            }
            heads.extend(Some(segment.head()).filter(|head| *head > 0).map(|head| ((id.window, id.part), head)));
        }
        heads
    }

    /// Returns how many transfers are in progress, and how many bytes are on their way to the busiest peer.
    pub(super) fn sizes(&self) -> (usize, u64) {
        let transfers = || self.outgoing.values().flat_map(|outgoing| outgoing.transfers.iter());
        for (node, lane) in &self.lanes {
            let bytes: u64 = transfers().filter(|(peer, _)| *peer == node).map(|(_, transfer)| transfer.bytes()).sum();
            assert_eq!(lane.bytes(), bytes, "bytes on their way to {node:?}");
        }
        let count = transfers().map(|(_, transfer)| transfer.len()).sum();
        (count, self.lanes.values().map(Lane::bytes).max().unwrap_or(0))
    }
}
