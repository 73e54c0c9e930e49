//! The simulation: hosts, network, gossip and clients, driven by one event queue and one seed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logmesh_protocol::config::Config;
use logmesh_protocol::deletion::DeletionId;
use logmesh_protocol::id::{Boot, NodeId};
use logmesh_protocol::member::MemberRow;
use logmesh_protocol::replica::{Append, Input, Recovered, Replica, Ticket, confirmed_clock};
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::Instant;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use self::clients::Clients;
pub(crate) use self::duties::TurnRecord;
use self::queries::{PendingQuery, Races};
use crate::clock::Clock;
use crate::gossip::{self, Exchange, Gossip};
use crate::host::{Action, CrashPoint, DiskTask, Host};
pub use crate::hosts::node;
use crate::hosts::{Hosts, slot};
use crate::network::{Network, Packet, nanos};
use crate::oracle::{BatchPosition, Oracle};
use crate::sample::Sample;
use crate::spec::{Fault, NodeSpec, Spec};

mod archive;
mod balance;
mod budgets;
mod checks;
mod clients;
mod converge;
mod deletions;
mod disks;
mod duties;
mod erasures;
mod faults;
mod levels;
mod perform;
mod policies;
mod queries;
mod requests;

/// A running simulation.
pub struct World {
    /// The hosts.
    pub hosts: Hosts,
    /// The network between the hosts.
    pub network: Network,
    /// Checks the guarantees of the mesh.
    pub oracle: Oracle,
    /// Results of all appends that were answered: the number of copies, or `None` if refused.
    pub answers: BTreeMap<Ticket, Option<u8>>,
    /// Hosts that shut down, and whether the shutdown was clean.
    pub stopped: BTreeMap<NodeId, bool>,
    /// Simulation time in nanoseconds. It starts at one second, because the state machine treats zero as "never".
    pub nanos: u64,
    /// Hash of all events. Equal runs have equal hashes.
    pub trace: u64,
    /// Faults and events in order, if [`World::keeps_log`] is set.
    pub log: Vec<String>,
    /// Whether to write the log.
    pub keeps_log: bool,
    /// Measurements, taken at the interval that the spec sets.
    pub samples: Vec<Sample>,
    spec: Spec,
    gossip: Gossip,
    clients: Clients,
    queries: BTreeMap<u64, PendingQuery>,
    races: Races,
    random: RandomStreams,
    queue: crate::queue::Queue<ScheduledEvent>,
    tickets: u64,
    queries_begun: u64,
    /// Number of expired segments that hosts have dropped.
    pub expired_count: u64,
    /// Number of segments that hosts have dropped in favour of the archive.
    pub offloaded_count: u64,
    /// Queries that ended since the last sample.
    asked: Vec<crate::sample::QuerySample>,
    /// Simulation time of the last convergence check.
    compared_at: u64,
    /// Batches that no announced head covered at the last check (see `check_heads`).
    unannounced: BTreeSet<(BatchPosition, NodeId)>,
    /// All delete requests, in order.
    deletions: Vec<DeletionId>,
    bucket: archive::Bucket,
    duties: Option<Box<duties::Duties>>,
    erasures: erasures::Ordered,
    levels: levels::Seen,
    policies: policies::Requested,
    budgets: budgets::Shares,
    capacities: balance::Capacities,
    /// Nodes that an operator removed from the mesh with `leave` or `forget`.
    removal_requested: BTreeSet<NodeId>,
    /// Stopped hosts that had the last copy of a batch when they departed. Answers need them until they start again.
    indispensable: BTreeSet<NodeId>,
    /// When a host last got another disk.
    disk_replaced_at: u64,
    /// Whether any running host is not established (see [`Host::is_established`]).
    has_unestablished: bool,
    /// Buffer, reused to avoid allocations.
    actions: Vec<Action>,
}

/// One random number generator per purpose, so that an additional draw for one purpose does not change the others.
struct RandomStreams {
    network: ChaCha8Rng,
    disk: ChaCha8Rng,
    gossip: ChaCha8Rng,
    starts: ChaCha8Rng,
    clients: ChaCha8Rng,
    faults: ChaCha8Rng,
    /// For purges, and for saving the level and the progress of delete requests.
    purges: ChaCha8Rng,
}

