//! Connects hosts with the rest of the simulation: delivers packets, completes disk tasks, and performs the actions of
//! hosts.

use std::time::Duration;

use logmesh_protocol::id::{Boot, NodeId};
use logmesh_protocol::message::{self, Intent, Message};
use logmesh_protocol::replica::{Event, Input, Output, Persistent, Replica};
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::time::Instant;

use super::archive::Phase;
use super::{ScheduledEvent, World, slot_of};
use crate::host::{Action, CrashPoint, DiskTask, DiskTaskResult, Host};
use crate::network::{Packet, draw, nanos};

impl World {
    pub(super) fn on_arrival(&mut self, from: NodeId, to: NodeId, packet: Packet) {
        self.mark(&[1, packet.bytes()]);
        if !self.connects(from, to, &packet) {
            return;
        }
        let input = match packet {
            Packet::Message(bytes) => match message::decode(&bytes) {
                Ok(message) => Input::Message { from, message },
                Err(error) => return self.oracle.broken.push(format!("messages can be decoded: {error}")),
            },
            Packet::Batches(frames) => Input::Batches { from, frames },
            Packet::Extent(extent) => Input::Extent { from, extent: extent.id, bytes: extent.content },
        };
        if let Input::Message { message: Message::Have { segments, intent, .. }, .. } = &input {
            self.oracle.quarantines.on_shown(from, to, segments);
            self.oracle.on_relied_on(self.nanos, to, if *intent == Intent::Drop { segments } else { &[] });
        }
        self.deliver(to, input);
    }

    pub(super) fn on_written(&mut self, id: NodeId, boot: Boot) {
        self.mark(&[2]);
        let Some(host) = self.hosts.get_mut(&id).filter(|host| host.replica.is_some() && host.boot == boot) else {
            return;
        };
        if host.stalled_until > self.nanos {
            let until = host.stalled_until;
            self.queue.push(until, ScheduledEvent::FsyncDone { slot: slot_of(id), boot });
            return;
        }
        let (inputs, has_appends) = host.complete_write();
        self.note_durable(id, &inputs);
        if has_appends && self.hosts[&id].crash_point == Some(CrashPoint::Stored) {
            self.note(|| format!("{id:?} crashed after storing an append"));
            self.power_off(id);
            return;
        }
        self.handle_inputs(id, inputs);
    }

    pub(super) fn on_worked(&mut self, id: NodeId, boot: Boot, work: DiskTask) {
        self.mark(&[3]);
        let Some(host) = self.hosts.get_mut(&id).filter(|host| host.replica.is_some() && host.boot == boot) else {
            return;
        };
        if host.stalled_until > self.nanos
            && (work.is_write() || matches!(work, DiskTask::Output(Output::Adopt { .. })))
        {
            let until = host.stalled_until;
            self.queue.push(until, ScheduledEvent::DiskTaskDone { slot: slot_of(id), boot, work: Box::new(work) });
            return;
        }
        if let DiskTask::Output(Output::Drop(segment)) = &work {
            let newer = host.newer_than_drop(segment);
            // A drop must not delete batches that arrived after it was requested, unless the segment has expired.
            if !newer.is_empty() && !self.oracle.is_expired(segment) {
                let broken = format!("a drop deletes no newer batches: {id:?} deletes {newer:?} of {segment:?}");
                self.oracle.broken.push(broken);
            }
        }
        let coalesced = if self.spec.seed >= COALESCE_SEEDS_FROM { host.coalesce_before(&work) } else { None };
        let (mut inputs, packets): DiskTaskResult = host.run_task(work);
        coalesced.into_iter().for_each(|input| inputs.insert(0, input));
        if let [Input::Quarantined { segment, seqs }] = &inputs[..] {
            self.oracle.quarantines.on_removed(self.nanos, id, *segment, seqs);
        }
        self.note_durable(id, &inputs);
        for (to, packet) in packets {
            self.post(id, to, packet);
        }
        self.handle_inputs(id, inputs);
    }

    /// Passes several inputs to a host, and only then performs its outputs.
    fn handle_inputs(&mut self, id: NodeId, inputs: Vec<Input>) {
        let nanos = self.nanos;
        let host = &mut self.hosts[&id];
        inputs.into_iter().for_each(|input| host.handle_input(nanos, input));
        self.drive(id);
    }

    fn note_durable(&mut self, id: NodeId, inputs: &[Input]) {
        for input in inputs {
            let (Input::Stored(stored) | Input::Adopted { batches: Some(stored), .. }) = input else { continue };
            let disk = &self.hosts[&id].disk;
            let whole = stored.iter().filter(|batch| disk.has_intact(batch.segment, batch.seq));
            self.oracle.on_durable(self.nanos, id, whole.map(|batch| (batch.segment, batch.seq)));
        }
    }

