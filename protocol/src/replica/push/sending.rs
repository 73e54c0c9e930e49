//! Sends batches to each peer, keeps track of what is on its way, and sends again what did not arrive.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use super::{Outgoing, Push};
use crate::id::NodeId;
use crate::message::{Message, SEGMENTS_MAX};
use crate::replica::context::{Context, Timer};
use crate::replica::interface::{Output, Purpose};
use crate::replica::journal::Journal;
use crate::replica::members::Members;
use crate::replica::scope::Scope;
use crate::segment::{ExtentId, SegmentId};
use crate::seq_set::SeqSet;
use crate::time::Instant;

/// The transfer of one segment to one peer.
#[derive(Debug, Default)]
pub(super) struct Transfer {
    /// Batches that were sent and that the peer has not confirmed. Their total size is at most about
    /// `push_window_bytes`.
    flights: Vec<Flight>,
    /// What the shell is reading and sending now.
    sending: Option<Flight>,
    /// When the peer was last asked what it holds; none if no answer is pending. Nothing is sent before the peer
    /// answers.
    asked: Option<Instant>,
}

#[derive(Clone, Debug)]
struct Flight {
    seqs: SeqSet,
    bytes: u64,
    at: Instant,
}

/// All transfers to one peer.
#[derive(Debug, Default)]
pub(super) struct Lane {
    /// Segments of which the peer may be owed something.
    owing: BTreeSet<SegmentId>,
    /// The segment that was served last.
    last: Option<SegmentId>,
    /// Bytes on their way.
    bytes: u64,
    /// After a failed send, nothing is sent before this time.
    not_before: Option<Instant>,
}

impl Transfer {
    pub(super) fn is_asking(&self) -> bool {
        self.asked.is_some()
    }

    /// Notes that it is uncertain what the peer holds, so that the peer is asked before anything is sent.
    pub(super) fn ask(&mut self) {
        self.asked = Some(Instant::default());
    }

    pub(super) fn len(&self) -> usize {
        self.flights.len() + usize::from(self.sending.is_some())
    }

    /// Returns how many bytes are on their way.
    pub(super) fn bytes(&self) -> u64 {
        self.flights.iter().chain(&self.sending).map(|flight| flight.bytes).sum()
    }

    fn underway(&self) -> SeqSet {
        self.flights.iter().chain(&self.sending).fold(SeqSet::new(), |set, flight| set.union(&flight.seqs))
    }

    /// Forgets all batches that are on their way to the peer, and returns their total size.
    fn give_up(&mut self) -> u64 {
        let bytes = self.bytes();
        self.flights.clear();
        self.sending = None;
        bytes
    }

    /// Removes the batches that the peer holds from those on their way, and returns their total size.
    fn land(&mut self, held: &SeqSet) -> u64 {
        let before = self.bytes();
        for flight in &mut self.flights {
            let left = flight.seqs.difference(held);
            flight.bytes = flight.bytes * left.len() / flight.seqs.len().max(1);
            flight.seqs = left;
        }
        self.flights.retain(|flight| !flight.seqs.is_empty());
        before - self.bytes()
    }
}

impl Lane {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn owing(&self) -> impl Iterator<Item = &SegmentId> {
        self.owing.iter()
    }

    pub(super) fn owe(&mut self, segment: SegmentId) {
        self.owing.insert(segment);
    }

    pub(super) fn forget(&mut self, segment: &SegmentId, bytes: u64) {
        self.owing.remove(segment);
        self.free(bytes);
    }

    fn free(&mut self, bytes: u64) {
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    /// Returns the segment whose turn it is.
    fn next(&mut self) -> Option<SegmentId> {
        let after = self.last.map_or(Bound::Unbounded, Bound::Excluded);
        let next = self.owing.range((after, Bound::Unbounded)).next().or_else(|| self.owing.first()).copied()?;
        self.last = Some(next);
        self.last
    }
}

impl Push {
    /// Sends each peer the batches that it lacks, while fewer than `push_window_bytes` are on their way to it.
    pub(in crate::replica) fn send(&mut self, scope: &mut Scope<'_>, journal: &Journal) {
        while let Some(peer) = self.ready.pop_first() {
            self.send_to(scope, journal, peer);
        }
    }

