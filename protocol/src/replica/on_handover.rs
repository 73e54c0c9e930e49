//! Hands over segments that this node need not keep, and deletes expired ones.

use super::Replica;
use super::handover::{Verdict, judge, linger};
use super::interface::Event;
use super::shedding::SHORT_PERCENT;
use crate::id::NodeId;
use crate::member::{Mark, MemberState};
use crate::message::Intent;
use crate::segment::{Class, SegmentId};
use crate::seq_set::SeqSet;

impl Replica {
    pub(super) fn tick_handover(&mut self) {
        if self.stop.is_some() {
            return;
        }
        let is_leaving = self.members.is_leaving_itself();
        if !is_leaving && (planted!(StandInKeeps) || !self.context.config.mechanisms.handover) {
            return;
        }
        // Until the member table has this node's present row, the placement may be wrong. For example, if other members
        // have marked this node as departed, it is no holder of any segment, and would drop its own data.
        if !self.members.is_mine_published() {
            return;
        }
        // The last member cannot leave, because its data would be lost.
        if is_leaving && !self.members.has_others() {
            return;
        }
        let (surplus, mut waiting, mut steps) = (self.surplus(), 0, 0);
        let mut asks = self.handover.next_turn(&self.context, &surplus, is_leaving);
        let mut is_handed_over = self.segments.is_loaded() && self.journal.is_stored();
        for id in surplus {
            let is_changing = |id: &SegmentId| !self.receiving.underway(id).is_empty() || self.journal.is_storing(id);
            let is_unfinished = !is_leaving && self.members.mine().has_released() && self.is_unfinished(&id);
            // Only the present journal is pushed. The holders get the batches of earlier ones by the handover.
            let verdict = match is_unfinished && id.journal == self.context.journal() {
                true => Verdict::Wait,
                false => judge(scope!(self), id, is_changing, &mut asks),
            };
            let verdict = if is_unfinished { Verdict::Wait } else { verdict };
            match if is_leaving { verdict } else { linger(scope!(self), &id, verdict) } {
                Verdict::Keep => {}
                Verdict::Wait => {
                    let (batches, holders) = self.unconfirmed(&id);
                    (is_handed_over, waiting, steps) = (false, waiting + batches, steps + batches * holders.max(1));
                }
                Verdict::Drop if is_leaving => {}
                Verdict::Drop => self.drop_segment(id, Event::Dropped { segment: id, expired: false }),
            }
        }
        asks.send(scope!(self), Intent::Drop);
        self.handover.progress.note(self.context.now.instant, waiting, steps);
        if is_leaving && is_handed_over && !self.has_unknown_loss() {
            // The mark tells the other nodes that segments may have lost a copy.
            let may_have_skipped =
                self.members.places().iter().any(|it| self.members.is_long_away(&self.context, it.node));
            self.change_mine(|mine| {
                (mine.state, mine.mark) = (MemberState::Left, may_have_skipped.then_some(Mark::Retired))
            });
            self.context.event(Event::Left);
        }
    }

    /// Returns the numbers of a segment's batches, and of the live holders that have yet to confirm them. Holders confirm in
    /// different orders, so few segments have all confirmations at first.
    fn unconfirmed(&self, id: &SegmentId) -> (u64, u64) {
        let (members, Some(segment)) = (&self.members, self.segments.find(id)) else { return (0, 0) };
        let is_open = |holder: &&NodeId| members.is_live(**holder) && segment.confirmed_at(members, **holder).is_none();
        (segment.held.len(), self.facts().holders(id, segment).iter().filter(is_open).count() as u64)
    }

    /// Returns the segments of which this node is no holder, or was none at the last tick.
    pub(super) fn surplus(&self) -> Vec<SegmentId> {
        let windows = self.facts().placed().filter(|(_, placed)| placed.has_surplus);
        let surplus = windows.flat_map(|(window, _)| self.segments.in_window(window)).filter(|(id, segment)| {
            segment.confirmed_since.is_some() || !self.facts().holders(id, segment).contains(&self.context.id)
        });
        surplus.map(|(id, _)| *id).collect()
    }

    /// Tells whether this node still writes a segment, or should seal it for the holders. A short disk does not wait for a
    /// seal, which needs space.
    fn is_unfinished(&self, id: &SegmentId) -> bool {
        let (context, seal_after) = (&self.context, self.context.config.seal_after);
        let Some(segment) = self.segments.find(id).filter(|_| id.origin() == context.id) else { return false };
        let quiet = context.ago(segment.stored_at);
        let is_written = id.journal == context.journal() && self.journal.is_open(id) && quiet < seal_after;
        let may_seal = quiet < 2 * seal_after && u32::from(self.fill().disk) < SHORT_PERCENT;
        is_written || (may_seal && !segment.sealed.is_superset(&segment.held)) || planted!(OriginKeeps)
    }

    /// Deletes expired segments, and persists the expiry state.
    pub(super) fn tick_expiry(&mut self) {
        let Some(expired) = self.expiry.tick(&mut self.context, &self.members, &self.segments) else { return };
        for id in expired {
            // Peers may know of a longer retention, a larger budget or an archive, or may not report the eviction yet.
            let is_evicted = self.context.is_evicted(id.class(), id.window);
            let is_by_policy =
                id.class() != Class::DEFAULT || is_evicted || self.context.config.archive_after.is_some();
            if !is_by_policy || (self.policies.is_settled(&self.context) && !self.awaits_states()) {
                self.drop_segment(id, Event::Dropped { segment: id, expired: true });
                self.journal.forget(id.class(), id.window);
            }
        }
        self.tick_classes();
        self.expiry.persist(&mut self.context);
        self.missing.tidy(&self.context);
    }

    /// Handles [`Input::Discard`](super::Input::Discard).
    pub(super) fn discard(&mut self, id: SegmentId, seqs: &SeqSet) {
        let is_covered = self.segments.find(&id).is_some_and(|segment| seqs.is_superset(&segment.held));
        if is_covered && !self.journal.is_awaited(&id) && !self.members.has_others() {
            self.drop_segment(id, Event::Dropped { segment: id, expired: true });
        }
    }

    pub(super) fn drop_segment(&mut self, id: SegmentId, event: Event) {
        if !self.segments.can_drop() {
            return;
        }
        self.segments.drop(&mut self.context, &id);
        self.push.forget(&id);
        if id.journal == self.context.journal() {
            self.journal.end_part(&id);
        }
        self.seals.forget(&id);
        self.scrub.forget(&id);
        self.context.event(event);
    }

    /// Tells whether everything that this node wrote before its present start has all its copies.
    pub(super) fn is_settled(&self) -> bool {
        !self.has_unknown_loss()
            && self.rounds.knows_earlier_journals(&self.members)
            && self.facts().placed().all(|(_, it)| !it.has_unsettled)
    }
}
