//! What every part of the state machine needs: the node's identity, the time, the settings, seeded randomness,
//! outputs and timers.

use std::collections::VecDeque;
use std::time::Duration;

use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::classes::Classes;
use super::interface::{Event, Output};
use super::sure_time::SureTime;
use crate::archive::Hour;
use crate::config::{Config, REPAIR_UNLIMITED};
use crate::id::{Boot, JournalId, NodeId};
use crate::level::Level;
use crate::message::{Message, Salt};
use crate::segment::{Class, SegmentId, Window};
use crate::time::{Instant, Now, Timestamp};

/// Timers of the state machine. Each has at most one deadline at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Timer {
    /// A client has waited long enough for copies of its records.
    Acknowledge,
    /// Pushes without a confirmation must be checked, and repeated if necessary.
    Push,
    /// Queued requests from peers can be served.
    Serve,
    /// The current repair round may have ended, or the next one is due.
    Repair,
    /// Changes must be announced or persisted.
    Announce,
    /// Periodic work is due.
    Tick,
    /// The next step of a stop is due.
    Stop,
}

/// All timers. Those that are due at the same time are handled in this order.
const TIMERS: [Timer; 7] =
    [Timer::Acknowledge, Timer::Push, Timer::Serve, Timer::Repair, Timer::Announce, Timer::Tick, Timer::Stop];

/// Maximum capacity of an empty output queue. A larger queue is replaced by a new one.
const OUTPUTS_KEPT: usize = 64;

/// How long a node counts as crowded after the last sign.
const CROWDED_FOR: Duration = Duration::from_secs(5);
/// The rate of repair on a crowded node. A guess: a tenth of a gigabit link.
const CROWDED_BYTES_PER_SECOND: u64 = 12 << 20;

/// State that all parts of the state machine share.
pub(super) struct Context {
    pub(super) id: NodeId,
    pub(super) boot: Boot,
    pub(super) config: Config,
    /// The level of the mesh, as far as it is on this node's disk.
    pub(super) level: Level,
    pub(super) now: Now,
    pub(super) sure: SureTime,
    pub(super) classes: Classes,
    /// When pushes last arrived faster than this node stored them.
    pub(super) crowded_at: Option<Instant>,
    rng: ChaCha8Rng,
    outputs: VecDeque<Output>,
    /// When each timer is due, in the order of [`TIMERS`].
    timers: [Option<Instant>; TIMERS.len()],
}

impl Context {
    pub(super) fn new(id: NodeId, boot: Boot, config: Config, seed: u64) -> Self {
        let rng = ChaCha8Rng::seed_from_u64(seed);
        let mut timers = [None; TIMERS.len()];
        timers[Timer::Tick as usize] = Some(Instant::default());
        let (now, sure, classes, outputs) = Default::default();
        Self { id, boot, config, level: Level::PREVIOUS, now, sure, classes, crowded_at: None, rng, outputs, timers }
    }

    /// Returns the id of the journal that this node has been writing since its start.
    pub(super) fn journal(&self) -> JournalId {
        JournalId { node: self.id, boot: self.boot }
    }

