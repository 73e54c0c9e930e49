//! Decides when a group of pushes is stored. Each group costs an fsync on every holder, a batch, and several messages, so
//! frequent small pushes wait a moment for each other.
//!
//! Waiting must not slow down clients that send their next push only after the answer. Their pushes arrive soon after a
//! group, so groups wait only while pushes also arrive later. One such client among others is recognised by its stream.
//! A pool of connections is recognised by a pause, which begins when all of them wait.

use std::collections::HashMap;
use std::time::{Duration, Instant};

/// The latest groups, and the pushes for the next one.
#[derive(Debug)]
pub struct Pace {
    /// The setting `replication.group_wait`. A push after a longer pause does not wait.
    wait_max: Duration,
    /// When the latest group began.
    began: Instant,
    /// When a group last waited to find out whether waiting pays.
    probed: Instant,
    /// The number of groups that may still wait without gaining a push.
    credit: u8,
    next: Group,
    /// The senders of the waiting pushes, and of the groups that began within [`SOON`].
    senders: HashMap<u64, Sender>,
}

#[derive(Debug, Default)]
struct Group {
    pushes: usize,
    bytes: usize,
    /// When its first and its last push arrived.
    arrivals: Option<(Instant, Instant)>,
    /// Whether waiting has gained a push that is no reaction to an answer.
    has_gained: bool,
    /// Whether a client waits for its answer before it sends more.
    is_urgent: bool,
}

#[derive(Debug)]
struct Sender {
    /// The number of its pushes in a row that came soon after the group of the previous one.
    streak: u8,
    /// When the group of its latest push began. `None` while this push waits.
    began: Option<Instant>,
}

impl Pace {
    /// Returns a pace at which the first push does not wait.
    pub fn new(now: Instant, wait_max: Duration) -> Self {
        Self { wait_max, began: now, probed: now, credit: 0, next: Group::default(), senders: HashMap::new() }
    }

    /// Notes a push. `sender` is a hash of its tenant and its first stream.
    pub fn on_push(&mut self, now: Instant, sender: u64, bytes: usize) {
        let previous = self.senders.get(&sender).filter(|it| it.began.is_some_and(|began| now - began < SOON));
        let streak = previous.map_or(0, |it| it.streak.saturating_add(1));
        self.senders.insert(sender, Sender { streak, began: None });
        let next = &mut self.next;
        next.is_urgent |= streak >= STREAK_MIN;
        next.has_gained |= next.pushes > 0 && now - self.began >= SOON;
        (next.pushes, next.bytes) = (next.pushes + 1, next.bytes + bytes);
        next.arrivals.get_or_insert((now, now)).1 = now;
    }

    /// Returns until when the waiting pushes wait for more, or `None` if their group begins now.
    pub fn waits_until(&self, now: Instant) -> Option<Instant> {
        let (end, Group { pushes, bytes, is_urgent, .. }) = (self.began + self.wait_max, &self.next);
        let end = self.next.stalls_at().map_or(end, |stall| stall.min(end));
        let may_wait = *pushes > 0 && *bytes < FULL_BYTES && !is_urgent;
        (may_wait && now < end && (self.credit > 0 || self.is_probing())).then_some(end)
    }

    /// Notes that a group begins.
    pub fn on_group(&mut self, now: Instant) {
        let Group { has_gained, is_urgent, .. } = std::mem::take(&mut self.next);
        self.credit = if has_gained { CREDIT_MAX } else { self.credit.saturating_sub(u8::from(!is_urgent)) };
        if self.is_probing() {
            self.probed = now;
        }
        self.began = now;
        self.senders.retain(|_, sender| now - *sender.began.get_or_insert(now) < SOON);
    }

    fn is_probing(&self) -> bool {
        self.began - self.probed >= PROBE_AFTER
    }
}

impl Group {
    /// Returns the time at which the group stops waiting if no further push arrives. Returns `None` if it has too few pushes.
    fn stalls_at(&self) -> Option<Instant> {
        let (first, last) = self.arrivals.filter(|_| self.pushes >= STALL_PUSHES_MIN)?;
        Some(last + (last - first) * STALL_GAPS / self.pushes as u32)
    }
}

