//! Measures queries: pushes generated JSON lines, waits until they are sealed, and queries them. Prints a table.

use std::io::{BufRead, BufReader};
use std::time::{Duration, Instant};

use super::harness::{self, Client, LONG_TIMEOUT, Mesh, Protocol, Record, eventually};
use super::{Kind, STREAMS, processes, push, push_some, sealed_bytes, wait_sealed};

/// A query to measure.
struct Query {
    name: &'static str,
    path: &'static str,
    text: &'static str,
    /// Length of the time range, which ends now.
    seconds: u64,
}

const QUERIES: &[Query] = &[
    range("needle", r#"{app=~"bench-.*"} |= "zebra crossing 4711""#),
    range("common word", r#"{app=~"bench-.*"} |= "request handled" |= "zebra""#),
    range("regex", r#"{app=~"bench-.*"} |~ "user\":\"u-1[0-9]{3}7\".*zebra""#),
    range("last 100 lines", r#"{app=~"bench-.*"}"#),
    range("count_over_time", r#"sum(count_over_time({app=~"bench-.*"}[5m]))"#),
    range("json status >= 500", r#"sum(count_over_time({app=~"bench-.*"} | json | status >= 500 [5m]))"#),
    range("rate by status", r#"sum by (status) (rate({app=~"bench-.*"} | json [5m]))"#),
    range(
        "quantile_over_time",
        r#"quantile_over_time(0.99, {app=~"bench-.*"} | json | unwrap duration_ms | __error__="" [5m]) by (route)"#,
    ),
    Query { name: "labels of 30 days", path: LABELS, text: "", seconds: 30 * 86_400 },
    Query { name: "volume of 30 days", path: VOLUME, text: r#"{app=~".+"}"#, seconds: 30 * 86_400 },
];

const fn range(name: &'static str, text: &'static str) -> Query {
    Query { name, path: RANGE, text, seconds: 3_600 }
}

/// Runs all queries whose name contains `wanted` on a mesh of `nodes` nodes.
pub(super) fn measure(nodes: usize, bytes: u64, wanted: &str) {
    let mesh = Mesh::start(
        nodes,
        &[("LOGMESH_STORE_SEAL_AFTER_QUIET", "2s"), ("LOGMESH_LOG", "warn"), ("LOGMESH_RETENTION", "60d")],
    );
    fill_days(&mesh);
    let clients: Vec<Client> = (0..nodes).map(|at| mesh.client(at)).collect();
    let pushed = push_some(&clients, Kind::Json, Protocol::LokiProtobuf, bytes);
    wait_sealed(&mesh);
    let sealed: u64 = clients.iter().map(sealed_bytes).sum::<u64>() / nodes as u64;
    println!(
        "\n{nodes} nodes, {} MB of JSON lines, {} records, compressed to {} MB on each node, ratio {:.2}",
        pushed.line_bytes / 1_000_000,
        pushed.records,
        sealed / 1_000_000,
        pushed.line_bytes as f64 / sealed as f64,
    );
    println!("{HEADER}");
    for query in QUERIES.iter().filter(|query| query.name.contains(wanted)) {
        let Run { wall, cpu } = median(|| run(&mesh, query));
        println!("{:<20} {:>9.1} {:>9.0}", query.name, wall.as_secs_f64() * 1e3, cpu * 1e3);
    }
}

/// The cost of one query.
#[derive(Clone, Copy)]
pub(super) struct Run {
    pub(super) wall: Duration,
    /// Seconds of CPU time on all nodes.
    pub(super) cpu: f64,
}

impl Run {
    /// Returns the wall time for a table.
    pub(super) fn shown(self) -> String {
        let milliseconds = self.wall.as_secs_f64() * 1e3;
        format!("{milliseconds:.*} ms", usize::from(milliseconds < 20.0))
    }
}

/// Runs a query several times. Returns the median wall time, and the mean CPU time, whose clock is coarse.
pub(super) fn median(run: impl Fn() -> Run) -> Run {
    let mut runs = [(); RUNS].map(|()| run());
    runs.sort_by_key(|run| run.wall);
    Run { wall: runs[RUNS / 2].wall, cpu: runs.iter().map(|run| run.cpu).sum::<f64>() / RUNS as f64 }
}

fn run(mesh: &Mesh, query: &Query) -> Run {
    let Query { path, text, seconds, .. } = query;
    let end = harness::now_nanos();
    let (start, end) = ((end - seconds * 1_000_000_000).to_string(), end.to_string());
    let mut params = vec![("start", start.as_str()), ("end", &end)];
    params.extend((!text.is_empty()).then_some(("query", *text)));
    timed(mesh, path, &params)
}

/// Sends a query to the first node. Panics unless the answer is complete.
pub(super) fn timed(mesh: &Mesh, path: &str, params: &[(&str, &str)]) -> Run {
    let client = Client::with_timeout(mesh.nodes[0].plan.http, Duration::from_secs(120)).uncached();
    client.get("/ready").expect("the connection is opened before the time is taken");
    let (before, begun) = (processes(mesh), Instant::now());
    let reply = client.get_with(path, params).unwrap_or_else(|error| panic!("{params:?}: {error}"));
    let wall = begun.elapsed();
    assert_eq!(reply.status, 200, "{params:?}: {}", reply.text());
    assert!(reply.is_complete(), "{params:?}: {}", reply.text());
    Run { wall, cpu: processes(mesh).cpu_seconds - before.cpu_seconds }
}

/// Sends a search to the first node, and waits only for the first part with a line.
pub(super) fn timed_first_line(mesh: &Mesh, path: &str, params: &[(&str, &str)]) -> Run {
    let client = mesh.client(0);
    let (before, begun) = (processes(mesh), Instant::now());
    let reply = client.agent().get(client.url(path)).query_pairs(params.iter().copied()).call();
    let mut parts = BufReader::new(reply.expect("the node answers").into_body().into_reader()).lines();
    assert!(parts.any(|part| part.is_ok_and(|part| part.contains("\"values\""))), "{params:?}: no line");
    Run { wall: begun.elapsed(), cpu: processes(mesh).cpu_seconds - before.cpu_seconds }
}

/// Pushes records for each hour of the last 30 days. Each hour has records of a fifth of the streams.
fn fill_days(mesh: &Mesh) {
    let now = harness::now_nanos();
    for hour in 1..30 * 24 {
        let client = mesh.client(hour % mesh.nodes.len());
        for stream in (0..STREAMS).filter(|stream| stream % 5 == hour as u64 % 5) {
            let at = now - hour as u64 * 3_600_000_000_000;
            let record =
                |number: u64| Record { at: at + number, line: format!("{{\"level\":\"info\",\"n\":{number}}}") };
            let records: Vec<Record> = (0..20).map(record).collect();
            push(&client, Protocol::LokiProtobuf, &format!("bench-{stream}"), &records);
        }
    }
    eventually(LONG_TIMEOUT, "the node answers", || mesh.client(0).get("/ready").ok().map(drop));
}

pub(super) const RANGE: &str = "/loki/api/v1/query_range";
pub(super) const INSTANT: &str = "/loki/api/v1/query";
pub(super) const SEARCH: &str = "/logmesh/v1/search";
const LABELS: &str = "/loki/api/v1/labels";
const VOLUME: &str = "/loki/api/v1/index/volume";
const HEADER: &str = "query                  wall ms    cpu ms";
const RUNS: usize = 9;
