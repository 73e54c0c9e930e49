//! Dashboards, saved fields, enrolment keys and the unsent records of forwarders survive an upgrade and the way back.

use std::path::PathBuf;

use serde_json::{Value, json};

use super::level::{RISE_AFTER, wait_level};
use super::{PREVIOUS, PUSH_RECORDS, release_binary, restart_as};
use crate::harness::{LONG_TIMEOUT, Mesh, Node, NodePlan, Protocol, Weight, count, eventually, records};
use crate::ingest::forwarders::harness::{accepting, assert_arrive_once, create_key, forwarder_plan, start_forwarder};

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn dashboards_fields_keys_and_backlogs_survive_a_rolling_upgrade() {
    let _turn = Weight::Alone.turn();
    let old = Some(release_binary(PREVIOUS));
    let mut mesh =
        Mesh::start_changed(2, &[], |_, plan| *plan = accepting(NodePlan { binary: old.clone(), ..plan.clone() }));
    let key = create_key(&mesh, &json!({ "hosts_max": 10 }));
    let mut web = start_forwarder(NodePlan { binary: old.clone(), ..forwarder_plan(&mesh, "web", &key) });
    let mut saved = save(&mesh, 0, "first");
    // The member that restarts, its binary, and that of the forwarders.
    let stages = [(0, &old, &None), (0, &None, &old), (1, &None, &None), (0, &old, &old)];
    for (stage, (at, member, forwarder)) in stages.into_iter().enumerate() {
        let name = format!("stage{stage}");
        restart_as(&mut mesh, at, member.clone());
        assert_eq!(lists(&mesh, at), saved, "{name}");
        saved = save(&mesh, at, &name);
        start_forwarder(NodePlan { binary: forwarder.clone(), ..forwarder_plan(&mesh, &name, &key) });
        check_backlog(&mut mesh, &mut web, forwarder.clone(), &name);
        let words = mesh.client(at).json(&format!("/logmesh/v1/words?words=app:{name}+first:GET"));
        assert_eq!(count(&mesh.client(at), words["query"].as_str().expect("a query")), PUSH_RECORDS as u64, "{words}");
    }
    mesh.nodes[0].plan = mesh.nodes[0].plan.clone().set(RISE_AFTER, "1s");
    restart_as(&mut mesh, 0, None);
    mesh.nodes.iter().for_each(|node| wait_level(node, 8, &[]));
    check_backlog(&mut mesh, &mut web, old, "risen");
}

/// Saves a dashboard and a field on one member. Returns the lists of both kinds when the other member has the same.
fn save(mesh: &Mesh, at: usize, name: &str) -> [Value; 2] {
    let dashboard = json!({ "dashboard": { "name": name, "panels": [{ "title": "Errors", "words": "level:error" }] } });
    let field = format!("name={name}&selector={{job=`e2e`}}&expression=method.(?P<{name}>[A-Z]*)");
    for (path, body) in [("/logmesh/v1/dashboard", dashboard.to_string()), ("/logmesh/v1/field", field)] {
        let reply = mesh.client(at).post(path, &[], body.as_bytes()).expect("the node answers");
        assert_eq!(reply.status, 200, "{}", reply.text());
    }
    let saved = lists(mesh, at);
    assert!(saved.iter().all(|list| list.to_string().contains(name)), "{saved:?}");
    eventually(LONG_TIMEOUT, "both members list the same", || (lists(mesh, 1 - at) == saved).then_some(()));
    saved
}

fn lists(mesh: &Mesh, at: usize) -> [Value; 2] {
    ["/logmesh/v1/dashboards", "/logmesh/v1/fields"].map(|path| mesh.client(at).json(path))
}

/// Pushes to the forwarder while no member runs, and kills it. It must deliver the records as `binary`.
fn check_backlog(mesh: &mut Mesh, forwarder: &mut Node, binary: Option<PathBuf>, app: &str) {
    mesh.nodes.iter_mut().for_each(Node::kill9);
    let unsent = records(PUSH_RECORDS);
    Protocol::LokiJson.push_well(&forwarder.client(), app, &unsent);
    forwarder.kill9();
    mesh.nodes.iter_mut().for_each(Node::start);
    mesh.wait_met();
    forwarder.plan.binary = binary;
    forwarder.restart();
    assert_arrive_once(&mesh.client(0), &Protocol::LokiJson.selector(app), &unsent);
}
