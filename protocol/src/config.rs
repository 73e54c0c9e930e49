//! The settings of the state machine. Mesh-wide settings must be equal on all nodes; two nodes compare a digest of
//! them before they communicate.

use std::time::Duration;

use crate::level::Levels;
use crate::message::{SEGMENTS_MAX, WINDOWS_MAX};

/// The settings that a [`Replica`](crate::replica::Replica) gets at its start.
#[derive(Clone, Debug)]
pub struct Config {
    /// Mesh-wide: number of nodes that should hold each segment, including its origin.
    pub copies: u8,
    /// Mesh-wide: how long a segment is kept after the end of its window.
    pub retention: Duration,
    /// Mesh-wide: how long a holder must be away before another node stands in for it.
    pub standin_after: Duration,
    /// Mesh-wide: how long a member must be away before it can count as departed.
    pub depart_after: Duration,
    /// How long an append waits for the requested copies.
    pub ack_timeout: Duration,
    /// Average time between two regular repair rounds.
    pub repair_interval: Duration,
    /// Maximum bytes per second that this node sends for repair. New batches are sent to holders without this limit.
    /// With [`REPAIR_UNLIMITED`], repair slows down only while the node is [crowded](crate::replica::Input::Crowded).
    pub repair_bytes_per_second: u64,
    /// Repair ignores batches younger than this, because they may still be in flight.
    pub repair_grace: Duration,
    /// Maximum bytes that are on their way to one peer, that is, sent and not confirmed yet.
    pub push_window_bytes: u64,
    /// A batch is sent again if the peer does not confirm it within this time.
    pub push_retry: Duration,
    /// A tail of this many uncompressed bytes is sealed.
    pub seal_bytes: u64,
    /// A tail that has not changed for this long is sealed.
    pub seal_after: Duration,
    /// A tail is not sealed if its batches have more uncompressed bytes than this on average.
    pub seal_batch_bytes_max: u64,
    /// Whether expired segments stay until the shell discards them. A forwarder must first send them.
    pub keeps_expired: bool,
    /// Maximum canonical bytes of a segment. When a segment is full, the journal continues in a new segment of the same
    /// window.
    pub segment_bytes_max: u64,
    /// The first segments of a journal end at this many canonical bytes if there are other members, so that they can spread
    /// evenly. A node releases its segments if it holds twice this much of them beyond its share.
    pub spread_bytes: u64,
    /// Time between two steps in which a node that is short of space sheds segments. Only the simulator disables shedding.
    pub shed_pause: Option<Duration>,
    /// Maximum batches of a segment, at most 65,536 (the number of leaves in the Merkle tree). When a segment is full,
    /// the journal continues in a new segment of the same window.
    pub segment_batches_max: u32,
    /// Maximum expected difference between the wall clocks of two nodes. To allow for it, repair stops this long before
    /// the retention of a segment ends, and the segment is deleted this long after the end.
    pub clock_skew_max: Duration,
    /// How long a node without trusted peers must run before it believes a wall clock that disagrees with its saved
    /// time.
    pub clock_proof: Duration,
    /// How long a node must run before a shorter retention takes effect. Gives operators time to notice a mistake
    /// before data is deleted.
    pub shorter_retention_after: Duration,
    /// Maximum time that batches wait for their upload by their origin. None if this node has no access to an archive.
    pub archive_after: Option<Duration>,
    /// Whether the node waits for [`Input::ArchiveRead`](crate::replica::Input) before it relies on its own state.
    pub reads_archive: bool,
    /// How long a node must run after it has learned of a delete request, before the request is final and is erased.
    pub cancel_period: Duration,
    /// Maximum erased requests of a tenant that still hide late records. All tenants together keep twice as many. The oldest
    /// are forgotten.
    pub erased_requests_max: usize,
    /// How often all data on disk is read and hashed.
    pub scrub_period: Duration,
    /// Maximum time that a clean stop may take to hand over data.
    pub stop_timeout: Duration,
    /// This node's failure domain; empty if there is only one.
    pub zone: String,
    /// How this start treats an earlier request to leave.
    pub after_leave: AfterLeave,
    /// This node's share of the data, relative to other nodes.
    pub weight: u8,
    /// Enabled mechanisms. Only the simulator disables any.
    pub mechanisms: Mechanisms,
    /// How much a node asks of its peers at a time. Only the simulator changes this.
    pub pages: Pages,
    /// The levels that this release knows. Only the simulator changes them.
    pub levels: Levels,
    /// How long all members must have announced the next level before this node rises to it.
    pub rise_after: Duration,
    /// Whether this node has seeds, and has never heard of another node.
    pub seeks_mesh: bool,
}

