//! Batches that this node has requested from peers. No batch is requested from two peers at the same time, so that none
//! arrives twice.
//!
//! The receiver sets the pace of a large repair. It requests whole segments, so that their extents arrive as they are, and
//! only as many as its store keeps up with.

use std::collections::BTreeMap;
use std::time::Duration;

use super::context::Context;
use super::receive::Receiving;
use super::scope::Facts;
use crate::id::NodeId;
use crate::merkle::LEAVES_MAX;
use crate::message::{Message, SEGMENTS_MAX, by_journal};
use crate::segment::SegmentId;
use crate::seq_set::SeqSet;
use crate::time::Instant;

/// Requested batches that have not arrived yet.
#[derive(Debug, Default)]
pub(super) struct Fetches {
    wanted: BTreeMap<SegmentId, BTreeMap<NodeId, SeqSet>>,
    /// When each peer last sent batches or, if none have arrived yet, when it was first asked.
    peers: BTreeMap<NodeId, Instant>,
    /// Number of requested batches, at most [`FETCH_BATCHES_MAX`].
    batches: u64,
    /// Batches that the next messages will request.
    to_ask: BTreeMap<NodeId, Vec<(SegmentId, SeqSet)>>,
    /// Batches that wait until they are requested, with a peer that has them.
    queued: BTreeMap<SegmentId, (NodeId, SeqSet)>,
    queued_batches: u64,
    /// The mean size of the requested batches that arrived last.
    batch_bytes: Option<u64>,
    /// A crowded node requests no queued batches before this time.
    not_before: Instant,
}

impl Fetches {
    /// Like [`Fetches::fetch`], but the request waits for its turn.
    pub(super) fn queue(&mut self, context: &Context, from: NodeId, segment: SegmentId, lack: &SeqSet) -> bool {
        let (lack, has_room) =
            (self.unrequested(&segment, lack), self.queued_batches < context.config.pages.queued_batches);
        if lack.is_empty() || !has_room || self.queued.contains_key(&segment) {
            return false;
        }
        self.queued_batches += lack.len();
        self.queued.insert(segment, (from, lack));
        true
    }

    /// Requests queued batches, the newest first, while little is on its way to the store.
    pub(super) fn fetch_queued(&mut self, facts: Facts<'_>, receiving: &Receiving) {
        while self.has_queued() && self.has_room(facts.context, receiving) {
            let Some((id, (from, lack))) = self.queued.pop_last() else { return };
            self.queued_batches -= lack.len();
            if !facts.is_gone(&id) && facts.is_holder(&id, facts.context.id) {
                let lack = lack.difference(&facts.segments.held(&id)).difference(&receiving.underway(&id));
                self.fetch(facts.context, from, id, &lack);
            }
        }
    }

    fn has_room(&self, context: &Context, receiving: &Receiving) -> bool {
        let (extents, bytes) = receiving.pending();
        let expected = self.batches * self.batch_bytes.unwrap_or(BATCH_BYTES_GUESS);
        self.not_before <= context.now.instant
            && self.wanted.len() + extents < context.config.pages.segments
            && expected + bytes < UNDERWAY_BYTES
            && self.batches + u64::from(LEAVES_MAX) <= FETCH_BATCHES_MAX
    }

    fn unrequested(&self, segment: &SegmentId, lack: &SeqSet) -> SeqSet {
        let wanted = self.wanted.get(segment).into_iter().flat_map(BTreeMap::values);
        wanted.fold(lack.clone(), |lack, wanted| lack.difference(wanted))
    }

    /// Requests batches from a peer, except those that are already requested. Returns whether it has requested any.
    pub(super) fn fetch(&mut self, context: &Context, from: NodeId, segment: SegmentId, lack: &SeqSet) -> bool {
        let lack = self.unrequested(&segment, lack);
        let free = FETCH_BATCHES_MAX.saturating_sub(self.batches);
        let seqs = if lack.len() > free { lack.iter().take(free as usize).collect() } else { lack };
        if seqs.is_empty() {
            return false;
        }
        self.batches += seqs.len();
        self.peers.entry(from).or_insert(context.now.instant);
        let wanted = self.wanted.entry(segment).or_default().entry(from).or_default();
        *wanted = wanted.union(&seqs);
        self.to_ask.entry(from).or_default().push((segment, seqs));
        true
    }

