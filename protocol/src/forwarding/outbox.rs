//! Knows how far each batch of a forwarder has come: unsent, refused, on one member, or confirmed. It sends nothing.

mod on_reply;
mod saved;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::saved::{Common, Marks};
pub use self::saved::{LOST_KEY, SETTINGS_PREFIX};
use super::checkpoint::{Batches, Checkpoint};
use super::message::{DATED_AHEAD, Inquiry, Report};
use super::receipts::INQUIRIES_MAX;
use super::row::hull;
use crate::segment::SegmentId;
use crate::seq_set::SeqSet;
use crate::time::{Instant, Now, TimeRange, Timestamp};

/// Each segment with its batches, and their size on disk.
pub type Holdings = Vec<(SegmentId, SeqSet, u64)>;

/// The batches of a forwarder.
#[derive(Default)]
pub struct Outbox {
    segments: BTreeMap<SegmentId, Segment>,
    common: Common,
    /// Number of batches that have ever vanished before members had them.
    lost: u64,
    /// See [`Report::taken`].
    taken: Option<Timestamp>,
    /// The segments that differ from the saved ones. `None` if everything is saved.
    unsaved: Option<BTreeSet<SegmentId>>,
    started: Instant,
    is_start_saved: bool,
    may_repeat: bool,
    /// A moment is kept in both clocks, because the wall clock can jump either way.
    checkpoint: Checkpoint<Option<(Instant, Timestamp)>>,
    caught_up: Option<(Instant, Timestamp)>,
    /// When the refused batches are due again, and the pause before that.
    retry: (Option<Instant>, Duration),
}

#[derive(Default)]
struct Segment {
    held: SeqSet,
    bytes: u64,
    confirmed: SeqSet,
    marks: Marks,
    /// The batches that follow the newer ones.
    backlog: SeqSet,
    postponed: SeqSet,
    /// The refused batches that wait for their next attempt.
    resting: SeqSet,
}

/// A batch of a request.
#[derive(Clone, Debug)]
pub struct Sent {
    /// Its segment.
    pub segment: SegmentId,
    /// Its number.
    pub seq: u32,
    /// The indexes of the records that the request has, unless it has all.
    pub records: Option<SeqSet>,
}

/// A number of batches, and their approximate size on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Amount {
    pub batches: u64,
    pub bytes: u64,
}

impl Outbox {
    /// Notes a start of the forwarder, which gets the random `id`.
    pub fn begin(&mut self, now: Instant, id: u32) {
        self.common.lineage.begin(id);
        self.common.receipts.iter_mut().for_each(|receipt| receipt.received = now);
        (self.started, self.may_repeat) = (now, true);
        self.unsaved.get_or_insert_default();
    }

    /// Takes the present content of the store, in the order of the segments. Counts unsent batches that have vanished.
    pub fn update(&mut self, holdings: Holdings) {
        let is_gone = |id: &SegmentId, _: &mut Segment| holdings.binary_search_by_key(id, |(id, ..)| *id).is_err();
        for (id, segment) in Vec::from_iter(self.segments.extract_if(.., is_gone)) {
            self.lose(id, segment.unsent().len());
            self.common.deleted = self.common.deleted.max(segment.marks.taken_at);
            self.unsaved.get_or_insert_default().insert(id);
        }
        for (id, held, bytes) in holdings {
            let segment = self.segments.entry(id).or_default();
            let lost = if held.is_superset(&segment.held) { 0 } else { segment.unsent().difference(&held).len() };
            (segment.held, segment.bytes) = (held, bytes);
            self.lose(id, lost);
        }
    }

    /// Lets time pass. Before the last [`Outbox::update`], the store had all lines of the host up to `collected`.
    pub fn advance(&mut self, now: Instant, collected: Option<Now>) {
        let moment = collected.map(|it| (it.instant, it.timestamp));
        self.caught_up = self.checkpoint.advance(moment, self.unsent().0).flatten();
        if self.retry.0.is_some_and(|at| at <= now) {
            self.retry_refused();
        }
    }

    /// Makes all present batches the backlog.
    pub fn age(&mut self) {
        self.segments.values_mut().for_each(|segment| segment.backlog.clone_from(&segment.held));
    }

