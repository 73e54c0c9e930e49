//! Files of the store vanish or lose a part: no setting goes back, and no answer that lacks a line is complete.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use serde_json::json;

use crate::harness::{Client, LONG_TIMEOUT, Mesh, Node, Weight, eventually, find_all};
use crate::ingest::forwarders::harness::{create_key, forwarder_plan, members, start_forwarder};

#[test]
fn a_stopped_node_needs_no_write_ahead_log() {
    let (_turn, mut mesh) = (Weight::Light.turn(), filled_node());
    assert!(mesh.nodes[0].terminate().success());
    remove(&mesh.nodes[0], ".log");
    mesh.nodes[0].restart();
    let found = assert_settings_hold(&mesh.client(0));
    assert_eq!(found, (LINES, true));
    mesh.client(0).run("status --check");
    assert!(!mesh.nodes[0].log().contains("ERROR"), "{}", mesh.nodes[0].log());
}

#[test]
fn a_single_node_reports_each_loss_until_an_operator_accepts_it() {
    let _turn = Weight::Heavy.turn();
    let faults: [(&str, Fault); 6] = [
        ("the log is removed", |node| remove(node, ".log")),
        ("the log is shortened", |node| change(node, ".log", |file, bytes| file.set_len(bytes / 3).unwrap())),
        ("its first page is zeroed", |node| change(node, ".log", |file, _| file.write_all_at(&[0; 4096], 0).unwrap())),
        ("a later one is", |node| change(node, ".log", |file, _| file.write_all_at(&[0; 4096], 4096).unwrap())),
        ("the database is removed", |node| fs::remove_dir_all(database(node)).unwrap()),
        ("the tables are removed", |node| {
            node.plan.clone().start().wait_ready();
            remove(node, ".sst");
        }),
    ];
    for (fault, damage) in faults {
        let mut mesh = filled_node();
        let (client, node) = (mesh.client(0), &mut mesh.nodes[0]);
        node.kill9();
        damage(node);
        for _ in 0..2 {
            node.restart();
            let (lines, is_complete) = assert_settings_hold(&client);
            assert!(lines < LINES && !is_complete, "{fault}: {lines} lines, complete: {is_complete}");
            assert!(client.run_expecting(1, "status --check").contains("forget --damaged"), "{fault}");
            node.kill9();
        }
        node.restart();
        client.run("forget --damaged");
        assert!(node.terminate().success());
        node.restart();
        assert!(assert_settings_hold(&client).1, "{fault}");
        client.run("status --check");
    }
}

#[test]
fn a_shortened_manifest_loses_nothing() {
    let (_turn, mut mesh) = (Weight::Light.turn(), filled_node());
    assert!(mesh.nodes[0].terminate().success());
    change(&mesh.nodes[0], "MANIFEST", |file, bytes| file.set_len(bytes * 2 / 3).unwrap());
    mesh.nodes[0].restart();
    assert_eq!(assert_settings_hold(&mesh.client(0)), (LINES, true));
}

#[test]
fn a_single_node_notices_that_its_whole_store_is_gone() {
    let _turn = Weight::Light.turn();
    let wipe = |node: &Node| fs::remove_dir_all(node.plan.data.join("store")).unwrap();
    // An older release has no list of its batches either.
    let as_older = |node: &Node| {
        remove(node, ".log");
        fs::remove_file(node.plan.data.join("store/WRITTEN")).unwrap();
    };
    for damage in [wipe, as_older] as [Fault; 2] {
        let mut mesh = filled_node();
        let (client, node) = (mesh.client(0), &mut mesh.nodes[0]);
        node.kill9();
        damage(node);
        node.restart();
        assert!(!find_all(&client, KEPT).complete);
        node.kill9();
        node.restart();
        assert!(!find_all(&client, KEPT).complete);
        assert!(client.run_expecting(1, "status --check").contains("forget --damaged"));
        client.run("forget --damaged");
        find_all(&client, KEPT).assert_complete();
    }
}

