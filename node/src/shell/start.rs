//! Starts the parts of a node in order, and stops them in the opposite order.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::FutureExt;
use logmesh_gossip::{Duplicate, Gossip, Secret, Settings as GossipSettings};
use logmesh_net::{Incoming, Net, Settings as NetSettings};
use logmesh_protocol::id::{Boot, NodeId};
use logmesh_protocol::mesh_settings::MeshSettings;
use logmesh_protocol::replica::{MemberState, Replica};
use logmesh_protocol::version::Versions;
use logmesh_store::{Settings as StoreSettings, Store};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::task::JoinHandle;
use tracing::info;

use super::audit::AuditTrail;
use super::descriptors::{self, Descriptors};
use super::exposure::Exposure;
use super::group_commit::GroupCommit;
use super::join::JoinWatcher;
use super::mesh::MeshTask;
use super::open::open;
use super::perform::{Performer, Told};
use super::replication::Replication;
use super::sender::Sender;
use super::{RunError, collect, contacts, events, tasks, usage};
use crate::app::App;
use crate::auth::{Auth, Oidc, Token};
use crate::clock::Clock;
use crate::config::Config;
use crate::handles::{Join, Mesh, NodeState, Policies, Seen, SharedSettings, announce, shared_settings};
use crate::http::{self, Listener};
use crate::intake::Intake;
use crate::limits::Limiter;
use crate::listen::{self, Sockets};
use crate::metrics::Metrics;
use crate::query::{Admission, Coordinator, Deleted, FOLLOWERS_MAX, Feed, Local, Masks, QueryService};
use crate::tls::Acceptor;

/// A running node.
pub(super) struct Running {
    pub(super) mesh: Mesh,
    /// When the state machine stops, receives whether other nodes have taken over all data.
    pub(super) stopped: oneshot::Receiver<bool>,
    pub(super) state: Arc<watch::Sender<NodeState>>,
    /// The reason why the node must end after a failure. `None` until then.
    pub(super) end: watch::Receiver<Option<End>>,
    /// Another process that runs with this node's identity.
    pub(super) duplicate: watch::Receiver<Option<Duplicate>>,
    pub(super) audit: AuditTrail,
    pub(super) listeners: listen::Stop,
    http_end: oneshot::Sender<()>,
    http: JoinHandle<()>,
    store: Store,
    gossip_interval: std::time::Duration,
}

/// Why a node ends without being asked to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The task of the state machine has ended.
    Died,
    /// The disk works again after a failure. The store must be reopened before it accepts writes.
    Reopen,
}

impl Running {
    /// Stops the HTTP server, waits until gossip has spread the latest facts about this node, and closes the store.
    pub(super) async fn end(self) {
        let _ = self.http_end.send(());
        // Wait for a few gossip rounds. This is enough for a fact to reach all peers in a small mesh.
        tokio::time::sleep(self.gossip_interval * LAST_WORD_ROUNDS).await;
        let _ = tokio::time::timeout(HTTP_END_MAX, self.http).await;
        // The store closes when its last handle is dropped.
        drop(self.store);
    }
}