    /// Adds an output to the end of the queue.
    pub(super) fn output(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub(super) fn send(&mut self, to: NodeId, message: Message) {
        self.output(Output::Send { to, message });
    }

    pub(super) fn event(&mut self, event: Event) {
        self.output(Output::Event(event));
    }

    pub(super) fn poll(&mut self) -> Option<Output> {
        let output = self.outputs.pop_front();
        if output.is_none() {
            // The queue is empty. Continue at the beginning of its ring buffer, which is probably still in the CPU
            // cache. Replace the buffer if it has grown large.
            match self.outputs.capacity() > OUTPUTS_KEPT {
                true => self.outputs = VecDeque::new(),
                false => self.outputs.clear(),
            }
        }
        output
    }

    /// Arms a timer. If it is armed already, it keeps the earlier of the two deadlines.
    pub(super) fn arm(&mut self, timer: Timer, wait: Duration) {
        let at = self.now.instant + wait;
        let due = &mut self.timers[timer as usize];
        *due = Some(due.map_or(at, |known| known.min(at)));
    }

    /// Returns the next timer that is due, and disarms it.
    pub(super) fn due(&mut self) -> Option<Timer> {
        let is_due = |at: &Instant| *at <= self.now.instant;
        let (_, timer) = self.timers.iter().zip(TIMERS).find(|(at, _)| at.as_ref().is_some_and(is_due))?;
        self.timers[timer as usize] = None;
        Some(timer)
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.timers.iter().flatten().min().copied()
    }

    /// Returns the sure time, which has certainly passed even if the wall clock is wrong. Code that deletes or forgets
    /// data uses it instead of the wall clock.
    pub(super) fn certain(&self) -> Timestamp {
        self.sure.certain(self.now)
    }

    /// Returns the time that decides what the node may forget of the things that others have told it: heads and deletions.
    /// It forgets none while its clock is new and unconfirmed. Without heads, it could not tell that an answer lacks
    /// records.
    pub(super) fn forgetting_time(&self) -> Timestamp {
        if self.sure.is_own_unproven() { Timestamp::MIN } else { self.certain() }
    }

    /// Returns how long the mesh keeps the segments of a class, on the nodes or in the archive.
    pub(super) fn retention(&self, class: Class) -> Duration {
        self.retention_on_nodes(class).max(self.classes.terms(class).archive.unwrap_or_default())
    }

    /// Tells whether a class has an archive.
    pub(super) fn is_archived(&self, class: Class) -> bool {
        self.classes.terms(class).archive.is_some()
    }

    /// Tells whether nodes offload the hour of a segment.
    pub(super) fn is_offloaded(&self, segment: &SegmentId) -> bool {
        self.classes.archive.register.entry(Hour::of(segment)).batches > 0 && self.is_archived(segment.class())
    }

    /// Returns how long this node keeps the segments of a class, if the archive works or the class has none.
    pub(super) fn retention_on_nodes(&self, class: Class) -> Duration {
        if class == Class::DEFAULT { self.config.retention } else { self.classes.terms(class).retention }
    }

    /// Returns the retentions of all known classes.
    pub(super) fn retentions(&self) -> impl Iterator<Item = Duration> {
        self.classes.defined().map(|definition| self.retention(definition.class)).chain([self.config.retention])
    }

    /// Tells whether the budget of a class has evicted a window. Ignores an eviction that reaches into the future.
    pub(super) fn is_evicted(&self, class: Class, window: Window) -> bool {
        self.is_evicted_at(class, window, self.certain())
    }

    /// Like [`Context::is_evicted`], but the future begins after `time`.
    pub(super) fn is_evicted_at(&self, class: Class, window: Window, time: Timestamp) -> bool {
        let kept_from = self.classes.kept_from(class);
        window < kept_from && kept_from <= Window::of(time)
    }

    /// Tells whether a segment is evicted, or its retention is over at `time`.
    pub(super) fn is_over(&self, segment: &SegmentId, time: Timestamp) -> bool {
        segment.is_expired(time, self.retention(segment.class())) || self.is_evicted(segment.class(), segment.window)
    }

    /// Tells whether the mesh has an archive, or may have one of which this node has not heard yet.
    pub(super) fn may_have_archive(&self) -> bool {
        self.classes.archive.is_used() || self.config.archive_after.is_some()
    }

    /// Returns the latest time that a correct clock of a peer can show.
    pub(super) fn peer_time_max(&self) -> Timestamp {
        self.certain().saturating_add(self.config.clock_skew_max)
    }

    /// Returns the bytes per second to which repair must slow down now, unless an operator has chosen a rate.
    pub(super) fn crowded_rate(&self) -> Option<u64> {
        (self.is_crowded() && self.config.repair_bytes_per_second == REPAIR_UNLIMITED)
            .then_some(CROWDED_BYTES_PER_SECOND)
    }

    /// Tells whether pushes have lately arrived faster than the node stored them.
    pub(super) fn is_crowded(&self) -> bool {
        self.crowded_at.is_some_and(|at| self.ago(at) < CROWDED_FOR)
    }

    /// Returns the time since `earlier`.
    pub(super) fn ago(&self, earlier: Instant) -> Duration {
        self.now.instant.since(earlier)
    }

    pub(super) fn salt(&mut self) -> Salt {
        self.rng.next_u64().to_le_bytes()
    }

    /// Returns a random number below `bound`, or 0 if `bound` is 0.
    pub(super) fn below(&mut self, bound: u64) -> u64 {
        // The modulo bias is negligible here.
        if bound == 0 { 0 } else { self.rng.next_u64() % bound }
    }

    /// Returns a random duration between 75% and 125% of `duration`, so that nodes do not all act at the same time.
    pub(super) fn jittered(&mut self, duration: Duration) -> Duration {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Duration::from_nanos(nanos - nanos / 4 + self.below(nanos / 2))
    }
}
