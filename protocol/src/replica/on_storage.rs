//! Handles batches that arrive, become durable, cannot be stored or are damaged.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::Replica;
use super::context::Timer;
use super::expiry::is_past;
use super::interface::{Append, DiskState, Event, Output, Purpose, StoreFailure, StoredBatch};
use super::serve::Request;
use super::show::seek_quarantined;
use crate::batch::BatchFrame;
use crate::id::NodeId;
use crate::ledger::Inserted;
use crate::member::MemberState;
use crate::merkle::LEAVES_MAX;
use crate::message::Message;
use crate::segment::{ExtentId, SegmentId};
use crate::seq_set::SeqSet;

impl Replica {
    pub(super) fn on_append(&mut self, append: Append) {
        // Refuse the records if their retention is over. Also refuse them if this node is stopping or has left, because
        // it might not replicate them any more.
        let has_left = self.members.mine().state == MemberState::Left;
        let is_alone = planted!(RefusesAlone) && self.members.has_others() && self.members.live().next().is_none();
        let is_ending = self.stop.is_some() || has_left || self.is_rewound();
        if is_ending || is_past(&self.context, append.class, append.window) || is_alone {
            self.context.output(Output::Refuse { ticket: append.ticket, reason: StoreFailure::Refused });
            return;
        }
        if let Some(full) = self.journal.append(&mut self.context, append) {
            self.seals.on_full(full);
        }
    }

    pub(super) fn on_batches(&mut self, from: NodeId, mut frames: Vec<BatchFrame>) {
        frames.retain(|frame| !self.facts().is_gone(&frame.segment) && frame.seq < LEAVES_MAX);
        for frame in &frames {
            let seqs = SeqSet::from_range(frame.seq..frame.seq + 1);
            self.on_arrived(from, &frame.segment, &seqs, frame.body.len() as u64);
        }
        self.receiving.on_batches(scope!(self), from, frames);
    }

    pub(super) fn on_extent(&mut self, from: NodeId, extent: ExtentId, bytes: Bytes) {
        if self.facts().is_gone(&extent.segment) || extent.from >= extent.to || extent.to > LEAVES_MAX {
            return;
        }
        self.on_arrived(from, &extent.segment, &extent.seqs(), bytes.len() as u64);
        self.receiving.on_extent(scope!(self), from, extent, bytes);
    }

    fn on_arrived(&mut self, from: NodeId, segment: &SegmentId, seqs: &SeqSet, bytes: u64) {
        let requested = self.fetches.on_arrived(&self.context, from, (segment, seqs), bytes);
        if requested > 0 {
            self.rounds.note_received(&self.context, from, requested, bytes);
        }
    }

    pub(super) fn on_stored(&mut self, batches: Vec<StoredBatch>) {
        self.add_batches(batches, true);
    }

    /// Adds durable batches to their ledgers. If they `grow_tails`, a seal can begin at once.
    fn add_batches(&mut self, batches: Vec<StoredBatch>, grow_tails: bool) {
        let mut restored: BTreeMap<SegmentId, u64> = BTreeMap::new();
        for batch in batches {
            let StoredBatch { segment: id, seq, entry, from } = batch;
            self.receiving.on_answered(&id, seq);
            self.push.reopen(id);
            self.erasures.on_written(&self.context, id, seq..seq + 1);
            if self.facts().is_gone(&id) {
                if self.facts().has_ledger(&id) {
                    self.segments.insert(&mut self.context, id, (seq, entry), false);
                }
                self.journal.on_stored_too_late(&mut self.context, id, seq);
                continue;
            }
            let was_damaged = self.segments.find(&id).is_some_and(|segment| segment.quarantined.contains(seq));
            *restored.entry(id).or_default() += u64::from(was_damaged);
            let in_flight = from.is_none_or(|from| from == id.origin());
            match self.segments.insert(&mut self.context, id, (seq, entry), in_flight) {
                Inserted::New | Inserted::Same => self.on_durable(&batch, grow_tails),
                Inserted::Different => self.scrub.verify_soon(id),
                Inserted::Beyond => {}
            }
        }
        for (segment, batches) in restored.into_iter().filter(|(_, batches)| *batches > 0) {
            self.context.event(Event::Restored { segment, batches });
            self.push.on_restored(segment);
            self.persistence.set_changed(true);
            self.context.arm(Timer::Announce, Duration::ZERO);
        }
    }

