//! The description of a simulation as data: nodes, links, disks, client load, and a timeline of faults. Random
//! simulations, scenarios and benchmarks all build a [`Spec`].

use std::time::Duration;

use logmesh_protocol::config::Config;
use logmesh_protocol::level::Levels;
use logmesh_protocol::retention::Terms;

/// A complete simulation.
#[derive(Clone, Debug)]
pub struct Spec {
    /// Seed of all randomness.
    pub seed: u64,
    /// Moves the start of the simulation to a later time of day. Without an offset, it starts ten minutes into an hour.
    pub start_offset: Duration,
    /// Settings of all nodes. Zone and weight come from [`NodeSpec`].
    pub config: Config,
    /// The nodes. Other fields refer to them by index.
    pub nodes: Vec<NodeSpec>,
    /// The links between the nodes.
    pub links: Links,
    /// The load from clients.
    pub loads: Vec<Load>,
    /// Interval between queries, each sent to a random node. `None` disables them.
    pub query_every: Option<Duration>,
    /// Whether further queries run in which a host scans slowly.
    pub has_slow_scans: bool,
    /// Faults and the times at which they are injected, in any order.
    pub timeline: Vec<(Duration, Fault)>,
    /// Interval between [`Sample`](crate::sample::Sample)s. `None` disables them.
    pub sample_every: Option<Duration>,
}

/// A node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSpec {
    /// Index of the node's zone in [`Links::zones`].
    pub zone: u16,
    /// The node's share of the data, relative to the other nodes.
    pub weight: u8,
    /// Performance of the node's disk.
    pub disk: DiskQuality,
    /// Upstream bandwidth, shared by all links.
    pub bytes_per_second: Option<u64>,
    /// Additional delay for everything that the node receives.
    pub slowness: Duration,
    /// Whether the node is an initial member. Other nodes join with [`Fault::Join`].
    pub is_founder: bool,
    /// The levels that the node's first release knows.
    pub release: Levels,
}

impl Default for NodeSpec {
    fn default() -> Self {
        let (slowness, disk) = (Duration::ZERO, DiskQuality::default());
        let release = Levels::KNOWN;
        Self { zone: 0, weight: 1, disk, bytes_per_second: None, slowness, is_founder: true, release }
    }
}

/// The quality of all links. It depends only on the zones of the two nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Links {
    /// Names of the zones. If empty, all nodes are in the unnamed zone.
    pub zones: Vec<String>,
    /// Quality of all links that `between` does not list.
    pub default: LinkQuality,
    /// Quality from one zone to another, in one direction.
    pub between: Vec<((u16, u16), LinkQuality)>,
}

/// The quality of a link in one direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkQuality {
    /// Time until a packet arrives.
    pub latency: Latency,
    /// Lost packets per thousand.
    pub lost_per_mille: u16,
    /// Duplicated packets per thousand.
    pub duplicated_per_mille: u16,
    /// Packets per thousand that can overtake earlier ones. The remaining packets keep their order.
    pub reordered_per_mille: u16,
    /// Bandwidth. `None` means unlimited.
    pub bytes_per_second: Option<u64>,
}

impl Default for LinkQuality {
    /// Returns the quality of a link within a data centre. Unlike with TCP, all packets can overtake each other.
    fn default() -> Self {
        let latency = Latency::between(Duration::from_micros(200), Duration::from_millis(3));
        Self { latency, lost_per_mille: 0, duplicated_per_mille: 0, reordered_per_mille: 1_000, bytes_per_second: None }
    }
}

/// A latency distribution: half of the values lie between `min` and `median`, 49 % between `median` and `p99`, and 1 %
/// between `p99` and three times that. It is computed with integers, so that all platforms draw the same values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Latency {
    /// Minimum.
    pub min: Duration,
    /// Median.
    pub median: Duration,
    /// 99th percentile.
    pub p99: Duration,
}

