//! It does not matter where logs enter: disk and searches spread over all nodes, and a node that is short of disk moves data.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::harness::{
    Client, LONG_TIMEOUT, Mesh, Node, Protocol, Weight, count, eventually, find_all, records, run_logmesh,
    size_from_env,
};

#[test]
fn a_gateway_and_a_full_node_give_up_copies_and_each_record_counts_once() {
    let _turn = Weight::Heavy.turn();
    let mut mesh = Mesh::start(4, &[("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s"), ("LOGMESH_COPIES", "2")]);
    let mut pushed = records(124);
    pushed.iter_mut().for_each(|record| record.line.push_str(&" padding".repeat(10_000)));
    // Each push repeats records of the one before, so consecutive segments have equal entries.
    for first in (0..112).step_by(12) {
        Protocol::LokiJson.push_well(&mesh.client(0), "moved", &pushed[first..first + 16]);
    }
    let gateway = mesh.nodes[0].id();
    let counters: Vec<Client> = (1..4).map(|at| mesh.client(at)).collect();
    eventually(LONG_TIMEOUT, "the gateway has dropped some of its records", || {
        counters.iter().for_each(|client| _ = has_complete_count(client));
        let kept = segments_of(&gateway, &mesh.nodes[0]);
        let has_dropped = mesh.nodes.iter().any(|node| !segments_of(&gateway, node).is_subset(&kept));
        (has_dropped && status(&mesh.nodes[0])["balance"]["has_released"] == true).then_some(())
    });
    let assert_whole = |client: &Client| {
        let found =
            eventually(LONG_TIMEOUT, "a complete answer", || Some(find_all(client, MOVED)).filter(|it| it.complete));
        found.assert_has(pushed.iter().map(|record| record.line.as_str()));
        eventually(LONG_TIMEOUT, "a complete count", || has_complete_count(client).then_some(()));
    };
    assert_whole(&mesh.client(0));
    mesh.nodes[0].terminate();
    assert_whole(&mesh.client(2));

    let fullest = (1..4).max_by_key(|at| status(&mesh.nodes[*at])["segments"]["bytes"].as_u64()).unwrap();
    let full = &mut mesh.nodes[fullest];
    full.plan = full.plan.clone().set("LOGMESH_STORE_DISK_RESERVE", "1000TiB");
    full.terminate();
    full.restart();
    let url = mesh.client(1 + fullest % 3).url("");
    eventually(LONG_TIMEOUT, "another node shows that data moves", || {
        run_logmesh(&["status", "--node", &url]).1.contains("other nodes hold 25 % of its share").then_some(())
    });
    assert_whole(&mesh.client(1 + fullest % 3));
}

/// Counts the moved records, and fails if a count that is marked complete is wrong.
fn has_complete_count(client: &Client) -> bool {
    let query = format!("sum(count_over_time({MOVED}[4h]))");
    let reply = client.get_with("/loki/api/v1/query", &[("query", &query)]).expect("the node answers");
    assert_eq!(reply.status, 200, "{}", reply.text());
    assert!(!reply.is_complete() || reply.json()["data"]["result"][0]["value"][1] == "124", "{}", reply.text());
    reply.is_complete()
}

#[test]
#[ignore = "a benchmark: make bench-entry"]
fn one_of_six_nodes_receives_all_logs() {
    let _turn = Weight::Alone.turn();
    let settings = [("LOGMESH_STORE_SEAL_AFTER_QUIET", "5s"), ("LOGMESH_REPLICATION_REPAIR_INTERVAL", "10s")];
    let mut mesh = Mesh::start(6, &settings);
    let (url, size) = (mesh.client(0).url(""), format!("{}MB", size_from_env("LOGMESH_TEST_MEGABYTES", 300)));
    let (exit, _, log) = run_logmesh(&["generate", "--kind", "logfmt", "--since", "2h", "--size", &size, "--to", &url]);
    assert!(exit.success(), "{log}");
    let lines = count(&mesh.client(1), ALL);
    println!("{size} in {lines} lines entered at the first node");
    let before = settle(&mesh, "sealed");
    let searched = search(&mesh);
    assert!(before[0] * 6.0 <= 1.25 * before.iter().sum::<f64>(), "the disk of the first node");
    assert!(searched[0] <= 0.3 * searched.iter().sum::<f64>(), "the search on the first node");

    let plan = settings.iter().fold(mesh.plan("g"), |plan, (name, value)| plan.set(name, value));
    mesh.nodes.push(plan.start());
    mesh.wait_met();
    let after = settle(&mesh, "a host was added");
    search(&mesh);
    let freed = before.iter().sum::<f64>() - after[..6].iter().sum::<f64>();
    println!("the first six nodes freed {freed:.1} MB of files");
    assert!(freed >= 0.5 * megabytes(&mesh.nodes[6]), "the files of the first six nodes");
    assert_eq!(count(&mesh.client(0), ALL), lines);
}

