//! Knows how far each stored batch has come: unsent, on one member, or confirmed. Has no clock, and sends nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use data_encoding::HEXLOWER;
use logmesh_api::forwarding::Answer;
use logmesh_protocol::codec;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;
use tokio::time::Instant;

use super::request::UNPACKED_BYTES_MAX;
use crate::checkpoint::Batches;

/// Each segment with its batches, and their size on disk.
pub type Holdings = Vec<(SegmentId, SeqSet, u64)>;

/// The batches of a forwarder.
#[derive(Default)]
pub(super) struct Outbox {
    segments: BTreeMap<SegmentId, Segment>,
    receipts: Vec<Receipt>,
    /// Number of batches that have ever vanished before they were sent.
    pub(super) lost: u64,
    /// The segments whose confirmed batches differ from the saved ones.
    unsaved: BTreeSet<SegmentId>,
}

#[derive(Default)]
struct Segment {
    held: SeqSet,
    bytes: u64,
    confirmed: SeqSet,
    /// The confirmed batches, and those with a receipt.
    sent: SeqSet,
    /// The batches that follow the newer ones.
    backlog: SeqSet,
    postponed: SeqSet,
}

/// Batches that only one member has.
struct Receipt {
    member: String,
    run: String,
    number: u64,
    batches: Batches,
    unpacked_bytes: usize,
    /// The last answer of this run.
    heard: Instant,
}

/// A number of batches, and their approximate size on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Amount {
    pub(super) batches: u64,
    pub(super) bytes: u64,
}

impl Outbox {
    /// Restores the outbox from the settings of the store that begin with [`SETTINGS_PREFIX`].
    pub(super) fn new(settings: &BTreeMap<String, Vec<u8>>, holdings: Holdings) -> Self {
        let restore = |(key, value): (&String, &Vec<u8>)| {
            let id = HEXLOWER.decode(key.strip_prefix(CONFIRMED_PREFIX)?.as_bytes()).ok()?.try_into().ok()?;
            let confirmed: SeqSet = codec::decode(VERSION, value).ok()?;
            Some((SegmentId::from_bytes(&id), Segment { sent: confirmed.clone(), confirmed, ..Segment::default() }))
        };
        let lost = settings.get(LOST_KEY).and_then(|text| str::from_utf8(text).ok()?.parse().ok()).unwrap_or(0);
        let mut outbox = Self { segments: settings.iter().filter_map(restore).collect(), lost, ..Self::default() };
        outbox.update(holdings);
        outbox.age();
        outbox
    }

    /// Takes the present content of the store, in the order of the segments. Counts unsent batches that have vanished.
    pub(super) fn update(&mut self, holdings: Holdings) {
        self.segments.retain(|id, segment| {
            let is_held = holdings.binary_search_by_key(id, |(id, ..)| *id).is_ok();
            if !is_held {
                self.lost += segment.unsent().len();
                self.unsaved.insert(*id);
            }
            is_held
        });
        for (id, held, bytes) in holdings {
            let segment = self.segments.entry(id).or_default();
            if !held.is_superset(&segment.held) {
                self.lost += segment.unsent().difference(&held).len();
            }
            (segment.held, segment.bytes) = (held, bytes);
        }
    }

    /// Makes all present batches the backlog.
    pub(super) fn age(&mut self) {
        self.segments.values_mut().for_each(|segment| segment.backlog.clone_from(&segment.held));
    }

    /// Returns the batches to send: the new ones, and then the backlog from its oldest hour on.
    pub(super) fn due(&self) -> Vec<(SegmentId, SeqSet)> {
        let (mut new, mut backlog) = (Vec::new(), Vec::new());
        for (id, segment) in self.open() {
            let due = segment.unsent().difference(&segment.postponed);
            new.push((*id, due.difference(&segment.backlog)));
            backlog.push((*id, due.intersection(&segment.backlog)));
        }
        new.into_iter().rev().chain(backlog).filter(|(_, seqs)| !seqs.is_empty()).collect()
    }

    /// Returns the batches that no member has.
    pub(super) fn unsent(&self) -> (Batches, Amount) {
        self.measure(Segment::unsent)
    }

    /// Returns the batches that are not confirmed.
    pub(super) fn unconfirmed(&self) -> (Batches, Amount) {
        self.measure(|segment| segment.held.difference(&segment.confirmed))
    }

    /// Leaves batches out of [`Outbox::due`] until [`Outbox::resume`].
    pub(super) fn postpone(&mut self, batches: &Batches) {
        self.change(batches, |segment, seqs| segment.postponed = segment.postponed.union(seqs));
    }

    pub(super) fn resume(&mut self) {
        self.segments.values_mut().for_each(|segment| segment.postponed = SeqSet::new());
    }

