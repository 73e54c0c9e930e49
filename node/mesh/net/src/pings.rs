//! Pings on demand. Tests a connection when the swarm task asks for it, and answers the pings of peers.
//!
//! This is libp2p's ping protocol: 32 bytes that the peer sends back. libp2p's own behaviour pings every connection at a
//! fixed interval, so that its cost grows with the mesh even if nothing happens.

use std::collections::VecDeque;
use std::io;
use std::task::{Context, Poll, Waker};

use futures::future::BoxFuture;
use futures::{AsyncReadExt, AsyncWriteExt, FutureExt};
use libp2p::core::transport::PortUse;
use libp2p::core::upgrade::ReadyUpgrade;
use libp2p::core::{Endpoint, Multiaddr};
use libp2p::swarm::handler::{ConnectionEvent, FullyNegotiatedInbound, FullyNegotiatedOutbound};
use libp2p::swarm::{
    ConnectionDenied, ConnectionHandler, ConnectionHandlerEvent, ConnectionId, FromSwarm, NetworkBehaviour,
    NotifyHandler, SubstreamProtocol, ToSwarm,
};
use libp2p::{PeerId, Stream, StreamProtocol, ping};

/// The libp2p behaviour for pings.
#[derive(Default)]
pub(crate) struct Pings {
    /// The requests and signs that the swarm has not taken yet. It takes all of them whenever it is polled.
    pending: VecDeque<ToSwarm<(ConnectionId, Sign), ()>>,
    waker: Option<Waker>,
}

/// A sign of life on a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Sign {
    /// The peer has answered a ping of this node.
    Answered,
    /// The peer has sent a ping.
    Pinged,
}

impl Pings {
    /// Sends a ping, unless one is on its way. A failed ping is not reported.
    pub(crate) fn ping(&mut self, peer_id: PeerId, connection: ConnectionId) {
        self.pending.push_back(ToSwarm::NotifyHandler { peer_id, handler: NotifyHandler::One(connection), event: () });
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

impl NetworkBehaviour for Pings {
    type ConnectionHandler = Handler;
    type ToSwarm = (ConnectionId, Sign);

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<Handler, ConnectionDenied> {
        Ok(Handler::default())
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<Handler, ConnectionDenied> {
        Ok(Handler::default())
    }

    fn on_swarm_event(&mut self, _: FromSwarm) {}

    fn on_connection_handler_event(&mut self, _: PeerId, connection: ConnectionId, sign: Sign) {
        self.pending.push_back(ToSwarm::GenerateEvent((connection, sign)));
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Self::ToSwarm, ()>> {
        self.waker = Some(cx.waker().clone());
        self.pending.pop_front().map_or(Poll::Pending, Poll::Ready)
    }
}

/// The pings of one connection.
#[derive(Default)]
pub(crate) struct Handler {
    /// Whether a ping is due and has not been answered.
    is_wanted: bool,
    outbound: Outbound,
    inbound: Option<Echo>,
}

/// The stream for this node's pings.
#[derive(Default)]
enum Outbound {
    #[default]
    Closed,
    Opening,
    Idle(Stream),
    Waiting(Echo),
}

/// One ping and its answer. Returns the stream for the next.
type Echo = BoxFuture<'static, io::Result<Stream>>;
type Upgrade = ReadyUpgrade<StreamProtocol>;

impl ConnectionHandler for Handler {
    type FromBehaviour = ();
    type ToBehaviour = Sign;
    type InboundProtocol = Upgrade;
    type OutboundProtocol = Upgrade;
    type InboundOpenInfo = ();
    type OutboundOpenInfo = ();

    fn listen_protocol(&self) -> SubstreamProtocol<Upgrade> {
        SubstreamProtocol::new(ReadyUpgrade::new(ping::PROTOCOL_NAME), ())
    }

    fn on_behaviour_event(&mut self, (): ()) {
        self.is_wanted = true;
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ConnectionHandlerEvent<Upgrade, (), Sign>> {
        if let Some(Poll::Ready(answered)) = self.inbound.as_mut().map(|echo| echo.poll_unpin(cx)) {
            self.inbound = answered.ok().map(answer);
            if self.inbound.is_some() {
                return Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(Sign::Pinged));
            }
        }
        while self.is_wanted {
            match std::mem::replace(&mut self.outbound, Outbound::Opening) {
                Outbound::Closed => {
                    let protocol = self.listen_protocol();
                    return Poll::Ready(ConnectionHandlerEvent::OutboundSubstreamRequest { protocol });
                }
                Outbound::Opening => break,
                Outbound::Idle(stream) => self.outbound = Outbound::Waiting(send(stream)),
                Outbound::Waiting(mut echo) => match echo.poll_unpin(cx) {
                    Poll::Pending => {
                        self.outbound = Outbound::Waiting(echo);
                        break;
                    }
                    Poll::Ready(Ok(stream)) => {
                        (self.outbound, self.is_wanted) = (Outbound::Idle(stream), false);
                        return Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(Sign::Answered));
                    }
                    Poll::Ready(Err(_)) => (self.outbound, self.is_wanted) = (Outbound::Closed, false),
                },
            }
        }
        Poll::Pending
    }

    fn on_connection_event(&mut self, event: ConnectionEvent<Upgrade, Upgrade>) {
        match event {
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound { protocol: mut stream, .. }) => {
                stream.ignore_for_keep_alive();
                self.inbound = Some(answer(stream));
            }
            ConnectionEvent::FullyNegotiatedOutbound(FullyNegotiatedOutbound { protocol: mut stream, .. }) => {
                stream.ignore_for_keep_alive();
                self.outbound = Outbound::Idle(stream);
            }
            ConnectionEvent::DialUpgradeError(_) => (self.outbound, self.is_wanted) = (Outbound::Closed, false),
            _ => {}
        }
    }
}

fn send(mut stream: Stream) -> Echo {
    Box::pin(async move {
        let mut bytes = [0; PING_BYTES];
        stream.write_all(&bytes).await?;
        stream.flush().await?;
        stream.read_exact(&mut bytes).await?;
        Ok(stream)
    })
}

fn answer(mut stream: Stream) -> Echo {
    Box::pin(async move {
        let mut bytes = [0; PING_BYTES];
        stream.read_exact(&mut bytes).await?;
        stream.write_all(&bytes).await?;
        stream.flush().await?;
        Ok(stream)
    })
}

const PING_BYTES: usize = 32;
