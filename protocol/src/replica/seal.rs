//! Sealing: the origin encodes the tail of a segment into an extent and offers it to the other holders, so that the
//! expensive encoding happens once in the mesh. If the origin is away, the first live holder seals. A holder that waits
//! too long seals its own copy, so tails stay bounded.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::context::Context;
use super::interface::Output;
use super::receive::Receiving;
use super::scope::{Facts, Scope};
use super::segments::{Segment, Segments};
use crate::id::NodeId;
use crate::message::Message;
use crate::segment::{ExtentId, SegmentId};
use crate::seq_set::SeqSet;
use crate::time::Instant;

/// Which segments have a tail, and which are being sealed.
#[derive(Debug, Default)]
pub(super) struct Seals {
    /// Segments with batches outside extents.
    tails: BTreeSet<SegmentId>,
    sealing: BTreeSet<SegmentId>,
    /// Segments of the present journal that get no more batches, and may have a tail.
    full: BTreeSet<SegmentId>,
    /// Since when large tails have waited for the next extent from the node that seals for the others.
    waiting: BTreeMap<SegmentId, Instant>,
    /// After a failure, nothing is sealed before this time.
    not_before: Instant,
    /// Raw bytes stored since the tails were last checked.
    grown_bytes: u64,
}

impl Seals {
    /// Finds the tails at the start.
    pub(super) fn begin(&mut self, segments: &Segments) {
        let tails = segments.iter().filter(|(_, segment)| !segment.sealed.is_superset(&segment.held));
        self.tails = tails.map(|(id, _)| *id).collect();
    }

    /// Notes that a tail has grown. After enough bytes, the tails are checked without waiting for the next tick.
    pub(super) fn on_grown(
        &mut self,
        scope: &mut Scope<'_>,
        receiving: &Receiving,
        segment: SegmentId,
        raw_bytes: u64,
    ) {
        self.tails.insert(segment);
        self.grown_bytes += raw_bytes;
        if self.grown_bytes >= scope.context.config.seal_bytes {
            self.tick(scope, receiving);
        }
    }

    /// Notes that the journal has continued in another segment.
    pub(super) fn on_full(&mut self, segment: SegmentId) {
        self.full.insert(segment);
        self.tails.insert(segment);
    }

    /// Tells whether as many seals run as may run.
    pub(super) fn is_behind(&self) -> bool {
        self.sealing.len() >= SEALS_AT_ONCE
    }

    /// Forgets a segment that is dropped.
    pub(super) fn forget(&mut self, segment: &SegmentId) {
        self.full.remove(segment);
        self.tails.remove(segment);
        self.waiting.remove(segment);
        self.sealing.remove(segment);
    }

    /// Starts to seal the tails that are due, a few segments at a time.
    pub(super) fn tick(&mut self, scope: &mut Scope<'_>, receiving: &Receiving) {
        self.grown_bytes = 0;
        let tails: Vec<_> = self.tails.iter().copied().collect();
        for id in tails {
            if self.is_behind() || self.not_before > scope.context.now.instant {
                return;
            }
            if let Some(seal) = self.due_seal(scope.facts(), receiving, id) {
                self.sealing.insert(id);
                scope.context.output(seal);
            }
        }
    }

    fn due_seal(&mut self, facts: Facts<'_>, receiving: &Receiving, id: SegmentId) -> Option<Output> {
        let (segment, context) = (facts.segments.find(&id)?, facts.context);
        let (seal_after, seal_bytes) = (context.config.seal_after, context.config.seal_bytes);
        if segment.sealed.is_superset(&segment.held) && !self.full.contains(&id) {
            self.tails.remove(&id);
            self.waiting.remove(&id);
            return None;
        }
        let is_finished = self.full.contains(&id) && is_copied(facts, &id, segment);
        if !is_finished && context.ago(segment.stored_at) < seal_after && segment.sizes().raw_bytes < seal_bytes {
            return None;
        }
        let patience = if is_sealer(facts, &id) { 1 } else { PATIENCE_OF_OTHERS };
        let tail = segment.held.difference(&segment.sealed);
        let Some(run) = tail.ranges().next() else {
            self.tails.remove(&id);
            self.waiting.remove(&id);
            self.full.remove(&id);
            return None;
        };
        let has_paused = context.ago(segment.stored_at) >= seal_after * patience;
        let is_quiet = is_finished || (has_paused && !is_trickling(context, id, segment, &tail));
        let is_large = segment.raw_of(&tail) >= seal_bytes * u64::from(patience)
            && (patience == 1 || self.has_waited(context, id));
        let is_changing = !receiving.underway(&id).intersection(&tail).is_empty();
        if is_changing || self.sealing.contains(&id) || !segment.is_known() || !(is_quiet || is_large) {
            return None;
        }
        if segment.raw_of(&tail) / tail.len() > context.config.seal_batch_bytes_max {
            return None;
        }
        let bytes_max = (2 * seal_bytes).min(EXTENT_RAW_BYTES_MAX);
        let mut to = run.end;
        while to - run.start > 1 && segment.raw_of(&SeqSet::from_range(run.start..to)) > bytes_max {
            to = run.start + (to - run.start) / 2;
        }
        Some(Output::Seal { extent: ExtentId { segment: id, from: run.start, to }, reach: run.end })
    }