    /// Returns the batches to send: the new ones, the backlog from its oldest hour on, the refused ones, and those that the
    /// mesh has lost.
    pub fn due(&self) -> Vec<(SegmentId, SeqSet)> {
        let [mut new, mut backlog, mut refused, mut resent] = [const { Vec::new() }; 4];
        for (id, it) in self.open() {
            let mut due = it.unsent().difference(&it.postponed).difference(&it.resting);
            let kinds =
                [(&mut resent, &it.marks.resent), (&mut refused, &it.marks.refused), (&mut backlog, &it.backlog)];
            for (list, kind) in kinds {
                list.push((*id, due.intersection(kind)));
                due = due.difference(kind);
            }
            new.push((*id, due));
        }
        new.into_iter().rev().chain(backlog).chain(refused).chain(resent).filter(|(_, seqs)| !seqs.is_empty()).collect()
    }

    /// Returns a due batch without the records that members have taken.
    pub fn to_send(&self, segment: SegmentId, seq: u32) -> Sent {
        Sent { segment, seq, records: self.segments.get(&segment).and_then(|it| it.marks.rests.get(&seq)).cloned() }
    }

    /// Returns the batches that no member has in full.
    pub fn unsent(&self) -> (Batches, Amount) {
        self.measure(Segment::unsent)
    }

    /// Returns the batches that are not confirmed.
    pub fn unconfirmed(&self) -> (Batches, Amount) {
        self.measure(|segment| segment.held.difference(&segment.confirmed))
    }

    /// Returns the batches with refused records.
    pub fn refused(&self) -> (Batches, Amount) {
        self.measure(|segment| segment.marks.refused.intersection(&segment.held))
    }

    /// Returns the size of the segments that refused records keep on the disk.
    pub fn pinned_bytes(&self) -> u64 {
        self.refused().0.keys().map(|id| self.segments[id].bytes).sum()
    }

    /// Returns the number of batches that were ever lost, and the hours of those that no operator has given up.
    pub fn lost(&self) -> (u64, Option<TimeRange>) {
        (self.lost, self.common.lost)
    }

    /// Leaves batches out of [`Outbox::due`] until [`Outbox::resume`].
    pub fn postpone(&mut self, batches: &Batches) {
        for (id, seqs) in batches {
            self.segments.entry(*id).and_modify(|segment| segment.postponed = segment.postponed.union(seqs));
        }
    }

    /// Makes the postponed batches due.
    pub fn resume(&mut self) {
        self.segments.values_mut().for_each(|segment| segment.postponed = SeqSet::new());
    }

    /// Makes the refused batches due, because the cause may have gone.
    pub fn retry_refused(&mut self) {
        self.retry.0 = None;
        self.segments.values_mut().for_each(|segment| segment.resting = SeqSet::new());
    }

    /// Counts damaged batches as lost, and never sends them. Leaves out those that members have, or that are counted.
    pub fn give_up(&mut self, batches: &Batches) {
        let unsent =
            |(id, seqs): (&SegmentId, &SeqSet)| Some((*id, seqs.difference(&self.segments.get(id)?.marks.sent)));
        let unsent = Batches::from_iter(batches.iter().filter_map(unsent).filter(|(_, seqs)| !seqs.is_empty()));
        unsent.iter().for_each(|(id, seqs)| self.lose(*id, seqs.len()));
        self.take(&unsent);
    }

    /// Returns the confirmed segments that are `expired`, and the oldest ones without which the rest fits into the budget.
    pub fn surplus(&self, budget_bytes: u64, expired: &BTreeSet<SegmentId>) -> Vec<(SegmentId, SeqSet)> {
        let mut left: u64 = self.segments.values().map(|segment| segment.bytes).sum();
        let confirmed = self.segments.iter().filter(|(_, segment)| segment.confirmed.is_superset(&segment.held));
        let surplus = confirmed.filter(|(id, segment)| {
            let is_surplus = left > budget_bytes || expired.contains(id);
            left -= if is_surplus { segment.bytes } else { 0 };
            is_surplus
        });
        surplus.map(|(id, segment)| (*id, segment.confirmed.clone())).collect()
    }

