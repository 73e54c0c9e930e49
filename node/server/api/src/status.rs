//! The state of a node and its mesh.

mod usage;

use serde::{Deserialize, Serialize};

use super::open_enum::open_enum;
use super::settings::Settings;

/// The answer of [`PATH`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Status {
    /// The id of the node.
    pub node: String,
    /// The name of the node.
    pub name: String,
    /// The release of the node.
    pub version: String,
    /// Whether the figures of volume are 0 or `None`, because the client may not read all tenants and streams.
    pub restricted: bool,
    /// Whether clients should use this node.
    pub ready: bool,
    /// Why the node is not ready.
    pub unready_reason: Option<String>,
    /// Why no other node answers. `None` if another node answers, or if this node has no seeds.
    pub no_peer_answers: Option<String>,
    /// Addresses that recently sent gossip with another mesh secret.
    pub undecryptable_sources: Vec<String>,
    /// Those of `undecryptable_sources` that belong to no member or seed. Empty unless all other members are live.
    pub outsiders: Vec<String>,
    /// The members that may still use a former mesh secret, such as the public one of releases before 0.4.0.
    pub members_without_secret: Vec<String>,
    /// The valid tokens that any user of a host may have made before the mesh was safe. Empty unless the client is an admin.
    pub older_tokens: Vec<OlderToken>,
    /// Number of nodes that should hold each segment.
    pub copies: u64,
    /// The mesh-wide settings.
    pub mesh_settings: Settings,
    /// Whether the node stays in the mesh.
    pub state: NodeState,
    /// The disk with the data directory.
    pub disk: Disk,
    /// The data that moves from this node to others.
    pub balance: Balance,
    /// Number of delete requests in force.
    pub deletion_count: usize,
    /// Number of tokens, rules and other shared objects that keep this node from joining another mesh.
    pub policy_count: usize,
    /// The names of the rules that drop records of the client's tenants.
    pub drop_rules: Vec<String>,
    /// Those of them that have matched nothing for three days or more, with the number of days.
    pub idle_rules: std::collections::BTreeMap<String, u64>,
    /// The recent effect of these rules on this node, by tenant.
    pub drops: Vec<super::rules::Drops>,
    /// The rules and receivers of the client's tenants.
    pub alerts: super::alerts::receivers::Delivery,
    /// The logs that the node collects on its host. `None` if it collects none.
    #[schemars(with = "Option<serde_json::Map<String, serde_json::Value>>")]
    pub collect: Option<logmesh_collect::Status>,
    /// The received records whose times may be wrong, since the start of the node.
    pub doubtful_times: Vec<DoubtfulTimes>,
    /// The received records that were cut at a limit, since the start of the node.
    pub cut_records: Vec<CutRecords>,
    /// The messages that the sockets for syslog, GELF and Forward have dropped since the start of the node.
    pub socket_drops: Vec<SocketDrops>,
    /// What decides when records expire.
    pub expiry: Expiry,
    /// The retention classes whose disk budgets this node exceeds by much.
    pub exceeded_budgets: Vec<super::retention::RetentionClass>,
    /// The archive. `None` if neither this node nor the mesh has one.
    pub archive: Option<super::archive::Archive>,
    /// All members, beginning with this node.
    pub members: Vec<Member>,
    /// The forwarders whose logs the client may read. `None` if there are none.
    pub forwarders: Option<super::hosts::Forwarders>,
    /// The delivery to the members. `None` unless this node is a forwarder.
    pub forwarding: Option<super::hosts::Forwarding>,
    /// The level of the mesh. `None` from a release before 0.4.0.
    pub level: Option<MeshLevel>,
    /// The range from the level of the node to the newest one that it knows.
    pub message_versions: String,
    /// The peers that the node refuses.
    pub refused: Vec<RefusedPeer>,
    /// Sums over the segments that the node holds or knows of.
    pub segments: SegmentTotals,
    /// The counters of the store.
    pub store: Store,
    /// The results of repair since the start of the node.
    pub repair: Repair,
    /// Sentences about what the node cannot learn from Kubernetes, or does not do on its word.
    pub kubernetes_problems: Vec<String>,
    /// The background jobs of the node, by name.
    pub jobs: Vec<Job>,
}

open_enum! {
    /// Whether a node stays in its mesh.
    NodeState {
        /// The node takes part in the mesh.
        Running = "running",
        /// The node copies its data to the others in order to leave.
        Leaving = "leaving",
        /// The node has left, and can be stopped.
        Left = "left",
        /// The node is about to exit.
        Stopping = "stopping",
    }
}

/// The level of a mesh, which decides whether the features of a release are on.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct MeshLevel {
    /// The level.
    pub number: u8,
    /// The level to which the mesh can rise. `None` if it is at the newest one that the node knows.
    pub next: Option<u8>,
    /// The names of the nodes that have not announced `next` since the node started.
    pub waits_for: Vec<String>,
    /// The running time until the rise. `None` while the node waits for other nodes.
    pub rises_in_seconds: Option<u64>,
}

