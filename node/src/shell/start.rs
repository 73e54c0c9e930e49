//! Starts the parts of a node in order, and stops them in the opposite order. Errors say what an operator can do.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::FutureExt;
use logmesh_gossip::{Duplicate, Gossip, Secret, Settings as GossipSettings};
use logmesh_net::{Identity, IdentityError, Incoming, Net, Settings as NetSettings};
use logmesh_protocol::id::{Boot, NodeId};
use logmesh_protocol::mesh_settings::MeshSettings;
use logmesh_protocol::replica::{MemberState, Recovered, RecoveredSegment, Replica};
use logmesh_protocol::segment::{ExtentId, SegmentId};
use logmesh_protocol::version::Versions;
use logmesh_store::{OpenError, Settings as StoreSettings, Store};
use thiserror::Error;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::task::JoinHandle;
use tracing::info;

use super::audit::AuditTrail;
use super::contacts::{self, Contacts};
use super::descriptors::{self, DESCRIPTORS_MIN, Descriptors};
use super::exposure::{ADVICE, Exposure};
use super::group_commit::GroupCommit;
use super::join::JoinWatcher;
use super::mesh::MeshTask;
use super::perform::{Performer, Told};
use super::remembered::{self, STATE_KEY};
use super::replication::Replication;
use super::sender::Sender;
use super::{collect, events, tasks, usage};
use crate::app::App;
use crate::auth::{Auth, Oidc, OidcError, Token};
use crate::clock::Clock;
use crate::config::Config;
use crate::handles::shared_settings::{self, SETTINGS_KEY};
use crate::handles::{Join, Mesh, NodeState, Policies, Seen, SharedSettings, announce};
use crate::http::{self, Listener};
use crate::intake::Intake;
use crate::limits::Limiter;
use crate::listen::{self, ListenError, Sockets};
use crate::metrics::Metrics;
use crate::query::{Admission, Coordinator, Deleted, FOLLOWERS_MAX, Feed, Local, Masks, QueryService};
use crate::tls::{Acceptor, TlsError};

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

/// The store, the identity, and what the last run saved: its state, its contacts and changed mesh-wide settings.
type Opened = (Store, Identity, Recovered, Contacts, Vec<u8>);

fn open(data: &Path, settings: StoreSettings) -> Result<Opened, RunError> {
    let logs = data.join("store");
    own_directory(data, &logs).map_err(|source| RunError::Data { path: data.to_owned(), source })?;
    let (store, found) = Store::open(&logs, settings)?;
    let identity = Identity::load_or_create(&data.join(KEY_FILE))?;
    if found.has_lost_data {
        // The saved state claims that the node has everything that it wrote earlier. This may no longer be true, so
        // delete the state. Other members tell the node what is missing.
        store.put_setting(STATE_KEY, &[]).map_err(|error| RunError::Read(error.to_string()))?;
        store.forget_loss().map_err(|error| RunError::Read(error.to_string()))?;
    }
    let remembered = remembered::read(&store, data)?;
    let contacts = Contacts::read(&store).map_err(|error| RunError::Read(error.to_string()))?;
    let segments = found.segments.into_iter().map(|segment| RecoveredSegment {
        segment: segment.segment,
        held: segment.held,
        extents: segment.extents.into_iter().map(|extent| extent_of(segment.segment, extent)).collect(),
        tail_raw_bytes: segment.tail_raw_bytes,
    });
    let recovered = Recovered {
        state: remembered.state.into(),
        expiry: remembered.expiry.into(),
        deletions: remembered.deletions.into(),
        has_lost_deletions: remembered.has_lost_deletions,
        policies: remembered.policies,
        classes: remembered.classes.into(),
        segments: segments.collect(),
    };
    let settings = store.setting(SETTINGS_KEY).map_err(|error| RunError::Read(error.to_string()))?;
    Ok((store, identity, recovered, contacts, settings.unwrap_or_default()))
}

/// Creates the data directory and its subdirectory `logs` if they do not exist, inaccessible to other users of this
/// host. Keeps the mode of an existing data directory, because it may have other uses, but protects the logs in it.
fn own_directory(data: &Path, logs: &Path) -> std::io::Result<()> {
    if !data.exists() {
        std::fs::create_dir_all(data.parent().unwrap_or(data))?;
        DirBuilder::new().mode(0o700).create(data)?;
    }
    if !logs.exists() {
        return DirBuilder::new().mode(0o700).create(logs);
    }
    if std::fs::metadata(logs)?.permissions().mode() & 0o077 == 0 {
        return Ok(());
    }
    match std::fs::set_permissions(logs, Permissions::from_mode(0o700)) {
        Ok(()) => info!(path = %logs.display(), "other users could read the stored logs; now only this user can"),
        Err(error) => tracing::warn!(path = %logs.display(), %error, "other users can read the stored logs"),
    }
    Ok(())
}

