//! Disk failures while a node runs: no free file descriptors, failed reads, writes and fsyncs, slow and read-only
//! disks. Despite these failures, the node deletes no data. It reports what it cannot do, and recovers by itself.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::harness::{
    Client, FaultyDisk, LONG_TIMEOUT, Mesh, Node, NodePlan, Protocol, Record, SHORT_TIMEOUT, Weight, count, eventually,
    find_all, records,
};

#[test]
fn reads_without_free_descriptors_delete_nothing() {
    let _turn = Weight::Heavy.turn();
    let directory = tempfile::tempdir().unwrap();
    let mut node = sealed_node(&directory, |plan| plan);
    // After a restart, RocksDB opens most files only when it reads them, so the limit below makes reads fail.
    node.terminate();
    node.restart();
    let descriptors = fs::read_dir(format!("/proc/{}/fd", node.pid())).unwrap().count();
    limit_descriptors(&node, descriptors + 3);
    assert_honest(&node.client(), DENSE_RECORDS);
    limit_descriptors(&node, 4096);
    assert_all_there(&node.client());
}

#[test]
fn the_stored_size_counts_each_record_once_and_survives_a_restart() {
    let _turn = Weight::Heavy.turn();
    let directory = tempfile::tempdir().unwrap();
    let mut node = sealed_node(&directory, |plan| plan);
    let sealed = node.client().json("/logmesh/v1/status")["store"]["sealed_stored_bytes"].as_f64().unwrap();
    let is_near = |node: &Node| {
        let stored = node.client().json("/logmesh/v1/members")[0]["usage"]["stored_bytes"].as_f64()?;
        (0.9..1.1).contains(&(stored / sealed)).then_some(())
    };
    eventually(SHORT_TIMEOUT, "the stored size is that of the extents", || is_near(&node));
    node.terminate();
    node.restart();
    eventually(SHORT_TIMEOUT, "the stored size is the same after a restart", || is_near(&node));
}

#[test]
fn the_disk_of_a_node_that_is_away_is_unknown() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[]);
    let disk = |mesh: &Mesh| mesh.client(0).json("/logmesh/v1/members")[1]["disk"].clone();
    assert_eq!(disk(&mesh), "writable");
    mesh.nodes[1].kill9();
    mesh.wait_member(0, "b", "away");
    assert_eq!(disk(&mesh), "unknown");
    assert_eq!(mesh.client(0).metric("logmesh_members_unwritable"), Some(0.0));
}

#[test]
fn failed_reads_delete_nothing() {
    let _turn = Weight::Heavy.turn();
    let directory = tempfile::tempdir().unwrap();
    let disk = FaultyDisk::new(directory.path());
    let mut node = sealed_node(&directory, |plan| disk.beneath(plan));
    flush(&mut node);
    disk.fail(&["read EIO .sst"]);
    assert_honest(&node.client(), DENSE_RECORDS);
    disk.heal();
    assert_all_there(&node.client());
}

#[test]
fn other_holders_answer_for_a_node_that_cannot_read() {
    let _turn = Weight::Heavy.turn();
    let mut mesh = Mesh::start(3, SEAL_SOON);
    let disk = put_faulty_disk(&mut mesh, 2);
    push_dense(&mesh.client(2));
    mesh.wait_converged(LONG_TIMEOUT);
    wait_sealed(&mesh.client(2));
    flush(&mut mesh.nodes[2]);
    mesh.wait_met();
    disk.fail(&["read EIO .sst", "open EIO .sst"]);
    let found = find_all(&mesh.client(2), DENSE);
    found.assert_complete();
    assert_eq!(found.lines.len(), DENSE_RECORDS);
    disk.heal();
    assert_eq!(mesh.client(2).metric("logmesh_damaged_batches_total"), Some(0.0));
}

