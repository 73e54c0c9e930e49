//! The steps of a clean stop.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::Replica;
use super::context::Timer;
use super::interface::Output;
use super::stop::{Step, Stopping};
use crate::id::NodeId;
use crate::member::{Mark, MemberRow, MemberState};
use crate::message::{Intent, Message};
use crate::segment::{SegmentId, Window};
use crate::time::Instant;

/// How many nodes must confirm each segment before a node of weight 0 leaves.
#[derive(Clone, Copy)]
struct Copies {
    /// The number that it waits for.
    wanted: usize,
    /// The number below which it stays a member.
    least: usize,
}

/// How far the handover is.
struct Progress {
    /// The smallest number of nodes with a weight that have confirmed a segment.
    copies: usize,
    /// The windows of the segments that no node has confirmed, or that are damaged.
    unsent: Option<RangeInclusive<Window>>,
}

impl Progress {
    fn note_unsent(&mut self, window: Window) {
        let (first, last) = self.unsent.take().map_or((window, window), RangeInclusive::into_inner);
        self.unsent = Some(first.min(window)..=last.max(window));
    }
}

impl Replica {
    pub(super) fn begin_stop(&mut self) {
        if self.stop.is_some() {
            return;
        }
        self.stop = Some(Stopping::new(self.context.now.instant));
        self.context.arm(Timer::Stop, Duration::ZERO);
        // One repair round with each live member confirms that other nodes hold most of the data.
        let live: Vec<_> = self.members.live().collect();
        live.into_iter().for_each(|node| self.rounds.start_soon(&mut self.context, node, Duration::ZERO));
        self.announce_stop();
        self.scrub.persist(&mut self.context);
    }

    /// Tells other members that this node is stopping. Otherwise, members that stop at the same time would wait for it.
    fn announce_stop(&mut self) {
        let intent = Intent::Handoff(self.context.boot);
        for node in self.members.live().take(ANNOUNCED_TO_MAX).collect::<Vec<_>>() {
            let salt = self.context.salt();
            self.context.send(node, Message::Have { salt, intent, segments: Vec::new() });
        }
    }

    pub(super) fn on_stop_timer(&mut self) {
        let Some(stop) = &self.stop else { return };
        let (is_hurried, is_late) = (stop.is_hurried(&self.context), stop.is_late(&self.context));
        let mut wait = STOP_TICK;
        match stop.step() {
            Step::Done => return,
            Step::Closing { since, .. } if self.context.ago(since) >= CLOSING_MAX => self.close(),
            Step::Closing { .. } => {}
            Step::Telling { since } if self.is_telling_over(since, is_late) => self.end_stop(false),
            Step::Telling { since } => {
                // Members that answer slowly are probably overloaded.
                wait = (self.context.ago(since) / 4).clamp(STOP_TICK, TELLING_PAUSE_MAX);
                self.send_last_row();
            }
            Step::HandingOver => self.continue_handover(is_hurried, is_late),
        }
        self.context.arm(Timer::Stop, wait);
    }

    /// Asks for the missing confirmations, and ends the handover when it is complete, impossible or late.
    fn continue_handover(&mut self, is_hurried: bool, is_late: bool) {
        let is_pushed = self.push.is_done(self.facts(), &self.journal);
        let is_stored = self.journal.is_stored();
        let is_final = is_stored && self.segments.is_loaded();
        let leaving = self.copies_to_leave();
        let Progress { copies, unsent } = self.ask_for_confirmations(leaving);
        let is_confirmed = is_final && unsent.is_none();
        if let Some(Copies { wanted, least }) = leaving {
            let is_enough = copies >= if is_hurried { least } else { wanted } || planted!(LeftTooEarly);
            if is_confirmed && is_enough {
                return self.tell(|mine| (mine.state, mine.mark) = (MemberState::Left, Some(Mark::HandedOver)));
            } else if !is_late {
                return;
            }
        }
        // If no member can take over data, the stop waits only for the store's pending writes.
        let staying: Vec<_> = self.members.live().filter(|node| self.members.is_staying(*node)).collect();
        let is_alone = is_stored && !staying.iter().any(|node| self.members.has_weight(*node));
        if is_confirmed && (is_pushed || is_late) {
            let mark = self.members.table().stop_mark();
            self.tell(|mine| mine.mark = Some(mark));
        } else if is_late || is_alone {
            let may_tell = is_final && !staying.is_empty() && self.members.mine().state.is_member();
            match unsent.filter(|_| may_tell).map(|windows| self.members.table().unsent_mark(&windows)) {
                Some(mark) => self.tell(|mine| mine.mark = Some(mark)),
                None => self.end_stop(false),
            }
        }
    }

