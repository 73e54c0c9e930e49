//! Notices that all members have forgotten records which they had confirmed, as after a rollback of their disks.
//!
//! Each reply to batches has a time that its member has saved, and the forwarder reports the latest one. Members exchange
//! the spans of these times. A reported time outside all spans comes from a history that the mesh has lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::message::Resend;
use super::row::between;
use crate::id::NodeId;
use crate::replica::Replica;
use crate::time::{Instant, Now, Timestamp};

/// The times at which members have confirmed records, as far as one member knows. It is saved, and sent to the others.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Confirmations {
    /// The first and the last time of each span, in order.
    spans: Vec<(Timestamp, Timestamp)>,
    /// Reported times outside the spans. Their forwarders do not repeat them after the next confirmation.
    doubted: BTreeSet<Timestamp>,
    /// The start of this member, or the end of its last pause.
    started: Timestamp,
    /// It has been running from `started` until this time.
    seen: Timestamp,
    /// The end of the spans that it has found on its disk.
    remembered: Option<Timestamp>,
    #[serde(skip)]
    issued: Option<(Instant, Timestamp)>,
    /// When `doubted` last grew.
    #[serde(skip)]
    doubted_at: Instant,
    /// The `remembered` of the members that were asked since then.
    #[serde(skip)]
    heard: BTreeMap<NodeId, Option<Timestamp>>,
    /// Whether it must be saved before the next reply to batches.
    #[serde(skip)]
    pub must_save: bool,
}

impl Confirmations {
    /// Begins a run with the saved state.
    pub fn begin(Self { spans, doubted, remembered, must_save, .. }: Self, started: Timestamp) -> Self {
        let remembered = if doubted.is_empty() { spans.last().map(|span| span.1) } else { remembered };
        let mut own = Self { spans, doubted, started, seen: started, remembered, must_save, ..Self::default() };
        own.cover([(started, started)]);
        own
    }

    /// Lets time pass. A jump counts as a start, because a virtual machine may have been resumed with old memory.
    pub fn advance(&mut self, now: Now) {
        if between(self.seen, now.timestamp).max(between(now.timestamp, self.seen)) > PAUSE_MAX {
            *self = Self { doubted_at: now.instant, ..Self::begin(std::mem::take(self), now.timestamp) };
        }
        self.seen = now.timestamp;
    }

    /// Returns the time for a reply to batches.
    pub fn issue(&mut self, now: Now) -> Timestamp {
        self.advance(now);
        let current = self.issued.filter(|(at, _)| now.instant.since(*at) < RESOLUTION);
        let (_, time) = *self.issued.insert(current.unwrap_or((now.instant, now.timestamp.max(self.started))));
        self.cover([(self.started, time)]);
        time
    }

    /// Takes the time that a forwarder reports.
    pub fn on_report(&mut self, now: Now, time: Option<Timestamp>) {
        self.advance(now);
        let unknown = time.filter(|time| *time < self.started && !covers(&self.spans, *time));
        if unknown.is_some_and(|time| self.doubted.len() < DOUBTED_MAX && self.doubted.insert(time)) {
            (self.doubted_at, self.must_save) = (now.instant, true);
            self.heard.clear();
        }
    }

    /// Takes the state of another member, which was requested at `asked`.
    pub fn learn(&mut self, member: NodeId, asked: Instant, other: &Self) {
        let seen = self.doubted.range(other.started..).filter(|time| **time <= other.seen);
        let seen = Vec::from_iter(seen.map(|time| (*time, *time)));
        self.cover(other.spans.iter().copied().chain(seen));
        if !self.doubted.is_empty() && asked >= self.doubted_at {
            self.heard.insert(member, other.remembered);
        }
    }

    /// Returns the other members.
    pub fn others(replica: &Replica) -> Vec<NodeId> {
        replica.members_table().members().map(|row| row.node).filter(|node| *node != replica.id()).collect()
    }

    /// Returns the time since which the mesh has lost records, unless the `order` is about this loss.
    pub fn judge(&mut self, others: &[NodeId], order: Option<Resend>) -> Option<Timestamp> {
        // The order covers the reports of the other forwarders too, also after an operator has skipped it.
        self.cover(order.filter(|it| it.since <= it.at).map(|it| (it.since, it.at)));
        if !others.iter().all(|node| self.heard.contains_key(node)) {
            return None;
        }
        // A time before all spans belongs to an earlier mesh, whose restore gives the order.
        self.cover(self.doubted.first().and(self.spans.first()).map(|span| (Timestamp::MIN, span.0)));
        let first = self.doubted.first()?;
        let last_known = self.spans.iter().map(|span| span.1).rfind(|end| end < first);
        self.heard.values().chain([&self.remembered, &last_known]).flatten().min().copied()
    }

