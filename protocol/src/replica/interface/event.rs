//! The events that the state machine reports.

use crate::id::NodeId;
use crate::level::Level;
use crate::replica::expiry::ShorterRetention;
use crate::segment::SegmentId;

/// An event for logs and metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A node went away or came back.
    Liveness {
        /// The node.
        node: NodeId,
        /// Whether the node is up now.
        live: bool,
    },
    /// A member has departed, so placement changes.
    Departed(NodeId),
    /// This node has risen to the next level.
    LevelRose(Level),
    /// A repair round has ended.
    RepairEnded {
        /// The peer.
        peer: NodeId,
        /// Whether the repair round found no differences.
        in_sync: bool,
        /// Number of batches received from the peer.
        batches: u64,
        /// Number of bytes received from the peer.
        bytes: u64,
    },
    /// Damaged batches were found and quarantined.
    Damaged {
        /// The segment.
        segment: SegmentId,
        /// Number of batches.
        batches: u64,
    },
    /// Damaged batches were replaced by intact copies.
    Restored {
        /// The segment.
        segment: SegmentId,
        /// Number of batches.
        batches: u64,
    },
    /// This node has dropped a segment.
    Dropped {
        /// The segment.
        segment: SegmentId,
        /// Whether the segment had expired. If not, this was a surplus copy, and the holders have the segment.
        expired: bool,
    },
    /// This node has dropped a segment that the archive has.
    Offloaded(SegmentId),
    /// This node had lost its deletions, and has recovered them from the other members.
    DeletionsRecovered,
    /// The wall clock disagrees with the sure time or with the peers' clocks. Until the doubt ends, no segment expires
    /// because of this clock.
    ClockDoubted {
        /// Difference in nanoseconds between the wall clock and the time that contradicts it; positive if the wall
        /// clock is ahead.
        ahead_nanos: i64,
    },
    /// The wall clock is no longer in doubt.
    ClockConfirmed,
    /// A shorter retention was configured, and will take effect later. Reported at once, after each start, and every
    /// hour until then.
    RetentionShortens(ShorterRetention),
    /// The shorter retention takes effect now.
    RetentionShortened,
    /// A shorter retention was withdrawn before it took effect.
    RetentionKept,
    /// This node has left the mesh. Other nodes have all copies of its data.
    Left,
}
