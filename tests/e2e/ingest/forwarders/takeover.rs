//! A new installation of a host neither repeats nor skips a line.

use std::fs;

use serde_json::json;

use super::harness::{collecting, create_key, forwarder_plan, members, start_forwarder, url_of, wait_confirmed};
use super::problems::{wait_arrival, wait_reported};
use crate::harness::{LONG_TIMEOUT, Mesh, Node, NodePlan, Weight, count, eventually};
use crate::ingest::collect::host::{Host, wait_count};
use crate::ingest::collect::journal::{start_journald, write};

#[test]
fn a_new_installation_continues_after_the_confirmed_lines() {
    let _turn = Weight::Light.turn();
    let (mut mesh, host) = (members(2), Host::new());
    let key = create_key(&mesh, &json!({"takes_over": true}));
    let plan = |mesh: &Mesh, member: usize, glob: &str| {
        let plan = collecting(forwarder_plan(mesh, "web", &key), host.path(glob).as_ref());
        plan.set("LOGMESH_FORWARD_TO", &url_of(&mesh.nodes[member].plan)).set("LOGMESH_FORWARD_DISCOVER", "false")
    };
    let append = |name: &str, lines: usize| host.append(name, &"the same line\n".repeat(lines));
    append("a.log", 100);
    append("b.log", 100);
    let mut web = start_forwarder(plan(&mesh, 0, "a.log"));
    assert_count(&mesh, &web, WEB, [100, 100]);
    assert!(web.terminate().success());

    // The successor asks another member, and also collects a file that its predecessor has not.
    append("a.log", 10);
    host.run("mv a.log a.log.1");
    append("a.log", 1);
    web = reinstall(&mesh, plan(&mesh, 1, "*.log"));
    assert_count(&mesh, &web, WEB, [111, 211]);
    assert!(!web.client().run(&["status"]).contains("count twice"));
    assert!(web.terminate().success());

    // These lines are read, but not delivered. Then a new file gets the name and the content of an old one.
    mesh.nodes[1].kill9();
    append("a.log", 5);
    web.restart();
    wait_count(&web, WEB, 116);
    web.kill9();
    mesh.nodes[1].restart();
    host.run("rm b.log");
    append("b.log", 100);
    web = reinstall(&mesh, plan(&mesh, 1, "*.log"));
    assert_count(&mesh, &web, WEB, [105, 316]);
    assert!(web.client().run(&["status"]).contains("may count twice"));
}

#[test]
fn a_new_installation_continues_in_the_same_journal_and_reads_another_one_whole() {
    let _turn = Weight::Light.turn();
    let Some((one, other)) = start_journald().zip(start_journald()) else { return };
    let mesh = members(1);
    let key = create_key(&mesh, &json!({"takes_over": true}));
    write(&other.0, &other.1, "app0", 7);
    for ((host, journald), app, counts) in [(&one, "app1", [3, 3]), (&one, "app2", [3, 6]), (&other, "app3", [10, 16])]
    {
        write(host, journald, app, 3);
        let plan = NodePlan { arguments: vec!["--collect".to_owned()], ..forwarder_plan(&mesh, "web", &key) };
        let plan = plan.set("LOGMESH_COLLECT_ROOT", &host.path("")).set("LOGMESH_COLLECT_SOURCES", "journal");
        let mut web = reinstall(&mesh, plan);
        assert_count(&mesh, &web, r#"{host="web", app=~"app."}"#, counts);
        assert!(web.terminate().success());
    }
}

#[test]
fn a_new_installation_reports_the_records_that_its_predecessor_has_not_sent_again() {
    let (_turn, mesh) = (Weight::Light.turn(), members(1));
    let key = create_key(&mesh, &json!({"takes_over": true}));
    assert!(start_forwarder(forwarder_plan(&mesh, "web", &key)).terminate().success());
    mesh.client(0).run(&["hosts", "resend", "--since", "1h", "--yes"]);
    let _web = reinstall(&mesh, forwarder_plan(&mesh, "web", &key));
    wait_reported(&mesh, "web", "lost");
    wait_arrival(&mesh, "late");
    mesh.client(0).run(&["hosts", "discard", "web", "--yes"]);
    wait_arrival(&mesh, "recent complete");
}

#[test]
fn a_new_installation_warns_if_a_member_fails_to_give_its_positions() {
    let (_turn, mut mesh, host) = (Weight::Light.turn(), members(3), Host::new());
    let key = create_key(&mesh, &json!({"takes_over": true}));
    let plan = |mesh: &Mesh| {
        let plan = collecting(forwarder_plan(mesh, "web", &key), host.path("a.log").as_ref());
        plan.set("LOGMESH_FORWARD_TO", &url_of(&mesh.nodes[0].plan)).set("LOGMESH_FORWARD_DISCOVER", "false")
    };
    host.append("a.log", "one\n");
    let mut web = start_forwarder(plan(&mesh));
    assert_count(&mesh, &web, WEB, [1, 1]);
    assert!(web.terminate().success());
    host.append("a.log", "two\n");
    // For some seconds, gossip still takes it for live.
    mesh.nodes.remove(2).kill9();
    web = reinstall(&mesh, plan(&mesh));
    wait_count(&web, WEB, 1);
    assert!(web.client().run(&["status"]).contains("members may lack its last positions"));
}

/// Starts a forwarder with an empty data directory, as soon as its name is free.
fn reinstall(mesh: &Mesh, plan: NodePlan) -> Node {
    _ = fs::remove_dir_all(&plan.data);
    for member in &mesh.nodes {
        eventually(LONG_TIMEOUT, "the name is free", || {
            let hosts = member.client().try_json("/logmesh/v1/hosts")?;
            let mut named = hosts.as_array()?.iter().filter(|host| host["name"] == "web");
            named.all(|host| host["state"] == "stopped" || host["state"] == "silent").then_some(())
        });
    }
    start_forwarder(plan)
}

/// Checks the numbers of lines on the forwarder and in the mesh.
fn assert_count(mesh: &Mesh, web: &Node, selector: &str, expected: [u64; 2]) {
    wait_count(web, selector, expected[0]);
    wait_confirmed(web);
    assert_eq!([web.client(), mesh.client(0)].map(|client| count(&client, selector)), expected);
}

const WEB: &str = r#"{host="web"}"#;