fn extent_of(segment: SegmentId, seqs: std::ops::Range<u32>) -> ExtentId {
    ExtentId { segment, from: seqs.start, to: seqs.end }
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

/// Why a node did not start.
#[derive(Debug, Error)]
pub enum RunError {
    /// The data directory cannot be created.
    #[error(
        "cannot create the data directory {path}: {source}; name another with --data, or give this user the right to write there"
    )]
    Data {
        /// The directory.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// The HTTP API would be open to a network without protection.
    #[error("other hosts can reach {address}, so the HTTP API needs TLS and tokens. {ADVICE}")]
    Exposed {
        /// The address.
        address: SocketAddr,
    },
    /// The admin token cannot be read or created.
    #[error("cannot use the file admin.token in the data directory: {0}")]
    AdminToken(std::io::Error),
    /// A socket for syslog, GELF or Forward cannot be opened.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The limit of open files is too low.
    #[error(
        "this process may open only {limit} files and connections, and a node needs {DESCRIPTORS_MIN}: raise the limit (ulimit -n, or LimitNOFILE= in its systemd unit)"
    )]
    Descriptors {
        /// The limit.
        limit: u64,
    },
    /// The store cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The store cannot be read.
    #[error("the store cannot be read: {0}")]
    Read(String),
    /// The identity cannot be read or created.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// Another process runs with the same identity.
    #[error(
        "the node at {address} has the same identity: one of the two data directories is a copy of the other. To make this one a \
         node of its own, which keeps its logs, delete {key} and start it again", key = key.display()
    )]
    Copied {
        /// Where it runs.
        address: SocketAddr,
        /// The file that holds the identity.
        key: PathBuf,
    },
    /// The node left the mesh before it was stopped.
    #[error(
        "this node has left the mesh. To let it join again, start it with --rejoin; to start an empty node, delete {data}",
        data = data.display()
    )]
    HasLeft {
        /// The data directory.
        data: PathBuf,
    },
    /// The node cannot listen on its HTTP address.
    #[error("cannot listen for HTTP on {address}: {source}; name another address with --http, or stop what uses it")]
    Http {
        /// The address.
        address: SocketAddr,
        /// The cause.
        source: std::io::Error,
    },
    /// A certificate or a key cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A setting for OpenID Connect cannot be used.
    #[error(transparent)]
    Oidc(#[from] OidcError),
    /// The node cannot listen on its mesh address (TCP).
    #[error(transparent)]
    Net(#[from] logmesh_net::StartError),
    /// The node cannot listen on its mesh address (UDP).
    #[error(transparent)]
    Gossip(#[from] logmesh_gossip::StartError),
    /// The task of the state machine ended while the node was running.
    #[error("the node stopped because of a bug; the log says more. Start it again: stored records are safe")]
    Died,
}

/// The name of the file in the data directory that holds the node's identity.
pub(super) const KEY_FILE: &str = "node.key";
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_users_cannot_read_the_logs() {
        let directory = tempfile::tempdir().expect("a directory for the test");
        let mode = |path: &Path| std::fs::metadata(path).expect("it exists").permissions().mode() & 0o777;
        let (fresh, open) = (directory.path().join("new/data"), directory.path().join("open"));
        own_directory(&fresh, &fresh.join("store")).expect("it can be created");
        assert_eq!((mode(&fresh), mode(&fresh.join("store"))), (0o700, 0o700));
        std::fs::create_dir(&open).expect("it can be created");
        std::fs::set_permissions(&open, Permissions::from_mode(0o755)).expect("it is ours");
        own_directory(&open, &open.join("store")).expect("it can be kept");
        assert_eq!((mode(&open), mode(&open.join("store"))), (0o755, 0o700), "others may use an existing directory");
        std::fs::set_permissions(open.join("store"), Permissions::from_mode(0o750)).expect("it is ours");
        own_directory(&open, &open.join("store")).expect("it can be kept");
        assert_eq!(mode(&open.join("store")), 0o700);
    }
}