    /// Tells whether a large tail has waited long enough for an extent. During a burst, the origin seals more slowly than
    /// batches arrive. If the other holders sealed then, too, the mesh would have even less time for the burst.
    fn has_waited(&mut self, context: &Context, id: SegmentId) -> bool {
        context.ago(*self.waiting.entry(id).or_insert(context.now.instant)) >= EXTENT_WAIT
    }

    /// Notes that this node has stored an extent from a peer. The origin seals its segments in order, so this restarts
    /// the wait for all segments of the journal.
    pub(super) fn on_adopted(&mut self, segment: &SegmentId) {
        self.waiting.retain(|other, _| other.journal != segment.journal);
    }

    /// Notes that the store has sealed an extent of `bytes` bytes, and offers it if this node seals for the others.
    pub(super) fn on_sealed(&mut self, scope: &mut Scope<'_>, extent: ExtentId, bytes: u64) {
        self.sealing.remove(&extent.segment);
        if is_sealer(scope.facts(), &extent.segment) {
            offer(scope, extent, bytes);
        }
    }

    /// Notes that the store could not seal a segment.
    pub(super) fn on_failed(&mut self, context: &Context, segment: &SegmentId) {
        self.sealing.remove(segment);
        self.not_before = context.now.instant + SEAL_RETRY;
    }

    /// Tells whether this node wants an extent that a peer offers.
    pub(super) fn wants(&self, segments: &Segments, extent: &ExtentId) -> bool {
        let seqs = extent.seqs();
        let fits = |own: &Segment| own.held.is_superset(&seqs) && own.sealed.intersection(&seqs).is_empty();
        !self.sealing.contains(&extent.segment) && segments.find(&extent.segment).is_some_and(fits)
    }
}

/// Tells whether a tail is so small that it should wait for the end of its window. A host that writes a line now and then
/// would otherwise get an extent for each, which takes many times the space of the line.
fn is_trickling(context: &Context, id: SegmentId, segment: &Segment, tail: &SeqSet) -> bool {
    context.config.seal_after >= TRICKLE_SEAL_AFTER_MIN
        && context.now.timestamp < id.window.end()
        && context.ago(segment.stored_at) < TRICKLE_WAIT_MAX
        && segment.raw_of(tail) < TRICKLE_BYTES_MAX
}

/// Tells whether this node seals for the others: it is the origin, or the first live holder while the origin is away.
fn is_sealer(facts: Facts<'_>, id: &SegmentId) -> bool {
    let (me, origin) = (facts.context.id, id.origin());
    if origin == me || facts.members.is_live(origin) {
        return origin == me;
    }
    let is_up = |node: &&NodeId| **node == me || facts.members.is_live(**node);
    facts.order(id).holders().iter().find(is_up) == Some(&me)
}

/// Tells whether all holders that can take batches have those of a segment. Only then are they offered its extents.
fn is_copied(facts: Facts<'_>, id: &SegmentId, segment: &Segment) -> bool {
    let order = facts.order(id);
    let mut able = order.holders().iter().filter(|node| facts.members.is_able(**node));
    able.all(|node| segment.held_by(facts.members, *node).is_superset(&segment.held))
}

/// Offers an extent to all live holders that hold its batches.
fn offer(scope: &mut Scope<'_>, extent: ExtentId, bytes: u64) {
    let (facts, seqs) = (scope.facts(), extent.seqs());
    let Some(segment) = facts.segments.find(&extent.segment) else { return };
    let holds = |node: NodeId| {
        let members = facts.members;
        segment.is_equal_at(members, node) || segment.held_by(members, node).is_superset(&seqs)
    };
    let is_taker = |node: &NodeId| *node != facts.context.id && holds(*node) && facts.members.is_live(*node);
    let takers: Vec<_> = facts.order(&extent.segment).holders().iter().copied().filter(is_taker).collect();
    for node in takers {
        scope.context.send(node, Message::Offer { extent, bytes });
    }
}

/// Maximum raw bytes of several batches that the store must seal together. They fit into a frame even if they do not
/// compress.
const EXTENT_RAW_BYTES_MAX: u64 = 16 << 20;
/// A smaller tail is searched about as fast as an extent. A guess.
const TRICKLE_BYTES_MAX: u64 = 64 << 10;
/// Maximum wait of a small tail, even if the clock says that its window has not ended.
const TRICKLE_WAIT_MAX: Duration = Duration::from_secs(3_600);
/// An operator who sets a shorter `seal_after` wants prompt seals, so small tails do not wait.
const TRICKLE_SEAL_AFTER_MIN: Duration = Duration::from_secs(60);
/// Maximum segments that are sealed at a time.
const SEALS_AT_ONCE: usize = 2;
/// How long a holder with a large tail waits for the next extent before it seals its own copy. A guess.
const EXTENT_WAIT: Duration = Duration::from_secs(30);
/// How long to wait after a failed seal.
const SEAL_RETRY: Duration = Duration::from_secs(30);
/// A node that does not seal for the others waits this many times longer, or for this many times more bytes, before it
/// seals its own copy.
const PATIENCE_OF_OTHERS: u32 = 4;
