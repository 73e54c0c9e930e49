//! Starts the state machine as an essential job. It cannot be restarted, because a panic can leave its state half changed.

use std::sync::Arc;

use logmesh_protocol::replica::{MemberState, Replica};
use logmesh_query::{Deleted, Feed, Masks};
use logmesh_runtime::clock::Clock;
use logmesh_runtime::jobs::Jobs;
use logmesh_runtime::mesh::{Mesh, NodeState};
use logmesh_runtime::metrics::Metrics;
use logmesh_runtime::policies::Policies;
use logmesh_settings::config::Config;
use logmesh_store::Store;
use tokio::sync::{oneshot, watch};

use super::group_commit::GroupCommit;
use super::mesh::MeshTask;
use super::network::Network;
use super::perform::{Performer, Told};
use super::replication::Replication;
use super::sender::Sender;

/// The handle to the running state machine, and what it publishes.
pub(super) struct Machine {
    pub(super) mesh: Mesh,
    pub(super) stopped: oneshot::Receiver<bool>,
    pub(super) state: Arc<watch::Sender<NodeState>>,
    pub(super) deleted: watch::Receiver<Deleted>,
    pub(super) feed: Arc<Feed>,
    pub(super) policies: Policies,
}

/// The parts of the node on which the state machine acts.
pub(super) struct Outside<'a> {
    pub(super) store: &'a Store,
    pub(super) network: &'a Network,
    pub(super) metrics: &'a Arc<Metrics>,
    pub(super) holds_records: watch::Receiver<bool>,
}

impl Machine {
    pub(super) fn start(jobs: &Jobs, replica: Replica, clock: Clock, outside: Outside<'_>, config: &Config) -> Self {
        let Outside { store, network, metrics, holds_records } = outside;
        let (mesh, commands) = Mesh::new();
        mesh.ledgers.on_start();
        mesh.publish_level(replica.level());
        let (stopped_sender, stopped) = oneshot::channel();
        let state = Arc::new(watch::Sender::new(first_state(&replica)));
        // Saved deletions apply from the first query on.
        let (deleted_sender, deleted) = watch::channel(Deleted { masks: Arc::new(Masks::new(replica.deletions())) });
        let feed = Arc::new(Feed::default());
        let policies = Policies::new(replica.policies(), &mesh);
        let told = Told { feed: feed.clone(), deleted: deleted_sender, policies: policies.clone() };
        let sender = Sender::new(network.net.clone(), metrics.clone());
        let task = MeshTask {
            replica,
            clock,
            group_commit: GroupCommit::default(),
            performer: Performer::new(store.clone(), sender, network.gossip.clone(), mesh.clone(), told),
            metrics: metrics.clone(),
            ledgers: mesh.ledgers.clone(),
            storing: false,
            is_forwarder: config.is_forwarder(),
            replication: Replication::default(),
            stopped: Some(stopped_sender),
            state: state.clone(),
            holds_records,
        };
        jobs.spawn_essential("state-machine", task.run(commands, config.own.group_wait));
        Self { mesh, stopped, state, deleted, feed, policies }
    }
}

/// Returns the state of a node that has just started. A node that was stopped while it left the mesh continues to leave.
fn first_state(replica: &Replica) -> NodeState {
    match replica.row().state {
        MemberState::Leaving => NodeState::Leaving,
        MemberState::Left if replica.stays_out() => NodeState::Left,
        MemberState::Joined | MemberState::Left | MemberState::Departed => NodeState::Running,
    }
}