    /// Tells whether further exchanges may show a loss.
    pub fn is_judging(&self) -> bool {
        !self.doubted.is_empty()
    }

    fn cover(&mut self, spans: impl IntoIterator<Item = (Timestamp, Timestamp)>) {
        let mut all = Vec::from_iter(self.spans.iter().copied().chain(spans));
        all.sort_unstable();
        all.dedup_by(|next, last| {
            let overlaps = next.0 <= last.1;
            last.1 = if overlaps { last.1.max(next.1) } else { last.1 };
            overlaps
        });
        if let Some(excess) = all.len().checked_sub(SPANS_MAX) {
            all[excess].0 = all[0].0;
            all.drain(..excess);
        }
        self.doubted.retain(|time| !covers(&all, *time));
        self.must_save |= all != self.spans;
        self.spans = all;
    }
}

fn covers(spans: &[(Timestamp, Timestamp)], time: Timestamp) -> bool {
    spans.iter().any(|(first, last)| (first..=last).contains(&&time))
}

/// The time in which replies share one write. A shorter rollback is not noticed.
const RESOLUTION: Duration = Duration::from_millis(250);
/// Maximum step of the clock between two calls within one run. A member makes one about each second.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// Maximum spans. The oldest are joined. Each start of a member adds one, until a confirmation of an older run covers it.
const SPANS_MAX: usize = 64;
/// Maximum doubted times. One suffices to find a loss.
const DOUBTED_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    const OTHER: NodeId = NodeId::from_bytes([1; 32]);

    fn at(seconds: u64) -> Now {
        let time = Duration::from_secs(seconds);
        Now { instant: Instant::default() + time, timestamp: Timestamp::default().saturating_add(time) }
    }

    /// Returns a member whose disk has the confirmations up to `until`.
    fn member(until: u64, started: u64) -> Confirmations {
        let mut before = Confirmations::begin(Confirmations::default(), at(5).timestamp);
        (5..=until).for_each(|second| _ = before.issue(at(second)));
        let mut member = Confirmations::begin(before, at(started).timestamp);
        (started..=100).for_each(|second| member.advance(at(second)));
        member
    }

    #[test]
    fn a_member_that_resumes_with_old_memory_notices_the_loss() {
        let mut own = member(20, 90);
        own.issue(at(100));
        own.on_report(at(200), Some(at(150).timestamp));
        own.learn(OTHER, at(201).instant, &member(100, 100));
        assert_eq!(own.judge(&[OTHER], None), Some(at(100).timestamp));
    }

    #[test]
    fn only_a_confirmation_that_no_member_knows_is_lost() {
        for (what, reported, other, expected) in [
            ("a crash", 20, Some(member(10, 99)), None),
            ("one old disk", 50, Some(member(50, 99)), None),
            ("a member that was running", 50, Some(member(10, 40)), None),
            ("a member that is away", 50, None, None),
            ("an earlier mesh", 1, Some(member(10, 99)), None),
            ("a member without spans", 50, Some(Confirmations::default()), Some(20)),
            ("an older disk", 50, Some(member(10, 99)), Some(10)),
            ("a newer disk", 50, Some(member(30, 99)), Some(20)),
        ] {
            let mut own = member(20, 100);
            own.on_report(at(101), Some(at(reported).timestamp));
            own.issue(at(101));
            own = Confirmations::begin(own, at(102).timestamp);
            other.iter().for_each(|other| own.learn(OTHER, at(103).instant, other));
            let others = [OTHER];
            let since = own.judge(&others, None);
            assert_eq!(
                (since, own.is_judging()),
                (expected.map(|it| at(it).timestamp), since.is_some() || other.is_none()),
                "{what}"
            );

            own.judge(&others, since.map(|since| Resend::new(since, at(103).timestamp, None)));
            own.on_report(at(104), Some(at(reported).timestamp));
            other.iter().for_each(|other| own.learn(OTHER, at(105).instant, other));
            assert_eq!(own.judge(&others, None), None, "{what}, after a skipped order");
        }
    }
}
