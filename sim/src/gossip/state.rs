//! What one node knows about all other nodes through gossip.

use logmesh_protocol::pace::Pace;

use super::detector::{FailureDetector, INTERVAL_MILLIS};

/// The gossip state of one node. All arrays are indexed by slot.
#[derive(Default)]
pub(super) struct GossipState {
    pub(super) is_up: bool,
    /// Whether a peer became live, failed or restarted since the state machine was last informed.
    has_changed: bool,
    /// Number of rounds since the start.
    pub(super) ticks: u64,
    /// The pace for the size of the mesh, without hurry.
    pub(super) pace: Pace,
    /// Number of hurried rounds that remain.
    hurried: u32,
    /// Number of intervals since the last round.
    skipped: u32,
    /// Live nodes that have been silent for half of their limit.
    pub(super) suspects: Vec<u16>,
    /// Latest known announcement version of each node. 0 means none.
    pub(super) versions: Vec<i16>,
    /// The announcement versions that were last passed to the state machine. Negative if the node was not live then.
    pub(super) reported: Vec<i16>,
    pub(super) live: Vec<u16>,
    pub(super) dead: Vec<u16>,
    /// Nodes with a known address that are not live.
    pub(super) unreachable: Vec<u16>,
    /// Latest known heartbeat of each node.
    pub(super) latest_heartbeats: Vec<i16>,
    /// Copy of `latest_heartbeats` at the start of the interval. The node sends this copy in all exchanges that it
    /// starts during the interval.
    call_heartbeats: Vec<i16>,
    /// Per node: the number of new heartbeats that the failure detector has not counted yet.
    new_count: Vec<u8>,
    /// Per node: the index in `exchange_times` of the last exchange that brought a new heartbeat.
    newest_exchange: Vec<u8>,
    /// `new_count` at the start of the interval.
    new_count_before: Vec<u8>,
    /// Times of the exchanges since the failure detectors were last updated, in milliseconds.
    exchange_times: Vec<i32>,
    pub(super) detectors: Vec<FailureDetector>,
}

impl GossipState {
    pub(super) fn grow(&mut self, count: usize) {
        self.versions.resize(count, 0);
        self.reported.resize(count, 0);
        self.latest_heartbeats.resize(count, NEVER);
        self.call_heartbeats.resize(count, NEVER);
        self.new_count.resize(count, 0);
        self.newest_exchange.resize(count, 0);
        self.new_count_before.resize(count, 0);
        self.detectors.resize(count, FailureDetector::default());
    }

    /// Resets the state when the host starts. `is_contact` returns whether the host knows the address of a node.
    pub(super) fn start(&mut self, slot: u16, is_contact: impl Fn(usize) -> bool) {
        let count = self.versions.len();
        *self = Self { is_up: true, ..Self::default() };
        self.grow(count);
        for (at, detector) in self.detectors.iter_mut().enumerate() {
            detector.is_contact = at != usize::from(slot) && is_contact(at);
        }
        self.list(slot);
    }

    /// Passes one interval. Returns whether a round is due.
    pub(super) fn begin_round(&mut self) -> bool {
        self.skipped = (self.skipped + 1) % self.present_pace().intervals;
        if self.skipped == 0 {
            self.ticks += 1;
            self.hurried = self.hurried.saturating_sub(1);
            self.suspects.clear();
        }
        self.skipped == 0
    }

    pub(super) fn present_pace(&self) -> Pace {
        if self.hurried > 0 { self.pace.hurried() } else { self.pace }
    }

    /// Sets the heartbeats that the calls of a round send.
    pub(super) fn begin_interval(&mut self, slot: u16, heartbeat: i16) {
        self.latest_heartbeats[usize::from(slot)] = heartbeat;
        self.call_heartbeats.copy_from_slice(&self.latest_heartbeats);
    }

    /// Receives the heartbeats that `caller` sent.
    pub(super) fn receive_call(&mut self, caller: &Self, now: i32) {
        self.receive_heartbeats(&caller.call_heartbeats, now);
    }

    /// Receives the heartbeats of a response.
    pub(super) fn receive_answer(&mut self, called: &Self, now: i32) {
        self.receive_heartbeats(&called.latest_heartbeats, now);
    }

