//! Decides which batches this node uploads to the [archive](crate::archive), and which segments it offloads.
//!
//! The origin uploads first. The other holders follow in the order of placement, each a while later, and upload only what
//! the archive lacks. So the archive usually gets one copy, and gets it whichever holder is left.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Replica;
use super::archiving::{Chore, Mark, has_outlived, register_rows};
use super::expiry::is_past;
use super::interface::Event;
use super::segments::Segment;
use crate::archive::{
    Batches, EMPTY_KEY, Expected, Hour, ID_KEY, Keep, Offloaded, Outcome, Reading, Registered, Role, Step, UPLOAD_BYTES,
};
use crate::segment::{SegmentId, Window};
use crate::seq_set::SeqSet;
use crate::time::{Instant, TimeRange, Timestamp};

/// The state of this node's work for the archive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchiveStatus {
    /// Whether a class has an archive, or the archive still has objects.
    pub is_needed: bool,
    /// Approximate size of the batches on this node that it has not seen in the archive yet.
    pub waiting_bytes: u64,
    /// How long the first of them has waited. Starts again with the node.
    pub lag: Duration,
    /// Approximate size of the segments that are due to be offloaded.
    pub overdue_bytes: u64,
    /// Number of hours in the register, for all classes together.
    pub offloaded_hours: u64,
    /// For how long steps have failed, and the last reason.
    pub failure: Option<(Duration, String)>,
}

/// The work that one hour needs.
#[derive(Default)]
struct Wanted {
    upload: Batches,
    verify: Batches,
    /// This node's sealed batches that could be uploaded before their time, and their size.
    early: (Batches, u64),
    /// The time since the hour got its last batch. An import fills several segments, which belong into one object.
    quiet: Duration,
    /// Whether another node should have done all of it.
    is_for_others: bool,
}

impl Replica {
    /// Tells whether the mesh has an archive that may have objects.
    pub fn has_archive(&self) -> bool {
        self.context.classes.archive.is_used()
    }

    /// Returns how far this node has caught up with the archive. A mesh that knows of none counts as having an empty id.
    pub fn archive_reading(&self) -> Reading {
        let (read_id, reading) = &self.archiving.read;
        match self.policies.table().get(ID_KEY).unwrap_or_default() {
            _ if !self.context.config.reads_archive => Reading::Hours,
            id if id == read_id => *reading,
            _ => Reading::Nothing,
        }
    }

    /// Tells whether the archive may have hours or deletions that this node does not know.
    pub fn is_behind_archive(&self) -> bool {
        self.archive_reading() < Reading::Hours && self.policies.table().get(EMPTY_KEY).is_none()
    }

    /// Tells whether this node must not delete records yet, because the archive may have longer terms or a cancellation.
    pub(super) fn awaits_states(&self) -> bool {
        let is_young = self.context.ago(Instant::default()) < STATES_AWAITED;
        is_young && self.is_behind_archive() && self.archive_reading() == Reading::Nothing
    }

    /// Returns the hours in `range` that a query must read from the archive. Call it after the nodes have scanned.
    pub fn offloaded(&self, range: &TimeRange) -> Offloaded {
        let (context, archive) = (&self.context, &self.context.classes.archive);
        let last = Timestamp::from_nanos(range.end.as_nanos().saturating_sub(1));
        let now = context.forgetting_time();
        let is_kept = |hour: &Hour| hour.window.end().saturating_add(context.retention(hour.class)) > now;
        let hours = archive.register.between(Window::of(range.start), Window::of(last));
        let is_recent = Window::of(range.start) >= Window::of(context.certain().saturating_sub(Window::LENGTH));
        let least = |(hour, _)| (hour, archive.expected(hour).batches);
        Offloaded {
            hours: hours.filter(|(hour, _)| is_kept(hour)).map(least).collect(),
            is_informed: !context.may_have_archive() || is_recent || self.policies.is_reconciled(),
        }
    }

    /// Returns the unexpired hours of which the archive must have objects. Call it before listing them.
    pub fn expected_in_archive(&self) -> BTreeMap<Hour, Expected> {
        let registered = self.offloaded(&TimeRange { start: Timestamp::MIN, end: Timestamp::MAX }).hours.into_iter();
        let mut hours =
            BTreeMap::from_iter(registered.map(|(hour, count)| (hour, Expected { count, ..Expected::default() })));
        for (id, segment) in
            self.segments.iter().filter(|(id, it)| self.is_archived(id) && !it.archived.listed.is_empty())
        {
            hours.entry(Hour::of(id)).or_default().listed.insert(*id, segment.archived.listed.clone());
        }
        hours
    }

