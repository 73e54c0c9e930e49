//! The scrub: reads and hashes everything on disk, slowly, one segment at a time. Damaged batches are quarantined and
//! fetched again. After a restart, it goes on where it was.

use std::collections::BTreeSet;
use std::time::Duration;

use self::passes::Passes;
use super::TICK;
use super::context::Context;
use super::interface::{Output, Persistent};
use super::saved::Saved;
use super::segments::Segments;
use crate::codec;
use crate::segment::SegmentId;
use crate::time::{Instant, TimeRange, Timestamp};

mod passes;

/// Which segment is being read, and which ones are next.
#[derive(Debug, Default)]
pub(super) struct Scrub {
    verifying: Option<(SegmentId, Instant)>,
    /// Whether the last read was that of the pass.
    is_regular: bool,
    /// Segments to read out of turn. At most one entry for each segment held.
    soon: BTreeSet<SegmentId>,
    /// None while the node has no segments.
    passes: Option<Passes>,
    has_been_empty: bool,
    pub(super) saved: Saved<Passes>,
    saved_at: Instant,
    /// When the last read of the pass was due.
    last: Instant,
    /// When the unreadable segments were last tried again.
    retried: Instant,
    /// When peers were last asked for damaged batches.
    sought: Instant,
}

/// How long ago the scrub has read the data of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubStatus {
    /// Every batch was read or written within this time. None until the first pass over data of an older release has ended.
    pub oldest_check: Option<Duration>,
    /// Whether some batches have gone unchecked for longer than the scrub period.
    pub is_overdue: bool,
}

impl Scrub {
    /// Restores the persisted state. If `bytes` cannot be read, a first pass begins.
    pub(super) fn recovered(bytes: &[u8]) -> Self {
        let passes: Option<Passes> = codec::decode(VERSION, bytes).ok();
        Self { saved: passes.clone().map(Saved::recovered).unwrap_or_default(), passes, ..Self::default() }
    }

    /// Tells whether [`Scrub::recovered`] can read these bytes.
    pub(super) fn decodes(bytes: &[u8]) -> bool {
        bytes.is_empty() || codec::decode::<Passes>(VERSION, bytes).is_ok()
    }

