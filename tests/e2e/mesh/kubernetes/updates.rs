//! Collection while the pod of Logmesh is replaced.

use std::fs;
use std::ops::Range;
use std::time::Duration;

use serde_json::json;

use crate::harness::{ApiServer, Node, NodePlan, SHORT_TIMEOUT, Weight, count, eventually, free_address, run_logmesh};
use crate::ingest::collect::host::{Host, wait_count};
use crate::ingest::forwarders::harness::{create_key, forwarder_plan, members, start_forwarder};

#[test]
fn pods_that_are_deleted_during_a_restart_are_reported_unless_they_had_ended() {
    let (_turn, host, api) = (Weight::Light.turn(), Host::new(), ApiServer::start());
    for (pod, state) in [("steady", "running"), ("deleted", "running"), ("ended", "terminated")] {
        create(&api, pod, state);
        write(&host, pod, 0..10);
    }
    let mut node = api.in_pod(host.plan()).set("LOGMESH_COPIES", "1").start();
    node.wait_ready();
    wait_count(&node, r#"{app="shop"}"#, 30);
    write(&host, "deleted", 10..20);
    assert!(node.terminate().success());
    ["steady", "deleted"].into_iter().for_each(|pod| write(&host, pod, 20..30));
    ["deleted", "ended"].into_iter().for_each(|pod| delete(&host, &api, pod));
    node.restart();
    wait_count(&node, r#"{pod="deleted", app="shop"} | collect_gap="file" |= "may be lost""#, 1);
    wait_count(&node, r#"{job="logmesh-collect", host="a"} | collect_gap="pause""#, 1);
    wait_count(&node, r#"{pod="steady"}"#, 20);
    assert_eq!(count(&node.client(), r#"{pod="deleted"} | collect_gap="""#), 20, "a stop reads the last lines");
    eventually(SHORT_TIMEOUT, "the status has the gap, and passes", || {
        let (status, shown, _) = run_logmesh(&["status", "--check", "--node", &node.client().url("")]);
        (status.success() && shown.contains("1 vanished during a downtime")).then_some(())
    });
    assert_eq!(node.client().metric("logmesh_collect_gaps_total"), Some(1.0));

    node.kill9();
    node.restart();
    wait_count(&node, r#"{job="logmesh-collect"}"#, 2);
    assert_eq!(count(&node.client(), r#"{host="a"} | collect_gap="file""#), 1);
}

#[test]
fn a_standby_takes_over_with_the_lines_of_deleted_pods() {
    let (_turn, host, api, mesh) = (Weight::Light.turn(), Host::new(), ApiServer::start(), members(1));
    let mut plan = api.in_pod(forwarder_plan(&mesh, "f", &create_key(&mesh, &json!({}))));
    plan.arguments.push("--collect".to_owned());
    let plan = plan.set("LOGMESH_COLLECT_ROOT", &host.path("")).set("LOGMESH_FORWARD_STANDBY", "true");
    for pod in ["steady", "deleted"] {
        create(&api, pod, "running");
        write(&host, pod, 0..10);
    }
    let mut old = start_forwarder(plan.clone());
    wait_count(&mesh.nodes[0], r#"{app="shop"}"#, 20);
    let start = |name: &str| {
        let mut node = NodePlan { http: free_address(), log: mesh.directory().join(name), ..plan.clone() }.start();
        node.wait_ready();
        node
    };
    let mut stopped = start("stopped.log");
    stopped.signal("TERM");
    assert!(stopped.wait_exit(Duration::from_secs(5)).success());

    let new = start("new.log");
    let reply = new.client().post("/logmesh/v1/lines?job=a", &[], b"line").unwrap();
    assert_eq!((reply.status, reply.header("retry-after")), (503, Some("1")));
    assert_eq!(new.client().get("/live").unwrap().status, 200);
    // The old process goes on collecting beside the standby.
    write(&host, "steady", 10..11);
    wait_count(&mesh.nodes[0], r#"{pod="steady"}"#, 11);
    old.signal("STOP");
    create(&api, "brief", "running");
    ["steady", "deleted", "brief"].into_iter().for_each(|pod| write(&host, pod, 20..170));
    eventually(SHORT_TIMEOUT, "the new file is open", || holds(&new, "_brief_").then_some(()));
    ["deleted", "brief"].into_iter().for_each(|pod| delete(&host, &api, pod));
    old.kill9();
    for (pod, lines) in [("steady", 161), ("deleted", 160), ("brief", 150)] {
        wait_count(&mesh.nodes[0], &format!(r#"{{pod="{pod}", app="shop"}}"#), lines);
    }
    eventually(SHORT_TIMEOUT, "the deleted files are closed", || (!holds(&new, "(deleted)")).then_some(()));
    assert_eq!(count(&mesh.client(0), r#"{pod=~".+"}"#), 471);
    assert_eq!(count(&mesh.client(0), r#"{host=~".+"} | collect_gap="file""#), 0);
}

fn create(api: &ApiServer, pod: &str, state: &str) {
    let metadata = json!({ "namespace": "default", "name": pod, "uid": "1", "labels": { "app": "shop" } });
    let container = json!({ "name": "web", "restartCount": 0, "state": { state: {} } });
    api.put("pods", json!({ "metadata": metadata, "status": { "containerStatuses": [container] } }));
}

fn delete(host: &Host, api: &ApiServer, pod: &str) {
    let metadata = json!({ "namespace": "default", "name": pod, "uid": "1", "labels": { "app": "shop" } });
    api.delete("pods", json!({ "metadata": metadata }));
    fs::remove_dir_all(host.path(&format!("var/log/pods/default_{pod}_1"))).expect("the pod has a log");
}

fn write(host: &Host, pod: &str, numbers: Range<u32>) {
    let lines = String::from_iter(numbers.map(|at| format!("{} stdout F line {at}\n", jiff::Timestamp::now())));
    host.append(&format!("var/log/pods/default_{pod}_1/web/0.log"), &lines);
}

/// Returns whether a node has the log of a pod open whose name contains `text`.
fn holds(node: &Node, text: &str) -> bool {
    let open = fs::read_dir(format!("/proc/{}/fd", node.pid())).expect("the node runs").flatten();
    let mut paths = open.filter_map(|entry| Some(fs::read_link(entry.path()).ok()?.display().to_string()));
    paths.any(|path| path.contains("/pods/") && path.contains(text))
}