impl RandomStreams {
    fn new(seed: u64) -> Self {
        let stream = |number| {
            let mut rng = ChaCha8Rng::seed_from_u64(seed);
            rng.set_stream(number);
            rng
        };
        let [network, disk, gossip, starts, clients, faults, purges] = [0, 1, 2, 3, 4, 5, 31].map(stream);
        Self { network, disk, gossip, starts, clients, faults, purges }
    }
}

/// An event in the queue. Large contents are boxed, because the queue holds thousands of events.
enum ScheduledEvent {
    /// A packet arrives.
    Arrival { from: u16, to: u16, packet: Packet },
    /// Hosts learn how full their disks are.
    MeasureDisks,
    /// An fsync ends. Ignored if the host has restarted since.
    FsyncDone { slot: u16, boot: Boot },
    /// A disk task ends. Ignored if the host has restarted since.
    DiskTaskDone { slot: u16, boot: Boot, work: Box<DiskTask> },
    /// The state machine's timeout is due. Ignored if the timeout has changed since.
    Wake { slot: u16, at: Instant },
    /// A host starts a gossip round.
    Gossip { slot: u16 },
    /// A gossip exchange ends. Only exchanges with a long latency are scheduled.
    Exchange(Exchange),
    /// An entry of the spec's timeline is due.
    Fault(usize),
    /// A client sends a request to a node.
    Push { load: usize, slot: u16 },
    /// A client retries a failed request.
    Retry { load: usize, at: usize, tries: u8 },
    /// A client sends a query to a random node.
    Ask,
    /// A request of a query reaches a node.
    Asked { query: u64, step: u32, slot: u16 },
    /// A node has read the batches that a query asked for.
    ScanEnds { query: u64, step: u32, slot: u16 },
    /// The coordinator of a query evaluates the responses.
    Collect { query: u64, step: u32 },
    /// A query with a slow host goes on.
    RaceTick(u64),
    /// A step on the archive goes on. Ignored if the host has restarted since.
    Archive { slot: u16, boot: Boot, phase: Box<archive::Phase> },
    /// A sample is due.
    Sample,
    /// Something happens to the rosters of duties.
    Duty(Box<duties::Event>),
}

impl World {
    /// Returns a simulation of `count` running hosts in one zone, without load.
    pub fn new(seed: u64, count: u16, config: &Config) -> Self {
        Self::of(&Spec::new(seed, count, config))
    }

    /// Returns the simulation that `spec` describes. It starts with the first call of [`World::run_for`].
    pub fn of(spec: &Spec) -> Self {
        let mut world = Self {
            hosts: Hosts::default(),
            network: Network::new(spec.links.clone()),
            oracle: Oracle::default(),
            answers: BTreeMap::new(),
            stopped: BTreeMap::new(),
            nanos: BEGINNING,
            trace: 0,
            log: Vec::new(),
            keeps_log: true,
            samples: Vec::new(),
            spec: spec.clone(),
            gossip: Gossip::default(),
            clients: Clients::default(),
            queries: BTreeMap::new(),
            races: Races::new(spec.seed),
            random: RandomStreams::new(spec.seed),
            queue: crate::queue::Queue::default(),
            tickets: 0,
            queries_begun: 0,
            expired_count: 0,
            offloaded_count: 0,
            bucket: archive::Bucket::new(spec.seed),
            asked: Vec::new(),
            compared_at: 0,
            unannounced: BTreeSet::new(),
            deletions: Vec::new(),
            duties: None,
            erasures: erasures::Ordered::default(),
            levels: levels::Seen::default(),
            policies: policies::Requested::default(),
            capacities: balance::Capacities::default(),
            budgets: budgets::Shares::of(spec),
            removal_requested: BTreeSet::new(),
            indispensable: BTreeSet::new(),
            disk_replaced_at: 0,
            has_unestablished: false,
            actions: Vec::new(),
        };
        for node in &spec.nodes {
            world.add(node);
        }
        for index in world.indices() {
            if spec.nodes[usize::from(index)].is_founder {
                world.start(index);
            }
        }
        world.plan_timeline();
        world.begin_loads();
        world
    }

