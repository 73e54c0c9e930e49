//! Members notice and report each problem of a forwarder, and recover when it ends.

use std::fs;
use std::process::Command;

use serde_json::json;

use super::delivery::{APP, host, push_new_records};
use super::harness::{
    accepting, assert_arrive_once, collecting, create_key, forwarder_plan, members, start_forwarder, wait_confirmed,
    wait_problem,
};
use crate::harness::webhook::Webhook;
use crate::harness::{
    Certificate, Mesh, Node, Received, SHORT_TIMEOUT, Tail, Weight, eventually, now_nanos, shifted_clock,
};

/// Waits until the header about forwarders has one of these values. Returns the warnings.
pub(super) fn wait_arrival(mesh: &Mesh, values: &str) -> String {
    eventually(SHORT_TIMEOUT, &format!("forwarders are {values}"), || {
        let reply = mesh.client(0).get_with("/loki/api/v1/query_range", &[("query", APP)]).ok()?;
        values.contains(reply.header("logmesh-forwarders")?).then(|| reply.warnings())
    })
}

/// Waits until the list of hosts and the status of a member both show a problem.
pub(super) fn wait_reported(mesh: &Mesh, name: &str, text: &str) {
    eventually(SHORT_TIMEOUT, text, || {
        let status = mesh.client(0).json("/logmesh/v1/status")["forwarders"]["problems"].take();
        [status, host(mesh, name)["notes"].take()].iter().all(|it| it.to_string().contains(text)).then_some(())
    });
}

pub(super) fn wait_state(mesh: &Mesh, name: &str, state: &str) {
    eventually(SHORT_TIMEOUT, &format!("{name} is {state}"), || (host(mesh, name)["state"] == state).then_some(()));
}

pub(super) fn restart_ahead(node: &mut Node, seconds: i64) {
    node.terminate();
    node.plan.settings.extend(shifted_clock((now_nanos() / 1_000_000_000) as i64 + seconds));
    node.restart();
    node.plan.settings.truncate(node.plan.settings.len() - 2);
}

#[test]
fn a_damaged_file_and_a_mistyped_path_reach_members_and_their_alerts() {
    let _turn = Weight::Light.turn();
    let settings = [("LOGMESH_ALERTS_WATCH_AFTER", "5s"), ("LOGMESH_COPIES", "1")];
    let (mesh, webhook) =
        (Mesh::start_changed(1, &settings, |_, plan| *plan = accepting(plan.clone())), Webhook::start());
    mesh.client(0).run(&["alerts", "receiver", "add", "hook", "--webhook", &webhook.url()]);
    let (key, damaged) = (create_key(&mesh, &json!({})), mesh.directory().join("shop.log.1.gz"));
    fs::write(mesh.directory().join("shop.log"), "a line\n").unwrap();
    fs::write(&damaged, [&b"\x1f\x8b\x08\0\0\0\0\0\0\x03"[..], &[0xff; 100]].concat()).unwrap();
    let start =
        |name, path| start_forwarder(collecting(forwarder_plan(&mesh, name, &key), &mesh.directory().join(path)));
    let _nodes = [start("web", "shop.log*"), start("db", "shpo.log")];
    for (name, text) in [("web", "shop.log.1.gz"), ("db", "shpo.log")] {
        wait_reported(&mesh, name, text);
        let is_wanted =
            |labels: &serde_json::Value| labels["alertname"] == "LogmeshCollectionFailing" && labels["host"] == name;
        eventually(SHORT_TIMEOUT, text, || webhook.alerts().into_iter().find(|alert| is_wanted(&alert["labels"])));
    }
    assert_eq!(mesh.client(0).metric("logmesh_forwarders_troubled"), Some(2.0));
    assert!(wait_arrival(&mesh, "late").contains("forwarder web"));
    let bytes = fs::read(&damaged).unwrap();
    fs::remove_file(damaged).unwrap();
    wait_arrival(&mesh, "recent complete");
    fs::write(mesh.directory().join("shop.log.2.gz"), [&bytes[..], b"2"].concat()).unwrap();
    assert!(wait_arrival(&mesh, "late").contains("any of its records"), "the file can have old lines");
}