/// The largest [`Config::repair_bytes_per_second`], and its default.
pub const REPAIR_UNLIMITED: u64 = 1 << 40;

/// How much a node asks of its peers at a time. With small pages, a few segments reach the limits that thousands reach in
/// production.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pages {
    /// Segments in one message, in one step of a small handover, and on their way from peers.
    pub segments: usize,
    /// Windows that one repair round compares.
    pub windows: usize,
    /// Missing batches that wait until they are requested. Later rounds find the others again.
    pub queued_batches: u64,
}

impl Default for Pages {
    fn default() -> Self {
        Self { segments: SEGMENTS_MAX, windows: WINDOWS_MAX, queued_batches: 1 << 20 }
    }
}

/// Mechanisms that replicate data. If one of them is broken, another can hide the fault. Therefore the simulator
/// disables them one at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mechanisms {
    /// New batches are sent to the holders at once.
    pub push: bool,
    /// Repair rounds are started.
    pub repair: bool,
    /// Other nodes stand in for holders that are away.
    pub standins: bool,
    /// Data beyond a node's share is handed over.
    pub handover: bool,
}

impl Default for Mechanisms {
    fn default() -> Self {
        Self { push: true, repair: true, standins: true, handover: true }
    }
}

/// How a start treats an earlier request to leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterLeave {
    /// A leaving node goes on, and a node that has left joins again.
    Resume,
    /// A leaving node goes on, and a node that has left runs without joining.
    StayOut,
    /// Both are members again.
    Rejoin,
}

impl Default for Config {
    /// Returns the defaults. The comments name the source of a value, or say that it is a guess.
    fn default() -> Self {
        Self {
            copies: 3,
            retention: Duration::from_secs(30 * 86_400),
            standin_after: Duration::from_secs(30),
            depart_after: Duration::from_secs(86_400),
            ack_timeout: Duration::from_millis(250),
            repair_interval: Duration::from_secs(10),
            repair_bytes_per_second: REPAIR_UNLIMITED,
            // A guess: eight times ack_timeout.
            repair_grace: Duration::from_secs(2),
            // The bandwidth-delay product of 1 Gbit/s and 64 ms.
            push_window_bytes: 8 << 20,
            // A guess: many times the duration of an fsync under load (p99: 14 ms).
            push_retry: Duration::from_secs(5),
            seal_bytes: 12 << 20,
            seal_after: Duration::from_secs(300),
            seal_batch_bytes_max: u64::MAX,
            keeps_expired: false,
            segment_bytes_max: 256 << 20,
            // Several blocks, so that compression does not suffer.
            spread_bytes: 4 << 20,
            // Longer than a store takes to free the space of dropped segments.
            shed_pause: Some(Duration::from_secs(45)),
            segment_batches_max: 65_536,
            clock_skew_max: Duration::from_secs(600),
            clock_proof: Duration::from_secs(86_400),
            shorter_retention_after: Duration::from_secs(86_400),
            archive_after: None,
            reads_archive: false,
            // Loki's default.
            cancel_period: Duration::from_secs(86_400),
            erased_requests_max: crate::deletion::REQUESTS_PER_TENANT_MAX / 2,
            scrub_period: Duration::from_secs(14 * 86_400),
            stop_timeout: Duration::from_secs(30),
            zone: String::new(),
            after_leave: AfterLeave::Resume,
            weight: 1,
            mechanisms: Mechanisms::default(),
            pages: Pages::default(),
            levels: Levels::KNOWN,
            // A guess: time to notice a fault of a new release, and to go back.
            rise_after: Duration::from_hours(1),
            seeks_mesh: false,
        }
    }
}
