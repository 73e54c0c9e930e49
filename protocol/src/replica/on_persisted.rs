//! Handles the results of writing the node's state, the expiry state and the shared tables.

use std::time::Duration;

use super::Replica;
use super::context::Timer;
use super::interface::{DiskState, Output, Persistent, StoreFailure};
use super::persistence::Recorded;
use super::saved::RETRY;

impl Replica {
    /// Writes the node's state now, or as soon as the expiry state is durable.
    pub(super) fn persist_state(&mut self) {
        if !self.expiry.is_durable() {
            self.persistence.set_changed(true);
            return;
        }
        let recorded = self.persistence.write(&mut self.context, &self.members, &self.segments);
        recorded.into_iter().for_each(|recorded| self.on_recorded(recorded));
    }

    pub(super) fn on_persisted(&mut self, what: Persistent, outcome: Result<(), StoreFailure>) {
        let outcome = if planted!(FailedPersistIgnored) { Ok(()) } else { outcome };
        match outcome {
            Ok(()) if self.disk.state() == DiskState::Failed => self.disk.note(&mut self.context, DiskState::Writable),
            Ok(()) => {}
            Err(reason) => self.disk.note_failure(&mut self.context, reason),
        }
        match what {
            Persistent::State => self.on_state_persisted(outcome.is_ok()),
            Persistent::Expiry => self.on_expiry_persisted(outcome.is_ok()),
            Persistent::Policies(_) => self.policies.on_persisted(&mut self.context, outcome.is_ok()),
            Persistent::Classes => self.saved_classes.on_written(&self.context, outcome.is_ok()),
            Persistent::Share => self.share.saved.on_written(&self.context, outcome.is_ok()),
            Persistent::Absences => self.members.on_absences_persisted(&self.context, outcome.is_ok()),
            Persistent::Requests => self.requests.saved.on_written(&self.context, outcome.is_ok()),
            Persistent::Scrub => self.scrub.saved.on_written(&self.context, outcome.is_ok()),
            Persistent::Level => self.on_level_persisted(outcome.is_ok()),
            Persistent::Deletions => self.deletions.on_persisted(&mut self.context, outcome.is_ok()),
        }
    }

    fn on_expiry_persisted(&mut self, is_durable: bool) {
        // The node's state may have changed while it could not be written, because the expiry state was not durable
        // yet.
        if self.expiry.on_persisted(&self.context, is_durable) && self.persistence.is_changed() {
            self.persist_state();
        }
        if self.stop.is_some() {
            self.close_if_persisted(true);
        }
    }

    fn on_state_persisted(&mut self, is_durable: bool) {
        if !self.persistence.is_writing() {
            return;
        }
        let recorded = self.persistence.on_written(&mut self.context, is_durable);
        recorded.into_iter().for_each(|recorded| self.on_recorded(recorded));
        if self.stop.is_some() {
            self.close_if_persisted(is_durable);
            self.context.arm(Timer::Stop, Duration::ZERO);
        }
        if self.persistence.is_changed() {
            self.context.arm(Timer::Announce, if is_durable { Duration::ZERO } else { RETRY });
        }
    }

    /// Removes the damaged batches that the durable state lists as missing, and adds this node's row to the member
    /// table.
    fn on_recorded(&mut self, recorded: Recorded) {
        for (segment, seqs) in recorded.damaged {
            self.context.output(Output::Quarantine { segment, seqs });
        }
        // If this node's row has changed since this write, it is published after the next write.
        if recorded.mine != *self.members.mine() || self.members.is_mine_published() {
            return;
        }
        let is_changed = self.persistence.is_changed();
        let change = self.members.publish_mine(&mut self.context);
        self.on_table_changed(change);
        // Publishing the row has changed the member table. This change alone needs no write, because the row itself is
        // already on disk.
        self.persistence.set_changed(is_changed || !self.members.is_mine_published());
    }
}