    /// Returns the state of this node's work for the archive.
    pub fn archive_status(&self) -> ArchiveStatus {
        let context = &self.context;
        let hours = self.offloaded(&TimeRange { start: Timestamp::MIN, end: Timestamp::MAX }).hours.len() as u64;
        let mut status = ArchiveStatus {
            is_needed: self.has_archive() || context.classes.has_archive(),
            offloaded_hours: hours,
            failure: self.archiving.failure(context),
            ..ArchiveStatus::default()
        };
        for (id, segment) in self.archived_segments() {
            let waiting = segment.held.difference(&segment.archived.listed).len();
            status.waiting_bytes += segment.disk_bytes() * waiting / segment.held.len().max(1);
            status.lag = status.lag.max(segment.archived.waiting_since.map_or(Duration::ZERO, |at| context.ago(at)));
            status.overdue_bytes += if self.is_due(id) { segment.disk_bytes() } else { 0 };
        }
        status
    }

    /// Offloads segments, and begins the next step.
    pub(super) fn tick_archive(&mut self) {
        if self.context.classes.has_archive() && self.policies.table().get(EMPTY_KEY).is_some() {
            let row = self.policies.table().remove(EMPTY_KEY);
            self.policies.change(&mut self.context, &self.members, row.as_slice());
        }
        if !self.has_archive() || self.stop.is_some() {
            return;
        }
        let now = self.context.now.instant;
        let waits = |id: &SegmentId, segment: &Segment| {
            self.context.is_archived(id.class()) && !segment.archived.listed.is_superset(&segment.held)
        };
        let changed = self.unfinished().filter(|(id, it)| waits(id, it) != it.archived.waiting_since.is_some());
        for id in Vec::from_iter(changed.map(|(id, _)| *id)) {
            let Some(segment) = self.segments.find_mut(&id) else { continue };
            segment.archived.waiting_since = segment.archived.waiting_since.xor(Some(now));
        }
        self.archiving.postponed.retain(|_, until| *until > now);
        if self.context.ago(self.archiving.offloaded_at) >= OFFLOAD_EVERY {
            self.archiving.offloaded_at = now;
            self.offload();
            self.publish_register();
        }
        self.note_chores();
        self.begin_step();
    }

    pub(super) fn on_archived(&mut self, outcome: Outcome) {
        let failed = if let Outcome::Failed { reason, .. } = &outcome { Some(reason.clone()) } else { None };
        let Some(chore) = self.archiving.end(&self.context, failed) else { return };
        match (&chore.step, outcome) {
            (_, Outcome::Failed { is_foreign: true, .. }) => self.forget_listings(),
            (Step::Keep(keep), Outcome::Kept { listed, verified }) => self.on_kept(keep, &listed, &verified),
            (Step::Keep(keep), _) => self.postpone(keep.hour, FAILED_PAUSE),
            (_, Outcome::Failed { .. } | Outcome::Kept { .. }) => self.archiving.put_off(&self.context, &chore),
            (_, Outcome::Done) => self.on_chore_done(&chore, None, &[]),
            (_, Outcome::Emptied) => self.on_emptied(&chore),
            (_, Outcome::ErasedBefore(next)) => self.on_chore_done(&chore, Some(next), &[]),
            (_, Outcome::ErasedExcept { lacking, next }) => self.on_chore_done(&chore, next, &lacking),
        }
        self.begin_step();
    }

    /// Registers hours, unless the mesh does not keep them any more.
    pub(super) fn on_found(&mut self, hours: &[(Hour, u64)]) {
        let context = &mut self.context;
        for &(hour, batches) in hours {
            if !has_outlived(context, hour) && !context.is_evicted(hour.class, hour.window) {
                let entry = Registered::new(batches, context.certain());
                context.classes.archive.register.raise(hour, entry);
            }
        }
        self.publish_register();
    }

