//! The UDP port of gossip. Tests replace it to run many nodes in virtual time.

use std::io;
use std::net::SocketAddr;

use async_trait::async_trait;
use tokio::net::UdpSocket;

/// Sends and receives datagrams.
#[async_trait]
pub trait Port: Send + Sync {
    /// Sends a datagram. Waits while the buffer is full.
    async fn send_to(&self, datagram: &[u8], to: SocketAddr) -> io::Result<usize>;
    /// Sends a datagram. Fails if the buffer is full.
    fn try_send_to(&self, datagram: &[u8], to: SocketAddr) -> io::Result<usize>;
    /// Waits for a datagram, and returns its length and its sender. Cancel safe.
    async fn recv_from(&self, datagram: &mut [u8]) -> io::Result<(usize, SocketAddr)>;
}

#[async_trait]
impl Port for UdpSocket {
    async fn send_to(&self, datagram: &[u8], to: SocketAddr) -> io::Result<usize> {
        UdpSocket::send_to(self, datagram, to).await
    }

    fn try_send_to(&self, datagram: &[u8], to: SocketAddr) -> io::Result<usize> {
        UdpSocket::try_send_to(self, datagram, to)
    }

    async fn recv_from(&self, datagram: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        UdpSocket::recv_from(self, datagram).await
    }
}