/// A token from before the mesh was safe.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct OlderToken {
    /// The id by which it is revoked.
    pub id: String,
    /// The name that its maker has chosen.
    pub name: String,
    /// The rights, such as `admin`.
    pub rights: Vec<String>,
}

/// How the node that answers takes part in placement.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Balance {
    /// Whether the node keeps only its share of the records that it accepts.
    pub has_released: bool,
    /// Size of the segments that the node has without being their holder.
    pub moving_bytes: u64,
    /// Number of their batches that the holders have not confirmed yet.
    pub unconfirmed_batches: u64,
    /// The time until they have, at the pace so far. `None` if there is no pace.
    pub remaining_seconds: Option<u64>,
    /// Whether the disk is nearly full, and the node cannot move more data to others.
    pub is_stuck: bool,
}

/// The disk of the node that answers.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Disk {
    /// The free space.
    pub free_bytes: u64,
    /// Free space below which the node refuses pushes.
    pub reserve_bytes: u64,
    /// Whether the node can write.
    pub state: DiskState,
    /// Why the disk has failed.
    pub error: Option<String>,
}

open_enum! {
    /// Whether a node can write to its disk.
    DiskState {
        /// The node stores records.
        Writable = "writable",
        /// The node refuses pushes until there is free space.
        Full = "full",
        /// A write has failed.
        Failed = "failed",
        /// The node does not answer.
        Unknown = "unknown",
    }
}

/// A background job of the node that answers.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Job {
    /// The name, which is unique on the node.
    pub name: String,
    /// Whether the job runs.
    pub state: JobState,
    /// Number of restarts since the start of the node.
    pub restarts: u64,
    /// `None` if the job has never failed.
    pub last_failure: Option<JobFailure>,
}

open_enum! {
    /// Whether a background job runs.
    JobState {
        /// The job runs.
        Running = "running",
        /// The job has failed, and is not restarted yet.
        Down = "down",
        /// The work of the job is complete.
        Finished = "finished",
    }
}

/// A failure of a background job.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct JobFailure {
    /// The cause. The message of a panic is only in the node's log.
    pub reason: String,
    /// The time since the failure.
    pub seconds_ago: f64,
}

/// The records of one protocol whose times may be wrong for the same cause.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct DoubtfulTimes {
    /// The protocol, as metrics name it.
    pub protocol: String,
    /// Why the times may be wrong.
    pub cause: String,
    /// The setting that removes the doubt. `None` if only the sender can.
    pub setting: Option<String>,
    /// Number of records.
    pub records: u64,
    /// The time since the last of them arrived.
    pub last_seconds_ago: f64,
}

/// The records of one protocol whose line or metadata was cut.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct CutRecords {
    /// The protocol, as metrics name it.
    pub protocol: String,
    /// The settings that the records have exceeded. Empty if they only had too many or too deeply nested values.
    pub limits: Vec<String>,
    /// Number of records.
    pub records: u64,
    /// The time since the last of them arrived.
    pub last_seconds_ago: f64,
}

/// The messages or connections that the sockets of one protocol have dropped for one reason.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct SocketDrops {
    /// The protocol, such as `syslog+udp`.
    pub protocol: String,
    /// The reason, as in `logmesh_listener_dropped_total`.
    pub reason: String,
    /// Their number.
    pub count: u64,
    /// The time since the last of them.
    pub last_seconds_ago: f64,
}

/// The clock and the retention of a node.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Expiry {
    /// Whether the clock may be wrong.
    pub clock_in_doubt: bool,
    /// How far a doubtful clock is ahead. Negative if it is behind.
    pub clock_ahead_seconds: Option<i64>,
    /// The retention in force.
    pub retention_seconds: u64,
    /// A shorter retention that is not in force yet.
    pub shorter_retention: Option<ShorterRetention>,
}

/// A pending reduction of the retention.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct ShorterRetention {
    /// The new retention.
    pub retention_seconds: u64,
    /// Time until it applies.
    pub takes_effect_after_seconds: u64,
    /// Number of segments that it would delete on this node.
    pub deletes_segments: u64,
    /// Number of batches in these segments.
    pub deletes_batches: u64,
}

/// A member as the answering node sees it. `/logmesh/v1/members` answers with a list of these.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Member {
    /// The id.
    pub node: String,
    /// The name. Empty if it is unknown.
    pub name: String,
    /// Whether the member takes part in the mesh.
    pub state: MemberState,
    /// Whether this is the answering node.
    #[serde(rename = "self")]
    pub own: bool,
    /// The mesh address. Empty if it is unknown.
    pub address: String,
    /// The failure domain.
    pub zone: String,
    /// The share of the data, relative to the other members.
    pub weight: u64,
    /// The percentage of its share that other members hold, because it was short of disk or of a budget.
    pub shed_percent: u8,
    /// The release. Empty if it is unknown.
    pub version: String,
    /// Time since the member became live or away.
    pub since_seconds: Option<f64>,
    /// Whether the member has stopped cleanly.
    pub clean: bool,
    /// Whether the node has departed without an operator's word. Answers are incomplete until it returns or is forgotten.
    pub given_up: bool,
    /// Number of batches that the answering node still has to send to the member.
    pub owed_batches: u64,
    /// The size of these batches.
    pub owed_bytes: u64,
    /// Whether the member can write to its disk.
    pub disk: DiskState,
    /// Whether another live member has lost records that neither repair has restored nor an operator has given up.
    pub has_lost_records: bool,
    /// Whether rules drop nearly all recent records of a tenant on the member.
    pub drops_nearly_all: bool,
    /// `None` if the member has not announced it, or if the client may not read all tenants and streams.
    pub usage: Option<Usage>,
}

