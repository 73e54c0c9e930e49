//! The part of a member that serves forwarders, as `node/src/http/forwarders.rs` and `node/src/shell/forwarders.rs` do.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_protocol::forwarding::{Confirmations, Details, Fate, Receipts, Refusal, Reply, Roster, Row};
use logmesh_protocol::id::Boot;
use logmesh_protocol::replica::{MemberState, Replica, Ticket};
use logmesh_protocol::time::Timestamp;
use rand::RngExt;

use super::host::Request;
use super::{FUTURE_MAX, Forwarders};
use crate::world::{World, node};

#[derive(Default)]
pub(super) struct Member {
    pub(super) roster: Roster,
    pub(super) receipts: Receipts,
    confirmations: Confirmations,
    boot: Option<Boot>,
    run: String,
    /// The run of each peer, and the place in its changes.
    cursors: BTreeMap<u16, (String, u64)>,
    saved: (Vec<Row>, Vec<Fate>, Confirmations),
    disk_replaced_at: u64,
}

/// A request whose records a member stores.
pub(super) struct Pending {
    pub(super) request: Request,
    run: String,
    ticket: Option<Ticket>,
    records: Vec<usize>,
    /// The hashes of the batches without refused records.
    whole: Vec<u128>,
    refusals: BTreeMap<u32, Refusal>,
    has_repeats: bool,
}

impl Forwarders {
    /// Starts this part again on the members that have restarted.
    pub(super) fn follow_members(&mut self, world: &World) {
        for (index, host) in world.indices().zip(world.hosts.values()) {
            let member = self.members.entry(index).or_default();
            let is_alone = |it: &Replica| {
                it.members_table()
                    .members()
                    .all(|row| row.node == host.id || row.weight == 0 || row.state != MemberState::Joined)
            };
            if host.config.copies == 1 || (world.age() > MEETING_TIME && serving(world, index).is_some_and(is_alone)) {
                self.copies_min = 1;
            }
            if member.boot != Some(host.boot) {
                let has_disk = member.disk_replaced_at == host.replaced_at;
                let saved = if has_disk { member.saved.clone() } else { Default::default() };
                let (run, mut roster) = (self.rng.random::<u64>().to_string(), Roster::default());
                saved.0.iter().for_each(|row| roster.merge(row.clone()));
                let (receipts, cursors) = (Receipts::new(run.clone(), saved.1.clone()), BTreeMap::new());
                *member = Member {
                    roster,
                    receipts,
                    confirmations: Confirmations::begin(saved.2.clone(), host.now(world.nanos).timestamp),
                    boot: Some(host.boot),
                    run,
                    cursors,
                    saved,
                    disk_replaced_at: host.replaced_at,
                };
            }
        }
    }

    /// Begins to store a request. Returns false if the member does not take it.
    pub(super) fn receive(&mut self, world: &mut World, request: Request) -> bool {
        let (index, credential) = (request.member, self.hosts[request.host].credential);
        let is_busy = self.pending.iter().any(|it| (it.request.member, it.request.host) == (index, request.host));
        if is_busy || serving(world, index).is_none() {
            return false;
        }
        let (now, id) = (world.hosts[&node(index)].now(world.nanos).timestamp, credential.to_string());
        self.credentials[credential].was_ahead |= request.report.clock > self.now;
        self.credentials[credential].has_stopped = request.report.has_stopped;
        self.has_skew |= now != self.now;
        let Member { roster, run, confirmations, .. } = self.members.entry(index).or_default();
        confirmations.on_report(world.hosts[&node(index)].now(world.nanos), request.report.taken);
        let mut row = roster.row(&id).cloned().unwrap_or_else(|| Row::new(&id, "", &id, now));
        row.touch(now);
        row.apply(&request.report, now);
        roster.merge(row);
        roster.on_report(&id, &request.report);
        let (run, (records, whole, refusals)) = (run.clone(), Default::default());
        let mut pending = Pending { request, run, ticket: None, records, whole, refusals, has_repeats: false };
        self.sort(&mut pending, credential, now);
        let copies = world.hosts[&node(index)].config.copies.min(2);
        pending.ticket = (!pending.records.is_empty()).then(|| world.append(index, copies));
        self.pending.push(pending);
        true
    }

    /// Decides which records to store, to refuse and to leave out.
    fn sort(&mut self, pending: &mut Pending, credential: usize, now: Timestamp) {
        let Request { member, batches, report, .. } = &pending.request;
        let stored = self.members[member].roster.unanswered(&credential.to_string());
        let is_strict = self.now < self.credentials[credential].refused_until;
        for (at, batch) in batches.iter().enumerate() {
            let hash =
                batch.iter().fold(1_u128, |hash, record| hash.wrapping_mul(1_000_003).wrapping_add(*record as u128));
            if stored.contains(&hash) {
                pending.has_repeats = true;
                continue;
            }
            let mut refused = Vec::new();
            for (place, index) in (0..).zip(batch) {
                let record = &mut self.records[*index];
                if record.time > now.saturating_add(FUTURE_MAX) || (is_strict && index.is_multiple_of(3)) {
                    record.was_refused = true;
                    refused.push(place);
                } else if report.first_resent.is_some_and(|first| first <= at) && !self.waiting.contains(index) {
                    pending.has_repeats = true;
                } else {
                    pending.records.push(*index);
                }
            }
            match Refusal::of(refused.into_iter().collect(), batch.len() as u32) {
                Some(refusal) => _ = pending.refusals.insert(at as u32, refusal),
                None => pending.whole.push(hash),
            }
        }
    }

