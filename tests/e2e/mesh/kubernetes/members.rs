//! Members that come and go with their pods and hosts.

use std::io::{Read, Write};
use std::time::Instant;

use serde_json::{Value, json};

use crate::harness::{
    ApiServer, Condition, LONG_TIMEOUT, Mesh, Node, Protocol, Record, SHORT_TIMEOUT, Weight, eventually, find_all,
    records, wait_event,
};

#[test]
fn a_pod_that_has_left_keeps_running_after_a_restart_and_joins_on_request() {
    let (_turn, api, pushed) = (Weight::Light.turn(), ApiServer::start(), records(20));
    let mut mesh = start_pods(&api, 2, &[("LOGMESH_COPIES", "1")]);
    Protocol::LokiJson.push_well(&mesh.client(1), "kept", &pushed[..10]);
    assert!(!success_and_output(&mesh.nodes[1], &["leave", "--undo"]).0);
    assert!(success_and_output(&mesh.nodes[1], &["leave", "--wait"]).0);
    mesh.nodes[1].terminate();
    mesh.nodes[1].restart();
    wait_problem(&mesh.nodes[1], "logmesh leave --undo");
    Protocol::LokiJson.push_well(&mesh.client(1), "kept", &pushed[10..]);
    wait_complete(&mesh.nodes[1], &pushed);
    assert!(success_and_output(&mesh.nodes[0], &["limits", "set", "records_per_second", "4321"]).0);
    eventually(SHORT_TIMEOUT, "policies arrive", || {
        success_and_output(&mesh.nodes[1], &["limits", "show"]).1.contains("4321").then_some(())
    });
    mesh.nodes[1].kill9();
    mesh.wait_member(0, "s-1", "departed");
    wait_complete(&mesh.nodes[0], &pushed);

    mesh.nodes[1].restart();
    assert!(success_and_output(&mesh.nodes[1], &["leave", "--undo"]).0);
    mesh.wait_member(0, "s-1", "live");
    mesh.wait_met();
    wait_complete(&mesh.nodes[1], &pushed);
}

#[test]
fn a_stopping_node_is_unready_but_serves_until_a_second_signal() {
    let (_turn, pushed) = (Weight::Light.turn(), records(5));
    let mut mesh = Mesh::start(1, &[("LOGMESH_STOP_DELAY", "5m")]);
    let (client, node) = (mesh.client(0), &mut mesh.nodes[0]);
    let mut kept_alive = client.connect();
    node.signal("TERM");
    node.wait_unready("stopping");
    Protocol::LokiJson.push_well(&client, "kept", &pushed);
    wait_complete(node, &pushed);
    let mut answer = String::new();
    kept_alive.write_all(b"GET /live HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    kept_alive.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200") && answer.contains("connection: close"), "{answer}");

    // The preface, empty SETTINGS, and HEADERS with GET http://localhost/live.
    let mut http2 = client.connect();
    http2.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").unwrap();
    http2.write_all(b"\0\0\x14\x01\x05\0\0\0\x01\x82\x86\x04\x05/live\x01\x09localhost").unwrap();
    let (mut head, mut kinds) = ([0; 9], Vec::new());
    while !(kinds.contains(&HEADERS) && kinds.contains(&GOAWAY)) {
        http2.read_exact(&mut head).unwrap();
        http2.read_exact(&mut vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))]).unwrap();
        kinds.push(head[3]);
    }
    drop(http2);
    assert!(node.terminate().success());
}

#[test]
fn all_answers_of_ready_members_are_complete_during_a_rollout() {
    let (_turn, api, pushed) = (Weight::Heavy.turn(), ApiServer::start(), records(60));
    let mut mesh = start_pods(&api, 3, &[("LOGMESH_STOP_DELAY", "2s")]);
    let clients = [0, 1, 2].map(|at| mesh.client(at));
    clients
        .iter()
        .zip(pushed.chunks(20))
        .for_each(|(client, part)| _ = Protocol::LokiJson.push_well(client, "kept", part));
    std::thread::scope(|scope| {
        let rollout = scope.spawn(|| {
            for node in &mut mesh.nodes {
                assert!(node.terminate().success());
                node.restart();
            }
        });
        for client in clients.iter().cycle().take_while(|_| !rollout.is_finished()) {
            if client.get("/ready").is_ok_and(|reply| reply.status == 200) {
                let found = find_all(client, KEPT);
                found.assert_complete();
                assert_eq!(found.lines.len(), pushed.len());
            }
        }
    });
}

