//! The samples that wait for one receiver. Each group has a cursor, so samples that do not fit into the queue, or that
//! were lost with a node, are evaluated again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use logmesh_protocol::time::Timestamp;
use prometheus_client::metrics::counter::Counter;
use tokio::time::Instant;

use crate::alert::{GroupKey, Pairs};
use crate::message::outgoing;
use crate::receivers::client::Verdict;

/// The groups that record for one receiver.
pub(super) struct SampleQueue {
    groups: BTreeMap<GroupKey, Track>,
    /// The groups whose oldest batch is not being sent, in the order of their turns.
    ready: VecDeque<GroupKey>,
    /// The size of the batches.
    bytes: usize,
    dropped: Counter,
}

/// The value of each series.
pub(super) type Series = Arc<BTreeMap<Pairs, f64>>;

/// The samples of a group at one time.
#[derive(Clone)]
pub(super) struct Batch {
    pub(super) at: Timestamp,
    pub(super) series: Series,
    /// The series of the time before. Those that `series` lacks have ended.
    pub(super) before: Series,
}

struct Track {
    /// The time up to which the receiver has the samples.
    delivered: Timestamp,
    /// The time up to which samples were delivered or wait.
    queued: Timestamp,
    /// The series at `queued`. `None` after a takeover.
    last: Option<Series>,
    /// The times that the present evaluation should add, in their order.
    wanted: VecDeque<Timestamp>,
    /// The time and the interval of the present evaluation. `None` before the first, and after the end of the group.
    turn: Option<(Timestamp, Duration)>,
    is_ended: bool,
    batches: VecDeque<Queued>,
    used: Instant,
}

struct Queued {
    batch: Batch,
    bytes: usize,
    /// Whether the time is earlier than that of its evaluation.
    is_late: bool,
    since: Instant,
}

/// Identifies a running delivery.
pub(super) struct Ticket {
    group: GroupKey,
    /// Whether another node may have sent these samples, or later ones.
    may_be_known: bool,
}

impl SampleQueue {
    pub(super) fn new(dropped: Counter) -> Self {
        Self { groups: BTreeMap::new(), ready: VecDeque::new(), bytes: 0, dropped }
    }

    /// Returns the times up to `at` that the receiver needs next, the oldest first.
    pub(super) fn plan(&mut self, group: &GroupKey, at: Timestamp, interval: Duration) -> Vec<Timestamp> {
        let start = at.saturating_sub(interval);
        let track = self.groups.entry(group.clone()).or_insert_with(|| Track::new(start, Some(Series::default())));
        // A cursor far ahead comes from a wrong clock.
        if track.is_ended || track.queued > at.saturating_add(CATCH_UP_MAX) {
            (track.queued, track.delivered, track.is_ended) = (start, start, false);
        }
        (track.turn, track.used, track.wanted) = (Some((at, interval)), Instant::now(), VecDeque::new());
        if self.bytes >= QUEUE_BYTES_MAX {
            return Vec::new();
        }
        let oldest = at.saturating_sub(CATCH_UP_MAX);
        let grid = std::iter::successors(Some(at), |time| Some(time.saturating_sub(interval.max(INTERVAL_MIN))));
        let mut times: Vec<_> = grid.take_while(|time| *time > track.queued && *time >= oldest).collect();
        // The series of the cursor's own time show which ones have ended since.
        times.extend((track.last.is_none() && track.queued >= oldest).then_some(track.queued));
        track.wanted = times.into_iter().rev().take(TURN_TIMES_MAX).collect();
        track.wanted.clone().into()
    }

    /// Adds the samples of a time, if it is the next of those that [`SampleQueue::plan`] has returned.
    pub(super) fn add(&mut self, group: &GroupKey, at: Timestamp, series: &Series) {
        let is_next = |track: &&mut Track| track.wanted.front() == Some(&at) && self.bytes < QUEUE_BYTES_MAX;
        let Some(track) = self.groups.get_mut(group).filter(is_next) else { return };
        track.wanted.pop_front();
        if at > track.queued {
            self.push(group, at, series.clone());
        } else {
            track.last = Some(series.clone());
        }
    }

    /// Ends all series of a group.
    pub(super) fn end(&mut self, group: &GroupKey, now: Timestamp) {
        let Some(track) = self.groups.get_mut(group) else { return };
        let Some((_, interval)) = track.turn.take() else { return };
        (track.is_ended, track.wanted) = (true, VecDeque::new());
        let at = now.min(track.queued.saturating_add(interval)).max(track.queued.saturating_add(INTERVAL_MIN));
        self.push(group, at, Series::default());
    }

    fn push(&mut self, group: &GroupKey, at: Timestamp, series: Series) {
        let Some(track) = self.groups.get_mut(group) else { return };
        let before = track.last.replace(series.clone()).unwrap_or_default();
        track.queued = at;
        if series.is_empty() && before.is_empty() {
            return track.settle();
        }
        let bytes = series.keys().map(outgoing::size_bytes).sum();
        let is_late = track.turn.is_none_or(|(turn, _)| at < turn);
        self.ready.extend(track.batches.is_empty().then(|| group.clone()));
        track.batches.push_back(Queued { batch: Batch { at, series, before }, bytes, is_late, since: Instant::now() });
        self.bytes += bytes;
    }

