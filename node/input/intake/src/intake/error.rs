//! The reasons why a delivery is not stored, and whether a retry helps.

use std::time::Duration;

use logmesh_ingest::BodyError;
use logmesh_runtime::budget::Exhausted;
use logmesh_runtime::limits::Exceeded;
use logmesh_runtime::mesh::Refusal;
use logmesh_settings::config::{show_duration, show_size};
use logmesh_store::{Disk, DiskState};
use thiserror::Error;

use crate::forwarding::Closed;

/// Why a delivery was not stored.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum IntakeError {
    /// The body cannot be decoded, or is too large.
    #[error(transparent)]
    Body(#[from] BodyError),
    /// The tenant has reached a limit.
    #[error(transparent)]
    Limit(#[from] Exceeded),
    /// The node is a forwarder, and does not take these records.
    #[error(transparent)]
    Forwarder(#[from] Closed),
    /// Other deliveries hold the memory that this one needs.
    #[error("this node is receiving as much as its memory allows; send this again a little later")]
    Memory,
    /// The node has left the mesh.
    #[error("this node has left the mesh; send this to another node")]
    Left,
    /// The node has left the mesh, and no other node has taken the records.
    #[error("this node has left the mesh, and no other node takes its lines; they are away or full")]
    NotRelayed,
    /// The node is stopping or leaving.
    #[error("this node is stopping; send this to another node")]
    Stopping,
    /// The disk is full.
    #[error(
        "this node's disk is full ({}); free some space there, or send this to another node. To delete old logs at \
         once, shorten the retention and run `logmesh retention apply`",
        why_full(*free_bytes, *reserve_bytes)
    )]
    DiskFull { free_bytes: u64, reserve_bytes: u64 },
    /// The disk has failed.
    #[error("this node cannot write to its disk ({0}); send this to another node, or again later")]
    DiskFailed(String),
    /// The store has failed, or its queue is full.
    #[error("the store could not take this; send it again a little later")]
    Store,
    /// Records were rejected for their timestamps while the node's clock is in doubt.
    #[error(
        "this node's clock may be wrong: it is {} what it was or what its peers show; set it, or send this again later; {rejected}",
        show_offset(*ahead_nanos)
    )]
    Clock { ahead_nanos: i64, rejected: String },
    /// The decoder panicked.
    #[error("decoding failed; the log of the node says why")]
    Bug,
}

impl IntakeError {
    /// Returns the time after which the same delivery may succeed, or `None` if it never will.
    pub fn retry_after(&self) -> Option<Duration> {
        let seconds = match self {
            Self::Body(_) | Self::Bug | Self::Forwarder(Closed::Tenant { .. }) => return None,
            Self::Limit(exceeded) => return exceeded.retry_after,
            Self::Memory | Self::Store | Self::NotRelayed => 1,
            Self::Stopping | Self::DiskFailed(_) | Self::Forwarder(Closed::Budget { .. } | Closed::Refused { .. }) => 5,
            // Peers confirm a clock within 30 seconds.
            Self::DiskFull { .. } | Self::Clock { .. } => 30,
            // The node accepts records only after an operator lets it join again.
            Self::Left => 300,
        };
        Some(Duration::from_secs(seconds))
    }

    /// Explains a refusal of the mesh task with the state of the disk.
    pub(super) fn of_refusal(refusal: Refusal, disk: &Disk) -> Self {
        match (refusal, &disk.state) {
            (Refusal::DiskFull | Refusal::Store, DiskState::Failed(error)) => Self::DiskFailed(error.to_string()),
            (Refusal::DiskFull, _) => Self::DiskFull { free_bytes: disk.free_bytes, reserve_bytes: disk.reserve_bytes },
            (Refusal::Store, _) => Self::Store,
            (Refusal::Stopping, _) => Self::Stopping,
        }
    }
}

impl From<Exhausted> for IntakeError {
    fn from(_: Exhausted) -> Self {
        Self::Memory
    }
}

fn why_full(free_bytes: u64, reserve_bytes: u64) -> String {
    let (free, reserve) = (show_size(free_bytes >> 20 << 20), show_size(reserve_bytes >> 20 << 20));
    match free_bytes < reserve_bytes {
        true => format!("{free} are free, and store.disk_reserve keeps {reserve} free"),
        false => format!("{free} are free, but the disk refuses writes for lack of space; a quota may apply"),
    }
}

fn show_offset(ahead_nanos: i64) -> String {
    let difference = show_duration(Duration::from_secs(ahead_nanos.unsigned_abs() / 1_000_000_000));
    format!("{difference} {}", if ahead_nanos > 0 { "ahead of" } else { "behind" })
}
