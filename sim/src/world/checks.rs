//! Takes samples, and checks the guarantees that must hold at all times.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_protocol::id::NodeId;
use logmesh_protocol::member::{MemberRow, MemberState};
use logmesh_protocol::replica::{Announcement, Replica};
use logmesh_protocol::segment::{SegmentId, Window};

use super::{ScheduledEvent, World, slot_of};
use crate::network::nanos;
use crate::sample::{NodeSample, Sample};

impl World {
    pub(super) fn on_sample(&mut self) {
        let Some(every) = self.spec.sample_every else { return };
        self.schedule(every, ScheduledEvent::Sample);
        self.take_sample();
    }

    /// Takes a sample of the activity since the previous one.
    pub fn take_sample(&mut self) {
        self.check_answer_times();
        let mut nodes = Vec::with_capacity(self.hosts.len());
        for host in self.hosts.values_mut() {
            let counters = std::mem::take(&mut host.counters);
            nodes.push(NodeSample {
                is_up: host.replica.is_some(),
                sees_live: u16::try_from(self.gossip.sees_live(slot_of(host.id))).unwrap_or(u16::MAX),
                accepted: counters.accepted,
                refused: counters.refused,
                push_bytes: counters.push_bytes,
                repair_bytes: counters.repair_bytes,
                message_bytes: counters.message_bytes,
                disk_bytes: host.disk.bytes(),
            });
        }
        let mut ack_micros = std::mem::take(&mut self.clients.ack_micros);
        ack_micros.sort_unstable();
        let sum = |of: fn(&NodeSample) -> u64| nodes.iter().map(of).sum();
        let sample = Sample {
            at: self.age(),
            accepted: sum(|node| u64::from(node.accepted)),
            refused: std::mem::take(&mut self.clients.failed_requests),
            ack_micros,
            copies_reported: std::mem::take(&mut self.clients.copies_reported),
            copies: self.oracle.copies().to_vec(),
            message_bytes: sum(|node| node.message_bytes),
            is_converged: self.is_time_to_compare().then(|| self.divergence().is_none()),
            nodes,
            queries: std::mem::take(&mut self.asked),
        };
        self.samples.push(sample);
    }

    /// Checks the guarantees that must hold at all times.
    pub fn check_always(&mut self) {
        self.expire();
        self.check_answer_times();
        self.check_bounds();
        self.check_placement();
        self.check_heads();
        self.check_deletions();
        self.check_erasures();
        self.check_archive();
        self.check_removals();
        self.check_levels();
        let rewound = self.hosts.values().find(|host| host.replica.as_ref().is_some_and(|it| it.is_rewound()));
        self.oracle
            .broken
            .extend(rewound.map(|host| format!("one writer: {:?} does not know its own batches", host.id)));
    }

    /// Returns whether a row describes a host after it has declared a clean stop.
    pub(super) fn has_stopped_as(&self, row: &MemberRow) -> bool {
        self.hosts[&row.node].clean_incarnations.contains(&row.incarnation)
    }

    /// Returns whether `observer` is the only running host on which a host has departed after its last, clean stop.
    pub(super) fn is_first_to_miss(&self, observer: NodeId, id: NodeId) -> bool {
        let has_departed = |row: &MemberRow| {
            !row.state.is_member() && !row.has_handed_over() && row.incarnation >= self.hosts[&id].start_incarnation
        };
        let running = self.hosts.values().filter_map(|host| host.replica.as_ref());
        let knowing = running.filter(|replica| replica.members_table().row(id).is_some_and(has_departed));
        self.stopped.get(&id) == Some(&true) && knowing.map(Replica::id).eq([observer])
    }

    /// Returns whether a host has a batch that only cleanly stopped hosts have.
    pub(super) fn has_last_copy(&self, id: NodeId) -> bool {
        let others = || self.hosts.values().filter(|host| self.stopped.get(&host.id) != Some(&true));
        let mut held = self.hosts[&id].disk.ids().filter(|(segment, ..)| !self.is_expiring(segment));
        held.any(|(segment, seq, _)| !others().any(|host| host.disk.contains(segment, seq)))
    }

    /// Checks that no queue or table exceeds its limit, and that no cached total is stale.
    fn check_bounds(&mut self) {
        let running = self.hosts.values().filter_map(|host| host.replica.as_ref());
        let sizes = running.flat_map(|replica| replica.footprint().into_iter().map(|size| (replica.id(), size)));
        let beyond = sizes.filter(|(_, size)| size.now > size.most);
        let beyond: Vec<_> = beyond
            .map(|(id, size)| format!("bounded: {id:?} has {} {}; the limit is {}", size.now, size.name, size.most))
            .collect();
        self.oracle.broken.extend(beyond.into_iter().take(1));
        // One host in turn, because this check computes all totals again.
        let turn = (self.age().as_secs() % self.hosts.len() as u64) as usize;
        let stale =
            self.hosts.values().nth(turn).and_then(|host| Some((host.id, host.replica.as_ref()?.stale_total()?)));
        self.oracle.broken.extend(stale.map(|(id, what)| format!("totals are current: on {id:?}, {what}")));
    }

