//! Sends what peers have asked for: batches and extents, one send for each peer at a time, within the configured rate.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::context::{Context, Timer};
use super::interface::{Output, Purpose};
use super::scope::Scope;
use super::segments::Segment;
use crate::id::NodeId;
use crate::message::{Message, SEGMENTS_MAX};
use crate::segment::{ExtentId, SegmentId};
use crate::seq_set::SeqSet;
use crate::time::Instant;

/// What peers have asked for.
#[derive(Debug, Default)]
pub(super) struct Serving {
    queues: BTreeMap<NodeId, Queue>,
    /// How many bytes may be sent now. Negative after a send that was larger than this number.
    tokens: i64,
    refilled: Instant,
    /// The peer that was served last.
    last: Option<NodeId>,
}

#[derive(Debug, Default)]
struct Queue {
    /// At most [`QUEUE_MAX`].
    waiting: VecDeque<Request>,
    sending: Option<Sending>,
    /// After a failed send, nothing is sent before this time.
    not_before: Option<Instant>,
}

/// What a peer has asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Request {
    /// These batches.
    Batches(SegmentId, SeqSet),
    /// This extent, which was just sealed and offered. It does not count towards the rate of repairs. Otherwise, the
    /// holders would receive too few extents during a burst, and each would have to seal its own copy.
    Extent(ExtentId),
}

/// What the shell is reading and sending.
#[derive(Debug)]
struct Sending {
    segment: SegmentId,
    seqs: SeqSet,
    /// The estimated size that was subtracted from the tokens. `None` if the send does not count towards the rate.
    bytes: Option<u64>,
    at: Instant,
}

impl Serving {
    /// Queues the batches that a peer has requested. Tells whether this node can send any of them.
    pub(super) fn on_want(&mut self, scope: &mut Scope<'_>, from: NodeId, wanted: Vec<(SegmentId, SeqSet)>) -> bool {
        let mut is_useful = false;
        for (segment, wanted) in wanted.into_iter().take(SEGMENTS_MAX) {
            let held = scope.segments.held(&segment);
            let lacking = wanted.difference(&held);
            if !lacking.is_empty() {
                scope.context.send(from, Message::Unavailable { segment, seqs: lacking });
            }
            let seqs = wanted.intersection(&held);
            if let Some(own) = scope.segments.find_mut(&segment).filter(|_| !seqs.is_empty()) {
                own.note_lacking(from);
                self.add(scope.context, from, Request::Batches(segment, seqs));
                is_useful = true;
            }
        }
        is_useful
    }

    pub(super) fn add(&mut self, context: &mut Context, to: NodeId, request: Request) {
        let queue = self.queues.entry(to).or_default();
        if queue.waiting.len() < QUEUE_MAX && !queue.waiting.contains(&request) {
            queue.waiting.push_back(request);
            context.arm(Timer::Serve, Duration::ZERO);
        }
    }

    /// Sends requested data to one peer after the other while the rate allows it.
    pub(super) fn on_timer(&mut self, scope: &mut Scope<'_>) {
        self.refill(scope.context);
        self.queues.retain(|node, queue| {
            queue.sending.take_if(|sending| scope.context.ago(sending.at) >= SENT_PATIENCE);
            scope.members.is_live(*node) && queue.is_busy()
        });
        let (after, before): (Vec<_>, Vec<_>) = self.queues.keys().partition(|node| Some(**node) > self.last);
        let turns: Vec<NodeId> = after.into_iter().chain(before).copied().collect();
        for node in turns {
            if self.tokens <= 0 {
                break;
            }
            self.serve(scope, node);
        }
        if self.queues.values().any(|queue| !queue.waiting.is_empty()) {
            scope.context.arm(Timer::Serve, SERVE_TICK);
        } else if self.queues.values().any(|queue| queue.sending.is_some()) {
            // No repair round starts with a peer while something is being sent to it. Therefore, a send must time out
            // if the shell never reports that it has ended.
            scope.context.arm(Timer::Serve, SENT_PATIENCE);
        }
    }

    /// Adds the tokens for the time since the last refill. Keeps at most the tokens of one second, but always enough
    /// for one send.
    fn refill(&mut self, context: &Context) {
        let rate = context.crowded_rate().unwrap_or(context.config.repair_bytes_per_second).max(1);
        let earned = u128::from(rate) * context.ago(self.refilled).as_nanos() / 1_000_000_000;
        let earned = i64::try_from(earned).unwrap_or(i64::MAX);
        let most = i64::try_from(rate.max(SEND_BYTES)).unwrap_or(i64::MAX);
        if earned > 0 {
            self.tokens = self.tokens.saturating_add(earned).min(most);
            self.refilled = context.now.instant;
        }
    }