    /// Counts batches as lost, and never sends them.
    pub(super) fn give_up(&mut self, batches: &Batches) {
        self.lost += batches.values().map(SeqSet::len).sum::<u64>();
        self.confirm(batches);
    }

    /// Applies an answer of `member`, which has taken `batches` with this size.
    pub(super) fn on_answer(&mut self, member: &str, answer: &Answer, taken: (Batches, usize), now: Instant) {
        let (batches, unpacked_bytes) = taken;
        match answer.receipt.filter(|_| !batches.is_empty()) {
            None => self.confirm(&batches),
            Some(number) => {
                self.change(&batches, |segment, seqs| segment.sent = segment.sent.union(seqs));
                let (member, run) = (member.to_owned(), answer.run.clone());
                self.keep(Receipt { member, run, number, batches, unpacked_bytes, heard: now });
            }
        }
        let elsewhere = self.receipts.iter().filter(|receipt| receipt.member != member);
        let are_few = elsewhere.map(|receipt| receipt.unpacked_bytes).sum::<usize>() <= UNPACKED_BYTES_MAX;
        for receipt in std::mem::take(&mut self.receipts) {
            match receipt.run == answer.run {
                true if receipt.number <= answer.settled => self.confirm(&receipt.batches),
                true => self.receipts.push(Receipt { heard: now, ..receipt }),
                // Queries cope only with a limited number of entries that were sent to two members.
                false if receipt.member != member && !are_few && now < receipt.heard + RETURN_WAIT => {
                    self.receipts.push(receipt);
                }
                false => self.change(&receipt.batches, |segment, seqs| segment.sent = segment.sent.difference(seqs)),
            }
        }
    }

    /// Returns the members whose receipts are not settled.
    pub(super) fn receipt_members(&self) -> impl Iterator<Item = &str> {
        self.receipts.iter().map(|receipt| receipt.member.as_str())
    }

    /// Returns the oldest confirmed segments, without which the others fit into `budget_bytes`.
    pub(super) fn surplus(&self, budget_bytes: u64) -> Vec<(SegmentId, SeqSet)> {
        let mut left: u64 = self.segments.values().map(|segment| segment.bytes).sum();
        let confirmed = self.segments.iter().filter(|(_, segment)| segment.confirmed.is_superset(&segment.held));
        let surplus = confirmed.map_while(|(id, segment)| {
            let is_surplus = left > budget_bytes;
            left -= segment.bytes;
            is_surplus.then(|| (*id, segment.confirmed.clone()))
        });
        surplus.collect()
    }

    /// Returns the settings of the store that have changed since [`Outbox::on_saved`]. An empty value removes its key.
    pub(super) fn changes(&self) -> Vec<(String, Vec<u8>)> {
        let sets = self.unsaved.iter().map(|id| {
            let value = self.segments.get(id).map(|segment| codec::encode(VERSION, &segment.confirmed));
            (format!("{CONFIRMED_PREFIX}{}", HEXLOWER.encode(&id.to_bytes())), value.unwrap_or_default())
        });
        sets.chain([(LOST_KEY.to_owned(), self.lost.to_string().into_bytes())]).collect()
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.unsaved.is_empty()
    }

    pub(super) fn on_saved(&mut self) {
        self.unsaved.clear();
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

    fn confirm(&mut self, batches: &Batches) {
        self.unsaved.extend(batches.keys());
        self.change(batches, |segment, seqs| {
            (segment.confirmed, segment.sent) = (segment.confirmed.union(seqs), segment.sent.union(seqs));
        });
    }

    /// Adds a receipt. If there are many, it takes in the one before, which it settles too.
    fn keep(&mut self, mut receipt: Receipt) {
        let is_full = self.receipts.len() >= RECEIPTS_MAX;
        if let Some(last) = self.receipts.pop_if(|last| is_full && last.run == receipt.run) {
            receipt.unpacked_bytes += last.unpacked_bytes;
            for (id, seqs) in last.batches {
                let own = receipt.batches.entry(id).or_default();
                *own = own.union(&seqs);
            }
        }
        self.receipts.push(receipt);
    }

    fn change(&mut self, batches: &Batches, change: impl Fn(&mut Segment, &SeqSet)) {
        for (id, seqs) in batches {
            if let Some(segment) = self.segments.get_mut(id) {
                change(segment, seqs);
            }
        }
    }
}

impl Segment {
    fn unsent(&self) -> SeqSet {
        self.held.difference(&self.sent)
    }
}

/// The beginning of the keys of all settings of a forwarder in the store.
pub(super) const SETTINGS_PREFIX: &str = "forward/";
/// The key of the number of lost batches, in decimal digits. It also marks the store as that of a forwarder.
pub(super) const LOST_KEY: &str = "forward/lost";
/// The id of a segment follows.
const CONFIRMED_PREFIX: &str = "forward/confirmed/";
const VERSION: u8 = 1;
/// Maximum receipts that are kept apart.
const RECEIPTS_MAX: usize = 32;
/// How long many batches wait for the only member that has them, before another one gets them.
const RETURN_WAIT: Duration = Duration::from_mins(10);

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use logmesh_protocol::segment::Window;

