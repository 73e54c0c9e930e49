//! Many small pushes, and more pushes than a node can store.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::harness::{FaultyDisk, Mesh, NodePlan, Protocol, Record, Weight, count, now_nanos};

#[test]
fn small_pushes_of_independent_clients_share_fsyncs() {
    let _turn = Weight::Alone.turn();
    let mesh = Mesh::start(1, &[]);
    let fsyncs = || mesh.client(0).json("/logmesh/v1/status")["store"]["fsyncs"].as_u64().unwrap();
    let (next, began, before) = (AtomicU64::new(0), Instant::now(), fsyncs());
    let send = || {
        let client = mesh.client(0);
        while let push @ ..PUSHES = next.fetch_add(1, Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(3 * push).saturating_sub(began.elapsed()));
            Protocol::LokiJson.push_well(
                &client,
                &format!("small-{}", push % 200),
                &[Record { at: now_nanos(), line: push.to_string() }],
            );
        }
    };
    std::thread::scope(|scope| (0..32).for_each(|_| _ = scope.spawn(send)));
    let fsyncs = fsyncs() - before;
    assert!(fsyncs < PUSHES / 2, "{fsyncs} fsyncs for {PUSHES} pushes");
    assert_eq!(count(&mesh.client(0), r#"{app=~"small-.*"}"#), PUSHES);
}

#[test]
fn pushes_beyond_the_capacity_are_refused_before_the_disk_answers() {
    let _turn = Weight::Alone.turn();
    let directory = tempfile::tempdir().unwrap();
    let disk = FaultyDisk::new(directory.path());
    let mut node = disk.beneath(NodePlan::new(directory.path(), "a")).start();
    node.wait_ready();
    disk.fail(&["sync 3000 rocksdb"]);
    let push = |push: u64| {
        let body = String::from_iter((0..LINES).map(|line| format!("{push} {line} {}\n", "x".repeat(60_000))));
        let reply = node.client().post("/logmesh/v1/lines?app=large", &[], body.as_bytes()).unwrap();
        assert!(reply.status == 204 || (reply.status == 429 && reply.header("retry-after").is_some()));
        if reply.status == 204 {
            disk.heal();
        }
        (Instant::now(), reply.status)
    };
    let mut answers: Vec<_> = std::thread::scope(|scope| {
        let clients = Vec::from_iter((0..48).map(|at| scope.spawn(move || push(at))));
        clients.into_iter().map(|client| client.join().unwrap()).collect()
    });
    answers.sort();
    assert_eq!(answers[0].1, 429, "{answers:?}");
    let stored = answers.iter().filter(|(_, status)| *status == 204).count() as u64;
    assert!(stored > 0);
    assert_eq!(count(&node.client(), r#"{app="large"}"#), stored * LINES);
}

const PUSHES: u64 = 2_000;
const LINES: u64 = 32;
