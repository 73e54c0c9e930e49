//! Generates random simulations from seeds: nodes, settings, load and faults. Each simulation uses only a random subset
//! of fault types ("swarm testing"), because faults can hide each other's effects. The result is a [`Plan`], which can
//! be reduced and run again.

use std::time::Duration;

use logmesh_protocol::config::Config;
use logmesh_protocol::segment::Window;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::host::CrashPoint;
use crate::spec::{DiskFailure, DiskQuality, Fault, Latency, LinkQuality, Links, Load, NodeSpec, Shape, Spec};
use crate::world::World;

pub use self::archive::archive_twin;
pub use self::balance::BALANCE_SEEDS_FROM;
pub use self::ranges::{
    ARCHIVE_SEEDS_FROM, ERASURE_SEEDS_FROM, FLEET_SEEDS_FROM, FORWARDER_SEEDS_FROM, LEVEL_SEEDS, PAGE_SEEDS_FROM,
    POLICY_SEEDS_FROM, REQUEST_SEEDS, SHORT_LIVED_SEEDS_FROM, USUAL_SEEDS_FROM,
};

mod archive;
mod balance;
mod erasures;
mod fleet;
mod images;
mod losses;
mod pages;
mod policies;
mod ranges;
mod releases;
mod requests;
mod short_lived;

/// A random simulation.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Nodes, links, load and faults.
    pub spec: Spec,
    /// When all faults end.
    pub healed_at: Duration,
    /// Whether the mechanism that this simulation disables (see `Disabled`) stays disabled after the faults have ended,
    /// so that the mesh must recover without it.
    pub stays_disabled: bool,
    /// Whether a disk is damaged or a node is forgotten, so that answers may remain incomplete.
    pub damages_disks: bool,
}

/// Types of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Feature {
    Crash,
    CrashAtWorst,
    Partition,
    OneWay,
    Flap,
    Loss,
    SlowLink,
    SlowNode,
    Pause,
    SlowDisk,
    StallDisk,
    FullDisk,
    Wipe,
    Rot,
    Stop,
    Leave,
    Forget,
    Join,
    Skew,
    Drift,
    Release,
}

/// Generates the simulation for `seed`.
pub fn draw(seed: u64) -> Plan {
    let mut draw = Draw::new(seed);
    let disabled = draw.disabled();
    let nodes = if seed >= SHORT_LIVED_SEEDS_FROM { short_lived::nodes(seed) } else { draw.nodes() };
    let count = nodes.len() as u16;
    let links = draw.links();
    let config = draw.config(disabled);
    let healed_at = Duration::from_secs(draw.shape.random_range(10..90));
    let hours_kept = u16::try_from(config.retention.as_secs() / 3_600).unwrap_or(u16::MAX);
    let loads = draw.loads(count, healed_at, hours_kept);
    let stays_disabled = disabled == Disabled::Repair;
    let features = draw.features(stays_disabled);
    let mut plan = Plan {
        spec: Spec {
            seed,
            start_offset: Duration::ZERO,
            config,
            nodes,
            links,
            loads,
            query_every: Some(Duration::from_millis(draw.shape.random_range(400..6_000))),
            has_slow_scans: true,
            timeline: Vec::new(),
            sample_every: None,
        },
        healed_at,
        stays_disabled,
        damages_disks: false,
    };
    draw.timeline(&mut plan, &features);
    draw.deletions(&mut plan);
    draw.end_of_hour(&mut plan);
    releases::add_upgrades(&mut draw.upgrades, &mut plan);
    draw.disk_failures(&mut plan);
    draw.clocks(&mut plan);
    if seed >= POLICY_SEEDS_FROM {
        policies::add(&mut plan);
    }
    if seed >= FLEET_SEEDS_FROM {
        fleet::add(&mut plan);
    }
    if seed >= ERASURE_SEEDS_FROM {
        erasures::add(&mut plan);
    }
    if REQUEST_SEEDS.contains(&seed) || (seed >= USUAL_SEEDS_FROM && seed.is_multiple_of(3)) {
        requests::add(&mut plan);
    }
    if seed >= SHORT_LIVED_SEEDS_FROM {
        short_lived::add(&mut plan);
    }
    if seed >= BALANCE_SEEDS_FROM {
        balance::add(&mut plan);
    }
    archive::add(&mut plan);
    images::add(&mut plan);
    losses::add(&mut plan);
    pages::add(&mut plan);
    plan
}

