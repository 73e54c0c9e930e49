//! The state of a running node, which handlers and background jobs share.

mod archive;
pub(crate) mod deposits;
mod forwarders;
pub(crate) mod lifecycle;
mod members;
mod outlook;
pub(crate) mod secrets;
mod vitals;

use std::ops::Deref;
use std::sync::Arc;

use logmesh_access::Auth;
use logmesh_admin::Services;
use logmesh_alerts::Alerts;
use logmesh_alerts::watchdog::Trends;
use logmesh_api::status::Usage;
use logmesh_http::tls::Expiries;
use logmesh_intake::Intake;
use logmesh_intake::forwarding::Forwarding;
use logmesh_query::Feed;
use logmesh_runtime::limits::Limiter;
use logmesh_runtime::mesh::NodeState;
use tokio::sync::{Semaphore, watch};

use crate::app::lifecycle::Lifecycle;

/// The state of a running node.
pub(crate) struct App {
    pub(crate) services: Arc<Services>,
    pub(crate) auth: Auth,
    /// How the disk and the missing copies develop.
    pub(crate) trends: Trends,
    /// The certificates of the listeners.
    pub(crate) certificates: Expiries,
    /// `None` on a member.
    pub(crate) forwarding: Option<Arc<Forwarding>>,
    /// Evaluates rules and sends alerts.
    pub(crate) alerts: Alerts,
    /// The limits of tenants.
    pub(crate) limiter: Arc<Limiter>,
    /// Limits and stores records from outside.
    pub(crate) intake: Arc<Intake>,
    pub(crate) state: Arc<watch::Sender<NodeState>>,
    pub(crate) lifecycle: Lifecycle,
    pub(crate) secrets: watch::Sender<secrets::SavedSecrets>,
    /// Limits the number of tails.
    pub(crate) tails: Arc<Semaphore>,
    /// Passes newly stored batches to tails.
    pub(crate) feed: Arc<Feed>,
    /// The usage that this node last sent by gossip.
    pub(crate) usage: watch::Sender<Option<Usage>>,
}

impl Deref for App {
    type Target = Services;

    fn deref(&self) -> &Services {
        &self.services
    }
}

pub(crate) type SharedApp = Arc<App>;