    /// Returns settings for short tests: intervals of minutes are reduced to seconds.
    pub fn fast_config() -> Config {
        Config {
            standin_after: Duration::from_secs(5),
            repair_interval: Duration::from_secs(2),
            repair_grace: Duration::from_millis(500),
            push_retry: Duration::from_secs(1),
            seal_after: Duration::from_secs(5),
            seal_bytes: 20_000,
            // Shedding would hide the bugs of budgets.
            shed_pause: None,
            scrub_period: Duration::from_secs(60),
            stop_timeout: Duration::from_secs(10),
            ..Config::default()
        }
    }

    fn plan_timeline(&mut self) {
        for at in 0..self.spec.timeline.len() {
            self.schedule(self.spec.timeline[at].0, ScheduledEvent::Fault(at));
        }
        if let Some(every) = self.spec.query_every {
            self.schedule(every, ScheduledEvent::Ask);
        }
        if let Some(every) = self.spec.sample_every {
            self.schedule(every, ScheduledEvent::Sample);
        }
    }

    /// Adds a host without starting it.
    fn add(&mut self, spec: &NodeSpec) -> u16 {
        let index = u16::try_from(self.hosts.len()).expect("fewer than 65,536 hosts");
        let (zone, weight, levels) = (self.spec.links.zone(spec.zone), spec.weight, spec.release);
        let config = Config { zone, weight, levels, ..self.spec.config.clone() };
        let mut host = Host::new(node(index), config, spec);
        host.clock = Clock::beginning(self.spec.start_offset);
        host.extends_seals = EXTENDING_SEEDS.contains(&self.spec.seed) && index % 3 != 1;
        self.hosts.push(host);
        self.network.add(spec.zone, spec.bytes_per_second);
        self.gossip.add(spec.is_founder);
        // Nodes gossip at different times.
        let first = Duration::from_nanos(self.random.gossip.random_range(0..nanos(gossip::INTERVAL)));
        self.schedule(first, ScheduledEvent::Gossip { slot: index });
        index
    }

    /// Adds a host with default settings and starts it.
    pub fn join(&mut self, index: u16) {
        let added = self.add(&NodeSpec { is_founder: false, ..NodeSpec::default() });
        assert_eq!(added, index, "hosts are added in order");
        self.start(index);
    }

    /// Gives all running nodes the same member table, as if the mesh had been running for a while. With 1,000 nodes,
    /// joining through gossip would take too long.
    pub fn merge_member_tables(&mut self) {
        let nanos = self.nanos;
        let running = || self.hosts.values().filter_map(|host| host.replica.as_ref());
        let rows: Vec<_> = running().map(|replica| replica.row().clone()).collect();
        for index in self.indices() {
            let host = self.host(index);
            let now = host.now(nanos);
            if let Some(replica) = &mut host.replica {
                replica.merge_members(now, rows.clone());
            }
            self.drive(node(index));
        }
    }

    /// Returns the indexes of all hosts.
    pub fn indices(&self) -> std::ops::Range<u16> {
        0..u16::try_from(self.hosts.len()).expect("fewer than 65,536 hosts")
    }

    /// Adds a line to the log.
    pub fn note(&mut self, line: impl FnOnce() -> String) {
        if self.keeps_log {
            self.log.push(format!("{:>9.3} {}", self.nanos as f64 / 1e9, line()));
        }
    }

    /// Returns the time since the start of the simulation.
    pub fn age(&self) -> Duration {
        Duration::from_nanos(self.nanos - BEGINNING)
    }

    /// Returns the number of events so far, including those still in the queue.
    pub fn events(&self) -> u64 {
        self.queue.added()
    }

    /// Returns the host with this index.
    pub fn host(&mut self, index: u16) -> &mut Host {
        &mut self.hosts[&node(index)]
    }