    /// Performs all pending actions of a host and schedules its next timeout.
    pub(super) fn drive(&mut self, id: NodeId) {
        let nanos = self.nanos;
        let mut actions = std::mem::take(&mut self.actions);
        let host = &mut self.hosts[&id];
        host.poll_actions(nanos, &mut actions);
        let events = std::mem::take(&mut host.events);
        self.note_clean_stop(id);
        let mut offloaded = Vec::new();
        for event in events {
            self.note(|| format!("{id:?} {event:?}"));
            match event {
                Event::Left => self.check_left(id, self.spec.config.copies),
                Event::Dropped { segment, expired: true } => self.check_expired(id, segment),
                Event::Offloaded(segment) => {
                    self.check_offloaded(id, segment);
                    offloaded.push(segment);
                }
                // The node now uses a different time for expiry. According to the new time, records of the current hour
                // may have expired, so the node may refuse them.
                Event::ClockDoubted { .. } | Event::ClockConfirmed => {
                    let host = &mut self.hosts[&id];
                    host.exempt_until = host.exempt_until.max(self.nanos);
                }
                Event::Departed(other) => self.on_departed(id, other),
                _ => {}
            }
        }
        // For the oracle, a disk keeps what it has offloaded: answers must have it as long as they know that host.
        actions.retain(|action| !matches!(action, Action::Dropped(segment) if offloaded.contains(segment)));
        // First, record the numbers that the host assigned to batches. If one of the actions crashes the host, these
        // batches may already be on its disk.
        for action in actions.extract_if(.., |action| matches!(action, Action::Assigned(..))) {
            self.perform_action(id, action);
        }
        // If the host crashes, its remaining actions are lost.
        let mut remaining = actions.drain(..);
        while remaining.next().is_some_and(|action| self.perform_action(id, action)) {}
        drop(remaining);
        self.actions = actions;
        let host = &mut self.hosts[&id];
        let Some(at) = host.replica.as_ref().and_then(|replica| replica.poll_timeout()) else { return };
        if host.wake.is_none_or(|wake: Instant| at < wake) {
            host.wake = Some(at);
            let wait = Duration::from_nanos(host.clock.until(nanos, at));
            self.schedule(wait, ScheduledEvent::Wake { slot: slot_of(id), at });
        }
    }

    /// Notes a host that declares a clean stop. If it leaves with it, two other disks must have its batches.
    fn note_clean_stop(&mut self, id: NodeId) {
        let host = &mut self.hosts[&id];
        let row = host.replica.as_ref().map(Replica::row).filter(|row| row.mark.is_some());
        host.has_left |= row.is_some_and(|row| row.has_unsent());
        let row = row.filter(|row| !row.has_unsent());
        if row.is_some_and(|row| host.clean_incarnations.insert(row.incarnation) && row.has_handed_over()) {
            self.budgets.on_moved(self.nanos);
            // The check allows for one copy less than its argument.
            self.check_left(id, self.spec.config.copies.min(3));
        }
    }

    /// Checks that a host that leaves has handed over all segments that it may not delete.
    fn check_left(&mut self, id: NodeId, copies: u8) {
        self.expire();
        let held = self.hosts[&id].disk.ids().map(|(segment, ..)| segment);
        let expired: Vec<_> = held.filter(|segment| self.has_expired_by_first_clock(id, segment)).collect();
        expired.into_iter().for_each(|segment| self.oracle.mark_expired(segment));
        self.oracle.on_left((self.nanos, copies), id, &self.hosts);
    }

    fn on_departed(&mut self, observer: NodeId, id: NodeId) {
        self.budgets.on_moved(self.nanos);
        if self.is_first_to_miss(observer, id) && self.has_last_copy(id) {
            self.indispensable.insert(id);
        }
        // The other nodes believe an operator who says that a node is down. If it is still running, they do not know this
        // until one of them hears from it.
        if let Some(host) = self.hosts.get_mut(&id).filter(|_| self.removal_requested.contains(&id)) {
            (host.is_established, self.has_unestablished) = (false, true);
        }
    }

    /// Checks that nothing expires early: a node may delete a segment only when its retention has passed on a correct
    /// clock. A segment that a wrong clock dated into the future expires one retention period after it was written, or after
    /// its window has ended on that clock.
    pub(super) fn check_expired(&mut self, id: NodeId, segment: SegmentId) {
        self.expire();
        let retention = self.retention(segment.class());
        let kept_since = self.nanos.saturating_sub(nanos(retention));
        // Excuse: "Records that a wrong clock has dated into the future are kept for one retention after they were written."
        let is_misdated = segment.window.start() > self.latest().saturating_add(DAY);
        let has_ended = |origin: &Host| segment.is_expired(origin.now(self.nanos).timestamp, retention);
        let is_old =
            || self.oracle.is_older(&segment, kept_since) || self.hosts.get(&segment.origin()).is_some_and(has_ended);
        if (is_misdated && is_old()) || self.has_expired_by_first_clock(id, &segment) {
            self.oracle.mark_expired(segment);
        }
        if !self.oracle.is_expired(&segment) {
            self.oracle.broken.push(format!("nothing expires early: {id:?} has deleted {segment:?}"));
        }
    }

