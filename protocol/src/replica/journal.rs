//! This node's own journal: each append becomes a batch with the next number, and its client gets an answer when enough
//! copies are durable.
//!
//! No append is acknowledged before the batch is durable on this node.

use std::collections::{BTreeMap, BTreeSet};

use super::context::{Context, Timer};
use super::interface::{Append, Output, StoreFailure, Ticket};
use super::parts::Spread;
use super::push::Push;
use super::scope::Scope;
use crate::id::NodeId;
use crate::placement::Place;
use crate::segment::{Class, SegmentId, Window};
use crate::seq_set::SeqSet;
use crate::time::Instant;

/// The journal, and the appends that are not answered yet.
#[derive(Debug, Default)]
pub(super) struct Journal {
    /// For each class and window, the segment that gets new batches. Several segments are numbered as parts.
    parts: BTreeMap<(Class, Window), Part>,
    spread: Spread,
    /// The latest window that has expired, and a part number that no expired window has used. If the clock is set back
    /// and these windows get new batches, the number ensures that no segment id is used twice.
    expired: BTreeMap<Class, (Window, u32)>,
    /// Appends that the store has not answered yet. The caller limits their number.
    storing: BTreeMap<(SegmentId, u32), Pending>,
    /// Appends that are durable on this node and wait for copies on others.
    waiting: BTreeMap<SegmentId, BTreeMap<u32, Pending>>,
    /// The appends in `waiting`, ordered by deadline. At most [`WAITING_MAX`].
    deadlines: BTreeSet<(Instant, SegmentId, u32)>,
}

#[derive(Debug, Default)]
struct Part {
    number: u32,
    next_seq: u32,
    raw_bytes: u64,
    /// The holders after a release, when the segment began.
    holders: Vec<NodeId>,
}

impl Part {
    fn next(&self) -> Self {
        Self { number: self.number + 1, ..Self::default() }
    }
}

#[derive(Clone, Copy, Debug)]
struct Pending {
    ticket: Ticket,
    copies: u8,
    deadline: Instant,
}

impl Journal {
    /// Assigns a segment and a number to an append, and requests that the store writes it. Returns the previous segment
    /// of the window if it has reached its size.
    pub(super) fn append(&mut self, context: &mut Context, append: Append) -> Option<SegmentId> {
        let (config, Append { class, window, ticket, copies, raw_bytes }) = (&context.config, append);
        let id = |number| Some(SegmentId { window, journal: context.journal(), part: class.part(number)? });
        let batches_max = config.segment_batches_max.min(crate::merkle::LEAVES_MAX);
        let first = self.expired.get(&class).filter(|(latest, _)| window <= *latest).map_or(0, |(_, next)| *next);
        let part = self.parts.entry((class, window)).or_insert(Part { number: first, ..Part::default() });
        let full = id(part.number).filter(|_| part.raw_bytes >= self.spread.segment_bytes(config));
        if part.next_seq >= batches_max || full.is_some() {
            *part = part.next();
        }
        if let Some(first) = id(part.number).filter(|_| part.next_seq == 0) {
            let (skipped, holders) = self.spread.choose(config, first);
            (part.number, part.holders) = (part.number + skipped, holders);
        }
        // Each failed write ends a part. After millions of them, the number would change the class.
        let Some(segment) = id(part.number) else {
            context.output(Output::Refuse { ticket, reason: StoreFailure::Refused });
            return full;
        };
        let seq = part.next_seq;
        part.next_seq += 1;
        part.raw_bytes += raw_bytes;
        self.spread.on_appended(&part.holders, raw_bytes);
        context.output(Output::StoreAppend { ticket, segment, seq });
        if planted!(AcknowledgedBeforeDurable) {
            context.output(Output::Acknowledge { ticket, copies: 1 });
            return full;
        }
        self.storing.insert((segment, seq), Pending { ticket, copies, deadline: Instant::default() });
        full
    }