/// The mechanism of the mesh that a simulation disables, because mechanisms hide each other's bugs. It is enabled again
/// when the faults end, except for `Repair`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disabled {
    Nothing,
    /// Repair stays disabled until the end, so the simulation injects only faults from which push replication alone can
    /// recover.
    Repair,
    Push,
    StandIns,
    Handover,
}

/// One random number generator per purpose.
struct Draw {
    shape: ChaCha8Rng,
    work: ChaCha8Rng,
    faults: ChaCha8Rng,
    deletions: ChaCha8Rng,
    hours: ChaCha8Rng,
    upgrades: ChaCha8Rng,
    disks: ChaCha8Rng,
    clocks: ChaCha8Rng,
    wiped_at: Duration,
}

impl Draw {
    fn new(seed: u64) -> Self {
        let stream = |number| {
            let mut rng = ChaCha8Rng::seed_from_u64(seed ^ 0x5eed);
            rng.set_stream(number);
            rng
        };
        let [shape, work, faults, deletions, hours, upgrades, disks, clocks] = [0, 1, 2, 3, 4, 5, 6, 7].map(stream);
        Self { shape, work, faults, deletions, hours, upgrades, disks, clocks, wiped_at: Duration::ZERO }
    }

    fn disabled(&mut self) -> Disabled {
        match self.shape.random_range(0..10) {
            0 => Disabled::Push,
            1 => Disabled::Repair,
            2 => Disabled::StandIns,
            3 => Disabled::Handover,
            _ => Disabled::Nothing,
        }
    }

    fn nodes(&mut self) -> Vec<NodeSpec> {
        // Most meshes are small, because each node then sees more faults, and most bugs need only three nodes.
        let count = match self.shape.random_range(0..100) {
            0..70 => self.shape.random_range(3..=6),
            70..95 => self.shape.random_range(7..=12),
            _ => self.shape.random_range(13..=50),
        };
        let zones = self.shape.random_range(1..=3u16);
        let late = if self.shape.random_bool(0.3) { self.shape.random_range(0..=2) } else { 0 };
        let mut nodes: Vec<NodeSpec> = (0..count + late)
            .map(|index| NodeSpec { zone: index % zones, is_founder: index < count, ..NodeSpec::default() })
            .collect();
        if self.shape.random_bool(0.2) {
            nodes.iter_mut().for_each(|node| node.weight = self.shape.random_range(1..=4));
        }
        nodes
    }

    fn links(&mut self) -> Links {
        let mut links = Links { zones: ["a", "b", "c"].map(str::to_owned).into(), ..Links::default() };
        if self.shape.random_bool(0.3) {
            // Packets arrive in order, as with TCP.
            links.default.reordered_per_mille = 0;
        }
        if self.shape.random_bool(0.2) {
            let milliseconds = self.shape.random_range(5..120);
            let latency =
                Latency::between(Duration::from_millis(milliseconds), Duration::from_millis(milliseconds * 2));
            let far = LinkQuality { latency, ..links.default };
            links.between = [(0, 1), (1, 0), (0, 2), (2, 0), (1, 2), (2, 1)].map(|zones| (zones, far)).into();
        }
        links
    }

    fn config(&mut self, disabled: Disabled) -> Config {
        let mut config = Config { copies: self.shape.random_range(1..=4).max(2), ..World::fast_config() };
        if self.shape.random_bool(0.1) {
            config.segment_batches_max = self.shape.random_range(2..20);
        }
        if self.shape.random_bool(0.1) {
            config.push_window_bytes = self.shape.random_range(200..2_000);
        }
        if self.shape.random_bool(0.1) {
            config.repair_bytes_per_second = self.shape.random_range(20_000..200_000);
        }
        if self.shape.random_bool(0.2) {
            config.retention = Duration::from_secs(3_600 * self.shape.random_range(4..9));
            config.clock_skew_max = Duration::from_secs(60);
        }
        match disabled {
            Disabled::Nothing => {}
            Disabled::Repair => config.mechanisms.repair = false,
            Disabled::Push => config.mechanisms.push = false,
            Disabled::StandIns => config.mechanisms.standins = false,
            Disabled::Handover => config.mechanisms.handover = false,
        }
        config
    }

