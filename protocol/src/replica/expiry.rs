//! Decides which segments have expired, according to the [sure time](super::sure_time). While the wall clock is in
//! doubt, it does not cause any segment to expire.
//!
//! Three more rules limit the effects of mistakes:
//!
//! - A shorter retention takes effect only after a notice period, unless an operator [confirms](super::confirmations) it.
//! - A new node deletes nothing until its clock is confirmed, or it has run for one retention period.
//! - If a wrong clock has created a segment whose window lies far in the future, the retention of this segment begins
//!   about a day after the node has noticed it.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::confirmations::{confirmed_classes, confirmed_time, is_confirmed, is_retention_confirmed};
use super::context::Context;
use super::countdown::{Countdown, Stopwatch};
use super::interface::{Event, Persistent};
use super::members::{CLOCK_TOLD_LATELY, Members};
use super::saved::Saved;
use super::segments::Segments;
use super::sure_time::{KeptTime, SureTime};
use super::totals::Contents;
use crate::codec;
use crate::segment::{Class, SegmentId, Window};
use crate::time::{Now, Timestamp};

/// What a node knows about clocks and retention.
#[derive(Default)]
pub(super) struct Expiry {
    saved: Saved<Kept>,
    /// Read whenever this node looks for expired segments.
    stopwatch: Stopwatch,
    notice: Option<Notice>,
    /// Segments whose windows lie too far in the future, and when this node noticed them. An entry outlives its
    /// segment, so that copies from peers are rejected. At most [`MISDATED_MAX`]; further segments are not deleted
    /// until an entry becomes free.
    misdated: BTreeMap<SegmentId, Timestamp>,
    was_in_doubt: bool,
    began: Option<Now>,
}

/// The persistent part of [`Expiry`]. It is stored separately, so that earlier releases can still read the rest of the
/// node's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Kept {
    time: KeptTime,
    retention: Duration,
    notice: Option<Notice>,
    misdated: BTreeMap<SegmentId, Timestamp>,
}

/// A shorter retention that has not taken effect yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Notice {
    retention: Duration,
    countdown: Countdown,
}

/// The time that a node relies on, and whether its wall clock is in doubt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockStatus {
    /// The sure time: a time that has certainly passed.
    pub certain: Timestamp,
    /// Difference in nanoseconds between the wall clock and the time that contradicts it; positive if the wall clock is
    /// ahead. None if the wall clock is not in doubt.
    pub ahead_nanos: Option<i64>,
}

/// How long a node keeps segments, now and after a configured change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionStatus {
    /// How long segments are kept now.
    pub retention: Duration,
    /// A shorter retention that has been configured but has not taken effect yet.
    pub shorter: Option<ShorterRetention>,
}

/// A shorter retention that takes effect later, and what will be deleted then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShorterRetention {
    /// How long segments will be kept after the change.
    pub retention: Duration,
    /// How long the node must still run until the shorter retention takes effect.
    pub after: Duration,
    /// Number of segments on this node that will be deleted as soon as the shorter retention takes effect.
    pub segments: u64,
    /// Number of batches in the segments that will be deleted.
    pub batches: u64,
}

/// Returns the persisted expiry state of a node whose clock was confirmed long ago and shows `now`. The simulator
/// starts nodes with it.
pub fn confirmed_clock(now: Timestamp, retention: Duration) -> Vec<u8> {
    let time = KeptTime::confirmed(now);
    codec::encode(VERSION, &Kept { time, retention, notice: None, misdated: BTreeMap::new() })
}

impl Expiry {
    /// Restores the persisted state. If `bytes` cannot be read, expiry relies on the time of the last start.
    pub(super) fn recovered(bytes: &[u8]) -> Self {
        Self { saved: codec::decode_large(VERSION, bytes).map(Saved::recovered).unwrap_or_default(), ..Self::default() }
    }

    /// Tells whether [`Expiry::recovered`] can read these bytes.
    pub(super) fn decodes(bytes: &[u8]) -> bool {
        bytes.is_empty() || codec::decode_large::<Kept>(VERSION, bytes).is_ok()
    }

    /// Initializes the sure time from the persisted state. Must be called before any code that uses the sure time.
    pub(super) fn begin(&mut self, context: &mut Context, members: &Members, segments: &Segments) {
        let (now, kept) = (context.now, self.saved.durable().cloned());
        self.began = Some(now);
        let incarnation = members.mine().incarnation;
        let is_new = kept.is_none() && incarnation == 0 && segments.is_empty();
        // Earlier releases did not persist the expiry state. After an upgrade, the time of the last start is known only
        // from the incarnation in this node's row: the wall clock time in seconds.
        let started = i64::try_from(incarnation).unwrap_or(i64::MAX).saturating_mul(1_000_000_000);
        let earlier = (!is_new).then(|| KeptTime::confirmed(Timestamp::from_nanos(started)));
        let time = kept.as_ref().map(|kept| kept.time).or(earlier);
        context.sure = SureTime::begin(now, time, context.config.clock_skew_max);
        if let Some(kept) = kept {
            self.misdated = kept.misdated;
            if context.config.retention < kept.retention {
                self.begin_notice(context, kept.retention, kept.notice);
                self.announce_notice(context, segments);
            }
        }
        self.write(context);
    }