    /// Tells whether a segment that a fast clock has dated has expired on the fast clock of a new host.
    fn has_expired_by_first_clock(&self, id: NodeId, segment: &SegmentId) -> bool {
        // Excuse: "A new node that meets no confirmed clock relies on its own once it has run for a whole retention"
        let (host, retention) = (&self.hosts[&id], self.retention(segment.class()));
        let Some(since) = host.new_since.filter(|_| host.announced.clock_unconfirmed) else { return false };
        // Clocks drift by less than one percent.
        let has_waited = Duration::from_nanos(self.nanos - since) >= retention / 100 * 99;
        let is_dated_ahead = segment.window.start() > host.clock.correct_time(since);
        has_waited && is_dated_ahead && segment.is_expired(host.now(self.nanos).timestamp, retention)
    }

    /// Performs an action of a host. Returns whether the host is still running.
    fn perform_action(&mut self, id: NodeId, action: Action) -> bool {
        match action {
            Action::Send(to, packet) => {
                self.hosts[&id].counters.message_bytes += packet.bytes();
                self.post(id, to, packet);
            }
            Action::DiskTask(work) => {
                self.check_rise(id, &work);
                let host = &self.hosts[&id];
                let takes = if work.is_write() { host.quality.fsync } else { host.quality.read };
                let more = if matches!(work, DiskTask::Output(Output::Drop(_))) { host.drop_slowness } else { 0 };
                let rng = match work {
                    DiskTask::Output(
                        Output::Purge(_) | Output::Persist { what: Persistent::Requests | Persistent::Level, .. },
                    ) => &mut self.random.purges,
                    _ => &mut self.random.disk,
                };
                let wait = draw(takes, rng) + Duration::from_nanos(host.slowness + more);
                let boot = host.boot;
                self.schedule(wait, ScheduledEvent::DiskTaskDone { slot: slot_of(id), boot, work: Box::new(work) });
            }
            Action::Write(bytes) => return self.begin_write(id, bytes),
            Action::Assigned(ticket, segment, seq, batch) => {
                self.oracle.deletions.on_accepted(batch, self.nanos);
                self.oracle.on_assigned(id, ticket, (segment, seq), batch);
            }
            Action::Acknowledged(ticket, copies) => return self.on_acknowledged(id, ticket, copies),
            Action::Refused(ticket) => self.on_refused(id, ticket),
            Action::Announced(said) => {
                self.note_moves(id);
                self.note_heads(id, &said);
                let boot = self.hosts[&id].boot;
                self.hosts[&id].announced = said.clone();
                self.gossip.announce(slot_of(id), boot, said, self.nanos);
            }
            Action::Dropped(segment) => {
                self.expire();
                if self.oracle.is_expired(&segment) {
                    self.expired_count += 1;
                } else {
                    self.oracle.on_dropped((self.nanos, self.spec.config.copies), id, segment, &self.hosts);
                }
            }
            Action::Classes(definitions) => {
                self.check_evictions(id, &definitions);
                self.catch_up(id);
            }
            Action::Archive(step) => self.continue_step(id, Phase::Begin(step)),
            Action::Deletions => self.check_requests(id),
            Action::Broken(what) => self.oracle.broken.push(what),
            Action::Stopped(clean) => {
                self.note(|| format!("{id:?} stopped, clean: {clean}"));
                self.stopped.insert(id, clean);
                self.power_off(id);
                return false;
            }
        }
        true
    }

    fn begin_write(&mut self, id: NodeId, bytes: u64) -> bool {
        let host = &self.hosts[&id];
        let boot = host.boot;
        let transfer = bytes * 1_000_000_000 / host.quality.bytes_per_second.max(1);
        let wait = draw(host.quality.fsync, &mut self.random.disk) + Duration::from_nanos(transfer + host.slowness);
        let crashes_now = host.crash_point == Some(CrashPoint::Writing);
        self.schedule(wait, ScheduledEvent::FsyncDone { slot: slot_of(id), boot });
        if crashes_now {
            self.note(|| format!("{id:?} crashed during a write"));
            self.power_off(id);
            return false;
        }
        true
    }

    fn post(&mut self, from: NodeId, to: NodeId, packet: Packet) {
        let slowness =
            Duration::from_nanos(self.hosts[&from].slowness + self.hosts.get(&to).map_or(0, |host| host.slowness));
        let [first, second] = self.network.send(self.nanos, (from, to), &packet, &mut self.random.network);
        let (from, to) = (slot_of(from), slot_of(to));
        if let Some(wait) = second {
            self.schedule(wait + slowness, ScheduledEvent::Arrival { from, to, packet: packet.clone() });
        }
        if let Some(wait) = first {
            self.schedule(wait + slowness, ScheduledEvent::Arrival { from, to, packet });
        }
    }
}

const DAY: Duration = Duration::from_secs(86_400);

/// The first seed whose hosts coalesce extents. Lower seeds keep their simulations.
const COALESCE_SEEDS_FROM: u64 = 10_002_000_000_000;