/// Starts a node. A node that has left the mesh starts only with `rejoin`.
pub(super) async fn start(mut config: Config, rejoin: bool) -> Result<Running, RunError> {
    let exposure = Exposure::of(&config.own).ok_or(RunError::Exposed { address: config.own.http })?;
    let clock = Clock::start();
    let tls = Acceptor::start(&config.own.tls, http::PROTOCOLS)?;
    let oidc = Oidc::start(&config.own.oidc)?;
    let data = config.own.data.clone();
    let settings = StoreSettings::default();
    let limit = descriptors::raise_limit();
    let descriptors = Descriptors::divide(
        descriptors::reserve(limit, &mut config.collect),
        settings.open_files_max,
        config.own.connections_max,
        config.listen.all_connections_max(),
    );
    let descriptors = descriptors.ok_or(RunError::Descriptors { limit })?;
    let settings = StoreSettings {
        disk_reserve_bytes: config.own.disk_reserve,
        compression: config.own.compression,
        open_files_max: descriptors.tables,
        ..settings
    };
    let opened = tokio::task::spawn_blocking(move || open(&data, settings)).await;
    let (store, identity, recovered, contacts, changes) = opened.expect("opening does not panic")?;
    let admin = exposure.apply(&config.own.data).map_err(RunError::AdminToken)?;
    let node = identity.node();
    if recovered.has_left(node) && !rejoin {
        return Err(RunError::HasLeft { data: config.own.data });
    }
    let boot = Boot::new(Clock::timestamp(), rand::random());
    let listener = TcpListener::bind(config.own.http)
        .await
        .map_err(|source| RunError::Http { address: config.own.http, source })?;
    let http_address = listener.local_addr().unwrap_or(config.own.http);
    let listener = Listener { socket: listener, tls };
    let sockets = Sockets::bind(&config, descriptors.senders).await?;

    let net_settings = NetSettings {
        requests_max: REQUESTS_MAX,
        requests_per_peer_max: REQUESTS_PER_PEER_MAX,
        ..NetSettings::new(config.own.mesh)
    };
    let (net, incoming) = Net::start(identity, net_settings).await?;
    let net = Arc::new(net);
    // With port 0, gossip uses the free port that the operating system chose for TCP.
    let bind = SocketAddr::new(config.own.mesh.ip(), net.local_addr().port());
    let advertise = config.own.advertise.unwrap_or(bind);
    let secrets = if config.secrets.is_empty() { vec![Secret::development()] } else { config.secrets.clone() };
    let gossip = Gossip::start(GossipSettings {
        bind,
        advertise,
        seeds: config.own.seeds.clone(),
        secrets: secrets.clone(),
        gossip_interval: config.own.gossip_interval,
        ..GossipSettings::new(node, boot, secrets[0].clone())
    })
    .await?;
    let gossip = Arc::new(gossip);
    gossip.set_contacts(contacts.addresses);
    state_facts(&gossip, &config, http_address);
    info!(%node, http = %http_address, mesh = %bind, "node started");
    info!("to search the logs, open {}", page_address(http_address, config.own.tls.is_on()));

    let settings = shared_settings::recovered(&config.mesh, &changes);
    let mut machine = config.machine();
    settings.apply(&mut machine);
    let expects_others = recovered.state.is_empty() || !config.own.seeds.is_empty() || !contacts.names.is_empty();
    let replica = Replica::new(node, boot, machine, recovered, rand::random());
    let (connections_max, names) = (descriptors.connections, contacts.names);
    let components =
        Components { clock, config, store, net, incoming, gossip, listener, sockets, connections_max, replica, names };
    join(components, node, settings, admin.map(|admin| (admin, oidc)), expects_others)
}

struct Components {
    clock: Clock,
    config: Config,
    store: Store,
    net: Arc<Net>,
    incoming: Incoming,
    gossip: Arc<Gossip>,
    listener: Listener,
    sockets: Sockets,
    connections_max: usize,
    replica: Replica,
    /// The names of other nodes that the last run knew.
    names: BTreeMap<NodeId, String>,
}