    fn send_to(&mut self, scope: &mut Scope<'_>, journal: &Journal, peer: NodeId) {
        let Some(lane) = self.lanes.get(&peer) else { return };
        if !scope.members.is_able(peer) || lane.not_before.is_some_and(|at| at > scope.context.now.instant) {
            return;
        }
        for _ in 0..lane.owing.len() {
            let Some(lane) = self.lanes.get_mut(&peer) else { return };
            if lane.bytes >= scope.context.config.push_window_bytes {
                return;
            }
            let Some(segment) = lane.next() else { return };
            self.send_segment(scope, journal, segment, peer);
        }
    }

    /// Sends one extent or some batches of a segment.
    fn send_segment(&mut self, scope: &mut Scope<'_>, journal: &Journal, segment: SegmentId, to: NodeId) {
        let transfer = self.outgoing.get(&segment).and_then(|outgoing| outgoing.transfers.get(&to));
        if transfer.is_none_or(|transfer| transfer.sending.is_some() || transfer.is_asking()) {
            return;
        }
        let owed = self.owed(scope.facts(), journal, &segment, to);
        let (Some(transfer), Some(lane)) = (transfer_mut(&mut self.outgoing, &segment, to), self.lanes.get_mut(&to))
        else {
            return;
        };
        if owed.is_empty() {
            lane.owing.remove(&segment);
            return;
        }
        let left = owed.difference(&transfer.underway());
        let Some(own) = scope.segments.find(&segment).filter(|_| !left.is_empty()) else { return };
        let free = scope.context.config.push_window_bytes.saturating_sub(lane.bytes).min(SEND_BYTES);
        let held = own.held_by(scope.members, to);
        let is_useful = |extent: &ExtentId| held.intersection(&extent.seqs()).is_empty();
        let extent = own.extent_within(segment, &left).filter(is_useful);
        let seqs = extent.map_or_else(|| own.first_within(&left, free), |extent| extent.seqs());
        let bytes = own.size_of(&seqs);
        lane.bytes += bytes;
        self.open.insert(segment);
        transfer.sending = Some(Flight { seqs: seqs.clone(), bytes, at: scope.context.now.instant });
        scope.context.output(match extent {
            Some(extent) => Output::SendExtent { to, extent, purpose: Purpose::Push },
            None => Output::SendBatches { to, segment, seqs, purpose: Purpose::Push },
        });
        scope.context.arm(Timer::Push, scope.context.config.push_retry);
    }

    /// Notes which batches the shell has sent. `seqs` is empty if sending has failed.
    pub(in crate::replica) fn on_sent(&mut self, scope: &mut Scope<'_>, to: NodeId, segment: SegmentId, seqs: &SeqSet) {
        let Some(transfer) = transfer_mut(&mut self.outgoing, &segment, to) else { return };
        let Some(sending) = transfer.sending.take_if(|sending| sending.seqs.is_superset(seqs)) else { return };
        let held = scope.segments.find(&segment).map(|own| own.held_by(scope.members, to)).unwrap_or_default();
        let sent = sending.seqs.intersection(seqs).difference(&held);
        let bytes = sending.bytes * sent.len() / sending.seqs.len().max(1);
        let Some(lane) = self.lanes.get_mut(&to) else { return };
        lane.bytes = (lane.bytes + bytes).saturating_sub(sending.bytes);
        if seqs.is_empty() {
            lane.not_before = Some(scope.context.now.instant + SEND_PAUSE);
            scope.context.arm(Timer::Push, SEND_PAUSE);
        } else if !sent.is_empty() {
            transfer.flights.push(Flight { seqs: sent, bytes, at: scope.context.now.instant });
            scope.context.arm(Timer::Push, scope.context.config.push_retry);
        }
        self.ready.insert(to);
    }

    /// Notes which batches a peer holds, according to its message.
    pub(in crate::replica) fn on_held(
        &mut self,
        scope: &mut Scope<'_>,
        from: NodeId,
        segment: SegmentId,
        held: &SeqSet,
    ) {
        let Some(outgoing) = self.outgoing.get_mut(&segment) else { return };
        let Some(own) = scope.segments.find_mut(&segment) else { return };
        let transfer = outgoing.transfers.or_default(from);
        // If the peer was asked, its answer replaces what was known, because the peer may have lost its disk.
        own.note_held(scope.members, from, held, transfer.asked.take().is_some());
        let freed = transfer.land(&own.held_by(scope.members, from));
        if let Some(lane) = self.lanes.get_mut(&from) {
            lane.free(freed);
        }
        self.ready.insert(from);
        self.changed.insert(segment);
        self.open.insert(segment);
    }

