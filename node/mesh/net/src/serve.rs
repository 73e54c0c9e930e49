//! Receives requests from members and sends the responses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{AsyncReadExt, AsyncWriteExt, StreamExt};
use libp2p::Stream;
use libp2p_stream::IncomingStreams;
use logmesh_base::id::NodeId;
use thiserror::Error;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::debug;

use crate::net::Peers;
use crate::peer::{ACCEPTED, Peer};
use crate::peer_id::node_of;
use crate::reader::{END, ReadError, Reader};
use crate::settings::Settings;
use crate::spare::UNUSED_MAX;

/// A request from a member.
#[derive(Debug)]
pub struct IncomingRequest {
    /// The member that sent the request.
    pub from: NodeId,
    /// The encoded request.
    pub body: Bytes,
    /// Sends the response.
    pub reply: ReplySender,
}

/// Sends a response in pieces. If this value is dropped without [`ReplySender::finish`], the requester gets
/// `RequestError::Lost`.
#[derive(Debug)]
pub struct ReplySender {
    pieces: mpsc::Sender<Piece>,
    piece_bytes_max: usize,
}

#[derive(Debug)]
enum Piece {
    More(Bytes),
    Last,
}

impl ReplySender {
    /// Sends a piece of the response. Waits while the requester reads slowly.
    pub async fn send(&self, piece: Bytes) -> Result<(), ReplyError> {
        if piece.len() > self.piece_bytes_max {
            return Err(ReplyError::TooLong);
        }
        self.pieces.send(Piece::More(piece)).await.map_err(|_| ReplyError::Gone)
    }

    /// Marks the response as complete.
    pub async fn finish(self) -> Result<(), ReplyError> {
        self.pieces.send(Piece::Last).await.map_err(|_| ReplyError::Gone)
    }

    /// Waits until the requester no longer wants the response. The caller can then stop computing it.
    pub async fn closed(&self) {
        self.pieces.closed().await;
    }

    /// Returns whether the requester no longer wants the response.
    pub fn is_closed(&self) -> bool {
        self.pieces.is_closed()
    }
}

/// Why a piece of a response was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ReplyError {
    /// The requester dropped the response, or its connection closed.
    #[error("the requester has disconnected")]
    Gone,
    /// The piece is longer than `frame_bytes_max`.
    #[error("the piece is too long")]
    TooLong,
}

/// Reads requests from the streams of members and writes the responses.
#[derive(Clone)]
pub(crate) struct RequestServer {
    requests: mpsc::Sender<IncomingRequest>,
    all: Arc<Semaphore>,
    settings: Arc<Settings>,
}

impl RequestServer {
    pub(crate) fn new(settings: Arc<Settings>) -> (Self, mpsc::Receiver<IncomingRequest>) {
        let (requests, receiver) = mpsc::channel(WAITING_REQUESTS_MAX);
        let all = Arc::new(Semaphore::new(settings.requests_max));
        (Self { requests, all, settings }, receiver)
    }

    /// Accepts request streams, and drops streams beyond the limits. The requester retries a few times.
    pub(crate) async fn accept(self, mut streams: IncomingStreams, peers: Arc<Peers>) {
        let mut each: BTreeMap<NodeId, Arc<Semaphore>> = BTreeMap::new();
        let mut answers = JoinSet::new();
        while let Some((peer, stream)) = streams.next().await {
            while answers.try_join_next().is_some() {}
            let peer = node_of(&peer).and_then(|node| peers.get(node));
            let Some(peer) = peer else { continue };
            each.retain(|_, permits| permits.available_permits() < self.settings.requests_per_peer_max);
            let permits = each.entry(peer.node).or_insert_with(|| self.permits_of_one_peer());
            match permits.clone().try_acquire_owned() {
                Ok(permit) => {
                    answers.spawn(self.clone().serve(peer, stream, permit));
                }
                Err(_) => peer.counts.requests_refused.add(1),
            }
        }
    }

    fn permits_of_one_peer(&self) -> Arc<Semaphore> {
        Arc::new(Semaphore::new(self.settings.requests_per_peer_max))
    }

    /// Answers the requests of a stream. Between them, the stream counts only towards the limit of its peer.
    async fn serve(self, peer: Arc<Peer>, stream: Stream, _permit: OwnedSemaphorePermit) {
        let mut reader = Reader::new(stream);
        while self.answer(&peer, &mut reader).await {
            // Closing the stream at once could also lose the part of the response that is in flight.
            let Ok(Ok(())) = timeout(NEXT_REQUEST_TIMEOUT, reader.wait_for_message()).await else { return };
        }
    }

    /// Answers one request. Returns whether the response is complete.
    async fn answer(&self, peer: &Peer, reader: &mut Reader<Stream>) -> bool {
        let Ok(_permit) = self.all.try_acquire() else {
            peer.counts.requests_refused.add(1);
            return false;
        };
        let _waiting = peer.begin_waiting();
        let body = match timeout(self.settings.stream_timeout, self.read_request(reader)).await {
            Ok(Ok(Some(body))) => body,
            Ok(Ok(None) | Err(ReadError::TooLong)) => {
                peer.counts.malformed.add(1);
                debug!(peer = ?peer.node, "malformed request, stream closed");
                return false;
            }
            Ok(Err(ReadError::Io)) | Err(_) => return false,
        };
        peer.counts.requests_in.add(1);
        let (pieces, queued) = mpsc::channel(WAITING_PIECES_MAX);
        let reply = ReplySender { pieces, piece_bytes_max: self.settings.frame_bytes_max };
        let request = IncomingRequest { from: peer.node, body, reply };
        let respond =
            async { self.requests.send(request).await.is_ok() && write_answer(reader.stream_mut(), queued).await };
        tokio::select! {
            is_complete = respond => is_complete,
            () = peer.connection_timed_out() => false,
        }
    }

    async fn read_request(&self, reader: &mut Reader<Stream>) -> Result<Option<Bytes>, ReadError> {
        reader.stream_mut().write_all(&[ACCEPTED]).await?;
        reader.stream_mut().flush().await?;
        reader.read_message(self.settings.request_bytes_max).await
    }
}

/// Writes the pieces of a response. If the requester disconnects, this function returns early and drops `queued`, so
/// that the next [`ReplySender::send`] fails. Returns whether the response is complete.
async fn write_answer(stream: &mut Stream, mut queued: mpsc::Receiver<Piece>) -> bool {
    let mut nothing = [0; 1];
    loop {
        let piece = tokio::select! {
            piece = queued.recv() => piece,
            // The requester writes nothing during a response, so any result means that it has closed the stream.
            _ = stream.read(&mut nothing) => return false,
        };
        let (beginning, body) = match piece {
            Some(Piece::More(body)) => (u32::try_from(body.len()).unwrap_or(END), body),
            Some(Piece::Last) => (END, Bytes::new()),
            None => return false,
        };
        let written = async {
            stream.write_all(&beginning.to_le_bytes()).await?;
            stream.write_all(&body).await?;
            stream.flush().await
        };
        if written.await.is_err() {
            return false;
        }
        if beginning == END {
            return true;
        }
    }
}

/// Maximum requests that wait for the caller.
const WAITING_REQUESTS_MAX: usize = 64;
/// Maximum pieces of one response that wait to be written.
const WAITING_PIECES_MAX: usize = 2;
/// Time after which a stream without a further request is closed. The requester has stopped using it by then.
const NEXT_REQUEST_TIMEOUT: Duration = UNUSED_MAX.saturating_add(Duration::from_secs(10));