open_enum! {
    /// Whether a member takes part in the mesh.
    MemberState {
        /// The member answers.
        Live = "live",
        /// The member does not answer, but keeps its place.
        Away = "away",
        /// The member copies its data to the others in order to leave.
        Leaving = "leaving",
        /// The member has left, or was given up.
        Departed = "departed",
        /// The member has other settings, or no level in common with the answering node.
        Refused = "refused",
    }
}

/// The disk and the ingest rate of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Usage {
    /// The size of the file system with the data directory.
    pub disk_bytes: u64,
    /// The free space of this file system.
    pub free_bytes: u64,
    /// The size of the records on the disk, including copies for other nodes.
    pub stored_bytes: u64,
    /// Records that clients have sent recently.
    pub lines_per_second: f64,
    /// The size of their lines.
    pub bytes_per_second: f64,
}

/// A peer that a node refuses.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct RefusedPeer {
    /// The id of the peer.
    pub node: String,
    /// How the peer differs.
    pub reason: String,
}

/// Sums over segments.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct SegmentTotals {
    /// Number of segments.
    pub count: u64,
    /// Number of batches that the node holds.
    pub batches: u64,
    /// Number of these batches that are sealed.
    pub sealed_batches: u64,
    /// The size of the batches.
    pub bytes: u64,
    /// Number of segments with too few copies.
    pub under_copied: u64,
}

/// The counters of a store since the start of the node.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Store {
    /// Number of stored batches.
    pub batches: u64,
    /// The size of these batches before compression.
    pub raw_bytes: u64,
    /// Their size after compression, as tails.
    pub tail_bytes: u64,
    /// The size of the sealed batches before compression.
    pub sealed_raw_bytes: u64,
    /// The size of the sealed batches on the disk.
    pub sealed_stored_bytes: u64,
    /// Bytes written to the write-ahead log.
    pub wal_bytes: u64,
    /// Bytes written by flushes, compactions and sealing.
    pub table_bytes: u64,
    /// Number of fsyncs.
    pub fsyncs: u64,
}

/// The results of repair.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Repair {
    /// Number of repair rounds.
    pub rounds: u64,
    /// Number of rounds that found no difference.
    pub in_sync: u64,
    /// Time since the last round.
    pub last_round_seconds_ago: Option<f64>,
    /// Number of batches that repair has fetched.
    pub batches_received: u64,
    /// The size of these batches.
    pub bytes_received: u64,
    /// Number of damaged batches that the node has found.
    pub damaged_batches: u64,
    /// Number of damaged batches that are not restored yet.
    pub unrestored_batches: u64,
    /// Whether the node has lost an unknown part of its store, and no operator has accepted that.
    pub has_lost_store: bool,
    /// An estimate of the batches that the node still lacks, while repair fills it.
    pub missing_batches: u64,
    /// The time until it has them, at the pace so far. `None` if there is no pace.
    pub remaining_seconds: Option<u64>,
    /// Every batch on the node was read or written within this time. `None` until the scrub has read all that an older
    /// release has stored.
    pub oldest_check_seconds_ago: Option<u64>,
    /// Whether some batches have gone unchecked for longer than `store.scrub_period`.
    pub is_scrub_overdue: bool,
}

/// A segment that a node holds or knows of. `/logmesh/v1/segments` answers with a list of these.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Segment {
    /// The id.
    pub segment: String,
    /// The start of its window, in RFC 3339.
    pub window_start: String,
    /// The id of the node that accepted it.
    pub origin: String,
    /// Its number among the segments of its journal and window.
    pub part: u32,
    /// Number of batches that the node holds.
    pub held_batches: u64,
    /// Number of batches that the origin has announced, if known.
    pub head_batches: Option<u32>,
    /// The Merkle root of the node's batches.
    pub root: Option<String>,
    /// The ids of the nodes that should have a copy.
    pub holders: Vec<String>,
    /// Number of the node's batches that are sealed.
    pub sealed_batches: u64,
    /// The size of the node's batches.
    pub bytes: u64,
    /// Whether the segment has too few copies.
    pub under_copied: bool,
}

impl Status {
    /// Returns the members that have not departed.
    pub fn remaining(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.state != MemberState::Departed)
    }
}

/// The route that answers with the [`Status`].
pub const PATH: &str = "/logmesh/v1/status";
