//! Runs a node: connects the store, gossip, the network, the state machine and the HTTP server, and stops them in
//! order. No other module depends on all of them.

mod audit;
mod collect;
mod contacts;
mod descriptors;
mod error;
mod events;
mod exposure;
mod group_commit;
mod join;
mod mesh;
mod open;
mod perform;
mod probe;
mod recent;
mod remembered;
mod replication;
mod retention;
mod sender;
mod start;
mod tasks;
mod usage;

pub use error::RunError;
use start::End;

use std::time::Duration;

use logmesh_protocol::replica::Input;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{info, warn};

pub use self::exposure::TOKEN_FILE;
use crate::config::Config;
use crate::handles::NodeState;

/// How a node ended without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The node was told to stop.
    Stopped,
    /// The node's store must be reopened, which needs a new process.
    Reopen,
}

/// Runs a node until it is told to stop, or until a failure ends it. A node that has left the mesh starts only with
/// `rejoin`.
pub async fn run(config: Config, rejoin: bool) -> Result<Ended, RunError> {
    let stop_timeout = config.own.stop_timeout;
    let key = config.own.data.join(open::KEY_FILE);
    let mut node = start::start(config, rejoin).await?;
    let end = tokio::select! {
        () = wait_for_signal() => None,
        end = wait_for_end(node.end.clone()) => Some(end),
        // Another process has the same identity. Exit without announcing a clean stop. Otherwise, peers would believe
        // that the other process has stopped.
        address = tasks::older_duplicate(node.duplicate.clone()) => return Err(RunError::Copied { address, key }),
    };
    if let Some(end) = end {
        return ended_by_itself(end);
    }
    info!("stopping; sending the other nodes what they lack");
    node.listeners.drain().await;
    node.audit.finish().await;
    node.state.send_replace(NodeState::Stopping);
    node.mesh.tell(Input::Stop).await;
    // The state machine has its own timeout. This one applies if the state machine is blocked.
    let bound = stop_timeout + Duration::from_secs(5);
    match timeout(bound, &mut node.stopped).await {
        Ok(Ok(true)) => info!("stopped; answers stay complete without this node"),
        Ok(Ok(false)) => info!("stopped; answers of other nodes may lack some records until this node is back"),
        Ok(Err(_)) | Err(_) => warn!("stopped before the other nodes had received everything"),
    }
    node.end().await;
    Ok(Ended::Stopped)
}

/// Returns the result of a node that was not told to stop. Skips the handover and does not close the database, because
/// both could block. The store recovers at the next start, as after a kill.
fn ended_by_itself(end: End) -> Result<Ended, RunError> {
    match end {
        End::Died => Err(RunError::Died),
        End::Reopen => Ok(Ended::Reopen),
    }
}

/// Waits until the node must end.
async fn wait_for_end(mut end: watch::Receiver<Option<End>>) -> End {
    let end = end.wait_for(Option::is_some).await.map(|end| *end);
    // If the sender is gone, the tasks that monitor the node have ended unexpectedly.
    end.ok().flatten().unwrap_or(End::Died)
}

/// Waits for SIGTERM or SIGINT (Ctrl-C).
pub async fn wait_for_signal() {
    let (Ok(mut terminate), Ok(mut interrupt)) = (signal(SignalKind::terminate()), signal(SignalKind::interrupt()))
    else {
        warn!("signals cannot be received; end the process with kill -9");
        return std::future::pending().await;
    };
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn a_dead_state_machine_ends_the_node_with_an_error() {
        let (sender, end) = watch::channel(None);
        let task = tokio::spawn(async { panic!("a bug in the state machine") });
        start::watch_mesh(task, Arc::new(sender)).await;
        assert!(matches!(ended_by_itself(wait_for_end(end).await), Err(RunError::Died)));
    }
}