    /// Notes that a peer has restarted. The peer may have lost batches, so it must say again what it holds before
    /// anything is sent.
    pub(in crate::replica) fn on_restarted(&mut self, context: &mut Context, members: &Members, peer: NodeId) {
        self.on_gone(context, peer);
        for outgoing in self.outgoing.values_mut() {
            if let Some(transfer) = outgoing.transfers.get_mut(&peer) {
                transfer.asked = Some(context.now.instant);
            }
        }
        self.on_returned(context, members, peer);
    }

    /// Notes that a peer has gone away. Batches that were on their way to it are treated as not sent.
    pub(in crate::replica) fn on_gone(&mut self, context: &Context, peer: NodeId) {
        for (segment, outgoing) in &mut self.outgoing {
            let Some(transfer) = outgoing.transfers.get_mut(&peer) else { continue };
            if transfer.len() > 0 {
                // Some of the batches may have arrived, so the peer is asked before they are sent again.
                transfer.asked = Some(context.now.instant);
                self.lanes.entry(peer).or_default().owe(*segment);
            }
            transfer.give_up();
        }
        if let Some(lane) = self.lanes.get_mut(&peer) {
            (lane.bytes, lane.not_before) = (0, None);
        }
    }

    /// Asks a returning peer which batches it holds. The earlier it answers, the fewer batches are sent twice.
    pub(in crate::replica) fn on_returned(&mut self, context: &mut Context, members: &Members, peer: NodeId) {
        self.reopen_all();
        if members.is_live(peer) {
            self.ask(context, peer, Duration::ZERO);
        }
    }

    /// Asks a live peer which batches it holds of the segments for which this is uncertain. Skips segments about which
    /// it was asked less than `patience` ago.
    fn ask(&mut self, context: &mut Context, peer: NodeId, patience: Duration) {
        let mut asked = Vec::new();
        for segment in &self.open {
            let Some(transfer) = transfer_mut(&mut self.outgoing, segment, peer) else { continue };
            if transfer.asked.is_some_and(|at| context.ago(at) >= patience) {
                transfer.asked = Some(context.now.instant);
                asked.push(*segment);
            }
        }
        for segments in asked.chunks(SEGMENTS_MAX) {
            context.send(peer, Message::Ask { segments: segments.to_vec() });
        }
    }

    /// Finds batches that a peer has not confirmed in time. Asks the peer what it holds before sending them again,
    /// because they may have arrived and only the confirmation was lost.
    pub(in crate::replica) fn on_timer(&mut self, scope: &mut Scope<'_>) {
        let (now, retry) = (scope.context.now.instant, scope.context.config.push_retry);
        let is_late = |flight: &Flight| now.since(flight.at) >= retry && !planted!(NeverSentAgain);
        let mut is_waiting = false;
        let mut asking = BTreeSet::new();
        for segment in &self.open {
            let Some(outgoing) = self.outgoing.get_mut(segment) else { continue };
            for (peer, transfer) in outgoing.transfers.iter_mut() {
                if transfer.flights.iter().chain(&transfer.sending).any(is_late) {
                    let lane = self.lanes.entry(*peer).or_default();
                    lane.free(transfer.give_up());
                    lane.owe(*segment);
                    transfer.ask();
                }
                if transfer.is_asking() {
                    asking.insert(*peer);
                }
                is_waiting |= transfer.len() > 0;
            }
        }
        for peer in asking.into_iter().filter(|peer| scope.members.is_live(*peer)) {
            is_waiting = true;
            self.ask(scope.context, peer, ASK_PATIENCE);
        }
        if is_waiting || self.lanes.values().any(|lane| lane.not_before.is_some_and(|at| at > now)) {
            scope.context.arm(Timer::Push, PUSH_TICK);
        }
        self.changed.extend(self.lanes.values().flat_map(|lane| lane.owing.iter().copied()));
    }
}

fn transfer_mut<'a>(
    outgoing: &'a mut BTreeMap<SegmentId, Outgoing>,
    segment: &SegmentId,
    peer: NodeId,
) -> Option<&'a mut Transfer> {
    outgoing.get_mut(segment)?.transfers.get_mut(&peer)
}

/// Approximate size of one send: what the shell reads at a time.
const SEND_BYTES: u64 = 4 << 20;
/// Minimum time between a failed send and the next.
const SEND_PAUSE: Duration = Duration::from_millis(200);
/// How long to wait for an answer before a peer is asked again what it holds.
const ASK_PATIENCE: Duration = Duration::from_millis(500);
/// How often transfers are checked while there are any.
const PUSH_TICK: Duration = Duration::from_millis(500);