    fn serve(&mut self, scope: &mut Scope<'_>, to: NodeId) {
        let now = scope.context.now.instant;
        let Some(queue) = self.queues.get_mut(&to) else { return };
        if queue.sending.is_some() || queue.not_before.is_some_and(|at| at > now) {
            return;
        }
        while let Some(request) = queue.waiting.pop_front() {
            let (segment, wanted, is_extent) = match request {
                Request::Batches(segment, seqs) => (segment, seqs, false),
                Request::Extent(extent) => (extent.segment, extent.seqs(), true),
            };
            let Some(own) = scope.segments.find(&segment) else { continue };
            let wanted = wanted.intersection(&own.held);
            let extent = own.extent_within(segment, &wanted);
            if wanted.is_empty() || (is_extent && extent.is_none()) {
                continue;
            }
            let seqs = match extent {
                Some(extent) => extent.seqs(),
                None => before_extents(own, segment, own.first_within(&wanted, SEND_BYTES)),
            };
            let left = wanted.difference(&seqs);
            if !left.is_empty() {
                queue.waiting.push_front(Request::Batches(segment, left));
            }
            let bytes = (!is_extent).then(|| own.size_of(&seqs));
            queue.sending = Some(Sending { segment, seqs: seqs.clone(), bytes, at: now });
            self.tokens -= i64::try_from(bytes.unwrap_or(0)).unwrap_or(i64::MAX);
            self.last = Some(to);
            scope.context.output(match extent {
                Some(extent) => Output::SendExtent { to, extent, purpose: Purpose::Repair },
                None => Output::SendBatches { to, segment, seqs, purpose: Purpose::Repair },
            });
            return;
        }
    }

    /// Notes that the shell has sent the batches `seqs` with `bytes` bytes. `seqs` is empty if sending has failed.
    pub(super) fn on_sent(
        &mut self,
        context: &mut Context,
        to: NodeId,
        (segment, seqs): (SegmentId, &SeqSet),
        bytes: u64,
    ) {
        let Some(queue) = self.queues.get_mut(&to) else { return };
        let is_it = |sending: &mut Sending| sending.segment == segment && sending.seqs.is_superset(seqs);
        let Some(sending) = queue.sending.take_if(is_it) else { return };
        if let Some(estimate) = sending.bytes {
            let [estimate, bytes] = [estimate, bytes].map(|bytes| i64::try_from(bytes).unwrap_or(0));
            self.tokens = self.tokens.saturating_add(estimate.saturating_sub(bytes));
        }
        if seqs.is_empty() {
            // The read failed, or the peer's queue is full. The peer asks again, or asks another holder.
            queue.not_before = Some(context.now.instant + SEND_PAUSE);
            context.send(to, Message::Unavailable { segment, seqs: sending.seqs });
        } else if sending.seqs != *seqs {
            queue.waiting.push_front(Request::Batches(segment, sending.seqs.difference(seqs)));
        }
        context.arm(Timer::Serve, Duration::ZERO);
    }

    /// Tells whether a peer has asked for something that was not sent yet.
    pub(super) fn is_busy_for(&self, peer: NodeId) -> bool {
        self.queues.get(&peer).is_some_and(Queue::is_busy)
    }

    /// Returns the length of the longest queue, and the maximum length of a queue.
    pub(super) fn longest(&self) -> (usize, u64) {
        let waiting = self.queues.values().map(|queue| queue.waiting.len() + usize::from(queue.sending.is_some()));
        (waiting.max().unwrap_or(0), QUEUE_MAX as u64 + 2)
    }
}

impl Queue {
    fn is_busy(&self) -> bool {
        self.sending.is_some() || !self.waiting.is_empty()
    }
}

/// Shortens `chosen` so that it ends before the next extent that it contains completely. That extent can then be sent
/// as it is stored.
fn before_extents(own: &Segment, segment: SegmentId, chosen: SeqSet) -> SeqSet {
    let mut cut = SeqSet::new();
    for run in chosen.ranges() {
        let mut starts = own.extents.range((run.start + 1, 0)..(run.end, 0)).map(|(from, _)| *from);
        let inside = starts.find(|from| own.extent_within(segment, &SeqSet::from_range(*from..run.end)).is_some());
        if let Some(from) = inside {
            return cut.union(&SeqSet::from_range(run.start..from));
        }
        cut = cut.union(&SeqSet::from_range(run));
    }
    cut
}

/// Maximum requests that wait for one peer. Further requests are dropped, and the peer asks again.
const QUEUE_MAX: usize = 1_024;
/// Approximate size of one send.
const SEND_BYTES: u64 = 1 << 20;
/// Minimum time between a failed send and the next.
const SEND_PAUSE: Duration = Duration::from_millis(200);
/// How long to wait for the shell's answer to one send.
const SENT_PATIENCE: Duration = Duration::from_secs(30);
/// How often the queues are checked while requests wait in them.
const SERVE_TICK: Duration = Duration::from_millis(50);