    /// Keeps the retention at `before` until the notice period of the shorter one is over.
    fn begin_notice(&mut self, context: &mut Context, before: Duration, notice: Option<Notice>) {
        let retention = std::mem::replace(&mut context.config.retention, before);
        let continued = notice.filter(|notice| notice.retention == retention);
        self.notice = Some(continued.unwrap_or(Notice { retention, countdown: Countdown::default() }));
    }

    /// Changes the retention while the node runs. A shorter one takes effect after a notice period.
    pub(super) fn change_retention(&mut self, context: &mut Context, segments: &Segments, retention: Duration) {
        let (before, notice) = (context.config.retention, self.notice.take());
        context.config.retention = retention;
        if retention < before {
            self.begin_notice(context, before, notice);
            self.announce_notice(context, segments);
        } else if notice.is_some() {
            context.event(Event::RetentionKept);
        }
        self.persist(context);
    }

    fn announce_notice(&self, context: &mut Context, segments: &Segments) {
        if let Some(shorter) = self.shorter_retention(context, segments) {
            context.event(Event::RetentionShortens(shorter));
        }
    }

    /// Checks the clock and returns the expired segments. Does this only every ten seconds; other calls return none.
    pub(super) fn tick(
        &mut self,
        context: &mut Context,
        members: &Members,
        segments: &Segments,
    ) -> Option<Vec<SegmentId>> {
        if self.stopwatch.read_at.is_some_and(|at| context.ago(at) < CHECK_EVERY) {
            if self.saved.has_failed() {
                self.persist(context);
            }
            return None;
        }
        let step = self.stopwatch.step(context.now.instant, CHECK_EVERY);
        self.check_clock(context, members);
        self.count_notice(context, segments, step);
        let confirmed = confirmed_classes(context);
        context.classes.count_notice(step, context.config.shorter_retention_after, &confirmed);
        self.note_misdated(context, segments);
        if self.awaits_peers(context, members) {
            return Some(Vec::new());
        }
        let old = segments.select(|contents| self.may_be_expiring(context, contents));
        let expired = old.map(|(id, _)| *id).filter(|id| self.is_expired(context, id));
        Some(expired.filter(|id| !awaits_proof(context, id)).collect())
    }

    /// Tells whether the node must delete nothing yet. After a start, its clock may be wrong. So it waits for up to a
    /// minute until it has compared the clock with a peer's.
    pub(super) fn awaits_peers(&self, context: &Context, members: &Members) -> bool {
        let is_young = self.began.is_some_and(|began| context.ago(began.instant) < CLOCK_TOLD_LATELY);
        is_young && members.has_others() && members.clocks(context).is_empty()
    }

    /// Compares the wall clock with those of the peers, and reports when a doubt begins or ends.
    fn check_clock(&mut self, context: &mut Context, members: &Members) {
        let (now, mut clocks) = (context.now, members.clocks(context));
        if clocks.is_empty() && !self.awaits_peers(context, members) {
            clocks.extend(confirmed_time(context));
        }
        let before = context.certain();
        context.sure.update(now, clocks, context.config.clock_proof);
        // After downtime, the sure time catches up with the wall clock. This jump does not count as a correction.
        let started = self.began.map(|began| began.timestamp.saturating_add(now.instant.since(began.instant)));
        self.postpone_misdated(started.map_or(before, |started| before.max(started)), context.certain());
        let doubt = context.sure.doubt(now);
        if doubt.is_some() != self.was_in_doubt {
            self.was_in_doubt = doubt.is_some();
            context.event(match doubt {
                Some(ahead_nanos) => Event::ClockDoubted { ahead_nanos },
                None => Event::ClockConfirmed,
            });
        }
    }

    fn count_notice(&mut self, context: &mut Context, segments: &Segments, step: Duration) {
        let Some(notice) = &mut self.notice else { return };
        let hours = |countdown: Countdown| countdown.ran.as_secs() / 3_600;
        let before = hours(notice.countdown);
        let is_over = notice.countdown.count(step, context.config.shorter_retention_after);
        if is_over || is_retention_confirmed(context, notice.retention) {
            context.config.retention = notice.retention;
            self.notice = None;
            context.event(Event::RetentionShortened);
        } else if hours(notice.countdown) > before {
            self.announce_notice(context, segments);
        }
    }

