//! A receiver that records its requests, and answers as a test tells it to.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Instant;

use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::Value;

use super::{Certificate, SHORT_TIMEOUT, eventually};

/// An HTTP server that takes every path. It stops when it is dropped.
pub struct Webhook {
    address: SocketAddr,
    scheme: &'static str,
    shared: Arc<Mutex<Shared>>,
}

struct Shared {
    requests: Vec<Request>,
    answer: Answer,
    is_stopped: bool,
}

/// A request that has arrived.
#[derive(Clone, Debug)]
pub struct Request {
    /// With the query.
    pub path: String,
    /// By their names in lower case.
    pub headers: BTreeMap<String, String>,
    pub body: Vec<u8>,
    pub at: Instant,
}

/// The reaction to requests.
#[derive(Clone, Debug)]
pub enum Answer {
    /// The body of the answer quotes the path and the headers of the request, as error pages do.
    Status(u16),
    /// Like `Status`, with this line among the headers.
    WithHeader(u16, String),
    /// Keeps the connection open without an answer.
    Hang,
}

impl Webhook {
    /// Starts a server that answers with status 200.
    pub fn start() -> Self {
        Self::start_on(Ipv4Addr::LOCALHOST.into())
    }

    /// Starts a server on another address of this machine, for nodes in network namespaces.
    pub fn start_on(ip: IpAddr) -> Self {
        Self::listen(ip, None)
    }

    /// Starts a server for HTTPS.
    pub fn start_secure(certificate: &Certificate) -> Self {
        Self::listen(Ipv4Addr::LOCALHOST.into(), Some(certificate.server()))
    }

    fn listen(ip: IpAddr, tls: Option<Arc<ServerConfig>>) -> Self {
        let listener = TcpListener::bind((ip, 0)).expect("the address has a free port");
        let shared = Shared { requests: Vec::new(), answer: Answer::Status(200), is_stopped: false };
        let (address, shared) = (listener.local_addr().expect("it is bound"), Arc::new(Mutex::new(shared)));
        let webhook = Self { address, scheme: if tls.is_some() { "https" } else { "http" }, shared: shared.clone() };
        thread::spawn(move || {
            for socket in listener.incoming().flatten().take_while(|_| !lock(&shared).is_stopped) {
                let (shared, tls) = (shared.clone(), tls.clone());
                thread::spawn(move || match tls.map(ServerConnection::new) {
                    Some(tls) => serve(StreamOwned::new(tls.expect("the configuration is valid"), socket), &shared),
                    None => serve(socket, &shared),
                });
            }
        });
        webhook
    }

    /// Returns the address, without a path.
    pub fn url(&self) -> String {
        format!("{}://{}", self.scheme, self.address)
    }

    /// Sets the reaction to further requests.
    pub fn answer(&self, answer: Answer) {
        lock(&self.shared).answer = answer;
    }

    /// Returns all requests so far, whatever their answer was.
    pub fn requests(&self) -> Vec<Request> {
        lock(&self.shared).requests.clone()
    }

    /// Returns the first request that `is_wanted` accepts. Waits for it if necessary.
    pub fn wait_for(&self, is_wanted: impl Fn(&Request) -> bool) -> Request {
        eventually(SHORT_TIMEOUT, "a request at the webhook", || self.requests().into_iter().find(&is_wanted))
    }

    /// Returns the alerts of all requests, in the format of a webhook or of Alertmanager's API.
    pub fn alerts(&self) -> Vec<Value> {
        let alerts = |body: Value| body.get("alerts").unwrap_or(&body).as_array().cloned().unwrap_or_default();
        self.requests().iter().map(Request::json).flat_map(alerts).collect()
    }
}

impl Drop for Webhook {
    fn drop(&mut self) {
        lock(&self.shared).is_stopped = true;
        // Wakes the thread that accepts connections.
        _ = TcpStream::connect(self.address);
    }
}

impl Request {
    /// Returns the body as JSON, or null.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    /// Returns the body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// Answers one request.
fn serve(stream: impl Read + Write, shared: &Mutex<Shared>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let head: Vec<_> = stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let path = head.first().and_then(|line| line.split(' ').nth(1)).ok_or(io::ErrorKind::InvalidData)?.to_owned();
    let pairs = head.iter().skip(1).filter_map(|line| line.split_once(':'));
    let headers: BTreeMap<_, _> = pairs.map(|(name, value)| (name.to_lowercase(), value.trim().to_owned())).collect();
    let mut body = vec![0; headers.get("content-length").and_then(|length| length.parse().ok()).unwrap_or(0)];
    stream.read_exact(&mut body)?;
    let answer = {
        let mut shared = lock(shared);
        shared.requests.push(Request { path, headers, body, at: Instant::now() });
        shared.answer.clone()
    };
    let (status, header) = match answer {
        Answer::Status(status) => (status, String::new()),
        Answer::WithHeader(status, header) => (status, header + "\r\n"),
        Answer::Hang => return io::copy(&mut stream, &mut io::sink()).map(drop),
    };
    let (body, stream) = (head.join(" "), stream.get_mut());
    let length = body.len();
    stream.write_all(
        format!("HTTP/1.1 {status} Mock\r\n{header}connection: close\r\ncontent-length: {length}\r\n\r\n{body}")
            .as_bytes(),
    )?;
    stream.flush()
}

fn lock(shared: &Mutex<Shared>) -> MutexGuard<'_, Shared> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
