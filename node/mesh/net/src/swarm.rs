//! The task that owns libp2p's swarm. It dials, admits members and closes connections that no longer respond.

#![expect(unreachable_code, reason = "the derive of libp2p passes on events that cannot exist")]

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use libp2p::connection_limits::{self, ConnectionLimits};
use libp2p::core::multiaddr::{Multiaddr, Protocol};
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::swarm::{ConnectionId, DialError, ListenError, NetworkBehaviour, SwarmEvent};
use libp2p::{PeerId, Swarm, SwarmBuilder, noise, tcp, yamux};
use logmesh_base::id::NodeId;
use tokio::sync::{mpsc, watch};
use tracing::{debug, error};

use crate::counters::StrangerCounts;
use crate::handshakes::{Handshakes, ip_of};
use crate::identity::Identity;
use crate::members::Members;
use crate::net::Peers;
use crate::peer::Dial;
use crate::peer_id::{node_of, peer_of};
use crate::pings::{Pings, Sign};
use crate::settings::Settings;

/// The libp2p behaviours of a node. libp2p-stream keeps some memory for every connection that it sees, so the
/// behaviours that can refuse a connection come before it.
#[derive(NetworkBehaviour)]
pub(crate) struct Behaviour {
    handshakes: Handshakes,
    limits: connection_limits::Behaviour,
    members: Members,
    pings: Pings,
    pub(crate) streams: libp2p_stream::Behaviour,
}

pub(crate) struct SwarmTask {
    pub(crate) swarm: Swarm<Behaviour>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) strangers: Arc<StrangerCounts>,
    pub(crate) members: watch::Receiver<BTreeMap<NodeId, SocketAddr>>,
    pub(crate) dials: mpsc::Receiver<Dial>,
    pub(crate) connections: BTreeMap<ConnectionId, Connection>,
    pub(crate) settings: Arc<Settings>,
}

/// The health of a connection.
pub(crate) struct Connection {
    node: NodeId,
    /// When the connection was established or last carried a ping.
    heard_at: Instant,
    /// Number of ping intervals since the first unanswered ping. None if all were answered.
    unanswered: Option<u32>,
}

