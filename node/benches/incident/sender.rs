//! Sends pushes at a fixed rate, and times each from when it was due. It shares the cores with the nodes, so it prepares
//! its lines, and speaks HTTP itself.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use logmesh_generate::{Generator, Kind};

use crate::system::System;
use logmesh_tests::now_nanos;

/// Lines of an application as JSON strings. There are more than an extent has, so that repeating them saves no space.
pub(crate) struct Lines(Vec<String>);

impl Lines {
    pub(crate) fn generate() -> Self {
        let (mut generator, now) = (Generator::new(Kind::Nested, 1, 0), now_nanos() as i64);
        let quoted = |at| {
            let mut line = String::new();
            generator.next_entry(now + at * 30_000, &mut line);
            serde_json::to_string(&line).expect("a string is JSON")
        };
        Self((0..LINES).map(quoted).collect())
    }
}

/// Pushes with one stream each.
#[derive(Clone, Copy)]
pub(crate) struct Load {
    pub(crate) records_in_push: u64,
    pub(crate) records_per_second: u64,
    pub(crate) seconds: u64,
    pub(crate) streams: u64,
    /// Whether each push goes to any node, as behind a load balancer. Otherwise, each stream has its node.
    pub(crate) is_balanced: bool,
    /// The time before now over which the records are spread. With zero, they are new.
    pub(crate) past: Duration,
}

/// The answer to a push.
pub(crate) struct Answer {
    pub(crate) is_stored: bool,
    pub(crate) since_due: Duration,
    pub(crate) since_sent: Duration,
}

impl Load {
    pub(crate) fn new((records_in_push, records_per_second): (u64, u64), seconds: u64) -> Self {
        Self { records_in_push, records_per_second, seconds, streams: 1_000, is_balanced: false, past: Duration::ZERO }
    }

    /// Sends the pushes. Gives up on those that it could not begin within `grace` after the end. Does not repeat a push
    /// that is refused.
    pub(crate) fn send(&self, system: &System, lines: &Lines, grace: Duration) -> Vec<Answer> {
        let (next, began, start, (targets, path)) = (AtomicU64::new(0), Instant::now(), now_nanos(), system.targets());
        let (pushes, time) = (self.pushes(), Duration::from_secs(self.seconds));
        let send = || {
            let mut connections = Vec::from_iter(targets.iter().map(|address| Connection::new(*address, path)));
            let (mut answers, mut body) = (Vec::new(), Vec::new());
            loop {
                let push = next.fetch_add(1, Ordering::Relaxed);
                if push >= pushes || began.elapsed() > time + grace {
                    return answers;
                }
                let due = began + time.mul_f64(push as f64 / pushes as f64);
                std::thread::sleep(due.saturating_duration_since(Instant::now()));
                self.write(push, start, lines, &mut body);
                let mixed = push.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40;
                let target = if self.is_balanced { mixed } else { push % self.streams } as usize % targets.len();
                let sent = Instant::now();
                let is_stored = connections[target].post(&body);
                answers.push(Answer { is_stored, since_due: due.elapsed(), since_sent: sent.elapsed() });
            }
        };
        std::thread::scope(|scope| {
            let count = if self.records_in_push < 1_000 { CLIENTS } else { CLIENTS_IN_BURST };
            let clients = Vec::from_iter((0..count).map(|_| scope.spawn(send)));
            clients.into_iter().flat_map(|client| client.join().expect("the client does not panic")).collect()
        })
    }

    /// Returns the number of acknowledged records.
    pub(crate) fn stored(&self, answers: &[Answer]) -> u64 {
        answers.iter().filter(|answer| answer.is_stored).count() as u64 * self.records_in_push
    }

    fn pushes(&self) -> u64 {
        self.seconds * self.records_per_second / self.records_in_push
    }

    /// Writes the body of a push. Its records are from the time since the previous push of its stream, but a shipper
    /// sends new records within a second.
    fn write(&self, push: u64, start: u64, Lines(lines): &Lines, body: &mut Vec<u8>) {
        let (past, second) = (self.past.as_nanos() as u64, 1_000_000_000);
        let step = if past > 0 { past } else { self.seconds * second } / self.pushes();
        let span = (step * self.streams).min(if past > 0 { u64::MAX } else { second });
        let (stream, first) = (push % self.streams, start - past + push * step - span);
        let labels = format!(r#""job":"bench","service_name":"service-{}","pod":"pod-{stream}""#, stream % SERVICES);
        body.clear();
        body.extend(format!(r#"{{"streams":[{{"stream":{{{labels}}},"values":["#).bytes());
        for record in 0..self.records_in_push {
            let line = &lines[(push * self.records_in_push + record) as usize % lines.len()];
            let time = first + (record + 1) * (span / self.records_in_push);
            write!(body, r#"["{time}",{line}],"#).expect("a vector takes all bytes");
        }
        body.pop();
        body.extend(b"]}]}");
    }
}

struct Connection {
    address: SocketAddr,
    path: &'static str,
    stream: Option<BufReader<TcpStream>>,
}

impl Connection {
    fn new(address: SocketAddr, path: &'static str) -> Self {
        Self { address, path, stream: None }
    }

    /// Returns whether the push is stored. Panics if it is refused with anything but a 429 with `Retry-After`.
    fn post(&mut self, body: &[u8]) -> bool {
        let Self { address, path, stream } = self;
        let stream = stream.get_or_insert_with(|| {
            let stream = TcpStream::connect(*address).expect("the node accepts connections");
            stream.set_nodelay(true).expect("the socket is open");
            BufReader::new(stream)
        });
        let fields = format!("host: {address}\r\ncontent-type: application/json\r\ncontent-length: {}", body.len());
        let request = [format!("POST {path} HTTP/1.1\r\n{fields}\r\n\r\n").as_bytes(), body].concat();
        stream.get_mut().write_all(&request).expect("the node reads the push");
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(stream.read_line(&mut head).expect("the node answers") > 0, "the node closed the connection");
        }
        head.make_ascii_lowercase();
        let field = |name: &str| head.lines().find_map(|line| line.strip_prefix(name));
        let mut text = vec![0; field("content-length: ").and_then(|length| length.parse().ok()).unwrap_or(0)];
        stream.read_exact(&mut text).expect("the answer is whole");
        let (is_stored, is_later) = (head.contains(" 204 "), head.contains(" 429 ") && field("retry-after").is_some());
        assert!(is_stored || is_later, "{head}{}", String::from_utf8_lossy(&text));
        self.stream.take_if(|_| field("connection: close").is_some());
        is_stored
    }
}

const LINES: i64 = 200_003;
const SERVICES: u64 = 20;
/// Number of pushes that can be on their way.
const CLIENTS: usize = 64;
/// The same for large pushes. Together, they exceed the memory that three nodes have for pushes.
const CLIENTS_IN_BURST: usize = 512;
