//! Forwarders beside a [`World`]. They run the real outbox, and members the real roster and receipts. Their records become
//! appends on members, and their requests share the faults of the links between members.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use logmesh_protocol::forwarding::Resend;
use logmesh_protocol::replica::Ticket;
use logmesh_protocol::time::Timestamp;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde::Serialize;

use self::host::Forwarder;
use self::member::{Member, Pending};
use crate::world::{World, node};

mod checks;
mod host;
mod member;

/// The forwarders of a simulation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForwardersSpec {
    /// Their number.
    pub count: u16,
    /// The time in which they reach no member.
    pub cut: Range<Duration>,
}

/// The results of the forwarders of a simulation.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Delivery {
    /// The records that their hosts have written.
    pub written: u64,
    /// Those that members have stored.
    pub delivered: u64,
    /// Further copies that members have stored because a record was sent again.
    pub repeated: u64,
    /// Maximum records that no member had.
    pub waiting_max: u64,
    /// The time in which answers have warned of a forwarder.
    pub warned_s: u64,
}

/// A fault of one forwarder, or an action of an operator.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Mishap {
    Crash,
    /// A clean stop. The host goes on writing.
    Stop,
    Cut,
    LostAnswers,
    ClockAhead,
    /// Members refuse some of its records.
    Refusals,
    Discard,
    Clone,
    /// It loses its store, but keeps its credential.
    Empty,
}

/// The forwarders, and the part of each member that serves them.
pub(crate) struct Forwarders {
    pub(crate) rng: ChaCha8Rng,
    /// Whether the hosts write.
    pub(crate) is_writing: bool,
    pub(crate) resend: Option<Resend>,
    pub(crate) delivery: Delivery,
    cut: Range<Duration>,
    hosts: Vec<Forwarder>,
    credentials: Vec<Credential>,
    members: BTreeMap<u16, Member>,
    pending: Vec<Pending>,
    records: Vec<Record>,
    /// The indexes of the records that the mesh lacks.
    waiting: BTreeSet<usize>,
    /// The correct time.
    now: Timestamp,
    ticks: u64,
    /// Whether a member with a wrong clock has taken a report. It cannot measure the error of a forwarder.
    has_skew: bool,
    /// The copies of a confirmed record: one if the mesh has ever had one copy, or one member that holds any.
    copies_min: usize,
    /// The time to which a member believes that an intact mesh was rolled back.
    false_rollback: Option<Timestamp>,
}

#[derive(Clone, Default)]
struct Credential {
    is_cloned: bool,
    is_discarded: bool,
    was_ahead: bool,
    /// Whether the last report that has reached a member was that of a clean stop.
    has_stopped: bool,
    refused_until: Timestamp,
}

#[derive(Default)]
struct Record {
    credential: usize,
    time: Timestamp,
    /// The appends that have it.
    tickets: Vec<Ticket>,
    is_in_backup: bool,
    was_in_lost_mesh: bool,
    was_refused: bool,
    /// Whether it was lost with a store whose last start no member has heard of.
    is_traceless: bool,
    /// Whether its forwarder has had reason to doubt that a stored copy lasts.
    may_repeat: bool,
}

impl Forwarders {
    pub(crate) fn new(world: &World, spec: &ForwardersSpec, seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed ^ 0xf0_4a4d);
        let hosts =
            (0..spec.count.into()).map(|credential| Forwarder::new(credential, rng.random_range(world.indices())));
        Self {
            hosts: hosts.collect(),
            rng,
            is_writing: true,
            resend: None,
            delivery: Delivery::default(),
            cut: spec.cut.clone(),
            credentials: vec![Credential::default(); spec.count.into()],
            members: BTreeMap::new(),
            pending: Vec::new(),
            records: Vec::new(),
            waiting: BTreeSet::new(),
            now: correct_time(world),
            ticks: 0,
            has_skew: false,
            copies_min: 2,
            false_rollback: None,
        }
    }

    /// Runs the world and the forwarders for `time`.
    pub(crate) fn run_for(&mut self, world: &mut World, time: Duration) {
        if self.hosts.is_empty() {
            return world.run_for(time);
        }
        world.oracle.positions.get_or_insert_default();
        let end = world.age() + time;
        while world.age() < end {
            world.run_for(TICK.min(end - world.age()));
            (self.now, self.ticks) = (correct_time(world), self.ticks + 1);
            self.follow_members(world);
            self.answer_pending(world);
            (0..self.hosts.len()).for_each(|host| self.drive(world, host));
            if self.ticks.is_multiple_of(TICKS_PER_SECOND) {
                self.exchange(world);
                self.check_answers(world);
            }
        }
    }

    /// Lets a mishap befall a random forwarder, for up to half a minute.
    pub(crate) fn cause(&mut self, world: &mut World, mishap: Mishap) {
        let host = self.rng.random_range(0..self.hosts.len());
        let until = self.now.saturating_add(Duration::from_millis(self.rng.random_range(100..30_000)));
        world.note(|| format!("forwarder {host}: {mishap:?}"));
        let (credential, it) = (self.hosts[host].credential, &mut self.hosts[host]);
        match mishap {
            Mishap::Crash => it.crash(until),
            Mishap::Stop => it.stops_until = Some(until),
            Mishap::Cut => it.cut_until = until,
            Mishap::LostAnswers => it.deaf_until = until,
            Mishap::ClockAhead => it.ahead_until = until,
            Mishap::Refusals => self.credentials[credential].refused_until = until,
            Mishap::Discard => self.discard(credential),
            Mishap::Empty => {
                for record in it.store.values().flatten().flatten() {
                    self.records[*record].is_traceless = self.credentials[credential].has_stopped;
                }
                it.empty(until);
            }
            Mishap::Clone => {
                let clone = it.cloned(self.rng.random_range(world.indices()));
                self.hosts.push(clone);
                self.credentials[credential].is_cloned = true;
            }
        }
    }

    /// Makes a backup of the members, and returns its time.
    pub(crate) fn back_up(&mut self) -> Timestamp {
        self.records.iter_mut().for_each(|record| record.is_in_backup = !record.tickets.is_empty());
        self.now
    }

    /// Continues with a new world, which has the records of the backup.
    pub(crate) fn restore(&mut self, since: Timestamp) {
        for (index, record) in self.records.iter_mut().enumerate() {
            record.was_in_lost_mesh = !std::mem::take(&mut record.tickets).is_empty();
            self.waiting.extend((!record.is_in_backup).then_some(index));
        }
        for pending in std::mem::take(&mut self.pending) {
            self.doubt(&pending.request);
        }
        self.members.clear();
        self.resend = Some(Resend::new(since, self.now, None));
    }

    /// Tells whether a packet between two places of the network arrives.
    fn passes(&mut self, world: &World, from: u16, to: u16) -> bool {
        from == to || world.network.datagram(world.nanos, node(from), node(to), &mut self.rng).is_some()
    }
}

fn correct_time(world: &World) -> Timestamp {
    world.hosts[&node(0)].clock.correct_time(world.nanos)
}

const TICKS_PER_SECOND: u64 = 5;
const TICK: Duration = Duration::from_millis(1_000 / TICKS_PER_SECOND);
/// Shorter than in production, so that a simulation has many reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
const PATIENCE: Duration = Duration::from_secs(11);
/// The time by which members let a record be dated ahead.
const FUTURE_MAX: Duration = Duration::from_secs(10);