impl Latency {
    /// Returns a uniform distribution between `min` and `p99`, apart from the slowest 1 %.
    pub fn between(min: Duration, p99: Duration) -> Self {
        Self { min, median: (min + p99) / 2, p99 }
    }
}

/// The performance of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskQuality {
    /// Time until the first byte of a read.
    pub read: Latency,
    /// Duration of an fsync. One fsync covers all waiting writes.
    pub fsync: Latency,
    /// Bandwidth of reads and writes.
    pub bytes_per_second: u64,
}

impl Default for DiskQuality {
    /// Returns a disk with measured fsync times: 0.23 ms at the median, 14 ms at the 99th percentile.
    fn default() -> Self {
        let read = Latency::between(Duration::from_micros(100), Duration::from_millis(2));
        let fsync = Latency {
            min: Duration::from_micros(150),
            median: Duration::from_micros(230),
            p99: Duration::from_millis(14),
        };
        Self { read, fsync, bytes_per_second: 500 << 20 }
    }
}

/// Load that clients put on some nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Load {
    /// Indexes of the nodes. If empty, all nodes.
    pub nodes: Vec<u16>,
    /// When the load starts.
    pub from: Duration,
    /// When the load ends. `None` means never.
    pub until: Option<Duration>,
    /// Requests to each node per 1,000 seconds.
    pub per_node_per_1000_s: u64,
    /// How the rate changes over time.
    pub shape: Shape,
    /// Number of tenants per request. The records of each tenant form a separate batch.
    pub tenants: u16,
    /// Minimum and maximum size of an encoded batch. At most [`BATCH_BYTES_MAX`](crate::disk::BATCH_BYTES_MAX).
    pub batch_bytes: (u32, u32),
    /// Requests per thousand with late records, and their maximum age in hours.
    pub late: (u16, u16),
    /// Requests per thousand with records of the next hour.
    pub future_per_mille: u16,
    /// Number of copies that a client waits for.
    pub copies: u8,
    /// Number of times that a client retries a failed request, each time at the next node.
    pub retries: u8,
}

impl Default for Load {
    fn default() -> Self {
        Self {
            nodes: Vec::new(),
            from: Duration::ZERO,
            until: None,
            per_node_per_1000_s: 1_000,
            shape: Shape::Steady,
            tenants: 1,
            batch_bytes: (100, 400),
            late: (0, 0),
            future_per_mille: 0,
            copies: 2,
            retries: 0,
        }
    }
}

/// How a request rate changes over time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Constant.
    Steady,
    /// Oscillates between 0.2 and 1.8 times the usual rate, with this period.
    Diurnal(Duration),
    /// Constant, but multiplied by `factor` for a while.
    Burst {
        /// Multiplier of the rate.
        factor: u32,
        /// When the burst starts, counted from the start of the simulation.
        start: Duration,
        /// How long the burst lasts.
        duration: Duration,
    },
}

/// Operations that a disk refuses although its data is intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFailure {
    /// Reads fail.
    Reads,
    /// The disk is read-only, even after a restart.
    Writes,
    /// Reads and writes fail because the process has run out of file descriptors.
    Descriptors,
    /// An fsync fails. The store then refuses all writes until the node restarts.
    Fsync,
}

/// How the bucket of the archive fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketFault {
    /// All requests fail.
    Down,
    /// The location is not the archive.
    Unmounted,
    /// Some requests fail, also after they have had their effect.
    Flaky,
    /// Uploads fail.
    Full,
    /// Each request takes this much longer.
    Slow(Duration),
    /// Some uploads succeed, but store other bytes.
    Damaging,
}