    fn on_durable(&mut self, batch: &StoredBatch, grows_tail: bool) {
        let id = batch.segment;
        self.missing.forget(&id);
        if grows_tail {
            self.seals.on_grown(scope!(self), &self.receiving, id, u64::from(batch.entry.raw_bytes));
        }
        let Some(from) = batch.from else {
            self.on_appended(id, batch.seq);
            return;
        };
        // The store has a peer's batch, so the disk is no longer full. This does not prove that a failed store works
        // again: it may already have had the batch before the failure.
        if self.disk.state() == DiskState::Full {
            self.disk.note(&mut self.context, DiskState::Writable);
        }
        self.receiving.tell_origin(&self.members, from, id);
    }

    fn on_appended(&mut self, id: SegmentId, seq: u32) {
        self.disk.note(&mut self.context, DiskState::Writable);
        if id.journal == self.context.journal() {
            self.push.on_appended(id);
        }
        self.context.arm(Timer::Announce, Duration::ZERO);
        if let Some((id, seq)) = self.journal.on_stored(&mut self.context, id, seq) {
            self.journal.acknowledge(scope!(self), id, seq);
        }
    }

    pub(super) fn on_store_failed(&mut self, from: Option<NodeId>, batches: &[(SegmentId, u32)], reason: StoreFailure) {
        self.disk.note_failure(&mut self.context, reason);
        match from {
            None => self.journal.on_failed(&mut self.context, batches, reason),
            Some(_) => batches.iter().for_each(|(segment, seq)| self.receiving.on_answered(segment, *seq)),
        }
    }

    pub(super) fn on_adopted(&mut self, from: NodeId, extent: ExtentId, batches: Option<Vec<StoredBatch>>) {
        let is_from_peer = self.receiving.on_adopted(&extent);
        let Some(batches) = batches else { return };
        self.erasures.on_replaced(&mut self.context, extent);
        if !self.facts().has_ledger(&extent.segment) {
            return;
        }
        // A restore brings full extents one after the other. Each would look like a full tail, and be sealed again.
        self.add_batches(batches, is_from_peer);
        self.segments.note_extent(extent);
        self.seals.on_adopted(&extent.segment);
        self.receiving.tell_origin(&self.members, from, extent.segment);
    }

    pub(super) fn on_sealed(&mut self, segment: SegmentId, extent: Option<(ExtentId, u64)>) {
        let Some((extent, bytes)) = extent else {
            self.seals.on_failed(&self.context, &segment);
            return;
        };
        // The seal may have read the batches before records were erased from them.
        self.erasures.on_replaced(&mut self.context, extent);
        self.segments.note_extent(extent);
        self.seals.on_sealed(scope!(self), extent, bytes);
        self.seals.tick(scope!(self), &self.receiving);
    }

    /// Tells whether the store may coalesce extents now. That waits during a burst, and is of no use before a stop or a leave.
    pub fn may_coalesce(&self) -> bool {
        !self.context.is_crowded()
            && !self.seals.is_behind()
            && self.stop.is_none()
            && !self.members.is_leaving_itself()
    }

    pub(super) fn on_coalesced(&mut self, extent: ExtentId) {
        self.erasures.on_replaced(&mut self.context, extent);
        self.segments.note_extent(extent);
    }

    pub(super) fn on_offer(&mut self, from: NodeId, extent: ExtentId) {
        if self.seals.wants(&self.segments, &extent) {
            self.context.send(from, Message::Take { extent });
        }
    }

