//! Finds out whether another process with this node's identity listens at an address.

use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt;
use libp2p::swarm::{DialError, SwarmEvent};
use tokio::time::timeout;

use crate::identity::Identity;
use crate::settings::Settings;
use crate::swarm::{build_swarm, multiaddr};

/// Returns whether a process at `address` proves within `time_max` that it has the key of `identity`. Call this before the
/// node listens, or it may find itself.
pub async fn is_running_at(identity: &Identity, address: SocketAddr, time_max: Duration) -> bool {
    let Ok(mut swarm) = build_swarm(identity, &Settings::new(address)) else { return false };
    if swarm.dial(multiaddr(address)).is_err() {
        return false;
    }
    let handshake = async {
        loop {
            match swarm.select_next_some().await {
                SwarmEvent::OutgoingConnectionError { error, .. } => {
                    return matches!(error, DialError::LocalPeerId { .. });
                }
                SwarmEvent::ConnectionEstablished { .. } => return false,
                _ => {}
            }
        }
    };
    timeout(time_max, handshake).await.unwrap_or(false)
}
