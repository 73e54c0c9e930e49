//! Measures quiet hosts: a month of few logs against the same logs within one hour.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::harness::{Client, LONG_TIMEOUT, Mesh, Weight, run_logmesh, size_from_env};

#[test]
#[ignore = "a benchmark; `make bench-quiet` runs it"]
fn a_month_of_few_logs_costs_little_more_than_an_hour() {
    let _turn = Weight::Alone.turn();
    let (hour, month) = (measure("1h"), measure("29d"));
    assert_eq!(hour.lines, month.lines);
    let rows = [
        ("disk after a clean stop, MB", hour.disk, month.disk, Some(1.5 * hour.disk)),
        ("count, ms", hour.count, month.count, Some(3.0 * hour.count)),
        ("first count, ms", hour.first_count, month.first_count, None),
        ("memory after the counts, MB", hour.memory, month.memory, Some(MEMORY_MB_MAX)),
        ("peak memory while all logs arrive at once, MB", hour.peak, month.peak, None),
    ];
    println!("| for each node | one hour | 29 days | ratio | target |\n|---|--:|--:|--:|---|");
    for (name, hour, month, most) in rows {
        let target = |most: f64| format!("{most:.1}: {}", if month <= most { "holds" } else { "**misses**" });
        println!(
            "| {name} | {hour:.1} | {month:.1} | {:.2} | {} |",
            month / hour,
            most.map(target).unwrap_or_default()
        );
    }
    assert!(rows.iter().all(|(_, _, month, most)| most.is_none_or(|most| *month <= most)), "a target is missed");
}

/// The mean disk and the greatest memory of the nodes in MB, and times in milliseconds.
struct Figures {
    lines: String,
    disk: f64,
    first_count: f64,
    count: f64,
    memory: f64,
    peak: f64,
}

fn measure(since: &str) -> Figures {
    let (nodes, megabytes) = (size_from_env("LOGMESH_BENCH_NODES", 10), size_from_env("LOGMESH_BENCH_QUIET_MB", 30));
    let settings = [("LOGMESH_STORE_SEAL_AFTER_QUIET", "3s"), ("LOGMESH_REPLICATION_REPAIR_INTERVAL", "10s")];
    let mut mesh = Mesh::start(nodes as usize, &settings);
    for (seed, node) in (1..).zip(&mesh.nodes) {
        let url = node.client().url("");
        let command =
            format!("generate --kind logfmt --size {megabytes}MB --since {since} --seed {seed} --clients 1 --to {url}");
        let (status, _, told) = run_logmesh(&Vec::from_iter(command.split(' ')));
        assert!(status.success(), "{told}");
    }
    mesh.nodes.iter().for_each(|node| wait_sealed(&node.client()));
    // The time in which an idle node frees its buffers is part of the measurement.
    std::thread::sleep(REST);
    let client = mesh.client(0).uncached();
    let (lines, first_count) = count(&client);
    let mut times = Vec::from_iter((0..COUNTS).map(|_| count(&client).1));
    times.sort_by(f64::total_cmp);
    let [memory, peak] =
        ["VmRSS", "VmHWM"].map(|line| mesh.nodes.iter().map(|node| node.memory(line)).max().unwrap() as f64 / 1e6);
    std::thread::scope(|scope| {
        for node in &mut mesh.nodes {
            scope.spawn(|| assert!(node.terminate().success()));
        }
    });
    let disk = mesh.nodes.iter().map(|node| disk_bytes(&node.plan.data)).sum::<u64>() as f64 / nodes as f64 / 1e6;
    Figures { lines, disk, first_count, count: times[COUNTS / 2], memory, peak }
}

/// Asks only once a second, because the list of segments is long.
fn wait_sealed(client: &Client) {
    let (begun, is_sealed) = (Instant::now(), |row: &serde_json::Value| row["held_batches"] == row["sealed_batches"]);
    while !client.json("/logmesh/v1/segments").as_array().unwrap().iter().all(is_sealed) {
        assert!(begun.elapsed() < LONG_TIMEOUT, "some batches are not sealed");
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// Returns the number of all lines, and the milliseconds until the answer.
fn count(client: &Client) -> (String, f64) {
    let (begun, query) = (Instant::now(), r#"sum(count_over_time({job="generate"}[30d]))"#);
    let reply = client.get_with("/loki/api/v1/query", &[("query", query)]).unwrap();
    let millis = begun.elapsed().as_secs_f64() * 1e3;
    assert!(reply.status == 200 && reply.is_complete(), "{}", reply.text());
    (reply.json()["data"]["result"][0]["value"][1].as_str().unwrap().to_owned(), millis)
}

/// Returns the size of the allocated blocks, as `du` does.
fn disk_bytes(path: &Path) -> u64 {
    let children = std::fs::read_dir(path).into_iter().flatten().map(|entry| disk_bytes(&entry.unwrap().path()));
    path.metadata().unwrap().blocks() * 512 + children.sum::<u64>()
}

const MEMORY_MB_MAX: f64 = 70.0;
const COUNTS: usize = 21;
const REST: Duration = Duration::from_secs(18);
