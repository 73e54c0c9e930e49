//! Finds out which node listens at an address.

use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt;
use libp2p::swarm::{DialError, SwarmEvent};
use logmesh_base::id::NodeId;
use tokio::time::timeout;

use crate::identity::Identity;
use crate::peer_id::node_of;
use crate::settings::Settings;
use crate::swarm::{build_swarm, multiaddr};

/// Returns the node whose key the process at `address` proves within `time_max`. Asks under a new identity, so that the
/// connections of this node are not disturbed.
pub async fn node_at(address: SocketAddr, time_max: Duration) -> Option<NodeId> {
    let mut swarm = build_swarm(&Identity::generate(), &Settings::new(address)).ok()?;
    swarm.dial(multiaddr(address)).ok()?;
    let handshake = async {
        loop {
            // The swarm has no members, so it denies each peer after the handshake.
            if let SwarmEvent::OutgoingConnectionError { peer_id, error, .. } = swarm.select_next_some().await {
                return node_of(&peer_id.filter(|_| matches!(error, DialError::Denied { .. }))?);
            }
        }
    };
    timeout(time_max, handshake).await.ok()?
}