    pub(super) fn on_take(&mut self, from: NodeId, extent: ExtentId) {
        let segment = self.segments.find(&extent.segment);
        if segment.is_some_and(|segment| segment.extents.contains(&(extent.from, extent.to))) {
            self.serving.add(&mut self.context, from, Request::Extent(extent));
        }
    }

    pub(super) fn on_sent(&mut self, to: NodeId, (segment, seqs): (SegmentId, &SeqSet), bytes: u64, purpose: Purpose) {
        match purpose {
            Purpose::Push => self.push.on_sent(scope!(self), to, segment, seqs),
            Purpose::Repair => self.serving.on_sent(&mut self.context, to, (segment, seqs), bytes),
        }
    }

    pub(super) fn on_verified(&mut self, id: SegmentId, damaged: &SeqSet, is_whole: bool) {
        if is_whole {
            self.scrub.on_verified(&mut self.context, &self.segments, id);
        }
        let Some(segment) = self.segments.find_mut(&id) else { return };
        if is_whole {
            segment.verified_at = Some(self.context.now.instant);
            // The store keeps a batch that was reported as damaged if it is intact at the second reading.
            if segment.holds_damaged() {
                segment.quarantined = segment.quarantined.difference(&segment.held.difference(damaged));
                self.persistence.set_changed(true);
            }
        }
        let damaged = damaged.intersection(&segment.held);
        if damaged.is_empty() {
            return;
        }
        let new = damaged.difference(&segment.quarantined);
        segment.quarantined = segment.quarantined.union(&damaged);
        // `damaged` includes batches that were already known to be damaged. They are still on disk because their
        // removal has failed.
        self.persistence.quarantine(&mut self.context, id, &damaged);
        if !new.is_empty() {
            self.rounds.note_damaged(new.len());
            self.context.event(Event::Damaged { segment: id, batches: new.len() });
        }
    }

    pub(super) fn on_quarantined(&mut self, id: SegmentId, seqs: &SeqSet) {
        self.erasures.on_removed(&self.context, &id);
        let Some(segment) = self.segments.find_mut(&id) else { return };
        segment.quarantined = segment.quarantined.union(seqs);
        self.segments.remove(&mut self.context, &id, seqs);
        self.seals.on_grown(scope!(self), &self.receiving, id, 0);
        self.persist_state();
        seek_quarantined(scope!(self));
    }

    pub(super) fn on_dropped(&mut self, id: SegmentId, is_gone: bool) {
        self.erasures.on_removed(&self.context, &id);
        self.segments.on_dropped(&self.context, id, is_gone);
    }

    pub(super) fn on_unreadable(&mut self, id: SegmentId) {
        if planted!(UnreadableTakenForEmpty) {
            self.segments.on_loaded(&mut self.context, id, Vec::new());
            return;
        }
        self.scrub.on_unreadable(&self.context, id);
    }

    pub(super) fn tick_scrub(&mut self) {
        self.scrub.tick(&mut self.context, &self.segments);
        if self.scrub.must_seek(&self.context) {
            for (id, _) in self.segments.select(|it| it.has_damaged).filter(|(_, segment)| segment.holds_damaged()) {
                self.scrub.on_suspect(&self.context, &self.segments, *id);
            }
            seek_quarantined(scope!(self));
        }
    }

    /// Completes the handling of all inputs since the last call: sends new batches to the peers that should hold them,
    /// answers clients, tells peers which batches this node has, and requests missing batches.
    pub(super) fn flush(&mut self) {
        if self.has_begun {
            self.follow_shedding();
        }
        while let Some(segment) = self.push.next_changed() {
            let copies = self.journal.copies_wanted(&segment);
            self.push.assign(scope!(self), segment, copies);
            self.journal.acknowledge_due(scope!(self), &self.push, segment);
        }
        self.push.send(scope!(self), &self.journal);
        self.receiving.tell(&mut self.context, &self.segments);
        let scope = scope!(self);
        match self.disk.is_writable() {
            true => self.fetches.fetch_queued(scope.facts(), &self.receiving),
            false => self.fetches.clear_queue(),
        }
        self.fetches.ask(&mut self.context);
    }
}