    /// Notes segments whose windows are further in the future than clients may write. Without this, a clock that is ten
    /// years ahead would create segments that stay for ten years.
    fn note_misdated(&mut self, context: &Context, segments: &Segments) {
        // If a new node's clock is behind, its correction during a downtime would use up the retention.
        if self.was_in_doubt || context.sure.is_own_unproven() {
            return;
        }
        let certain = context.certain();
        self.misdated.retain(|id, at| {
            let forgotten = context.retention(id.class()).saturating_mul(2).saturating_add(AHEAD_MAX + Window::LENGTH);
            is_misdated(context, id.window) && at.saturating_add(forgotten) > certain
        });
        for (id, _) in segments.iter().rev().take_while(|(id, _)| is_misdated(context, id.window)) {
            if self.misdated.len() < MISDATED_MAX {
                self.misdated.entry(*id).or_insert(certain);
            }
        }
    }

    /// Postpones the expiry of misdated segments if the sure time was corrected forward from `before` to `after`.
    /// Otherwise, they would expire too early.
    fn postpone_misdated(&mut self, before: Timestamp, after: Timestamp) {
        let correction = u64::try_from(after.as_nanos().saturating_sub(before.as_nanos())).unwrap_or(0);
        self.misdated.values_mut().for_each(|at| *at = at.saturating_add(Duration::from_nanos(correction)));
    }

    /// Persists the expiry state if it has changed. To save writes, small changes of the time are not persisted. After
    /// a crash, the persisted time can therefore be slightly too old, which makes the node doubt its clock sooner.
    ///
    /// Does not pause after a failure, because the node's state may wait for this write.
    pub(super) fn persist(&mut self, context: &mut Context) {
        let (time, retention) = (context.sure.kept(), context.config.retention);
        let (notice, misdated) = (self.notice, &self.misdated);
        let step = context.config.clock_skew_max / 4;
        let is_known = |kept: &Kept| {
            let target = |notice: Option<Notice>| notice.map(|notice| notice.retention);
            let is_same = kept.retention == retention && target(kept.notice) == target(notice);
            is_same && kept.misdated == *misdated && !time.differs(&kept.time, step)
        };
        if !self.saved.is_writing() && (self.saved.has_failed() || !self.saved.durable().is_some_and(is_known)) {
            self.write(context);
        }
    }

    fn write(&mut self, context: &mut Context) {
        let (time, retention) = (context.sure.kept(), context.config.retention);
        let kept = Kept { time, retention, notice: self.notice, misdated: self.misdated.clone() };
        let bytes = codec::encode(VERSION, &kept);
        self.saved.write(context, Persistent::Expiry, kept, bytes);
    }

    /// Handles the result of a write. Returns true if this was the first successful write.
    pub(super) fn on_persisted(&mut self, context: &Context, is_durable: bool) -> bool {
        let is_first = is_durable && !self.is_durable();
        self.saved.on_written(context, is_durable);
        is_first
    }
}

/// What the other parts can ask.
impl Expiry {
    /// Tells whether this state was persisted at least once. [`Persistent::State`] is written only afterwards. Otherwise, the
    /// next start might have to rely on the wall clock time in it, which may be wrong.
    pub(super) fn is_durable(&self) -> bool {
        self.saved.durable().is_some()
    }

    pub(super) fn is_writing(&self) -> bool {
        self.saved.is_writing()
    }

    /// Returns the retention that applies after the notice period.
    pub(super) fn wanted_retention(&self, context: &Context) -> Duration {
        self.notice.map_or(context.config.retention, |notice| notice.retention)
    }

    /// Returns when a segment expires, without any allowance for differing clocks.
    fn expires(&self, context: &Context, segment: &SegmentId) -> Timestamp {
        if context.is_evicted(segment.class(), segment.window) {
            return Timestamp::MIN;
        }
        let noticed = self.misdated.get(segment).filter(|_| is_misdated(context, segment.window));
        let end = noticed.map_or(segment.window.end(), |at| at.saturating_add(AHEAD_MAX + Window::LENGTH));
        let expires = end.saturating_add(context.retention(segment.class()));
        if planted!(ExpiredEarly) { expires.saturating_sub(Window::LENGTH) } else { expires }
    }

    /// Tells whether a segment has expired on all nodes.
    pub(super) fn is_expired(&self, context: &Context, segment: &SegmentId) -> bool {
        !context.config.keeps_expired && self.is_due(context, segment)
    }

    /// Tells whether the retention of a segment is over, whether or not the node keeps it.
    pub(super) fn is_due(&self, context: &Context, segment: &SegmentId) -> bool {
        self.expires(context, segment).saturating_add(context.config.clock_skew_max) <= context.certain()
    }