/// Starts the tasks that connect the crates.
fn join(
    components: Components,
    node: NodeId,
    settings: MeshSettings,
    auth: Option<(Token, Option<Oidc>)>,
    expects_others: bool,
) -> Result<Running, RunError> {
    let Components { clock, config, store, net, incoming, gossip, listener, sockets, connections_max, replica, names } =
        components;
    let metrics = metrics_of(&store);
    let (mesh, commands) = Mesh::new();
    let (stopped_sender, stopped) = oneshot::channel();
    let (seen_sender, seen) = watch::channel(Arc::new(Seen { names, ..Seen::default() }));
    let state = Arc::new(watch::Sender::new(first_state(&replica)));
    let (end_sender, end) = watch::channel(None);
    // Saved deletions apply from the first query on.
    let (deleted_sender, deleted) = watch::channel(Deleted { masks: Arc::new(Masks::new(replica.deletions())) });
    let feed = Arc::new(Feed::default());
    let policies = Policies::new(replica.policies(), &mesh);
    let told = Told { feed: feed.clone(), deleted: deleted_sender, policies: policies.clone() };
    let sender = Sender::new(net.clone(), metrics.clone());
    let performer = Performer::new(store.clone(), sender, gossip.clone(), mesh.clone(), told);
    let task = mesh_task((replica, clock), performer, metrics.clone(), stopped_sender, state.clone());
    let settings = Arc::new(SharedSettings::new(settings, (store.clone(), gossip.clone(), mesh.clone())));
    let limiter = Arc::new(Limiter::new(&config, policies.watch(), metrics.clone()));
    let local = Local::new(mesh.clone(), store.clone(), limiter.clone(), feed.clone(), deleted.clone());
    let coordinator = Coordinator {
        node,
        mesh: mesh.clone(),
        net: net.clone(),
        local: local.clone(),
        admission: Admission::new(config.query.concurrency as usize, config.query.memory_max),
        seen: seen.clone(),
        settings: settings.clone(),
        survey_timeout: SURVEY_TIMEOUT,
        silent_after: config.query.silent_after,
    };
    let gossip_interval = config.own.gossip_interval;
    let (join, joined) = watch::channel(Join::Looking);
    let first_join = seen.borrow().names.is_empty().then(|| joined.clone());
    let intake =
        Intake::new(&config, (&mesh, &store, &limiter), (&settings, &policies), (&state, first_join), &metrics);
    let audit = AuditTrail::start(config.own.name.clone(), mesh.clone(), policies.clone(), state.subscribe());
    let app = Arc::new(App {
        auth: auth.map(|(admin, oidc)| Auth::new(&admin, oidc, audit.recorder.clone())),
        node,
        intake: Arc::new(intake),
        limiter,
        tails: Arc::new(Semaphore::new(config.query.tails_max as usize)),
        queries: Arc::new(QueryService::new(coordinator, &policies, &joined, &metrics, config.query.timeout)),
        config,
        mesh: mesh.clone(),
        store: store.clone(),
        seen: seen.clone(),
        metrics: metrics.clone(),
        join: joined,
        policies,
        settings: settings.clone(),
        state: state.clone(),
        net: net.clone(),
        gossip: gossip.clone(),
        deleted,
        feed,
        usage: watch::Sender::default(),
    });
    let end_sender = Arc::new(end_sender);
    tokio::spawn(watch_mesh(tokio::spawn(task.run(commands)), end_sender.clone()));
    tokio::spawn(tasks::watch_disk(store.clone(), mesh.clone(), end_sender));
    let duplicate = gossip.watch_duplicate();
    tokio::spawn(tasks::watch_gossip(gossip.watch(), settings, (net, mesh.clone()), seen_sender));
    tokio::spawn(tasks::take_frames(incoming.frames, mesh.clone(), metrics));
    tokio::spawn(tasks::answer_requests(incoming.requests, local));
    let replace = app.config.replace.clone();
    tokio::spawn(JoinWatcher { node, replace, expects_others, gossip, mesh: mesh.clone(), seen, join }.run());
    let listeners = sockets.serve(&app.intake, &app.metrics, state.subscribe());
    let (http_end, http) = serve(app, listener, connections_max);
    Ok(Running { mesh, stopped, state, end, duplicate, audit, listeners, http_end, http, store, gossip_interval })
}

