//! Starts the parts of a node in order, and stops them in the opposite order.

use std::net::SocketAddr;

use futures::FutureExt;
use logmesh_access::{Auth, Oidc, TokenFiles};
use logmesh_http::tls::Expiries;
use logmesh_intake::forwarding::Session;
use logmesh_intake::listen::{self, Sockets};
use logmesh_protocol::config::AfterLeave;
use logmesh_protocol::id::{Boot, NodeId};
use logmesh_protocol::replica::Replica;
use logmesh_runtime::announce::Seen;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::jobs::Jobs;
use logmesh_runtime::shared_settings;
use logmesh_settings::config::Config;
use logmesh_store::{Settings as StoreSettings, cores};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::assemble::{Assembled, Components, assemble};
use super::audit::AuditTrail;
use super::collect::Collection;
use super::descriptors::{self, Descriptors};
use super::network::Network;
use super::open::open;
use super::secrets::{self, Secrets};
use super::server::{self, Port, Serving};
use super::standby::{self, Holder, Turn};
use super::{RunError, background, exposure, forwarding, kubernetes, original, replace};
use crate::app::SharedApp;

/// A running node.
pub(super) struct Running {
    pub(super) app: SharedApp,
    /// When the state machine stops, receives whether other nodes have taken over all data.
    pub(super) stopped: oneshot::Receiver<bool>,
    /// Cancelled when the disk works again after a failure. The store must be reopened before it accepts writes.
    pub(super) reopen: CancellationToken,
    pub(super) audit: AuditTrail,
    pub(super) listeners: listen::Stop,
    pub(super) collection: Collection,
    http: Serving,
}

impl Running {
    /// Stops the HTTP server, and waits until gossip has spread the latest facts about this node. Then shrinks the
    /// store, which closes when its last handle is dropped.
    pub(super) async fn end(self) {
        self.http.close();
        // Wait for a few gossip rounds. This is enough for a fact to reach all peers in a small mesh.
        if self.app.forwarding.is_none() {
            tokio::time::sleep(self.app.config.own.gossip_interval * LAST_WORD_ROUNDS).await;
        }
        self.http.finish().await;
        self.app.jobs.close();
        let store = self.app.store.clone();
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || store.shrink()).await {
            warn!(%error, "cannot free the space of the write-ahead log");
        }
    }
}

/// Starts a node. Outside pods, a node that has left starts only with `rejoin`. Returns `None` if `stop` ends a standby.
/// Once `stop` is ready, it must stay so.
pub(super) async fn start(
    mut config: Config,
    rejoin: bool,
    mut stop: impl Future<Output = ()> + Unpin,
) -> Result<Option<Running>, RunError> {
    let tokenless = exposure::decide(&config.own).ok_or(RunError::Exposed { address: config.own.http })?;
    if config.is_forwarder() {
        config.isolate();
    }
    cores::limit(config.own.cores as usize, config.own.nice);
    logmesh_logql::limit_threads(config.own.cores as usize);
    let clock = Clock::start();
    let (jobs, certificates) = (Jobs::default(), Expiries::default());
    let tls = server::start_tls(&config.own, &jobs, &certificates)?;
    let (oidc, files) = (Oidc::start(&config, &jobs)?, TokenFiles::start(&config.own.token_files, &jobs)?);
    let ((descriptors, settings), copy) = (divide_resources(&mut config)?, config.clone());
    let holder = Holder::start(&config);
    let Turn::Free(probes) = standby::wait(&config, tls.clone(), holder.as_ref(), &mut stop).await? else {
        return Ok(None);
    };
    let opened = tokio::task::spawn_blocking(move || open(&copy, settings)).await;
    let (store, identity, recovered, contacts, changes) = opened.expect("opening does not panic")?;
    // The first poll installs the handlers of signals. Without them, SIGTERM would kill a node that has reported to be ready.
    stop.now_or_never();
    let admin = exposure::admin_token_in(&config.own.data, &tokenless).map_err(RunError::AdminToken)?;
    let node = identity.node();
    let after_leave = after_leave(&config, recovered.has_left(node), rejoin)?;
    let zone = kubernetes::zone::take(&mut config, recovered.row(node).map(|row| row.zone)).await;
    original::refuse_copy(&config.own.data, &identity).await?;
    let session = config.is_forwarder().then(|| Session::open(&config)).transpose()?;
    let boot = Boot::new(Clock::timestamp(), rand::random());
    if let Some(probes) = probes {
        probes.close();
        probes.finish().await;
    }
    let port = Port::bind(&config.own, tls, descriptors.connections).await?;
    let sockets = Sockets::bind(&config, descriptors.senders, &jobs, &certificates).await?;
    let secrets = Secrets::choose(&config, &store, &recovered)?;
    let network = Network::start(&config, identity, boot, &secrets).await?;
    network.gossip.set_contacts(contacts.addresses);
    if !config.replace.is_empty() && contacts.names.is_empty() {
        config.replace = replace::resolve(&config, &network.gossip).await.map_err(RunError::Replace)?;
    }
    config.own.http = port.address;
    log_addresses(node, &config, network.address);

    let settings = shared_settings::recovered(&config.mesh, &changes);
    let seeks_mesh = contacts.names.is_empty() && !config.own.seeds.is_empty();
    let mut machine = logmesh_protocol::config::Config { after_leave, seeks_mesh, ..config.machine() };
    settings.apply(&mut machine);
    forwarding::adapt(&config, &mut machine);
    let expects_others = recovered.is_new() || !config.own.seeds.is_empty() || !contacts.names.is_empty();
    let replica = Replica::new(node, boot, machine, recovered, rand::random());
    network.state_facts(&config, port.address, replica.levels());
    let own = Some((node, config.own.name.clone()));
    let seen = Seen { names: contacts.names, own, last_at: contacts.last_at, ..Seen::default() };
    let auth = Box::new(move |audit| Auth::new(tokenless, &admin, files, oidc, audit));
    let components = Components {
        node,
        clock,
        config,
        jobs,
        store,
        network,
        replica,
        settings,
        seen,
        auth,
        certificates,
        expects_others,
    };
    let running = launch(components, session, sockets, port, holder);
    secrets::start(&running.app, secrets.saved);
    zone.into_iter().for_each(|error| kubernetes::zone::ask_again(&running.app, &error));
    Ok(Some(running))
}