    fn begin_step(&mut self) {
        let context = &self.context;
        let can_begin = context.config.archive_after.is_some() && self.has_archive() && self.stop.is_none();
        if !can_begin || !self.may_change_archive() || !self.archiving.is_ready(context) || !self.knows_erasures() {
            return;
        }
        let upkeep = self.due_chore();
        let keep = if upkeep.is_some() && !self.archiving.was_upkeep { None } else { self.next_hour() };
        let is_needed = self.context.classes.has_archive() && self.archiving.must_check(&self.context);
        let plain = |step| Chore { step, mark: Mark::None };
        let chore = keep.map(Step::Keep).map(plain).or(upkeep).or_else(|| is_needed.then(|| plain(Step::Check)));
        if let Some(chore) = chore {
            if let Step::Expire(firsts) = &chore.step {
                self.announce_expiry(firsts);
            }
            self.archiving.begin(&mut self.context, chore, self.deletions.table().digest_of_erasures());
        }
    }

    fn may_change_archive(&self) -> bool {
        let is_owner = self.policies.table().get(ID_KEY).map(Role::of) == Some(Role::Owner);
        is_owner && self.archive_reading() > Reading::Nothing
    }

    /// Tells whether this node has the erasures of all live peers, and has begun to apply them. Otherwise, it could upload
    /// their records after the archive was declared clean.
    fn knows_erasures(&self) -> bool {
        let Self { context, members, deletions, .. } = self;
        let has_heard = !self.expiry.awaits_peers(context, members) || members.live().next().is_some();
        let is_told = members.live().all(|node| deletions.is_reconciled_with(node));
        has_heard && is_told && deletions.are_known() && self.erasures.follows(deletions.table())
    }

    /// Chooses the oldest hour in which this node comes first, or else a random one. Holders that all began with the oldest
    /// would upload the same batches at the same time.
    fn next_hour(&mut self) -> Option<Keep> {
        let mut stored_at: BTreeMap<Hour, Instant> = BTreeMap::new();
        for (id, segment) in self.archived_segments() {
            let latest = stored_at.entry(Hour::of(id)).or_default();
            *latest = segment.stored_at.max(*latest);
        }
        let mut hours: BTreeMap<(Window, Hour), Wanted> = BTreeMap::new();
        for (id, segment) in self.archived_segments() {
            let hour = Hour::of(id);
            if !self.archiving.postponed.contains_key(&hour) && segment.is_known() && !self.is_finished(id, segment) {
                let new =
                    || Wanted { quiet: self.context.ago(stored_at[&hour]), is_for_others: true, ..Wanted::default() };
                self.add_wanted(hours.entry((id.window, hour)).or_insert_with(new), id, segment);
            }
        }
        let mut due = Vec::new();
        for ((_, hour), mut wanted) in hours {
            if wanted.early.1 >= UPLOAD_BYTES || !(wanted.upload.is_empty() || wanted.early.0.is_empty()) {
                wanted.upload.append(&mut wanted.early.0);
                wanted.is_for_others = false;
            }
            due.extend((!wanted.upload.is_empty() || !wanted.verify.is_empty()).then_some((hour, wanted)));
        }
        let first = due.iter().position(|(_, wanted)| !wanted.is_for_others);
        let at = first.unwrap_or_else(|| self.context.below(due.len() as u64) as usize);
        let (hour, Wanted { upload, verify, .. }) = due.into_iter().nth(at)?;
        Some(Keep { hour, upload, verify, registered: self.context.classes.archive.expected(hour) })
    }

    fn add_wanted(&self, wanted: &mut Wanted, id: &SegmentId, segment: &Segment) {
        let context = &self.context;
        let unusable = segment.quarantined.union(&self.erasures.unchecked(id));
        let usable =
            if planted!(UncheckedUploaded) { segment.held.clone() } else { segment.held.difference(&unusable) };
        let lacking = usable.difference(&segment.archived.listed);
        let holders = self.facts().holders(id, segment);
        let others = holders.iter().filter(|node| **node != id.origin());
        let rank = if id.origin() == context.id { 0 } else { 1 + others.take_while(|n| **n != context.id).count() };
        let is_ready = self.is_ready((id, segment), rank as u32, wanted.quiet);
        if is_ready && !lacking.is_empty() {
            wanted.upload.insert(*id, usable);
            wanted.is_for_others &= rank > 0;
        } else if rank == 0 && !lacking.intersection(&segment.sealed).is_empty() {
            let sealed = lacking.intersection(&segment.sealed);
            wanted.early.1 += segment.sealed_bytes * sealed.len() / segment.measured_batches.max(segment.sealed.len());
            wanted.early.0.insert(*id, sealed);
        }
        // A segment that still grows could not be dropped, so reading it back would be wasted.
        let is_old = context.config.archive_after.is_some_and(|after| context.ago(segment.stored_at) >= after);
        let is_quiet = wanted.quiet >= self.archive_unit() || is_old;
        let is_complete = is_ready || segment.archived.waiting_since.is_none();
        if is_quiet && is_complete && self.is_due(id) {
            let asked = if planted!(ListingTrusted) { &mut wanted.upload } else { &mut wanted.verify };
            asked.insert(*id, segment.written());
            wanted.is_for_others &= rank > 0 && !lacking.is_empty();
        }
    }