    /// Checks that placement does not depend on which nodes are up. The member table and the policies determine the holders, and
    /// nodes leave the table only if an operator removes or stops them, or after `depart_after`.
    fn check_placement(&mut self) {
        // Clocks drift by less than one percent.
        let may_depart = self.age() >= self.spec.config.depart_after * 99 / 100;
        let mut broken = None;
        for replica in self.hosts.values().filter_map(|host| host.replica.as_ref()) {
            let table = replica.members_table();
            let is_wanted = |row: &MemberRow| row.has_handed_over() || self.removal_requested.contains(&row.node);
            let gone = table.rows().find(|row| !row.state.is_member() && !is_wanted(row));
            if let Some(row) = gone.filter(|_| !may_depart) {
                broken = Some(format!(
                    "liveness never moves placement: {:?} considers {:?} {:?}",
                    replica.id(),
                    row.node,
                    row.state
                ));
            }
            let positions = super::balance::places_of(replica);
            let copies = usize::from(self.spec.config.copies);
            for (segment, holders) in replica.holders().take(PLACEMENTS_CHECKED) {
                let mut order = logmesh_protocol::placement::order(&segment, &positions);
                order.truncate(copies);
                if order != holders {
                    broken = Some(format!(
                        "liveness never moves placement: {:?} places {segment:?} on {holders:?}",
                        replica.id()
                    ));
                }
            }
        }
        self.oracle.broken.extend(broken);
    }

    /// Checks that the heads (batch counts) that a node announces by gossip cover all batches that other holders may
    /// lack. A placement change can violate this briefly, so a batch is reported only if two consecutive checks find
    /// that the same holder lacks it, and no head has covered it in between.
    fn check_heads(&mut self) {
        let before = self.nanos.saturating_sub(nanos(HEADS_SLACK));
        let mut unannounced = BTreeSet::new();
        for host in
            self.hosts.values().filter(|host| self.hosts.paused_until(slot_of(host.id)) <= before && !host.is_stopping)
        {
            let Some(replica) = &host.replica else { continue };
            let own =
                |id: &SegmentId| id.origin() == host.id && id.journal.boot == host.boot && !self.oracle.is_expired(id);
            for (id, holders) in replica.holders().filter(|(id, _)| own(id)) {
                let head = host.announced.heads.get(&(id.window, id.part)).copied().unwrap_or(0);
                let lacking = self.oracle.unannounced(&id, head, holders, before);
                unannounced.extend(lacking.into_iter().map(|(seq, holder)| ((id, seq), holder)));
            }
        }
        let mut twice = unannounced.intersection(&self.unannounced).map(|(position, _)| position);
        let broken =
            twice.next().map(|(id, seq)| format!("heads are announced: the head of {id:?} does not cover batch {seq}"));
        self.oracle.broken.extend(broken);
        self.unannounced = unannounced;
    }

    /// Forgets the batches that [`Self::check_heads`] has found uncovered, if the announcement of `origin` covers them.
    pub(super) fn note_heads(&mut self, origin: NodeId, said: &Announcement) {
        self.unannounced.retain(|((id, seq), _)| {
            id.origin() != origin || said.heads.get(&(id.window, id.part)).is_none_or(|head| head <= seq)
        });
    }

    /// Returns whether the next convergence check is due. These checks are expensive.
    fn is_time_to_compare(&mut self) -> bool {
        let pause = if self.hosts.len() <= 100 { COMPARE_EVERY } else { COMPARE_MANY_EVERY };
        let due = self.nanos.saturating_sub(self.compared_at) >= nanos(pause);
        if due {
            self.compared_at = self.nanos;
        }
        due
    }

    /// Checks that no client waits longer than `ack_timeout`, plus the delays of the disk and of a slow node.
    pub fn check_answer_times(&mut self) {
        let mut late = Vec::new();
        for (ticket, waiting) in self.clients.waiting() {
            let host = &self.hosts[&waiting.node];
            // An append may wait for two earlier writes before its own, and each fsync may take up to three times
            // `p99`.
            let disk = 10 * nanos(host.quality.fsync.p99) + 4 * host.slowness;
            let timeout = nanos(host.config.ack_timeout) + disk + nanos(ANSWER_SLACK);
            if self.nanos > waiting.since.max(host.exempt_until) + timeout {
                late.push(format!(
                    "writable while up: {:?} has not answered {ticket:?} for {:?}",
                    host.id,
                    Duration::from_nanos(self.nanos - waiting.since)
                ));
            }
        }
        self.oracle.broken.extend(late.into_iter().take(1));
    }

    /// Checks that a running node refuses an append only if its disk is full or has failed, if the node is shutting down
    /// or has left the mesh, or if the retention of the records is over. The last can happen if the node's clock was
    /// behind when the client dated them, and is corrected before they arrive.
    pub(super) fn check_refusal(&mut self, id: NodeId, window: Window) {
        let host = &self.hosts[&id];
        let cannot_write = host.disk.is_full || host.disk.check_writable().is_err();
        let is_troubled = cannot_write || self.nanos < host.exempt_until + nanos(ANSWER_SLACK);
        let has_left = host.replica.as_ref().is_some_and(|replica| replica.row().state == MemberState::Left);
        // A new node believes its clock even if it is ahead. Clients date late records by the same clock.
        let now = self.latest().max(host.now(self.nanos).timestamp);
        let is_past = self.first_kept(now).values().any(|first| window < *first);
        if !host.is_stopping && !is_troubled && !has_left && !is_past {
            self.oracle.broken.push(format!("writable while up: {id:?} has refused an append"));
        }
    }
}

/// Number of segments per node whose placement each check verifies.
const PLACEMENTS_CHECKED: usize = 4;
/// Maximum time from an acknowledgement until a head that covers the batch is announced.
const HEADS_SLACK: Duration = Duration::from_secs(1);
const COMPARE_EVERY: Duration = Duration::from_secs(5);
const COMPARE_MANY_EVERY: Duration = Duration::from_secs(60);
/// Time that a healthy node may need for an answer, in addition to `ack_timeout` and the delay of its disk.
const ANSWER_SLACK: Duration = Duration::from_secs(1);
