//! A new forwarder whose members are down stays writable, and shows no record before it has passed the rules of the mesh.

use std::collections::BTreeSet;
use std::fs;

use logmesh_store::damage::search;
use serde_json::{Value, json};

use super::delivery::{APP, bulky, host, push_new_records};
use super::harness::{
    accepting, assert_arrive_once, collecting, create_key, forwarder_plan, members, wait_confirmed, wait_problem,
};
use crate::harness::{
    Mesh, Node, NodePlan, Protocol, Record, SHORT_TIMEOUT, Weight, count, eventually, find_all, now_nanos,
};

#[test]
fn records_wait_for_the_rules_across_a_stop_and_a_kill() {
    let _turn = Weight::Light.turn();
    let (mut mesh, plan) = stopped_mesh(&json!({}));
    let mut web = start_holding(plan);
    let found = find_all(&web.client(), APP);
    assert!(found.lines.is_empty() && !found.complete, "{found:?}");
    assert_eq!(wait_problem(&web, "holds back its records")["unconfirmed_batches"], 1);
    assert!(web.terminate().success());
    assert!(web.log().contains("stopping before members have all records"));

    web.restart();
    let foreign = web.client().post("/logmesh/v1/lines?app=a", &[("x-scope-orgid", "bank")], b"line").unwrap();
    assert_eq!(foreign.status, 204);
    let strict = web.client().post("/logmesh/v1/lines?app=strict&copies=2&strict=true", &[], b"line").unwrap();
    assert_eq!((strict.status, strict.copies()), (503, 1));
    web.kill9();
    mesh.nodes[0].restart();
    web.restart();
    wait_problem(&web, "members refuse records in 1 batches");
    [&mesh.nodes[0], &web].into_iter().for_each(wait_redacted);
    eventually(SHORT_TIMEOUT, "the release ends", || web.log().contains("have passed the rules").then_some(()));
    assert_eq!(search(mesh.directory(), SECRET), BTreeSet::new());
}

#[test]
fn a_forwarder_that_starts_offline_collects_and_sends_its_backlog_later() {
    let _turn = Weight::Light.turn();
    let mut mesh = members(1);
    let (key, log) = (create_key(&mesh, &json!({})), mesh.directory().join("shop.log"));
    mesh.nodes[0].kill9();
    fs::write(&log, String::from_iter((0..500).map(|number| format!("line {number}\n")))).unwrap();
    let mut web = collecting(forwarder_plan(&mesh, "web", &key), &log).start();
    web.wait_ready();
    let mut sent = push_new_records(&web, 300);
    let old = |hours: u64| Record { at: now_nanos() - hours * 3_600_000_000_000, line: format!("{hours} hours old") };
    sent.extend([old(2), old(3)]);
    Protocol::LokiJson.push_well(&web.client(), "shop", &sent[300..]);
    let collected = r#"{filename=~".*shop.log"}"#;
    eventually(SHORT_TIMEOUT, "the file is collected", || search(&web.plan.data, "line 499").pop_first());
    assert_ne!(wait_problem(&web, "cannot enrol")["unsent_batches"], 0);
    assert!(web.client().metric("logmesh_forward_unconfirmed_bytes") > Some(0.0));

    web.kill9();
    mesh.nodes[0].restart();
    web.restart();
    assert_arrive_once(&mesh.client(0), APP, &sent);
    wait_confirmed(&web);
    assert_eq!(count(&mesh.client(0), collected), 500);
    eventually(SHORT_TIMEOUT, "it has caught up", || host(&mesh, "web")["included_until"].is_string().then_some(()));
}

#[test]
fn held_records_count_for_the_budget() {
    let _turn = Weight::Light.turn();
    let (mut mesh, plan) = stopped_mesh(&json!({}));
    let mut web = plan.set("LOGMESH_FORWARD_DISK_MAX", "1MiB").start();
    web.wait_ready();
    let mut sent = Vec::new();
    let refused = eventually(SHORT_TIMEOUT, "the budget is full", || {
        let more = bulky(100);
        let reply = Protocol::LokiJson.push(&web.client(), "shop", &more, "").unwrap();
        sent.extend(more.into_iter().filter(|_| reply.status == 204));
        Some(reply).filter(|reply| reply.status != 204)
    });
    assert_eq!((refused.status, count(&web.client(), APP)), (507, 0));
    web.kill9();
    web.restart();
    wait_problem(&web, "fill forward.disk_max");
    mesh.nodes[0].restart();
    assert_arrive_once(&mesh.client(0), APP, &sent);
    assert_eq!(wait_confirmed(&web)["problems"], json!([]));
}

#[test]
fn a_short_lived_host_that_enrols_while_it_stops_delivers_its_held_records() {
    let _turn = Weight::Light.turn();
    let (mut mesh, plan) = stopped_mesh(&json!({ "forget_after_seconds": 600 }));
    let mut web = start_holding(plan);
    let client = web.client();
    std::thread::scope(|scope| {
        scope.spawn(|| assert!(web.terminate().success()));
        let is_stopping = || client.try_json("/logmesh/v1/status").is_none_or(|status| status["state"] == "stopping");
        eventually(SHORT_TIMEOUT, "it stops", || is_stopping().then_some(()));
        // A host that will return stops trying after this time.
        std::thread::sleep(std::time::Duration::from_secs(5));
        mesh.nodes[0].restart();
    });
    wait_redacted(&mesh.nodes[0]);
    assert_eq!(host(&mesh, "web")["state"], "stopped");
    assert_eq!(search(mesh.directory(), SECRET), BTreeSet::new());
}

#[test]
fn a_change_of_the_role_keeps_held_records() {
    let _turn = Weight::Light.turn();
    let (mut mesh, plan) = stopped_mesh(&json!({}));
    let mut web = start_holding(plan);
    web.kill9();
    // The store of a forwarder that has enrolled would be emptied.
    let identity = web.plan.data.join("forwarder.json");
    fs::write(&identity, r#"{"credential":"any"}"#).unwrap();
    let mut member = accepting(mesh.plan("web")).start();
    assert!(!member.wait_exit(SHORT_TIMEOUT).success() && member.log().contains("cannot change its role yet"));

    fs::remove_file(identity).unwrap();
    mesh.nodes[0].restart();
    member.restart();
    wait_redacted(&mesh.nodes[0]);
}

/// Returns a stopped mesh with a rule, and the plan of a forwarder whose key has these terms.
fn stopped_mesh(terms: &Value) -> (Mesh, NodePlan) {
    let mut mesh = members(1);
    mesh.client(0).run(r"rules add sessions --redact --regex session=(?P<secret>\w+) --yes");
    let plan = forwarder_plan(&mesh, "web", &create_key(&mesh, terms));
    mesh.nodes[0].kill9();
    (mesh, plan)
}

fn start_holding(plan: NodePlan) -> Node {
    let mut web = plan.start();
    web.wait_ready();
    let reply = web.client().post("/logmesh/v1/lines?app=shop", &[], format!("session={SECRET} x").as_bytes());
    assert_eq!(reply.unwrap().status, 204);
    web
}

fn wait_redacted(node: &Node) {
    let lines = eventually(SHORT_TIMEOUT, "the line arrives", || {
        Some(find_all(&node.client(), APP).lines).filter(|lines| !lines.is_empty())
    });
    assert_eq!(Vec::from_iter(lines), [("session=[redacted] x".to_owned(), 1)]);
}

const SECRET: &str = "hunter2Zq7xK";
