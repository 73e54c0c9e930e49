//! Receives messages over TCP and TLS. A connection is not read while its messages are being stored, so a sender that
//! is too fast waits.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use logmesh_http::tls::{Acceptor, Handshake};
use logmesh_ingest::forward::Parts;
use logmesh_ingest::framing::{FrameError, Framer, Framing};
use logmesh_settings::config::listen::Protocol;
use socket2::{SockRef, TcpKeepalive};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{Loss, Message, Session, Sink, Streamed};

/// Accepts connections until the node stops.
pub(super) async fn serve(listener: &Arc<Listener>, socket: &TcpListener) {
    let Listener { sink, places, connections_max, .. } = &**listener;
    while let Some(accepted) = sink.stop.accepting.run_until_cancelled(socket.accept()).await {
        let Ok((stream, sender)) = accepted.inspect_err(|error| sink.on_loss(Loss::Connections, 1, error)) else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let (listener, sender) = (listener.clone(), sender.ip().to_canonical());
        if !sink.admits(sender) {
            continue;
        }
        let Ok(place) = places.clone().try_acquire_owned() else {
            let advice = "raise listen.connections_max or the limit of open files";
            sink.on_loss(Loss::Connections, 1, format_args!("{connections_max} connections are open; {advice}"));
            continue;
        };
        sink.stop.spawn(async move {
            let open = &listener.sink.metrics.listeners.connections;
            open.inc();
            if let Err(error) = listener.receive(stream, sender).await {
                listener.sink.on_loss(error.loss(), 1, format_args!("{sender}: {error}"));
            }
            drop(place);
            open.dec();
        });
    }
}

/// The state that the connections of an endpoint share. They go on if the job that accepts them is restarted.
pub(super) struct Listener {
    sink: Sink,
    connections_max: usize,
    places: Arc<Semaphore>,
    tls: Option<Acceptor>,
    large_messages: Semaphore,
}

impl Listener {
    pub(super) fn new(sink: Sink, tls: Option<Acceptor>) -> Arc<Self> {
        let connections_max = sink.settings.connections_max.max(1);
        let places = Arc::new(Semaphore::new(connections_max));
        Arc::new(Self { sink, connections_max, places, tls, large_messages: Semaphore::new(LARGE_MESSAGES_MAX) })
    }

    async fn receive(&self, stream: TcpStream, sender: IpAddr) -> Result<(), ConnectionError> {
        // Senders may be silent for days, so only probes can tell that one has disappeared.
        _ = SockRef::from(&stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_AFTER));
        _ = stream.set_nodelay(true);
        let Some(tls) = &self.tls else { return Connection::new(self, stream, sender).run().await };
        match tls.accept(stream).await {
            Ok(Handshake::Trusted(stream)) => Connection::new(self, stream, sender).run().await,
            Ok(Handshake::NoCertificate(_)) => Err(ConnectionError::NoCertificate),
            // Health checks connect and close at once.
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => Ok(()),
            Err(error) => Err(ConnectionError::Handshake(error)),
        }
    }
}

struct Connection<'a, S> {
    listener: &'a Listener,
    stream: S,
    sender: IpAddr,
    framer: Framer,
    session: Session<'a>,
    buffer: BytesMut,
    /// The permit to receive a large message, and the deadline for its last byte.
    large: Option<(SemaphorePermit<'a>, Instant)>,
    /// Whether the node must still close its half of the connection when it stops.
    must_announce_stop: bool,
}

impl<'a, S: AsyncRead + AsyncWrite + Unpin> Connection<'a, S> {
    fn new(listener: &'a Listener, stream: S, sender: IpAddr) -> Self {
        // Forward needs the node's half of the connection for acknowledgements.
        let (framing, must_announce_stop) = match listener.sink.endpoint.protocol {
            Protocol::Syslog => (Framing::Syslog, true),
            Protocol::Gelf => (Framing::Delimited, true),
            Protocol::Forward => (Framing::MessagePack, false),
        };
        let framer = Framer::new(framing, listener.sink.settings.message_bytes_max);
        let session = Session::new(&listener.sink);
        Self { listener, stream, sender, framer, session, buffer: BytesMut::new(), large: None, must_announce_stop }
    }

    async fn run(mut self) -> Result<(), ConnectionError> {
        let outcome = self.receive().await;
        let response = self.session.finish().await;
        outcome?;
        self.respond(&response).await?;
        _ = timeout(TRANSFER_TIMEOUT, self.stream.shutdown()).await;
        Ok(())
    }

    async fn receive(&mut self) -> Result<(), ConnectionError> {
        let mut has_ended = self.read().await?;
        if is_other_protocol(&self.buffer) {
            return Err(ConnectionError::OtherProtocol);
        }
        loop {
            while self.store_batch(has_ended).await? {}
            if has_ended {
                return Ok(());
            }
            has_ended = self.read_until_due().await?;
        }
    }

    /// Like [`Connection::read`], but stores the unfinished lines that become due before anything has arrived.
    async fn read_until_due(&mut self) -> Result<bool, ConnectionError> {
        let Some(due) = self.session.due() else { return self.read().await };
        if let Ok(outcome) = timeout_at(due.into(), self.read()).await {
            return outcome;
        }
        let response = self.session.store_due().await;
        self.respond(&response).await.map(|()| false)
    }

