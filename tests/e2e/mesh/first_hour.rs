//! Typical mistakes and problems in the first hour with Logmesh. Each must be visible wherever an operator looks:
//! `/ready`, answers, `logmesh status` and `/metrics`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::harness::{
    Client, FaultyDisk, Mesh, Node, NodePlan, Protocol, SHORT_TIMEOUT, Weight, count, eventually, find_all,
    free_address, records, run_logmesh, write_secret,
};

#[test]
fn a_node_that_never_joined_says_so_and_why() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, &[]);
    assert!(find_all(&mesh.client(0), KEPT).complete, "a first node whose only seed is itself is alone on purpose");
    let first = mesh.nodes[0].plan.clone();
    let later = free_address();
    let other_secret = write_secret(mesh.directory(), "other-secret");
    let cases = [
        ("wrong-secret", first.mesh.to_string(), "mesh secret"),
        ("http-port", first.http.to_string(), "HTTP port"),
        ("not-running", later.to_string(), "refuses connections"),
        ("unknown-host", "no-such-host.invalid:7946".to_owned(), "cannot be looked up"),
        ("other-settings", first.mesh.to_string(), "settings"),
    ];
    let start = |(name, seed, cause): &(&str, String, &'static str)| {
        let mut plan = mesh.plan(name);
        plan.seeds = vec![seed.clone()];
        match *name {
            "wrong-secret" => plan.secret_file = Some(other_secret.clone()),
            "other-settings" => plan = plan.set("LOGMESH_COPIES", "2"),
            _ => {}
        }
        (plan.start(), *cause)
    };
    let mut nodes: Vec<(Node, &str)> = cases.iter().map(start).collect();
    for (node, cause) in &nodes {
        node.wait_unready(cause);
        Protocol::LokiJson.push_well(&node.client(), "kept", &records(1));
        let found = find_all(&node.client(), KEPT);
        assert!(!found.complete && found.lines.is_empty(), "{}: {found:?}", node.plan.name);
        assert!(found.warnings.join("").contains(cause), "{}: {:?}", node.plan.name, found.warnings);
        let (status, said, _) = run_logmesh(&["status", "--check", "--node", &node.client().url("")]);
        assert!(!status.success() && said.contains(cause), "{}: {said}", node.plan.name);
        node.assert_no_panic();
    }

    // Now start a node at the address that the third node has as its seed.
    let mut plan = mesh.plan("late");
    plan.mesh = later;
    mesh.nodes.push(plan.start());
    let (mut joined, _) = nodes.remove(2);
    joined.wait_ready();
    // Answers are still incomplete because of the node with other settings, but the warning about the seed is gone.
    let warnings = find_all(&joined.client(), KEPT).warnings.join("");
    assert!(!warnings.contains("ever answered"), "{warnings}");
    assert_eq!(count(&joined.client(), KEPT), 1);
}

#[test]
fn metric_queries_count_repeated_entries_once() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, &[]);
    let pushed = records(50);
    // Push the same records twice to one node, and then parts of them to the other node.
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &pushed);
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &pushed);
    Protocol::LokiJson.push_well(&mesh.client(1), "kept", &pushed[10..30]);
    Protocol::LokiJson.push_well(&mesh.client(1), "kept", &pushed[20..]);
    for at in 0..2 {
        assert_eq!(find_all(&mesh.client(at), KEPT).lines.len(), 50);
        assert_eq!(count(&mesh.client(at), KEPT), 50);
        assert_eq!(count(&mesh.client(at), r#"{app="kept"} |= "1""#), count_lines(&mesh, at, "1"));
    }
}

#[test]
fn a_node_that_has_left_refuses_records_and_joins_again_only_on_request() {
    let _turn = Weight::Alone.turn();
    let mut mesh = Mesh::start(2, &[]);
    let reply = mesh.client(1).post("/logmesh/v1/leave", &[], b"").unwrap();
    assert_eq!(reply.status, 200, "{}", reply.text());
    mesh.nodes[1].wait_unready("has left the mesh");
    let (status, said, _) = run_logmesh(&["leave", "--wait", "--node", &mesh.client(1).url("")]);
    assert!(status.success() && said.contains("has left"), "{said}");
    let file = mesh.directory().join("lines");
    std::fs::write(&file, "one\ntwo\n").unwrap();
    let began = Instant::now();
    let url = mesh.client(1).url("");
    let (status, _, said) = run_logmesh(&["push", "--node", &url, file.to_str().unwrap()]);
    assert!(!status.success() && said.contains("has left the mesh"), "{said}");
    assert!(began.elapsed() < Duration::from_secs(10), "the refusal was retried for {:?}", began.elapsed());

    let node = &mut mesh.nodes[1];
    node.terminate();
    node.start();
    assert!(!node.wait_exit(SHORT_TIMEOUT).success());
    assert!(node.log().contains("--rejoin"), "{}", node.log());
    node.plan.arguments.push("--rejoin".to_owned());
    node.restart();
    mesh.wait_met();
}

#[test]
fn metrics_carry_what_the_status_check_looks_at() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[("LOGMESH_COPIES", "2")]);
    let client = mesh.client(0);
    Protocol::LokiJson.push_well(&client, "kept", &records(10));
    assert_eq!(count(&client, KEPT), 10);
    for name in ["push", "fsync", "replication", "query"] {
        let observed = client.metric(&format!("logmesh_{name}_duration_seconds_count"));
        assert!(observed > Some(0.0), "{name}: {observed:?}");
    }
    assert_eq!(client.metric("logmesh_ready"), Some(1.0));
    eventually(SHORT_TIMEOUT, "all is well", || is_well(&client, 0.0, false));

    mesh.nodes[1].kill9();
    mesh.wait_member(0, "b", "away");
    Protocol::LokiJson.push_well(&client, "kept", &records(10));
    eventually(SHORT_TIMEOUT, "the missing copies are exported", || is_well(&client, 1.0, true));
}