/// Starts the tasks that need the whole node. Returns the sender that stops the HTTP server, and the server's task.
fn serve(app: Arc<App>, listener: Listener, connections_max: usize) -> (oneshot::Sender<()>, JoinHandle<()>) {
    tokio::spawn(tasks::tidy_store(app.store.clone()));
    tokio::spawn(tasks::allow_searchable(app.store.clone(), app.mesh.clone(), app.join.clone()));
    tokio::spawn(contacts::keep(app.seen.clone(), app.gossip.clone(), app.store.clone()));
    tokio::spawn(collect::run(app.clone()));
    tokio::spawn(usage::announce(app.clone()));
    tokio::spawn(super::retention::watch(app.clone()));
    tokio::spawn(events::record(app.clone()));
    let (end, told) = oneshot::channel::<()>();
    let limits = (connections_max, app.metrics.connections_closed.clone());
    (end, tokio::spawn(http::serve(listener, http::router(app), limits, told.map(drop))))
}

/// Returns the address of the page for a browser on this host.
fn page_address(http: SocketAddr, has_tls: bool) -> String {
    let scheme = if has_tls { "https" } else { "http" };
    if http.ip().is_unspecified() {
        format!("{scheme}://localhost:{}/", http.port())
    } else {
        format!("{scheme}://{http}/")
    }
}

/// Returns new metrics, which also measure the fsyncs of the store.
fn metrics_of(store: &Store) -> Arc<Metrics> {
    let metrics = Arc::new(Metrics::new());
    let observer = metrics.clone();
    store.observe_fsyncs(Box::new(move |duration| observer.latencies.on_fsync(duration)));
    metrics
}

/// Returns the state of a node that has just started. A node that was stopped while it left the mesh continues to leave.
fn first_state(replica: &Replica) -> NodeState {
    match replica.row().state {
        MemberState::Leaving => NodeState::Leaving,
        MemberState::Joined | MemberState::Left | MemberState::Departed => NodeState::Running,
    }
}

/// Returns the mesh task, which does not run yet.
fn mesh_task(
    (replica, clock): (Replica, Clock),
    performer: Performer,
    metrics: Arc<Metrics>,
    stopped: oneshot::Sender<bool>,
    state: Arc<watch::Sender<NodeState>>,
) -> MeshTask {
    MeshTask {
        replica,
        clock,
        group_commit: GroupCommit::default(),
        performer,
        metrics,
        storing: false,
        replication: Replication::default(),
        stopped: Some(stopped),
        state,
    }
}

/// Ends the node when the task of the state machine ends. Otherwise it would keep running without answering.
pub(super) async fn watch_mesh(task: JoinHandle<()>, end: Arc<watch::Sender<Option<End>>>) {
    match task.await {
        // All senders are gone, so the node is ending.
        Ok(()) => {}
        Err(error) => tracing::error!(%error, "the state machine ended; this is a bug"),
    }
    end.send_replace(Some(End::Died));
}

fn state_facts(gossip: &Gossip, config: &Config, http: SocketAddr) {
    let facts = [
        (announce::VERSIONS, Versions::PRESENT.to_string()),
        (announce::NAME, config.own.name.clone()),
        ("version", env!("CARGO_PKG_VERSION").to_owned()),
        ("http", http.to_string()),
    ];
    for (key, value) in facts {
        if let Err(error) = gossip.set_fact(key, value) {
            tracing::warn!(key, %error, "fact not gossiped");
        }
    }
}

/// Maximum time for a node to list its batches at the start of a query. After that, it counts as silent. The limit is
/// generous, because the answer comes from memory.
const SURVEY_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);
/// Maximum concurrent requests from peers: queries, and live tails, which receive new records from this node.
const REQUESTS_MAX: usize = 256 + FOLLOWERS_MAX;
/// Maximum requests of a single peer in progress.
const REQUESTS_PER_PEER_MAX: usize = 64 + TAILS_OF_ONE_MAX;
/// Maximum live tails of one peer. Exceeds the default of `query.tails_max`, because a peer may have raised it.
const TAILS_OF_ONE_MAX: usize = 128;
const LAST_WORD_ROUNDS: u32 = 4;
const HTTP_END_MAX: std::time::Duration = std::time::Duration::from_secs(5);
