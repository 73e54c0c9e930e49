//! A forwarder: stores the lines of its host, and sends them as `node/input/intake/src/forwarding/sender.rs` does.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logmesh_protocol::forwarding::{Holdings, Outbox, Reply, Report, Sent};
use logmesh_protocol::segment::{SegmentId, Window};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::{Instant, Now, Timestamp};
use rand::RngExt;

use super::{Forwarders, REPORT_INTERVAL, Record};
use crate::world::World;

#[derive(Default)]
pub(super) struct Forwarder {
    pub(super) credential: usize,
    /// The member whose links it shares.
    pub(super) beside: u16,
    /// The records of each batch.
    pub(super) store: BTreeMap<SegmentId, Vec<Vec<usize>>>,
    settings: BTreeMap<String, Vec<u8>>,
    /// The records that are only in the files of the host.
    pub(super) unread: Vec<usize>,
    /// `None` while it is down.
    pub(super) outbox: Option<Outbox>,
    /// The part of the segments of new batches.
    part: u32,
    member: u16,
    /// When it has sent the request that it waits for.
    pub(super) sent_at: Option<Timestamp>,
    next_report: Timestamp,
    down_until: Timestamp,
    /// Set while it stops cleanly.
    pub(super) stops_until: Option<Timestamp>,
    pub(super) cut_until: Timestamp,
    pub(super) deaf_until: Timestamp,
    pub(super) ahead_until: Timestamp,
}

/// A request of a forwarder.
pub(super) struct Request {
    pub(super) host: usize,
    pub(super) member: u16,
    pub(super) report: Report,
    /// The records of each batch.
    pub(super) batches: Vec<Vec<usize>>,
    sent: Vec<Sent>,
    pub(super) at: Timestamp,
}

impl Forwarders {
    /// Lets a forwarder act for one tick.
    pub(super) fn drive(&mut self, world: &mut World, host: usize) {
        let (time, it) = (self.now, &mut self.hosts[host]);
        let now = it.now(time);
        for _ in 0..if self.is_writing && self.rng.random_bool(0.2) { self.rng.random_range(1..=4) } else { 0 } {
            it.unread.push(self.records.len());
            self.waiting.insert(self.records.len());
            self.records.push(Record { credential: it.credential, time: now.timestamp, ..Record::default() });
        }
        if time < it.down_until {
            return;
        }
        if it.outbox.is_none() {
            it.outbox.insert(Outbox::new(&it.settings, holdings(&it.store))).begin(now.instant, self.rng.random());
            it.part += 1;
        }
        it.collect(&self.records);
        it.look(now);
        match it.sent_at {
            Some(at) if time > at.saturating_add(ANSWER_TIME_MAX) => self.on_failure(world, host),
            Some(_) => {}
            None => self.send(world, host),
        }
    }

    /// Passes a reply to its forwarder, unless it is lost.
    pub(super) fn on_reply(&mut self, world: &mut World, request: &Request, reply: Option<Reply>) {
        let arrives = self.passes(world, request.member, self.hosts[request.host].beside);
        let it = &mut self.hosts[request.host];
        let (now, is_awaited) = (it.now(self.now), it.sent_at == Some(request.at));
        let reply = reply.filter(|_| arrives && is_awaited && self.now >= it.deaf_until);
        let Some((reply, outbox)) = reply.zip(it.outbox.as_mut()) else {
            if is_awaited {
                self.on_failure(world, request.host);
            }
            return self.doubt(request);
        };
        let before = outbox.unconfirmed().0;
        outbox.handle_reply(now, &request.sent, &reply);
        it.sent_at = None;
        if reply.receipt > Some(reply.settled) {
            self.doubt(request);
        }
        self.check_confirmed(world, request.host, &before);
    }

    /// Allows the records of a request to be stored again.
    pub(super) fn doubt(&mut self, request: &Request) {
        let store = &self.hosts[request.host].store;
        let whole = request.sent.iter().filter_map(|sent| store.get(&sent.segment)?.get(sent.seq as usize));
        whole.flatten().for_each(|record| self.records[*record].may_repeat = true);
    }