#[test]
fn the_status_check_succeeds_while_records_arrive() {
    let _turn = Weight::Alone.turn();
    let mesh = Mesh::start(3, &[]);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                Protocol::LokiJson.push_well(&mesh.client(0), "kept", &records(10));
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        let check = |at: usize| {
            let (status, said, _) = run_logmesh(&["status", "--check", "--node", &mesh.client(at).url("")]);
            (status.success(), said)
        };
        let checks: Vec<_> = (0..3).map(check).collect();
        is_done.store(true, Ordering::Relaxed);
        assert!(checks.iter().all(|(success, _)| *success), "{checks:?}");
    });
}

#[test]
fn only_a_node_that_has_always_been_alone_does_not_wait_for_others() {
    let _turn = Weight::Light.turn();
    for nodes in [1, 2] {
        let mut mesh = Mesh::start(nodes, &[]);
        let node = &mut mesh.nodes[0];
        node.plan.seeds.clear();
        for loses_disk in [false, true] {
            node.terminate();
            if loses_disk {
                std::fs::remove_dir_all(&node.plan.data).expect("the directory exists");
            }
            let before = node.log().len();
            node.restart();
            assert_eq!(node.log()[before..].contains("has always been alone"), nodes == 1 && !loses_disk);
        }
    }
}

#[test]
fn a_restarted_node_with_a_wrong_secret_is_not_ready() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[]);
    Protocol::LokiJson.push_well(&mesh.client(1), "kept", &records(1));
    let secret = write_secret(mesh.directory(), "other-secret");
    let node = &mut mesh.nodes[1];
    node.terminate();
    let right = node.plan.secret_file.replace(secret);
    node.start();
    node.wait_unready("mesh secret");
    let (_, said, _) = run_logmesh(&["status", "--node", &node.client().url("")]);
    assert!(!said.contains("logmesh forget"), "the other node is not to blame: {said}");
    node.terminate();
    node.plan.secret_file = right;
    node.restart();
    mesh.wait_met();
}

#[test]
fn a_lone_node_cannot_leave() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (status, _, said) = run_logmesh(&["leave", "--node", &mesh.client(0).url("")]);
    assert!(!status.success() && said.contains("only stop this one"), "{said}");
    assert_eq!(mesh.client(0).json("/logmesh/v1/status")["state"], "running");
}

#[test]
fn all_nodes_can_stop_at_once_without_waiting_for_each_other() {
    let _turn = Weight::Alone.turn();
    let mut mesh = Mesh::start(3, &[]);
    for at in 0..3 {
        Protocol::LokiJson.push_well(&mesh.client(at), "kept", &records(100));
    }
    let began = Instant::now();
    std::thread::scope(|scope| {
        mesh.nodes.iter_mut().for_each(|node| _ = scope.spawn(|| assert!(node.terminate().success())));
    });
    assert!(began.elapsed() < Duration::from_secs(15), "stopping took {:?}", began.elapsed());
    mesh.nodes.iter_mut().for_each(Node::start);
    mesh.wait_met();
    assert_eq!(count(&mesh.client(0), KEPT), 300);
    assert!(find_all(&mesh.client(0), KEPT).complete);
}