/// Number of mean gaps between pushes after which their senders probably all wait.
const STALL_GAPS: u32 = 6;
/// Number of pushes from which their mean gap is known well enough.
const STALL_PUSHES_MIN: usize = 8;
/// A push within this time after the beginning of a group may be a reaction to its answer.
const SOON: Duration = Duration::from_millis(20);
/// Time between two groups that wait without credit. By default, a single client loses at most 4 % of its time to them.
const PROBE_AFTER: Duration = Duration::from_secs(1);
/// Number of groups without a gain after which waiting ends. Fewer happen by chance.
const CREDIT_MAX: u8 = 3;
/// The streak from which a sender's pushes do not wait.
const STREAK_MIN: u8 = 2;
/// Size from which a group does not wait, because its bytes cost far more than the group itself.
const FULL_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    /// Clients that send their next push `pause` milliseconds after the answer.
    #[derive(Clone, Copy)]
    struct Clients {
        count: u64,
        pause: u64,
        bytes: usize,
        keep_their_streams: bool,
    }

    /// Plays 20 seconds with these clients, and with other pushes that arrive at random, `rate` in a second, in this number
    /// of streams. A group takes a millisecond. Returns the pushes of the clients, and all pushes for each group.
    fn play(clients: Clients, (rate, streams): (u32, u64)) -> (u64, f64) {
        let (start, mut random, mut answered) = (Instant::now(), StdRng::seed_from_u64(1), 0);
        let (mut pace, mut due) =
            (Pace::new(start, Duration::from_millis(40)), Vec::from_iter((0..clients.count).map(|at| at % 5)));
        let (mut pushes, mut groups) = (0, 0);
        for millis in 0..20_000 {
            let now = start + Duration::from_millis(millis);
            for (client, _) in (0..).zip(&due).filter(|(_, due)| **due == millis) {
                pace.on_push(now, if clients.keep_their_streams { !client } else { random.random() }, clients.bytes);
            }
            for _ in 0..(0..10).filter(|_| random.random_ratio(rate, 10_000)).count() {
                pace.on_push(now, random.random_range(0..streams), 300);
            }
            if pace.next.pushes > 0 && pace.waits_until(now).is_none() {
                (pushes, groups) = (pushes + pace.next.pushes, groups + 1);
                pace.on_group(now);
                for due in due.iter_mut().filter(|due| **due <= millis) {
                    (*due, answered) = (millis + 1 + clients.pause, answered + 1);
                }
            }
        }
        (answered, pushes as f64 / f64::from(groups))
    }

    fn check_speed(clients: Clients, others: (u32, u64)) {
        let (pushes, unpaced) = (play(clients, others).0, clients.count * 20_000 / (1 + clients.pause));
        assert!(
            pushes * 100 >= unpaced * 95,
            "{} clients, pause {}: {pushes} of {unpaced}",
            clients.count,
            clients.pause
        );
    }

    const ONE: Clients = Clients { count: 1, pause: 0, bytes: 300, keep_their_streams: false };

    #[test]
    fn clients_that_wait_for_their_answers_are_hardly_slowed_down() {
        for (count, pause) in [(1, 0), (1, 4), (1, 30), (2, 0), (8, 0), (8, 3), (64, 1)] {
            check_speed(Clients { count, pause, ..ONE }, (0, 1));
        }
    }

    #[test]
    fn such_a_client_keeps_its_speed_among_others_if_it_has_its_stream_or_large_pushes() {
        for rate in [120, 1_500] {
            check_speed(Clients { pause: 2, keep_their_streams: true, ..ONE }, (rate, 1_000));
            check_speed(Clients { pause: 2, bytes: FULL_BYTES, ..ONE }, (rate, 1_000));
        }
    }

    #[test]
    fn a_group_begins_when_a_pool_of_connections_is_used_up() {
        let start = Instant::now();
        let (mut pace, at) =
            (Pace::new(start, Duration::from_millis(40)), |millis| start + Duration::from_millis(millis));
        pace.credit = CREDIT_MAX;
        (0..21).for_each(|push| pace.on_push(at(push), push, 300));
        assert_eq!([22, 26].map(|millis| pace.waits_until(at(millis)).is_some()), [true, false]);
    }

    #[test]
    fn the_setting_can_turn_waiting_off() {
        for (wait_max, waits) in [(0, false), (40, true)] {
            let now = Instant::now();
            let mut pace = Pace { credit: CREDIT_MAX, ..Pace::new(now, Duration::from_millis(wait_max)) };
            pace.on_push(now, 1, 300);
            assert_eq!(pace.waits_until(now).is_some(), waits);
        }
    }

    #[test]
    fn independent_pushes_share_groups() {
        for (others, pushes_min) in [((120, 300), 4.0), ((1_500, 1_000), 12.0), ((1_500, 1), 12.0)] {
            let (_, pushes) = play(Clients { count: 0, ..ONE }, others);
            assert!(pushes >= pushes_min, "{pushes} pushes in a group for {others:?}");
        }
    }
}