    /// Returns whether a host is running.
    pub fn is_up(&self, index: u16) -> bool {
        self.hosts.get(&node(index)).is_some_and(|host| host.replica.is_some())
    }

    /// Starts a host from the data on its disk.
    pub fn start(&mut self, index: u16) {
        self.note(|| format!("start {:?}", node(index)));
        let (nanos, seed) = (self.nanos, self.random.starts.random());
        let was_clean = self.stopped.remove(&node(index)) == Some(true);
        self.indispensable.remove(&node(index));
        let is_founding = self.nanos == BEGINNING;
        let retention = self.spec.config.retention;
        if !is_founding && self.host(index).disk.share.is_empty() {
            self.budgets.on_share_unknown(node(index));
        }
        self.prepare_level(node(index), is_founding);
        let host = self.host(index);
        if is_founding {
            // The initial members count as nodes that have been running for a long time, so their clocks are confirmed.
            host.disk.expiry = confirmed_clock(host.now(nanos).timestamp, retention).into();
        }
        let is_empty = Recovered { state: host.disk.state.clone(), ..Recovered::default() }.is_new();
        let had_left = std::mem::take(&mut host.has_left);
        host.established_until = if host.is_established { nanos } else { host.established_until };
        // Hosts that start with the simulation are established: other nodes know that they are running. A restart after
        // a clean stop, a departure or the loss of the disk ends this state.
        host.is_established = is_founding || host.is_established && !(was_clean || is_empty || had_left);
        host.start(nanos, seed);
        // Until another node knows of the restart, the other nodes may believe that the host has stopped cleanly.
        host.is_established &= host.replica.as_ref().is_some_and(Replica::is_heard);
        let (boot, is_established) = (host.boot, host.is_established);
        self.has_unestablished |= !is_established;
        self.gossip.start(index, boot, !is_empty, nanos);
        self.drive(node(index));
        self.catch_up(node(index));
        let host = self.host(index);
        host.start_incarnation = host.replica.as_ref().map_or(0, |replica| replica.row().incarnation);
        host.start_times.insert(host.start_incarnation, nanos);
    }

    /// Crashes a host. Writes in progress may or may not reach the disk.
    pub fn crash(&mut self, index: u16) {
        self.note(|| format!("crash {:?}", node(index)));
        self.power_off(node(index));
    }

    fn power_off(&mut self, id: NodeId) {
        let host = &mut self.hosts[&id];
        let kept = self.random.disk.random_range(0..=host.writing_count());
        let written = host.crash(kept);
        self.oracle.on_durable(self.nanos, id, written);
        self.gossip.stop(slot_of(id));
        for (load, at, tries) in self.clients.forget(id) {
            self.retry_later(load, at, tries);
        }
    }

    /// Makes a host crash when it next reaches `crash_point`.
    pub fn set_crash_point(&mut self, index: u16, crash_point: CrashPoint) {
        self.host(index).crash_point = Some(crash_point);
    }

    /// Passes an input to a host's state machine, as an operator's command does.
    pub fn send_input(&mut self, index: u16, input: Input) {
        self.deliver(node(index), input);
    }

    /// Pushes an append with current records to a host.
    pub fn append(&mut self, index: u16, copies: u8) -> Ticket {
        let nanos = self.nanos;
        let timestamp = self.host(index).now(nanos).timestamp;
        self.append_at(index, copies, Window::of(timestamp))
    }

    /// Pushes an append with records of `window` to a host.
    pub fn append_at(&mut self, index: u16, copies: u8, window: Window) -> Ticket {
        let raw_bytes = self.random.clients.random_range(100..400);
        let ticket = self.give_append(node(index), window, copies, raw_bytes);
        self.drive(node(index));
        ticket
    }

    fn give_append(&mut self, to: NodeId, window: Window, copies: u8, raw_bytes: u64) -> Ticket {
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        let class = self.class_for(to, ticket);
        self.note_use(to, class);
        let nanos = self.nanos;
        let host = &mut self.hosts[&to];
        host.queue_append(Append { ticket, window, class, raw_bytes, copies });
        self.clients.on_request(ticket, nanos, window, host);
        ticket
    }

