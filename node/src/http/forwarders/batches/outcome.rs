//! Collects the fate of each batch of a request: stored, refused in part or in full, or put off.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_api::forwarding::Answer;
use logmesh_ingest::Accepted;
use logmesh_ingest::forwarded::Rejections;
use logmesh_protocol::forwarding::{Details, Refusal};
use logmesh_protocol::time::Timestamp;

/// The fate of the batches of a request.
#[derive(Default)]
pub(in crate::http) struct Outcome {
    /// Whether some may be stored only on this member so far.
    pub(in crate::http) has_one_copy: bool,
    /// Number of refused records.
    refused: u64,
    taken: u64,
    expired: u64,
    refusals: BTreeMap<u32, Refusal>,
    causes: BTreeMap<String, String>,
    later: Vec<usize>,
    retry_after: Duration,
    reason: Option<String>,
}

/// Describes a batch.
#[derive(Default)]
pub(super) struct Part {
    /// Its place in the request.
    pub(super) index: usize,
    /// Its tenant on the forwarder.
    pub(super) tenant: String,
    pub(super) records: u64,
    pub(super) hash: u128,
}

impl Outcome {
    /// Notes batches that have passed the intake. Returns the hashes of those without refused records. Expired records
    /// are given up, unless their retention `may_return` to a longer term.
    pub(super) fn on_stored(
        &mut self,
        parts: &[Part],
        rejections: Vec<Rejections>,
        accepted: &Accepted,
        may_return: bool,
    ) -> Vec<u128> {
        let (mut whole, rejected) = (Vec::new(), &accepted.rejected);
        self.taken += accepted.record_count;
        for (part, Rejections { mut records, expired, of }) in parts.iter().zip(rejections) {
            match may_return {
                true => records = records.union(&expired),
                false => self.expired += expired.len(),
            }
            let count = records.len();
            let Some(refusal) = Refusal::of(records, of) else {
                whole.push(part.hash);
                continue;
            };
            self.reason.get_or_insert_with(|| rejected.first.join("; "));
            let limits = Vec::from_iter(rejected.limits.clone()).join(", ");
            self.add(
                part,
                refusal,
                count,
                format!("beyond {}", if limits.is_empty() { "their retention" } else { &limits }),
            );
        }
        whole
    }

    /// Notes a batch that an earlier request has stored.
    pub(super) fn on_repeated(&mut self, part: &Part) {
        (self.has_one_copy, self.taken) = (true, self.taken + part.records);
    }

    /// Refuses a whole batch. The reason must quote no record.
    pub(super) fn refuse(&mut self, part: &Part, reason: String) {
        self.reason.get_or_insert_with(|| reason.clone());
        self.add(part, Refusal::Whole, part.records.max(1), reason);
    }

    pub(super) fn postpone(&mut self, parts: &[Part], pause: Duration, reason: String) {
        self.later.extend(parts.iter().map(|part| part.index));
        (self.retry_after, self.reason) = (self.retry_after.max(pause), Some(reason));
    }

    /// Completes an answer.
    pub(in crate::http) fn add_to(self, answer: Answer, time: Option<Timestamp>) -> Answer {
        let Self { refused, expired, taken, refusals, causes, later, retry_after, reason, .. } = self;
        let details = answer.details.map(|details| Details { records: taken, taken: time, refusals, ..details });
        let retry_after_seconds = retry_after.as_secs_f64().ceil() as u64;
        Answer { later, retry_after_seconds, refused, expired, reason, causes, details, ..answer }
    }

    fn add(&mut self, part: &Part, refusal: Refusal, records: u64, cause: String) {
        self.refused = self.refused.saturating_add(records);
        self.refusals.insert(part.index as u32, refusal);
        self.causes.insert(part.tenant.clone(), cause);
    }
}
