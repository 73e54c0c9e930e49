//! The metrics that a node serves at `/metrics`. Names follow Prometheus' rules: base units, and `_total` for counters.

mod archive;
mod auth;
mod cache;
mod collection;
mod cuts;
mod doubts;
mod health;
mod jobs;
mod latencies;
mod limits;
mod listeners;
mod receivers;
mod retention;

use std::sync::atomic::Ordering;

use logmesh_ingest::Accepted;
use logmesh_protocol::replica::{Event, RepairStatus};
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tracing::{info, warn};

use self::archive::ArchiveMetrics;
use self::auth::AuthMetrics;
pub use self::cache::CacheMetrics;
use self::cuts::CutCounters;
use self::doubts::DoubtCounters;
use self::health::Health;
use self::latencies::Latencies;
use self::limits::LimitCounters;
use self::listeners::Listeners;
pub use self::receivers::DeliveryCounters;
use self::retention::RetentionMetrics;

/// All counters, and the registry that names them.
#[expect(missing_docs, reason = "the registry has a help text for each metric")]
pub struct Metrics {
    registry: Registry,
    pub auth: AuthMetrics,
    pub cache: CacheMetrics,
    pub collection: collection::Collection,
    pub receivers: receivers::ReceiverMetrics,
    pub retention: RetentionMetrics,
    pub archive: ArchiveMetrics,
    pub cuts: CutCounters,
    pub doubts: DoubtCounters,
    pub health: Health,
    pub listeners: Listeners,
    pub latencies: Latencies,
    pub limits: LimitCounters,
    bodies_bytes: Family<ByProtocol, Counter>,
    records: Family<ByProtocol, Counter>,
    lines_bytes: Family<ByProtocol, Counter>,
    rejected_records: Family<ByProtocol, Counter>,
    adapted_records: Family<ByProtocol, Counter>,
    frames_bytes: Family<ByKind, Counter>,
    repair_rounds: Counter,
    repair_rounds_in_sync: Counter,
    repair_batches: Counter,
    repair_bytes: Counter,
    damaged_batches: Counter,
    pub mended_batches: Counter,
    dropped_segments: Counter,
    /// The dropped segments that had expired. Not exported.
    pub expired_segments: Counter,
    /// The other dropped segments. Not exported.
    pub handed_over_segments: Counter,
    /// The sum of `records` over all protocols. Not exported.
    pub all_records: Counter,
    /// The sum of `lines_bytes` over all protocols. Not exported.
    pub all_lines_bytes: Counter,
    departures: Counter,
    clock_ahead_seconds: Gauge,
    clock_in_doubt: Gauge,
    shorter_retention_batches: Gauge,
    shorter_retention_seconds: Gauge,
    pub queries: Counter,
    pub queries_incomplete: Counter,
    pub queries_refused: Counter,
    pub compared_timestamps: Counter,
    pub compared_hashes: Counter,
    pub compared_lines: Counter,
    pub cross_checked_batches: Gauge,
    pub connections_closed: Counter,
    pub scans_running: Gauge,
    pub malformed_frames: Counter,
    pub members_live: Gauge,
    pub gossip_refused: Counter,
    pub net_refused: Counter,
    pub frames_bytes_out: Counter,
    pub frames_bytes_in: Counter,
    pub scans_cancelled: Counter,
    pub tails: Gauge,
    pub tail_followers: Gauge,
    pub tails_refused: Counter,
    pub tail_dropped: Counter,
    pub tail_losses: Counter,
    pub disk_free_bytes: Gauge,
    pub disk_writable: Gauge,
    pub refused_settings: Gauge,
    pub refused_versions: Gauge,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByProtocol {
    protocol: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByKind {
    kind: FrameKind,
}

/// The kinds of data that a node sends to other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub enum FrameKind {
    /// A message between state machines.
    Message,
    /// Batches, either new or sent by repair.
    Batches,
    /// A sealed extent.
    Extent,
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl Metrics {
    /// Returns counters that all stand at zero.
    pub fn new() -> Self {
        let mut registry = Registry::with_prefix("logmesh");
        let mut metrics = Self {
            auth: AuthMetrics::register(&mut registry),
            cache: CacheMetrics::register(&mut registry),
            collection: collection::Collection::register(&mut registry),
            receivers: receivers::ReceiverMetrics::register(&mut registry),
            retention: RetentionMetrics::register(&mut registry),
            archive: ArchiveMetrics::register(&mut registry),
            cuts: CutCounters::register(&mut registry),
            doubts: DoubtCounters::register(&mut registry),
            health: Health::register(&mut registry),
            listeners: Listeners::register(&mut registry),
            latencies: Latencies::register(&mut registry),
            limits: LimitCounters::register(&mut registry),
            registry,
            bodies_bytes: Family::default(),
            records: Family::default(),
            lines_bytes: Family::default(),
            rejected_records: Family::default(),
            adapted_records: Family::default(),
            frames_bytes: Family::default(),
            repair_rounds: Counter::default(),
            repair_rounds_in_sync: Counter::default(),
            repair_batches: Counter::default(),
            repair_bytes: Counter::default(),
            damaged_batches: Counter::default(),
            mended_batches: Counter::default(),
            dropped_segments: Counter::default(),
            expired_segments: Counter::default(),
            handed_over_segments: Counter::default(),
            all_records: Counter::default(),
            all_lines_bytes: Counter::default(),
            departures: Counter::default(),
            clock_ahead_seconds: Gauge::default(),
            clock_in_doubt: Gauge::default(),
            shorter_retention_batches: Gauge::default(),
            shorter_retention_seconds: Gauge::default(),
            queries: Counter::default(),
            queries_incomplete: Counter::default(),
            queries_refused: Counter::default(),
            compared_timestamps: Counter::default(),
            cross_checked_batches: Gauge::default(),
            compared_hashes: Counter::default(),
            compared_lines: Counter::default(),
            connections_closed: Counter::default(),
            scans_running: Gauge::default(),
            malformed_frames: Counter::default(),
            members_live: Gauge::default(),
            gossip_refused: Counter::default(),
            net_refused: Counter::default(),
            frames_bytes_out: Counter::default(),
            frames_bytes_in: Counter::default(),
            scans_cancelled: Counter::default(),
            tails: Gauge::default(),
            tail_followers: Gauge::default(),
            tails_refused: Counter::default(),
            tail_dropped: Counter::default(),
            tail_losses: Counter::default(),
            disk_free_bytes: Gauge::default(),
            disk_writable: Gauge::default(),
            refused_settings: Gauge::default(),
            refused_versions: Gauge::default(),
        };
        metrics.register_pushes();
        metrics.register_mesh();
        metrics.register_node();
        metrics.register_tails();
        metrics.register_expiry();
        metrics
    }

    fn register_pushes(&mut self) {
        let registry = &mut self.registry;
        registry.register("push_body_bytes", "Bytes of push bodies as sent", self.bodies_bytes.clone());
        registry.register("records", "Records accepted from clients", self.records.clone());
        registry.register("lines_bytes", "Bytes of the lines accepted from clients", self.lines_bytes.clone());
        registry.register("records_rejected", "Records of clients that were rejected", self.rejected_records.clone());
        registry.register("records_adapted", "Records that were changed to fit a limit", self.adapted_records.clone());
    }

    fn register_mesh(&mut self) {
        let registry = &mut self.registry;
        registry.register("repair_rounds", "Finished repair rounds", self.repair_rounds.clone());
        registry.register(
            "repair_rounds_in_sync",
            "Repair rounds that found no difference",
            self.repair_rounds_in_sync.clone(),
        );
        registry.register("repair_batches", "Batches received by repair", self.repair_batches.clone());
        registry.register("repair_bytes", "Bytes received by repair", self.repair_bytes.clone());
        registry.register("damaged_batches", "Damaged batches found on this node", self.damaged_batches.clone());
        registry.register("mended_batches", "Damaged batches that were repaired", self.mended_batches.clone());
        registry.register("dropped_segments", "Segments dropped", self.dropped_segments.clone());
        registry.register("departures", "Members that departed", self.departures.clone());
        registry.register("frames_bytes", "Bytes queued for members, by kind", self.frames_bytes.clone());
        registry.register("members_live", "Other members that are live", self.members_live.clone());
        let refused = "Connections on the mesh port that were refused or closed because of what they sent";
        for (name, help, counter) in [
            ("gossip_refused", "Gossip datagrams that could not be decrypted", &self.gossip_refused),
            ("net_refused", refused, &self.net_refused),
            ("frames_bytes_out", "Bytes of frames sent to members", &self.frames_bytes_out),
            ("frames_bytes_in", "Bytes of frames received from members", &self.frames_bytes_in),
        ] {
            registry.register(name, help, counter.clone());
        }
        registry.register("malformed_frames", "Malformed frames from members", self.malformed_frames.clone());
        registry.register(
            "peers_refused_settings",
            "Peers with other mesh-wide settings",
            self.refused_settings.clone(),
        );
        registry.register("peers_refused_versions", "Peers without a common level", self.refused_versions.clone());
    }

    fn register_node(&mut self) {
        let registry = &mut self.registry;
        registry.register("queries", "Queries answered", self.queries.clone());
        registry.register(
            "queries_incomplete",
            "Queries whose answer was not complete",
            self.queries_incomplete.clone(),
        );
        let refused = "Queries refused because of query.concurrency or query.memory_max";
        registry.register("queries_refused", refused, self.queries_refused.clone());
        let hashes =
            "Hashes of new entries that metric queries have compared between nodes, without reading sealed data";
        registry.register("query_compared_hashes", hashes, self.compared_hashes.clone());
        let timestamps =
            "Timestamps that metric queries have read, because other nodes have the stream at about that time";
        registry.register("query_compared_timestamps", timestamps, self.compared_timestamps.clone());
        let lines = "Lines that metric queries have read, because other nodes have the same stream and timestamp";
        registry.register("query_compared_lines", lines, self.compared_lines.clone());
        let checked =
            "Batches of the mesh that were searched for duplicates in advance, so that metric queries need not";
        registry.register("query_cross_checked_batches", checked, self.cross_checked_batches.clone());
        let closed = "Idle client connections closed in favour of new ones";
        registry.register("http_connections_closed", closed, self.connections_closed.clone());
        registry.register("scans_running", "Scans of this node's data in progress", self.scans_running.clone());
        let cancelled = "Scans that were cancelled because the client had disconnected";
        registry.register("scans_cancelled", cancelled, self.scans_cancelled.clone());
        registry.register("disk_free_bytes", "Free bytes of the data directory's disk", self.disk_free_bytes.clone());
        let writable = "1 if the node can store records, 0 if its disk is full or fails";
        registry.register("disk_writable", writable, self.disk_writable.clone());
    }

    fn register_tails(&mut self) {
        let registry = &mut self.registry;
        registry.register("tails", "Tails of this node's clients", self.tails.clone());
        let followers = "Tails on all nodes that receive this node's new records";
        registry.register("tail_followers", followers, self.tail_followers.clone());
        registry.register("tails_refused", "Tails refused because there were too many", self.tails_refused.clone());
        let dropped = "Entries dropped because a tail's client was too slow";
        registry.register("tail_entries_dropped", dropped, self.tail_dropped.clone());
        registry.register("tail_losses", "Connections lost by tails, which then reconnect", self.tail_losses.clone());
    }

    fn register_expiry(&mut self) {
        let registry = &mut self.registry;
        let doubt = "1 while the node doubts its clock and therefore deletes nothing";
        registry.register("clock_in_doubt", doubt, self.clock_in_doubt.clone());
        let ahead =
            "Seconds by which a doubted clock is ahead of the peers or of the saved time; negative if it is behind";
        registry.register("clock_ahead_seconds", ahead, self.clock_ahead_seconds.clone());
        let batches = "Batches that a shorter mesh.retention will delete when it takes effect";
        registry.register("shorter_retention_batches", batches, self.shorter_retention_batches.clone());
        let seconds = "Running time in seconds until a shorter mesh.retention takes effect";
        registry.register("shorter_retention_seconds", seconds, self.shorter_retention_seconds.clone());
    }

    /// Returns all counters in the OpenMetrics text format.
    pub fn render(&self) -> String {
        let mut text = String::new();
        encode(&mut text, &self.registry).expect("a string takes all that is written");
        text
    }

    /// Sets the counters of repair to the numbers that `logmesh status` shows.
    pub fn set_repair(&self, repair: &RepairStatus) {
        for (counter, value) in [
            (&self.repair_rounds, repair.rounds),
            (&self.repair_rounds_in_sync, repair.in_sync),
            (&self.repair_batches, repair.batches_received),
            (&self.repair_bytes, repair.bytes_received),
            (&self.damaged_batches, repair.damaged_batches),
        ] {
            set_counter(counter, value);
        }
    }

    /// Counts a frame queued for a member.
    pub fn on_frame(&self, kind: FrameKind, bytes: usize) {
        self.frames_bytes.get_or_create(&ByKind { kind }).inc_by(bytes as u64);
    }

    /// Counts the bytes of a push, as received.
    pub fn on_body(&self, protocol: &'static str, bytes: usize) {
        self.bodies_bytes.get_or_create(&ByProtocol { protocol }).inc_by(bytes as u64);
    }

    /// Counts the accepted and the rejected records of a push.
    pub fn on_accepted(&self, protocol: &'static str, accepted: &Accepted) {
        let key = ByProtocol { protocol };
        self.records.get_or_create(&key).inc_by(accepted.record_count);
        self.lines_bytes.get_or_create(&key).inc_by(accepted.lines_bytes);
        self.rejected_records.get_or_create(&key).inc_by(accepted.rejected.count);
        self.adapted_records.get_or_create(&key).inc_by(accepted.adapted.count);
        self.cuts.add(protocol, &accepted.adapted);
        self.doubts.add(protocol, &accepted.doubts);
        self.all_records.inc_by(accepted.record_count);
        self.all_lines_bytes.inc_by(accepted.lines_bytes);
    }

    /// Counts and logs an event of the state machine.
    pub fn on_event(&self, event: &Event) {
        match event {
            Event::Liveness { node, live } => info!(%node, live, "member's liveness changed"),
            Event::LevelRose(level) => info!(%level, "the level of the mesh has risen"),
            Event::Departed(node) => {
                self.departures.inc();
                warn!(%node, "member departed");
            }
            Event::RepairEnded { peer, in_sync, batches, bytes } => {
                if !in_sync {
                    info!(%peer, batches, bytes, "repaired");
                }
            }
            Event::Damaged { segment, batches } => {
                warn!(%segment, batches, "damaged batches set aside");
            }
            Event::Restored { segment, batches } => {
                self.mended_batches.inc_by(*batches);
                info!(%segment, batches, "damaged batches are whole again");
            }
            Event::Dropped { segment, expired } => {
                self.dropped_segments.inc();
                let cause = if *expired { &self.expired_segments } else { &self.handed_over_segments };
                cause.inc();
                info!(%segment, expired, "segment dropped");
            }
            Event::Offloaded(segment) => {
                self.dropped_segments.inc();
                self.archive.offloaded_segments.inc();
                info!(%segment, "segment dropped; the archive has it");
            }
            Event::DeletionsRecovered => info!("the lost deletions are known again; this node shows its records"),
            Event::ClockDoubted { ahead_nanos } => {
                let ahead_seconds = ahead_nanos / 1_000_000_000;
                self.clock_in_doubt.set(1);
                self.clock_ahead_seconds.set(ahead_seconds);
                warn!(
                    ahead_seconds,
                    "wall clock in doubt: it disagrees with peers or with the persisted time; expiry waits"
                );
            }
            Event::ClockConfirmed => {
                self.clock_in_doubt.set(0);
                self.clock_ahead_seconds.set(0);
                info!("wall clock confirmed");
            }
            Event::RetentionShortens(shorter) => {
                let (segments, batches) = (shorter.segments, shorter.batches);
                self.shorter_retention_batches.set(i64::try_from(batches).unwrap_or(i64::MAX));
                self.shorter_retention_seconds.set(i64::try_from(shorter.after.as_secs()).unwrap_or(i64::MAX));
                let (retention_hours, after_hours) =
                    (shorter.retention.as_secs() / 3_600, shorter.after.as_secs() / 3_600);
                if batches > 0 {
                    warn!(retention_hours, after_hours, segments, batches, "a shorter mesh.retention will delete data");
                }
            }
            Event::RetentionKept => {
                self.shorter_retention_batches.set(0);
                self.shorter_retention_seconds.set(0);
                info!("the shorter mesh.retention was withdrawn");
            }
            Event::RetentionShortened => {
                self.shorter_retention_batches.set(0);
                self.shorter_retention_seconds.set(0);
                info!("the shorter mesh.retention takes effect");
            }
            Event::Left => info!("this node has left"),
        }
    }
}

/// Sets a counter to a value that is counted elsewhere.
pub fn set_counter(counter: &Counter, value: u64) {
    counter.inner().store(value, Ordering::Relaxed);
}