#[test]
fn all_members_report_a_lost_store_until_an_operator_accepts_it() {
    let (_turn, mut mesh) = (Weight::Light.turn(), Mesh::start(2, &[]));
    // The first clean stop must not vouch for the second run.
    assert!(mesh.nodes[1].terminate().success());
    mesh.nodes[1].restart();
    mesh.wait_met();
    mesh.nodes[0].kill9();
    push(&mesh.client(1), "kept", "its only copy");
    mesh.nodes[1].kill9();
    fs::remove_dir_all(mesh.nodes[1].plan.data.join("store")).unwrap();
    mesh.nodes[0].start();
    for _ in 0..2 {
        mesh.nodes[1].restart();
        mesh.wait_met();
        for client in [mesh.client(0), mesh.client(1)] {
            wait_for_warning(&client, "`logmesh forget --damaged` on that node");
            let is_told = || client.run_expecting(1, "status --check").contains("has lost");
            eventually(LONG_TIMEOUT, "the status names the loss", || is_told().then_some(()));
        }
        assert!(mesh.nodes[1].terminate().success());
        assert!(!find_all(&mesh.client(0), KEPT).complete);
    }
    mesh.nodes[1].restart();
    mesh.client(1).run("forget --damaged --force");
    eventually(LONG_TIMEOUT, "answers are complete", || find_all(&mesh.client(0), KEPT).complete.then_some(()));
}

#[test]
fn a_new_member_reports_the_loss_of_held_records() {
    let (_turn, mut mesh) = (Weight::Light.turn(), Mesh::start(1, &[]));
    assert!(mesh.nodes[0].terminate().success());
    let mut new = mesh.plan("new").start();
    new.wait_unready("ever answered");
    push_lines(&new.client(), "held");
    new.kill9();
    remove(&new, ".log");
    mesh.nodes[0].restart();
    new.restart();
    wait_for_warning(&mesh.client(0), "has lost its store or a part of it");
    new.client().run("forget --damaged --force");
    eventually(LONG_TIMEOUT, "answers are complete", || find_all(&mesh.client(0), KEPT).complete.then_some(()));
}

#[test]
fn members_report_the_held_lines_that_a_new_forwarder_has_lost() {
    let (_turn, mut mesh) = (Weight::Light.turn(), members(1));
    let plan = forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({})));
    mesh.nodes[0].terminate();
    let mut web = plan.start();
    eventually(LONG_TIMEOUT, "the forwarder listens", || web.client().get("/live").ok());
    push_lines(&web.client(), "held");
    web.kill9();
    change(&web, ".log", |file, bytes| file.set_len(bytes / 2).unwrap());
    mesh.nodes[0].restart();
    web.restart();
    let warns = || find_all(&mesh.client(0), KEPT).warnings.concat().contains("web may have lost records");
    eventually(LONG_TIMEOUT, "answers name the loss", || warns().then_some(()));
    mesh.client(0).run("hosts discard web --yes");
    eventually(LONG_TIMEOUT, "the loss is given up", || {
        (!warns() && web.client().try_run("status --check").is_ok()).then_some(())
    });
}

#[test]
fn a_backup_ends_the_loss() {
    let (_turn, mut mesh) = (Weight::Light.turn(), filled_node());
    let (client, backup) = (mesh.client(0), mesh.directory().join("backup").display().to_string());
    client.run(&["backup", "--to", &backup]);
    mesh.nodes[0].kill9();
    fs::remove_dir_all(database(&mesh.nodes[0])).unwrap();
    mesh.nodes[0].restart();
    assert!(!find_all(&client, KEPT).complete);
    client.run(&["restore", "--from", &backup, "--yes"]);
    assert_eq!(assert_settings_hold(&client), (LINES, true));
}

#[test]
fn a_mesh_repairs_one_lost_log_and_reports_the_loss_of_all() {
    let (_turn, mut mesh) = (Weight::Light.turn(), Mesh::start(3, &[]));
    push_lines(&mesh.client(0), "first");
    mesh.wait_converged(LONG_TIMEOUT);
    mesh.nodes[0].kill9();
    remove(&mesh.nodes[0], ".log");
    mesh.nodes[0].restart();
    eventually(LONG_TIMEOUT, "the node is repaired", || {
        let found = find_all(&mesh.client(0), KEPT);
        assert!(!found.complete || found.lines.len() == LINES);
        (found.complete && mesh.client(0).try_run("status --check").is_ok()).then_some(())
    });

    push_lines(&mesh.client(1), "second");
    mesh.wait_converged(LONG_TIMEOUT);
    mesh.nodes.iter_mut().for_each(Node::kill9);
    mesh.nodes.iter().for_each(|node| remove(node, ".log"));
    mesh.nodes.iter_mut().for_each(Node::start);
    mesh.wait_met();
    for at in 0..3 {
        eventually(LONG_TIMEOUT, "the answer names the loss", || {
            let found = find_all(&mesh.client(at), KEPT);
            assert!(!found.complete, "{} lines are complete", found.lines.len());
            found.warnings.concat().contains("no intact copy").then_some(())
        });
    }
    (0..3).for_each(|at| _ = mesh.client(at).run("forget --damaged"));
    eventually(LONG_TIMEOUT, "answers are complete", || find_all(&mesh.client(2), KEPT).complete.then_some(()));
}

