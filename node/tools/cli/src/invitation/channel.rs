//! An encrypted connection between two hosts that have the same join token. A message is a version byte, a length of 16
//! bits, and JSON.

use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::JoinToken;
use crate::output::warn;

/// A connection on which both sides are authenticated.
pub(crate) struct Channel(TlsStream<TcpStream>);

impl Channel {
    /// Waits for the first host that has the token, and closes the listener. Other connections do not use up the token.
    pub(crate) async fn accept(listener: TcpListener, token: &JoinToken) -> io::Result<Self> {
        let acceptor = TlsAcceptor::from(Arc::new(token.server().map_err(io::Error::other)?));
        let (mut handshakes, mut by_age) = (JoinSet::new(), VecDeque::<AbortHandle>::new());
        let mut warnings = 0;
        loop {
            tokio::select! {
                biased;
                Some(ended) = handshakes.join_next() => match ended {
                    Ok((_, Ok(stream))) => return Ok(Self(TlsStream::Server(stream))),
                    Ok((from, Err(_))) if warnings < WARNINGS_MAX => {
                        warnings += 1;
                        warn(&format!("refused a connection from {from} without the right token"));
                    }
                    _ => {}
                },
                accepted = listener.accept() => {
                    let (stream, from) = accepted?;
                    let handshake = acceptor.accept(stream);
                    by_age.retain(|task| !task.is_finished());
                    by_age.push_back(handshakes.spawn(async move { (from.ip(), handshake.await) }));
                    by_age.drain(..by_age.len().saturating_sub(HANDSHAKES_MAX)).for_each(|oldest| oldest.abort());
                }
            }
        }
    }

    /// Connects to `logmesh invite` at `host:port`. The error is of the kind `InvalidData` if the other side does not have
    /// the token.
    pub(crate) async fn connect(address: &str, token: &JoinToken) -> io::Result<Self> {
        let (config, name) = token.client().map_err(io::Error::other)?;
        let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
        let stream = timeout(MESSAGE_TIMEOUT, TlsConnector::from(Arc::new(config)).connect(name, stream)).await??;
        Ok(Self(TlsStream::Client(stream)))
    }

    /// Returns the address of this host on the network that connects the two hosts.
    pub(crate) fn local_ip(&self) -> io::Result<IpAddr> {
        Ok(self.0.get_ref().0.local_addr()?.ip().to_canonical())
    }

    /// Sends a message.
    pub(crate) async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        let json = serde_json::to_vec(message)?;
        let length = u16::try_from(json.len()).map_err(io::Error::other)?;
        let write = async {
            self.0.write_all(&[&[VERSION][..], &length.to_be_bytes(), &json].concat()).await?;
            self.0.flush().await
        };
        timeout(MESSAGE_TIMEOUT, write).await?
    }

    /// Waits until the other side has closed the connection, or for at most [`MESSAGE_TIMEOUT`].
    pub(crate) async fn closed(&mut self) {
        let _ = timeout(MESSAGE_TIMEOUT, self.0.read_u8()).await;
    }

    /// Receives a message, and waits for it for at most `patience`.
    pub(crate) async fn receive<T: DeserializeOwned>(&mut self, patience: Duration) -> io::Result<T> {
        let read = async {
            if self.0.read_u8().await? != VERSION {
                return Err(io::Error::other("the other host has an incompatible release; install the same on both"));
            }
            let mut json = vec![0; self.0.read_u16().await?.into()];
            self.0.read_exact(&mut json).await?;
            Ok(serde_json::from_slice(&json)?)
        };
        timeout(patience, read).await?
    }
}

const VERSION: u8 = 1;
/// Maximum unfinished handshakes. A new connection beyond it closes the oldest, so idle connections block no host.
const HANDSHAKES_MAX: usize = 64;
/// Maximum warnings about refused connections. More would scroll the token off the screen.
const WARNINGS_MAX: usize = 10;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum wait for the other side, which writes two files before it sends its offer.
pub(crate) const MESSAGE_TIMEOUT: Duration = Duration::from_secs(60);
