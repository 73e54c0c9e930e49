//! Measures a node with 100,000 streams, and a node with 100 GB of logs.

use std::time::{Duration, Instant};

use logmesh_store::{Settings, Store, damage};
use serde_json::json;

use super::harness::{Mesh, now_nanos};
use super::process::file_sizes;
use super::queries::{INSTANT, RANGE, median, timed};
use super::summary::{ALL, HOUR, MINUTE, SETTINGS, megabytes, store};
use super::{Kind, ReferenceLines, wait_sealed};

/// Runs the measurements whose name contains `wanted`.
pub(super) fn print(wanted: &str) {
    if "streams".contains(wanted) {
        many_streams();
    }
    if "start".contains(wanted) {
        start_with_much_data();
    }
}

/// Stores about 800 MB of logs from 100,000 pods in 30 days. Each pod writes during two hours.
fn many_streams() {
    let mesh = Mesh::start(1, &[SETTINGS, &[("LOGMESH_RETENTION", "60d")]].concat());
    let (end, mut lines) = (now_nanos() / HOUR * HOUR, ReferenceLines::new(Kind::Text, 1));
    let start = end - HOURS * HOUR;
    for hour in 0..HOURS {
        let stream = |pod: u64| {
            let times = (0..28).map(|line| start + hour * HOUR + line * 2 * MINUTE + pod + 1);
            let values: Vec<_> = times.map(|time| [time.to_string(), lines.next_line(time)]).collect();
            let labels = json!({ "job": "generate", "app": format!("app-{}", pod % 50), "pod": format!("pod-{pod}") });
            json!({ "stream": labels, "values": values })
        };
        let streams: Vec<_> = (hour * PODS / HOURS..(hour + 2) * PODS / HOURS).map(stream).collect();
        let body = json!({ "streams": streams }).to_string();
        let reply = mesh.client(0).post("/loki/api/v1/push", &[("Content-Type", "application/json")], body.as_bytes());
        assert_eq!(reply.expect("the node answers").status, 204);
    }
    wait_sealed(&mesh);
    println!("{PODS} streams in 30 days");
    let (start, end, count) =
        (start.to_string(), end.to_string(), format!("sum by (app) (count_over_time({ALL}[30d]))"));
    for (name, path, query) in
        [("count by stream label", INSTANT, &*count), ("lines of one stream", RANGE, "{pod=`pod-4711`}")]
    {
        let run = || timed(&mesh, path, &[("query", query), ("time", &end), ("start", &start), ("end", &end)]);
        println!("  {name}: first {}, then {}", run().shown(), median(run).shown());
    }
}

/// Stores 1 GB of JSON lines, copies their extents to 99 earlier hours, and starts the node several times.
fn start_with_much_data() {
    let mut mesh = Mesh::start(1, SETTINGS);
    store(&mesh, "json", 1_000_000_000, &(now_nanos() / HOUR * HOUR - 1).to_string());
    mesh.nodes[0].terminate();
    // A single node needs no seeds. With seeds, it would look for other nodes for a second.
    mesh.nodes[0].plan.seeds.clear();
    let settings = Settings { pack_after: Duration::ZERO, ..Settings::default() };
    let (stored, found) = Store::open(&mesh.nodes[0].plan.data.join("store"), settings).expect("the store opens");
    // The latest segments contain the node's own events.
    let segments: Vec<_> = found.segments.iter().filter(|found| found.held.len() > 10).collect();
    for hours in 2..=100 {
        segments.iter().for_each(|found| damage::copy_back(&stored, &found.segment, hours).expect("there is space"));
        stored.tidy().expect("there is space");
    }
    drop(stored);
    let files = file_sizes(&mesh.nodes[0].plan.data);
    println!("100 GB of logs, stored as {} in {} files", megabytes(files.iter().sum()), files.len());
    for _ in 0..5 {
        let began = Instant::now();
        mesh.nodes[0].start();
        let has_answer = || {
            let reply = mesh.client(0).get_with(RANGE, &[("query", ALL), ("since", "3h")]);
            reply.is_ok_and(|reply| reply.status == 200 && reply.is_complete() && reply.text().contains("trace_id"))
        };
        while !has_answer() {
            assert!(began.elapsed() < Duration::from_secs(60), "{}", mesh.nodes[0].log());
            std::thread::sleep(Duration::from_millis(2));
        }
        let took = began.elapsed().as_millis();
        std::thread::sleep(Duration::from_secs(5));
        let memory = megabytes(mesh.nodes[0].memory("VmRSS"));
        let query = format!("sum by (host) (count_over_time({ALL}[30d]))");
        let count = || timed(&mesh, INSTANT, &[("query", &query)]);
        let counts = format!("first {}, then {}", count().shown(), median(count).shown());
        println!("  from start to answer: {took} ms; memory at rest: {memory}; count by stream label: {counts}");
        mesh.nodes[0].terminate();
    }
}

const PODS: u64 = 100_000;
const HOURS: u64 = 30 * 24;