    /// Sends the collected requests, with as many segments in each message as possible.
    pub(super) fn ask(&mut self, context: &mut Context) {
        while let Some((from, mut wants)) = self.to_ask.pop_first() {
            wants.sort_by_key(|(segment, _)| by_journal(segment));
            for segments in wants.chunks(SEGMENTS_MAX) {
                context.send(from, Message::Want { segments: segments.to_vec() });
            }
        }
    }

    /// Notes that a peer has sent some batches. Returns how many of them were requested from it.
    pub(super) fn on_arrived(
        &mut self,
        context: &Context,
        from: NodeId,
        (segment, seqs): (&SegmentId, &SeqSet),
        bytes: u64,
    ) -> u64 {
        if let Some(at) = self.peers.get_mut(&from) {
            *at = context.now.instant;
        }
        let (requested, now) = (self.take(from, segment, seqs), context.now.instant);
        if requested > 0 {
            self.batch_bytes = Some(bytes / seqs.len());
            let pause = context.crowded_rate().map(|rate| Duration::from_micros(bytes * 1_000_000 / rate));
            self.not_before = pause.map_or(now, |pause| self.not_before.max(now) + pause);
        }
        requested
    }

    /// Stops waiting for batches from a peer. Returns how many of them were requested from it.
    pub(super) fn take(&mut self, from: NodeId, segment: &SegmentId, seqs: &SeqSet) -> u64 {
        let Some(peers) = self.wanted.get_mut(segment) else { return 0 };
        let Some(wanted) = peers.get_mut(&from) else { return 0 };
        let before = wanted.len();
        *wanted = wanted.difference(seqs);
        let taken = before - wanted.len();
        if wanted.is_empty() {
            peers.remove(&from);
        }
        if peers.is_empty() {
            self.wanted.remove(segment);
        }
        self.batches -= taken;
        if !self.wanted.values().any(|peers| peers.contains_key(&from)) {
            self.peers.remove(&from);
        }
        taken
    }

    /// Stops waiting for all batches from a peer.
    pub(super) fn give_up(&mut self, peer: NodeId) {
        self.peers.remove(&peer);
        let mut given_up = 0;
        self.wanted.retain(|_, peers| {
            given_up += peers.remove(&peer).map_or(0, |seqs| seqs.len());
            !peers.is_empty()
        });
        self.batches -= given_up;
        let queued = self.queued.extract_if(.., |_, (from, _)| *from == peer);
        self.queued_batches -= queued.map(|(_, (_, seqs))| seqs.len()).sum::<u64>();
    }

    /// Forgets the queued batches, because the store cannot take them.
    pub(super) fn clear_queue(&mut self) {
        (self.queued, self.queued_batches) = Default::default();
    }

    /// Stops waiting for peers that have sent nothing for a while.
    pub(super) fn tick(&mut self, context: &Context) {
        let silent = self.peers.iter().filter(|(_, at)| context.ago(**at) >= FETCH_PATIENCE);
        let silent: Vec<_> = silent.map(|(node, _)| *node).collect();
        silent.into_iter().for_each(|node| self.give_up(node));
    }

    /// Tells whether this node is still waiting for batches from a peer.
    pub(super) fn is_waiting(&self, peer: NodeId) -> bool {
        self.peers.contains_key(&peer)
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.queued.is_empty()
    }

    /// Returns the number of requested and queued batches, and the maximum.
    pub(super) fn size(&self, context: &Context) -> (u64, u64) {
        let most = FETCH_BATCHES_MAX + context.config.pages.queued_batches + u64::from(LEAVES_MAX);
        (self.batches + self.queued_batches, most)
    }
}

/// A further segment is requested while less than this is on its way to the store. Together, they usually fit into what
/// [`Receiving`] accepts.
const UNDERWAY_BYTES: u64 = 16 << 20;
/// The assumed size of a batch before the first has arrived.
const BATCH_BYTES_GUESS: u64 = 4 << 10;
/// If a peer sends nothing for this time, the batches can be requested from another peer.
const FETCH_PATIENCE: Duration = Duration::from_secs(10);
/// Maximum number of batches that are requested at the same time. Later repair rounds request the others.
const FETCH_BATCHES_MAX: u64 = 2 * LEAVES_MAX as u64;
