//! The pace of gossip: how often a node calls others, and how long it waits for a sign of life.
//!
//! Each exchange lists all nodes, so a larger mesh has fewer exchanges. Heartbeats then spread more slowly, and all nodes
//! must allow for that. `node/mesh/gossip` and the simulator's model both follow this table. Times are in multiples of the
//! setting `node.gossip_interval`.

/// The rules for the gossip rounds of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pace {
    /// Intervals from one round to the next.
    pub intervals: u32,
    /// Number of live nodes that a round calls.
    pub calls: usize,
    /// Rounds between two calls to known addresses without a live node.
    pub contact_rounds: u64,
    /// Intervals without a new heartbeat after which a node counts as away. After half of them, it is called directly.
    /// If none, the phi-accrual detector derives the limit from the usual time between heartbeats.
    pub silence_intervals: Option<u32>,
}

impl Pace {
    /// Returns the pace of a mesh with this number of nodes. A node counts itself, and those of which it has received a
    /// new heartbeat within [`Pace::COUNTED_INTERVALS`].
    pub fn of(nodes: usize) -> Self {
        match nodes {
            ..=12 => Self { intervals: 1, calls: 3, contact_rounds: 4, silence_intervals: None },
            13..=32 => Self { intervals: 1, calls: 1, contact_rounds: 8, silence_intervals: Some(12) },
            33..=200 => Self { intervals: 2, calls: 1, contact_rounds: 32, silence_intervals: Some(32) },
            _ => Self { intervals: 3, calls: 1, contact_rounds: 64, silence_intervals: Some(36) },
        }
    }

    /// Returns this pace with the rounds of a small mesh.
    #[must_use]
    pub fn hurried(self) -> Self {
        let Self { intervals, calls, .. } = Self::default();
        Self { intervals, calls, ..self }
    }

    /// Number of hurried rounds after a node has appeared or returned. Nodes refuse connections of unknown nodes, so this
    /// news must spread quickly.
    pub const HURRIED_ROUNDS: u32 = 4;
    /// Intervals after its last heartbeat in which a node counts towards the size of the mesh. This exceeds every limit of
    /// silence, so that a partition is noticed before it changes the pace.
    pub const COUNTED_INTERVALS: u32 = 60;
}

impl Default for Pace {
    /// Returns the pace of a small mesh.
    fn default() -> Self {
        Self::of(1)
    }
}