    /// Cuts the links between two groups of hosts, in both directions.
    pub fn partition(&mut self, one: &[u16], other: &[u16]) {
        let cut = Fault::Cut { from: one.to_vec(), to: other.to_vec(), both_ways: true };
        self.inject(&cut);
    }

    /// Advances the wall clocks of all hosts by `time` without simulating this period. All hosts must be down.
    pub fn skip(&mut self, time: Duration) {
        assert!(self.hosts.values().all(|host| host.replica.is_none()), "all hosts must be down");
        self.hosts.values_mut().for_each(|host| host.clock.skip(time));
    }

    /// Runs the simulation for `time`.
    pub fn run_for(&mut self, time: Duration) {
        let end = self.nanos + nanos(time);
        while let Some((at, event)) = self.queue.pop_by(end) {
            self.nanos = at;
            self.handle_event(event);
        }
        self.nanos = end;
    }

    fn schedule(&mut self, wait: Duration, event: ScheduledEvent) {
        self.queue.push(self.nanos.saturating_add(nanos(wait)), event);
    }

    fn handle_event(&mut self, event: ScheduledEvent) {
        let Some(event) = self.unless_paused(event) else { return };
        match event {
            ScheduledEvent::Arrival { from, to, packet } => self.on_arrival(node(from), node(to), packet),
            ScheduledEvent::FsyncDone { slot, boot } => self.on_written(node(slot), boot),
            ScheduledEvent::DiskTaskDone { slot, boot, work } => self.on_worked(node(slot), boot, *work),
            ScheduledEvent::Wake { slot, at } => self.on_wake(node(slot), at),
            ScheduledEvent::Gossip { slot } => self.on_gossip(node(slot)),
            ScheduledEvent::Exchange(exchange) => self.gossip.perform(exchange, self.nanos),
            ScheduledEvent::Fault(at) => {
                let fault = self.spec.timeline[at].1.clone();
                self.inject(&fault);
            }
            ScheduledEvent::Push { load, slot } => self.on_push(load, node(slot)),
            ScheduledEvent::Retry { load, at, tries } => self.on_retry(load, at, tries),
            ScheduledEvent::Ask => self.on_ask_anybody(),
            ScheduledEvent::Asked { query, step, slot } => self.on_asked(query, step, node(slot)),
            ScheduledEvent::ScanEnds { query, step, slot } => self.on_scan_ends(query, step, node(slot)),
            ScheduledEvent::Collect { query, step } => self.on_collect(query, step),
            ScheduledEvent::RaceTick(query) => self.on_race_tick(query),
            ScheduledEvent::Duty(event) => self.on_duty_event(*event),
            ScheduledEvent::Archive { slot, boot, phase } => self.on_archive_phase(node(slot), boot, *phase),
            ScheduledEvent::Sample => self.on_sample(),
            ScheduledEvent::MeasureDisks => self.measure_disks(),
        }
    }

    /// Postpones the event if its host is paused.
    fn unless_paused(&mut self, event: ScheduledEvent) -> Option<ScheduledEvent> {
        let (ScheduledEvent::Arrival { to: slot, .. }
        | ScheduledEvent::FsyncDone { slot, .. }
        | ScheduledEvent::DiskTaskDone { slot, .. }
        | ScheduledEvent::Wake { slot, .. }
        | ScheduledEvent::Asked { slot, .. }
        | ScheduledEvent::Archive { slot, .. }
        | ScheduledEvent::Gossip { slot }) = event
        else {
            return Some(event);
        };
        let until = self.hosts.paused_until(slot);
        if until > self.nanos {
            self.queue.push(until, event);
            return None;
        }
        Some(event)
    }

    fn deliver(&mut self, to: NodeId, input: Input) {
        let nanos = self.nanos;
        if let Some(host) = self.hosts.get_mut(&to).filter(|host| host.replica.is_some()) {
            host.handle_input(nanos, input);
            self.drive(to);
        }
    }

    /// Calls the state machine, unless its timeout has changed since the event was scheduled.
    fn on_wake(&mut self, id: NodeId, at: Instant) {
        let host = &mut self.hosts[&id];
        if host.wake == Some(at) {
            host.wake = None;
            self.drive(id);
        }
    }