#[test]
fn a_host_that_stays_away_is_missed_and_a_forgotten_one_can_be_revoked() {
    let (_turn, mesh) = (Weight::Light.turn(), members(1));
    let start = |name, terms| start_forwarder(forwarder_plan(&mesh, name, &create_key(&mesh, &terms)));
    let [mut web, mut spot] = [start("web", json!({})), start("spot", json!({ "forget_after_seconds": 3 }))];
    let mut tail = Tail::open(&mesh.client(0), &[("query", APP)], &[]).unwrap();
    assert!(web.terminate().success() && spot.terminate().success());
    let warnings = wait_arrival(&mesh, "late");
    assert!(warnings.contains("web has been silent") && !warnings.contains("spot"), "{warnings}");
    tail.read_until(&mut Received::default(), SHORT_TIMEOUT, "it warns", |it| it.frame.to_string().contains("silent"));
    eventually(SHORT_TIMEOUT, "it is forgotten", || host(&mesh, "spot").is_null().then_some(()));
    mesh.client(0).run(&["hosts", "revoke", "spot"]);
    spot.restart();
    wait_problem(&spot, "revoked");
}

#[test]
fn a_clone_and_an_emptied_store_are_reported_until_an_operator_gives_them_up() {
    let (_turn, mut mesh) = (Weight::Light.turn(), members(1));
    let mut web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))));
    web.terminate();
    let copy = forwarder_plan(&mesh, "copy", "");
    assert!(Command::new("cp").arg("-aT").args([&web.plan.data, &copy.data]).status().unwrap().success());
    web = start_forwarder(web.plan.clone());
    assert_eq!(host(&mesh, "web")["notes"], json!([]), "a restart is no problem");
    start_forwarder(copy).terminate();
    wait_reported(&mesh, "web", "cloned");
    assert!(wait_arrival(&mesh, "late").contains("a copy of its host"));
    mesh.client(0).run(&["hosts", "discard", "web", "--yes"]);
    wait_arrival(&mesh, "recent complete");

    wait_state(&mesh, "web", "live");
    web.kill9();
    fs::remove_dir_all(web.plan.data.join("store")).unwrap();
    web.restart();
    wait_arrival(&mesh, "late");
    wait_reported(&mesh, "web", "may have lost");
    mesh.nodes[0].terminate();
    mesh.nodes[0].restart();
    wait_state(&mesh, "web", "live");
    wait_reported(&mesh, "web", "may have lost");
    mesh.client(0).run(&["hosts", "discard", "web", "--yes"]);
    wait_arrival(&mesh, "recent complete");
}

#[test]
fn forwarders_recover_after_the_clock_of_their_member_was_ahead() {
    let (_turn, mut mesh) = (Weight::Light.turn(), members(1));
    let key = create_key(&mesh, &json!({}));
    restart_ahead(&mut mesh.nodes[0], 7_200);
    let _web = start_forwarder(forwarder_plan(&mesh, "web", &key));
    wait_arrival(&mesh, "late");
    mesh.nodes[0].terminate();
    mesh.nodes[0].restart();
    wait_state(&mesh, "web", "live");
    assert_eq!((wait_arrival(&mesh, "recent complete"), &host(&mesh, "web")["notes"]), (String::new(), &json!([])));
}

#[test]
fn a_renewed_authority_needs_no_restart() {
    let (_turn, mut mesh) = (Weight::Light.turn(), Mesh::start_secure(|_| ()));
    let authority = mesh.directory().join("members.pem");
    fs::copy(&mesh.certificate().cert, &authority).unwrap();
    let plan = forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({})));
    let web = start_forwarder(plan.set("LOGMESH_FORWARD_CA", &authority.to_string_lossy()));
    let renewed = Certificate::generate(&mesh.directory().join("renewed"));
    fs::copy(&renewed.cert, &authority).unwrap();
    mesh.nodes[0].kill9();
    mesh.nodes[0].plan.tls = Some(renewed);
    mesh.nodes[0].restart();
    assert_arrive_once(&mesh.client(0), APP, &push_new_records(&web, 10));
    wait_confirmed(&web);
}