    pub(super) fn on_placement_changed(&mut self, me: NodeId, places: &[Place]) {
        self.spread.on_placement_changed(me, places);
    }

    /// Notes that a batch is durable on this node, so that its client now waits only for copies on others. If too many
    /// appends wait for copies, returns the oldest, which must be answered at once.
    pub(super) fn on_stored(
        &mut self,
        context: &mut Context,
        segment: SegmentId,
        seq: u32,
    ) -> Option<(SegmentId, u32)> {
        let pending = self.storing.remove(&(segment, seq))?;
        let deadline = context.now.instant + context.config.ack_timeout;
        self.waiting.entry(segment).or_default().insert(seq, Pending { deadline, ..pending });
        self.deadlines.insert((deadline, segment, seq));
        context.arm(Timer::Acknowledge, context.config.ack_timeout);
        let (_, segment, seq) = *self.deadlines.first()?;
        (self.deadlines.len() > WAITING_MAX).then_some((segment, seq))
    }

    /// Answers the client of a batch that became durable only after its segment had expired or was dropped. The batch
    /// is not replicated.
    pub(super) fn on_stored_too_late(&mut self, context: &mut Context, segment: SegmentId, seq: u32) {
        if let Some(pending) = self.storing.remove(&(segment, seq)) {
            context.output(Output::Acknowledge { ticket: pending.ticket, copies: 1 });
            // Wider terms can make the window writable again, and a segment must have no gap.
            self.end_part(&segment);
        }
    }

    /// Refuses appends that could not be stored. Each leaves a gap in the batch numbers of its segment. A head is only
    /// a count and cannot describe gaps, so the segment ends there and later appends go to a new one.
    pub(super) fn on_failed(&mut self, context: &mut Context, batches: &[(SegmentId, u32)], reason: StoreFailure) {
        for (segment, seq) in batches {
            let Some(pending) = self.storing.remove(&(*segment, *seq)) else { continue };
            context.output(Output::Refuse { ticket: pending.ticket, reason });
            if !planted!(HoleInPart) {
                self.end_part(segment);
            }
        }
    }

    /// Ends a segment: later batches of its window go to a new one.
    pub(super) fn end_part(&mut self, segment: &SegmentId) {
        let part = self.parts.get_mut(&(segment.class(), segment.window));
        if let Some(part) = part.filter(|part| segment.class().part(part.number) == Some(segment.part)) {
            *part = part.next();
        }
    }

    /// Forgets a window that has expired.
    pub(super) fn forget(&mut self, class: Class, window: Window) {
        let Some(part) = self.parts.remove(&(class, window)) else { return };
        let (latest, next) = self.expired.entry(class).or_insert((window, 0));
        (*latest, *next) = (window.max(*latest), (part.number + 1).max(*next));
    }

    /// Answers the clients whose records in this segment have enough copies: as many as the client wants, or as many as
    /// are possible now.
    pub(super) fn acknowledge_due(&mut self, scope: &mut Scope<'_>, push: &Push, id: SegmentId) {
        // Other members may still believe that this node is stopped, and treat answers without its data as complete. So
        // nothing is acknowledged before one of them has this node's new row of the member table.
        if !scope.members.is_known() && scope.members.has_others() {
            return;
        }
        let (Some(waiting), Some(segment)) = (self.waiting.get(&id), scope.segments.find(&id)) else { return };
        let is_due = |(seq, pending): &(&u32, &Pending)| {
            let holding: BTreeSet<_> = segment.holding(scope.members, **seq).collect();
            let possible = 1 + push.receivers(&id).chain(holding.iter().copied()).collect::<BTreeSet<_>>().len();
            1 + holding.len() >= usize::from(pending.copies).min(possible)
        };
        let due: Vec<u32> = waiting.iter().filter(is_due).map(|(seq, _)| *seq).collect();
        due.into_iter().for_each(|seq| self.acknowledge(scope, id, seq));
    }