#[test]
fn the_zone_comes_from_the_host_and_survives_an_outage() {
    let (_turn, api) = (Weight::Light.turn(), ApiServer::start());
    let label = |labels: Value| api.put("nodes", json!({ "metadata": { "name": "host", "labels": labels } }));
    label(json!({ "zone": "east" }));
    let settings = [("LOGMESH_KUBERNETES_ZONE_LABEL", "zone"), ("LOGMESH_COLLECT_KUBERNETES_NODE", "host")];
    let mut mesh = start_pods(&api, 1, &settings);
    let restart = |node: &mut Node| {
        node.kill9();
        node.restart();
        node.client().json("/logmesh/v1/members")[0]["zone"].clone()
    };
    let (node, began) = (&mut mesh.nodes[0], Instant::now());
    api.set_condition(Condition::Refusing(403));
    assert_eq!(restart(node), "east");
    assert!(began.elapsed().as_secs() < 20);
    wait_problem(node, "RBAC");
    label(json!({ "zone": "west" }));
    api.set_condition(Condition::Serving);
    wait_problem(node, "without the zone west");
    assert_eq!(restart(node), "west");
    label(json!({}));
    assert_eq!(restart(node), "west");
    assert_eq!(node.client().json("/logmesh/v1/status")["kubernetes_problems"], json!([]));
}

#[test]
fn members_leave_when_their_set_shrinks_and_return_when_it_grows() {
    let (_turn, api, pushed) = (Weight::Light.turn(), ApiServer::start(), records(30));
    scale(&api, 3);
    let mut mesh = start_pods(&api, 3, &[("LOGMESH_COPIES", "1"), SET]);
    (0..3).for_each(|at| _ = Protocol::LokiJson.push_well(&mesh.client(at), "kept", &pushed[10 * at..][..10]));
    scale(&api, 1);
    mesh.nodes[1..].iter().for_each(|node| node.signal("TERM"));
    for at in 1..3 {
        assert!(mesh.nodes[at].wait_exit(LONG_TIMEOUT).success());
        mesh.wait_member(0, &format!("s-{at}"), "departed");
    }
    wait_complete(&mesh.nodes[0], &pushed);
    scale(&api, 3);
    std::fs::remove_dir_all(&mesh.nodes[2].plan.data).unwrap();
    (1..3).for_each(|at| mesh.nodes[at].start());
    mesh.wait_met();
    wait_complete(&mesh.nodes[2], &pushed);
}

#[test]
fn a_member_stays_if_its_set_ends_or_cannot_be_read_or_grows_again() {
    let (_turn, api) = (Weight::Light.turn(), ApiServer::start());
    let mut mesh = start_pods(&api, 2, &[SET]);
    Protocol::LokiJson.push_well(&mesh.client(1), "kept", &records(5));
    for (replicas, condition) in [(0, Condition::Serving), (1, Condition::Down)] {
        scale(&api, replicas);
        api.set_condition(condition);
        assert!(mesh.nodes[1].terminate().success());
        assert!(!mesh.nodes[1].log().contains("scaled down"));
        mesh.nodes[1].restart();
    }
    api.set_condition(Condition::Serving);
    mesh.nodes[0].kill9();
    mesh.wait_member(1, "s-0", "away");
    mesh.nodes[1].signal("TERM");
    eventually(SHORT_TIMEOUT, "it waits", || mesh.nodes[1].log().contains("wait for s-0").then_some(()));
    scale(&api, 2);
    assert!(mesh.nodes[1].wait_exit(LONG_TIMEOUT).success());
    (0..2).for_each(|at| mesh.nodes[at].start());
    mesh.wait_met();
    assert_eq!(mesh.client(1).json("/logmesh/v1/status")["state"], "running");
}

