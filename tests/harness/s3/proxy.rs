//! A proxy in front of an S3 server that records requests and injects faults. It passes the signed headers unchanged.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::rules::Rules;

/// How the bucket misbehaves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fault {
    /// It works.
    #[default]
    None,
    /// Each request waits for this time.
    Slow(Duration),
    /// Requests get no answer until the fault changes.
    Hang,
    /// Like [`Fault::Hang`], for the requests with this method whose target contains this text.
    HangAt(&'static str, &'static str),
    /// Requests whose target contains this text get a 403.
    DeniedAt(&'static str),
    /// Connections close without an answer.
    Down,
    /// Uploads get a 507. Everything else works.
    Full,
    /// All requests get a 503.
    Busy,
    /// Every nth request gets a 503.
    Flaky(usize),
    /// Requests take effect, but their answers are lost.
    LostAnswers,
}

/// A request that has reached the proxy.
#[derive(Clone, Debug)]
pub struct Request {
    pub method: String,
    /// The path with the bucket, and the query.
    pub target: String,
    /// The size of its body.
    pub bytes_sent: u64,
    /// The size of the answer's body.
    pub bytes_received: u64,
}

/// Requests in the order of their arrival.
#[derive(Clone, Debug, Default)]
pub struct Traffic {
    pub requests: Vec<Request>,
}

/// Stops when it is dropped.
pub(super) struct Proxy {
    address: SocketAddr,
    url: String,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Default)]
struct Shared {
    fault: Fault,
    rules: Rules,
    requests: Vec<Request>,
    /// The number of requests that earlier counts have taken.
    taken: usize,
    is_stopped: bool,
}

impl Traffic {
    /// Returns the number of uploads.
    pub fn puts(&self) -> usize {
        self.requests.iter().filter(|request| request.method == "PUT").count()
    }

    /// Returns the number of reads of objects or ranges.
    pub fn gets(&self) -> usize {
        self.requests.iter().filter(|request| request.method == "GET").count() - self.lists()
    }

    /// Returns the number of pages of listings.
    pub fn lists(&self) -> usize {
        self.requests.iter().filter(|request| request.target.contains("list-type=2")).count()
    }

    /// Returns the bytes of all uploads.
    pub fn bytes_written(&self) -> u64 {
        self.requests.iter().map(|request| request.bytes_sent).sum()
    }

    /// Returns the bytes of all answers, including listings.
    pub fn bytes_read(&self) -> u64 {
        self.requests.iter().map(|request| request.bytes_received).sum()
    }
}

