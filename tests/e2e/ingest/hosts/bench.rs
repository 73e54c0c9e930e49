//! Measures three members with 10,000 imitated forwarders. Each has its own credential and its own connection with TLS.

use std::io::{BufRead, BufReader, Read, Write};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use super::*;
use crate::harness::{LONG_TIMEOUT, Node, Stream, Weight, count, raise_file_limit, size_from_env};

#[test]
#[ignore = "a benchmark of five minutes, for a quiet machine; run it with make bench-forwarders"]
fn three_members_serve_ten_thousand_forwarders() {
    let _turn = Weight::Alone.turn();
    raise_file_limit();
    let size = size_from_env("LOGMESH_BENCH_FORWARDERS", 10_000) as usize;
    let (mut mesh, control) = (filled_mesh(), filled_mesh());
    let clients = [0, 1, 2].map(|at| mesh.client(at));
    let (key, began) = (create_key(&clients[0], &json!({})), Instant::now());
    let mut hosts = Vec::from_iter((0..size).map(|at| Host::new(at, &clients[at % 3], &key)));
    in_parallel(&mut hosts, |hosts| hosts.iter_mut().for_each(Host::enrol));
    println!("{size} forwarders have enrolled in {:.1} s", began.elapsed().as_secs_f64());
    let [alone, idle] = while_reporting(&mut hosts, |is_paused| {
        sleep(2 * PERIOD);
        let figures = Figures::measure([&control, &mesh], is_paused);
        assert_eq!(clients[1].json("/logmesh/v1/status")["forwarders"]["states"], json!({ "live": size }));
        figures
    });
    drop(control);
    println!("| | without forwarders | with idle ones |\n|---|--:|--:|");
    println!("| CPU of the busiest member, cores | {:.3} | {:.3} |", alone.cpu, idle.cpu);
    println!("| memory of the largest member, MB | {:.0} | {:.0} |", alone.memory / 1e6, idle.memory / 1e6);
    for (at, query) in QUERIES.iter().enumerate() {
        println!("| `{query}`, ms | {:.2} | {:.2} |", alone.queries[at] * 1e3, idle.queries[at] * 1e3);
    }

    restart(&mut mesh, || {
        let end = Instant::now() + 4 * PERIOD;
        in_parallel(&mut hosts, |hosts| hosts.iter_mut().for_each(Host::collect));
        sleep(end.saturating_duration_since(Instant::now()));
    });
    deliver_backlog(&mesh, &mut hosts);
    assert!(idle.cpu - alone.cpu <= 0.25 && idle.memory - alone.memory <= 300e6, "idle forwarders cost too much");
    assert!(idle.queries.iter().zip(alone.queries).all(|(with, without)| *with <= 1.2 * without), "queries are slower");
}

fn filled_mesh() -> Mesh {
    let mut mesh =
        Mesh::start_changed(3, &[("LOGMESH_HTTP_AUTH", "tokens")], |_, plan| *plan = plan.clone().with_tls());
    mesh.nodes.iter_mut().for_each(|node| node.plan.settings.retain(|(name, _)| name == "LOGMESH_HTTP_AUTH"));
    let body = lines(0, 10_000).join("\n");
    for at in 0..200 {
        assert_eq!(mesh.client(at % 3).post("/logmesh/v1/lines?app=old", &[], body.as_bytes()).unwrap().status, 204);
    }
    restart(&mut mesh, || ());
    mesh
}

fn restart(mesh: &mut Mesh, outage: impl FnOnce()) {
    mesh.nodes.iter_mut().for_each(Node::kill9);
    outage();
    mesh.nodes.iter_mut().for_each(Node::start);
    mesh.wait_met();
}