    fn loads(&mut self, count: u16, until: Duration, hours_kept: u16) -> Vec<Load> {
        let rng = &mut self.work;
        let mut loads = Vec::new();
        for _ in 0..rng.random_range(1..=3) {
            let nodes = match rng.random_range(0..3) {
                0 => Vec::new(),
                1 => vec![rng.random_range(0..count)],
                _ => (0..rng.random_range(1..=3)).map(|_| rng.random_range(0..count)).collect(),
            };
            // The total load does not depend on the number of nodes.
            let per_node = 8_000 / if nodes.is_empty() { u64::from(count) } else { nodes.len() as u64 };
            let shape = match rng.random_range(0..6) {
                0 => Shape::Diurnal(Duration::from_secs(rng.random_range(5..60))),
                1 => Shape::Burst {
                    factor: 10,
                    start: Duration::from_secs(rng.random_range(2..40)),
                    duration: Duration::from_secs(rng.random_range(1..6)),
                },
                _ => Shape::Steady,
            };
            let mut load = Load {
                nodes,
                from: Duration::from_millis(rng.random_range(1_500..4_000)),
                until: Some(until + Duration::from_secs(rng.random_range(0..10))),
                per_node_per_1000_s: rng.random_range(per_node / 10..=per_node).max(20),
                shape,
                tenants: if rng.random_bool(0.2) { rng.random_range(2..12) } else { 1 },
                batch_bytes: (100, rng.random_range(200..2_000)),
                late: if rng.random_bool(0.3) { (100, rng.random_range(1..12).min(hours_kept)) } else { (0, 0) },
                future_per_mille: if rng.random_bool(0.2) { 50 } else { 0 },
                copies: rng.random_range(1..=3),
                retries: rng.random_range(0..3),
            };
            // Requests with more tenants are less frequent, so that the total load does not depend on the number of
            // tenants.
            load.per_node_per_1000_s = (load.per_node_per_1000_s / u64::from(load.tenants)).max(20);
            loads.push(load);
        }
        loads
    }

    fn features(&mut self, push_only: bool) -> Vec<Feature> {
        let all = [
            Feature::Partition,
            Feature::OneWay,
            Feature::Flap,
            Feature::Loss,
            Feature::SlowLink,
            Feature::SlowNode,
            Feature::Pause,
            Feature::SlowDisk,
            Feature::StallDisk,
            Feature::FullDisk,
            Feature::Drift,
            Feature::Crash,
            Feature::CrashAtWorst,
            Feature::Wipe,
            Feature::Rot,
            Feature::Stop,
            Feature::Leave,
            Feature::Forget,
            Feature::Join,
            Feature::Skew,
            Feature::Release,
        ];
        let most = if push_only { PUSH_ONLY_FEATURES } else { all.len() };
        let likely = [0.15, 0.3, 0.5][self.faults.random_range(0..3)];
        all[..most].iter().filter(|_| self.faults.random_bool(likely)).copied().collect()
    }

    fn timeline(&mut self, plan: &mut Plan, features: &[Feature]) {
        let count = plan.spec.nodes.len() as u16;
        let pause = self.faults.random_range(500..6_000);
        let mut at = Duration::from_millis(2_000);
        for index in 0..count {
            if !plan.spec.nodes[usize::from(index)].is_founder {
                let joins = Duration::from_millis(self.faults.random_range(2_000..20_000));
                plan.spec.timeline.push((joins, Fault::Join { node: index }));
            }
        }
        while at < plan.healed_at {
            // Half of the timeline's entries start a node or heal all links, so that faults do not accumulate.
            let node = self.faults.random_range(0..count);
            match self.faults.random_range(0..4) {
                0 => plan.spec.timeline.push((at, Fault::Start { node })),
                1 => plan.spec.timeline.push((at, Fault::HealAll)),
                _ => {
                    if let Some(feature) = features.choose(&mut self.faults) {
                        let drawn = self.fault(*feature, at, count);
                        plan.damages_disks |= matches!(feature, Feature::Wipe | Feature::Rot | Feature::Forget);
                        plan.spec.timeline.extend(drawn);
                    }
                }
            }
            at += Duration::from_millis(self.faults.random_range(1..=2 * pause));
        }
    }

    /// In a quarter of the simulations, an operator creates delete requests and cancels some of them.
    fn deletions(&mut self, plan: &mut Plan) {
        let rng = &mut self.deletions;
        if !rng.random_bool(0.25) {
            return;
        }
        let (count, until) = (plan.spec.nodes.len() as u16, plan.healed_at.as_millis() as u64);
        for _ in 0..rng.random_range(1..=6) {
            let at = Duration::from_millis(rng.random_range(1_500..until));
            plan.spec.timeline.push((at, Fault::Delete { node: rng.random_range(0..count) }));
            if rng.random_bool(0.5) {
                let later = at + Duration::from_millis(rng.random_range(1..10_000));
                let (node, number) = (rng.random_range(0..count), rng.random_range(0..6));
                plan.spec.timeline.push((later.min(plan.healed_at), Fault::CancelDeletion { node, number }));
            }
        }
    }

