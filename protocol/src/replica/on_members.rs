//! Reactions to changes of the membership: a peer comes, goes or restarts, or the member table changes.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Replica;
use super::interface::{Announcement, Peer};
use super::members::{Change, TableChange};
use crate::id::NodeId;
use crate::member::{MemberRow, MemberState, MemberTable};
use crate::message::Message;

impl Replica {
    pub(super) fn on_peers(&mut self, news: Vec<(NodeId, Peer)>) {
        let mut is_ability_changed = false;
        for (node, seen) in news {
            is_ability_changed |= node != self.context.id && self.on_peer(node, seen);
        }
        self.follow_level();
        self.members.exchange(&mut self.context);
        if !self.members.is_known() && self.members.is_table_shared() {
            // A peer has the same table, so it has this node's row. The peer's message about this may have been lost.
            self.on_members_known(self.members.digest());
        }
        if is_ability_changed {
            self.push.on_ability_changed();
        }
    }

    /// Handles what gossip says about a peer. Tells whether the set of nodes that can take batches may have changed.
    fn on_peer(&mut self, node: NodeId, mut seen: Peer) -> bool {
        // A refused peer counts as away.
        seen.live &= self.levels().with(seen.said.levels).is_ok();
        let boot = self.members.boot(node);
        let heard = self.members.hear(&mut self.context, node, seen);
        if self.members.boot(node) != boot {
            self.segments.forget_totals();
            self.push.reopen_all();
        }
        self.deletions.hear(&self.context, &self.members, node);
        self.policies.hear(&self.members, node);
        match heard.change {
            Some(Change::Restarted) => self.push.on_restarted(&mut self.context, &self.members, node),
            Some(Change::Returned) => self.push.on_returned(&mut self.context, &self.members, node),
            Some(Change::Gone) => self.on_gone(node),
            None => {}
        }
        if matches!(heard.change, Some(Change::Restarted | Change::Returned)) {
            self.compare_soon(node);
            self.deletions.on_returned(&mut self.context, &self.members, node);
            self.policies.on_returned(&mut self.context, node);
        }
        heard.is_ability_changed
    }

    /// After a node has gone away, starts repair rounds with the other holders of its newest segments, because each of
    /// them may have batches that the others lack.
    fn on_gone(&mut self, node: NodeId) {
        self.push.on_gone(&self.context, node);
        self.fetches.give_up(node);
        let mut partners = BTreeSet::new();
        let newest = self.segments.iter().rev().filter(|(id, _)| id.origin() == node).map(|(id, _)| *id);
        for id in newest.take(NEWEST_COMPARED) {
            let order = self.facts().order(&id);
            partners.extend(order.holders().iter().copied().filter(|holder| self.members.is_live(*holder)));
        }
        partners.into_iter().for_each(|peer| self.rounds.start_soon(&mut self.context, peer, Duration::ZERO));
    }

    /// Starts a repair round with a node that has returned, or after placement has changed. If this node has no
    /// segments, the other node starts the round.
    fn compare_soon(&mut self, node: NodeId) {
        if !self.segments.is_empty() {
            self.rounds.start_soon(&mut self.context, node, Duration::ZERO);
        }
    }

    pub(super) fn on_members(&mut self, from: NodeId, digest: [u8; 16], rows: Vec<MemberRow>, answer: bool) {
        let (knows_mine, has_rows) = (rows.contains(self.members.mine()), !rows.is_empty());
        self.merge_rows(rows);
        if answer {
            if knows_mine {
                self.on_members_known(self.members.digest());
            }
        } else if self.members.digest() == digest {
            self.context.send(from, Message::MembersKnown { digest });
        } else {
            // A peer that has sent only its digest may have rows that this node lacks, so it must answer.
            self.members.send_rows(&mut self.context, from, has_rows);
        }
    }

    /// Handles a message that another member's table has this digest. If it is also the digest of this node's table,
    /// the other member has this node's row.
    pub(super) fn on_members_known(&mut self, digest: [u8; 16]) {
        if digest != self.members.digest() || !self.members.is_mine_published() {
            return;
        }
        if !self.members.is_known() {
            self.members.note_known();
            self.persistence.set_changed(true);
        }
        for segment in self.journal.waiting_segments() {
            self.journal.acknowledge_due(scope!(self), &self.push, segment);
        }
        self.on_row_known();
    }

