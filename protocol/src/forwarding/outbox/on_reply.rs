//! Applies the replies of members: confirmations, receipts, refusals, and the orders of operators.

use std::time::Duration;

use super::saved::Receipt;
use super::{Batches, Outbox, Sent};
use crate::forwarding::message::{Details, Fate, Refusal, Reply, Resend};
use crate::seq_set::SeqSet;
use crate::time::{Instant, Now, TimeRange, Timestamp};

impl Outbox {
    /// Applies the reply to a request with the batches `sent`. Returns whether it refuses one that was not refused before.
    pub fn handle_reply(&mut self, now: Now, sent: &[Sent], reply: &Reply) -> bool {
        let details = &reply.details;
        let (mut stored, mut taken, mut has_new_refusal) = (Batches::new(), Batches::new(), false);
        for (at, batch) in (0..).zip(sent).filter(|(at, _)| !reply.later.contains(*at)) {
            let refusal = details.refusals.get(&at).filter(|_| !planted!(RefusedConfirmed));
            match refusal {
                Some(refusal) => has_new_refusal |= self.on_refusal(now.instant, batch, refusal),
                None => _ = taken.entry(batch.segment).or_default().insert(batch.seq),
            }
            if refusal != Some(&Refusal::Whole) {
                stored.entry(batch.segment).or_default().insert(batch.seq);
            }
        }
        self.change(&stored, |it, _| it.marks.taken_at = it.marks.taken_at.max(Some(details.clock.max(now.timestamp))));
        self.taken = details.taken.filter(|_| !stored.is_empty()).or(self.taken);
        if let Some(number) = reply.receipt.filter(|_| !stored.is_empty()) {
            let (member, run, records, received) = (details.member, reply.run.clone(), details.records, now.instant);
            self.keep(Receipt { member, run, number, batches: stored, records, received, is_stranded: false });
        }
        self.take(&taken);
        self.on_fates(reply);
        self.on_orders(details);
        self.may_repeat = self.may_repeat && !self.due().is_empty();
        has_new_refusal
    }

    /// Notes that a request has no reply. The member may have stored its batches.
    pub fn handle_failure(&mut self) {
        self.may_repeat = true;
    }

    /// Stops waiting for the members that are away with the only copies of batches. Returns whether there were any.
    pub fn recall_stranded(&mut self) -> bool {
        let stranded = Vec::from_iter(self.common.receipts.extract_if(.., |receipt| receipt.is_stranded));
        stranded.iter().for_each(|receipt| self.recall(&receipt.batches));
        !stranded.is_empty()
    }

    /// Notes that no record of these batches needs sending.
    pub(super) fn take(&mut self, batches: &Batches) {
        let was_refused =
            |(id, seqs)| self.segments.get(id).is_some_and(|it| !it.marks.refused.intersection(seqs).is_empty());
        if batches.iter().any(was_refused) {
            self.retry.1 = Duration::ZERO;
        }
        self.change(batches, |segment, seqs| {
            let marks = &mut segment.marks;
            marks.sent = marks.sent.union(seqs);
            marks.rests.retain(|seq, _| !seqs.contains(*seq));
            for set in [&mut marks.refused, &mut marks.returned, &mut marks.resent] {
                *set = set.difference(seqs);
            }
        });
        self.confirm(batches.clone());
    }

    /// Confirms those of the batches that are sent, and that no receipt covers. The parts of one batch can have several.
    fn confirm(&mut self, mut batches: Batches) {
        for (id, seqs) in self.common.receipts.iter().flat_map(|receipt| &receipt.batches) {
            batches.entry(*id).and_modify(|own| *own = own.difference(seqs));
        }
        self.change(&batches, |it, seqs| it.confirmed = it.confirmed.union(&seqs.intersection(&it.marks.sent)));
    }

    /// Makes all records of these batches unsent again. None counts as refused, because an operator could give it up.
    fn recall(&mut self, batches: &Batches) {
        for (id, seqs) in batches {
            self.lose(*id, self.segments.get(id).map_or(seqs.len(), |it| seqs.difference(&it.held).len()));
        }
        self.change(batches, |segment, seqs| {
            segment.marks.returned = segment.marks.returned.union(seqs);
            segment.marks.rests.retain(|seq, _| !seqs.contains(*seq));
            for set in
                [&mut segment.confirmed, &mut segment.marks.sent, &mut segment.marks.refused, &mut segment.resting]
            {
                *set = set.difference(seqs);
            }
        });
    }

