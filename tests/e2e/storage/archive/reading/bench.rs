//! Measures how much of the archive queries read, and the memory of the nodes.

use std::time::{Duration, Instant};

use serde_json::json;
use tempfile::TempDir;

use super::sample::{ALL, COLD, HOUR, Sample, archive_traffic, id};
use crate::harness::{Client, LONG_TIMEOUT, Weight, eventually, size_from_env};

/// `LOGMESH_BENCH_BYTES` is the size of the lines.
#[test]
#[ignore = "a benchmark; run it with make bench-archive-reading"]
fn an_id_reads_a_small_part_of_the_archive() {
    let (_turn, directory) = (Weight::Alone.turn(), TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap());
    let location = directory.path().join("archive");
    let mut sample = Sample::empty(3, &[("LOGMESH_ARCHIVE_LOCATION", location.to_str().unwrap())]);
    let pushes =
        size_from_env("LOGMESH_BENCH_BYTES", 1_000_000_000) / (3 * HOURS * PUSH_LINES * line(0, 0).len() as u64);
    let lines = 3 * pushes.max(1) * PUSH_LINES;
    let bytes: u64 = std::thread::scope(|scope| {
        let (sample, share) = (&sample, lines / 3);
        let fill = |at: u64| scope.spawn(move || fill(sample, at as usize, at * share..(at + 1) * share));
        [0, 1, 2].map(fill).into_iter().map(|thread| thread.join().unwrap()).sum()
    });
    sample.wait_dropped();
    println!("{} MB of lines in {HOURS} archived hours, three nodes; each query follows a restart", bytes / 1_000_000);
    println!("targets: less than 300 MB of memory, and at most 3 % of the lines read for an id");
    println!(
        "| query | seconds | again | requests | MB read | of the lines | peak MB of a node |\n|---|--:|--:|--:|--:|--:|--:|"
    );
    for (name, query, found) in queries(lines) {
        for node in &mut sample.mesh.nodes {
            node.terminate();
            node.restart();
        }
        sample.mesh.wait_met();
        let is_whole = || sample.mesh.client(0).get("/loki/api/v1/labels?since=1h").unwrap().is_complete();
        eventually(LONG_TIMEOUT, "the mesh is whole", || is_whole().then_some(()));
        let client = Client::with_timeout(sample.mesh.nodes[0].plan.http, Duration::from_secs(600)).uncached();
        let path = if query.starts_with("sum") { "/loki/api/v1/query" } else { "/loki/api/v1/query_range" };
        let [(reply, first), (_, again)] = [(); 2].map(|()| {
            let began = Instant::now();
            (sample.get(&client, COLD, path, &[("query", &query)]), began.elapsed().as_secs_f64())
        });
        assert!(reply.is_complete() && reply.text().contains(&found), "{name}: {:.2000}", reply.text());
        let ((requests, read), peak) =
            (archive_traffic(&reply), sample.mesh.nodes.iter().map(|it| it.memory("VmHWM")).max().unwrap());
        let (share, megabytes) = (100.0 * read as f64 / bytes as f64, read as f64 / 1e6);
        println!(
            "| {name} | {first:.2} | {again:.2} | {requests} | {megabytes:.1} | {share:.2} % | {} |",
            peak / 1_000_000
        );
        assert!(peak < 300_000_000 && (share <= 3.0 || !name.contains("id")));
    }
}

/// Returns the name and the text of each query, and a text that its answer has. Each hour has this many `lines`.
fn queries(lines: u64) -> [(&'static str, String, String); 6] {
    let (present, absent) = (id(AGE + HOURS / 2, lines / 2), id(0, 0));
    let count = |pipeline: &str| format!("sum(count_over_time({ALL} {pipeline} [30d]))");
    [
        ("an id", format!("{ALL} |= `{present}`"), present.clone()),
        ("an id as a field", format!("{ALL} | json | trace_id=`{present}`"), present),
        ("an absent id", format!("{ALL} |= `{absent}`"), r#""result":[]"#.to_owned()),
        ("the newest 100 lines", ALL.to_owned(), "trace_id".to_owned()),
        ("count of a field's value", count("| json | status=500"), format!(r#""{}""#, HOURS * lines.div_ceil(50))),
        ("count of a regular expression", count("|~ `[0-9a-f]{32}.*served`"), format!(r#""{}""#, HOURS * lines)),
    ]
}

/// Pushes the lines with these numbers into each hour. Returns their size.
fn fill(sample: &Sample, at: usize, numbers: std::ops::Range<u64>) -> u64 {
    let (client, mut bytes, step) = (sample.mesh.client(at), 0, HOUR / (numbers.end - numbers.start));
    for hour in (AGE..AGE + HOURS).rev() {
        for first in numbers.clone().step_by(PUSH_LINES as usize) {
            let time = |n: u64| (sample.now - hour * HOUR + (n - numbers.start) * step).to_string();
            let values = Vec::from_iter((first..first + PUSH_LINES).map(|n| [time(n), line(hour, n)]));
            bytes += values.iter().map(|[_, line]| line.len() as u64).sum::<u64>();
            let labels = json!({ "app": format!("app{}", first / PUSH_LINES % 8), "host": format!("h{at}") });
            let body = json!({ "streams": [{ "stream": labels, "values": values }] }).to_string();
            let headers = [("content-type", "application/json"), ("x-scope-orgid", COLD)];
            eventually(LONG_TIMEOUT, "a push succeeds", || {
                (client.post("/loki/api/v1/push", &headers, body.as_bytes()).unwrap().status == 204).then_some(())
            });
        }
    }
    bytes
}

/// Returns a line of an access log with two ids.
fn line(hour: u64, number: u64) -> String {
    let (trace, span) = (id(hour, number), id(hour, number | 1 << 39));
    let (random, status) =
        (u64::from_str_radix(&span[16..31], 16).unwrap(), if number.is_multiple_of(50) { 500 } else { 200 });
    format!(
        r#"{{"level":"info","trace_id":"{trace}","span_id":"{}","method":"GET","path":"/api/v1/orders/{}","status":{status},"duration_ms":{},"client":"10.{}.{}.7","user":"user{}","msg":"the request was served"}}"#,
        &span[..16],
        random % 100_000,
        random % 997,
        random % 251,
        random % 241,
        random % 5003,
    )
}

/// The age of the newest hour.
const AGE: u64 = 100;
const HOURS: u64 = 12;
const PUSH_LINES: u64 = 2000;
