//! The steps of a clean stop.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Replica;
use super::context::Timer;
use super::handover::ask_to_confirm;
use super::interface::Output;
use super::show::show;
use super::stop::{Step, Stopping};
use crate::id::NodeId;
use crate::message::{Intent, Message};
use crate::segment::SegmentId;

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
        let (step, is_late) = (stop.step(), stop.is_late(&self.context));
        match step {
            Step::Done => return,
            Step::Closing { since, .. } if self.context.ago(since) >= CLOSING_MAX => self.close(),
            Step::Closing { .. } => {}
            Step::Telling { since } if self.context.ago(since) >= TELLING_MAX => self.end_stop(false),
            Step::Telling { .. } => self.send_last_row(),
            Step::HandingOver => {
                // If all other members are away or stopping, none can take over data. The stop then waits only for the
                // store's pending writes.
                let is_alone =
                    !self.members.live().any(|node| self.members.is_staying(node)) && self.journal.is_stored();
                if self.is_handed_over() {
                    self.tell_clean();
                } else if is_late || is_alone {
                    self.end_stop(false);
                }
            }
        }
        self.context.arm(Timer::Stop, STOP_TICK);
    }

    /// Tells whether other nodes have everything that this node has, and asks them to confirm the remaining segments.
    ///
    /// Ignores confirmations from before the stop, because the peer may have dropped the segment since then. Stopping
    /// nodes do not confirm anything, so two of them cannot rely on each other.
    fn is_handed_over(&mut self) -> bool {
        let mut asks: BTreeMap<NodeId, Vec<SegmentId>> = BTreeMap::new();
        let is_pushed = self.push.is_done(self.facts(), &self.journal);
        let mut is_complete = self.segments.is_loaded() && self.journal.is_stored() && is_pushed;
        let Some(stop) = &self.stop else { return false };
        let ids = self.segments.ids();
        let shows_segments = stop.shows_segments(&self.context, ids.len());
        for id in ids {
            let facts = self.facts();
            let Some(segment) = self.segments.find(&id) else { continue };
            is_complete &= segment.quarantined.is_empty();
            if segment.held.is_empty() || facts.is_gone(&id) || segment.is_handed_over(&self.members) {
                continue;
            }
            is_complete = false;
            let order = facts.order(&id);
            let able = order
                .all()
                .iter()
                .copied()
                .filter(|node| self.members.is_able(*node) && self.members.keeps(*node, &id));
            let chosen = stop.choose(&self.context, able).filter(|_| shows_segments);
            if let (Some(node), Some(segment)) = (chosen, self.segments.find_mut(&id)) {
                ask_to_confirm(&self.context, (id, segment), node, &mut asks);
            }
        }
        for (node, segments) in asks {
            let boot = self.context.boot;
            show(scope!(self), node, segments, Intent::Handoff(boot));
        }
        is_complete
    }

    /// Records in this node's row of the member table that query answers are complete without this node. From now on,
    /// the node's data does not change.
    fn tell_clean(&mut self) {
        let losses = self.members.losses();
        self.change_mine(|mine| mine.clean = Some(losses));
        self.set_stop_step(Step::Telling { since: self.context.now.instant });
    }

    /// Sends the member table, with this node's final row, to a few members. They pass it on to the others.
    fn send_last_row(&mut self) {
        for node in self.members.live().take(TOLD_AT_ONCE).collect::<Vec<_>>() {
            self.members.send_rows(&mut self.context, node, false);
        }
    }

    /// Handles the news that another member has this node's row. If the stop was waiting for this, the node has stopped
    /// cleanly.
    pub(super) fn on_row_known(&mut self) {
        if self.stop.as_ref().is_some_and(|stop| matches!(stop.step(), Step::Telling { .. })) {
            self.end_stop(true);
        }
    }

    fn end_stop(&mut self, clean: bool) {
        if !clean && self.members.mine().clean.is_some() {
            self.change_mine(|mine| mine.clean = None);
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
/// How often a stopping node checks whether it can exit.
const STOP_TICK: Duration = Duration::from_millis(100);
/// Number of members that get this node's final row at a time.
const TOLD_AT_ONCE: usize = 8;
/// Maximum time to wait until another member knows that this node has stopped cleanly. If none does, the others treat
/// the node as away.
const TELLING_MAX: Duration = Duration::from_secs(2);
/// Maximum time to wait until the last state is durable. A disk that does not answer must not block the stop.
const CLOSING_MAX: Duration = Duration::from_secs(2);
