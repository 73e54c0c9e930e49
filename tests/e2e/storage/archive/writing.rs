//! Uploads to the archive, offloading, expiry and erasure.

mod bench;
mod faults;
mod recovery;

use std::fs;
use std::path::{Path, PathBuf};

use logmesh_api::transfer::SNAPSHOT_PATH;
use logmesh_runtime::snapshot::Snapshot;
use logmesh_store::object::{Name, Object};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{Client, LONG_TIMEOUT, Mesh, Reply, Weight, eventually, now_nanos};

#[test]
fn the_mesh_uploads_one_copy_and_a_node_with_another_location_drops_nothing() {
    let (_turn, directory) = (Weight::Light.turn(), TempDir::new().unwrap());
    let (shared, own) = (directory.path().join("shared"), directory.path().join("own"));
    let mut mesh = start(3, &shared);
    let clients = [0, 1, 2].map(|at| mesh.client(at));
    push_old_lines(&clients[0], 3, "before", 20);
    assert_eq!(try_push(&clients[0], 100, "old", 1).status, 400);
    assert!(clients[0].try_run("retention set default --archive 1h").unwrap_err().contains("between 1d"));
    mesh.nodes[2].terminate();
    mesh.nodes[2].plan.settings.push(("LOGMESH_ARCHIVE_LOCATION".into(), own.to_str().unwrap().into()));
    mesh.nodes[2].restart();
    clients[0].try_run("retention set default --archive 1y").unwrap();
    wait_status(&clients[2], "is not this mesh's archive");
    let refused = clients[2].try_run("retention set other --keep 1d --archive 1y").unwrap_err();
    assert!(refused.contains("is not this mesh's archive") && !own.exists(), "{refused}");

    // The other holders upload for the third node.
    push_old_lines(&clients[0], 100, "old", 30);
    push_old_lines(&clients[2], 200, "older", 40);
    for client in &clients[..2] {
        wait_offloaded(client, 2);
        assert_eq!(count(client), (90, true));
    }
    assert_eq!(archived(&shared).iter().map(|(_, object)| records_in(object)).collect::<Vec<_>>(), [40, 30, 20]);
    assert_eq!(clients[2].metric(OFFLOADED), Some(0.0));
    assert!(!count(&clients[2]).1);
    assert!(clients[2].metric("logmesh_archive_overdue_bytes") > Some(0.0));
    assert!(clients[0].try_run("status").unwrap().contains("2 hours are only there"));

    let other = start(1, &shared);
    let refused = other.client(0).try_run("retention set default --archive 1y").unwrap_err();
    assert!(refused.contains("is the archive of another mesh"), "{refused}");
}

#[test]
fn a_shorter_term_waits_for_its_notice_and_then_deletes_objects() {
    let _turn = Weight::Light.turn();
    let directory = TempDir::new().unwrap();
    let mesh = start(1, directory.path());
    let client = mesh.client(0);
    client.try_run("retention set audit --keep 1d --archive 1y").unwrap();
    client.try_run("retention assign audit --tenant default").unwrap();
    push_old_lines(&client, 100, "old", 10);
    push_old_lines(&client, 300, "older", 20);
    wait_offloaded(&client, 2);

    let preview = client.try_run("retention set audit --archive 10d --dry-run").unwrap();
    assert!(preview.contains("The archive deletes its records that are older than 10d"), "{preview}");
    let listed = client.try_run("retention set audit --archive none --yes").unwrap();
    assert!(listed.contains("audit changes to keep 1d, budget none, archive none"), "{listed}");
    assert!(client.try_run("history").unwrap().contains("archive 365d"));
    assert_eq!(count(&client), (30, true));
    client.try_run("undo --yes").unwrap();
    assert!(!client.try_run("retention list").unwrap().contains("changes to"));

    client.try_run("retention set audit --archive 10d --yes").unwrap();
    client.try_run("retention apply audit --yes").unwrap();
    let has_expired = || client.metric("logmesh_archive_expired_objects_total") == Some(1.0);
    eventually(LONG_TIMEOUT, "the older object is deleted", || {
        (has_expired() && count(&client) == (10, true)).then_some(())
    });
    let state = Snapshot::decode(&client.get(SNAPSHOT_PATH).unwrap().body).unwrap();
    let expired = Vec::from_iter(state.policies.with_prefix("expired/").map(|(_, hour)| hour.parse::<u64>().unwrap()));
    let hours_ago = now_nanos() / 3_600_000_000_000 - expired.first().expect("the expiry is saved before the deletion");
    assert!((298..=301).contains(&hours_ago), "{expired:?}");
    let [(last, _)] = &archived(directory.path())[..] else { panic!("one object stays") };
    fs::remove_file(last).unwrap();
    assert_eq!(count(&client), (0, false), "the mesh knows that the archive has lost an object");
}

