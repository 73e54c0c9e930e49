//! Gives a forwarder its role: adapts the node, and starts the job that sends its batches.

use std::sync::Arc;

use futures::FutureExt;
use logmesh_intake::forwarding::Session;
use logmesh_intake::forwarding::deposits::Depositor;
use logmesh_intake::forwarding::sender::{Holdings, Parts, Sender};
use logmesh_protocol::config::Config as MachineConfig;
use logmesh_query::Horizon;
use logmesh_runtime::jobs::Outcome;
use logmesh_settings::config::Config;

use crate::app::SharedApp;

/// Adapts the state machine of a forwarder.
pub(super) fn adapt(config: &Config, machine: &mut MachineConfig) {
    if config.is_forwarder() {
        // The budget deletes whole segments.
        machine.segment_bytes_max = (config.forward.disk_max / BUDGET_PARTS).min(SEGMENT_BYTES_MAX);
        machine.seal_batch_bytes_max = SEALED_BATCH_BYTES_MAX;
        machine.keeps_expired = true;
    }
}

/// Starts the job, if the node is a forwarder. `holdings` are those of the start.
pub(super) fn start(app: &SharedApp, session: Option<Session>, holdings: Holdings) {
    let Some((shared, session)) = app.forwarding.as_ref().map(Arc::clone).zip(session) else { return };
    app.queries.set_horizon(Horizon::OwnHost);
    app.jobs.spawn("deposit", (Depositor::default(), shared.clone()), |(job, shared)| job.run(shared).boxed());
    let held = app.intake.held().cloned();
    let parts = Parts {
        shared,
        mesh: app.mesh.clone(),
        store: app.store.clone(),
        metrics: app.metrics.clone(),
        settings: app.settings.clone(),
        held: Box::new(move || held.as_ref().map(|held| held.amount()).unwrap_or_default()),
        collects: app.config.collect.enabled,
    };
    app.jobs.spawn("forward", Sender::new(parts, session, holdings), |sender| sender.run().boxed());
    app.jobs.spawn("troubles", app.clone(), |app| share_troubles(app).boxed());
}

/// Keeps the problems of the node ready for its reports.
async fn share_troubles(app: &SharedApp) -> Outcome {
    loop {
        let troubles = super::watchdog::troubles(app).await?;
        app.forwarding.iter().for_each(|forwarding| forwarding.troubles.lock().clone_from(&troubles.0));
        tokio::time::sleep(app.config.forward.report_interval).await;
    }
}

/// Minimum number of segments that fit into the budget, even if their records do not compress.
const BUDGET_PARTS: u64 = 4;
const SEGMENT_BYTES_MAX: u64 = 64 << 20;
/// Larger batches stay as they are sent. Sealing them would cost more CPU time than sending, and would only make the copy on
/// the forwarder smaller. Small batches would take many times their size, and slow down the start.
const SEALED_BATCH_BYTES_MAX: u64 = 32 << 10;
