//! The receipts of a member: its promises for batches that have no second copy yet. A receipt outlives a restart and an
//! absence of its member, because queries cope only with a limited number of records that were sent to two members.

use std::collections::BTreeMap;
use std::time::Duration;

use super::checkpoint::{Batches, Checkpoint};
use super::message::{Fate, Inquiry};
use crate::id::NodeId;
use crate::replica::Replica;
use crate::time::Instant;

/// Issues the receipts of a member, and judges those of all members.
#[derive(Debug, Default)]
pub struct Receipts {
    present: Fate,
    earlier: Vec<Fate>,
    checkpoint: Checkpoint<u64>,
    /// The batches of this start that were damaged before they had a second copy. No valid receipt covers them.
    damaged: Batches,
    /// The lists of other members, and when they were asked for them.
    others: BTreeMap<NodeId, (Instant, Vec<Fate>)>,
    /// Since when this member counts the records that it has asked for again, and their number.
    repeats: (Instant, u64),
}

impl Receipts {
    /// Begins a run. `saved` is the last saved result of [`Receipts::list`].
    pub fn new(run: String, mut saved: Vec<Fate>) -> Self {
        saved.retain(|fate| fate.valid > 0);
        saved.truncate(RUNS_MAX);
        Self { present: Fate { run, ..Fate::default() }, earlier: saved, ..Self::default() }
    }

    /// Identifies the present run. It changes when damage makes its open receipts void.
    pub fn run(&self) -> &str {
        &self.present.run
    }

    /// Returns a receipt for all that this member has stored so far.
    pub fn issue(&mut self) -> u64 {
        self.present.valid += 1;
        self.present.valid
    }

    /// Settles the receipts whose batches have their second copy. Returns the latest such receipt of this run.
    pub fn settle(&mut self, replica: &Replica) -> u64 {
        if self.present.settled < self.present.valid {
            let mut uncopied = if planted!(SettledWithOneCopy) { BTreeMap::new() } else { replica.uncopied() };
            self.take_damaged(replica, &mut uncopied);
            self.present.settled = self.checkpoint.advance(self.present.valid, uncopied).unwrap_or(0);
        }
        for fate in self.earlier.iter_mut().filter(|fate| fate.settled < fate.valid) {
            if replica.has_damaged_earlier_journals() {
                fate.valid = fate.settled;
            } else if replica.has_copied_earlier_journals() {
                fate.settled = fate.valid;
            }
        }
        self.present.settled
    }

    /// Returns the receipts of this member, for its disk and for other members.
    pub fn list(&self) -> Vec<Fate> {
        [&self.present].into_iter().chain(&self.earlier).filter(|fate| fate.valid > 0).cloned().collect()
    }

    /// Takes the list of another member, which was requested at `asked`.
    pub fn learn(&mut self, member: NodeId, asked: Instant, list: Vec<Fate>) {
        self.others.retain(|_, (at, _)| asked.since(*at) < LIST_KEPT_FOR);
        self.others.insert(member, (asked, list));
    }

    /// Answers the inquiries of a report. Leaves out those that must wait for a member that is away.
    pub fn judge(&mut self, replica: &Replica, now: Instant, inquiries: &[Inquiry]) -> Vec<Fate> {
        inquiries.iter().take(INQUIRIES_MAX).filter_map(|inquiry| self.fate(replica, now, inquiry)).collect()
    }

    /// Takes the damaged batches out of `uncopied`, because they would block all later receipts. Begins another run if some
    /// are new, so that forwarders send them again.
    fn take_damaged(&mut self, replica: &Replica, uncopied: &mut Batches) {
        let mut is_void = false;
        for (id, seqs) in uncopied {
            let damaged = seqs.intersection(&replica.damaged_in(id));
            *seqs = seqs.difference(&damaged);
            if !damaged.is_empty() && self.damaged.get(id).is_none_or(|known| !known.is_superset(&damaged)) {
                self.damaged.insert(*id, damaged);
                is_void = true;
            }
        }
        if is_void {
            self.earlier.insert(0, Fate { valid: self.present.settled, ..self.present.clone() });
            self.earlier.truncate(RUNS_MAX);
            self.present.run = blake3::hash(self.present.run.as_bytes()).to_hex()[..16].to_owned();
        }
    }

    fn fate(&mut self, replica: &Replica, now: Instant, inquiry: &Inquiry) -> Option<Fate> {
        let find = |list: &[Fate]| {
            let found = list.iter().find(|fate| fate.run == inquiry.run).cloned();
            found.unwrap_or_else(|| Fate { run: inquiry.run.clone(), ..Fate::default() })
        };
        if inquiry.member == replica.id() {
            return Some(find(&self.list()));
        }
        let heard = self.others.get(&inquiry.member);
        let fate = find(heard.map_or(&[], |(_, list)| list));
        let is_current = heard.is_some_and(|(at, _)| now.since(*at) < Duration::from_millis(inquiry.age_millis));
        if !replica.members_table().is_member(inquiry.member) || (is_current && fate.settled == fate.valid) {
            return Some(Fate { valid: fate.settled, ..fate });
        }
        if replica.is_live(inquiry.member) {
            return Some(Fate { valid: if is_current { fate.valid } else { u64::MAX }, ..fate });
        }
        self.may_repeat(now, inquiry.records).then_some(Fate { valid: fate.settled, ..fate })
    }

    /// Counts records that a member which is away has already, unless they are too many.
    fn may_repeat(&mut self, now: Instant, records: u64) -> bool {
        if now.since(self.repeats.0) > REPEATS_PERIOD {
            self.repeats = (now, 0);
        }
        let fits = records <= REPEATS_MAX - self.repeats.1;
        self.repeats.1 += if fits { records } else { 0 };
        fits
    }
}

/// Maximum inquiries of a report. Further ones follow when these have ended.
pub(super) const INQUIRIES_MAX: usize = 3;
/// Maximum earlier runs whose receipts stay valid.
const RUNS_MAX: usize = 16;
/// Maximum records that a member asks for again in [`REPEATS_PERIOD`]. A query subtracts ten times as many.
const REPEATS_MAX: u64 = 10_000;
const REPEATS_PERIOD: Duration = Duration::from_hours(7 * 24);
/// How long the list of a member that does not answer is kept.
const LIST_KEPT_FOR: Duration = Duration::from_hours(48);
