//! Accepts the connections of clients and serves HTTP/1.1 and HTTP/2 on them, with or without TLS. Limits their number,
//! because each connection takes a file descriptor, and the store and the mesh need descriptors too.
//!
//! At the limit, a new connection replaces the one that has been idle the longest. Clients that open connections and
//! send nothing can therefore not lock out others. If all connections have a request in progress, new ones wait in the
//! kernel's queue.

mod activity;
mod arriving;
mod socket;

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::http::header::CONNECTION;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, Request, StatusCode, Version};
use axum::response::{IntoResponse, Response};
use futures::FutureExt;
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use logmesh_access::{SocketOwners, UserId};
use logmesh_http::tls::{Acceptor, Handshake};
use prometheus_client::metrics::counter::Counter;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, BufReader};
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use self::activity::{Activity, Busy, Idle, Watched};
use self::arriving::Arriving;
use self::socket::Client;
use super::body::discard_stream;
use super::held::hold;
use super::lenient::Lenient;
use super::refusal::Refused;

/// The port of the HTTP API.
pub(crate) struct Listener {
    pub(crate) socket: TcpListener,
    /// `None` if the port serves plain HTTP.
    pub(crate) tls: Option<Acceptor>,
    /// `None` if the Unix users of clients give no rights.
    pub(crate) owners: Option<SocketOwners>,
}

/// The HTTP server.
pub(crate) struct Server {
    /// `None` once the port is closed.
    pub(crate) listener: Option<Listener>,
    pub(crate) router: Router,
    pub(crate) connections_max: usize,
    /// Counts the idle connections that are closed to make room for new ones.
    pub(crate) closed: Counter,
    /// Tells clients to connect elsewhere for their next requests.
    pub(crate) draining: CancellationToken,
    pub(crate) end: CancellationToken,
}

impl Server {
    /// Serves until `end`, then completes the requests in progress. A panic closes all connections, but not the port.
    pub(crate) async fn run(&mut self) {
        let Some(listener) = &mut self.listener else { return };
        let places = Arc::new(Semaphore::new(self.connections_max));
        let idle = Arc::new(Idle::new(self.closed.clone()));
        let mut tasks = JoinSet::new();
        while let Some((client, peer, user)) = self.end.run_until_cancelled(accept(listener, &places, &idle)).await {
            let (router, ending, draining) = (self.router.clone(), self.end.clone(), self.draining.clone());
            let (idle, tls) = (idle.clone(), listener.tls.clone());
            // The connection counts as idle only once its task runs. Otherwise the next one could replace it unread.
            tasks.spawn(async move {
                let (activity, used) = (Activity::new(idle), CancellationToken::new());
                Connection { router, peer, user, activity, ending, draining, used, defect: None }
                    .run(client, tls)
                    .await;
            });
            while tasks.try_join_next().is_some() {}
        }
        self.listener = None;
        while tasks.join_next().await.is_some() {}
    }
}

/// Lets a new connection replace that of `request` although the request is in progress. Clients without a token can
/// therefore not occupy all connections by sending or reading slowly.
pub(super) fn count_as_idle(request: &Parts) {
    if let Some(busy) = request.extensions.get::<Weak<Busy>>().and_then(Weak::upgrade) {
        busy.end();
    }
}

/// Accepts the next connection. At the limit, closes an idle connection, or waits until one ends.
async fn accept(listener: &mut Listener, places: &Arc<Semaphore>, idle: &Idle) -> (Client, SocketAddr, Option<UserId>) {
    let (socket, peer) = loop {
        match listener.socket.accept().await {
            Ok(accepted) => break accepted,
            // The client has hung up already.
            Err(error) if matches!(error.kind(), ErrorKind::ConnectionAborted | ErrorKind::ConnectionReset) => {}
            Err(error) => {
                warn!(%error, "cannot accept a connection, closing an idle one");
                idle.close_longest();
                sleep(ACCEPT_PAUSE).await;
            }
        }
    };
    let user = listener.owners.as_mut().and_then(|owners| owners.client_of(&socket));
    (Client::new(socket, find_place(places, idle).await), peer, user)
}

