//! Lets new connections replace those that wait for a slow body, so that such requests cannot occupy all connections.
//! Discards the part of a body that its handler leaves unread.

use std::pin::Pin;
use std::sync::Weak;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use hyper::body::{Frame, Incoming, SizeHint};
use tokio::runtime::Handle;
use tokio::time::{Sleep, sleep};

use super::activity::Busy;
use crate::http::body::discard_stream;

/// The body of a request. After [`GRACE`], the request counts as idle whenever it waits for the client. It has had no
/// effect yet, so the client can send it again.
pub(super) struct Arriving {
    /// `None` after its end.
    body: Option<Incoming>,
    busy: Weak<Busy>,
    /// Begins with the first wait for the client.
    grace: Option<Pin<Box<Sleep>>>,
    is_idle: bool,
}

impl Arriving {
    /// Watches the body of the request `busy`.
    pub(super) fn new(body: Incoming, busy: Weak<Busy>) -> Self {
        Self { body: Some(body), busy, grace: None, is_idle: false }
    }
}

impl HttpBody for Arriving {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        if self.is_idle && self.busy.upgrade().is_some_and(|busy| !busy.resume()) {
            // The connection is being closed. An error would become a 400, after which shippers drop their records.
            return Poll::Pending;
        }
        let frame = self.body.as_mut().map_or(Poll::Ready(None), |body| Pin::new(body).poll_frame(cx));
        self.body.take_if(|_| matches!(frame, Poll::Ready(None)));
        let is_slow =
            frame.is_pending() && self.grace.get_or_insert_with(|| Box::pin(sleep(GRACE))).as_mut().poll(cx).is_ready();
        self.is_idle = is_slow && self.busy.upgrade().is_some_and(|busy| busy.end());
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Incoming::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or(SizeHint::with_exact(0), Incoming::size_hint)
    }
}

impl Drop for Arriving {
    /// Closing a socket with unread bytes resets the connection, so a client that is still sending would lose its answer.
    /// Does not wait for a slow client.
    fn drop(&mut self) {
        if let Some(body) = self.body.take().filter(|body| !body.is_end_stream() && !self.is_idle)
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(discard_stream(Body::new(body).into_data_stream()));
        }
    }
}

/// Time within which most bodies arrive. Without it, clients of a full node would keep replacing each other. A guess.
const GRACE: Duration = Duration::from_secs(1);