    fn send(&mut self, world: &mut World, host: usize) {
        let it = &mut self.hosts[host];
        let (now, Some(outbox)) = (it.now(self.now), &mut it.outbox) else { return };
        let due = outbox.due();
        let due = due.iter().flat_map(|(segment, seqs)| seqs.iter().map(|seq| outbox.to_send(*segment, seq)));
        let sent = Vec::from_iter(due.take(BATCHES_MAX));
        if sent.is_empty() && self.now < it.next_report {
            return;
        }
        let records = |sent: &Sent| {
            let all = (0..).zip(&it.store[&sent.segment][sent.seq as usize]);
            all.filter(|(at, _)| sent.records.as_ref().is_none_or(|rest| rest.contains(*at)))
                .map(|(_, it)| *it)
                .collect()
        };
        let (batches, mut report) = (sent.iter().map(records).collect(), outbox.report(now, &sent));
        (it.sent_at, it.next_report) = (Some(self.now), self.now.saturating_add(REPORT_INTERVAL));
        if let Some(until) = it.stops_until.take_if(|_| outbox.unsent().0.is_empty() && !report.is_held_up) {
            report.has_stopped = true;
            it.crash(until);
        }
        let (beside, member, is_cut) =
            (it.beside, it.member, self.now < it.cut_until || self.cut.contains(&world.age()));
        let request = Request { host, member, report, batches, sent, at: self.now };
        if is_cut || !self.passes(world, beside, member) || !self.receive(world, request) {
            self.on_failure(world, host);
        }
    }

    fn on_failure(&mut self, world: &World, host: usize) {
        let it = &mut self.hosts[host];
        it.outbox.iter_mut().for_each(Outbox::handle_failure);
        (it.sent_at, it.next_report) = (None, self.now);
        if self.rng.random_bool(0.3) {
            it.member = self.rng.random_range(world.indices());
        }
    }
}

impl Forwarder {
    pub(super) fn new(credential: usize, beside: u16) -> Self {
        Self { credential, beside, member: beside, ..Self::default() }
    }

    pub(super) fn crash(&mut self, until: Timestamp) {
        (self.outbox, self.sent_at, self.down_until) = (None, None, until);
    }

    pub(super) fn empty(&mut self, until: Timestamp) {
        self.crash(until);
        (self.store, self.settings) = Default::default();
    }

    /// Returns another host with a copy of the disk.
    pub(super) fn cloned(&self, beside: u16) -> Self {
        let (store, settings) = (self.store.clone(), self.settings.clone());
        Self { store, settings, part: self.part, ..Self::new(self.credential, beside) }
    }

    fn now(&self, time: Timestamp) -> Now {
        let timestamp = time.saturating_add(if time < self.ahead_until { CLOCK_ERROR } else { Duration::ZERO });
        Now { instant: Instant::from_nanos(time.as_nanos().unsigned_abs()), timestamp }
    }

    fn collect(&mut self, records: &[Record]) {
        let window = |record: &usize| Window::of(records[*record].time);
        for batch in std::mem::take(&mut self.unread).chunk_by(|one, other| window(one) == window(other)) {
            let id = SegmentId { window: window(&batch[0]), part: self.part, ..SegmentId::from_bytes(&[0; _]) };
            let batches = self.store.entry(id).or_default();
            batches.push(batch.to_vec());
            self.part += u32::from(batches.len() >= SEGMENT_BATCHES_MAX);
        }
    }

    /// Learns of new batches, deletes old ones, and saves.
    fn look(&mut self, now: Now) {
        let Some(outbox) = &mut self.outbox else { return };
        outbox.update(holdings(&self.store));
        outbox.advance(now.instant, Some(now));
        // Every third forwarder has too small a budget for a restore.
        let budget = if self.credential % 3 == 2 { SEGMENT_BATCHES_MAX as u64 } else { BUDGET_BATCHES };
        for (segment, _) in outbox.surplus(budget, &BTreeSet::new()) {
            self.store.remove(&segment);
            self.part += u32::from(segment.part == self.part);
        }
        self.settings.extend(outbox.changes());
        self.settings.retain(|_, value| !value.is_empty());
        outbox.on_saved();
    }
}

/// Each batch counts as one byte.
fn holdings(store: &BTreeMap<SegmentId, Vec<Vec<usize>>>) -> Holdings {
    store.iter().map(|(id, batches)| (*id, SeqSet::from_range(0..batches.len() as u32), batches.len() as u64)).collect()
}

/// Maximum batches of a request.
const BATCHES_MAX: usize = 16;
const SEGMENT_BATCHES_MAX: usize = 40;
const BUDGET_BATCHES: u64 = 400;
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// The time by which a wrong clock is ahead.
const CLOCK_ERROR: Duration = Duration::from_secs(25);