async fn find_place(places: &Arc<Semaphore>, idle: &Idle) -> OwnedSemaphorePermit {
    let place = async || places.clone().acquire_owned().await.expect("the semaphore is never closed");
    while places.available_permits() == 0 && !idle.close_longest() {
        // No connection is idle, so wait until one ends or becomes idle.
        tokio::select! {
            place = place() => return place,
            () = idle.rested.notified() => {}
        }
    }
    place().await
}

/// The state that the requests of one connection share.
#[derive(Clone)]
struct Connection {
    router: Router,
    peer: SocketAddr,
    /// The Unix user of the client, when the connection was accepted.
    user: Option<UserId>,
    activity: Arc<Activity>,
    ending: CancellationToken,
    draining: CancellationToken,
    /// Cancelled at the first request. A client that gets a GOAWAY before it may give up.
    used: CancellationToken,
    /// The reason why this connection may only use [`PROBES`].
    defect: Option<&'static str>,
}

/// A socket with or without TLS.
trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

impl Connection {
    async fn run(mut self, client: Client, tls: Option<Acceptor>) {
        let (close, peer) = (self.activity.close.clone(), self.peer);
        tokio::select! {
            // An answer that has just become ready is written before the connection closes.
            biased;
            outcome = self.serve(client, tls) => outcome.unwrap_or_else(|error| debug!(%peer, %error, "connection ended")),
            () = close.cancelled() => {}
        }
    }

    async fn serve(&mut self, client: Client, tls: Option<Acceptor>) -> io::Result<()> {
        let ending = self.ending.clone();
        let opening = timeout(IDLE_MAX, self.open(client, tls));
        let Some(opened) = ending.run_until_cancelled(opening).await else { return Ok(()) };
        let (stream, is_http2) = opened??;
        let outcome = if is_http2 { self.serve_http2(stream).await } else { self.serve_http1(stream).await };
        outcome.map_err(io::Error::other)
    }

    /// Performs the handshake if there is one. Also returns whether the client uses HTTP/2.
    async fn open(&mut self, mut client: Client, tls: Option<Acceptor>) -> io::Result<(Box<dyn Stream>, bool)> {
        if let Some(tls) = tls {
            if client.begins_with(TLS_HANDSHAKE).await? {
                let (stream, defect) = match tls.accept(client).await? {
                    Handshake::Trusted(stream) => (stream, None),
                    Handshake::NoCertificate(stream) => (stream, Some(NO_CERTIFICATE)),
                };
                self.defect = defect;
                let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
                return Ok((Box::new(stream), is_http2));
            }
            self.defect = Some(NO_TLS);
        }
        let is_http2 = client.begins_with(HTTP2_PREFACE).await?;
        Ok((Box::new(client), is_http2))
    }

    async fn serve_http1(&self, stream: Box<dyn Stream>) -> hyper::Result<()> {
        let mut stream = BufReader::with_capacity(GELF_REQUEST.len(), stream);
        let start = self.ending.run_until_cancelled(timeout(IDLE_MAX, stream.fill_buf())).await;
        let Some(Ok(Ok(start))) = start else { return Ok(()) };
        let served = http1::Builder::new()
            .half_close(start == GELF_REQUEST)
            .timer(TokioTimer::new())
            .header_read_timeout(IDLE_MAX)
            .max_header_size(HEAD_BYTES_MAX)
            .serve_connection(TokioIo::new(Lenient::new(stream)), service_fn(|request| self.clone().answer(request)))
            .with_upgrades();
        let mut served = pin!(served);
        tokio::select! {
            outcome = served.as_mut() => return outcome,
            () = self.ending.cancelled() => served.as_mut().graceful_shutdown(),
        }
        served.await
    }

    /// Serves HTTP/2 without the extension for WebSockets (RFC 8441). Clients open those with HTTP/1.1.
    async fn serve_http2(&self, stream: Box<dyn Stream>) -> hyper::Result<()> {
        let served = http2::Builder::new(TokioExecutor::new())
            .max_concurrent_streams(STREAMS_MAX)
            .max_pending_accept_reset_streams(RESETS_MAX)
            .max_header_list_size(HEAD_BYTES_MAX as u32)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .serve_connection(TokioIo::new(stream), service_fn(|request| self.clone().answer(request)));
        let mut served = pin!(served);
        tokio::select! {
            outcome = served.as_mut() => return outcome,
            () = self.ending.cancelled() => {}
            _ = futures::future::join(self.draining.cancelled(), self.used.cancelled()) => {}
            () = self.activity.expired() => {}
        }
        served.as_mut().graceful_shutdown();
        let ignored = sleep(GOAWAY_TIME_MAX).then(|()| self.activity.expired());
        tokio::select! {
            outcome = served => outcome,
            () = ignored => Ok(()),
        }
    }

