//! The first answers of a node after a restart.

use std::time::{Duration, Instant};

use crate::harness::{
    Client, Mesh, NodePlan, Protocol, Record, Reply, SHORT_TIMEOUT, Weight, eventually, now_nanos, records,
};

#[test]
fn a_restarted_node_answers_completely_once_it_is_ready() {
    let _turn = Weight::Alone.turn();
    let directory = tempfile::tempdir().unwrap();
    // A node without seeds does not look for others, which would delay its first answer.
    let mut node = NodePlan::new(directory.path(), "a").start();
    node.wait_ready();
    let record = |hours: u64| Record { at: now_nanos() - hours * 3_600_000_000_000, line: format!("line {hours}") };
    Protocol::LokiProtobuf.push_well(&node.client(), "month", &Vec::from_iter((0..HOURS).map(record)));
    for waits_until_ready in [false, true] {
        node.terminate();
        node.start();
        let client = node.client();
        if waits_until_ready {
            first_success(|| client.get("/ready").ok());
            let segments = client.json("/logmesh/v1/segments");
            assert!(segments.as_array().unwrap().iter().all(|segment| segment["root"].is_string()));
        }
        let reply = first_success(|| count(&client));
        assert!(reply.is_complete(), "{}", reply.text());
        assert_eq!(reply.json()["data"]["result"][0]["value"][1], HOURS.to_string());
    }
}

/// Until the others have heard of its start, they call their answers complete without it.
#[test]
fn a_restarted_node_acknowledges_nothing_before_it_has_looked_for_the_others() {
    let (_turn, mut mesh) = (Weight::Light.turn(), Mesh::start(2, &[]));
    mesh.nodes[0].terminate();
    mesh.nodes[1].signal("STOP");
    let (began, client) = (Instant::now(), mesh.client(0));
    mesh.nodes[0].start();
    let reply = eventually(SHORT_TIMEOUT, "the node answers a push", || {
        Protocol::LokiJson.push(&client, "early", &records(1), "").ok()
    });
    mesh.nodes[1].signal("CONT");
    assert_eq!(reply.status, 204, "a node that reaches no other one accepts records");
    assert!(began.elapsed() >= Duration::from_secs(3), "it waited only {:?}", began.elapsed());
}

#[test]
fn a_restart_needs_no_ledger_and_the_scrub_remembers_its_checks() {
    let _turn = Weight::Light.turn();
    let directory = tempfile::tempdir().unwrap();
    let mut node = NodePlan::new(directory.path(), "a").start();
    node.wait_ready();
    let record = |hours: u64| Record { at: now_nanos() - hours * 3_600_000_000_000, line: format!("line {hours}") };
    Protocol::LokiProtobuf.push_well(&node.client(), "month", &Vec::from_iter((0..50).map(record)));
    let is_old = |reply: &Reply| reply.json()["repair"]["oldest_check_seconds_ago"].as_u64() >= Some(3);
    eventually(SHORT_TIMEOUT, "the first batches are three seconds old", || {
        node.client().get("/logmesh/v1/status").ok().filter(is_old)
    });
    node.terminate();
    node.start();
    node.wait_ready();
    // The node records its own start.
    assert!(node.client().metric("logmesh_store_unsummarized_segments").unwrap() < 5.0);
    eventually(SHORT_TIMEOUT, "the node has its last checks", || {
        node.client().get("/logmesh/v1/status").ok().filter(is_old)
    });
}

fn count(client: &Client) -> Option<Reply> {
    client.get_with("/loki/api/v1/query", &[("query", r#"sum(count_over_time({app="month"}[30d]))"#)]).ok()
}

/// Repeats a request without a pause until it succeeds.
fn first_success(request: impl Fn() -> Option<Reply>) -> Reply {
    let begun = Instant::now();
    loop {
        if let Some(reply) = request().filter(|reply| reply.status == 200) {
            return reply;
        }
        assert!(begun.elapsed() < SHORT_TIMEOUT, "the node does not answer");
    }
}

/// Each hour is a segment with a ledger.
const HOURS: u64 = 600;