    use super::*;

    fn id(hour: u32) -> SegmentId {
        SegmentId { window: Window(hour), ..SegmentId::from_bytes(&[0; SegmentId::BYTES]) }
    }

    fn holdings(ends: &[(u32, u32)]) -> Holdings {
        ends.iter().map(|(hour, end)| (id(*hour), SeqSet::from_range(0..*end), u64::from(*end) * 100)).collect()
    }

    fn batches(hour: u32, seqs: Range<u32>) -> Batches {
        [(id(hour), SeqSet::from_range(seqs))].into()
    }

    fn answer(run: &str, receipt: Option<u64>, settled: u64) -> Answer {
        Answer { run: run.to_owned(), receipt, settled, ..Answer::default() }
    }

    #[test]
    fn a_receipt_is_settled_by_its_run_or_its_batches_are_sent_again() {
        let (few, many, at_once) = (UNPACKED_BYTES_MAX, UNPACKED_BYTES_MAX + 1, Duration::ZERO);
        for (bytes, member, run, settled, after, unsent_and_unconfirmed) in [
            (few, "a", "1", 6, at_once, (0, 3)),
            (few, "a", "1", 7, at_once, (0, 0)),
            (many, "a", "2", 7, at_once, (3, 3)),
            (few, "b", "2", 7, at_once, (3, 3)),
            (many, "b", "2", 7, at_once, (0, 3)),
            (many, "b", "2", 7, RETURN_WAIT, (3, 3)),
        ] {
            let (mut outbox, now) = (Outbox::new(&BTreeMap::new(), holdings(&[(1, 3)])), Instant::now());
            outbox.on_answer("a", &answer("1", Some(7), 0), (batches(1, 0..3), bytes), now);
            outbox.on_answer(member, &answer(run, None, settled), Default::default(), now + after);
            let found = (outbox.unsent().1.batches, outbox.unconfirmed().1.batches);
            assert_eq!(found, unsent_and_unconfirmed, "{bytes} {member} {run} {settled} {after:?}");
        }
    }

    #[test]
    fn merged_receipts_confirm_nothing_early() {
        let (mut outbox, now) = (Outbox::new(&BTreeMap::new(), holdings(&[(1, 100)])), Instant::now());
        for seq in 0..100 {
            outbox.on_answer("a", &answer("1", Some(u64::from(seq) + 1), 0), (batches(1, seq..seq + 1), 1), now);
        }
        assert_eq!(outbox.receipts.len(), RECEIPTS_MAX);
        for (settled, unconfirmed) in [(10, 90), (99, 69), (100, 0)] {
            outbox.on_answer("a", &answer("1", None, settled), Default::default(), now);
            assert_eq!(outbox.unconfirmed().1.batches, unconfirmed);
        }
    }

    #[test]
    fn new_batches_go_before_the_backlog() {
        let mut outbox = Outbox::new(&BTreeMap::new(), holdings(&[(1, 2), (2, 2)]));
        outbox.update(holdings(&[(1, 2), (2, 3)]));
        let expected = [batches(2, 2..3), batches(1, 0..2), batches(2, 0..2)];
        assert_eq!(outbox.due(), Vec::from_iter(expected.into_iter().flatten()));
    }

    #[test]
    fn only_confirmed_segments_are_surplus_and_only_unsent_batches_are_lost() {
        let (mut outbox, now) = (Outbox::new(&BTreeMap::new(), holdings(&[(1, 2), (2, 2), (3, 2)])), Instant::now());
        for (hour, seqs) in [(1, 0..1), (2, 0..2), (3, 0..2)] {
            outbox.on_answer("a", &answer("1", None, 0), (batches(hour, seqs), 1), now);
        }
        let hours = |budget| Vec::from_iter(outbox.surplus(budget).iter().map(|(id, _)| id.window.0));
        assert_eq!([600, 599, 0].map(hours), [vec![], vec![2], vec![2, 3]]);
        outbox.update(holdings(&[(3, 2)]));
        let restored = Outbox::new(&outbox.changes().into_iter().collect(), holdings(&[(3, 3)]));
        assert_eq!((restored.lost, restored.unsent().0), (1, batches(3, 2..3)));
    }
}
