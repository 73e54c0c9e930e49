//! Counters of traffic and of refused connections.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use logmesh_base::id::NodeId;

/// Counters since the start. They never decrease, but the counters of a departed member are removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Incoming connections refused because the peer is not a member or a limit was reached.
    pub connections_refused: u64,
    /// Incoming connections that failed before they were established.
    pub handshakes_failed: u64,
    /// The counters of each member.
    pub peers: BTreeMap<NodeId, PeerCounters>,
}

/// Counters of the traffic with one member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerCounters {
    /// Whether there is a connection now.
    pub connected: bool,
    /// Bytes of frames in the send queue now.
    pub queued_bytes: u64,
    /// Frames written to a connection.
    pub frames_out: u64,
    /// Bytes of the frames written.
    pub bytes_out: u64,
    /// Frames received.
    pub frames_in: u64,
    /// Bytes of the frames received.
    pub bytes_in: u64,
    /// Frames discarded because the peer was unreachable or the connection failed while they were written.
    pub frames_lost: u64,
    /// Streams closed because the peer sent a message that was too long or violated the protocol.
    pub malformed: u64,
    /// Requests sent to the peer.
    pub requests_out: u64,
    /// Requests received from the peer.
    pub requests_in: u64,
    /// Requests of the peer refused because of a limit.
    pub requests_refused: u64,
}

/// The counters of one member, as they are updated.
#[derive(Default)]
pub(crate) struct PeerCounts {
    pub(crate) frames_out: Count,
    pub(crate) bytes_out: Count,
    pub(crate) frames_in: Count,
    pub(crate) bytes_in: Count,
    pub(crate) frames_lost: Count,
    pub(crate) malformed: Count,
    pub(crate) requests_out: Count,
    pub(crate) requests_in: Count,
    pub(crate) requests_refused: Count,
}

impl PeerCounts {
    pub(crate) fn read(&self, connected: bool, queued_bytes: usize) -> PeerCounters {
        PeerCounters {
            connected,
            queued_bytes: queued_bytes as u64,
            frames_out: self.frames_out.read(),
            bytes_out: self.bytes_out.read(),
            frames_in: self.frames_in.read(),
            bytes_in: self.bytes_in.read(),
            frames_lost: self.frames_lost.read(),
            malformed: self.malformed.read(),
            requests_out: self.requests_out.read(),
            requests_in: self.requests_in.read(),
            requests_refused: self.requests_refused.read(),
        }
    }
}

/// The counters of peers that are not members.
#[derive(Default)]
pub(crate) struct StrangerCounts {
    pub(crate) connections_refused: Count,
    pub(crate) handshakes_failed: Count,
}

/// A counter that only grows.
#[derive(Default)]
pub(crate) struct Count(AtomicU64);

impl Count {
    pub(crate) fn add(&self, by: usize) {
        self.0.fetch_add(by as u64, Ordering::Relaxed);
    }

    pub(crate) fn read(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
