//! Lets new connections replace those that wait for a slow body, so that such requests cannot occupy all connections.

use std::pin::Pin;
use std::sync::Weak;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Bytes, HttpBody};
use hyper::body::{Frame, Incoming, SizeHint};
use tokio::time::{Sleep, sleep};

use super::activity::Busy;

/// The body of a request. After [`GRACE`], the request counts as idle whenever it waits for the client. It has had no
/// effect yet, so the client can send it again.
pub(super) struct Arriving {
    body: Incoming,
    busy: Weak<Busy>,
    /// Begins with the first wait for the client.
    grace: Option<Pin<Box<Sleep>>>,
    is_idle: bool,
}

impl Arriving {
    /// Watches the body of the request `busy`.
    pub(super) fn new(body: Incoming, busy: Weak<Busy>) -> Self {
        Self { body, busy, grace: None, is_idle: false }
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
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        let is_slow =
            frame.is_pending() && self.grace.get_or_insert_with(|| Box::pin(sleep(GRACE))).as_mut().poll(cx).is_ready();
        self.is_idle = is_slow && self.busy.upgrade().is_some_and(|busy| busy.end());
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Time within which most bodies arrive. Without it, clients of a full node would keep replacing each other. A guess.
const GRACE: Duration = Duration::from_secs(1);
