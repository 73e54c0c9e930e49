//! Sends requests to members and receives the responses.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::future::BoxFuture;
use libp2p::Stream;
use thiserror::Error;

use crate::peer::{Link, OpenError, Peer, Waiting};
use crate::reader::{ReadError, Reader};

/// A response that arrives in pieces. Dropping it cancels the request at the other node.
pub struct Response {
    /// `None` after the last piece.
    reader: Option<Reader<Stream>>,
    peer: Arc<Peer>,
    timed_out: BoxFuture<'static, ()>,
    piece_bytes_max: usize,
    /// The state of the connections when the peer accepted the request.
    link: Link,
    _waiting: Waiting,
}

impl Response {
    /// Returns the next piece, or `None` after the last piece of a complete response. Cancel safe.
    ///
    /// There is no time limit while the connection works; callers set their own.
    pub async fn next(&mut self) -> Result<Option<Bytes>, RequestError> {
        let Some(reader) = &mut self.reader else { return Ok(None) };
        let read = tokio::select! {
            read = reader.read_message(self.piece_bytes_max) => read,
            () = &mut self.timed_out => Err(ReadError::Io),
        };
        match read {
            Ok(Some(piece)) => Ok(Some(piece)),
            Ok(None) => {
                if let Some(stream) = self.reader.take().and_then(Reader::into_stream) {
                    self.peer.spares.keep(stream, self.link, Instant::now());
                }
                Ok(None)
            }
            Err(ReadError::Io) => Err(RequestError::Lost),
            Err(ReadError::TooLong) => {
                self.peer.counts.malformed.add(1);
                Err(RequestError::Malformed)
            }
        }
    }
}

/// Sends `request` to the member of `peer`.
pub(crate) async fn send_request(
    peer: Arc<Peer>,
    request: Bytes,
    piece_bytes_max: usize,
) -> Result<Response, RequestError> {
    if peer.queue.away_until().is_some_and(|until| until > Instant::now()) {
        return Err(RequestError::Away);
    }
    let length = u32::try_from(request.len()).map_err(|_| RequestError::TooLong)?;
    let hello = [Bytes::copy_from_slice(&length.to_le_bytes()), request];
    let (_waiting, timed_out) = (peer.begin_waiting(), peer.connection_timed_out());
    let opened = tokio::select! {
        opened = peer.begin_request(&hello) => opened,
        () = peer.connection_timed_out() => Err(OpenError::Away),
    };
    let reader = opened.map_err(|error| match error {
        OpenError::Away => RequestError::Away,
        OpenError::Refused => RequestError::Busy,
    })?;
    peer.counts.requests_out.add(1);
    let link = *peer.link.borrow();
    Ok(Response { reader: Some(reader), peer, timed_out: Box::pin(timed_out), piece_bytes_max, link, _waiting })
}

/// Why there is no response, or only a part of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum RequestError {
    /// The node is not a member, or it is this node itself.
    #[error("not a member")]
    NotMember,
    /// The peer is unreachable.
    #[error("the peer is away")]
    Away,
    /// The peer is reachable but accepts no more requests now.
    #[error("the peer is busy")]
    Busy,
    /// The request is longer than `request_bytes_max`.
    #[error("the request is too long")]
    TooLong,
    /// The response ended before it was complete.
    #[error("the response is incomplete")]
    Lost,
    /// The response violates the protocol, or contains a piece that is too long.
    #[error("malformed response")]
    Malformed,
}
