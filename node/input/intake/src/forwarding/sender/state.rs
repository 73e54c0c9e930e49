//! Describes the delivery of a forwarder to its own node, and to members.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_api::hosts::{self, COLLECTION, REPEATS};
use logmesh_api::problems::{self, to_the_second};
use logmesh_protocol::forwarding::{Batches, Checkpoint, Report, Sent, fit_problems};
use logmesh_protocol::time::{self, Now};
use tokio::time::Instant;

use super::{COLLECT_TIME, POSTPONE_TIME, Sender};
use crate::forwarding::{Closed, Progress};

impl Sender {
    /// Returns the time up to which the lines of this host are stored, if it is known.
    pub(super) fn collected_until(&self) -> Option<Now> {
        let now = self.clock.now();
        if self.held.batches > 0 {
            return None;
        }
        if !self.parts.collects {
            return Some(now);
        }
        let status = self.parts.metrics.collection.status().filter(|status| !has_unread(status))?;
        let lag = Duration::from_secs(status.sources.iter().map(|source| source.lag_seconds).max().unwrap_or(0));
        // The lag counts only from the start, although the unread lines can be much older.
        let is_known =
            self.collected_until.is_some() || (lag.is_zero() && self.parts.shared.started.elapsed() > 2 * COLLECT_TIME);
        let instant =
            time::Instant::from_nanos(now.instant.as_nanos().checked_sub((lag + COLLECT_TIME).as_nanos() as u64)?);
        (is_known && status.blocked.is_none()).then(|| Now { instant, timestamp: now.wall_time_of(instant) })
    }

    pub(super) fn publish(&mut self, now: Instant) {
        let ((unsent, unsent_amount), (unconfirmed, mut amount)) = (self.outbox.unsent(), self.outbox.unconfirmed());
        (amount.batches, amount.bytes) = (amount.batches + self.held.batches, amount.bytes + self.held.bytes);
        let held = (self.held.batches > 0 && self.session.terms().is_none()).then(|| HOLDS_RECORDS.to_owned());
        let ((refused, refused_amount), (lost_batches, lost)) = (self.outbox.refused(), self.outbox.lost());
        let (share, pinned) = (self.parts.shared.disk_max / 2, self.outbox.pinned_bytes());
        let is_full =
            amount.bytes.saturating_sub(refused_amount.bytes) + pinned.min(share) >= self.parts.shared.disk_max;
        let lost =
            lost.map(|it| format!("records from before {} are neither here nor on members", to_the_second(it.end)));
        let status = hosts::Forwarding {
            host: self.session.terms().map(|terms| terms.host.clone()).unwrap_or_default(),
            member: self.session.answering.clone(),
            unsent_batches: unsent_amount.batches + self.held.batches,
            unconfirmed_batches: amount.batches,
            unconfirmed_bytes: amount.bytes,
            is_outdated: false,
            sent_bytes: self.sent_bytes,
            refused_records: self.refused_records,
            refused_batches: refused_amount.batches,
            lost_batches,
            problems: self.session.problems().chain(self.delays(is_full)).chain(held).chain(lost).collect(),
        };
        self.parts.metrics.health.unconfirmed_bytes.set(i64::try_from(amount.bytes).unwrap_or(i64::MAX));
        // A checkpoint waits only for the batches of the outbox.
        let advance = |checkpoint: &mut Checkpoint<Instant>, batches| {
            (self.held.batches == 0).then(|| checkpoint.advance(now, batches)).flatten()
        };
        self.parts.shared.progress.send_replace(Progress {
            status,
            refusal: (!refused.is_empty()).then(|| self.refusal.clone()),
            is_full,
            blocked: self.causes.keys().filter(|_| pinned >= share).cloned().collect(),
            counted_until: Some(now),
            sent_until: advance(&mut self.checkpoints.sent, without(unsent, &refused)),
            copied_until: advance(&mut self.checkpoints.copied, without(unconfirmed.clone(), &refused)),
            confirmed_until: advance(&mut self.checkpoints.confirmed, unconfirmed),
        });
    }

    /// Begins a request with these batches, and returns its report.
    pub(super) fn report(&mut self, sent: &[Sent]) -> Report {
        let (now, shared, collection) = (self.clock.now(), &self.parts.shared, self.parts.metrics.collection.status());
        let refused = Some(self.outbox.refused().1.batches).filter(|batches| *batches > 0).map(|batches| {
            let causes = String::from_iter(BTreeSet::from_iter(self.causes.values().map(|cause| format!(" ({cause})"))));
            format!("members refuse records in {batches} batches{causes}. They wait until the cause has gone, or for `logmesh hosts discard`")
        });
        let delivery =
            self.session.local_problem.clone().into_iter().chain(self.delays(shared.progress.borrow().is_full));
        let own = [
            (COLLECTION, Vec::from_iter(collection.iter().flat_map(problems::collection))),
            ("delivery", delivery.collect()),
            (REPEATS, Vec::from_iter(collection.as_ref().and_then(|status| status.repeats.clone()))),
            ("refused", Vec::from_iter(refused)),
        ];
        let mut problems = shared.troubles.lock().clone();
        problems.extend(own.map(|(kind, sentences)| (kind.to_owned(), sentences.join(". "))));
        problems.retain(|_, text| !text.is_empty());
        let report = self.outbox.report(now, sent);
        let is_waiting = self.held.batches > 0 || collection.as_ref().is_some_and(has_unread);
        Report {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            is_held_up: report.is_held_up || is_waiting,
            // Unread lines and held records can have any time.
            oldest_unsent: is_waiting.then(time::Timestamp::default).or(report.oldest_unsent),
            problems: fit_problems(&problems),
            retention_seconds: self.parts.settings.current().retention.as_secs(),
            terms: self.session.terms().map(|terms| terms.digest.clone()).unwrap_or_default(),
            matched_rules: shared.matches.recent(now.timestamp),
            ..report
        }
    }

    /// Tells whether a report would show no delay.
    pub(super) fn is_current(&self) -> bool {
        let now = self.clock.now();
        let recently = now.timestamp.saturating_sub(2 * (self.session.report_interval() + COLLECT_TIME));
        let Report { caught_up, oldest_unsent, .. } = self.outbox.state(now);
        caught_up >= Some(recently) && oldest_unsent.is_none() && self.held.batches == 0
    }

    fn delays(&self, is_full: bool) -> impl Iterator<Item = String> + use<> {
        let full = is_full.then(|| Closed::Budget { disk_max: self.parts.shared.disk_max }.to_string());
        let delay =
            self.delay.as_ref().filter(|(at, _)| at.elapsed() < POSTPONE_TIME && !self.outbox.unsent().0.is_empty());
        full.into_iter().chain(delay.map(|(_, reason)| reason.clone()))
    }
}

/// Tells whether the host has lines that cannot be read.
fn has_unread(status: &logmesh_collect::Status) -> bool {
    status.sources.iter().any(|source| source.problem.is_some() && !source.reads_all)
}

fn without(mut batches: Batches, others: &Batches) -> Batches {
    for (id, seqs) in others {
        batches.entry(*id).and_modify(|own| *own = own.difference(seqs));
    }
    batches
}

const HOLDS_RECORDS: &str =
    "this host holds back its records, also from queries, until a member has sent it the rules of the mesh";
