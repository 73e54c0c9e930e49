//! Measures whole nodes: pushes generated logs with each protocol, waits until they are sealed, and queries them.
//! Prints a table. Fails only if records are lost.
//!
//! `LOGMESH_BENCH_BYTES` sets the total size of the log lines for each row of the table (default 512 MiB). Queries use
//! at least 800 MB. `cargo bench --workspace --bench node -- queries` runs only the queries, `-- "queries
//! needle"` only one of them. `-- summary` prints a table for six kinds of logs instead, `-- "summary json"` one of
//! its columns. `-- scale` measures a node with many streams and one with much data.

#[path = "node/queries.rs"]
mod queries;
#[path = "node/scale.rs"]
mod scale;
#[path = "node/summary.rs"]
mod summary;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use harness::{Client, LONG_TIMEOUT, Mesh, Protocol, Record, count, eventually, size_from_env};
use logmesh_generate::{ReferenceKind as Kind, ReferenceLines};
use logmesh_tests as harness;
use logmesh_tests::process::{self, Process};

fn main() {
    let bytes = size_from_env("LOGMESH_BENCH_BYTES", 512 << 20);
    // The first argument that is not a flag selects rows of the table by name. Cargo itself adds the flag `--bench`.
    let wanted = std::env::args().skip(1).find(|argument| !argument.starts_with('-')).unwrap_or_default();
    if let Some(kind) = wanted.strip_prefix("summary") {
        return summary::print(kind.trim());
    }
    if let Some(part) = wanted.strip_prefix("scale") {
        return scale::print(part.trim());
    }
    if let Some(queries) = wanted.strip_prefix("queries") {
        return main_queries(queries, bytes);
    }
    println!("{} MB of lines per row, {CLIENTS} clients; CPU time is that of all nodes", bytes / 1_000_000);
    println!("{HEADER}");
    for (kind, protocol, nodes) in ROWS {
        let name = format!("{nodes} {:<5} {:<13}", kind.name(), format!("{protocol:?}"));
        if name.contains(&wanted) {
            println!("{name} {}", measure(kind, protocol, nodes, bytes).row(nodes));
        }
    }
    println!("{EXPLANATION}");
    if wanted.is_empty() {
        main_queries("", bytes);
    }
}

/// Runs the selected queries on one node and on three nodes.
fn main_queries(wanted: &str, bytes: u64) {
    for nodes in [1, 3] {
        queries::measure(nodes, bytes.max(QUERIED_BYTES_MIN), wanted.trim());
    }
}

/// The measurements in one row of the table. CPU times are totals of all nodes. The memory is that of node a, which
/// receives the logs.
struct Measured {
    line_bytes: u64,
    push_wall: Duration,
    push_cpu: f64,
    /// CPU time from the first push until everything is sealed.
    whole_cpu: f64,
    written_bytes: u64,
    /// Size of the extents on node a.
    sealed_bytes: u64,
    /// Size of node a's whole data directory, including RocksDB's logs and files that it has not deleted yet.
    disk_bytes: u64,
    memory_bytes: u64,
    needle: Query,
    counted: Query,
}

struct Query {
    wall: Duration,
    cpu: f64,
}

fn measure(kind: Kind, protocol: Protocol, nodes: usize, bytes: u64) -> Measured {
    let mesh = Mesh::start(nodes, &[("LOGMESH_STORE_SEAL_AFTER_QUIET", "2s"), ("LOGMESH_LOG", "warn")]);
    let (before, begun) = (processes(&mesh), Instant::now());
    let pushed = push_some(&[mesh.client(0)], kind, protocol, bytes);
    let (push_wall, pushed_at) = (begun.elapsed(), processes(&mesh));
    wait_sealed(&mesh);
    let sealed_at = processes(&mesh);
    let query = |run: &dyn Fn()| {
        let (before, begun) = (processes(&mesh), Instant::now());
        run();
        Query { wall: begun.elapsed(), cpu: processes(&mesh).cpu_seconds - before.cpu_seconds }
    };
    let selector = protocol.selector("bench").replace("=\"bench\"", "=~\"bench-.*\"");
    let needle = query(&|| find_needle(&mesh.client(0), &selector));
    let counted =
        query(&|| assert_eq!(count(&mesh.client(0).uncached(), &selector), pushed.records, "records are missing"));
    Measured {
        line_bytes: pushed.line_bytes,
        push_wall,
        push_cpu: pushed_at.cpu_seconds - before.cpu_seconds,
        whole_cpu: sealed_at.cpu_seconds - before.cpu_seconds,
        written_bytes: sealed_at.written_bytes - before.written_bytes,
        sealed_bytes: sealed_bytes(&mesh.client(0)),
        disk_bytes: process::file_sizes(&mesh.nodes[0].plan.data).iter().sum(),
        memory_bytes: mesh.nodes[0].memory("VmHWM"),
        needle,
        counted,
    }
}

/// Returns the total costs of all nodes so far.
fn processes(mesh: &Mesh) -> Process {
    mesh.nodes.iter().map(|node| Process::of(node.pid())).fold(Process::default(), Process::plus)
}

/// Waits until all nodes have their copies of all records, sealed.
fn wait_sealed(mesh: &Mesh) {
    for at in 0..mesh.nodes.len() {
        eventually(SEAL_TIMEOUT, "all records are sealed", || {
            let segments = mesh.client(at).json("/logmesh/v1/status")["segments"].clone();
            (segments["batches"] == segments["sealed_batches"] && segments["batches"].as_u64() > Some(0)).then_some(())
        });
    }
    mesh.wait_converged(SEAL_TIMEOUT);
}