#[test]
fn late_records_do_not_hide_a_lost_object() {
    let _turn = Weight::Light.turn();
    let directory = TempDir::new().unwrap();
    let mesh = start(1, directory.path());
    let client = mesh.client(0);
    client.try_run("retention set default --archive 1y").unwrap();
    push_old_lines(&client, 100, "old", 100);
    wait_offloaded(&client, 1);
    let (path, lost) = archived(directory.path()).remove(0);
    fs::remove_file(&path).unwrap();

    push_old_lines(&client, 100, "late", 20);
    // The younger hour is uploaded after the one with the loss.
    push_old_lines(&client, 50, "later", 3);
    wait_offloaded(&client, 2);
    assert_eq!(count(&client), (23, false));
    wait_status(&client, "the archive lacks objects");

    fs::write(&path, lost.bytes()).unwrap();
    eventually(LONG_TIMEOUT, "the loss is no longer shown", || {
        assert_eq!(count(&client), (123, true));
        (client.json("/logmesh/v1/status")["archive"]["problems"] == json!([])).then_some(())
    });
}

#[test]
fn erased_records_leave_the_archive_also_in_objects_that_return_and_a_new_mesh_continues_it() {
    let _turn = Weight::Light.turn();
    let directory = TempDir::new().unwrap();
    let mut mesh = start(1, directory.path());
    let client = mesh.client(0);
    client.try_run("retention set default --archive 1y").unwrap();
    [200, 100, 4].into_iter().for_each(|hours_ago| push_old_lines(&client, hours_ago, "hunter2", 5));
    push_old_lines(&client, 100, "harmless", 10);
    push_old_lines(&client, 3, "recent", 20);
    wait_offloaded(&client, 2);
    let secret = || archived(directory.path()).into_iter().filter(|(_, object)| has_password(object));
    let is_listed = || client.metric("logmesh_archive_waiting_bytes") == Some(0.0);
    let lost = eventually(LONG_TIMEOUT, "three hours have the password", || {
        Some(Vec::from_iter(secret())).filter(|objects| objects.len() == 3 && is_listed())
    });
    // One of these hours has left the node, and the other has not.
    lost[1..].iter().for_each(|(path, _)| fs::remove_file(path).unwrap());

    client.try_run(r#"delete {app="a"}|="hunter2" --since 30d --now --yes"#).unwrap();
    let status = || client.try_run("delete --status").unwrap();
    for (path, object) in &lost[1..] {
        let start = jiff::Timestamp::from_second(i64::from(object.name().window.0) * 3600).unwrap();
        let said = format!("The archive lacks objects between {}", start.strftime("%FT%T"));
        eventually(LONG_TIMEOUT, &said, || {
            assert!(status().contains("being erased"));
            status().contains(&said).then_some(())
        });
        assert_eq!(secret().count(), 0);
        fs::write(path, object.bytes()).unwrap();
    }
    eventually(LONG_TIMEOUT, "the erasure ends", || (!status().contains("being erased")).then_some(()));
    assert_eq!((secret().count(), count(&client)), (0, (30, true)));

    mesh.nodes[0].kill9();
    let successor = start(1, directory.path());
    successor.client(0).try_run(&format!("restore --from {} --since 2d --yes", directory.path().display())).unwrap();
    assert_eq!(count(&successor.client(0)), (30, true));
}

/// Starts nodes that keep records for a day, and upload at once.
fn start(nodes: usize, location: &Path) -> Mesh {
    start_with(nodes, &[("LOGMESH_ARCHIVE_LOCATION", location.to_str().unwrap())])
}

fn start_with(nodes: usize, more: &[(&str, &str)]) -> Mesh {
    let copies = nodes.to_string();
    let usual =
        [("LOGMESH_RETENTION", "1d"), ("LOGMESH_ARCHIVE_UPLOAD_AFTER", "1s"), ("LOGMESH_COPIES", copies.as_str())];
    Mesh::start(nodes, &[&usual[..], more].concat())
}

fn try_push(client: &Client, hours_ago: u64, text: &str, lines: u64) -> Reply {
    let at = (now_nanos() / HOUR_NANOS - hours_ago) * HOUR_NANOS;
    let values = Vec::from_iter((0..lines).map(|line| json!([(at + line).to_string(), format!("{text} {line}")])));
    let body = json!({ "streams": [{ "stream": { "app": "a" }, "values": values }] }).to_string();
    client.post("/loki/api/v1/push", &[("content-type", "application/json")], body.as_bytes()).unwrap()
}

fn push_old_lines(client: &Client, hours_ago: u64, text: &str, lines: u64) {
    let reply = try_push(client, hours_ago, text, lines);
    assert_eq!(reply.status, 204, "{}", reply.text());
}

/// Returns the number of lines of the last month, and whether the answer is complete.
fn count(client: &Client) -> (u64, bool) {
    let reply = client.get_with("/loki/api/v1/query", &[("query", r#"sum(count_over_time({app="a"}[30d]))"#)]).unwrap();
    assert_eq!(reply.status, 200, "{}", reply.text());
    let value = reply.json()["data"]["result"][0]["value"][1].as_str().map(|text| text.parse().unwrap());
    (value.unwrap_or(0), reply.is_complete())
}

fn wait_offloaded(client: &Client, segments: u32) {
    let has_dropped = || client.metric(OFFLOADED) >= Some(segments.into());
    eventually(LONG_TIMEOUT, "the node drops its copies", || has_dropped().then_some(()));
}

/// Waits until the state of the archive has a problem with this text, and returns that state.
fn wait_status(client: &Client, text: &str) -> Value {
    let state = || client.try_json("/logmesh/v1/status").map(|status| status["archive"].clone());
    eventually(LONG_TIMEOUT, text, || state().filter(|state| state["problems"].to_string().contains(text)))
}

/// Returns the intact objects with records of the tests, the oldest hour first.
fn archived(root: &Path) -> Vec<(PathBuf, Object)> {
    let (mut open, mut objects) = (vec![root.to_owned()], Vec::new());
    while let Some(path) = open.pop() {
        open.extend(fs::read_dir(&path).into_iter().flatten().map(|entry| entry.unwrap().path()));
        let name = Name::parse(path.strip_prefix(root).unwrap().to_str().unwrap());
        let object = name.and_then(|name| Object::verify(&name, fs::read(&path).ok()?.into()).ok());
        // The present hour has the events of the mesh.
        let is_old = |object: &Object| u64::from(object.name().window.0) + 1 < now_nanos() / HOUR_NANOS;
        objects.extend(object.filter(is_old).map(|object| (path, object)));
    }
    objects.sort_by_key(|(_, object)| object.name().window);
    objects
}

fn has_password(object: &Object) -> bool {
    let mut batches = object.extents().flat_map(|extent| extent.unwrap().batches().unwrap());
    batches.any(|batch| batch.windows(7).any(|bytes| bytes == b"hunter2"))
}

fn records_in(object: &Object) -> u64 {
    object.extents().map(|extent| extent.unwrap().summary().unwrap().records).sum()
}

const OFFLOADED: &str = "logmesh_archive_offloaded_segments_total";
const HOUR_NANOS: u64 = 3_600_000_000_000;