    fn on_gossip(&mut self, id: NodeId) {
        let (caller, nanos) = (slot_of(id), self.nanos);
        self.schedule(gossip::INTERVAL, ScheduledEvent::Gossip { slot: caller });
        if !self.gossip.is_up(caller) {
            return;
        }
        for called in self.gossip.tick(caller, nanos, &mut self.random.gossip) {
            let (other, rng) = (node(called), &mut self.random.gossip);
            let up = self.hosts.paused_until(called) <= nanos;
            let call = self.network.datagram(nanos, id, other, rng).filter(|_| up);
            let answer = call.and_then(|_| self.network.datagram(nanos, other, id, rng));
            let last = answer.and_then(|_| self.network.datagram(nanos, id, other, rng));
            let arrived = [call, answer, last].iter().flatten().count() as u8;
            let exchange = Gossip::exchange(caller, called, arrived);
            let took = call.unwrap_or_default() + answer.unwrap_or_default();
            // Exchanges that are much shorter than the gossip interval take effect at once. Their latency makes no
            // difference, and scheduling them would double the number of events.
            match took <= gossip::INTERVAL / 8 {
                true => self.gossip.perform(exchange, nanos),
                false => self.schedule(took, ScheduledEvent::Exchange(exchange)),
            }
        }
        let news = self.gossip.news(caller, nanos);
        if !news.is_empty() {
            self.mark(&[4, news.len() as u64]);
            self.deliver(id, Input::Peers(news));
        }
    }

    /// Updates [`Host::is_established`]: whether other nodes know that a host is running.
    fn update_established(&mut self) {
        if !self.has_unestablished {
            return;
        }
        // No answer needs a node that has left or has declared a clean stop, so its knowledge does not count.
        let is_witness = |replica: &&Replica| replica.row().state.is_member() && replica.row().mark.is_none();
        let established = self.hosts.values().filter(|host| host.is_established);
        let witnesses: Vec<&Replica> =
            established.filter_map(|host| host.replica.as_ref()).filter(is_witness).collect();
        let is_known = |host: &Host| {
            let mine = host.replica.as_ref()?.row();
            // After the loss of a disk, a slow clock gives a lower incarnation than that of the old row.
            let is_new = |row: &MemberRow| row.incarnation >= host.start_incarnation && row.disks.contains(&mine.disk);
            // A start from an old disk can repeat the incarnation of a run that has stopped cleanly.
            let is_old_stop = |row: &MemberRow| {
                row.state.is_member()
                    && row.mark.is_some()
                    && mine.mark.is_none()
                    && row.incarnation >= mine.incarnation
            };
            let rows = || witnesses.iter().filter_map(|witness| witness.members_table().row(host.id));
            Some((host.id, rows().any(is_new) && !rows().any(is_old_stop)))
        };
        let unestablished: Vec<_> =
            self.hosts.values().filter(|host| !host.is_established).filter_map(is_known).collect();
        self.has_unestablished = unestablished.iter().any(|(_, is_known)| !is_known);
        for (id, _) in unestablished.into_iter().filter(|(_, is_known)| *is_known) {
            self.hosts[&id].is_established = true;
            self.hosts[&id].established_at = self.nanos;
            self.oracle.on_heard(self.nanos, id);
        }
    }

    fn mark(&mut self, words: &[u64]) {
        for word in words.iter().chain(&[self.nanos]) {
            // FNV-1a, but over words instead of bytes. This is good enough to compare traces.
            self.trace = (self.trace ^ word).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }
}

fn slot_of(id: NodeId) -> u16 {
    slot(&id).and_then(|slot| u16::try_from(slot).ok()).expect("ids of hosts have slots")
}

/// Simulation time at the start.
const BEGINNING: u64 = 1_000_000_000;
/// The seeds in which most hosts seal as many batches at once as they may. Other seeds keep their simulations.
const EXTENDING_SEEDS: std::ops::Range<u64> = 10_003_000_000_000..20_000_000_000_000;