    /// Returns the fields of a report that follow from the batches.
    pub fn state(&self, now: Now) -> Report {
        let (unsent, amount) = self.unsent();
        let caught_up = self.caught_up.map(|(instant, time)| time.min(now.wall_time_of(instant)));
        // After a restart, members still have the time of an earlier report.
        let old = unsent.keys().next().filter(|id| id.window.end() <= caught_up.unwrap_or(now.timestamp));
        let returned = self.measure(|segment| segment.marks.returned.intersection(&segment.held)).0;
        let stranded = self.common.receipts.iter().filter(|receipt| receipt.is_stranded);
        let vouched = stranded.flat_map(|receipt| receipt.batches.keys()).chain(returned.keys()).min();
        let refused = self.refused().0.into_keys().next();
        Report {
            clock: now.timestamp,
            caught_up,
            oldest_unsent: [old, vouched, refused.as_ref()].into_iter().flatten().min().map(|id| id.window.start()),
            is_held_up: vouched.is_some() || refused.is_some(),
            unsent_bytes: amount.bytes,
            lost_batches: self.lost,
            lost: self.common.lost,
            has_receipts: !self.common.receipts.is_empty(),
            resent: self.common.resent,
            taken: self.taken,
            ..Report::default()
        }
    }

    /// Begins a request with these batches, and returns its report.
    pub fn report(&mut self, now: Now, sent: &[Sent]) -> Report {
        self.common.lineage.reports += 1;
        let is_resent = |it: &Sent| self.segments.get(&it.segment).is_some_and(|of| of.marks.resent.contains(it.seq));
        let lineage = self.common.lineage.up_for(now.instant.since(self.started));
        Report {
            // Otherwise, the next start could look like a copy of this one.
            lineage: self.is_start_saved.then_some(lineage),
            inquiries: self.inquiries(now.instant),
            may_repeat: self.may_repeat,
            first_resent: sent.iter().position(is_resent),
            ..self.state(now)
        }
    }

    fn inquiries(&self, now: Instant) -> Vec<Inquiry> {
        let mut inquiries = Vec::<Inquiry>::new();
        for receipt in self.common.receipts.iter().rev() {
            let (run, records) = (receipt.run.clone(), receipt.records);
            let age_millis = now.since(receipt.received).as_millis() as u64;
            match inquiries.iter_mut().find(|inquiry| inquiry.run == run) {
                Some(inquiry) => inquiry.records = inquiry.records.saturating_add(records),
                None => inquiries.extend(receipt.member.map(|member| Inquiry { member, run, records, age_millis })),
            }
        }
        inquiries.truncate(INQUIRIES_MAX);
        inquiries
    }

    fn lose(&mut self, id: SegmentId, batches: u64) {
        if batches > 0 {
            self.note_loss(TimeRange { start: id.window.start(), end: id.window.end() }, batches);
        }
    }

    /// Notes that records of this time will never reach members.
    pub fn note_loss(&mut self, range: TimeRange, batches: u64) {
        (self.lost, self.common.lost) = (self.lost + batches, Some(hull(range, self.common.lost)));
        self.unsaved.get_or_insert_default();
    }

    /// Notes that records of any time before `now` may never reach members.
    pub fn note_unknown_loss(&mut self, now: Timestamp) {
        self.note_loss(TimeRange { start: Timestamp::default(), end: now.saturating_add(DATED_AHEAD) }, 1);
    }

    fn open(&self) -> impl Iterator<Item = (&SegmentId, &Segment)> {
        self.segments.iter().filter(|(_, segment)| segment.confirmed != segment.held)
    }

    fn measure(&self, select: impl Fn(&Segment) -> SeqSet) -> (Batches, Amount) {
        let (mut batches, mut amount) = (Batches::new(), Amount::default());
        for (id, segment) in self.open() {
            let seqs = select(segment);
            if !seqs.is_empty() {
                amount.batches += seqs.len();
                amount.bytes += segment.bytes * seqs.len() / segment.held.len();
                batches.insert(*id, seqs);
            }
        }
        (batches, amount)
    }

    fn change(&mut self, batches: &Batches, change: impl Fn(&mut Segment, &SeqSet)) {
        for (id, seqs) in batches {
            self.segments.entry(*id).and_modify(|segment| change(segment, seqs));
            self.unsaved.get_or_insert_default().insert(*id);
        }
    }
}

impl Segment {
    fn unsent(&self) -> SeqSet {
        self.held.difference(&self.marks.sent)
    }
}
