//! New nodes whose seeds are down: they stay writable, and their records pass the rules of the mesh before anyone sees them.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::net::TcpStream;

use logmesh_store::damage::search;
use serde_json::json;

use crate::harness::{
    Client, LONG_TIMEOUT, Mesh, Node, SHORT_TIMEOUT, Weight, eventually, find_all, free_address, now_nanos,
};

#[test]
fn pushes_files_and_listeners_wait_for_the_rules_across_a_kill() {
    let _turn = Weight::Light.turn();
    let (mut mesh, logs, syslog) = (stopped_mesh_with_rules(), tempfile::tempdir().unwrap(), free_address());
    fs::write(logs.path().join("a.log"), format!("collected password={SECRET}\n")).unwrap();
    let mut new = (mesh.plan("new").set("LOGMESH_LISTEN_ENDPOINTS", &format!("syslog+tcp://{syslog}")))
        .set("LOGMESH_COLLECT_ENABLED", "true")
        .set("LOGMESH_COLLECT_SOURCES", "none")
        .set("LOGMESH_COLLECT_PATHS", logs.path().join("*.log").to_str().unwrap())
        .start();
    new.wait_unready("ever answered");
    TcpStream::connect(syslog).unwrap().write_all(format!("<14>heard password={SECRET}\n").as_bytes()).unwrap();
    push(&new.client(), &["pushed", "noise"]);
    let is_durable = |word| !search(&new.plan.data, &format!("{word} password=")).is_empty();
    eventually(SHORT_TIMEOUT, "all lines are on the disk", || {
        (is_durable("collected") && is_durable("heard")).then_some(())
    });
    assert_holds(&new);

    new.kill9();
    mesh.nodes[0].restart();
    new.restart();
    let lines = wait_complete(&mesh.client(0));
    assert_eq!(lines, ["collected", "heard", "pushed"].map(redacted), "each line is there once");
    assert_eq!(search(mesh.directory(), SECRET), BTreeSet::new());
}

#[test]
fn new_nodes_that_meet_only_each_other_wait_for_the_silent_seed() {
    let _turn = Weight::Light.turn();
    let mut mesh = stopped_mesh_with_rules();
    let [mut first, mut second] = ["first", "second"].map(|name| mesh.plan(name));
    first.seeds.push(second.mesh.to_string());
    second.seeds = vec![first.mesh.to_string()];
    let [first, mut second] = [first, second].map(|plan| plan.start());
    eventually(SHORT_TIMEOUT, "they meet", || second.log().contains("reached the mesh").then_some(()));
    push(&second.client(), &["pushed"]);
    assert_holds(&second);
    assert!(!find_all(&first.client(), ALL).complete);
    assert!(first.log().contains("only new nodes answer"));
    assert!(second.client().run_expecting(1, "leave").contains("no other node can take"));
    assert!(second.terminate().success());
    assert!(!find_all(&first.client(), ALL).complete, "the stop is not clean");

    second.start();
    mesh.nodes[0].restart();
    assert_eq!(wait_complete(&first.client()), [redacted("pushed")]);
    assert_eq!(search(mesh.directory(), SECRET), BTreeSet::new());
}

#[test]
fn held_lines_are_cut_after_the_rules() {
    let _turn = Weight::Light.turn();
    let mut mesh = stopped_mesh_with_rules();
    let mut new = mesh.plan("new").set("LOGMESH_LIMITS_LINE_BYTES_MAX", "1KiB").start();
    new.wait_unready("ever answered");
    // Wherever the end of a cut line begins, one of these has its name before that place, and its secret after it.
    let lines =
        (0..1_000).step_by(5).map(|after| format!("{} password={SECRET} {}", "a".repeat(2_000), "z".repeat(after)));
    let entries = lines.map(|line| [now_nanos().to_string(), line]);
    let streams = json!([{ "stream": { "service_name": "shop" }, "values": Vec::from_iter(entries) }]);
    assert!(new.client().try_push(None, &streams).text().contains("200 records were stored, but cut"));
    mesh.nodes[0].restart();
    new.wait_ready();
    let found =
        eventually(LONG_TIMEOUT, "a complete answer", || Some(find_all(&new.client(), ALL)).filter(|it| it.complete));
    assert_eq!(found.lines.values().sum::<u64>(), 200, "no line is split");
    assert!(found.lines.keys().all(|line| line.len() <= 1024 && !line.contains(&SECRET[5..])));
}

#[test]
fn a_wiped_node_waits_for_the_rules_again() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[]);
    mesh.client(0).run("rules add passwords --redact --preset password --yes");
    mesh.nodes.iter_mut().for_each(Node::kill9);
    fs::remove_dir_all(mesh.nodes[1].plan.data.join("store")).unwrap();
    mesh.nodes[1].start();
    mesh.nodes[1].wait_unready("ever answered");
    push(&mesh.client(1), &["pushed"]);
    mesh.nodes[0].restart();
    mesh.nodes[1].wait_ready();
    mesh.client(1).run("forget --damaged --force");
    assert_eq!(wait_complete(&mesh.client(0)), [redacted("pushed")]);
}