/// Lets all hosts send at once, and asks queries meanwhile.
fn deliver_backlog(mesh: &Mesh, hosts: &mut [Host]) {
    let (began, is_done, refusals, size) = (Instant::now(), AtomicBool::new(false), AtomicU64::new(0), hosts.len());
    let mut times = scope(|scope| {
        let asking = scope.spawn(|| {
            let mut times = Vec::new();
            while !is_done.load(Ordering::Relaxed) {
                times.push(time(&mesh.client(times.len() % 3), QUERIES[0]));
                sleep(Duration::from_millis(200));
            }
            times
        });
        in_parallel(hosts, |hosts| {
            hosts.iter_mut().for_each(|host| _ = refusals.fetch_add(host.deliver(), Ordering::Relaxed))
        });
        is_done.store(true, Ordering::Relaxed);
        asking.join().unwrap()
    });
    times.sort_by(f64::total_cmp);
    let (took, peak) =
        (began.elapsed().as_secs_f64(), mesh.nodes.iter().map(|node| node.memory("VmHWM")).max().unwrap());
    println!(
        "after an outage, {} lines have arrived in {took:.1} s, with {refusals:?} refusals and {} MB at most",
        size * BACKLOG,
        peak / 1_000_000
    );
    println!(
        "{} queries meanwhile: median {:.0} ms, slowest {:.0} ms",
        times.len(),
        times[times.len() / 2] * 1e3,
        times[times.len() - 1] * 1e3
    );
    mesh.wait_converged(LONG_TIMEOUT);
    assert_eq!(count(&mesh.client(2), r#"{app="new"}"#), (size * BACKLOG) as u64);
}

/// Runs `work` while each host reports once in each period. It gets a flag that pauses the reports.
fn while_reporting<T>(hosts: &mut [Host], work: impl FnOnce(&AtomicBool) -> T) -> T {
    let (is_done, is_paused) = (AtomicBool::new(false), AtomicBool::new(false));
    let report = |hosts: &mut [Host]| {
        let (pause, began) = (PERIOD / hosts.len() as u32, Instant::now());
        let began = began + pause.mul_f64(rand::random());
        for turn in (0..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
            sleep((began + pause * turn).saturating_duration_since(Instant::now()));
            if !is_paused.load(Ordering::Relaxed) {
                hosts[0].retrying(|host| host.exchange(REPORT_PATH, &[]));
                hosts.rotate_left(1);
            }
        }
    };
    scope(|scope| {
        scope.spawn(|| in_parallel(hosts, report));
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| work(&is_paused)));
        is_done.store(true, Ordering::Relaxed);
        outcome.unwrap()
    })
}

/// Uses the lowest priority, because real forwarders would not take the processors of the members.
fn in_parallel(hosts: &mut [Host], work: impl Fn(&mut [Host]) + Sync) {
    let share = hosts.len().div_ceil(THREADS);
    let work = |hosts| rustix::process::nice(19).map(|_| work(hosts)).unwrap();
    scope(|scope| hosts.chunks_mut(share).for_each(|hosts| _ = scope.spawn(move || work(hosts))));
}

struct Host {
    number: usize,
    member: Client,
    /// The key, and later the credential.
    token: String,
    terms: String,
    backlog: Vec<Bytes>,
    connection: Option<BufReader<Box<dyn Stream>>>,
}

impl Host {
    fn new(number: usize, member: &Client, key: &str) -> Self {
        Self {
            number,
            member: member.clone(),
            token: key.to_owned(),
            terms: String::new(),
            backlog: Vec::new(),
            connection: None,
        }
    }

    fn enrol(&mut self) {
        let body =
            json!({ "host": format!("host-{}", self.number), "nonce": format!("{:>16}", self.number) }).to_string();
        self.token = self.retrying(|host| host.post(ENROL_PATH, body.as_bytes())).credential.unwrap();
    }

    /// Connects again after a failure, as a forwarder does.
    fn retrying(&mut self, request: impl Fn(&mut Self) -> Result<Answer, u64>) -> Answer {
        for _ in 1..ATTEMPTS_MAX {
            if let Ok(answer) = request(self) {
                return answer;
            }
            self.connection = None;
        }
        request(self).unwrap()
    }

    fn collect(&mut self) {
        self.backlog = vec![batch("default", &[("app", "new")], &lines(self.number, BACKLOG))];
    }

    /// Sends the backlog, and returns how often it had to wait.
    fn deliver(&mut self) -> u64 {
        let batches = std::mem::take(&mut self.backlog);
        for refusals in 0.. {
            self.connection = None;
            let seconds = match self.exchange(BATCHES_PATH, &batches) {
                Ok(answer) if answer.later.is_empty() => return refusals,
                Ok(answer) => answer.retry_after_seconds,
                Err(seconds) => seconds,
            };
            sleep(Duration::from_secs(seconds).mul_f64(1.0 + rand::random::<f64>()));
        }
        unreachable!()
    }

