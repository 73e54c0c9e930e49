//! Limits the unfinished handshakes of each remote address, so that strangers cannot block members.
//!
//! Before the handshake, a node knows only the remote address of a connection, not the identity of the peer. Addresses
//! of members therefore have a limit of their own, which connections from other addresses do not use up.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::{IpAddr, Ipv6Addr};
use std::task::{Context, Poll};

use libp2p::PeerId;
use libp2p::core::multiaddr::Protocol;
use libp2p::core::transport::PortUse;
use libp2p::core::{Endpoint, Multiaddr};
use libp2p::swarm::behaviour::ListenFailure;
use libp2p::swarm::{
    ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, THandler, THandlerInEvent, THandlerOutEvent, ToSwarm,
    dummy,
};
use thiserror::Error;

/// The unfinished handshakes of incoming connections, and the limits for them.
pub(crate) struct Handshakes {
    strangers_max: usize,
    per_address_max: usize,
    /// The number of members at each address.
    members: BTreeMap<IpAddr, usize>,
    pending: BTreeMap<ConnectionId, IpAddr>,
}

impl Handshakes {
    /// Allows `per_address_max` handshakes for each address, and `strangers_max` in total for all addresses without a
    /// member.
    pub(crate) fn new(strangers_max: u32, per_address_max: u32) -> Self {
        Self {
            strangers_max: strangers_max as usize,
            per_address_max: per_address_max as usize,
            members: BTreeMap::new(),
            pending: BTreeMap::new(),
        }
    }

    /// Replaces the addresses of members. An address with several members gets a proportionally higher limit.
    pub(crate) fn set_members(&mut self, addresses: impl Iterator<Item = IpAddr>) {
        self.members.clear();
        for address in addresses {
            *self.members.entry(source(address)).or_default() += 1;
        }
    }

    fn is_allowed(&self, from: IpAddr) -> bool {
        let here = self.pending.values().filter(|source| **source == from).count();
        if let Some(members) = self.members.get(&from) {
            return here < members * self.per_address_max;
        }
        let strangers = self.pending.values().filter(|source| !self.members.contains_key(source)).count();
        here < self.per_address_max && strangers < self.strangers_max
    }
}

/// Returns the address that the limits apply to. For IPv6 it is the /64 network, which usually belongs to one site (RFC
/// 6177, section 2).
fn source(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => address.into(),
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

pub(crate) fn ip_of(address: &Multiaddr) -> Option<IpAddr> {
    address.iter().find_map(|part| match part {
        Protocol::Ip4(address) => Some(address.into()),
        Protocol::Ip6(address) => Some(address.into()),
        _ => None,
    })
}

/// The address has too many unfinished handshakes.
#[derive(Debug, Error)]
#[error("too many unfinished handshakes")]
pub(crate) struct TooMany;

impl NetworkBehaviour for Handshakes {
    type ConnectionHandler = dummy::ConnectionHandler;
    type ToSwarm = Infallible;

    fn handle_pending_inbound_connection(
        &mut self,
        connection: ConnectionId,
        _: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<(), ConnectionDenied> {
        let from = source(ip_of(remote).ok_or_else(|| ConnectionDenied::new(TooMany))?);
        if !self.is_allowed(from) {
            return Err(ConnectionDenied::new(TooMany));
        }
        self.pending.insert(connection, from);
        Ok(())
    }

    fn handle_established_inbound_connection(
        &mut self,
        connection: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.pending.remove(&connection);
        Ok(dummy::ConnectionHandler)
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(dummy::ConnectionHandler)
    }

    fn on_swarm_event(&mut self, event: FromSwarm) {
        if let FromSwarm::ListenFailure(ListenFailure { connection_id, .. }) = event {
            self.pending.remove(&connection_id);
        }
    }

    fn on_connection_handler_event(&mut self, _: PeerId, _: ConnectionId, event: THandlerOutEvent<Self>) {
        match event {}
    }

    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strangers_cannot_use_up_the_allowance_of_members() {
        let address = |text: &str| text.parse::<IpAddr>().unwrap();
        let mut handshakes = Handshakes::new(4, 2);
        handshakes.set_members([address("10.0.0.1"), address("10.0.0.1"), address("::ffff:10.0.0.2")].into_iter());
        let mut admitted = |from: &str| {
            let remote = Multiaddr::from(address(from)).with(Protocol::Tcp(1));
            let connection = ConnectionId::new_unchecked(handshakes.pending.len());
            handshakes.handle_pending_inbound_connection(connection, &Multiaddr::empty(), &remote).is_ok()
        };
        for (from, expected) in [
            ("1.1.1.1", true),
            ("1.1.1.1", true),
            ("1.1.1.1", false),
            ("2001:db8::1", true),
            ("2001:db8::2", true),
            ("2001:db8::3", false),
            // All strangers together may have four.
            ("1.1.1.2", false),
            ("10.0.0.2", true),
            ("10.0.0.2", true),
            ("10.0.0.2", false),
            ("10.0.0.1", true),
            ("10.0.0.1", true),
            ("10.0.0.1", true),
            ("10.0.0.1", true),
            ("10.0.0.1", false),
        ] {
            assert_eq!(admitted(from), expected, "{from}");
        }
    }
}