    /// Returns whether the batch was not refused before.
    fn on_refusal(&mut self, now: Instant, batch: &Sent, refusal: &Refusal) -> bool {
        let Some(segment) = self.segments.get_mut(&batch.segment) else { return false };
        segment.resting.insert(batch.seq);
        let is_new = segment.marks.refused.insert(batch.seq);
        if is_new {
            self.unsaved.get_or_insert_default().insert(batch.segment);
        }
        if let Refusal::Records(refused) = refusal {
            let of_batch = |sent: &SeqSet| {
                (0..).zip(sent.iter()).filter_map(|(at, own)| refused.contains(at).then_some(own)).collect()
            };
            let rest: SeqSet = batch.records.as_ref().map_or_else(|| refused.clone(), of_batch);
            segment.marks.rests.insert(batch.seq, Refusal::coarsened(rest));
        }
        if self.retry.0.is_none() {
            let longest = RETRY_PAUSE_MAX.max(Duration::from_secs(self.refused().1.bytes / RETRY_BYTES_PER_SECOND));
            let pause = (2 * self.retry.1).clamp(RETRY_PAUSE_MIN, longest);
            self.retry = (Some(now + pause), pause);
        }
        is_new
    }

    /// Adds a receipt. If there are many, it takes in the one before, which it settles too.
    fn keep(&mut self, mut receipt: Receipt) {
        let receipts = &mut self.common.receipts;
        let is_full = receipts.len() >= RECEIPTS_MAX;
        if let Some(last) = receipts.pop_if(|last| is_full && last.run == receipt.run) {
            receipt.records = receipt.records.saturating_add(last.records);
            for (id, seqs) in last.batches {
                let own = receipt.batches.entry(id).or_default();
                *own = own.union(&seqs);
            }
        }
        receipts.push(receipt);
    }

    fn on_fates(&mut self, reply: &Reply) {
        let (own, void) = (Fate { run: String::new(), settled: reply.settled, valid: u64::MAX }, Fate::default());
        let (mut settled, mut invalid) = (Vec::new(), Vec::new());
        for receipt in std::mem::take(&mut self.common.receipts) {
            let fate = match receipt.member {
                _ if receipt.run == reply.run => Some(&own),
                Some(_) => reply.details.fates.iter().find(|fate| fate.run == receipt.run),
                None => Some(&void),
            };
            match fate {
                Some(fate) if receipt.number <= fate.settled => settled.push(receipt.batches),
                Some(fate) if receipt.number > fate.valid => invalid.push(receipt.batches),
                Some(_) | None => self.common.receipts.push(Receipt { is_stranded: fate.is_none(), ..receipt }),
            }
        }
        invalid.iter().for_each(|batches| self.recall(batches));
        settled.into_iter().for_each(|batches| self.confirm(batches));
    }

    fn on_orders(&mut self, details: &Details) {
        if details.discarded > self.common.discarded {
            (self.common.discarded, self.common.lost) = (details.discarded, None);
            self.take(&self.refused().0);
            self.unsaved.get_or_insert_default();
        }
        if let Some(order) = details.resend.filter(|order| order.is_agreed && Some(order.at) != self.common.resent) {
            self.on_resend(order);
        }
    }

    /// Recalls whole segments. Members leave out the records that they have.
    fn on_resend(&mut self, order: Resend) {
        let missed = order.earlier.filter(|(at, _)| Some(*at) != self.common.resent);
        let since = missed.map_or(order.since, |(_, since)| since.min(order.since));
        self.common.resent = Some(order.at);
        self.unsaved.get_or_insert_default();
        if self.common.deleted >= Some(since) {
            self.note_loss(TimeRange { start: Timestamp::default(), end: order.until() }, 1);
        }
        let since = Some(since.saturating_sub(RESEND_MARGIN));
        let void = self.segments.iter().filter(|(_, it)| it.marks.taken_at >= since && !planted!(ResendSkipped));
        let batches =
            void.map(|(id, it)| (*id, it.marks.sent.union(&it.marks.refused).intersection(&it.held))).collect();
        self.recall(&batches);
        self.change(&batches, |segment, seqs| segment.marks.resent = segment.marks.resent.union(seqs));
    }
}

/// Maximum receipts of one run that are kept apart.
pub(super) const RECEIPTS_MAX: usize = 32;
/// The first pause before refused records are sent again. It doubles while none of them is taken.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
/// The longest such pause, unless the attempts would exceed [`RETRY_BYTES_PER_SECOND`].
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);
const RETRY_BYTES_PER_SECOND: u64 = 16 << 10;
/// Allows for the clocks of members and of the host that has made a backup.
const RESEND_MARGIN: Duration = Duration::from_mins(15);
