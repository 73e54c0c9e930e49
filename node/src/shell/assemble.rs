//! Connects the opened parts of a node to its state machine, and builds the state that handlers and jobs share.

use std::sync::Arc;

use logmesh_access::Auth;
use logmesh_admin::Services;
use logmesh_admin::changes::discards;
use logmesh_admin::transfers::Transfers;
use logmesh_alerts::watchdog::Trends;
use logmesh_http::tls::Expiries;
use logmesh_intake::Intake;
use logmesh_intake::forwarders::Forwarders;
use logmesh_intake::forwarding::Forwarding;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::mesh_settings::MeshSettings;
use logmesh_protocol::replica::Replica;
use logmesh_query::archive::Archive;
use logmesh_query::{Admission, Cache, Coordinator, Deleted, Local, Pacer, QueryService};
use logmesh_runtime::announce::Seen;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::jobs::Jobs;
use logmesh_runtime::limits::Limiter;
use logmesh_runtime::mesh::Join;
use logmesh_runtime::metrics::Metrics;
use logmesh_runtime::recorder::Recorder;
use logmesh_runtime::shared_settings::SharedSettings;
use logmesh_settings::config::Config;
use logmesh_store::Store;
use tokio::sync::{Semaphore, oneshot, watch};

use super::audit::AuditTrail;
use super::background::Inputs;
use super::held;
use super::join::JoinWatcher;
use super::machine::{Machine, Outside};
use super::network::Network;
use crate::app::lifecycle::Lifecycle;
use crate::app::{App, SharedApp};

/// The opened parts of a node.
pub(super) struct Components {
    pub(super) node: NodeId,
    pub(super) clock: Clock,
    pub(super) config: Config,
    pub(super) jobs: Jobs,
    pub(super) store: Store,
    pub(super) network: Network,
    pub(super) replica: Replica,
    pub(super) settings: MeshSettings,
    /// What the last run has saved about other nodes.
    pub(super) seen: Seen,
    /// Needs the recorder of the audit trail, which needs the state machine.
    pub(super) auth: Box<dyn FnOnce(Recorder) -> Auth + Send>,
    pub(super) certificates: Expiries,
    /// See [`JoinWatcher::expects_others`].
    pub(super) expects_others: bool,
}

/// A node whose state machine runs, but which does not hear peers or clients yet.
pub(super) struct Assembled {
    pub(super) app: SharedApp,
    pub(super) stopped: oneshot::Receiver<bool>,
    pub(super) audit: AuditTrail,
    pub(super) inputs: Inputs,
}

pub(super) fn assemble(components: Components) -> Assembled {
    let (metrics, holds) = (metrics_of(&components.store, &components.jobs), held::open(&components));
    let Components { node, clock, config, jobs, store, network, replica, settings, seen, auth, .. } = components;
    let outside = Outside { store: &store, network: &network, metrics: &metrics, holds_records: holds.watch() };
    let Machine { mesh, stopped, state, deleted, feed, policies } =
        Machine::start(&jobs, replica, clock, outside, &config);
    let Network { net, incoming, gossip, .. } = network;
    let ((seen_sender, seen), (join, joined)) = (watch::channel(Arc::new(seen)), watch::channel(Join::Looking));
    mesh.set_relay(super::relay::sender(net.clone(), seen.clone()));
    let settings = Arc::new(SharedSettings::new(settings, (store.clone(), gossip.clone(), mesh.clone())));
    let limiter = Arc::new(Limiter::new(&config, policies.watch(), metrics.clone()));
    let archive = Archive::new(&config.archive, &policies).map(Arc::new);
    let local = Local::new(mesh.clone(), store.clone(), limiter.clone(), feed.clone(), deleted.clone());
    let (local, admission) = within_limits(local.with_archive(archive.clone()), &config, &deleted.borrow(), &metrics);
    let coordinator = Coordinator {
        node,
        mesh: mesh.clone(),
        net: net.clone(),
        gossip: gossip.clone(),
        local: local.clone(),
        admission,
        seen: seen.clone(),
        holds_records: holds.watch(),
        settings: settings.clone(),
        survey_timeout: SURVEY_TIMEOUT,
        silent_after: config.query.silent_after,
        pacer: Pacer::new(config.query.extra_scans_percent),
    };
    let (has_met, watched) = (!seen.borrow().names.is_empty(), || (state.subscribe(), deleted.clone()));
    let intake =
        Intake::new(&config, (&mesh, &store, &limiter), (&settings, &policies), (&state, &joined, has_met), &metrics);
    let forwarding = config.is_forwarder().then(|| Arc::new(Forwarding::new(config.forward.disk_max)));
    let audit = AuditTrail::start(&jobs, config.own.name.clone(), mesh.clone(), policies.clone(), watched());
    let queries = Arc::new(QueryService::new(coordinator, &policies, &joined, &metrics, &config).with_rules(discards));
    let history = super::alerts::start_history(&jobs, &config, &mesh, &policies, watched());
    let app = Arc::new(App {
        auth: auth(audit.recorder.clone()),
        trends: Trends::new(config.alerts.watch_after),
        certificates: components.certificates,
        intake: Arc::new(intake.with_forwarding(forwarding.clone()).with_holds(holds)),
        forwarding,
        limiter,
        tails: Arc::new(Semaphore::new(config.query.tails_max as usize)),
        alerts: super::alerts::assemble(&config, &policies, &metrics, &queries, history),
        state,
        lifecycle: Lifecycle::default(),
        secrets: watch::Sender::default(),
        feed,
        usage: watch::Sender::default(),
        services: Arc::new(Services {
            forwarders: Forwarders::new(&config),
            node,
            queries,
            archive,
            config,
            jobs,
            mesh,
            store,
            seen,
            metrics,
            join: joined,
            policies,
            settings,
            net,
            gossip,
            deleted,
            transfers: Transfers::default(),
        }),
    });
    let inputs = Inputs::new(incoming, local, seen_sender, JoinWatcher::of(&app, components.expects_others, join));
    Assembled { app, stopped, audit, inputs }
}

/// Gives the scans of this node their cache and their memory.
fn within_limits(local: Local, config: &Config, deleted: &Deleted, metrics: &Metrics) -> (Local, Admission) {
    let admission = Admission::new(config.query.concurrency as usize, config.query.memory_max);
    let cache = Cache::new(config.query.cache_max, &deleted.masks, metrics.cache.clone());
    (local.with_cache(cache).with_scan_bytes(config.memory().scans).within(admission.budget()), admission)
}

/// Returns new metrics, which also measure the fsyncs of the store.
fn metrics_of(store: &Store, jobs: &Jobs) -> Arc<Metrics> {
    let metrics = Arc::new(Metrics::new().with_jobs(jobs));
    let observer = metrics.clone();
    store.observe_fsyncs(Box::new(move |duration| observer.latencies.on_fsync(duration)));
    metrics
}

/// Maximum time for a node to list its batches at the start of a query. After that, it counts as silent. The limit is
/// generous, because the answer comes from memory.
const SURVEY_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);