    /// Starts a quarter of the simulations shortly before the end of an hour, so that segments may expire.
    fn end_of_hour(&mut self, plan: &mut Plan) {
        let rng = &mut self.hours;
        if !rng.random_bool(0.25) {
            return;
        }
        let (latest, config) = (plan.healed_at.as_millis() as u64, &mut plan.spec.config);
        plan.spec.start_offset = FIRST_HOUR_END - Duration::from_millis(rng.random_range(3_000..latest));
        config.clock_skew_max = Duration::from_secs(rng.random_range(3..12));
        let hours = match rng.random_range(0..4) {
            // The hour that just ended expires.
            0 | 1 => {
                config.retention = 2 * config.clock_skew_max + Duration::from_secs(rng.random_range(0..20));
                0
            }
            // Late records arrive for hours that are about to expire.
            2 => {
                let hours = rng.random_range(1..4);
                config.retention = Window::LENGTH * u32::from(hours);
                plan.spec.loads.iter_mut().for_each(|load| load.late = (load.late.0.max(100), hours));
                hours
            }
            _ => u16::MAX,
        };
        plan.spec.loads.iter_mut().for_each(|load| load.late.1 = load.late.1.min(hours));
        // Remove all small clock errors, because they could exceed the reduced `clock_skew_max`.
        plan.spec.timeline.retain(|(_, fault)| !matches!(fault, Fault::Skew { .. }));
    }

    /// In 30 % of the simulations, disks with intact data refuse reads or writes for a while, or delete slowly.
    fn disk_failures(&mut self, plan: &mut Plan) {
        let rng = &mut self.disks;
        // A failed fsync requires a restart, after which the node needs the repair mechanism.
        if plan.stays_disabled || !rng.random_bool(0.3) {
            return;
        }
        let (count, until) = (plan.spec.nodes.len() as u16, plan.healed_at.as_millis() as u64);
        for _ in 0..rng.random_range(1..=5) {
            let (node, at) = (rng.random_range(0..count), Duration::from_millis(rng.random_range(1_500..until)));
            let later = (at + Duration::from_millis(rng.random_range(100..10_000))).min(plan.healed_at);
            let failure = match rng.random_range(0..6) {
                0 => Some(DiskFailure::Reads),
                1 => Some(DiskFailure::Writes),
                2 => Some(DiskFailure::Descriptors),
                3 => Some(DiskFailure::Fsync),
                _ => None,
            };
            let timeline = &mut plan.spec.timeline;
            let Some(failure) = failure else {
                let by = Duration::from_millis(rng.random_range(500..20_000));
                timeline.push((at, Fault::SlowDrops { node, by }));
                continue;
            };
            timeline.push((at, Fault::FailDisk { node, failure }));
            match failure {
                DiskFailure::Fsync => timeline.extend([(later, Fault::Crash { node }), (later, Fault::Start { node })]),
                _ => timeline.push((later, Fault::RestoreDisk { node })),
            }
        }
    }

    /// In a quarter of the simulations, the clocks of one node or of all nodes jump by hours to months, some of them
    /// during a restart.
    fn clocks(&mut self, plan: &mut Plan) {
        let rng = &mut self.clocks;
        // A node with a wrong clock does not push batches that it considers expired. Other nodes get these batches only
        // by repair.
        if plan.stays_disabled || !rng.random_bool(0.25) {
            return;
        }
        let (count, until) = (plan.spec.nodes.len() as u16, plan.healed_at.as_millis() as u64);
        for _ in 0..rng.random_range(1..=3) {
            let at = Duration::from_millis(rng.random_range(1_500..until));
            let first = rng.random_range(0..count);
            let nodes = if rng.random_bool(0.3) { 0..count } else { first..first + 1 };
            let longest = [12, 24 * 40, 24 * 400][rng.random_range(0..3)];
            let hours = rng.random_range(2..longest);
            let jump = if rng.random_bool(0.7) { hours } else { -hours } * 3_600_000_000_000;
            let (restarts, returns) = (rng.random_bool(0.4), rng.random_bool(0.5));
            let (started, returned) = (rng.random_range(1..3_000), rng.random_range(1..20_000));
            for node in nodes {
                let mut add = |later, fault| plan.spec.timeline.push((at + Duration::from_millis(later), fault));
                add(0, Fault::Skew { node, nanos: jump });
                if restarts {
                    add(0, Fault::Crash { node });
                    add(started, Fault::Start { node });
                }
                if returns {
                    add(returned, Fault::Skew { node, nanos: 0 });
                }
            }
        }
    }