#[test]
fn a_node_that_becomes_its_only_seed_releases_its_records() {
    let _turn = Weight::Light.turn();
    let mesh = stopped_mesh_with_rules();
    let mut new = mesh.plan("new").start();
    new.wait_unready("ever answered");
    push(&new.client(), &["pushed"]);
    assert!(new.terminate().success());
    new.plan.seeds = vec![new.plan.mesh.to_string()];
    new.restart();
    assert_eq!(wait_complete(&new.client()), [format!("pushed password={SECRET}")]);
}

#[test]
fn held_records_of_any_age_are_stored() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, &[]);
    for (class, keep) in [("short", "1d"), ("long", "90d")] {
        mesh.client(0).run(&format!("retention set {class} --keep {keep} --yes")[..]);
        mesh.client(0).run(&format!("retention assign {class} --selector {{index=`{class}`}} --yes")[..]);
    }
    mesh.nodes[0].kill9();
    let new = mesh.plan("new").start();
    new.wait_unready("ever answered");
    let (now, day) = (now_nanos(), 86_400_000_000_000);
    for (index, days) in [("short", 3), ("long", 40), ("long", 100), ("other", 40)] {
        let time = jiff::Timestamp::from_nanosecond((now - days * day).into()).unwrap();
        let document = json!({ "@timestamp": time.to_string(), "message": format!("{index} {days}") });
        let body = format!("{}\n{document}\n", json!({ "create": { "_index": index } }));
        let reply = new
            .client()
            .post("/elasticsearch/_bulk", &[("content-type", "application/x-ndjson")], body.as_bytes())
            .unwrap();
        assert_eq!(reply.json()["items"][0]["create"]["status"], 201, "{}", reply.text());
    }
    mesh.nodes[0].restart();
    assert_eq!(wait_complete(&mesh.client(0)), ["long 100", "other 40", "short 3"]);
    assert_eq!(find_all(&mesh.client(0), r#"{index=~".+"} | original_timestamp != """#).lines.len(), 3);
    let older = mesh.client(0).run(&["query", r#"{index="long"}"#, "--since", "41d"]);
    assert!(older.contains("long 40"), "{older}");
}

#[test]
fn a_node_with_logs_of_its_own_joins_a_mesh_with_other_rules_only_with_consent() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    mesh.client(0).run("rules add passwords --redact --preset password --yes");
    let [mut unruled, mut ruled] = ["unruled", "ruled"].map(|name| {
        let mut plan = mesh.plan(name);
        let seeds = std::mem::take(&mut plan.seeds);
        let mut node = plan.start();
        node.wait_ready();
        if name == "ruled" {
            node.client().run("rules add passwords --redact --preset password --yes");
        }
        push(&node.client(), &[name]);
        assert!(node.terminate().success());
        node.plan.seeds = seeds;
        node.start();
        node
    });
    ruled.wait_ready();
    unruled.wait_unready("node.with_unredacted_logs");
    push(&unruled.client(), &["held"]);
    assert_eq!(wait_complete(&mesh.client(0)), [redacted("ruled")]);

    assert!(unruled.terminate().success());
    unruled.plan = unruled.plan.clone().set("LOGMESH_WITH_UNREDACTED_LOGS", "true");
    unruled.restart();
    unruled.wait_ready();
    let all = [redacted("held"), redacted("ruled"), format!("unruled password={SECRET}")];
    assert_eq!(wait_complete(&unruled.client()), all);
}

fn stopped_mesh_with_rules() -> Mesh {
    let mut mesh = Mesh::start(1, &[]);
    mesh.client(0).run("rules add passwords --redact --preset password --yes");
    mesh.client(0).run("rules add noise --drop --regex ^noise --yes");
    mesh.nodes[0].kill9();
    mesh
}

fn push(client: &Client, words: &[&str]) {
    let entry = |word| [now_nanos().to_string(), format!("{word} password={SECRET}")];
    client.push(&json!({ "service_name": "shop" }), Vec::from_iter(words.iter().map(entry)));
}

fn assert_holds(node: &Node) {
    let found = find_all(&node.client(), ALL);
    assert!(found.lines.is_empty() && !found.complete, "{found:?}");
    assert!(found.warnings.concat().contains("holds back records"), "{found:?}");
}

/// Returns the lines of the first complete answer.
fn wait_complete(client: &Client) -> Vec<String> {
    let found = eventually(LONG_TIMEOUT, "a complete answer", || Some(find_all(client, ALL)).filter(|it| it.complete));
    assert!(found.lines.values().all(|count| *count == 1), "{found:?}");
    found.lines.into_keys().collect()
}

fn redacted(word: &str) -> String {
    format!("{word} password=[redacted]")
}

const ALL: &str = r#"{service_name=~".+"}"#;
const SECRET: &str = "hunter2Zq7xK";