    /// Tells whether it is this node's turn to upload a segment: when its hour is over and no more batches arrive, or when
    /// batches have waited for too long.
    fn is_ready(&self, (id, segment): (&SegmentId, &Segment), rank: u32, quiet: Duration) -> bool {
        let (context, unit) = (&self.context, self.archive_unit());
        let Some(since) = segment.archived.waiting_since else { return false };
        let turn = if rank == 0 { Duration::ZERO } else { unit * (rank + 1) + TURN_MIN * rank };
        let is_over = id.window.end().saturating_add(unit + turn) <= context.now.timestamp;
        // Sealing for the archive alone would do the work twice.
        let patience = unit * if segment.sealed.is_superset(&segment.held) { 1 } else { 2 };
        let is_settled = is_over && quiet >= patience + turn;
        let is_late = context.ago(since) >= context.config.archive_after.unwrap_or_default() + turn;
        let is_turn = context.ago(since.max(self.archiving.interrupted_at)) >= turn;
        (is_settled || is_late) && is_turn && (rank == 0 || !planted!(OnlyOriginUploads))
    }

    fn on_kept(&mut self, keep: &Keep, listed: &Batches, verified: &Batches) {
        let (now, nothing) = (self.context.now.instant, SeqSet::new());
        let (asked, verified) =
            if planted!(ListingTrusted) { (&keep.upload, listed) } else { (&keep.verify, verified) };
        let (mut has_advanced, mut may_offload) = (false, false);
        for (id, segment) in self.segments.in_window_mut(keep.hour.window).filter(|(id, _)| Hour::of(id) == keep.hour) {
            let listed = listed.get(id).unwrap_or(&nothing).clone();
            let is_done = keep.upload.get(id).is_some_and(|upload| listed.is_superset(upload));
            if listed.is_superset(&segment.held) || is_done {
                segment.archived.waiting_since = None;
            }
            has_advanced |= listed != segment.archived.listed;
            segment.archived.verified.take_if(|(read, _)| !listed.is_superset(read));
            segment.archived.listed = listed;
            let read = asked.get(id).and_then(|asked| verified.get(id).filter(|read| read.is_superset(asked)));
            segment.archived.verified = read.map(|read| (read.clone(), now)).or(segment.archived.verified.take());
            may_offload |= read.is_some();
        }
        // Late batches that the register does not count would make up for those of a lost object.
        let is_late = keep.registered.batches > 0 && has_advanced;
        if (may_offload || is_late) && !planted!(RegisterSkipped) {
            // An entry with a date in the future would outlast the expiry of its objects.
            let entry = Registered::new(listed.values().map(SeqSet::len).sum(), self.context.certain());
            self.context.classes.archive.register.raise(keep.hour, entry);
            if is_late {
                self.publish_register();
            }
        } else if !has_advanced {
            self.postpone(keep.hour, FUTILE_PAUSE);
        }
    }

    fn postpone(&mut self, hour: Hour, pause: Duration) {
        self.archiving.postponed.insert(hour, self.context.now.instant + pause);
    }

    /// Forgets what the archive had. If an operator replaces it with an empty one, all batches are uploaded again.
    fn forget_listings(&mut self) {
        for (_, segment) in self.segments.iter_mut() {
            (segment.archived.listed, segment.archived.verified) = Default::default();
        }
    }