#[test]
fn a_node_with_failing_writes_reports_it_and_recovers() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(3, &[]);
    let disk = put_faulty_disk(&mut mesh, 2);
    let mut all = Vec::new();
    for (rules, error) in [
        (&["sync EIO store"][..], "Input/output error"),
        (&["write EIO store"], "Input/output error"),
        (&["create EROFS store", "write EROFS store"], "Read-only file system"),
        (&["open EMFILE store", "sync EMFILE store"], "Too many open files"),
    ] {
        all.extend(push_some(&mesh.client(2)));
        let pid = mesh.nodes[2].pid();
        disk.fail(rules);
        refuses_and_says_why(&mesh, error);
        assert_eq!(count(&mesh.client(2), "{app=\"some\"}"), all.len() as u64, "reads still work");
        disk.heal();
        mesh.nodes[2].wait_ready();
        mesh.wait_met();
        assert_eq!(mesh.nodes[2].pid(), pid, "the process replaces itself");
        eventually(SHORT_TIMEOUT, "the node stores records again", || {
            let some = records(10);
            let reply = Protocol::LokiJson.push(&mesh.client(2), "some", &some, "").ok()?;
            (reply.status == 204).then(|| all.extend(some))
        });
        let found = find_all(&mesh.client(2), "{app=\"some\"}");
        found.assert_has(all.iter().map(|record| record.line.as_str()));
        found.assert_complete();
    }
}

#[test]
fn an_exceeded_quota_is_a_full_disk() {
    let _turn = Weight::Light.turn();
    let directory = tempfile::tempdir().unwrap();
    let disk = FaultyDisk::new(directory.path());
    let mut node = disk.beneath(NodePlan::new(directory.path(), "a")).start();
    node.wait_ready();
    let (client, before) = (node.client(), push_some(&node.client()));
    disk.fail(&["write EDQUOT store"]);
    for _ in 0..2 {
        let reply = Protocol::LokiJson.push(&client, "refused", &records(1), "").unwrap();
        assert!(reply.status == 507 && reply.text().contains("quota"), "{} {}", reply.status, reply.text());
    }
    assert_eq!(client.json("/logmesh/v1/status")["disk"]["state"], "full");
    assert_eq!(client.get("/ready").unwrap().status, 200);
    assert_eq!(count(&client, "{app=\"some\"}"), before.len() as u64);
    disk.heal();
    eventually(LONG_TIMEOUT, "the node stores records again", || {
        (Protocol::LokiJson.push(&client, "later", &records(1), "").ok()?.status == 204).then_some(())
    });
    assert_eq!(count(&client, "{app=\"some\"}"), before.len() as u64);
}

#[test]
fn the_reserve_can_be_a_share_of_the_disk() {
    let _turn = Weight::Light.turn();
    let directory = tempfile::tempdir().unwrap();
    let mut node = NodePlan::new(directory.path(), "a").set("LOGMESH_STORE_DISK_RESERVE", "99%").start();
    node.wait_ready();
    let sizes = rustix::fs::statvfs(directory.path()).unwrap();
    let reserve_bytes = sizes.f_blocks * sizes.f_frsize / 100 * 99;
    assert_eq!(node.client().json("/logmesh/v1/status")["disk"]["reserve_bytes"], reserve_bytes);
    let is_full = sizes.f_bavail * sizes.f_frsize < reserve_bytes;
    let reply = Protocol::LokiJson.push(&node.client(), "some", &records(1), "").unwrap();
    assert_eq!(reply.status, if is_full { 507 } else { 204 }, "{}", reply.text());
}

#[test]
fn a_slow_disk_delays_pushes_and_loses_none() {
    let _turn = Weight::Light.turn();
    let directory = tempfile::tempdir().unwrap();
    let disk = FaultyDisk::new(directory.path());
    let mut node = disk.beneath(NodePlan::new(directory.path(), "a")).start();
    node.wait_ready();
    disk.fail(&["sync 700 rocksdb"]);
    let begun = Instant::now();
    let all: Vec<Record> = (0..3).flat_map(|_| push_some(&node.client())).collect();
    assert!(begun.elapsed() >= Duration::from_millis(2100), "each push waits for an fsync");
    disk.heal();
    assert_eq!(count(&node.client(), "{app=\"some\"}"), all.len() as u64);
}

/// Pushes until the node refuses. Checks that the response, the node and its peers report `error`.
fn refuses_and_says_why(mesh: &Mesh, error: &str) {
    let client = mesh.client(2);
    let refused = eventually(SHORT_TIMEOUT, "a push is refused", || {
        let reply = Protocol::LokiJson.push(&client, "refused", &records(1), "").unwrap();
        (reply.status != 204 && reply.text().contains("disk")).then_some(reply)
    });
    assert_eq!(refused.status, 503, "{}", refused.text());
    assert!(refused.text().contains(error), "{}", refused.text());
    assert!(refused.header("retry-after").is_some());
    let ready = client.get("/ready").unwrap();
    assert_eq!(ready.status, 503);
    assert!(ready.text().contains(error), "{}", ready.text());
    assert_eq!(client.metric("logmesh_disk_writable"), Some(0.0));
    eventually(SHORT_TIMEOUT, "a peer knows that the node cannot store records", || {
        let members = mesh.client(0).json("/logmesh/v1/members");
        let failing = members.as_array().unwrap().iter().find(|member| member["name"] == "c").unwrap();
        (failing["disk"] == "failed").then_some(())
    });
}

