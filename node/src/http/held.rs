//! Keeps a resource, such as reserved memory, until a response has been sent.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use axum::response::Response;
use hyper::body::{Frame, SizeHint};

/// Drops `held` when the last byte of `response` has been written to the socket, or when the client disconnects.
pub(super) fn hold<T: Send + Sync + 'static>(response: Response, held: T) -> Response {
    response.map(|body| Body::new(Holding { body, held: Arc::new(held) }))
}

/// Returns `bytes` that keep `held` until the server has written them to the socket.
pub(super) fn held_bytes<T: Send + 'static>(bytes: Bytes, held: T) -> Bytes {
    Bytes::from_owner(Piece { bytes, _held: held })
}

struct Holding<T> {
    body: Body,
    held: Arc<T>,
}

/// Part of a body. Keeps the resource until the server has written this part, which can be long after the server has
/// dropped the body.
struct Piece<T> {
    bytes: Bytes,
    _held: T,
}

impl<T> AsRef<[u8]> for Piece<T> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl<T: Send + Sync + 'static> HttpBody for Holding<T> {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Self::Error>>> {
        let held = self.held.clone();
        let hold = |bytes| held_bytes(bytes, held);
        Pin::new(&mut self.body).poll_frame(cx).map_ok(|frame| frame.map_data(hold))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
