//! The level of new and upgraded meshes, and the releases that it refuses.

use std::path::Path;

use serde_json::{Value, json};

use super::{KEPT, PREVIOUS, PUSH_RECORDS, REFUSED, SEAL_SOON, release_binary, restart_as};
use crate::harness::{
    LONG_TIMEOUT, Mesh, Node, NodePlan, Protocol, Record, Weight, eventually, find_all, free_address, records,
};
use crate::storage::damage::wait_sealed;

#[test]
fn a_new_mesh_is_at_the_newest_level_and_a_new_node_takes_it() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[]);
    mesh.nodes.push(mesh.plan("c").start());
    let alone = NodePlan::new(mesh.directory(), "alone").start();
    mesh.nodes.iter().chain([&alone]).for_each(|node| wait_level(node, 8, &[]));
    assert!(mesh.client(2).run("status").contains("\nlevel     8\n"));
    mesh.nodes.iter_mut().for_each(Node::kill9);
    mesh.nodes[2].start();
    assert_eq!(eventually(LONG_TIMEOUT, "c answers", || level(&mesh.nodes[2]))["number"], 8);
}

#[test]
fn a_new_node_does_not_rise_while_a_seed_is_silent() {
    let _turn = Weight::Light.turn();
    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    let plan = NodePlan { seeds: vec![free_address().to_string()], ..NodePlan::new(directory.path(), "a") };
    let node = plan.set(RISE_AFTER, "1s").start();
    node.wait_unready("refuses connections");
    assert_eq!(level(&node), Some(json!({ "number": 7, "next": 8, "waits_for": [], "rises_in_seconds": null })));
}