    /// Returns how many copies this node needs to leave. Returns none if it stays a member: it has a weight, or reaches too
    /// few nodes that have one.
    fn copies_to_leave(&self) -> Option<Copies> {
        let (members, mine) = (&self.members, self.members.mine());
        if mine.weight > 0 || mine.state != MemberState::Joined || planted!(ShortLivedStay) {
            return None;
        }
        let copies = usize::from(self.context.config.copies);
        let holders = members.places().iter().filter(|place| place.weight > 0 && place.node != mine.node);
        let least = holders.clone().count().min(copies).clamp(1, COPIES_TO_LEAVE_MIN);
        let takers = holders.filter(|place| members.is_able(place.node) && members.is_staying(place.node)).count();
        (takers >= least).then_some(Copies { wanted: takers.min(copies), least })
    }

    /// Returns which segments other nodes have confirmed, and asks them to confirm the remaining ones.
    ///
    /// Ignores confirmations from before the stop, because the peer may have dropped the segment since then. Stopping
    /// nodes do not confirm anything, so two of them cannot rely on each other.
    fn ask_for_confirmations(&mut self, leaving: Option<Copies>) -> Progress {
        let mut progress = Progress { copies: usize::MAX, unsent: None };
        let ids = self.segments.ids();
        let mut asks = self.handover.next_turn(&self.context, &ids, true);
        let shows_segments = self.stop.as_ref().is_some_and(|stop| stop.shows_segments(&self.context, ids.len()));
        for id in ids {
            let Some(segment) = self.segments.find(&id) else { continue };
            let is_kept = !segment.held.is_empty() && !self.facts().may_abandon(&id);
            let confirmed = segment.handed_over_to(&self.members);
            if !segment.quarantined.is_empty() || (is_kept && confirmed.is_empty()) {
                progress.note_unsent(id.window);
            }
            if !is_kept {
                continue;
            }
            let copies = confirmed.iter().filter(|node| self.members.has_weight(**node)).count();
            progress.copies = progress.copies.min(copies);
            let lacking = leaving.map_or(usize::from(confirmed.is_empty()), |need| need.wanted.saturating_sub(copies));
            if lacking == 0 || !shows_segments || !asks.is_turn_of(id) {
                continue;
            }
            let chosen = self.choose_takers(&id, &confirmed, leaving.map(|_| lacking));
            let Some(segment) = self.segments.find_mut(&id) else { continue };
            chosen.into_iter().for_each(|node| asks.add(&self.context, (id, &mut *segment), node));
        }
        let boot = self.context.boot;
        asks.send(scope!(self), Intent::Handoff(boot));
        progress
    }

    /// Returns the nodes to ask for a segment: one, or those for the confirmations that a leaving node is `lacking`.
    fn choose_takers(&self, id: &SegmentId, confirmed: &[NodeId], lacking: Option<usize>) -> Vec<NodeId> {
        let Some(stop) = &self.stop else { return Vec::new() };
        let (members, order) = (&self.members, self.facts().order(id));
        let able = order.all().iter().copied().filter(|node| members.is_able(*node));
        let Some(lacking) = lacking else { return stop.choose(&self.context, able).into_iter().collect() };
        let is_taker = |node: &NodeId| members.has_weight(*node) && members.is_staying(*node);
        stop.choose_several(&self.context, able.filter(is_taker).filter(|node| !confirmed.contains(node)), lacking)
    }

