//! The parts of a running node that administration needs.

pub mod transfers;

use std::sync::Arc;

use logmesh_intake::forwarders::Forwarders;
use logmesh_protocol::id::NodeId;
use logmesh_query::archive::Archive;
use logmesh_query::{Deleted, QueryService};
use logmesh_runtime::announce::Seen;
use logmesh_runtime::jobs::Jobs;
use logmesh_runtime::mesh::{Join, Mesh};
use logmesh_runtime::metrics::Metrics;
use logmesh_runtime::policies::Policies;
use logmesh_runtime::shared_settings::SharedSettings;
use logmesh_settings::config::Config;
use logmesh_store::Store;
use tokio::sync::watch;

use self::transfers::Transfers;

/// The handles to the store, the mesh and its shared state.
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Services {
    pub node: NodeId,
    pub config: Config,
    /// The background jobs.
    pub jobs: Jobs,
    pub mesh: Mesh,
    pub store: Store,
    /// `None` without the setting `archive.location`.
    pub archive: Option<Arc<Archive>>,
    /// Answers queries for the whole mesh.
    pub queries: Arc<QueryService>,
    pub seen: watch::Receiver<Arc<Seen>>,
    pub metrics: Arc<Metrics>,
    /// The mesh-wide settings, which can change.
    pub settings: Arc<SharedSettings>,
    /// The rows that all nodes share, such as tokens and limits.
    pub policies: Policies,
    /// Whether the node has reached its mesh.
    pub join: watch::Receiver<Join>,
    pub net: Arc<logmesh_net::Net>,
    pub gossip: Arc<logmesh_gossip::Gossip>,
    /// The hosts that send their logs without being members.
    pub forwarders: Forwarders,
    /// Limits backups and restores.
    pub transfers: Transfers,
    /// The deletions that this node applies.
    pub deleted: watch::Receiver<Deleted>,
}