    /// Appends to the buffer. Returns whether the connection has ended.
    async fn read(&mut self) -> Result<bool, ConnectionError> {
        let stop = &self.listener.sink.stop;
        if stop.accepting.is_cancelled() && std::mem::take(&mut self.must_announce_stop) {
            // Syslog daemons notice this, and keep further messages for the next connection.
            _ = timeout(TRANSFER_TIMEOUT, self.stream.shutdown()).await;
        }
        if self.buffer.len() >= BUFFER_BYTES && self.large.is_none() {
            let permit = self.listener.large_messages.acquire().await.expect("the semaphore is never closed");
            self.large = Some((permit, Instant::now() + TRANSFER_TIMEOUT));
        }
        let wanted = BUFFER_BYTES - self.buffer.len() % BUFFER_BYTES;
        self.buffer.reserve(wanted);
        let mut space = (&mut self.buffer).limit(wanted);
        let read = stop.read(self.stream.read_buf(&mut space));
        let read = match &self.large {
            Some((_, deadline)) => timeout_at(*deadline, read).await.map_err(|_| ConnectionError::Slow)?,
            None => read.await,
        };
        if read.is_none() && stop.reading.is_cancelled() {
            return Err(ConnectionError::Stopped);
        }
        Ok(!matches!(read, Some(Ok(1..))))
    }

    /// Stores complete messages from the buffer and acknowledges them. Returns whether there were any.
    async fn store_batch(&mut self, has_ended: bool) -> Result<bool, ConnectionError> {
        let (mut messages, mut failure, mut large) = (Vec::new(), None, None);
        while messages.len() < BATCH_MESSAGES_MAX && failure.is_none() {
            if self.listener.sink.endpoint.protocol == Protocol::Forward {
                large = self.session.begin_parts(&mut self.buffer);
            }
            if large.is_some() {
                break;
            }
            match self.framer.next(&mut self.buffer, has_ended) {
                Ok(Some(bytes)) => messages.push(Message { sender: self.sender, bytes }),
                Ok(None) => break,
                Err(error) => failure = Some(error.into()),
            }
        }
        if messages.is_empty() && large.is_none() {
            return failure.map_or(Ok(false), Err);
        }
        let mut response = self.listener.sink.store(messages, &mut self.session).await;
        if let Some(parts) = large {
            self.respond(&response).await?;
            self.store_parts(parts).await?;
            response = self.session.take_acknowledgements();
        }
        if self.large.take().is_some() {
            // The rest of the buffer would keep the memory of the large message.
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        self.respond(&response).await?;
        failure.map_or(Ok(true), Err)
    }

    /// Reads and stores the rest of a large Forward message.
    async fn store_parts(&mut self, mut parts: Box<Parts>) -> Result<(), ConnectionError> {
        self.framer.reset();
        loop {
            let (sink, before) = (&self.listener.sink, self.buffer.len());
            let streamed = self.session.store_parts(parts, &mut self.buffer).await;
            sink.metrics.on_body(sink.endpoint.scheme, before.saturating_sub(self.buffer.len()));
            let has_part;
            (parts, has_part) = match streamed {
                Streamed::Open { parts, has_part } => (parts, has_part),
                Streamed::Stored => return Ok(()),
                Streamed::Failed => return Err(ConnectionError::Abandoned),
            };
            if let Some((_, deadline)) = self.large.as_mut().filter(|_| has_part) {
                *deadline = Instant::now() + TRANSFER_TIMEOUT;
            }
            if self.read().await? {
                return Err(FrameError::Incomplete.into());
            }
        }
    }

    async fn respond(&mut self, response: &[u8]) -> Result<(), ConnectionError> {
        if !response.is_empty() {
            let write = async { self.stream.write_all(response).await.and(self.stream.flush().await) };
            // If the sender has gone, its remaining messages are still stored.
            _ = timeout(TRANSFER_TIMEOUT, write).await.map_err(|_| ConnectionError::Slow)?;
        }
        Ok(())
    }
}

/// Returns whether a connection begins with a TLS handshake or an HTTP request. A web page could otherwise make a
/// browser write logs to a listener on loopback.
fn is_other_protocol(start: &[u8]) -> bool {
    ["\x16\x03", "GET /", "HEAD /", "POST /", "OPTIONS /"].iter().any(|other| start.starts_with(other.as_bytes()))
}

/// Why the node closes a connection.
#[derive(Debug, Error)]
enum ConnectionError {
    #[error("the TLS handshake failed: {0}")]
    Handshake(std::io::Error),
    #[error("the sender has no client certificate")]
    NoCertificate,
    #[error("the sender uses TLS or HTTP, which this endpoint does not expect")]
    OtherProtocol,
    #[error("a message or its acknowledgement took more than {TRANSFER_TIMEOUT:?}")]
    Slow,
    #[error("the node stopped before it had read everything")]
    Stopped,
    #[error("the rest of a large message was not read")]
    Abandoned,
    #[error(transparent)]
    Frame(#[from] FrameError),
}

impl ConnectionError {
    fn loss(&self) -> Loss {
        match self {
            Self::Handshake(_) | Self::NoCertificate => Loss::Forbidden,
            Self::OtherProtocol | Self::Frame(FrameError::TooLarge(_) | FrameError::Unmarked) => Loss::Malformed,
            Self::Slow | Self::Abandoned | Self::Frame(FrameError::Incomplete) => Loss::Incomplete,
            Self::Stopped => Loss::Stopped,
        }
    }
}

/// The buffer of each connection. A message that does not fit into it is large.
const BUFFER_BYTES: usize = 64 << 10;
/// Maximum large messages that an endpoint receives at a time. Further ones wait.
const LARGE_MESSAGES_MAX: usize = 8;
/// Maximum messages of a connection that are stored together.
const BATCH_MESSAGES_MAX: usize = 1024;
/// Maximum time to receive a large message or one of its parts, or to send acknowledgements. The connection is closed after it.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);
const KEEPALIVE_AFTER: Duration = Duration::from_secs(60);
/// The pause after a failure to accept, which usually means that the process has no file descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
