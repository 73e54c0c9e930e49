//! The scrub: reads and hashes everything on disk, slowly, one segment at a time. Damaged batches are quarantined and
//! fetched again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::context::Context;
use super::interface::Output;
use super::segments::Segments;
use crate::segment::SegmentId;
use crate::time::Instant;

/// Which segment is being read, and which ones are next.
#[derive(Debug, Default)]
pub(super) struct Scrub {
    verifying: Option<(SegmentId, Instant)>,
    /// Segments to read before all others. At most one entry for each segment held.
    soon: BTreeSet<SegmentId>,
    /// Segments that could not be read, and when to try again. At most one entry for each segment held.
    unreadable: BTreeMap<SegmentId, Instant>,
    /// When the last read began.
    last: Instant,
    /// When peers were last asked for damaged batches.
    sought: Instant,
}

impl Scrub {
    /// Reads a segment before all others.
    pub(super) fn verify_soon(&mut self, segment: SegmentId) {
        self.soon.insert(segment);
    }

    /// Schedules a segment to be read next, because a peer has different ids for some of its batches, or because the
    /// store has not removed damaged ones. Does nothing if the segment was read recently.
    pub(super) fn on_suspect(&mut self, context: &Context, segments: &Segments, id: SegmentId) {
        let is_recent = |at| context.ago(at) < SUSPECT_AGAIN;
        if segments.find(&id).is_some_and(|segment| !segment.verified_at.is_some_and(is_recent)) {
            self.verify_soon(id);
        }
    }

    /// Tells whether a segment was read since peers began to ask whether they may drop their copies. If not, schedules it,
    /// because the ledger also lists batches with undetected damage.
    pub(super) fn has_checked(&mut self, context: &mut Context, segments: &mut Segments, id: SegmentId) -> bool {
        let (now, Some(segment)) = (context.now.instant, segments.find_mut(&id)) else { return false };
        let since =
            segment.relied_on.filter(|(_, last)| context.ago(*last) < HANDOVER_PAUSE_MAX).map_or(now, |it| it.0);
        segment.relied_on = Some((since, now));
        if segment.verified_at >= Some(since) || planted!(DamagedCopyConfirmed) {
            return true;
        }
        if self.verifying.is_none_or(|(verifying, _)| verifying != id) {
            self.verify_soon(id);
            self.tick(context, segments);
        }
        false
    }

    /// Starts the next read if it is due.
    pub(super) fn tick(&mut self, context: &mut Context, segments: &Segments) {
        self.verifying.take_if(|(_, at)| context.ago(*at) >= VERIFY_PATIENCE);
        if self.verifying.is_none()
            && let Some(segment) = self.next(context, segments)
        {
            self.verifying = Some((segment, context.now.instant));
            self.last = context.now.instant;
            context.output(Output::Verify(segment));
        }
    }

    /// Tells whether it is time to ask peers again for intact copies of damaged batches.
    pub(super) fn must_seek(&mut self, context: &Context) -> bool {
        let is_due = context.ago(self.sought) >= context.config.repair_interval;
        if is_due {
            self.sought = context.now.instant;
        }
        is_due
    }

    fn next(&mut self, context: &Context, segments: &Segments) -> Option<SegmentId> {
        if let Some(segment) = self.soon.pop_first() {
            return Some(segment);
        }
        let period = context.config.scrub_period;
        self.unreadable.retain(|_, again| *again > context.now.instant);
        let count = u32::try_from(segments.iter().len()).unwrap_or(u32::MAX).max(1);
        let pause = (period / count).clamp(PAUSE_MIN, PAUSE_MAX);
        if context.ago(self.last) < pause || planted!(NeverScrubbed) {
            return None;
        }
        let is_old = |at: Option<Instant>| at.is_none_or(|at| context.ago(at) >= period);
        let due = segments.iter().filter(|(id, segment)| {
            is_old(segment.verified_at) && !segment.held.is_empty() && !self.unreadable.contains_key(*id)
        });
        due.min_by_key(|(id, segment)| (segment.verified_at, **id)).map(|(id, _)| *id)
    }

    /// Notes that a whole segment was read. Urgent reads follow each other without a pause.
    pub(super) fn on_verified(&mut self, context: &mut Context, segments: &Segments, id: SegmentId) {
        self.verifying.take_if(|(verifying, _)| *verifying == id);
        if !self.soon.is_empty() {
            self.tick(context, segments);
        }
    }

    /// Notes that the disk could not read a segment. Its batches may be intact, so they are not quarantined, and the
    /// segment is read again later.
    pub(super) fn on_unreadable(&mut self, context: &Context, id: SegmentId) {
        if self.verifying.take_if(|(verifying, _)| *verifying == id).is_some() {
            self.unreadable.insert(id, context.now.instant + context.config.scrub_period / UNREADABLE_SHARE);
        }
    }

    /// Forgets a segment that is dropped.
    pub(super) fn forget(&mut self, segment: &SegmentId) {
        self.soon.remove(segment);
        self.unreadable.remove(segment);
    }
}

/// Time after which a read is treated as failed if the store has not answered.
const VERIFY_PATIENCE: Duration = Duration::from_secs(600);
/// The scrub period divided by this number is the time after which an unreadable segment is read again: 5 hours by
/// default.
const UNREADABLE_SHARE: u32 = 64;
/// After such a pause, a question counts as a new handover. A leaving node asks every 30 seconds.
const HANDOVER_PAUSE_MAX: Duration = Duration::from_secs(60);
/// Minimum time between two reads.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Maximum time between two reads while a segment is due.
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// A segment that was read within this time is not read again when a peer reports a difference.
const SUSPECT_AGAIN: Duration = Duration::from_secs(600);
