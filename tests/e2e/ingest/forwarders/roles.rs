//! A node changes its role without losing or repeating a record, or says why it cannot.

use std::fs::OpenOptions;
use std::io::Write;
use std::ops::Range;
use std::path::Path;

use serde_json::json;

use super::harness::{
    accepting, assert_arrive_once, collecting, create_key, forwarder_plan, members, start_forwarder, wait_confirmed,
};
use crate::harness::{LONG_TIMEOUT, Node, NodePlan, Protocol, SHORT_TIMEOUT, Weight, count, eventually, records};

const FILE: &str = r#"{filename=~".*shop.log"}"#;

fn assert_refused(plan: &NodePlan, sentence: &str) {
    let mut node = plan.clone().start();
    assert!(!node.wait_exit(SHORT_TIMEOUT).success());
    assert!(node.log().contains(sentence), "{sentence}");
}

fn append(file: &Path, numbers: Range<u32>) {
    let lines = String::from_iter(numbers.map(|number| format!("line {number}\n")));
    let file = OpenOptions::new().create(true).append(true).open(file);
    file.and_then(|mut file| file.write_all(lines.as_bytes())).expect("the file can be written");
}

fn wait_lines(node: &Node, lines: u64) {
    let found =
        eventually(SHORT_TIMEOUT, "lines arrive", || Some(count(&node.client(), FILE)).filter(|it| *it >= lines));
    assert_eq!(found, lines, "{}", node.plan.name);
}

#[test]
fn a_member_becomes_a_forwarder_and_a_member_again() {
    let _turn = Weight::Light.turn();
    let mut mesh = members(1);
    let file = mesh.directory().join("shop.log");
    let member = collecting(accepting(mesh.plan("web")), &file);
    let forwarder = collecting(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))), &file);
    let foreign = records(10);
    Protocol::LokiJson.push_well(&mesh.client(0), "db", &foreign);
    append(&file, 0..10);
    let mut web = member.clone().start();
    wait_lines(&mesh.nodes[0], 10);
    assert!(web.terminate().success());
    assert_refused(&forwarder, "run `logmesh leave`");

    web.restart();
    assert_eq!(web.client().post("/logmesh/v1/leave", &[], b"").unwrap().status, 200);
    eventually(LONG_TIMEOUT, "it has left", || {
        (web.client().json("/logmesh/v1/status")["state"] == "left").then_some(())
    });
    assert!(web.terminate().success());
    append(&file, 10..20);
    web = start_forwarder(forwarder.clone());
    wait_lines(&mesh.nodes[0], 20);
    assert_eq!((count(&web.client(), FILE), count(&web.client(), r#"{app="db"}"#)), (10, 0));
    assert!(web.log().contains("has seen the mesh secret"));

    mesh.nodes[0].kill9();
    append(&file, 20..30);
    wait_lines(&web, 20);
    web.kill9();
    assert_refused(&member, "members have not confirmed");
    assert_refused(&NodePlan { seeds: Vec::new(), ..member.clone() }, "forward.to is not set");
    mesh.nodes[0].restart();
    web.restart();
    wait_lines(&mesh.nodes[0], 30);
    wait_confirmed(&web);
    assert!(web.terminate().success());

    append(&file, 30..40);
    web = member.start();
    web.wait_ready();
    wait_lines(&web, 40);
    wait_lines(&mesh.nodes[0], 40);
    assert_arrive_once(&web.client(), r#"{app="db"}"#, &foreign);
    assert!(!web.plan.data.join("forwarder.json").exists());
}

#[test]
fn a_single_node_becomes_a_forwarder_and_sends_its_logs() {
    let _turn = Weight::Light.turn();
    let mesh = members(1);
    let key = create_key(&mesh, &json!({}));
    let run_alone = |name: &str, delete: Option<&str>| {
        let plan = NodePlan::new(mesh.directory(), name).set("LOGMESH_STORE_SEAL_BYTES", "64KiB");
        let (mut node, sent) = (plan.start(), records(3_000));
        node.wait_ready();
        sent.chunks(100).for_each(|some| _ = Protocol::LokiJson.push_well(&node.client(), "shop", some));
        delete.inspect(|path| assert_eq!(node.client().post(path, &[], b"").unwrap().status, 204));
        assert!(node.terminate().success());
        sent
    };
    run_alone("db", Some("/loki/api/v1/delete?query=%7Bapp%3D%22shop%22%7D&start=1"));
    assert_refused(&forwarder_plan(&mesh, "db", &key), "its delete requests hide");
    let sent = run_alone("web", None);
    let _web = start_forwarder(forwarder_plan(&mesh, "web", &key));
    assert_arrive_once(&mesh.client(0), r#"{app="shop", host="web"}"#, &sent);
}

#[test]
fn a_host_that_enrols_as_soon_as_it_has_left_keeps_its_name() {
    let _turn = Weight::Light.turn();
    let mesh = members(1);
    let (member, key) = (mesh.client(0), create_key(&mesh, &json!({})));
    let mut web = accepting(mesh.plan("web")).start();
    web.wait_ready();
    assert_eq!(web.client().post("/logmesh/v1/leave", &[], b"").unwrap().status, 200);
    // The news takes only milliseconds, so the test asks without pauses.
    let has_left = |_| web.client().json("/logmesh/v1/status")["state"] == "left";
    eventually(LONG_TIMEOUT, "it has left", || (0..100).any(has_left).then_some(()));
    let body = json!({ "host": "web", "nonce": "0123456789abcdef" }).to_string();
    let secret = key.split('.').next().unwrap();
    let reply = member.with_token(secret).post("/logmesh/v1/forward/enrol", &[], body.as_bytes()).unwrap();
    assert!(reply.text().contains(r#""host":"web""#), "{}", reply.text());
}
