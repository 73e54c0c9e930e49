//! Lets a node behind a load balancer come and go without failed requests: it is ready only while it can answer completely.

use std::time::Duration;

use futures::FutureExt;
use logmesh_protocol::replica::{MemberStatus, Replica};
use logmesh_runtime::jobs::Outcome;
use logmesh_runtime::mesh::Join;
use tokio::time::{sleep, timeout};
use tracing::info;

use super::{held, kubernetes, wait_for_signal};
use crate::app::{App, SharedApp};

/// Keeps a new member from being ready before it has released its held records. A member in a pod, or with `node.stop_delay`,
/// must also have met all others.
pub(super) fn after_start(app: &SharedApp) {
    held::start(app);
    if is_balanced(app) || (app.intake.held().is_some() && app.forwarding.is_none()) {
        app.jobs.spawn("warm-up", app.clone(), |app| warm_up(app).boxed());
    } else {
        app.lifecycle.warm.cancel();
    }
}

/// Keeps serving for `node.stop_delay`, leaves if the StatefulSet was scaled down, and finishes the release of held records.
/// A further signal ends all this.
pub(super) async fn before_stop(app: &App) {
    app.lifecycle.draining.cancel();
    let delay = app.config.own.stop_delay;
    let drain = async {
        if !delay.is_zero() {
            info!(?delay, "no longer ready; serving until the end of node.stop_delay");
        }
        if let (true, ()) = tokio::join!(kubernetes::is_scaled_away(app), sleep(delay)) {
            kubernetes::leave(app).await;
        }
        if let Some(held) = app.intake.held().filter(|held| held.informed.is_cancelled()) {
            _ = timeout(app.config.own.stop_timeout, held.released.cancelled()).await;
        }
    };
    tokio::select! {
        biased;
        () = wait_for_signal() => info!("received another signal"),
        () = drain => {}
    }
}

fn is_balanced(app: &App) -> bool {
    (app.config.kubernetes_api().is_some() || !app.config.own.stop_delay.is_zero()) && app.forwarding.is_none()
}

async fn warm_up(app: &App) -> Outcome {
    if let Some(held) = app.intake.held() {
        held.released.cancelled().await;
    }
    app.join.clone().wait_for(|join| *join != Join::Looking).await?;
    let met = async {
        while is_balanced(app) && !has_met_all(app).await {
            sleep(LOOK_EVERY).await;
        }
    };
    if timeout(WARM_UP_MAX, met).await.is_err() {
        info!("ready, although not all members have answered");
    }
    app.lifecycle.warm.cancel();
    Ok(())
}

/// Tells whether each member that answers need is up, and knows the same members and deletions.
async fn has_met_all(app: &App) -> bool {
    let (own, seen) = (app.node, app.seen.borrow().clone());
    let has_met_all = move |replica: &Replica, _| {
        let digest = replica.members_table().digest();
        let agrees = |node| seen.view.peers.get(&node).is_some_and(|peer| peer.said.members == digest);
        let has_met =
            |it: &MemberStatus| it.clean || (it.live && agrees(it.node) && replica.is_reconciled_with(it.node));
        replica.members().iter().filter(|member| member.node != own && member.state.is_member()).all(has_met)
    };
    app.mesh.ask(has_met_all).await == Some(true)
}

/// Maximum wait for members after the node has reached its mesh. A dead member must not keep all others from being ready.
const WARM_UP_MAX: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_millis(100);
