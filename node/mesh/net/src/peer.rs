//! The state of one member: its send queue and its connection. Also opens streams to the member.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::AsyncWriteExt;
use libp2p::{PeerId, Stream, StreamProtocol};
use libp2p_stream::Control;
use logmesh_base::id::NodeId;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tracing::debug;

use crate::counters::PeerCounts;
use crate::peer_id::peer_of;
use crate::queue::Queue;
use crate::reader::Reader;
use crate::settings::Settings;
use crate::spare::SpareStreams;

/// A member, its send queue and the state of its connection.
pub(crate) struct Peer {
    pub(crate) node: NodeId,
    pub(crate) queue: Queue,
    pub(crate) link: watch::Sender<Link>,
    pub(crate) counts: PeerCounts,
    pub(crate) spares: SpareStreams<Stream>,
    /// Whether a frame was sent, or the member has returned, since the last [`Peer::take_use`].
    was_used: AtomicBool,
    /// Shared with each [`Waiting`].
    waiting: Arc<()>,
    peer: PeerId,
    /// Opens streams. Locked while a stream is being opened, because libp2p-stream can drop streams that are opened at
    /// the same time.
    opener: tokio::sync::Mutex<Control>,
    dials: mpsc::Sender<Dial>,
    settings: Arc<Settings>,
}

/// The state of the connections to one member.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Link {
    /// Whether there is a connection that seems to work.
    pub(crate) connected: bool,
    /// Number of failed attempts to connect and of lost connections. Tasks that wait for a connection watch this
    /// counter, because they may miss a connection that closes immediately.
    pub(crate) failures: u64,
    /// Number of connections that the member opened, plus calls of `Net::retry_now`. A change ends the pause before the
    /// next attempt to connect.
    pub(crate) wakeups: u64,
    /// Number of connections closed because pings went unanswered. Streams on such a connection may hang and must be
    /// reopened.
    pub(crate) timeouts: u64,
}

/// Marks an operation that would hang if the connection broke unnoticed. The member gets pings until this is dropped.
pub(crate) struct Waiting {
    _count: Arc<()>,
}

/// A request to the swarm task for a connection.
pub(crate) struct Dial {
    pub(crate) node: NodeId,
    /// Whether to open another connection, because the existing one does not seem to work.
    pub(crate) force: bool,
}

/// Why a stream could not be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpenError {
    /// The member is unreachable.
    Away,
    /// The member is reachable but accepted no stream after several attempts. It is overloaded or does not know this
    /// node.
    Refused,
}

impl Peer {
    pub(crate) fn new(node: NodeId, control: Control, dials: mpsc::Sender<Dial>, settings: Arc<Settings>) -> Self {
        Self {
            node,
            queue: Queue::new(settings.send_queue_bytes_max, settings.backoff_max),
            link: watch::channel(Link::default()).0,
            counts: PeerCounts::default(),
            spares: SpareStreams::new(),
            was_used: AtomicBool::new(false),
            waiting: Arc::default(),
            peer: peer_of(node),
            opener: tokio::sync::Mutex::new(control),
            dials,
            settings,
        }
    }

    /// Asks for one ping on the connections of this member.
    pub(crate) fn note_use(&self) {
        self.was_used.store(true, Ordering::Relaxed);
    }

    /// Asks for pings on the connections of this member, until the result is dropped.
    pub(crate) fn begin_waiting(&self) -> Waiting {
        Waiting { _count: self.waiting.clone() }
    }

    /// Tells whether the connections of this member need a ping now.
    pub(crate) fn take_use(&self) -> bool {
        self.was_used.swap(false, Ordering::Relaxed) || Arc::strong_count(&self.waiting) > 1
    }

    /// Waits until a connection with this member is closed because of unanswered pings.
    pub(crate) fn connection_timed_out(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut link = self.link.subscribe();
        let before = link.borrow_and_update().timeouts;
        async move {
            let _ = link.wait_for(|link| link.timeouts != before).await;
        }
    }