/// Waits until all records are sealed and on their holders, and the files have stopped changing. Returns their size in MB.
fn settle(mesh: &Mesh, title: &str) -> Vec<f64> {
    let (began, mut changed, mut files) = (Instant::now(), Instant::now(), Vec::<f64>::new());
    eventually(5 * LONG_TIMEOUT, "the mesh settles", || {
        let now: Vec<f64> = mesh.nodes.iter().map(|node| bytes_in(&node.plan.data) as f64 / 1e6).collect();
        let is_moving = |node: &Node| {
            let status = status(node);
            status["balance"]["moving_bytes"] != 0
                || status["segments"]["batches"] != status["segments"]["sealed_batches"]
        };
        let has_changed = files.is_empty() || now.iter().zip(&files).any(|(now, before)| (now - before).abs() > 0.2);
        if has_changed || mesh.nodes.iter().any(is_moving) {
            (changed, files) = (Instant::now(), now);
        }
        std::thread::sleep(Duration::from_secs(1));
        (changed.elapsed() > STEADY).then_some(())
    });
    println!("{title}: settled after {:.0?}", changed - began);
    print_row("records, MB", &Vec::from_iter(mesh.nodes.iter().map(megabytes)));
    print_row("files, MB", &files);
    files
}

/// Runs a search that reads all lines, and returns the MB of blocks that each node has read.
fn search(mesh: &Mesh) -> Vec<f64> {
    let query = format!(r#"sum(count_over_time({ALL} |~ "[0-9][a-f]{{3}}[0-9].*e" [3h]))"#);
    let reply =
        mesh.client(1).uncached().get_with("/loki/api/v1/query", &[("query", &query)]).expect("the node answers");
    assert!(reply.status == 200 && reply.is_complete(), "{}", reply.text());
    let answer = reply.json();
    let scans = answer["data"]["stats"]["explain"]["nodes"].as_array().expect("the answer explains itself");
    let read = |node: &Node| {
        let id = node.id();
        let reports = scans.iter().filter(|scan| scan["node"] == id);
        reports.filter_map(|scan| scan["report"]["block_bytes"].as_f64()).sum::<f64>() / 1e6
    };
    let read: Vec<f64> = mesh.nodes.iter().map(read).collect();
    print_row("searched, MB", &read);
    let began = Instant::now();
    count(&mesh.client(2).uncached(), ALL);
    println!("a count of all lines took {:.0?}", began.elapsed());
    read
}

fn print_row(name: &str, values: &[f64]) {
    let (sum, cells) =
        (values.iter().sum::<f64>(), String::from_iter(values.iter().map(|value| format!("{value:8.1}"))));
    let share = values[0] / sum;
    println!(
        "{name:14}{cells}   first node: {:.0} %, {:.2} times the mean",
        100.0 * share,
        share * values.len() as f64
    );
}

fn status(node: &Node) -> Value {
    node.client().json("/logmesh/v1/status")
}

/// Returns the size of the records that a node holds.
fn megabytes(node: &Node) -> f64 {
    status(node)["members"][0]["usage"]["stored_bytes"].as_f64().expect("the node has measured it") / 1e6
}

/// Returns the segments of `origin` that a node has.
fn segments_of(origin: &str, node: &Node) -> BTreeSet<String> {
    let rows = node.client().json("/logmesh/v1/segments");
    let rows = rows.as_array().expect("segments are a list").iter();
    rows.filter(|row| row["origin"] == origin).map(|row| row["segment"].to_string()).collect()
}

/// Ignores files that are deleted meanwhile.
fn bytes_in(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| bytes_in(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}

const MOVED: &str = r#"{app="moved"}"#;
const ALL: &str = r#"{service_name=~".+"}"#;
/// Longer than a store waits before it frees the space of dropped segments.
const STEADY: Duration = Duration::from_secs(45);
