//! Tracks the requests in progress on each connection, to find the connections that are idle or stalled.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use axum::body::{Body, Bytes, HttpBody};
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::{IDLE_MAX, STALL_MAX};

/// The idle connections: those without a request in progress.
pub(super) struct Idle {
    queue: Mutex<Queue>,
    /// Counts idle connections that were closed for new ones.
    closed: Counter,
    /// Notified when a connection becomes idle.
    pub(super) rested: Notify,
}

/// Tokens that close the idle connections, in the order in which the connections became idle.
#[derive(Default)]
struct Queue {
    next: u64,
    connections: BTreeMap<u64, CancellationToken>,
}

impl Idle {
    /// Returns an empty set that counts in `closed`.
    pub(super) fn new(closed: Counter) -> Self {
        Self { queue: Mutex::default(), closed, rested: Notify::new() }
    }

    /// Closes the connection that has been idle the longest. Returns false if none is idle.
    pub(super) fn close_longest(&self) -> bool {
        let Some((_, close)) = self.queue.lock().connections.pop_first() else { return false };
        close.cancel();
        self.closed.inc();
        true
    }

    /// Adds a connection, and returns its key.
    fn add(&self, close: CancellationToken) -> u64 {
        let mut queue = self.queue.lock();
        queue.next += 1;
        let key = queue.next;
        queue.connections.insert(key, close);
        self.rested.notify_one();
        key
    }

    /// Removes a connection. Returns false if it is already being closed.
    fn remove(&self, key: u64) -> bool {
        self.queue.lock().connections.remove(&key).is_some()
    }
}

/// The activity of one connection.
pub(super) struct Activity {
    idle: Arc<Idle>,
    /// The number of the next request.
    next: AtomicU64,
    requests: Mutex<Requests>,
    /// Cancelled when a new connection replaces this one.
    pub(super) close: CancellationToken,
}

#[derive(Default)]
struct Requests {
    /// The requests in progress, each with the time since which its answer waits for the client.
    running: BTreeMap<u64, Option<Instant>>,
    /// The key among the idle connections, and the time at which it was added. `None` while requests are in progress.
    idle: Option<(u64, Instant)>,
}

impl Activity {
    /// Returns the activity of a new connection, which is idle.
    pub(super) fn new(idle: Arc<Idle>) -> Arc<Self> {
        let close = CancellationToken::new();
        let requests = Requests { idle: Some((idle.add(close.clone()), Instant::now())), ..Requests::default() };
        Arc::new(Self { idle, next: AtomicU64::new(0), requests: Mutex::new(requests), close })
    }

    /// Begins a request. Returns `None` if the connection is already being closed.
    pub(super) fn begin(self: &Arc<Self>) -> Option<Arc<Busy>> {
        let request = self.next.fetch_add(1, Ordering::Relaxed);
        Some(Arc::new(Busy { activity: self.clone(), request })).filter(|busy| busy.resume())
    }

    /// Waits until the connection has been idle for [`IDLE_MAX`], or a [`Watched`] answer has waited for [`STALL_MAX`].
    pub(super) async fn expired(&self) {
        loop {
            let deadline = self.deadline();
            if deadline <= Instant::now() {
                return;
            }
            sleep_until(deadline).await;
        }
    }

    /// Returns the earliest time at which the connection can expire.
    fn deadline(&self) -> Instant {
        let requests = self.requests.lock();
        let stalls = requests.running.values().flatten().map(|since| *since + STALL_MAX);
        stalls.chain(requests.idle.map(|(_, since)| since + IDLE_MAX)).fold(Instant::now() + STALL_MAX, Instant::min)
    }
}

impl Drop for Activity {
    fn drop(&mut self) {
        if let Some((key, _)) = self.requests.get_mut().idle {
            self.idle.remove(key);
        }
    }
}

/// A request in progress, until its answer is sent.
pub(super) struct Busy {
    activity: Arc<Activity>,
    request: u64,
}

impl Busy {
    /// Stops counting the request. Returns whether it was counted.
    pub(super) fn end(&self) -> bool {
        let Activity { idle, requests, close, .. } = &*self.activity;
        let mut requests = requests.lock();
        let was_counted = requests.running.remove(&self.request).is_some();
        if was_counted && requests.running.is_empty() {
            requests.idle = Some((idle.add(close.clone()), Instant::now()));
        }
        was_counted
    }

    /// Counts the request. Returns false if the connection is already being closed.
    pub(super) fn resume(&self) -> bool {
        let mut requests = self.activity.requests.lock();
        if requests.idle.is_some_and(|(key, _)| !self.activity.idle.remove(key)) {
            return false;
        }
        requests.idle = None;
        requests.running.insert(self.request, None);
        true
    }

    fn set_waiting(&self, is_waiting: bool) {
        if let Some(since) = self.activity.requests.lock().running.get_mut(&self.request) {
            *since = is_waiting.then(Instant::now);
        }
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.end();
    }
}

/// The body of an answer over HTTP/2, in pieces that show its progress. With flow control, a client can stall an answer
/// and keep its memory in use while the socket stays writable.
pub(super) struct Watched {
    body: Body,
    unsent: Bytes,
    busy: Arc<Busy>,
}

impl Watched {
    /// Watches the answer to the request `busy`.
    pub(super) fn new(body: Body, busy: Arc<Busy>) -> Self {
        busy.set_waiting(true);
        Self { body, unsent: Bytes::new(), busy }
    }

    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.unsent.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(cx)?) else { return Poll::Ready(None) };
            match frame.into_data() {
                Ok(bytes) => self.unsent = bytes,
                Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
            }
        }
        Poll::Ready(Some(Ok(Frame::data(self.unsent.split_to(self.unsent.len().min(PIECE_BYTES_MAX))))))
    }
}

impl HttpBody for Watched {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let piece = self.poll_piece(cx);
        self.busy.set_waiting(piece.is_ready());
        piece
    }

    fn is_end_stream(&self) -> bool {
        self.unsent.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let exact = self.body.size_hint().exact();
        exact.map(|bytes| SizeHint::with_exact(bytes + self.unsent.len() as u64)).unwrap_or_default()
    }
}

const PIECE_BYTES_MAX: usize = 128 << 10;