impl Proxy {
    pub(super) fn start(server: SocketAddr, tls: Option<Arc<ServerConfig>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has a free port");
        let (address, shared) = (listener.local_addr().expect("it is bound"), Arc::<Mutex<Shared>>::default());
        let url = format!("{}://{address}", if tls.is_some() { "https" } else { "http" });
        let proxy = Self { address, url, shared: shared.clone() };
        thread::spawn(move || {
            for socket in listener.incoming().flatten().take_while(|_| !shared.lock().is_stopped) {
                let (shared, tls, _) = (shared.clone(), tls.clone(), socket.set_nodelay(true));
                thread::spawn(move || match tls.map(ServerConnection::new) {
                    Some(tls) => {
                        serve(StreamOwned::new(tls.expect("the configuration is valid"), socket), server, &shared)
                    }
                    None => serve(socket, server, &shared),
                });
            }
        });
        proxy
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    pub(super) fn set_fault(&self, fault: Fault) {
        self.shared.lock().fault = fault;
    }

    pub(super) fn change_rules(&self, change: impl FnOnce(&mut Rules)) {
        change(&mut self.shared.lock().rules);
    }

    pub(super) fn traffic(&self, takes: bool) -> Traffic {
        let mut shared = self.shared.lock();
        let requests = shared.requests[shared.taken..].to_vec();
        shared.taken += if takes { requests.len() } else { 0 };
        Traffic { requests }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.set_fault(Fault::Down);
        self.shared.lock().is_stopped = true;
        // Wakes the thread that accepts connections.
        _ = TcpStream::connect(self.address);
    }
}

/// Answers one request, and closes the connection.
fn serve(client: impl Read + Write, server: SocketAddr, shared: &Mutex<Shared>) -> io::Result<()> {
    let mut client = BufReader::new(client);
    let (head, length) = read_head(&mut client)?;
    let [method, target, ..] = head.splitn(3, ' ').collect::<Vec<_>>()[..] else { return Ok(()) };
    // An upload that breaks off must store nothing, which moto does not check.
    let mut body = vec![0; length.unwrap_or(0)];
    client.read_exact(&mut body)?;
    let number = {
        let mut shared = shared.lock();
        let bytes_sent = body.len() as u64;
        shared.requests.push(Request { method: method.into(), target: target.into(), bytes_sent, bytes_received: 0 });
        shared.requests.len()
    };
    let hangs = |fault: Fault| match fault {
        Fault::HangAt(hanging, part) => method == hanging && target.contains(part),
        other => other == Fault::Hang,
    };
    while hangs(shared.lock().fault) {
        thread::sleep(Duration::from_millis(20));
    }
    let (fault, client) = (shared.lock().fault, client.get_mut());
    match fault {
        Fault::Down => return Ok(()),
        Fault::Full if method == "PUT" => return refuse(client, 507, "InsufficientStorage"),
        Fault::Busy => return refuse(client, 503, "SlowDown"),
        Fault::Flaky(nth) if number % nth == 0 => return refuse(client, 503, "SlowDown"),
        Fault::Slow(delay) => thread::sleep(delay),
        Fault::DeniedAt(part) if target.contains(part) => return refuse(client, 403, "AccessDenied"),
        Fault::None
        | Fault::Hang
        | Fault::HangAt(..)
        | Fault::DeniedAt(_)
        | Fault::Full
        | Fault::Flaky(_)
        | Fault::LostAnswers => {}
    }
    let refusal = shared.lock().rules.refusal(method, target, &head);
    if let Some((status, code, message)) = refusal {
        return refuse_with(client, status, code, message);
    }
    let mut server = BufReader::new(TcpStream::connect(server)?);
    server.get_mut().set_nodelay(true)?;
    server.get_mut().write_all(head.as_bytes())?;
    server.get_mut().write_all(&body)?;
    body.clear();
    let (head, length) = read_head(&mut server)?;
    server.take(length.map_or(u64::MAX, |length| length as u64)).read_to_end(&mut body)?;
    if fault == Fault::LostAnswers {
        return Ok(());
    }
    let (head, body) = shared.lock().rules.amend(method, target, head, body);
    shared.lock().requests[number - 1].bytes_received = body.len() as u64;
    client.write_all(head.as_bytes())?;
    client.write_all(&body)?;
    client.flush()
}

/// Returns the head of a message, changed to close the connection, and its `Content-Length`.
fn read_head(stream: &mut impl BufRead) -> io::Result<(String, Option<usize>)> {
    let (mut head, mut length) = (String::new(), None);
    for line in stream.lines() {
        let line = line?;
        match line.to_lowercase().split_once(": ") {
            None if line.is_empty() => return Ok((head + "connection: close\r\n\r\n", length)),
            Some(("connection", _)) => continue,
            Some(("content-length", value)) => length = value.parse().ok(),
            _ => {}
        }
        head += &(line + "\r\n");
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}

fn refuse(client: &mut impl Write, status: u16, code: &str) -> io::Result<()> {
    refuse_with(client, status, code, "")
}

fn refuse_with(client: &mut impl Write, status: u16, code: &str, message: &str) -> io::Result<()> {
    let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    let answer =
        format!("HTTP/1.1 {status} Fault\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    client.write_all(answer.as_bytes())?;
    client.flush()
}
