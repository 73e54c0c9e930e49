//! Connects the parts of alerting to each other and to the node, and starts their jobs.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use logmesh_alerts::duties::Surroundings;
use logmesh_alerts::history::History;
use logmesh_alerts::kept::Keeper;
use logmesh_alerts::ruler::{Parts, without_erased};
use logmesh_alerts::{Alerts, Duties, Notifier, Ruler};
use logmesh_protocol::envelope::Envelope;
use logmesh_query::{Deleted, QueryService};
use logmesh_runtime::jobs::Jobs;
use logmesh_runtime::mesh::{Mesh, NodeState};
use logmesh_runtime::metrics::Metrics;
use logmesh_runtime::policies::Policies;
use logmesh_runtime::recorder::{ALERTS_TENANT, RecordWriter, Recorder};
use logmesh_settings::config::{AlertSettings, Config};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::sender::Sender;
use crate::app::SharedApp;

/// Returns the parts. They do nothing until [`start`].
pub(super) fn assemble(
    config: &Config,
    policies: &Policies,
    metrics: &Arc<Metrics>,
    queries: &Arc<QueryService>,
    history: History,
) -> Alerts {
    let duties = Arc::new(Duties::default());

    let deleted = history.deleted.clone();
    let keeper = Keeper::new(queries.clone(), policies.clone(), deleted.clone(), config.alerts.late_max);
    let notifier = Arc::new(Notifier::new(policies.watch(), deleted, metrics.clone(), external_url(config)));

    let ruler = Arc::new(Ruler::new(Parts {
        settings: AlertSettings { external_url: external_url(config), ..config.alerts.clone() },
        queries: queries.clone(),
        queries_max: (config.query.concurrency as usize).div_ceil(2),
        receivers: notifier.clone(),
        history,
        policies: policies.watch(),
        seen: queries.coordinator.seen.clone(),
    }));

    Alerts { duties, keeper: Arc::new(keeper), notifier, ruler }
}

/// Starts the jobs.
pub(super) fn start(app: &SharedApp) {
    start_duties(app);
    app.jobs.spawn("notifier", app.alerts.notifier.clone(), |notifier| notifier.run().boxed());
    app.jobs.spawn("ruler", app.clone(), |app| app.alerts.ruler.run(&app.alerts.duties).boxed());
    app.jobs.spawn("samples", app.clone(), |app| app.alerts.keeper.run(&app.alerts.ruler, &app.alerts.duties).boxed());
}

/// Starts the job that stores the history of alerts. The changes of a second share one batch.
pub(super) fn start_history(
    jobs: &Jobs,
    config: &Config,
    mesh: &Mesh,
    policies: &Policies,
    (state, deleted): (watch::Receiver<NodeState>, watch::Receiver<Deleted>),
) -> History {
    let ((recorder, queue), node) = (Recorder::new(QUEUED_CHANGES_MAX), config.own.name.clone());
    let writer = RecordWriter {
        tenant: ALERTS_TENANT,
        name: node.clone(),
        pause: |_| Duration::from_secs(1),
        end: CancellationToken::new(),
        mesh: mesh.clone(),
        policies: policies.clone(),
        state,
        blank: None,
    };
    jobs.spawn("alert-history", (writer, queue), |(writer, queue)| writer.run(queue).map(Ok).boxed());
    History { recorder, node, deleted }
}

fn start_duties(app: &SharedApp) {
    let sender = Sender::new(app.net.clone(), app.metrics.clone());
    let deleted = app.deleted.clone();
    let surroundings = Surroundings {
        node: app.node,
        mesh: app.mesh.clone(),
        store: app.store.clone(),
        join: app.join.clone(),
        clean: Arc::new(move |state| {
            let masks = deleted.borrow().masks.clone();
            without_erased(&masks, state)
        }),
        send: Box::new(move |to, message| _ = sender.send(to, Envelope::Duties(message))),
    };
    let kept = (app.alerts.duties.clone(), surroundings);
    app.jobs.spawn("duties", kept, |(duties, surroundings)| duties.run(surroundings).boxed());
}

/// Returns the address of the page in notifications, without a final slash.
fn external_url(config: &Config) -> String {
    let (own, scheme) = (&config.own, if config.has_tls() { "https" } else { "http" });
    match config.alerts.external_url.trim_end_matches('/') {
        "" if own.http.ip().is_unspecified() => format!("{scheme}://{}:{}", own.name, own.http.port()),
        "" => format!("{scheme}://{}", own.http),
        url => url.to_owned(),
    }
}

/// Maximum changes of alerts that wait to be stored. Further ones are counted in the history.
const QUEUED_CHANGES_MAX: usize = 4096;