fn log_addresses(node: NodeId, config: &Config, mesh: SocketAddr) {
    let url = config.url();
    info!(%node, http = %config.own.http, %mesh, "node started");
    info!("to search the logs, open {url}/");
    info!("the manual is at {url}{}", logmesh_api::manual::PATH);
}

/// Decides how this start treats an earlier `logmesh leave`. Kubernetes would restart a container that refuses to start.
fn after_leave(config: &Config, has_left: bool, rejoin: bool) -> Result<AfterLeave, RunError> {
    let is_in_pod = config.kubernetes_api().is_some();
    if is_in_pod && !config.kubernetes.stateful_set.is_empty() {
        return Ok(AfterLeave::Rejoin);
    }
    if rejoin || !has_left {
        return Ok(AfterLeave::Resume);
    }
    if !is_in_pod {
        return Err(RunError::HasLeft { data: config.own.data.clone() });
    }
    warn!(
        "this node has left the mesh, and passes records to the members; to join again, run `logmesh leave --undo` in its pod"
    );
    Ok(AfterLeave::StayOut)
}

/// Divides the file descriptors, and returns the settings of the store with its part.
fn divide_resources(config: &mut Config) -> Result<(Descriptors, StoreSettings), RunError> {
    let settings = StoreSettings::within_memory(config.memory().store);
    let limit = descriptors::raise_limit();
    let descriptors = Descriptors::divide(
        descriptors::reserve(limit, &mut config.collect),
        settings.open_files_max,
        config.own.connections_max,
        config.listen.all_connections_max(),
    );
    let descriptors = descriptors.ok_or(RunError::Descriptors { limit })?;
    let settings = StoreSettings {
        disk_reserve_bytes: config.own.disk_reserve.bytes,
        disk_reserve_percent: config.own.disk_reserve.percent,
        open_files_max: descriptors.tables,
        coalesced_bytes_max: if config.is_forwarder() { 0 } else { settings.coalesced_bytes_max },
        ..settings
    };
    Ok((descriptors, settings))
}

/// Starts the jobs, and then lets clients in.
fn launch(
    components: Components,
    session: Option<Session>,
    sockets: Sockets,
    port: Port,
    holder: Option<Holder>,
) -> Running {
    let holdings = session.as_ref().map(|_| components.replica.holdings()).unwrap_or_default();
    let Assembled { app, stopped, audit, inputs } = assemble(components);
    forwarding::start(&app, session, holdings);
    let reopen = inputs.reopen.clone();
    background::start(&app, inputs);
    let collection = Collection::start(&app, holder);
    let listeners = sockets.serve(&app.intake, &app.metrics, app.state.subscribe(), &app.jobs);
    let http = port.serve(&app);
    Running { app, stopped, reopen, audit, listeners, collection, http }
}

const LAST_WORD_ROUNDS: u32 = 4;
