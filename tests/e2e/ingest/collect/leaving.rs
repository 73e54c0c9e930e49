//! Hosts that leave the mesh while their programs write.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use super::host::{Host, sources, wait_count};
use crate::harness::{LONG_TIMEOUT, Mesh, Node, Weight, count, eventually, run_logmesh};

#[test]
fn a_host_that_leaves_collects_until_it_stops() {
    let (_turn, host) = (Weight::Light.turn(), Host::new());
    let mesh = Mesh::start(1, &[]);
    let mut node = join(&mesh, &host, "1");
    let has_left = AtomicBool::new(false);
    let written = thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let numbers = (0..2000).take_while(|_| !has_left.load(Ordering::Relaxed));
            numbers.fold(0, |written, at| {
                host.append("srv/a.log", &format!("line {at}\n"));
                thread::sleep(Duration::from_millis(20));
                written + 1
            })
        });
        let (status, _, said) = run_logmesh(&["leave", "--wait", "--node", &node.client().url("")]);
        has_left.store(true, Ordering::Relaxed);
        assert!(status.success(), "{said}");
        writer.join().unwrap()
    });
    assert!(written < 2000, "the lines keep the node from leaving");
    host.append("srv/a.log", "after leaving\n");
    wait_count(&mesh.nodes[0], ALL, written + 2);
    host.append("srv/new.log", "in a new file\nwithout its end");
    assert!(node.terminate().success());
    assert_eq!(count(&mesh.client(0), ALL), written + 4);
}

#[test]
fn a_host_of_weight_0_collects_its_last_lines_at_sigterm() {
    let (_turn, host) = (Weight::Light.turn(), Host::new());
    let mesh = Mesh::start(1, &[]);
    let mut node = join(&mesh, &host, "0");
    host.append("srv/a.log", "the last line\nwithout its end");
    assert!(node.terminate().success());
    assert_eq!(count(&mesh.client(0), ALL), 3);
}

#[test]
fn lines_that_no_node_takes_are_shown_as_lag_and_logged_at_the_stop() {
    let (_turn, host) = (Weight::Light.turn(), Host::new());
    let mut mesh = Mesh::start(1, &[]);
    let mut node = join(&mesh, &host, "1");
    assert!(run_logmesh(&["leave", "--wait", "--node", &node.client().url("")]).0.success());
    mesh.nodes[0].kill9();
    host.append("srv/a.log", "unread\n");
    eventually(LONG_TIMEOUT, "the status has the problem", || {
        node.client().json("/logmesh/v1/status")["collect"]["blocked"].as_str().map(drop)
    });
    assert_eq!(sources(&node, "lag_bytes"), 7);
    node.terminate();
    assert!(node.log().contains("before all logs of this host are collected"), "{}", node.log());
}

#[test]
fn a_node_that_has_left_still_records_its_queries() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    assert_eq!(mesh.client(1).post("/logmesh/v1/leave", &[], b"").unwrap().status, 200);
    mesh.nodes[1].wait_unready("has left the mesh");
    mesh.client(1).post("/loki/api/v1/query_range", &[], b"query={a=`late`}").unwrap();
    eventually(LONG_TIMEOUT, "the record", || {
        let (tenant, form) = (("x-scope-orgid", "logmesh:audit"), b"query={node=`b`}");
        mesh.client(0).post("/loki/api/v1/query_range", &[tenant], form).ok()?.text().contains("`late`").then_some(())
    });
}

/// Adds a node that collects the logs of `host`, and waits until the mesh has their first line.
fn join(mesh: &Mesh, host: &Host, weight: &str) -> Node {
    host.append("srv/a.log", "first\n");
    let mut plan = mesh.plan("b").set("LOGMESH_COLLECT_ROOT", &host.path("")).set("KUBERNETES_SERVICE_HOST", "");
    plan.arguments.extend(["--collect", "--weight", weight].map(str::to_owned));
    let mut node = plan.set("LOGMESH_COLLECT_PATHS", &host.path("srv/*.log")).start();
    node.wait_ready();
    mesh.wait_member(0, "b", "live");
    wait_count(&mesh.nodes[0], ALL, 1);
    node
}

const ALL: &str = r#"{filename=~".+"}"#;