#[test]
fn deleted_and_replaced_hosts_are_forgotten_but_not_during_an_outage() {
    let (_turn, api, pushed) = (Weight::Light.turn(), ApiServer::start(), records(10));
    (0..3).for_each(|at| api.put("nodes", json!({ "metadata": { "name": format!("s-{at}") } })));
    let mut mesh = start_pods(&api, 4, &[FORGET]);
    Protocol::LokiJson.push_well(&mesh.client(3), "kept", &pushed);
    mesh.wait_converged(LONG_TIMEOUT);
    api.set_condition(Condition::Down);
    (2..4).for_each(|at| mesh.nodes[at].kill9());
    std::fs::remove_dir_all(&mesh.nodes[2].plan.data).unwrap();
    mesh.nodes[2].start();
    wait_problem(&mesh.nodes[0], "cannot reach the API server");
    wait_event(&mesh.client(0), "forgotten", "another member has taken its name");
    mesh.wait_member(0, "s-3", "away");
    api.set_condition(Condition::Serving);
    wait_event(&mesh.client(0), "forgotten", "its host was deleted");
    wait_complete(&mesh.nodes[0], &pushed);
    eventually(LONG_TIMEOUT, "no problems", || {
        success_and_output(&mesh.nodes[0], &["status", "--check"]).0.then_some(())
    });
}

#[test]
fn members_that_are_scaled_away_while_down_are_forgotten_only_if_a_copy_remains() {
    let (_turn, api) = (Weight::Light.turn(), ApiServer::start());
    let mut mesh = start_pods(&api, 4, &[("LOGMESH_COPIES", "2"), SET, FORGET]);
    (2..4).for_each(|at| mesh.nodes[at].kill9());
    scale(&api, 2);
    wait_problem(&mesh.nodes[0], "although its StatefulSet was scaled down, because 2 of the members are away");
    assert!(!find_all(&mesh.client(0), KEPT).complete);
    mesh.nodes[2].start();
    wait_event(&mesh.client(0), "forgotten", "s-3");
    wait_complete(&mesh.nodes[0], &[]);
}

/// Starts members with the names `s-0`, `s-1` and so on.
fn start_pods(api: &ApiServer, count: usize, settings: &[(&str, &str)]) -> Mesh {
    Mesh::start_changed(count, settings, |at, plan| {
        *plan = api.in_pod(plan.clone());
        plan.name = format!("s-{at}");
    })
}

fn scale(api: &ApiServer, replicas: u64) {
    api.put(
        "statefulsets",
        json!({ "metadata": { "namespace": "logmesh", "name": "s" }, "spec": { "replicas": replicas } }),
    );
}

/// Runs a command for a node. Returns whether it has succeeded, and its output.
fn success_and_output(node: &Node, arguments: &[&str]) -> (bool, String) {
    let (code, shown, _) = node.client().run_with_streams(arguments);
    (code == Some(0), shown)
}

fn wait_problem(node: &Node, text: &str) {
    eventually(LONG_TIMEOUT, text, || {
        Some(success_and_output(node, &["status", "--check"]))
            .filter(|(is_fine, shown)| !is_fine && shown.contains(text))
    });
}

fn wait_complete(node: &Node, pushed: &[Record]) {
    let found = eventually(LONG_TIMEOUT, "a complete answer", || {
        Some(find_all(&node.client(), KEPT)).filter(|found| found.complete)
    });
    found.assert_has(pushed.iter().map(|record| record.line.as_str()));
}

const KEPT: &str = r#"{app="kept"}"#;
const SET: (&str, &str) = ("LOGMESH_KUBERNETES_STATEFUL_SET", "s");
const FORGET: (&str, &str) = ("LOGMESH_KUBERNETES_FORGET_HOSTS", "true");
/// Types of HTTP/2 frames (RFC 9113, section 6).
const HEADERS: u8 = 1;
const GOAWAY: u8 = 7;
