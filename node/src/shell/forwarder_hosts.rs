//! Forgets the forwarders whose hosts Kubernetes has deleted. One that has not stopped cleanly needs `kubernetes.forget_hosts`.

use futures::FutureExt;
use logmesh_intake::forwarders::key::CLUSTER_KEY;
use logmesh_kubernetes::ApiError;
use logmesh_protocol::forwarding::{Row, State};
use logmesh_runtime::clock::{Clock, rfc3339};
use logmesh_runtime::jobs::{Failure, Outcome};
use logmesh_runtime::recorder::{Level, OwnRecord};
use rand::seq::IteratorRandom;
use tokio::task::spawn_blocking;

use crate::app::{App, SharedApp};

/// Starts the job, if pods can enrol.
pub(super) fn start(app: &SharedApp) {
    if app.forwarders.cluster.is_some() {
        app.jobs.spawn("forwarder-hosts", app.clone(), |app| run(app).boxed());
    }
}

async fn run(app: &SharedApp) -> Outcome {
    loop {
        tokio::time::sleep(app.config.forward.report_interval / 3).await;
        let app = app.clone();
        // Other failures pass by themselves, and the status names the silent forwarders meanwhile.
        if let Err(error @ ApiError::Forbidden(_)) = spawn_blocking(move || forget_deleted(&app)).await? {
            return Err(Failure::new(error.to_string()));
        }
    }
}

fn forget_deleted(app: &App) -> Result<(), ApiError> {
    let Some(cluster) = app.forwarders.cluster.as_ref().filter(|_| app.auth.requires_tokens()) else { return Ok(()) };
    let watch = app.forwarders.keys(&app.policies).watch(&cluster.key, Clock::timestamp(), app.patience());
    let is_gone = |row: &&Row| {
        let has_ended = row.has_stopped || (app.config.kubernetes.forget_hosts && row.state(&watch) == State::Silent);
        row.key == CLUSTER_KEY && has_ended
    };
    let gone = app.forwarders.roster.lock().rows().filter(is_gone).cloned().sample(&mut rand::rng(), QUESTIONS_MAX);
    for row in gone {
        if cluster.lacks(row.wanted_name())? {
            let until = row.included_until().map_or("no time".to_owned(), rfc3339);
            let line =
                format!("forwarder {}: forgotten, as its host is deleted; it had sent all up to {until}", row.host);
            app.auth.audit.record(OwnRecord::new(Level::Warn, "forget", line).with("forwarder_id", &row.id));
            app.forwarders.roster.lock().table.retire(row);
        }
    }
    Ok(())
}

/// Maximum hosts about which a member asks in one round.
const QUESTIONS_MAX: usize = 16;