    pub(super) fn status(&self, context: &Context, segments: &Segments) -> ScrubStatus {
        let Some(passes) = &self.passes else {
            return ScrubStatus { oldest_check: self.has_been_empty.then_some(Duration::ZERO), is_overdue: false };
        };
        let next = segments.before(passes.position).map(|(id, _)| id).or(passes.position.as_ref());
        let checks = next.map(|id| passes.checked(id)).into_iter().chain(passes.skipped.values().copied());
        let oldest = checks.min().map_or(Duration::ZERO, |at| age(context, at));
        let is_overdue = oldest > context.config.scrub_period;
        // The sure time lacks a downtime until the clock is confirmed.
        let doubt = Duration::from_nanos(context.sure.doubt(context.now).map_or(0, i64::unsigned_abs));
        ScrubStatus { oldest_check: (!passes.has_unknown).then_some(oldest + doubt), is_overdue }
    }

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
        let (now, Some(segment)) = (context.now.instant, segments.find_to_note(&id, |_| false)) else { return false };
        let since =
            segment.relied_on.filter(|(_, last)| context.ago(*last) < HANDOVER_PAUSE_MAX).map_or(now, |it| it.0);
        segment.relied_on = Some((since, now));
        if segment.verified_at >= Some(since) || planted!(DamagedCopyConfirmed) {
            return true;
        }
        if self.verifying.is_none_or(|(verifying, _)| verifying != id) {
            self.verify_soon(id);
            self.read_next(context, segments);
        }
        false
    }

    /// Starts the next read if it is due, and saves the position from time to time.
    pub(super) fn tick(&mut self, context: &mut Context, segments: &Segments) {
        self.verifying.take_if(|(_, at)| context.ago(*at) >= VERIFY_PATIENCE);
        if segments.is_empty() {
            (self.passes, self.has_been_empty) = (None, true);
            return;
        }
        let passes = self.passes.get_or_insert_with(|| Passes::new(context.certain(), !self.has_been_empty));
        if context.sure.is_trusted(context.now) {
            passes.limit_to(context.peer_time_max());
        }
        if context.ago(self.retried) >= step(context) {
            self.retried = context.now.instant;
            passes.skipped.retain(|id, _| segments.find(id).is_some());
            self.soon.extend(passes.skipped.keys());
        }
        self.read_next(context, segments);
        if self.saved.durable().is_none() || context.ago(self.saved_at) >= step(context).min(SAVE_PAUSE_MAX) {
            self.persist(context);
        }
    }

    /// Saves the position if it has changed.
    pub(super) fn persist(&mut self, context: &mut Context) {
        let Some(passes) = &self.passes else { return };
        self.saved_at = context.now.instant;
        self.saved.offer(context, Persistent::Scrub, passes.clone(), || codec::encode(VERSION, passes));
    }

    /// Urgent reads take turns with the pass, because those of a handover can take hours.
    fn read_next(&mut self, context: &mut Context, segments: &Segments) {
        if let Some(passes) = self.passes.as_mut().filter(|passes| segments.before(passes.position).is_none()) {
            passes.finish();
        }
        if self.verifying.is_some() {
            return;
        }
        let regular = if self.is_regular && !self.soon.is_empty() { None } else { self.take_due(context, segments) };
        if let Some(segment) = regular.or_else(|| self.soon.pop_first()) {
            (self.verifying, self.is_regular) = (Some((segment, context.now.instant)), regular.is_some());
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

    /// Returns the next segment of the pass if its time has come. A pass takes three quarters of the period. It hurries when
    /// the period is nearly over, because the node was down or its data has grown.
    fn take_due(&mut self, context: &Context, segments: &Segments) -> Option<SegmentId> {
        let (passes, period) = (self.passes.as_ref()?, context.config.scrub_period);
        let (id, segment) = segments.before(passes.position)?;
        let mut pause = period / 4 * 3 / u32::try_from(segments.iter().len()).unwrap_or(u32::MAX);
        if age(context, passes.checked(id)) >= period / 8 * 7 {
            let reading = Duration::from_millis(segment.sizes().raw_bytes * 1_000 / HURRIED_BYTES_PER_SECOND);
            pause = (pause / 8).min(reading + HURRIED_PAUSE);
        }
        let late = context.ago(self.last).checked_sub(pause).filter(|_| !planted!(NeverScrubbed))?;
        // Reads catch up with the time since the last tick, but with no more.
        self.last = self.last + pause + late.saturating_sub(TICK);
        Some(*id)
    }

    /// Notes that a whole segment was read. Urgent reads follow each other without a pause.
    pub(super) fn on_verified(&mut self, context: &mut Context, segments: &Segments, id: SegmentId) {
        let is_regular = self.verifying.take_if(|(verifying, _)| *verifying == id).is_some() && self.is_regular;
        if let Some(passes) = &mut self.passes {
            passes.skipped.remove(&id);
            if is_regular {
                passes.advance(id, context.certain(), step(context));
            }
        }
        self.read_next(context, segments);
    }

    /// Notes that the disk could not read a segment. Its batches may be intact, so they are not quarantined, and the
    /// segment is read again later.
    pub(super) fn on_unreadable(&mut self, context: &Context, id: SegmentId) {
        let is_regular = self.verifying.take_if(|(verifying, _)| *verifying == id).is_some() && self.is_regular;
        if let Some(passes) = self.passes.as_mut().filter(|_| is_regular)
            && passes.skip(id)
        {
            passes.advance(id, context.certain(), step(context));
        }
    }

    /// Forgets a segment that is dropped.
    pub(super) fn forget(&mut self, segment: &SegmentId) {
        self.soon.remove(segment);
        self.passes.iter_mut().for_each(|passes| _ = passes.skipped.remove(segment));
    }
}

fn age(context: &Context, start: Timestamp) -> Duration {
    Duration::from_nanos(TimeRange { start, end: context.certain().max(start) }.nanos())
}

/// Returns how exactly the times of checks are kept, and after how long an unreadable segment is read again: 5 hours by
/// default.
fn step(context: &Context) -> Duration {
    context.config.scrub_period / 64
}

/// Time after which a read is treated as failed if the store has not answered.
const VERIFY_PATIENCE: Duration = Duration::from_secs(600);
/// After such a pause, a question counts as a new handover. A leaving node asks every 30 seconds.
const HANDOVER_PAUSE_MAX: Duration = Duration::from_secs(60);
/// Uncompressed bytes per second that a late pass reads at least. About a tenth of a core.
const HURRIED_BYTES_PER_SECOND: u64 = 16 << 20;
/// Time that a late pass adds for each segment.
const HURRIED_PAUSE: Duration = Duration::from_millis(20);
/// Maximum time for which a new position is not saved. A crash repeats the reads of this time.
const SAVE_PAUSE_MAX: Duration = Duration::from_secs(60);
const VERSION: u8 = 1;
/// A segment that was read within this time is not read again when a peer reports a difference.
const SUSPECT_AGAIN: Duration = Duration::from_secs(600);