impl Measured {
    fn row(&self, nodes: usize) -> String {
        let megabytes = self.line_bytes as f64 / 1e6;
        format!(
            "{:>8.1} {:>9.1} {:>9.1} {:>8.2} {:>7.2} {:>7.2} {:>9.0} {:>9.0} {:>9.0} {:>7}",
            megabytes / self.push_wall.as_secs_f64(),
            megabytes / self.push_cpu,
            megabytes / self.whole_cpu,
            self.written_bytes as f64 / self.line_bytes as f64 / nodes as f64,
            self.line_bytes as f64 / self.sealed_bytes as f64,
            self.line_bytes as f64 / self.disk_bytes as f64,
            megabytes / self.needle.wall.as_secs_f64(),
            megabytes / self.needle.cpu.max(TICK),
            megabytes / self.counted.wall.as_secs_f64(),
            self.memory_bytes >> 20,
        )
    }
}

/// Number and size of the pushed records.
struct Pushed {
    records: u64,
    line_bytes: u64,
}

/// Pushes generated lines in batches, distributed evenly over `clients`.
fn push_some(clients: &[Client], kind: Kind, protocol: Protocol, bytes: u64) -> Pushed {
    let (records, line_bytes, batches) = (AtomicU64::new(0), AtomicU64::new(0), AtomicU64::new(0));
    let base = harness::now_nanos() - 60_000_000_000;
    std::thread::scope(|scope| {
        for _ in 0..CLIENTS {
            scope.spawn(|| {
                while line_bytes.load(Ordering::Relaxed) < bytes {
                    let batch = batches.fetch_add(1, Ordering::Relaxed);
                    let some = batch_of(kind, batch, base);
                    let client = &clients[batch as usize % clients.len()];
                    push(client, protocol, &format!("bench-{}", batch % STREAMS), &some);
                    records.fetch_add(some.len() as u64, Ordering::Relaxed);
                    let length: usize = some.iter().map(|record| record.line.len()).sum();
                    line_bytes.fetch_add(length as u64, Ordering::Relaxed);
                }
            });
        }
    });
    Pushed { records: records.into_inner(), line_bytes: line_bytes.into_inner() }
}

fn batch_of(kind: Kind, number: u64, base: u64) -> Vec<Record> {
    let mut lines = ReferenceLines::new(kind, number);
    let mut bytes = 0;
    let mut batch = Vec::new();
    while bytes < PUSH_BYTES {
        let at = base + number * 10_000_000 + batch.len() as u64 * 1_000;
        let line = lines.next_line(at);
        bytes += line.len();
        batch.push(Record { at, line });
    }
    batch
}

fn push(client: &Client, protocol: Protocol, app: &str, records: &[Record]) {
    // Retry if the node is busy.
    eventually(LONG_TIMEOUT, "a push is accepted", || {
        let reply = protocol.push(client, app, records, "").unwrap_or_else(|error| panic!("{protocol:?}: {error}"));
        match reply.status {
            429 | 503 => None,
            status if status == protocol.good_status() => Some(()),
            other => panic!("{protocol:?}: {other} {}", reply.text()),
        }
    });
}

fn sealed_bytes(client: &Client) -> u64 {
    client.json("/logmesh/v1/status")["store"]["sealed_stored_bytes"].as_u64().expect("a number")
}

/// Searches for text that does not occur, so that every line of the selected streams is searched.
fn find_needle(client: &Client, selector: &str) {
    let query = format!("{selector} |= \"zebra crossing 4711\"");
    let reply = client.get_with("/loki/api/v1/query_range", &[("query", &query)]);
    let reply = reply.unwrap_or_else(|error| panic!("{query}: {error}"));
    assert_eq!(reply.status, 200, "{}", reply.text());
    assert_eq!(reply.json()["data"]["result"].as_array().map(Vec::len), Some(0), "{}", reply.text());
}

const ROWS: [(Kind, Protocol, usize); 8] = [
    (Kind::Text, Protocol::LokiProtobuf, 1),
    (Kind::Json, Protocol::LokiProtobuf, 1),
    (Kind::Text, Protocol::LokiJson, 1),
    (Kind::Json, Protocol::LokiJson, 1),
    (Kind::Text, Protocol::OtlpProtobuf, 1),
    (Kind::Text, Protocol::Lines, 1),
    (Kind::Text, Protocol::LokiProtobuf, 3),
    (Kind::Json, Protocol::LokiProtobuf, 3),
];
const HEADER: &str = "\
                     pushing   pushing + sealing  written  sealed on disk    needle    needle     count  memory
n lines protocol          MB/s MB/s·core MB/s·core  per in   ratio   ratio      MB/s MB/s·core      MB/s     MiB";
const EXPLANATION: &str = "\
pushing: lines per second of wall time and of CPU time, until the last push is acknowledged. + sealing: the same for CPU time until all
records are sealed. written: bytes that a node writes to disk per byte of lines. ratios: size of the lines divided by the size of the
extents, and of the whole data directory. needle: a line filter that matches nothing, on all lines. count: count_over_time on all lines.
memory: peak memory of node a.";
/// Minimum total size of the queried lines. Queries over less data are too fast to measure.
const QUERIED_BYTES_MIN: u64 = 800_000_000;
/// Long enough for 10 GB on three nodes that share two cores.
const SEAL_TIMEOUT: Duration = Duration::from_secs(900);
const CLIENTS: usize = 4;
const STREAMS: u64 = 20;
const PUSH_BYTES: usize = 1 << 20;
/// Resolution of the kernel's CPU times, in seconds.
const TICK: f64 = 0.01;