    /// Receives the heartbeats of another node and keeps the later one for each slot. The loop has no branches, so that
    /// the compiler can vectorise it.
    fn receive_heartbeats(&mut self, other: &[i16], now: i32) {
        if self.exchange_times.len() == usize::from(u8::MAX) {
            self.count_new_heartbeats();
        }
        let exchange = self.exchange_times.len() as u8;
        self.exchange_times.push(now);
        let own = self.latest_heartbeats.iter_mut().zip(&mut self.new_count).zip(&mut self.newest_exchange);
        for (((heartbeat, new_count), newest_exchange), theirs) in own.zip(other) {
            let is_later = *theirs > *heartbeat;
            *heartbeat = (*heartbeat).max(*theirs);
            *new_count = new_count.wrapping_add(u8::from(is_later));
            *newest_exchange = if is_later { exchange } else { *newest_exchange };
        }
    }

    /// Receives the newer announcement versions of `other`.
    pub(super) fn receive_facts(&mut self, other: &Self) {
        for (version, theirs) in self.versions.iter_mut().zip(&other.versions) {
            *version = (*version).max(*theirs);
        }
    }

    /// Exchanges newer announcement versions in both directions.
    pub(super) fn exchange_facts(&mut self, other: &mut Self) {
        for (one, other) in self.versions.iter_mut().zip(&mut other.versions) {
            let latest = (*one).max(*other);
            (*one, *other) = (latest, latest);
        }
    }

    /// Passes new heartbeats to the failure detectors.
    pub(super) fn count_new_heartbeats(&mut self) {
        (0..self.detectors.len()).for_each(|at| self.count_new_heartbeats_of(at));
        self.exchange_times.clear();
    }

    fn count_new_heartbeats_of(&mut self, at: usize) {
        let new_count = std::mem::take(&mut self.new_count[at]);
        self.new_count_before[at] = 0;
        if new_count > 0 {
            let detector = &mut self.detectors[at];
            detector.count = detector.count.saturating_add(u16::from(new_count));
            detector.last = self.exchange_times[usize::from(self.newest_exchange[at])];
        }
    }

    /// Updates all failure detectors. `start_of` returns the number of the run in which a node sent a heartbeat.
    pub(super) fn update_all(&mut self, slot: u16, now: i32, start_of: impl Fn(usize, i16) -> u16) {
        self.count_new_heartbeats();
        let heard = self.detectors.iter().zip(&self.latest_heartbeats).enumerate();
        let others = heard.filter(|(at, (_, heartbeat))| *at != usize::from(slot) && **heartbeat != NEVER);
        let recent = others.filter(|(_, (other, _))| now - other.last <= in_millis(Pace::COUNTED_INTERVALS));
        self.pace = Pace::of(recent.count() + 1);
        let mut has_changed = false;
        for at in 0..self.detectors.len() {
            let (detector, heartbeat) = (&mut self.detectors[at], self.latest_heartbeats[at]);
            if at == usize::from(slot) || heartbeat == NEVER {
                continue;
            }
            let start = start_of(at, heartbeat);
            if start != detector.start {
                // After a restart, chitchat treats a peer as a new node, which becomes live after the first interval.
                let last = detector.last;
                *detector = FailureDetector { last, since: last, count: 0, start, is_live: false, is_contact: true };
                (has_changed, self.hurried) = (true, Pace::HURRIED_ROUNDS);
            }
            has_changed |= self.update(at, now);
        }
        self.on_updated(slot, has_changed);
    }

    /// Updates the failure detectors of nodes that are not live, and of nodes without a new heartbeat since the last
    /// interval. All others remain live. Only valid while no node restarts.
    pub(super) fn update_silent(&mut self, slot: u16, now: i32) {
        let mut has_changed = false;
        for at in 0..self.dead.len() {
            let at = usize::from(self.dead[at]);
            self.count_new_heartbeats_of(at);
            has_changed |= self.update(at, now);
        }
        for at in 0..self.new_count.len() {
            if self.new_count[at] == self.new_count_before[at] && self.detectors[at].is_live {
                self.count_new_heartbeats_of(at);
                has_changed |= self.update(at, now);
            }
        }
        self.new_count_before.copy_from_slice(&self.new_count);
        self.on_updated(slot, has_changed);
    }