    fn fault(&mut self, feature: Feature, at: Duration, count: u16) -> Vec<(Duration, Fault)> {
        let node = self.faults.random_range(0..count);
        let fault = match feature {
            Feature::Crash => Fault::Crash { node },
            Feature::CrashAtWorst => self.crash_at(node),
            Feature::Wipe if at < self.wiped_at + WIPE_PAUSE => return Vec::new(),
            Feature::Wipe => {
                self.wiped_at = at;
                Fault::WipeDisk { node }
            }
            Feature::Rot => Fault::FlipBits { node, batches: self.faults.random_range(1..4) },
            Feature::Stop => return self.stops(at, count),
            Feature::Leave => Fault::Leave { node },
            Feature::Forget => return vec![(at, Fault::Crash { node }), (at + FORGET_AFTER, Fault::Forget { node })],
            Feature::Join => Fault::Start { node },
            Feature::Skew => Fault::Skew { node, nanos: self.faults.random_range(-20..20) * 1_000_000_000 },
            Feature::Drift => Fault::Drift { node, per_million: self.faults.random_range(-500..500) },
            Feature::Release => return releases::fault(&mut self.faults, at, count),
            Feature::Partition | Feature::OneWay | Feature::Flap | Feature::Loss | Feature::SlowLink => {
                self.link_fault(feature, count)
            }
            Feature::SlowNode | Feature::Pause | Feature::SlowDisk | Feature::StallDisk | Feature::FullDisk => {
                self.speed_fault(feature, node)
            }
        };
        vec![(at, fault)]
    }

    fn crash_at(&mut self, node: u16) -> Fault {
        let moment =
            [CrashPoint::Stored, CrashPoint::Acknowledged, CrashPoint::Writing][self.faults.random_range(0..3)];
        Fault::CrashAt { node, moment }
    }

    /// Stops one node cleanly, or two at the same time.
    fn stops(&mut self, at: Duration, count: u16) -> Vec<(Duration, Fault)> {
        let nodes = self.faults.random_range(1..=2);
        (0..nodes).map(|_| (at, Fault::Stop { node: self.faults.random_range(0..count) })).collect()
    }

    fn random_groups(&mut self, count: u16) -> (Vec<u16>, Vec<u16>) {
        let likely = [0.5, 1.0 / f64::from(count)][self.faults.random_range(0..2)];
        (0..count).partition(|_| self.faults.random_bool(likely))
    }

    fn link_fault(&mut self, feature: Feature, count: u16) -> Fault {
        let (from, to) = self.random_groups(count);
        match feature {
            Feature::Partition => Fault::Cut { from, to, both_ways: true },
            Feature::OneWay => Fault::Cut { from, to, both_ways: false },
            Feature::Flap => {
                let period = Duration::from_millis(self.faults.random_range(300..8_000));
                Fault::Flap { from, to, period, down: period.mul_f64(0.5) }
            }
            Feature::Loss => Fault::Loss {
                lost_per_mille: self.faults.random_range(0..200),
                duplicated_per_mille: self.faults.random_range(0..100),
            },
            _ => {
                let slow = Duration::from_millis(self.faults.random_range(5..1_500));
                let latency = Latency::between(slow / 4, slow);
                Fault::SlowLink { from, to, quality: LinkQuality { latency, ..LinkQuality::default() } }
            }
        }
    }

    fn speed_fault(&mut self, feature: Feature, node: u16) -> Fault {
        let time = Duration::from_millis(self.faults.random_range(10..6_000));
        match feature {
            Feature::SlowNode => Fault::SlowNode { node, by: time / 20 },
            Feature::Pause => Fault::Pause { node, time },
            Feature::StallDisk => Fault::StallDisk { node, time },
            Feature::FullDisk => Fault::FullDisk { node, is_full: self.faults.random_bool(0.6) },
            _ => {
                let fsync = Latency::between(time / 40, time / 4);
                Fault::SlowDisk { node, quality: DiskQuality { fsync, ..DiskQuality::default() } }
            }
        }
    }
}

/// Time until the first hour ends in a simulation without a start offset.
const FIRST_HOUR_END: Duration = Duration::from_secs(50 * 60);
/// Number of fault types that do not need the repair mechanism. They come first in the list in `features`.
const PUSH_ONLY_FEATURES: usize = 11;
/// Minimum time between two erased disks, so that the other nodes notice the first loss.
const WIPE_PAUSE: Duration = Duration::from_secs(10);
/// Time between a crash and `forget`, so that the other nodes notice the crash.
const FORGET_AFTER: Duration = Duration::from_secs(4);
