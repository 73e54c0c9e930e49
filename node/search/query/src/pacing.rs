//! The state with which queries avoid slow nodes: that of the coordinator, and that which the scans of one query share.

use std::collections::BTreeSet;
use std::sync::Arc;

use logmesh_protocol::id::NodeId;
use logmesh_protocol::query::{KeptSurveys, Speeds, Split};
use logmesh_protocol::time::Instant;
use logmesh_runtime::clock::Clock;
use parking_lot::Mutex;

use super::admit::Admitted;

/// How fast the nodes are, and the budget for extra scans.
pub struct Pacer {
    clock: Clock,
    speeds: Mutex<Speeds>,
}

/// How the scans of a [`Scope`](crate::Scope) treat slow nodes.
#[derive(Clone, Debug, Default)]
pub(super) struct Pacing {
    pub(super) moving: Moving,
    /// Set for the duration of one query. Clones share it.
    pub(super) shared: Option<Arc<Shared>>,
    /// The nodes that the scans do not ask.
    pub(super) skipped: BTreeSet<NodeId>,
    /// Set if the scans read only the parts of one scan that has moved.
    pub(super) only: Option<Arc<Only>>,
}

/// The state that all scans of one query share.
#[derive(Debug, Default)]
pub(super) struct Shared {
    pub(super) kept: Mutex<KeptSurveys>,
    pub(super) awaited: Mutex<Awaited>,
}

/// The nodes that a query waits for, if most nodes have answered.
#[derive(Clone, Debug, Default)]
pub struct Awaited {
    /// The nodes.
    pub nodes: BTreeSet<NodeId>,
    /// Whether there are some, and all of them are slow. The other nodes then have nothing to do for the query.
    pub are_slow: bool,
}

impl Shared {
    pub(super) fn await_nodes(&self, nodes: BTreeSet<NodeId>, slow: &BTreeSet<NodeId>) {
        *self.awaited.lock() = Awaited { are_slow: !nodes.is_empty() && nodes.is_subset(slow), nodes };
    }
}

/// The consequence if a scan moves that has not moved in the earlier steps of a steady [`Reading`](super::tenants::Reading).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Moving {
    /// The reading has moved, so the caller begins again.
    #[default]
    Restarts,
    /// The caller compares the entries of its parts.
    Compares,
    /// It must not move.
    Forbidden,
}

/// The parts of a scan that has moved.
#[derive(Debug)]
pub(super) struct Only {
    /// The slow node.
    pub(super) node: NodeId,
    pub(super) parts: Split,
    /// The query holds its permit meanwhile, so these scans must not wait for one.
    pub(super) admitted: Admitted,
}

impl Pacer {
    /// Returns the state of a node that has just started. `extra_percent` is the setting `query.extra_scans_percent`.
    pub fn new(extra_percent: u64) -> Self {
        Self { clock: Clock::start(), speeds: Mutex::new(Speeds::new(extra_percent)) }
    }

    pub(super) fn now(&self) -> Instant {
        self.clock.now().instant
    }

    pub(super) fn with<T>(&self, decide: impl FnOnce(&mut Speeds, Instant) -> T) -> T {
        decide(&mut self.speeds.lock(), self.now())
    }
}