    /// Drops the segments that this node has read back, if all live peers know that their hours are in the archive.
    fn offload(&mut self) {
        let context = &self.context;
        let is_known = |id: &SegmentId, segment: &Segment| {
            let has_spread = segment.archived.verified.as_ref().is_some_and(|(_, at)| context.ago(*at) >= SPREADING);
            let is_published = context.classes.archive.register.is_published(Hour::of(id));
            has_spread && (is_published || planted!(RegisterSkipped)) && self.policies.is_settled(context)
        };
        let is_changing = |id| !self.receiving.underway(id).is_empty() || self.journal.is_storing(id);
        let verified = self.archived_segments().filter(|(id, segment)| self.is_due(id) && self.is_verified(segment));
        let safe = verified.filter(|(id, segment)| is_known(id, segment) && !is_changing(id));
        for id in safe.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.drop_segment(id, Event::Offloaded(id));
            self.journal.forget(id.class(), id.window);
        }
    }

    fn publish_register(&mut self) {
        let rows = register_rows(&mut self.context, self.policies.table());
        let (context, register) = (&self.context, &self.context.classes.archive.register);
        // An hour can lose its entry, and then get a longer term. Reading it back again restores the entry.
        let is_lost =
            |id: &SegmentId| register.entry(Hour::of(id)).batches == 0 && !has_outlived(context, Hour::of(id));
        let lost = self.unfinished().filter(|(id, segment)| segment.archived.verified.is_some() && is_lost(id));
        for id in Vec::from_iter(lost.map(|(id, _)| *id).filter(|_| !planted!(RegisterSkipped))) {
            self.segments.find_mut(&id).into_iter().for_each(|segment| segment.archived.verified = None);
        }
        if !rows.is_empty() {
            self.policies.change(&mut self.context, &self.members, &rows);
        }
    }

    /// Returns the segments of the windows in which something may have to be uploaded, read back or offloaded.
    fn unfinished(&self) -> impl Iterator<Item = (&SegmentId, &Segment)> {
        self.segments.select(|contents| {
            let mut archived = contents.classes.iter().filter(|it| self.context.is_archived(it.sample.class()));
            contents.is_archiving || archived.any(|class| class.has_unlisted || self.is_due(&class.sample))
        })
    }

    /// Returns those of them that belong into the archive.
    fn archived_segments(&self) -> impl Iterator<Item = (&SegmentId, &Segment)> {
        self.unfinished().filter(|(id, _)| self.is_archived(id))
    }

    /// Tells whether a segment is unexpired, and its class has an archive.
    fn is_archived(&self, id: &SegmentId) -> bool {
        let (context, hour) = (&self.context, Hour::of(id));
        context.is_archived(hour.class)
            && !is_past(context, hour.class, hour.window)
            && !context.classes.has_left_archive(hour)
    }

    /// Tells whether a segment needs no step now.
    fn is_finished(&self, id: &SegmentId, segment: &Segment) -> bool {
        if self.is_due(id) { self.is_verified(segment) } else { segment.archived.waiting_since.is_none() }
    }

    /// Tells whether a segment should be offloaded: its time on the nodes is over, it exceeds the budget, or another node
    /// offloads its hour.
    fn is_due(&self, id: &SegmentId) -> bool {
        let context = &self.context;
        id.is_expired(context.certain(), context.retention_on_nodes(id.class()))
            || self.archiving.budgets.get(&id.class()).is_some_and(|first| id.window < *first)
            || context.is_offloaded(id)
    }

    /// Tells whether this node has lately read back all batches of a segment, including those that are damaged here.
    fn is_verified(&self, segment: &Segment) -> bool {
        segment.archived.verified.as_ref().is_some_and(|(read, at)| {
            let is_whole = read.is_superset(&segment.written()) || planted!(LateBatchOffloaded);
            is_whole && self.context.ago(*at) < VERIFIED_FOR
        })
    }

    /// Returns the time without new batches after which a segment counts as complete.
    pub(super) fn archive_unit(&self) -> Duration {
        let config = &self.context.config;
        config.archive_after.map_or(config.seal_after, |after| after.min(config.seal_after))
    }
}

/// Maximum time after its start for which a node deletes nothing because it cannot read the archive. Its disk could fill up.
const STATES_AWAITED: Duration = Duration::from_hours(1);
/// How often a node offloads segments and publishes its entries of the register.
const OFFLOAD_EVERY: Duration = Duration::from_secs(2);
/// Minimum time from reading a segment back to dropping it. The hour's entry reaches the other nodes meanwhile.
const SPREADING: Duration = Duration::from_secs(5);
/// How long reading back counts. Longer than a node waits for its policies to settle.
const VERIFIED_FOR: Duration = Duration::from_secs(900);
/// Minimum time that each holder leaves to the one before it.
const TURN_MIN: Duration = Duration::from_secs(3);
/// How long an hour waits after a failure, so that it does not block the others.
const FAILED_PAUSE: Duration = Duration::from_secs(4);
/// How long an hour waits after a step without any effect, for example because a batch is damaged on all holders.
const FUTILE_PAUSE: Duration = Duration::from_secs(30);