    /// Tells the client of an append how many copies are durable now.
    pub(super) fn acknowledge(&mut self, scope: &mut Scope<'_>, id: SegmentId, seq: u32) {
        let Some(waiting) = self.waiting.get_mut(&id) else { return };
        let Some(pending) = waiting.remove(&seq) else { return };
        if waiting.is_empty() {
            self.waiting.remove(&id);
        }
        self.deadlines.remove(&(pending.deadline, id, seq));
        let copies = scope.segments.find(&id).map_or(1, |segment| segment.copies(scope.members, seq));
        let copies = u8::try_from(copies).unwrap_or(u8::MAX);
        scope.context.output(Output::Acknowledge { ticket: pending.ticket, copies });
    }

    /// Answers the appends that have waited long enough.
    pub(super) fn on_timer(&mut self, scope: &mut Scope<'_>) {
        while let Some((deadline, segment, seq)) = self.deadlines.first().copied() {
            if deadline > scope.context.now.instant {
                scope.context.arm(Timer::Acknowledge, deadline.since(scope.context.now.instant));
                return;
            }
            self.acknowledge(scope, segment, seq);
        }
    }

    /// Answers all appends that wait for copies, because this node is stopping.
    pub(super) fn acknowledge_all(&mut self, scope: &mut Scope<'_>) {
        while let Some((_, segment, seq)) = self.deadlines.first().copied() {
            self.acknowledge(scope, segment, seq);
        }
    }
}

/// What the other parts can ask.
impl Journal {
    /// Tells whether the store has answered all appends.
    pub(super) fn is_stored(&self) -> bool {
        self.storing.is_empty()
    }

    pub(super) fn is_storing(&self, segment: &SegmentId) -> bool {
        self.storing.range((*segment, 0)..=(*segment, u32::MAX)).next().is_some()
    }

    /// Tells whether a segment of this journal gets the next batch of its window.
    pub(super) fn is_open(&self, segment: &SegmentId) -> bool {
        let part = self.parts.get(&(segment.class(), segment.window));
        part.is_some_and(|part| segment.class().part(part.number) == Some(segment.part))
    }

    /// Tells whether this journal may have given out these numbers of one of its segments.
    pub(super) fn has_numbered(&self, segment: &SegmentId, seqs: &SeqSet) -> bool {
        let class = segment.class();
        let Some(part) = self.parts.get(&(class, segment.window)) else {
            return seqs.is_empty() || self.expired.get(&class).is_some_and(|(latest, _)| segment.window <= *latest);
        };
        class.part(part.number).is_none_or(|last| (segment.part, seqs.end()) <= (last, part.next_seq))
    }

    /// Tells whether a client still waits for an append to a segment.
    pub(super) fn is_awaited(&self, segment: &SegmentId) -> bool {
        self.is_storing(segment) || self.waiting.contains_key(segment)
    }

    /// Returns the segments with appends that wait for copies.
    pub(super) fn waiting_segments(&self) -> Vec<SegmentId> {
        self.waiting.keys().copied().collect()
    }

    /// Returns the batches of a segment that wait for copies.
    pub(super) fn waiting_for(&self, segment: &SegmentId) -> SeqSet {
        self.waiting.get(segment).map(|waiting| waiting.keys().copied().collect()).unwrap_or_default()
    }

    /// Returns the largest number of copies that any client with records in a segment waits for.
    pub(super) fn copies_wanted(&self, segment: &SegmentId) -> u8 {
        let waiting = self.waiting.get(segment).into_iter().flat_map(BTreeMap::values);
        waiting.map(|pending| pending.copies).max().unwrap_or(0)
    }

    /// Returns how many appends are being stored, how many wait for copies, and the maximum for the latter.
    pub(super) fn sizes(&self) -> (usize, usize, u64) {
        (self.storing.len(), self.deadlines.len(), WAITING_MAX as u64)
    }
}

/// Maximum number of appends that wait for copies. If there are more, the oldest are answered with the copies that they
/// have.
const WAITING_MAX: usize = 65_536;