    async fn answer(self, mut request: Request<Incoming>) -> io::Result<Response> {
        if let Some(defect) = self.defect.filter(|_| !PROBES.contains(&request.uri().path())) {
            return Ok(refuse(request, defect).await);
        }
        // This fails if the connection is already being closed. The client then gets no answer and may send the request
        // again.
        let busy = self.activity.begin().ok_or(ErrorKind::ConnectionAborted)?;
        self.used.cancel();
        let is_http2 = request.version() == Version::HTTP_2;
        request.extensions_mut().insert(ConnectInfo(self.peer));
        if let Some(user) = self.user {
            request.extensions_mut().insert(user);
        }
        request.extensions_mut().insert(Arc::downgrade(&busy));
        let request = request.map(|body| Arriving::new(body, Arc::downgrade(&busy)));
        let Ok(mut response) = TowerToHyperService::new(self.router).call(request).await;
        if self.draining.is_cancelled() && !is_http2 && response.status() != StatusCode::SWITCHING_PROTOCOLS {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        let response = hold(response, busy.clone());
        Ok(if is_http2 { response.map(|body| Body::new(Watched::new(body, busy))) } else { response })
    }
}

/// Tells a client what its connection lacks. A POST gets a 503, so that log shippers keep their records until they are
/// configured correctly. After a 400, they would drop them.
async fn refuse(request: Request<Incoming>, defect: &str) -> Response {
    let status =
        if request.method() == Method::POST { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::BAD_REQUEST };
    discard_stream(Body::new(request.into_body()).into_data_stream()).await;
    Refused::new(status, defect).into_response()
}

/// The versions of HTTP as ALPN names them, the preferred one first.
pub(crate) const PROTOCOLS: &[&[u8]] = &[b"h2", b"http/1.1", b"http/1.0"];
/// The paths that need neither TLS nor a client certificate, because many health checks support neither.
const PROBES: [&str; 2] = ["/ready", "/live"];
const NO_TLS: &str = "this node requires TLS; begin its address with https:// instead of http://";
const NO_CERTIFICATE: &str = "this node requires a client certificate; give one with --client-cert and --client-key";
/// Some GELF libraries close their connection without reading the response. This must not cancel their request.
const GELF_REQUEST: &[u8] = b"POST /gelf";
/// The first byte of a TLS connection (RFC 8446, section 5.1).
const TLS_HANDSHAKE: &[u8] = &[22];
/// The first line of an HTTP/2 connection (RFC 9113, section 3.4).
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n";
/// Maximum concurrent requests on an HTTP/2 connection. Clients delay further ones, or open another connection.
const STREAMS_MAX: u32 = 32;
/// Maximum requests that a client has reset before the node has begun them. Beyond it, the connection is closed.
const RESETS_MAX: usize = 100;
/// Maximum bytes of one request's body that wait for its handler.
const STREAM_WINDOW_BYTES: u32 = 128 << 10;
/// Maximum bytes of all bodies of a connection that wait for their handlers. With a smaller window, pushes that wait for
/// memory would block the push that can release it.
const CONNECTION_WINDOW_BYTES: u32 = STREAMS_MAX * STREAM_WINDOW_BYTES;
/// Maximum time for a client to confirm the end of an idle or stalled HTTP/2 connection.
const GOAWAY_TIME_MAX: Duration = Duration::from_secs(2);
/// Maximum time until the next request on a connection has arrived with all headers. Longer than 60 s, after which load
/// balancers close idle connections by default. If the node closed a connection first, a load balancer could still send
/// a request on it.
const IDLE_MAX: Duration = Duration::from_secs(75);
/// Maximum size of a request's first line and headers. Large enough for long queries in URLs.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// Maximum time for which a client may accept no bytes of an answer.
const STALL_MAX: Duration = Duration::from_secs(60);
const ACCEPT_PAUSE: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