/// Starts a single node, and returns it with [`DENSE_RECORDS`] sealed records in many files.
fn sealed_node(directory: &tempfile::TempDir, with: impl FnOnce(NodePlan) -> NodePlan) -> Node {
    let plan = SEAL_SOON.iter().fold(NodePlan::new(directory.path(), "a"), |plan, (name, value)| plan.set(name, value));
    let mut node = with(plan).start();
    node.wait_ready();
    push_dense(&node.client());
    wait_sealed(&node.client());
    assert_eq!(count(&node.client(), DENSE), DENSE_RECORDS as u64);
    node
}

/// Restarts a node with a disk that fails on demand.
fn put_faulty_disk(mesh: &mut Mesh, at: usize) -> FaultyDisk {
    let disk = FaultyDisk::new(mesh.directory());
    mesh.nodes[at].terminate();
    mesh.nodes[at].plan = disk.beneath(mesh.nodes[at].plan.clone());
    mesh.nodes[at].restart();
    mesh.wait_met();
    disk
}

/// Fails if an answer lacks records but is marked as complete. The node may also refuse to answer.
fn assert_honest(client: &Client, records: usize) {
    let query = format!("sum(count_over_time({DENSE}[4h]))");
    let Ok(reply) = client.get_with("/loki/api/v1/query", &[("query", &query)]) else { return };
    if reply.status == 200 && reply.is_complete() {
        assert!(reply.text().contains(&format!("\"{records}\"")), "not complete: {}", reply.text());
    }
}

/// Waits for a complete answer with all records. The node may restart in the meantime, because a fault that is meant
/// for reads can make a write fail, too.
fn assert_all_there(client: &Client) {
    let query = format!("sum(count_over_time({DENSE}[4h]))");
    let mut last = String::new();
    let begun = Instant::now();
    while begun.elapsed() < LONG_TIMEOUT {
        if let Ok(reply) = client.get_with("/loki/api/v1/query", &[("query", &query)])
            && reply.status == 200
        {
            if reply.is_complete() && reply.text().contains(&format!("\"{DENSE_RECORDS}\"")) {
                return;
            }
            last = reply.text();
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    panic!("records are missing: {last}");
}

fn limit_descriptors(node: &Node, limit: usize) {
    let arguments = [format!("--pid={}", node.pid()), format!("--nofile={limit}:4096")];
    assert!(Command::new("prlimit").args(&arguments).status().unwrap().success(), "prlimit {arguments:?}");
}

fn wait_sealed(client: &Client) {
    eventually(LONG_TIMEOUT, "all records are sealed", || {
        let segments = client.json("/logmesh/v1/status")["segments"].clone();
        (segments["batches"] == segments["sealed_batches"]).then_some(())
    });
}

/// Makes a node write its buffers now. Otherwise, it would write them when it is idle, and a fault could hit that write.
fn flush(node: &mut Node) {
    node.terminate();
    node.restart();
}

fn push_some(client: &Client) -> Vec<Record> {
    let some = records(20);
    Protocol::LokiJson.push_well(client, "some", &some);
    some
}

/// Pushes records that compress badly, so that each sealed extent gets a file of its own.
fn push_dense(client: &Client) {
    let mut all = records(DENSE_RECORDS);
    let mut state = 1_u64;
    for record in &mut all {
        record.line.extend((0..DENSE_LETTERS).map(|_| {
            // A linear congruential generator (Knuth, The Art of Computer Programming, volume 2, 3.3.4).
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            char::from(b'0' + (state >> 58) as u8)
        }));
    }
    all.chunks(500).for_each(|some| _ = Protocol::LokiProtobuf.push_well(client, "dense", some));
}

const DENSE: &str = r#"{app="dense"}"#;
const DENSE_RECORDS: usize = 30_000;
const DENSE_LETTERS: usize = 1000;
/// Seals extents of about 1 MiB quickly.
const SEAL_SOON: &[(&str, &str)] = &[("LOGMESH_STORE_SEAL_BYTES", "1MiB"), ("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s")];
