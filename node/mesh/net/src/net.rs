//! The crate's public API: start, set members, send, request, stop.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use libp2p::Swarm;
use libp2p::core::multiaddr::Protocol;
use libp2p::swarm::SwarmEvent;
use libp2p_stream::Control;
use logmesh_base::id::NodeId;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::counters::{Counters, StrangerCounts};
use crate::frame::Frame;
use crate::identity::Identity;
use crate::peer::{Dial, FRAMES, Peer, REQUESTS};
use crate::queue::SendError;
use crate::receive::{Frames, Receiver};
use crate::request::{RequestError, Response, send_request};
use crate::send::send_frames;
use crate::serve::{IncomingRequest, RequestServer};
use crate::settings::Settings;
use crate::swarm::{Behaviour, LISTEN_TIMEOUT, SwarmTask, build_swarm, multiaddr};

/// The connections between this node and the other members. Dropping this value closes them all.
pub struct Net {
    own: NodeId,
    local: SocketAddr,
    peers: Arc<Peers>,
    strangers: Arc<StrangerCounts>,
    members: watch::Sender<BTreeMap<NodeId, SocketAddr>>,
    control: Control,
    dials: mpsc::Sender<Dial>,
    settings: Arc<Settings>,
    runtime: Handle,
    swarm: JoinHandle<()>,
    _accepting: [AbortOnDropHandle<()>; 2],
}

/// What the other members send to this node.
pub struct Incoming {
    /// Received frames. Those of one member arrive in order. If the caller takes them too slowly, this node stops
    /// reading from its peers when `receive_queue_bytes_max` is reached.
    pub frames: Frames,
    /// Received requests. They wait until the caller takes them. Requests beyond the limits of the settings are
    /// refused.
    pub requests: mpsc::Receiver<IncomingRequest>,
}

impl Net {
    /// Starts listening. No peer can connect before [`Net::set_members`].
    pub async fn start(identity: Identity, settings: Settings) -> Result<(Net, Incoming), StartError> {
        let listen = settings.listen;
        check_port_is_free(listen).map_err(|source| StartError::Listen { listen, source })?;
        let settings = Arc::new(settings);
        let mut swarm = build_swarm(&identity, &settings).map_err(|_| StartError::Key)?;
        let local = listen_on(&mut swarm, listen).await.map_err(|source| StartError::Listen { listen, source })?;
        let mut control = swarm.behaviour().streams.new_control();
        let peers = Arc::new(Peers::default());
        let (receiver, frames) = Receiver::new(&settings);
        let (server, requests) = RequestServer::new(settings.clone());
        let frame_streams = control.accept(FRAMES).expect("each protocol is accepted once");
        let request_streams = control.accept(REQUESTS).expect("each protocol is accepted once");
        let _accepting = [
            AbortOnDropHandle::new(tokio::spawn(receiver.accept(frame_streams, peers.clone()))),
            AbortOnDropHandle::new(tokio::spawn(server.accept(request_streams, peers.clone()))),
        ];
        let (members, members_changed) = watch::channel(BTreeMap::new());
        let (dials, dial_requests) = mpsc::channel(WAITING_DIALS_MAX);
        let strangers = Arc::new(StrangerCounts::default());
        let task = SwarmTask {
            swarm,
            peers: peers.clone(),
            strangers: strangers.clone(),
            members: members_changed,
            dials: dial_requests,
            connections: BTreeMap::new(),
            settings: settings.clone(),
        };
        let swarm = tokio::spawn(task.run());
        let (own, runtime) = (identity.node(), Handle::current());
        let net = Net { own, local, peers, strangers, members, control, dials, settings, runtime, swarm, _accepting };
        Ok((net, Incoming { frames, requests }))
    }

    /// Replaces the members and their addresses. Only members may connect or be connected to.
    ///
    /// Discards the queued frames of former members and closes their connections.
    pub fn set_members(&self, mut members: BTreeMap<NodeId, SocketAddr>) {
        members.remove(&self.own);
        if *self.members.borrow() == members {
            return;
        }
        let before = self.members.borrow().clone();
        let mut peers = self.peers.0.lock();
        peers.retain(|node, _| members.contains_key(node));
        for (node, address) in &members {
            if let Some(entry) = peers.get(node) {
                if before.get(node) != Some(address) {
                    entry.peer.queue.reset_backoff();
                }
                continue;
            }
            let peer = Peer::new(*node, self.control.clone(), self.dials.clone(), self.settings.clone());
            let peer = Arc::new(peer);
            let sender = AbortOnDropHandle::new(self.runtime.spawn(send_frames(peer.clone())));
            peers.insert(*node, Entry { peer, _sender: sender });
        }
        drop(peers);
        self.members.send_replace(members);
    }

