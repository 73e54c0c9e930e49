//! The parts of a running node that administration needs.

pub mod transfers;

use std::sync::Arc;
use std::time::Duration;

use logmesh_intake::forwarders::Forwarders;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::MemberStatus;
use logmesh_query::archive::Archive;
use logmesh_query::{Deleted, QueryService};
use logmesh_runtime::announce::Seen;
use logmesh_runtime::jobs::Jobs;
use logmesh_runtime::mesh::{Join, Mesh};
use logmesh_runtime::metrics::Metrics;
use logmesh_runtime::policies::{Policies, PolicyError, PolicyTable};
use logmesh_runtime::shared_settings::SharedSettings;
use logmesh_settings::config::Config;
use logmesh_store::Store;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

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

/// Waits until all running members announce the policies of this node. Returns these, and a sentence for each other member.
pub async fn agreed(services: &Services) -> Result<(Arc<PolicyTable>, Vec<String>), PolicyError> {
    let deadline = Instant::now() + AGREEMENT_WAIT_MAX;
    loop {
        let mut members = services.mesh.ask(|replica, _| replica.members()).await.ok_or(PolicyError::Stopping)?;
        let (seen, table) = (services.seen.borrow().clone(), services.policies.table());
        members.retain(|member| {
            let agrees = seen.view.peers.get(&member.node).is_some_and(|peer| peer.said.policies == table.digest());
            member.node != services.node && member.state.is_member() && !(member.live && agrees)
        });
        if members.iter().all(|member| !member.live) || Instant::now() >= deadline {
            let doubt = |member: &MemberStatus| {
                let state = if member.live { "has not confirmed the state of this node" } else { "is away" };
                format!("the member {} {state}", seen.called(member.node))
            };
            return Ok((table, members.iter().map(doubt).collect()));
        }
        sleep(POLL_PAUSE).await;
    }
}

/// Maximum time to wait until the running members have the same policies.
const AGREEMENT_WAIT_MAX: Duration = Duration::from_secs(20);
const POLL_PAUSE: Duration = Duration::from_millis(50);