/// A fault, or an action of an operator. Nodes are given by index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Drops everything that some nodes send to others.
    Cut {
        /// The senders.
        from: Vec<u16>,
        /// The receivers.
        to: Vec<u16>,
        /// Whether the other direction is cut, too.
        both_ways: bool,
    },
    /// Removes all faults of the links between two groups of nodes, in both directions.
    Heal {
        /// One group.
        from: Vec<u16>,
        /// The other group.
        to: Vec<u16>,
    },
    /// Changes how the bucket of the archive behaves towards some nodes.
    Bucket {
        /// The nodes.
        nodes: Vec<u16>,
        /// None ends the fault.
        fault: Option<BucketFault>,
    },
    /// Removes all faults of all links.
    HealAll,
    /// Repeatedly cuts and restores the links between two groups of nodes.
    Flap {
        /// One group.
        from: Vec<u16>,
        /// The other group.
        to: Vec<u16>,
        /// Time from one cut to the next.
        period: Duration,
        /// Duration of each cut.
        down: Duration,
    },
    /// Changes the quality of the links between two groups of nodes, in both directions.
    SlowLink {
        /// One group.
        from: Vec<u16>,
        /// The other group.
        to: Vec<u16>,
        /// The new quality.
        quality: LinkQuality,
    },
    /// Adds loss and duplication on all links.
    Loss {
        /// Lost packets per thousand.
        lost_per_mille: u16,
        /// Duplicated packets per thousand.
        duplicated_per_mille: u16,
    },
    /// Delays everything that a node receives. A delay of zero ends the fault.
    SlowNode {
        /// The node.
        node: u16,
        /// The delay.
        by: Duration,
    },
    /// Suspends a node. Its events wait until it resumes.
    Pause {
        /// The node.
        node: u16,
        /// Duration of the pause.
        time: Duration,
    },
    /// Changes the performance of a node's disk.
    SlowDisk {
        /// The node.
        node: u16,
        /// The new performance.
        quality: DiskQuality,
    },
    /// Blocks all fsyncs of a node for a while.
    StallDisk {
        /// The node.
        node: u16,
        /// Duration of the stall.
        time: Duration,
    },
    /// Fills a node's disk, or frees space on it.
    FullDisk {
        /// The node.
        node: u16,
        /// Whether the disk is full.
        is_full: bool,
    },
    /// Sets the size of a node's disk. The node is told how full it is, but its writes do not fail.
    Capacity {
        /// The node.
        node: u16,
        /// Number of batches that fit.
        batches: u32,
    },
    /// Makes a node's disk refuse some operations, in addition to those that it already refuses.
    FailDisk {
        /// The node.
        node: u16,
        /// The operations.
        failure: DiskFailure,
    },
    /// Makes a node's disk work again. After a failed fsync, the node must still restart.
    RestoreDisk {
        /// The node.
        node: u16,
    },
    /// Delays the deletion of segments. Zero ends the fault.
    SlowDrops {
        /// The node.
        node: u16,
        /// The delay.
        by: Duration,
    },
    /// Crashes a node if it is running, and erases its disk. The node stays down. An operator accepts the loss before its
    /// next start, so only the copies on other disks keep answers sound.
    WipeDisk {
        /// The node.
        node: u16,
    },
    /// The same, but no operator accepts the loss.
    LoseStore {
        /// The node.
        node: u16,
    },
    /// Runs `logmesh forget --damaged --force` on a node, if it is running.
    AcceptLoss {
        /// The node.
        node: u16,
    },
    /// Makes an image of a node's disk, like a snapshot of its virtual machine.
    TakeImage {
        /// The node.
        node: u16,
    },
    /// Crashes a node, and exchanges its disk with its image. This is a rollback. A second exchange ends the run of a clone
    /// under the node's identity, and brings back the original. The node stays down.
    SwapImage {
        /// The node.
        node: u16,
    },
    /// Gives a node that has never started a copy of another node's disk. It keeps its own identity.
    CloneDisk {
        /// The node that gets the copy.
        node: u16,
        /// The original.
        from: u16,
    },
    /// Corrupts batches on a node's disk, but only batches that are intact on another disk.
    FlipBits {
        /// The node.
        node: u16,
        /// Number of batches.
        batches: u16,
    },
    /// Crashes a node, as a power failure does.
    Crash {
        /// The node.
        node: u16,
    },
    /// Crashes a node the next time that it reaches a given point of a write, such as the acknowledgement.
    CrashAt {
        /// The node.
        node: u16,
        /// The point.
        moment: crate::host::CrashPoint,
    },
    /// Starts a node that is down.
    Start {
        /// The node.
        node: u16,
    },
    /// Starts a node that is not an initial member, so that it joins the mesh.
    Join {
        /// The node.
        node: u16,
    },
    /// Runs `logmesh leave`. The node leaves the mesh when other nodes have full copies of its data, but keeps running.
    Leave {
        /// The node.
        node: u16,
    },
    /// Runs `logmesh forget` for a lost node, on any running node.
    Forget {
        /// The lost node.
        node: u16,
    },
    /// Lets a running node take over the place of a lost one, as `logmesh run --replace` does.
    Replace {
        /// The running node.
        node: u16,
        /// The lost node.
        lost: u16,
    },
    /// Shuts a node down cleanly.
    Stop {
        /// The node.
        node: u16,
    },
    /// Sets the error of a node's wall clock.
    Skew {
        /// The node.
        node: u16,
        /// The error in nanoseconds.
        nanos: i64,
    },
    /// Sets the drift of a node's clocks.
    Drift {
        /// The node.
        node: u16,
        /// The drift in parts per million.
        per_million: i32,
    },
    /// Creates a delete request on a node, if it is running.
    Delete {
        /// The node.
        node: u16,
    },
    /// Cancels a delete request on a node, if the node knows the request.
    CancelDeletion {
        /// The node.
        node: u16,
        /// Selects the request: its index is this number modulo the number of requests so far.
        number: u16,
    },
    /// Orders the erasure of a delete request on a node, if the node knows the request.
    Erase {
        /// The node.
        node: u16,
        /// Selects the request, as in [`Fault::CancelDeletion`].
        number: u16,
    },
    /// Sets or removes a policy on a node, if it is running.
    Policy {
        /// The node.
        node: u16,
        /// Selects the key.
        key: u8,
        /// Whether the key is removed.
        removes: bool,
    },
    /// Creates or changes a retention class on a node, if it is running.
    DefineClass {
        /// The node.
        node: u16,
        /// The name of the class.
        name: &'static str,
        /// The retention and the budget. Each sealed batch counts as one byte.
        terms: Terms,
    },
    /// An operator confirms that a retention class may delete at once. Does nothing if the node's clock is in doubt.
    Confirm {
        /// The node.
        node: u16,
        /// The name of the class.
        name: &'static str,
    },
    /// Gives a node another zone and weight, which apply from its next start. Its links stay the same.
    Relocate {
        /// The node.
        node: u16,
        /// The name of the zone.
        zone: &'static str,
        /// The weight.
        weight: u8,
    },
    /// Changes `mesh.copies` on all nodes.
    SetCopies {
        /// The number of copies.
        copies: u8,
    },
    /// Installs another release, which runs from the node's next start.
    InstallRelease {
        /// The node.
        node: u16,
        /// The levels that the release knows.
        release: Levels,
    },
}

impl Spec {
    /// Returns a simulation of `count` nodes in one zone, without load and faults.
    pub fn new(seed: u64, count: u16, config: &Config) -> Self {
        Self {
            seed,
            start_offset: Duration::ZERO,
            config: config.clone(),
            nodes: vec![NodeSpec::default(); usize::from(count)],
            links: Links::default(),
            loads: Vec::new(),
            query_every: None,
            has_slow_scans: false,
            timeline: Vec::new(),
            sample_every: None,
        }
    }
}

impl Links {
    /// Returns the quality of the links from one zone to another.
    pub fn quality(&self, from: u16, to: u16) -> LinkQuality {
        let named = self.between.iter().find(|(zones, _)| *zones == (from, to));
        named.map_or(self.default, |(_, quality)| *quality)
    }

    /// Returns the name of a zone, which is empty for the unnamed zone.
    pub fn zone(&self, zone: u16) -> String {
        self.zones.get(usize::from(zone)).cloned().unwrap_or_default()
    }
}