#[test]
fn mesh_wide_settings_change_while_the_mesh_runs() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(3, &[]);
    let url = mesh.client(0).url("");
    // A node whose configuration differs is refused, and both sides name the setting and both values.
    mesh.nodes[2].terminate();
    mesh.nodes[2].plan.settings.push(("LOGMESH_RETENTION".to_owned(), "60d".to_owned()));
    mesh.nodes[2].start();
    eventually(SHORT_TIMEOUT, "the difference is named", || {
        let (_, said, _) = run_logmesh(&["status", "--node", &url]);
        said.contains("its mesh.retention is 60d, and ours is 30d").then_some(())
    });
    let set = |name: &str, value: &str| {
        let (status, said, error) = run_logmesh(&["set", name, value, "--node", &url]);
        assert!(status.success(), "{said}{error}");
    };
    set("mesh.retention", "90d");
    set("copies", "2");
    mesh.wait_met();
    let has_changed = |client: &Client| {
        let settings = client.json("/logmesh/v1/settings");
        (settings["mesh.retention"]["value"] == "90d" && settings["mesh.copies"]["value"] == "2").then_some(())
    };
    for at in 0..3 {
        eventually(SHORT_TIMEOUT, "every node has the new values", || has_changed(&mesh.client(at)));
        let expiry = mesh.client(at).json("/logmesh/v1/status")["expiry"]["retention_seconds"].clone();
        assert_eq!(expiry, 90 * 86_400);
    }
    // The new values survive a restart, although the configuration of the node still has the old ones.
    mesh.nodes[0].terminate();
    mesh.nodes[0].restart();
    assert!(has_changed(&mesh.client(0)).is_some());
    let (status, _, said) = run_logmesh(&["set", "mesh.copies", "0", "--node", &url]);
    assert!(status.code() == Some(2) && said.contains("mesh.copies"), "{said}");
}

#[test]
fn a_full_disk_is_reported_as_such() {
    let _turn = Weight::Light.turn();
    let directory = tempfile::tempdir().unwrap();
    let disk = FaultyDisk::new(directory.path());
    let mut limited = disk.beneath(NodePlan::new(directory.path(), "limited")).start();
    limited.wait_ready();
    // Like a quota: the disk refuses writes although it has free space.
    disk.fail(&["write ENOSPC rocksdb"]);
    let reserve = NodePlan::new(directory.path(), "reserve").set("LOGMESH_STORE_DISK_RESERVE", "1000TiB");
    let mut reserve = reserve.start();
    reserve.wait_ready();
    for (node, cause) in [(&limited, "quota"), (&reserve, "store.disk_reserve keeps 1000TiB free")] {
        let reply = Protocol::LokiJson.push(&node.client(), "kept", &records(1), "").unwrap();
        assert_eq!(reply.status, 507, "{}", reply.text());
        assert!(reply.text().contains(cause), "{}", reply.text());
        assert_eq!(node.client().json("/logmesh/v1/status")["disk"]["state"], "full");
        assert_eq!(node.client().metric("logmesh_disk_writable"), Some(0.0));
    }
}

/// Returns `Some` if `/metrics` agrees with the status, `away` members are away, and `is_owing` says whether
/// batches must still be copied to other members.
fn is_well(client: &Client, away: f64, is_owing: bool) -> Option<()> {
    let status = client.json("/logmesh/v1/status");
    let members = status["members"].as_array().unwrap();
    let sum = |name: &str| members.iter().map(|member| member[name].as_f64().unwrap()).sum::<f64>();
    let exported = |name: &str| client.metric(&format!("logmesh_{name}")).unwrap();
    let text = client.get("/metrics").unwrap().text();
    let expected = [
        ("owed_batches", sum("owed_batches")),
        ("owed_bytes", sum("owed_bytes")),
        ("segments", status["segments"]["count"].as_f64().unwrap()),
        ("segments_under_copied", status["segments"]["under_copied"].as_f64().unwrap()),
        ("repair_batches_total", status["repair"]["batches_received"].as_f64().unwrap()),
    ];
    let is_equal = expected.iter().all(|(name, value)| exported(name) == *value);
    let is_expected = text.contains(&format!("logmesh_members{{state=\"away\"}} {away}\n"))
        && (exported("owed_batches") > 0.0) == is_owing
        && (exported("segments_under_copied") > 0.0) == is_owing;
    (is_equal && is_expected).then_some(())
}

/// Returns the number of lines of the app `kept` that contain `text`, according to a log query.
fn count_lines(mesh: &Mesh, at: usize, text: &str) -> u64 {
    find_all(&mesh.client(at), &format!("{KEPT} |= {text:?}")).lines.len() as u64
}

const KEPT: &str = r#"{app="kept"}"#;
