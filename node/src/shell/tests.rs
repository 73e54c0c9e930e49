//! Runs whole nodes in this process, and makes their jobs panic. Nothing outside of the process can cause that.

mod node;

use std::io::Write;
use std::net::{TcpStream, UdpSocket};

use logmesh_runtime::recorder::{AUDIT_TENANT, EVENTS_TENANT};
use serde_json::{Value, json};

use self::node::{Node, eventually, free_address};
use super::*;

#[test]
fn a_job_that_panics_is_reported_and_works_again() {
    let address = free_address();
    let node = Node::start("a", &[("LOGMESH_LISTEN_ENDPOINTS", format!("syslog+udp://{address}"))]);
    let name = format!("listen syslog+udp://{address}");
    let job = || node.status()["jobs"].as_array().unwrap().iter().find(|job| job["name"] == name).unwrap().clone();
    let has_metrics = |up: u8, restarts: u64| {
        let metrics = node.get("/metrics", "default");
        metrics.contains(&format!("logmesh_job_up{{name=\"{name}\"}} {up}\n"))
            && metrics.contains(&format!("logmesh_job_restarts_total{{name=\"{name}\"}} {restarts}\n"))
    };
    assert_eq!(job(), json!({ "name": name, "state": "running", "restarts": 0, "last_failure": null }));
    assert!(has_metrics(1, 0));

    // The pause is short at first, so a slow host may need several failures to see the job while it is down.
    let restarts = eventually("the job is shown as down", || {
        let restarts = node.fail(&name);
        let is_shown = job()["state"] == "down" && has_metrics(0, restarts);
        UdpSocket::bind("127.0.0.1:0").unwrap().send_to(b"<14>sent while down", address).unwrap();
        node.wait_for_restart(&name, restarts);
        is_shown.then_some(restarts + 1)
    });
    let shown = job();
    assert_eq!((&shown["state"], &shown["restarts"]), (&json!("running"), &json!(restarts)));
    assert_eq!(shown["last_failure"]["reason"], "it panicked", "the message of the panic stays in the log");
    assert!(shown["last_failure"]["seconds_ago"].is_number());
    assert!(has_metrics(1, restarts));
    node.wait_for_line("default", "sent while down");
    assert_eq!(node.stop().unwrap(), Ended::Stopped);
}

#[test]
fn a_node_works_after_each_of_its_jobs_has_panicked() {
    let (syslog, logs) = (free_address(), tempfile::tempdir().unwrap());
    let mut file = std::fs::File::create(logs.path().join("app.log")).unwrap();
    let settings = [
        ("LOGMESH_LISTEN_ENDPOINTS", format!("syslog+tcp://{syslog}")),
        ("LOGMESH_COLLECT_ENABLED", "true".to_owned()),
        ("LOGMESH_COLLECT_SOURCES", "none".to_owned()),
        ("LOGMESH_COLLECT_PATHS", logs.path().join("*.log").display().to_string()),
    ];
    let a = Node::start("a", &settings);
    writeln!(file, "collected first").unwrap();
    a.wait_for_line("default", "collected first");
    a.wait_for_line(EVENTS_TENANT, "a joined the mesh");
    let listener = format!("listen syslog+tcp://{syslog}");
    for name in JOBS.iter().copied().chain([&*listener]) {
        let restarts = a.fail(name);
        a.wait_for_restart(name, restarts);
    }

    writeln!(file, "collected later").unwrap();
    a.wait_for_line("default", "collected later");
    TcpStream::connect(syslog).unwrap().write_all(b"<14>over syslog\n").unwrap();
    a.wait_for_line("default", "over syslog");
    a.wait_for_line(AUDIT_TENANT, "over syslog");
    assert_eq!(a.lines("default", "collected first"), 1, "collection continues at its position");

    let b = Node::start("b", &[("LOGMESH_SEEDS", a.mesh.to_string())]);
    b.wait_for_line("default", "over syslog");
    eventually("a stores copies for b", || (b.push("copied") == "2").then_some(()));
    assert_eq!(b.stop().unwrap(), Ended::Stopped);
    a.wait_for_line(EVENTS_TENANT, "b shut down");
    assert_eq!(a.lines(EVENTS_TENANT, "a joined the mesh") + a.lines(EVENTS_TENANT, "a started"), 1);

    let mut jobs: Vec<Value> = a.status()["jobs"].as_array().unwrap().clone();
    jobs.retain(|job| job["state"] != "running" || job["restarts"] != 1);
    assert_eq!(Vec::from_iter(jobs.iter().map(|job| &job["name"])), ["state-machine"], "{jobs:?}");
    assert_eq!(a.stop().unwrap(), Ended::Stopped);
}

#[test]
fn a_dead_state_machine_ends_the_node_with_an_error() {
    let node = Node::start("a", &[]);
    let answer: Option<()> = node.runtime.block_on(node.app.mesh.ask(|_, _| panic!("a bug in the state machine")));
    assert_eq!(answer, None);
    assert!(matches!(node.wait_for_end(), Err(RunError::Died)));
}

/// The jobs of a node that collects, apart from listeners and the state machine.
const JOBS: &[&str] = &[
    "alert-history",
    "audit",
    "baselines",
    "cache",
    "close-listeners",
    "coalesce",
    "collect",
    "contacts",
    "convert",
    "costs",
    "cross-checks",
    "disk",
    "doubts",
    "duties",
    "event-writer",
    "events",
    "facts",
    "forwarders",
    "frames",
    "http",
    "index",
    "join",
    "notifier",
    "peers",
    "requests",
    "retention",
    "ruler",
    "samples",
    "socket-drops",
    "summaries",
    "tidy",
    "usage",
    "versions",
    "watchdog",
];