    fn exchange(&mut self, path: &str, batches: &[Bytes]) -> Result<Answer, u64> {
        let report = Report { terms: self.terms.clone(), ..caught_up() };
        self.post(path, &forwarding::encode(&report, batches.iter().map(|batch| &batch[..])))
    }

    /// Returns the answer, or the seconds to wait. A member closes connections on which the driver is too slow.
    fn post(&mut self, path: &str, body: &[u8]) -> Result<Answer, u64> {
        let connection =
            self.connection.get_or_insert_with(|| BufReader::with_capacity(1 << 10, self.member.connect()));
        let (token, length) = (&self.token, body.len());
        let head = format!(
            "POST {path} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {token}\r\ncontent-length: {length}\r\n\r\n"
        );
        connection.get_mut().write_all(&[head.as_bytes(), body].concat()).map_err(|_| 1u64)?;
        let head = Vec::from_iter(connection.lines().map_while(Result::ok).take_while(|line| !line.is_empty()));
        let number = |name: &str| head.iter().find_map(|line| line.strip_prefix(name)?.trim().parse::<u64>().ok());
        let mut body = vec![0; number("content-length:").ok_or(1u64)? as usize];
        connection.read_exact(&mut body).map_err(|_| 1u64)?;
        if let Some(seconds) = number("retry-after:") {
            return Err(seconds);
        }
        assert!(head[0].contains("200"), "{}: {}", head[0], String::from_utf8_lossy(&body));
        let answer: Answer = serde_json::from_slice(&body).unwrap();
        assert_eq!(answer.refused, 0, "{:?}", answer.reason);
        answer.terms.iter().for_each(|terms| self.terms.clone_from(&terms.digest));
        Ok(answer)
    }
}

struct Figures {
    cpu: f64,
    memory: f64,
    /// The median seconds of each of [`QUERIES`].
    queries: [f64; 2],
}

impl Figures {
    /// The speed of a machine drifts, so the meshes answer in turns. No host reports while the first one does.
    fn measure(meshes: [&Mesh; 2], is_paused: &AtomicBool) -> [Self; 2] {
        let cpu = || meshes.map(|mesh| [0, 1, 2].map(|at| mesh.nodes[at].cpu_seconds()));
        let before = cpu();
        sleep(2 * PERIOD);
        let after = cpu();
        let memory = meshes.map(|mesh| mesh.nodes.iter().map(|node| node.memory("VmRSS")).max().unwrap() as f64);
        let mut times: [[Vec<f64>; 2]; 2] = Default::default();
        for at in [0, 1].repeat(10) {
            is_paused.store(at == 0, Ordering::Relaxed);
            // Members exchange the last reports within a second.
            sleep(Duration::from_millis(1_200));
            for (query, times) in QUERIES.iter().zip(&mut times[at]) {
                times.extend((0..15).map(|node| time(&meshes[at].client(node % 3), query)));
                times.sort_by(f64::total_cmp);
            }
        }
        [0, 1].map(|at| {
            let used = after[at].iter().zip(before[at]).map(|(after, before)| after - before).fold(0.0, f64::max);
            let queries = times[at].each_ref().map(|times| times[times.len() / 2]);
            Self { cpu: used / (2 * PERIOD).as_secs_f64(), memory: memory[at], queries }
        })
    }
}

fn time(client: &Client, query: &str) -> f64 {
    let began = Instant::now();
    let reply =
        client.uncached().get_with("/loki/api/v1/query_range", &[("query", query), ("since", "1h"), ("step", "60")]);
    let reply = reply.unwrap();
    assert_eq!(reply.status, 200, "{}", reply.text());
    began.elapsed().as_secs_f64()
}

fn lines(host: usize, count: usize) -> Vec<String> {
    let line = |at: usize| {
        let (user, took) = (rand::random::<u16>(), rand::random::<u8>());
        format!(
            "level=info msg=\"request served\" path=/api/items/{} user={user} status={} took={took}ms",
            host + at,
            200 + at % 7 / 6 * 300
        )
    };
    (0..count).map(line).collect()
}

const QUERIES: [&str; 2] = [r#"sum(count_over_time({app="old"} |= "status=500" [1m]))"#, r#"{app="old"}"#];
/// The default of `forward.report_interval`.
const PERIOD: Duration = Duration::from_secs(15);
/// The lines that each host has after the outage.
const BACKLOG: usize = 1_000;
/// The requests in progress at a time.
const THREADS: usize = 500;
const ATTEMPTS_MAX: usize = 5;