    /// Tells whether a segment may have expired on another node.
    pub(super) fn is_expiring(&self, context: &Context, segment: &SegmentId) -> bool {
        self.expires(context, segment).saturating_sub(context.config.clock_skew_max) <= context.certain()
    }

    /// Returns false if no segment of a window [is expiring](Self::is_expiring).
    pub(super) fn may_be_expiring(&self, context: &Context, contents: &Contents) -> bool {
        let mut samples = contents.classes.iter().map(|class| &class.sample);
        samples.any(|id| self.is_expiring(context, id) || is_misdated(context, id.window))
    }

    /// Returns the shorter retention that has been configured, and what it will delete; none if there is no such
    /// change.
    pub(super) fn shorter_retention(&self, context: &Context, segments: &Segments) -> Option<ShorterRetention> {
        let Notice { retention, countdown } = self.notice?;
        let certain = context.certain();
        let life = retention.max(context.classes.terms(Class::DEFAULT).archive.unwrap_or_default());
        let due = segments.iter().take_while(|(id, _)| id.is_expired(certain, life));
        let due = due.filter(|(id, _)| id.class() == Class::DEFAULT);
        let (segments, batches) = due.fold((0, 0), |sum, (_, segment)| (sum.0 + 1, sum.1 + segment.held.len()));
        let after = countdown.left(context.config.shorter_retention_after);
        Some(ShorterRetention { retention, after, segments, batches })
    }
}

/// Tells whether a class's segments of a window have expired on all nodes.
pub(super) fn is_past(context: &Context, class: Class, window: Window) -> bool {
    !context.config.keeps_expired && is_past_at(context, class, window, context.certain())
}

/// Tells whether peers with correct clocks refuse a class's segments of a window because they have expired or are evicted.
/// This node may still keep them while its own clock is in doubt.
pub(super) fn is_past_elsewhere(context: &Context, class: Class, window: Window) -> bool {
    is_past_at(context, class, window, context.sure.latest(context.now))
}

fn is_past_at(context: &Context, class: Class, window: Window, time: Timestamp) -> bool {
    let expires = window.end().saturating_add(context.retention(class));
    expires.saturating_add(context.config.clock_skew_max) <= time || context.is_evicted_at(class, window, time)
}

/// Tells whether a new node keeps an expired segment, because its clock may have been ahead since its first start. Waiting for
/// longer than the retention could fill the disk. Evictions and the word of an operator need no such proof.
pub(super) fn awaits_proof(context: &Context, id: &SegmentId) -> bool {
    let (class, is_evicted) = (id.class(), context.is_evicted(id.class(), id.window));
    context.sure.is_newer_than(context.retention(class)) && !is_evicted && !is_confirmed(context, class)
}

/// Tells whether a window is further in the future than clients may write. Returns false while the clock is in doubt,
/// because the node then does not know the time.
fn is_misdated(context: &Context, window: Window) -> bool {
    let future = context.certain().saturating_add(AHEAD_MAX + context.config.clock_skew_max);
    window.start() > future && context.sure.doubt(context.now).is_none()
}

/// Returns the sure time, and whether the wall clock is in doubt.
pub(super) fn clock_status(context: &Context, now: Now) -> ClockStatus {
    ClockStatus { certain: context.sure.certain(now), ahead_nanos: context.sure.doubt(now) }
}

/// How often a node looks for expired segments.
pub(super) const CHECK_EVERY: Duration = Duration::from_secs(10);
/// Maximum time by which the timestamp of a new record may be ahead of the clock, whatever the settings say.
const AHEAD_MAX: Duration = Duration::from_secs(86_400);
/// Maximum number of misdated segments that are remembered, about 300 KiB. A node with a wrong clock creates 24 of them
/// a day.
const MISDATED_MAX: usize = 4_096;
const VERSION: u8 = 1;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{BatchId, Boot, JournalId, NodeId};

    #[test]
    fn the_bytes_of_version_one_do_not_change() {
        let journal = JournalId { node: NodeId::from_bytes([1; 32]), boot: Boot::from_bytes([2; 16]) };
        let segment = SegmentId { window: Window(3), journal, part: 4 };
        let kept = Kept {
            time: KeptTime::confirmed(Timestamp::from_nanos(5)),
            retention: Duration::from_secs(6),
            notice: Some(Notice {
                retention: Duration::from_secs(7),
                countdown: Countdown { ran: Duration::from_secs(8) },
            }),
            misdated: BTreeMap::from([(segment, Timestamp::from_nanos(9))]),
        };
        let bytes = codec::encode(VERSION, &kept);
        assert_eq!(codec::decode_large(VERSION, &bytes), Ok(kept));
        let hash = BatchId::of(&bytes).to_string();
        assert_eq!((bytes.len(), &hash[..16]), (63, "c52951baa812621b"));
    }
}