    /// Answers the requests whose appends have ended.
    pub(super) fn answer_pending(&mut self, world: &mut World) {
        for pending in std::mem::take(&mut self.pending) {
            let index = pending.request.member;
            let is_running = world.is_up(index) && self.members[&index].run == pending.run;
            let copies = pending.ticket.map_or(Some(Some(2)), |ticket| world.answers.get(&ticket).copied());
            if is_running && copies.is_none() {
                self.pending.push(pending);
                continue;
            }
            if let Some(ticket) = pending.ticket.filter(|_| copies.flatten().is_some()) {
                // The forwarder may have given this request up, and another member may have been faster.
                if self.hosts[pending.request.host].sent_at != Some(pending.request.at) {
                    self.doubt(&pending.request);
                }
                self.on_stored(world, &pending.records, ticket);
            }
            let reply = copies.flatten().filter(|_| is_running).and_then(|copies| self.reply(world, &pending, copies));
            self.on_reply(world, &pending.request, reply);
        }
    }

    fn reply(&mut self, world: &World, pending: &Pending, copies: u8) -> Option<Reply> {
        let Request { member, host, report, .. } = &pending.request;
        let (id, host, member) =
            (self.hosts[*host].credential.to_string(), &world.hosts[&node(*member)], self.members.get_mut(member)?);
        let (replica, now) = (host.replica.as_ref()?, host.now(world.nanos));
        member.roster.on_stored(&id, pending.whole.iter().copied());
        let receipt = (copies < 2 || pending.has_repeats).then(|| member.receipts.issue());
        let settled = member.receipts.settle(replica);
        if receipt > Some(settled) {
            member.saved.1 = member.receipts.list();
        }
        let taken = Some(member.confirmations.issue(now));
        member.saved.2 = member.confirmations.clone();
        let details = Details {
            taken,
            member: Some(host.id),
            clock: now.timestamp,
            records: pending.records.len() as u64 * LINES_PER_RECORD,
            refusals: pending.refusals.clone(),
            fates: member.receipts.judge(replica, now.instant, &report.inquiries),
            ..member.roster.orders(&id, report, self.resend)
        };
        Some(Reply { run: member.receipts.run().to_owned(), receipt, settled, details, ..Reply::default() })
    }

    /// Lets each member ask two others for their changes, and then tidy and save its roster.
    pub(super) fn exchange(&mut self, world: &World) {
        for (index, replica) in world.indices().filter_map(|index| Some((index, running(world, index)?))) {
            let (now, mut own) =
                (world.hosts[&node(index)].now(world.nanos), self.members.remove(&index).unwrap_or_default());
            own.confirmations.advance(now);
            for peer in [(); 2].map(|()| self.rng.random_range(world.indices())) {
                let is_reached = running(world, peer).is_some()
                    && self.passes(world, index, peer)
                    && self.passes(world, peer, index);
                let Some(other) = self.members.get(&peer).filter(|_| is_reached) else { continue };
                let stamp = own.cursors.get(&peer).filter(|(run, _)| *run == other.run).map_or(0, |(_, stamp)| *stamp);
                let (rows, stamp) = other.roster.changes(stamp, usize::MAX);
                rows.into_iter().for_each(|row| own.roster.merge(row));
                own.cursors.insert(peer, (other.run.clone(), stamp));
                own.receipts.learn(node(peer), now.instant, other.receipts.list());
                own.confirmations.learn(node(peer), now.instant, &other.confirmations);
            }
            own.receipts.settle(replica);
            let others = Confirmations::others(replica);
            // A lost disk or member can take the only knowledge of a confirmation with it.
            let is_whole = others.len() + 1 == world.hosts.len() && world.hosts.values().all(|it| it.replaced_at == 0);
            self.false_rollback = own
                .confirmations
                .judge(&others, self.resend)
                .filter(|_| is_whole && self.resend.is_none())
                .or(self.false_rollback);
            own.saved.2 = own.confirmations.clone();
            let expired = replica.clock_status(now).certain.saturating_sub(FORGET_AFTER * 24);
            own.roster.tidy(now.timestamp, expired, |_| Some(FORGET_AFTER));
            if std::mem::take(&mut own.roster.must_save) || self.rng.random_bool(0.05) {
                own.saved.0 = own.roster.all().cloned().collect();
            }
            self.members.insert(index, own);
        }
    }

    /// Runs `logmesh hosts discard` on the first member.
    pub(super) fn discard(&mut self, credential: usize) {
        self.credentials[credential].is_discarded = true;
        self.members.entry(0).or_default().roster.discard(&credential.to_string(), self.resend);
    }
}

/// Returns the state machine of a member that takes requests. One that has met no other lacks the enrolment keys.
pub(super) fn serving(world: &World, index: u16) -> Option<&Replica> {
    let has_keys = |replica: &Replica| replica.members_table().rows().count() >= world.hosts.len().min(2);
    running(world, index)
        .filter(|it| it.row().state == MemberState::Joined && !world.hosts[&node(index)].is_stopping && has_keys(it))
}

fn running(world: &World, index: u16) -> Option<&Replica> {
    world.hosts[&node(index)].replica.as_ref().filter(|_| world.hosts.paused_until(index) <= world.nanos)
}

/// Lets a few records reach the limit on repeated lines.
const LINES_PER_RECORD: u64 = 500;
const FORGET_AFTER: Duration = Duration::from_hours(24);
/// The time in which the first members meet.
const MEETING_TIME: Duration = Duration::from_secs(2);