    /// Ends the pause before the next attempt to connect to `node`. Call this when `node` is known to be up.
    pub fn retry_now(&self, node: NodeId) {
        if let Some(entry) = self.peers.0.lock().get(&node) {
            entry.peer.queue.reset_backoff();
            entry.peer.note_use();
            entry.peer.link.send_modify(|link| link.wakeups += 1);
        }
    }

    /// Appends `frame` to the send queue of the member `to`. Never waits.
    pub fn try_send(&self, to: NodeId, frame: Frame) -> Result<(), SendError> {
        if frame.wire_bytes() > self.settings.frame_bytes_max {
            return Err(SendError::TooLong);
        }
        self.peers.get(to).ok_or(SendError::NotMember)?.queue.push(frame)
    }

    /// Returns the size of the frames that wait for a member.
    pub fn queued_bytes(&self, to: NodeId) -> usize {
        self.peers.get(to).map_or(0, |peer| peer.queue.bytes())
    }

    /// Sends a request whose answer has one piece, and returns that. Returns `None` if it fails. Callers set a time limit.
    pub async fn ask(&self, to: NodeId, request: Bytes) -> Option<Bytes> {
        let mut response = self.request(to, request).await.ok()?;
        let piece = response.next().await.ok()??;
        // Reading the end keeps the stream for the next request.
        let _ = response.next().await;
        Some(piece)
    }

    /// Sends a request to another member. Returns as soon as the member has accepted the request. Dropping the future
    /// or the response cancels the request.
    pub async fn request(&self, to: NodeId, request: Bytes) -> Result<Response, RequestError> {
        if request.len() > self.settings.request_bytes_max {
            return Err(RequestError::TooLong);
        }
        let peer = self.peers.get(to).ok_or(RequestError::NotMember)?;
        send_request(peer, request, self.settings.frame_bytes_max).await
    }

    /// Returns the counters since the start.
    pub fn counters(&self) -> Counters {
        let read = |entry: &Entry| entry.peer.counts.read(entry.peer.link.borrow().connected, entry.peer.queue.bytes());
        Counters {
            connections_refused: self.strangers.connections_refused.read(),
            handshakes_failed: self.strangers.handshakes_failed.read(),
            peers: self.peers.0.lock().iter().map(|(node, entry)| (*node, read(entry))).collect(),
        }
    }

    /// Returns the address that this node listens on.
    pub fn local_addr(&self) -> SocketAddr {
        self.local
    }

    /// Closes all connections, discards queued frames and waits until the port is free.
    pub async fn stop(self) {
        self.peers.0.lock().clear();
        drop(self.members);
        let _ = self.swarm.await;
    }
}

/// The state of all members.
#[derive(Default)]
pub(crate) struct Peers(Mutex<BTreeMap<NodeId, Entry>>);

struct Entry {
    peer: Arc<Peer>,
    _sender: AbortOnDropHandle<()>,
}

impl Peers {
    pub(crate) fn get(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.0.lock().get(&node).map(|entry| entry.peer.clone())
    }
}

/// Fails if the port is in use. libp2p sets `SO_REUSEPORT`, which would let several processes share the port and its
/// connections.
fn check_port_is_free(listen: SocketAddr) -> io::Result<()> {
    TcpListener::bind(listen).map(drop)
}

async fn listen_on(swarm: &mut Swarm<Behaviour>, listen: SocketAddr) -> io::Result<SocketAddr> {
    swarm.listen_on(multiaddr(listen)).map_err(io::Error::other)?;
    let listening = async {
        loop {
            if let SwarmEvent::NewListenAddr { address, .. } = swarm.select_next_some().await
                && let Some(Protocol::Tcp(port)) = address.iter().last()
            {
                return SocketAddr::new(listen.ip(), port);
            }
        }
    };
    timeout(LISTEN_TIMEOUT, listening).await.map_err(io::Error::from)
}

/// Why the net could not start.
#[derive(Debug, Error)]
pub enum StartError {
    /// The port is in use, or the address does not belong to this host.
    #[error(
        "cannot listen on {listen}/TCP for peers ({source}); if another logmesh runs here, stop it or give this one \
         another port with --mesh"
    )]
    Listen {
        /// The address.
        listen: SocketAddr,
        /// The operating system's reason.
        source: io::Error,
    },
    /// Noise does not accept the node's key.
    #[error("the node key cannot be used for encryption; move it away to start as a new node")]
    Key,
}

/// Maximum [`Dial`] requests in the queue of the swarm task. When the queue is full, their senders wait.
const WAITING_DIALS_MAX: usize = 256;