#[test]
fn members_report_the_unsent_lines_that_a_forwarder_has_lost() {
    let (_turn, mut mesh) = (Weight::Light.turn(), members(1));
    let mut web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))));
    // After a restart, the log no longer has the identity of the store, whose loss members would notice.
    web.terminate();
    web = start_forwarder(web.plan.clone());
    mesh.nodes[0].terminate();
    push_lines(&web.client(), "unsent");
    web.kill9();
    change(&web, ".log", |file, bytes| file.set_len(bytes / 2).unwrap());
    mesh.nodes[0].restart();
    web.restart();
    let member = mesh.client(0);
    let warns = || find_all(&member, KEPT).warnings.concat().contains("web may have lost records");
    eventually(LONG_TIMEOUT, "answers name the loss", || warns().then_some(()));
    assert!(!find_all(&web.client(), KEPT).complete);
    member.run("hosts discard web --yes");
    eventually(LONG_TIMEOUT, "the loss is given up", || {
        (!warns() && web.client().try_run("status --check").is_ok()).then_some(())
    });
}

fn wait_for_warning(client: &Client, text: &str) {
    let warns = || Some(find_all(client, KEPT)).filter(|found| found.warnings.concat().contains(text));
    assert!(!eventually(LONG_TIMEOUT, "answers name the loss", warns).complete);
}

/// Returns a single node with [`LINES`] lines, a deleted one and a rule, all of them in its write-ahead log.
fn filled_node() -> Mesh {
    let mesh = Mesh::start(1, &[("LOGMESH_COPIES", "1")]);
    let client = mesh.client(0);
    push(&client, "kept", "leaked");
    push_lines(&client, "line");
    client.run(r#"delete {app="kept"}|="leaked" --since 1h --plain --yes"#);
    client.run("rules add pins --redact --regex pin[0-9]+ --replacement hidden");
    mesh
}

/// Checks the deletion and the rule of [`filled_node`]. Returns the number of its lines, and whether the answer is complete.
fn assert_settings_hold(client: &Client) -> (usize, bool) {
    push(client, "new", "pin1234");
    assert_eq!(Vec::from_iter(find_all(client, r#"{app="new"}"#).lines.into_keys()), ["hidden"]);
    assert!(client.get("/loki/api/v1/delete").unwrap().text().contains("leaked"));
    let found = find_all(client, KEPT);
    assert!(!found.lines.contains_key("leaked"));
    (found.lines.len(), found.complete)
}

/// Pushes each line alone. Together, they fill several pages.
fn push_lines(client: &Client, prefix: &str) {
    let noise = |at: usize| String::from_iter((0..8).map(|part| blake3::hash(&[at as u8, part]).to_string()));
    (0..LINES).for_each(|at| push(client, "kept", &format!("{prefix} {at} {}", noise(at))));
}

fn push(client: &Client, app: &str, line: &str) {
    assert_eq!(client.post(&format!("/logmesh/v1/lines?app={app}"), &[], line.as_bytes()).unwrap().status, 204);
}

fn remove(node: &Node, name: &str) {
    files(node, name).iter().for_each(|path| fs::remove_file(path).unwrap());
}

/// Calls `how` with each of these files and its size.
fn change(node: &Node, name: &str, how: fn(&File, u64)) {
    for path in files(node, name) {
        how(&File::options().write(true).open(&path).unwrap(), path.metadata().unwrap().len());
    }
}

/// Returns the files of the database whose names contain `name`.
fn files(node: &Node, name: &str) -> Vec<PathBuf> {
    let is_named = |path: &Path| path.file_name().unwrap().to_string_lossy().contains(name);
    let paths = fs::read_dir(database(node)).unwrap().map(|entry| entry.unwrap().path());
    let found = Vec::from_iter(paths.filter(|path| is_named(path)));
    assert!(!found.is_empty(), "no {name}");
    found
}

fn database(node: &Node) -> PathBuf {
    node.plan.data.join("store/rocksdb")
}

type Fault = fn(&Node);

const KEPT: &str = r#"{app="kept"}"#;
const LINES: usize = 20;