impl SwarmTask {
    /// Runs until [`crate::Net`] is dropped.
    pub(crate) async fn run(mut self) {
        let mut ticks = tokio::time::interval(self.settings.ping_interval);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                event = self.swarm.select_next_some() => self.on_event(event),
                changed = self.members.changed() => match changed {
                    Ok(()) => self.admit(),
                    Err(_) => return,
                },
                Some(dial) = self.dials.recv() => self.dial(&dial),
                _ = ticks.tick() => {
                    self.close_unresponsive();
                    self.send_pings();
                }
            }
        }
    }

    fn admit(&mut self) {
        let members = self.members.borrow_and_update();
        let behaviour = self.swarm.behaviour_mut();
        behaviour.members.set(members.keys().map(|node| peer_of(*node)).collect());
        behaviour.handshakes.set_members(members.values().map(SocketAddr::ip));
    }

    fn dial(&mut self, dial: &Dial) {
        let peer = peer_of(dial.node);
        let Some(address) = self.members.borrow().get(&dial.node).copied() else {
            return self.on_failure(dial.node);
        };
        if self.swarm.is_connected(&peer) && !dial.force {
            return self.on_connected(dial.node, false);
        }
        // Tell libp2p about the latest members first, because it closes connections with all other peers.
        self.admit();
        // Use a new local port. If two nodes dialled each other from their listening ports, TCP would merge the two
        // connections into one, in which both nodes act as the initiator.
        let options = DialOpts::peer_id(peer)
            .addresses(vec![multiaddr(address)])
            .condition(if dial.force { PeerCondition::NotDialing } else { PeerCondition::DisconnectedAndNotDialing })
            .allocate_new_port()
            .build();
        match self.swarm.dial(options) {
            Ok(()) | Err(DialError::DialPeerConditionFalse(_)) => {}
            Err(error) => {
                debug!(peer = ?dial.node, %error, "cannot dial peer");
                self.on_failure(dial.node);
            }
        }
    }

    fn on_event(&mut self, event: SwarmEvent<BehaviourEvent>) {
        match event {
            SwarmEvent::Behaviour(BehaviourEvent::Pings((id, sign))) => {
                let Some(connection) = self.connections.get_mut(&id) else { return };
                connection.heard_at = Instant::now();
                connection.unanswered.take_if(|_| matches!(sign, Sign::Answered));
            }
            SwarmEvent::ConnectionEstablished { peer_id, connection_id, endpoint, .. } => {
                let Some(node) = node_of(&peer_id) else { return };
                self.connections.insert(connection_id, Connection { node, heard_at: Instant::now(), unanswered: None });
                self.on_connected(node, endpoint.is_listener());
            }
            SwarmEvent::ConnectionClosed { peer_id, connection_id, num_established, cause, .. } => {
                self.connections.remove(&connection_id);
                debug!(peer = %peer_id, ?cause, "connection closed");
                if num_established == 0 {
                    self.on_disconnected(peer_id);
                }
            }
            SwarmEvent::OutgoingConnectionError { peer_id: Some(peer), error, .. } => {
                debug!(%peer, %error, "cannot connect to peer");
                if let Some(node) = node_of(&peer) {
                    self.on_failure(node);
                }
            }
            SwarmEvent::IncomingConnectionError { error: ListenError::Denied { .. }, send_back_addr, .. } => {
                self.strangers.connections_refused.add(1);
                self.dial_members_at(&send_back_addr);
            }
            SwarmEvent::IncomingConnectionError { .. } => self.strangers.handshakes_failed.add(1),
            SwarmEvent::ListenerClosed { reason, .. } => error!(?reason, "stopped listening for peers"),
            _ => {}
        }
    }

    /// Connects to the members at the address of a refused connection. A member may have tried to connect, and was
    /// refused because of too many handshakes from its address.
    fn dial_members_at(&mut self, refused: &Multiaddr) {
        let ip = ip_of(refused);
        let here = |(node, address): (&NodeId, &SocketAddr)| (Some(address.ip()) == ip).then_some(*node);
        let members: Vec<NodeId> = self.members.borrow().iter().filter_map(here).collect();
        for node in members {
            if !self.swarm.is_connected(&peer_of(node)) {
                self.dial(&Dial { node, force: false });
            }
        }
    }

    fn on_connected(&self, node: NodeId, by_them: bool) {
        if let Some(peer) = self.peers.get(node) {
            peer.link.send_modify(|link| {
                link.connected = true;
                link.wakeups += u64::from(by_them);
            });
        }
    }

    fn on_disconnected(&self, peer: PeerId) {
        if let Some(peer) = node_of(&peer).and_then(|node| self.peers.get(node)) {
            peer.link.send_modify(|link| {
                link.connected = false;
                link.failures += 1;
            });
        }
    }

    fn on_failure(&self, node: NodeId) {
        if let Some(peer) = self.peers.get(node) {
            peer.link.send_modify(|link| link.failures += 1);
        }
    }

    /// Pings the connections of peers that are in use, and those that have been silent for long.
    fn send_pings(&mut self) {
        let nodes = self.connections.values().map(|connection| connection.node);
        let used: BTreeSet<NodeId> =
            nodes.filter(|node| self.peers.get(*node).is_some_and(|peer| peer.take_use())).collect();
        let now = Instant::now();
        for (id, connection) in &mut self.connections {
            let is_silent = now - connection.heard_at >= self.settings.unused_ping_interval;
            if is_silent || connection.unanswered.is_some() || used.contains(&connection.node) {
                connection.unanswered.get_or_insert(0);
                self.swarm.behaviour_mut().pings.ping(peer_of(connection.node), *id);
            }
        }
    }

    /// Closes connections on which recent pings were not answered. Immediately notifies the tasks that use these
    /// connections, because libp2p may take long to close a broken connection.
    fn close_unresponsive(&mut self) {
        let mut unresponsive = Vec::new();
        for (id, connection) in &mut self.connections {
            let Some(intervals) = &mut connection.unanswered else { continue };
            *intervals += 1;
            if self.settings.ping_interval * *intervals >= self.settings.ping_timeout {
                unresponsive.push(*id);
            }
        }
        for id in unresponsive {
            self.swarm.close_connection(id);
            let Some(Connection { node, .. }) = self.connections.remove(&id) else { continue };
            debug!(peer = ?node, "peer does not respond, connection closed");
            let another = self.connections.values().any(|other| other.node == node);
            if let Some(peer) = self.peers.get(node) {
                peer.link.send_modify(|link| {
                    link.connected = another;
                    link.failures += 1;
                    link.timeouts += 1;
                });
            }
        }
    }
}

/// Returns a swarm for `identity` that does not listen yet.
pub(crate) fn build_swarm(identity: &Identity, settings: &Settings) -> Result<Swarm<Behaviour>, noise::Error> {
    let limits = ConnectionLimits::default()
        .with_max_established_incoming(Some(settings.connections_max))
        .with_max_established_per_peer(Some(CONNECTIONS_PER_PEER_MAX));
    let behaviour = Behaviour {
        handshakes: Handshakes::new(settings.handshakes_max, settings.handshakes_per_address_max),
        limits: connection_limits::Behaviour::new(limits),
        members: Members::default(),
        pings: Pings::default(),
        streams: libp2p_stream::Behaviour::new(),
    };
    let (idle, connect) = (settings.idle_timeout, settings.connect_timeout);
    let built = SwarmBuilder::with_existing_identity(identity.keypair())
        .with_tokio()
        .with_tcp(tcp::Config::default().nodelay(true), noise::Config::new, yamux::Config::default)?
        .with_behaviour(|_| behaviour)
        .expect("the closure is infallible")
        .with_swarm_config(|config| config.with_idle_connection_timeout(idle))
        .with_connection_timeout(connect)
        .build();
    Ok(built)
}

pub(crate) fn multiaddr(address: SocketAddr) -> Multiaddr {
    Multiaddr::from(address.ip()).with(Protocol::Tcp(address.port()))
}

/// Maximum connections with one peer: two if both nodes dial at once, and some that are still closing.
const CONNECTIONS_PER_PEER_MAX: u32 = 8;
/// Time limit for the operating system to report the listening port.
pub(crate) const LISTEN_TIMEOUT: Duration = Duration::from_secs(5);