    /// Records in this node's row of the member table which query answers are complete without this node. From now on,
    /// the node's data does not change.
    fn tell(&mut self, change: impl FnOnce(&mut MemberRow)) {
        if self.has_unknown_loss() {
            return self.end_stop(false);
        }
        self.change_mine(change);
        if self.members.mine().relies_on_takers() {
            self.name_takers();
        }
        self.set_stop_step(Step::Telling { since: self.context.now.instant });
    }

    /// Tells whether to stop waiting for a member that knows this node's final row. While the row can be saved and a member
    /// stays up, the node uses all the time of its stop.
    fn is_telling_over(&self, since: Instant, is_late: bool) -> bool {
        let has_listener = self.members.live().any(|node| self.members.is_staying(node));
        let can_save = self.members.is_mine_published() || self.disk.is_writable();
        self.context.ago(since) >= TELLING_MIN && (is_late || !has_listener || !can_save)
    }

    /// Sends the member table, with this node's final row, to a few members. They pass it on to the others, so those
    /// that keep running come first.
    fn send_last_row(&mut self) {
        if !self.members.is_mine_published() {
            return;
        }
        let mut live: Vec<_> = self.members.live().collect();
        live.sort_by_key(|node| (!self.members.is_staying(*node), !self.members.has_weight(*node)));
        for node in live.into_iter().take(TOLD_AT_ONCE) {
            self.members.send_rows(&mut self.context, node, false);
        }
    }

    /// Handles the news that another member has this node's row. If the stop was waiting for this, it ends.
    pub(super) fn on_row_known(&mut self) {
        if self.stop.as_ref().is_some_and(|stop| matches!(stop.step(), Step::Telling { .. })) {
            self.end_stop(true);
        }
    }

    /// `is_told` tells whether another member has this node's final row. If not, the node takes the row back.
    fn end_stop(&mut self, is_told: bool) {
        let mine = self.members.mine();
        let clean = is_told && !mine.has_unsent();
        if !is_told && mine.mark.is_some() {
            let state = if mine.has_handed_over() { MemberState::Joined } else { mine.state };
            self.change_mine(|mine| (mine.state, mine.mark) = (state, None));
        }
        self.set_stop_step(Step::Closing { since: self.context.now.instant, clean });
        self.journal.acknowledge_all(scope!(self));
        self.persist_state();
        self.expiry.persist(&mut self.context);
        self.announce_changes();
        self.close_if_persisted(true);
    }

    /// Ends the stop once the final state is on disk, or once its write has failed.
    pub(super) fn close_if_persisted(&mut self, is_durable: bool) {
        let is_writing = self.persistence.is_writing() || self.expiry.is_writing();
        if !is_writing && (!self.persistence.is_changed() || !is_durable) {
            self.close();
        }
    }

    fn close(&mut self) {
        if let Some(Step::Closing { clean, .. }) = self.stop.as_ref().map(Stopping::step) {
            self.set_stop_step(Step::Done);
            self.context.output(Output::Stopped { clean });
        }
    }

    fn set_stop_step(&mut self, step: Step) {
        if let Some(stop) = &mut self.stop {
            stop.set_step(step);
        }
    }
}

/// Maximum number of members that are told when this node begins to stop. Only members that stop at the same time need
/// to know, and larger meshes are rarely stopped as a whole.
const ANNOUNCED_TO_MAX: usize = 64;
/// Number of copies that a node of weight 0 must leave behind, if the mesh keeps as many. The loss of one disk must not
/// lose its records.
const COPIES_TO_LEAVE_MIN: usize = 2;
/// How often a stopping node checks whether it can exit.
const STOP_TICK: Duration = Duration::from_millis(100);
/// Number of members that get this node's final row at a time.
const TOLD_AT_ONCE: usize = 8;
/// Minimum time to wait until another member knows that this node has stopped cleanly. If none does, the others treat
/// the node as away.
const TELLING_MIN: Duration = Duration::from_secs(2);
/// Maximum time between two attempts to tell other members.
const TELLING_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Maximum time to wait until the last state is durable. A disk that does not answer must not block the stop.
const CLOSING_MAX: Duration = Duration::from_secs(2);