    pub(super) fn merge_rows(&mut self, rows: Vec<MemberRow>) {
        let lost = self.members.unseen_losses(&rows);
        let change = self.members.merge(&mut self.context, rows);
        if change != TableChange::None {
            lost.into_iter().for_each(|node| self.on_disk_lost(node));
            self.check_stops();
        }
        self.on_table_changed(change);
    }

    /// Treats a peer as restarted before gossip says so. Otherwise, this node would announce a table that has the loss, and
    /// leave out the heads of the segments that have lost a copy.
    fn on_disk_lost(&mut self, node: NodeId) {
        self.segments.iter_mut().for_each(|(_, segment)| segment.forget_evidence(node));
        self.push.on_restarted(&mut self.context, &self.members, node);
        self.push.on_ability_changed();
        self.compare_soon(node);
    }

    pub(super) fn forget(&mut self, node: NodeId) {
        let change = self.members.remove(&mut self.context, node, MemberTable::depart);
        self.on_table_changed(change);
    }

    pub(super) fn replace(&mut self, lost: NodeId) {
        let change = self.members.replace(&mut self.context, lost);
        self.on_table_changed(change);
    }

    pub(super) fn leave(&mut self) {
        if self.members.mine().state == MemberState::Joined {
            self.change_mine(|mine| mine.state = MemberState::Leaving);
        }
    }

    /// Changes this node's row of the member table. Other nodes learn of the change once the row is durable.
    pub(super) fn change_mine(&mut self, change: impl FnOnce(&mut MemberRow)) {
        let change = self.members.change_mine(&mut self.context, change);
        self.on_table_changed(change);
    }

    pub(super) fn on_table_changed(&mut self, change: TableChange) {
        match change {
            TableChange::None => {}
            TableChange::Rows => {
                self.persistence.set_changed(true);
                // Whether a segment is finished depends on members without a place, too.
                self.push.reopen_all();
            }
            TableChange::Placement => {
                self.persistence.set_changed(true);
                self.segments.forget_orders();
                self.share.on_placement_changed(self.members.places(), self.context.config.copies);
                self.journal.on_placement_changed(self.context.id, self.members.places());
                self.push.on_placement_changed(&mut self.context);
                let live: Vec<_> = self.members.live().collect();
                live.into_iter().for_each(|node| self.compare_soon(node));
            }
        }
    }

    pub(super) fn tick_members(&mut self) {
        for node in self.members.find_departed(&mut self.context, self.disk.state()) {
            let change = self.members.remove(&mut self.context, node, MemberTable::give_up);
            self.on_table_changed(change);
        }
        for node in self.members.find_retired(&self.context, self.is_damaged()) {
            let change = self.members.remove(&mut self.context, node, MemberTable::retire);
            self.on_table_changed(change);
        }
        if self.members.tidy(&self.context) {
            self.rounds.forget_departed(&self.members);
            self.forget_takers();
        }
    }

    /// Announces and persists what has changed, at limited intervals.
    pub(super) fn announce_changes(&mut self) {
        if !self.announced.must_wait(&mut self.context) {
            let said = self.announcement();
            self.announced.announce(&mut self.context, &self.members, said);
        }
        if self.persistence.is_due(&self.context, &self.members) {
            self.persist_state();
        }
    }

    fn is_damaged(&self) -> bool {
        self.segments.quarantined().next().is_some() || self.has_unknown_loss()
    }

    fn announcement(&self) -> Announcement {
        let (heads, settled) = (self.push.open_heads(self.facts()), self.is_settled());
        Announcement {
            members: self.members.digest(),
            deletions: self.deletions.durable_digest(),
            erased: self.erased(),
            policies: self.policies.table().digest(),
            at: self.announced.at(),
            heads,
            clean: self.members.mine().mark.is_some()
                && !self.members.mine().has_unsent()
                && self.members.is_mine_published(),
            disk: self.disk.state(),
            fill: self.fill(),
            settled,
            damaged: self.is_damaged(),
            levels: self.levels(),
            clock_unconfirmed: !self.context.sure.is_trusted(self.context.now),
        }
    }
}

/// Maximum number of segments for which [`Replica::on_gone`] looks up the other holders, to start repair rounds with
/// them.
const NEWEST_COMPARED: usize = 64;