    /// Returns the next batch. Drops those that have waited too long.
    pub(super) fn begin(&mut self) -> Option<(Batch, Ticket)> {
        loop {
            let group = self.ready.pop_front()?;
            let Queued { batch, is_late, since, .. } = self.groups.get(&group)?.batches.front()?;
            if since.elapsed() < CATCH_UP_MAX {
                let may_be_known = *is_late || since.elapsed() > TAKEOVER_MIN;
                return Some((batch.clone(), Ticket { group, may_be_known }));
            }
            self.dropped.inc();
            self.pop(group);
        }
    }

    /// Ends a delivery. The protocol forbids sending refused samples again.
    pub(super) fn finish(&mut self, ticket: Ticket, verdict: Verdict) {
        match verdict {
            Verdict::Delivered => self.pop(ticket.group),
            Verdict::Partial | Verdict::Refused(_) => {
                self.dropped.inc();
                self.pop(ticket.group);
            }
            Verdict::Deferred(_) | Verdict::Failed(_) => self.ready.push_back(ticket.group),
        }
    }

    fn pop(&mut self, group: GroupKey) {
        let Some(track) = self.groups.get_mut(&group) else { return };
        let Some(Queued { batch, bytes, .. }) = track.batches.pop_front() else { return };
        (self.bytes, track.delivered) = (self.bytes - bytes, track.delivered.max(batch.at));
        track.settle();
        self.ready.extend((!track.batches.is_empty()).then_some(group));
    }

    pub(super) fn has_work(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(super) fn has_work_of(&self, group: &GroupKey) -> bool {
        self.groups.get(group).is_some_and(|track| !track.batches.is_empty())
    }

    /// Returns the time up to which the receiver has the samples of a group.
    pub(super) fn cursor(&self, group: &GroupKey) -> Option<Timestamp> {
        self.groups.get(group).filter(|track| !track.is_ended).map(|track| track.delivered)
    }

    /// Takes over the cursor of another node, if it is ahead.
    pub(super) fn restore(&mut self, group: &GroupKey, cursor: Timestamp) {
        let track = self.groups.entry(group.clone()).or_insert_with(|| Track::new(cursor, None));
        track.delivered = track.delivered.max(cursor);
        if cursor > track.queued {
            (track.queued, track.last, track.is_ended) = (cursor, None, false);
        }
    }

    /// Forgets the series of some groups. The next turns evaluate the times again that were not delivered.
    pub(super) fn discard(&mut self, is_outdated: impl Fn(&GroupKey) -> bool) {
        let waiting = BTreeSet::from_iter(self.ready.iter().cloned());
        self.ready.retain(|group| !is_outdated(group));
        for (group, track) in self.groups.iter_mut().filter(|(group, _)| is_outdated(group)) {
            // The end of a running delivery needs its batch.
            let running = usize::from(!track.batches.is_empty() && !waiting.contains(group));
            self.bytes -= track.batches.drain(running..).map(|queued| queued.bytes).sum::<usize>();
            (track.queued, track.last, track.wanted) = (track.delivered, None, VecDeque::new());
            if let Some(Queued { batch, .. }) = track.batches.front_mut() {
                (track.queued, batch.series, batch.before) = (batch.at, Series::default(), Series::default());
            }
        }
    }

    pub(super) fn sweep(&mut self) {
        let kept = |track: &Track| CATCH_UP_MAX.saturating_add(track.turn.map_or(Duration::ZERO, |(_, pause)| pause));
        self.groups.retain(|_, track| !track.batches.is_empty() || track.used.elapsed() < kept(track));
    }
}

impl Track {
    fn new(cursor: Timestamp, last: Option<Series>) -> Self {
        let (batches, used) = (VecDeque::new(), Instant::now());
        Self {
            delivered: cursor,
            queued: cursor,
            last,
            wanted: VecDeque::new(),
            turn: None,
            is_ended: false,
            batches,
            used,
        }
    }

    /// Moves the cursor past the times that had no samples.
    fn settle(&mut self) {
        if self.batches.is_empty() {
            self.delivered = self.queued;
        }
    }
}

impl Ticket {
    /// Returns whether `verdict` only means that the receiver already has these samples or later ones.
    pub(super) fn excuses(&self, verdict: Verdict) -> bool {
        self.may_be_known && matches!(verdict, Verdict::Refused(400 | 409))
    }
}

/// Size of the waiting samples of one receiver at which it takes no more.
const QUEUE_BYTES_MAX: usize = if cfg!(test) { 2 << 10 } else { 32 << 20 };
/// Maximum age of samples that are still sent. Prometheus refuses those that are much older.
const CATCH_UP_MAX: Duration = Duration::from_secs(3600);
/// Maximum times that one evaluation of a group records for a receiver.
const TURN_TIMES_MAX: usize = 30;
/// Remote write has milliseconds, so the times of a series must differ by more.
const INTERVAL_MIN: Duration = Duration::from_millis(10);
/// The wait after which another node may have taken a group over.
const TAKEOVER_MIN: Duration = Duration::from_secs(5);