    /// Updates one failure detector. Returns whether the liveness of its node has changed.
    fn update(&mut self, at: usize, now: i32) -> bool {
        let (detector, fixed) = (&mut self.detectors[at], self.pace.silence_intervals.map(in_millis));
        let has_changed = detector.update(now, fixed);
        if detector.is_live && has_changed {
            self.hurried = Pace::HURRIED_ROUNDS;
        }
        if detector.is_live && fixed.is_some_and(|limit| now - detector.last > limit / 2) {
            self.suspects.push(at as u16);
        }
        has_changed
    }

    fn on_updated(&mut self, slot: u16, has_changed: bool) {
        if has_changed {
            self.has_changed = true;
            self.list(slot);
        }
    }

    /// Updates the lists of live, dead and unreachable nodes.
    fn list(&mut self, slot: u16) {
        let heard = (0..).zip(self.detectors.iter().zip(&self.latest_heartbeats));
        let heard = heard.filter(|(at, (_, heartbeat))| *at != slot && **heartbeat != NEVER);
        let (live, dead): (Vec<_>, Vec<_>) = heard.partition(|(_, (detector, _))| detector.is_live);
        self.live = live.into_iter().map(|(at, _)| at).collect();
        self.dead = dead.into_iter().map(|(at, _)| at).collect();
        let unreachable = (0..).zip(&self.detectors).filter(|(_, other)| other.is_contact && !other.is_live);
        self.unreachable = unreachable.map(|(slot, _)| slot).collect();
    }

    /// Returns the changes that the state machine has not received yet: slot, liveness and announcement version. While
    /// `is_quiet`, changes that concern only heads are returned only every `pause` ticks.
    pub(super) fn news(&mut self, slot: u16, is_quiet: bool, pause: u64) -> Vec<(u16, bool, i16)> {
        if self.skipped > 0 {
            return Vec::new();
        }
        let has_changed = std::mem::take(&mut self.has_changed);
        if is_quiet && !has_changed && !self.ticks.is_multiple_of(pause) {
            return Vec::new();
        }
        // Collects the slots that have changed, without branches: each slot is written to `candidates`, and `count`
        // grows only if the slot has changed.
        let (mut candidates, mut count) = (vec![0; self.versions.len()], 0);
        for (at, (version, reported)) in (0..).zip(self.versions.iter().zip(&self.reported)) {
            candidates[count] = at;
            count += usize::from(has_changed || *version != reported.abs());
        }
        candidates.truncate(count);
        let mut news = Vec::with_capacity(count);
        for at in candidates {
            let (version, reported) = (self.versions[usize::from(at)], self.reported[usize::from(at)]);
            // If no peer became live or failed, the liveness that was last reported still applies.
            let is_live =
                if has_changed || reported == 0 { self.detectors[usize::from(at)].is_live } else { reported > 0 };
            let now = if is_live { version } else { -version };
            if at != slot && now != reported {
                self.reported[usize::from(at)] = now;
                news.push((at, is_live, version));
            }
        }
        news
    }

    /// Replaces the version numbers of node `at` after its announcements were renumbered.
    pub(super) fn renumber(&mut self, at: usize, numbers: &[i16]) {
        let reported = &mut self.reported[at];
        *reported = numbers[reported.unsigned_abs() as usize] * reported.signum();
        let version = &mut self.versions[at];
        *version = numbers[*version as usize];
    }

    /// Lowers the heartbeats of node `at` to avoid an overflow.
    pub(super) fn lower(&mut self, at: usize) {
        lower(&mut self.latest_heartbeats[at]);
        lower(&mut self.call_heartbeats[at]);
    }
}

fn in_millis(intervals: u32) -> i32 {
    (i64::from(intervals) * INTERVAL_MILLIS) as i32
}

/// Lowers a heartbeat. Heartbeats older than half an hour become equal. This does not matter, because a node without a
/// newer heartbeat is not live anyway.
pub(super) fn lower(heartbeat: &mut i16) {
    if *heartbeat != NEVER {
        *heartbeat = heartbeat.saturating_sub(LOWERED_BY).max(NEVER + 1);
    }
}

/// Heartbeat of a node from which none has arrived.
pub(super) const NEVER: i16 = i16::MIN;
/// Amount by which heartbeats are lowered. This is more than a node sends in half an hour.
const LOWERED_BY: i16 = i16::MAX;
