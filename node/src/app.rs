//! The state of a running node, which handlers and background jobs share.

mod archive;
mod forwarders;
pub(crate) mod lifecycle;
mod members;
mod outlook;
pub(crate) mod transfers;
mod vitals;

use std::sync::Arc;

use logmesh_alerts::Alerts;
use logmesh_alerts::watchdog::Trends;
use logmesh_api::status::Usage;
use logmesh_protocol::id::NodeId;
use logmesh_query::archive::Archive;
use logmesh_query::{Deleted, Feed, QueryService};
use logmesh_runtime::announce::Seen;
use logmesh_runtime::config::Config;
use logmesh_runtime::jobs::Jobs;
use logmesh_runtime::limits::Limiter;
use logmesh_runtime::mesh::{Join, Mesh, NodeState};
use logmesh_runtime::metrics::Metrics;
use logmesh_runtime::policies::Policies;
use logmesh_runtime::shared_settings::SharedSettings;
use logmesh_runtime::tls::Expiries;
use logmesh_store::Store;
use tokio::sync::{Semaphore, watch};

use crate::app::lifecycle::Lifecycle;
use crate::app::transfers::Transfers;
use crate::auth::Auth;
use crate::forwarders::Forwarders;
use crate::forwarding::Forwarding;
use crate::intake::Intake;

/// The state of a running node.
pub(crate) struct App {
    pub(crate) node: NodeId,
    pub(crate) config: Config,
    /// `None` if clients need no tokens.
    pub(crate) auth: Option<Auth>,
    /// How the disk and the missing copies develop.
    pub(crate) trends: Trends,
    /// The certificates of the listeners.
    pub(crate) certificates: Expiries,
    /// `None` on a member.
    pub(crate) forwarding: Option<Arc<Forwarding>>,
    /// The background jobs.
    pub(crate) jobs: Jobs,
    pub(crate) mesh: Mesh,
    pub(crate) store: Store,
    /// `None` without the setting `archive.location`.
    pub(crate) archive: Option<Arc<Archive>>,
    /// Answers queries for the whole mesh.
    pub(crate) queries: Arc<QueryService>,
    /// Evaluates rules and sends alerts.
    pub(crate) alerts: Alerts,
    pub(crate) seen: watch::Receiver<Arc<Seen>>,
    pub(crate) metrics: Arc<Metrics>,
    /// The mesh-wide settings, which can change.
    pub(crate) settings: Arc<SharedSettings>,
    /// The rows that all nodes share, such as tokens and limits.
    pub(crate) policies: Policies,
    /// The limits of tenants.
    pub(crate) limiter: Arc<Limiter>,
    /// Limits and stores records from outside.
    pub(crate) intake: Arc<Intake>,
    /// The hosts that send their logs without being members.
    pub(crate) forwarders: Forwarders,
    /// Whether the node has reached its mesh.
    pub(crate) join: watch::Receiver<Join>,
    pub(crate) state: Arc<watch::Sender<NodeState>>,
    pub(crate) lifecycle: Lifecycle,
    pub(crate) net: Arc<logmesh_net::Net>,
    pub(crate) gossip: Arc<logmesh_gossip::Gossip>,
    /// Limits the number of tails.
    pub(crate) tails: Arc<Semaphore>,
    /// Limits backups and restores.
    pub(crate) transfers: Transfers,
    /// The deletions that this node applies.
    pub(crate) deleted: watch::Receiver<Deleted>,
    /// Passes newly stored batches to tails.
    pub(crate) feed: Arc<Feed>,
    /// The usage that this node last sent by gossip.
    pub(crate) usage: watch::Sender<Option<Usage>>,
}

pub(crate) type SharedApp = Arc<App>;
