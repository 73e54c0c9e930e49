//! Runs a node: connects the store, gossip, the network, the state machine and the HTTP server, and stops them in
//! order. No other module depends on all of them.

mod alerts;
mod assemble;
mod audit;
mod background;
mod backlog;
mod cluster_events;
mod collect;
mod contacts;
mod costs;
mod descriptors;
mod drain;
mod error;
mod events;
mod exposure;
mod facts;
mod forwarder_hosts;
mod forwarders;
mod forwarding;
mod group_commit;
mod held;
mod join;
mod kubernetes;
mod machine;
mod mesh;
mod network;
mod open;
mod original;
mod perform;
mod probe;
mod recent;
mod relay;
mod remembered;
mod replace;
mod replication;
mod retention;
mod secrets;
mod sender;
mod server;
mod standby;
mod start;
mod tasks;
#[cfg(test)]
mod tests;
mod usage;
mod watchdog;

use std::pin::pin;
use std::time::Duration;

use futures::FutureExt;
use futures::future::maybe_done;
use logmesh_protocol::replica::Input;
use logmesh_runtime::mesh::NodeState;
use logmesh_runtime::signals::wait_for_signal;
use logmesh_settings::config::Config;
use tokio::time::timeout;
use tracing::{info, warn};

pub use self::error::RunError;
use self::start::Running;

/// How a node ended without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The node was told to stop.
    Stopped,
    /// The node's store must be reopened, which needs a new process.
    Reopen,
    /// The node has left and should join again, which needs a new process.
    Rejoin,
}

/// Runs a node until it is told to stop, or until a failure ends it. Outside pods, a node that has left the mesh
/// starts only with `rejoin`.
pub async fn run(config: Config, rejoin: bool) -> Result<Ended, RunError> {
    // One future serves both phases, so that no signal is lost between them.
    let mut stop = pin!(maybe_done(wait_for_signal()));
    match start::start(config, rejoin, &mut stop).await? {
        Some(node) => supervise(node, stop).await,
        None => Ok(Ended::Stopped),
    }
}

/// Waits for `stop` and then stops the node. A node that ends for another reason skips the handover and does not close
/// the database, because both could block. The store recovers at the next start, as after a kill.
async fn supervise(mut node: Running, stop: impl Future<Output = ()>) -> Result<Ended, RunError> {
    let app = node.app.clone();
    let mut drained = pin!(async {
        stop.await;
        drain::before_stop(&app).await;
    });
    tokio::select! {
        () = &mut drained => {}
        () = app.lifecycle.rejoin.cancelled() => {}
        () = app.jobs.essential_ended() => return Err(RunError::Died),
        () = node.reopen.cancelled() => if !app.lifecycle.draining.is_cancelled() { return Ok(Ended::Reopen) },
        // Another process has the same identity. Exit without announcing a clean stop. Otherwise, peers would believe
        // that the other process has stopped.
        address = tasks::older_duplicate(app.gossip.watch_duplicate()) => {
            return Err(original::note_copy(&app.config.own.data, app.node, address));
        }
    }
    info!("stopping; sending the other nodes what they lack");
    // The handover needs the jobs.
    app.jobs.restart_now();
    let (.., is_collected) =
        tokio::join!(node.listeners.drain(), app.alerts.duties.stop(), node.collection.finish(&app));
    tokio::join!(node.audit.finish(), app.metrics.listeners.save(&app.store));
    app.state.send_replace(NodeState::Stopping);
    app.mesh.tell(Input::Stop).await;
    // The state machine has its own timeout. This one applies if the state machine is blocked.
    let bound = app.config.own.stop_timeout + Duration::from_secs(5);
    let stopped = timeout(bound, &mut node.stopped).await;
    if let Some(forwarding) = &app.forwarding {
        forwarding.finish(is_collected).await;
    }
    match stopped {
        _ if app.forwarding.is_some() => info!("stopped"),
        Ok(Ok(true)) if app.mesh.ask(|replica, _| replica.row().has_handed_over()).await == Some(true) => {
            info!("stopped; this node has handed over its records and left the mesh");
        }
        Ok(Ok(true)) => info!("stopped; answers stay complete without this node"),
        Ok(Ok(false)) => info!("stopped; answers of other nodes may lack some records until this node is back"),
        Ok(Err(_)) | Err(_) => warn!("stopped before the other nodes had received everything"),
    }
    node.end().await;
    if matches!(stopped, Ok(Ok(true))) && app.intake.held().is_none_or(|held| !*held.has_records.borrow()) {
        original::note_clean_stop(&app.config.own.data);
    }
    if !app.lifecycle.draining.is_cancelled() {
        // Notices a signal that has arrived during the stop.
        drained.now_or_never();
    }
    Ok(if app.lifecycle.draining.is_cancelled() { Ended::Stopped } else { Ended::Rejoin })
}