    /// Writes `request` to a spare stream or to a new one, and waits until the peer has accepted it.
    pub(crate) async fn begin_request(&self, request: &[Bytes]) -> Result<Reader<Stream>, OpenError> {
        let link = *self.link.borrow();
        if let Some(stream) = self.spares.take(link, Instant::now()) {
            match timeout(self.settings.stream_timeout, greet(stream, request)).await.map_err(|_| OpenError::Away)? {
                Ok(reader) => return Ok(reader),
                Err(error) => debug!(peer = ?self.node, %error, "spare stream closed"),
            }
        }
        self.open(REQUESTS, request).await
    }

    /// Opens a stream, writes `hello` to it and waits until the peer has accepted it.
    pub(crate) async fn open(&self, protocol: StreamProtocol, hello: &[Bytes]) -> Result<Reader<Stream>, OpenError> {
        let (mut failed, _waiting) = (OpenError::Refused, self.begin_waiting());
        for (attempt, pause) in RETRY_PAUSES.into_iter().enumerate() {
            // Even a sleep without a duration waits for the next tick of the timer.
            if attempt > 0 {
                sleep(pause).await;
            }
            self.connect(attempt >= ATTEMPTS_BEFORE_FORCED_DIAL).await?;
            let mut link = self.link.subscribe();
            let opened = tokio::select! {
                opened = timeout(self.settings.stream_timeout, self.try_open(&protocol, hello)) => opened,
                // Stops waiting for the stream if the connection closes, because libp2p may never report a result.
                _ = link.wait_for(|link| !link.connected) => {
                    failed = OpenError::Away;
                    continue;
                }
            };
            match opened.map_err(|_| OpenError::Away)? {
                Ok(stream) => {
                    self.queue.reset_backoff();
                    return Ok(stream);
                }
                Err(error) => debug!(peer = ?self.node, %error, attempt, "stream not opened"),
            }
            failed = OpenError::Refused;
        }
        Err(failed)
    }

    async fn try_open(&self, protocol: &StreamProtocol, hello: &[Bytes]) -> Result<Reader<Stream>, std::io::Error> {
        let opened = self.opener.lock().await.open_stream(self.peer, protocol.clone()).await;
        greet(opened.map_err(std::io::Error::other)?, hello).await
    }

    /// Waits for a connection. With `force`, requests a new connection even if there already is one.
    async fn connect(&self, force: bool) -> Result<(), OpenError> {
        let mut link = self.link.subscribe();
        let before = *link.borrow_and_update();
        if before.connected && !force {
            return Ok(());
        }
        self.dials.send(Dial { node: self.node, force }).await.map_err(|_| OpenError::Away)?;
        if before.connected {
            return Ok(());
        }
        let changed = link.wait_for(|link| link.connected || link.failures != before.failures);
        // The swarm limits the time of each dial. This timeout is for dials that the swarm never starts.
        match timeout(self.settings.connect_timeout * 2, changed).await {
            Ok(Ok(link)) if link.connected => Ok(()),
            _ => Err(OpenError::Away),
        }
    }
}

/// Writes `hello` to a stream, and waits until the peer has accepted it.
async fn greet(mut stream: Stream, hello: &[Bytes]) -> Result<Reader<Stream>, std::io::Error> {
    for part in hello {
        stream.write_all(part).await?;
    }
    stream.flush().await?;
    let mut reader = Reader::new(stream);
    match reader.read_byte().await? {
        ACCEPTED => Ok(reader),
        _ => Err(std::io::ErrorKind::InvalidData.into()),
    }
}

/// Protocol of streams that carry frames in one direction.
pub(crate) const FRAMES: StreamProtocol = StreamProtocol::new("/logmesh/frames/1");
/// Protocol of streams that carry requests and their responses, one at a time.
pub(crate) const REQUESTS: StreamProtocol = StreamProtocol::new("/logmesh/requests/1");
/// The first byte that the accepting node writes to a stream, and before each further response. The peer may drop a stream
/// after libp2p has opened it, so only this byte proves that the peer accepted it.
pub(crate) const ACCEPTED: u8 = 1;
/// Pause before each attempt to open a stream.
const RETRY_PAUSES: [Duration; 6] = [
    Duration::ZERO,
    Duration::from_millis(2),
    Duration::from_millis(8),
    Duration::from_millis(30),
    Duration::from_millis(100),
    Duration::from_millis(300),
];
const ATTEMPTS_BEFORE_FORCED_DIAL: usize = 3;