#[test]
fn a_restore_brings_no_deletion_that_the_previous_level_lacks() {
    let _turn = Weight::Light.turn();
    let risen = Mesh::start(1, &[]);
    let place = risen.directory().join("backups");
    assert_eq!(risen.client(0).post("/logmesh/v1/lines?app=web", &[], b"hunter2\n").unwrap().status, 204);
    risen.client(0).run("delete --text hunter2 --yes");
    risen.client(0).run(&format!("backup --to {}", place.display()));
    let node = NodePlan { seeds: vec![free_address().to_string()], ..NodePlan::new(risen.directory(), "late") }.start();
    node.wait_unready("refuses connections");
    let said = node.client().run_expecting(1, &format!("restore --retry-for 1ms --from {}", place.display()));
    assert!(said.contains("is off until the level of the mesh rises"), "{said}");
    assert_eq!(node.client().json("/loki/api/v1/delete"), json!([]));
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn the_level_rises_after_the_last_upgrade_and_then_refuses_the_previous_release() {
    let (previous, _turn) = (release_binary(PREVIOUS), Weight::Light.turn());
    let mut mesh = Mesh::start_release(3, &previous, &[]);
    let pushed = push(&mesh.nodes[2]);
    restart_as(&mut mesh, 1, None);
    mesh.nodes[2].terminate();
    mesh.nodes[0].plan = mesh.nodes[0].plan.clone().set(RISE_AFTER, "3s");
    restart_as(&mut mesh, 0, None);
    wait_level(&mesh.nodes[0], 7, &["c"]);
    let shown = mesh.client(1).run("status");
    assert!(shown.contains("level     7; the rise to 8 waits for c to run this release"), "{shown}");

    mesh.nodes[2].plan.binary = None;
    mesh.nodes[2].start();
    mesh.nodes.iter().for_each(|node| wait_level(node, 8, &[]));
    mesh.wait_met();
    find_all(&mesh.client(0), KEPT).assert_complete();
    check_refused(&mut mesh, 2, &previous, pushed);
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn a_member_of_an_even_older_release_is_refused_at_the_previous_level() {
    let (older, _turn) = (release_binary(REFUSED), Weight::Light.turn());
    let mut mesh = Mesh::start_release(2, &older, &[]);
    let pushed = push(&mesh.nodes[1]);
    mesh.nodes[0].terminate();
    mesh.nodes[0].plan.binary = None;
    mesh.nodes[0].start();
    wait_level(&mesh.nodes[0], 7, &["b"]);
    check_refused(&mut mesh, 1, &older, pushed);
}

/// Restarts the member `at` with a release that node a refuses. It must keep its records until its upgrade.
fn check_refused(mesh: &mut Mesh, at: usize, release: &Path, mut pushed: Vec<Record>) {
    mesh.nodes[at].terminate();
    mesh.nodes[at].plan.binary = Some(release.to_owned());
    mesh.nodes[at].start();
    mesh.nodes[at].wait_unready("upgrade the older");
    pushed.extend(push(&mesh.nodes[at]));
    mesh.wait_member(0, &mesh.nodes[at].plan.name, "refused");
    let shown = mesh.client(0).run("status");
    assert!(shown.contains("it runs an older release") && shown.contains("upgrade it to"), "{shown}");
    let reply = mesh.client(0).get_with("/loki/api/v1/query_range", &[("query", KEPT)]).expect("the node answers");
    assert!(!reply.is_complete(), "{}", reply.text());

    restart_as(mesh, at, None);
    eventually(LONG_TIMEOUT, "answers are complete again", || {
        mesh.client(0).get_with("/loki/api/v1/query_range", &[("query", KEPT)]).ok()?.is_complete().then_some(())
    });
    find_all(&mesh.client(0), KEPT).assert_has(pushed.iter().map(|record| record.line.as_str()));
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn a_node_that_joins_the_previous_release_takes_its_level_and_can_go_back() {
    let (previous, _turn) = (release_binary(PREVIOUS), Weight::Light.turn());
    let mut mesh = Mesh::start_release(1, &previous, &[]);
    // A package starts a node alone, before `logmesh join` gives it seeds.
    let seeded = SEAL_SOON.iter().fold(mesh.plan("b"), |plan, (name, value)| plan.set(name, value));
    let mut node = NodePlan { seeds: Vec::new(), ..seeded.clone() }.start();
    wait_level(&node, 8, &[]);
    node.terminate();
    mesh.nodes.extend([seeded.start(), mesh.plan("c").start()]);
    mesh.wait_met();
    mesh.nodes[1..].iter().for_each(|node| wait_level(node, 7, &["a"]));

    let pushed = push(&mesh.nodes[1]);
    wait_sealed(&mesh.client(1));
    restart_as(&mut mesh, 1, Some(previous));
    [0, 2].into_iter().for_each(|at| mesh.nodes[at].kill9());
    find_all(&mesh.client(1), KEPT).assert_has(pushed.iter().map(|record| record.line.as_str()));
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn a_clean_stop_excuses_no_store_that_is_lost_after_the_way_back() {
    let (previous, _turn) = (release_binary(PREVIOUS), Weight::Light.turn());
    let mut mesh = Mesh::start_release(2, &previous, &[]);
    restart_as(&mut mesh, 1, None);
    restart_as(&mut mesh, 1, Some(previous));
    let node = &mut mesh.nodes[1];
    node.kill9();
    std::fs::remove_dir_all(node.plan.data.join("store")).expect("the store exists");
    node.plan.binary = None;
    node.restart();
    assert!(node.client().run_expecting(1, "status --check").contains("has lost its store"));
}

/// Tells whether a node of either release still works with the previous one.
pub(super) fn knows_previous_level(node: &Node) -> bool {
    ["3-7", "7-8"].map(Value::from).contains(&node.client().json("/logmesh/v1/status")["message_versions"])
}

/// Waits until a node is at this level, and its rise waits for these nodes.
pub(super) fn wait_level(node: &Node, number: u8, waits_for: &[&str]) {
    eventually(LONG_TIMEOUT, &format!("{} is at level {number}, and waits for {waits_for:?}", node.plan.name), || {
        level(node).filter(|level| level["number"] == number && level["waits_for"] == json!(waits_for))
    });
}

fn level(node: &Node) -> Option<Value> {
    Some(node.client().try_json("/logmesh/v1/status")?["level"].take())
}

fn push(node: &Node) -> Vec<Record> {
    let pushed = records(PUSH_RECORDS);
    Protocol::LokiJson.push_well(&node.client(), "kept", &pushed);
    pushed
}

pub(super) const RISE_AFTER: &str = "LOGMESH_RISE_AFTER";
