//! The state of all other nodes, according to gossip.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use chitchat::{Chitchat, ChitchatId, NodeState};
use logmesh_base::id::{Boot, NodeId};
use tokio::time::Instant;

use crate::rounds::Run;

/// The state of all other nodes at one moment, sorted by node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// All known nodes except this one. If several runs of a node are known, this is the latest that still responds.
    pub peers: Vec<Peer>,
}

/// The state of one other node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The node id.
    pub node: NodeId,
    /// Identifies the latest known run of the node, or an earlier run if only that one still responds.
    pub boot: Boot,
    /// The address that the node advertises, for UDP and TCP.
    pub address: SocketAddr,
    /// Whether the failure detector considers the node running and reachable.
    pub live: bool,
    /// The facts that the node publishes. Consecutive snapshots share this map if it has not changed.
    pub facts: Arc<BTreeMap<String, String>>,
}

/// Takes snapshots. Keeps the last one to detect changes.
pub(crate) struct Snapshots {
    seen: BTreeMap<NodeId, Seen>,
    silent_after: Duration,
}

/// A peer, and the state of chitchat that it was built from.
#[derive(PartialEq, Eq)]
struct Seen {
    id: ChitchatId,
    versions: (u64, u64),
    peer: Option<Peer>,
}

impl Snapshots {
    /// Creates an empty state. A run of a node that has not been live for `silent_after` counts as silent.
    pub(crate) fn new(silent_after: Duration) -> Self {
        Self { seen: BTreeMap::new(), silent_after }
    }

    /// Returns a new snapshot if anything changed since the last call. `runs` has the order of chitchat's states.
    pub(crate) fn refresh(
        &mut self,
        chitchat: &Chitchat,
        runs: &[Run],
        is_shown: impl Fn(NodeId, &NodeState) -> bool,
        now: Instant,
    ) -> Option<Snapshot> {
        let mut newest: BTreeMap<NodeId, ((bool, u64), &Run, &NodeState)> = BTreeMap::new();
        for (run, state) in runs.iter().zip(chitchat.node_states().values()) {
            let Some(node) = run.node.filter(|node| is_shown(*node, state)) else { continue };
            // Prefers the run that responds, then the one with the latest start time (the generation). The start time
            // alone is not reliable, because a node's clock may have been set back between two starts.
            let rank = (now - run.last_live <= self.silent_after, state.chitchat_id().generation_id);
            if newest.get(&node).is_none_or(|(known, ..)| rank >= *known) {
                newest.insert(node, (rank, run, state));
            }
        }
        let before = self.seen.len();
        self.seen.retain(|node, _| newest.contains_key(node));
        let mut changed = self.seen.len() != before;
        for (node, (_, run, state)) in newest {
            changed |= self.refresh_peer(node, state, run.is_live);
        }
        changed.then(|| Snapshot { peers: self.seen.values().filter_map(|seen| seen.peer.clone()).collect() })
    }

    fn refresh_peer(&mut self, node: NodeId, state: &NodeState, live: bool) -> bool {
        let (id, versions) = (state.chitchat_id(), state.monotonic_property());
        if let Some(seen) = self.seen.get_mut(&node)
            && seen.id == *id
            && seen.versions == versions
        {
            let Some(peer) = &mut seen.peer else { return false };
            return std::mem::replace(&mut peer.live, live) != live;
        }
        let peer = peer(node, state, live);
        let seen = Seen { id: id.clone(), versions, peer };
        let old = self.seen.insert(node, seen).and_then(|old| old.peer);
        old != self.seen[&node].peer
    }
}

/// Returns the peer described by `state`. Returns `None` if the fact with its boot, which identifies the run of the
/// node, has not arrived yet. Facts arrive after heartbeats.
fn peer(node: NodeId, state: &NodeState, live: bool) -> Option<Peer> {
    let boot = state.get(BOOT_KEY)?.parse().ok()?;
    let facts = state.key_values().filter(|(key, _)| !key.starts_with('\0'));
    let facts = Arc::new(facts.map(|(key, value)| (key.to_owned(), value.to_owned())).collect());
    Some(Peer { node, boot, address: state.chitchat_id().gossip_advertise_addr, live, facts })
}

/// The key of the fact that contains a node's boot. Chitchat's generation contains only the start time of the boot.
pub(crate) const BOOT_KEY: &str = "\0boot";
