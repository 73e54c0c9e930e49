//! Meshes whose own state is older than their archive: after restores, rollbacks and drills.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use logmesh_protocol::deletion::Deletion;
use logmesh_runtime::snapshot::Snapshot;
use serde_json::json;
use tempfile::TempDir;

use super::{HOUR_NANOS, archived, count, has_password, push_old_lines, start, wait_offloaded, wait_status};
use crate::harness::{Client, LONG_TIMEOUT, Mesh, Weight, eventually, now_nanos};

#[test]
fn an_old_backup_gets_the_term_the_hours_and_the_erasures_of_the_archive() {
    let (_turn, directory) = (Weight::Light.turn(), TempDir::new().unwrap());
    let [archive, backup] = ["archive", "backup"].map(|name| directory.path().join(name));
    drop(outdate(&archive, 1, |old| {
        old.client(0).try_run(&format!("backup --to {}", backup.display())).unwrap();
    }));

    let (new, partial) = (start(2, &archive), start(1, &archive));
    partial.client(0).try_run(&format!("restore --from {} --records-only", backup.display())).unwrap();
    assert_eq!(count(&partial.client(0)), (10, true), "the archive's erasure applies");
    new.client(0).try_run("retention set default --budget 1GiB --yes").unwrap();
    new.client(0).try_run(&format!("restore --from {} --yes", backup.display())).unwrap();
    assert_caught_up(&new);
    // The hour that the backup has whole stays on the nodes, and the two later ones are read in place.
    let window = now_nanos() / HOUR_NANOS;
    let state = wait_state(&archive, |state| state.policies.get("archive/id").is_some_and(|id| id.contains('-')));
    let hours = logmesh_protocol::archive::registered(&state.policies).into_iter();
    assert!(hours.map(|(hour, _)| window - u64::from(hour.window.0)).all(|age| !(5..=6).contains(&age)));
}

#[test]
fn a_mesh_that_was_rolled_back_gets_the_term_the_hours_and_the_erasures_of_the_archive() {
    let (_turn, directory) = (Weight::Light.turn(), TempDir::new().unwrap());
    let (archive, away) = (directory.path().join("archive"), directory.path().join("away"));
    let copy = |at: usize| directory.path().join(at.to_string());
    let mut mesh = outdate(&archive, 2, |mesh| {
        mesh.wait_converged(LONG_TIMEOUT);
        for (at, node) in mesh.nodes.iter_mut().enumerate() {
            node.kill9();
            assert!(Command::new("cp").arg("-a").arg(&node.plan.data).arg(copy(at)).status().unwrap().success());
        }
        mesh.nodes.iter_mut().for_each(|node| node.start());
        mesh.wait_met();
    });

    fs::rename(&archive, &away).unwrap();
    for (at, node) in mesh.nodes.iter_mut().enumerate() {
        fs::remove_dir_all(&node.plan.data).unwrap();
        fs::rename(copy(at), &node.plan.data).unwrap();
        node.start();
    }
    mesh.wait_met();
    mesh.wait_converged(LONG_TIMEOUT);
    assert!(!count(&mesh.client(0)).1, "the nodes cannot know what the archive has");
    let recent = mesh.client(0).get_with("/loki/api/v1/query_range", &[("query", "{app=`a`}"), ("since", "1m")]);
    assert!(!recent.unwrap().is_complete(), "it may have records and deletions of the present hour");
    assert!(mesh.client(0).try_run("status --check").unwrap_err().contains("does not know yet which hours"));
    fs::rename(&away, &archive).unwrap();
    for client in [mesh.client(0), mesh.client(1)] {
        eventually(LONG_TIMEOUT, "a complete answer", || count(&client).1.then_some(()));
    }
    assert_caught_up(&mesh);

    // A peer that has caught up stands in for the archive.
    fs::rename(&archive, &away).unwrap();
    mesh.nodes[1].terminate();
    mesh.nodes[1].start();
    let state = || mesh.client(1).try_json("/logmesh/v1/status").map(|status| status["archive"].to_string());
    eventually(LONG_TIMEOUT, "the peer tells", || state().filter(|state| !state.contains("does not know yet")));
}

#[test]
fn a_backup_and_a_disk_from_before_the_archive_find_it() {
    let (_turn, directory) = (Weight::Light.turn(), TempDir::new().unwrap());
    let [archive, backup, disk] = ["archive", "backup", "disk"].map(|name| directory.path().join(name));
    let mut old = start(1, &archive);
    let (client, node) = (old.client(0), &mut old.nodes[0]);
    push_old_lines(&client, 5, "early", 10);
    client.try_run(&format!("backup --to {}", backup.display())).unwrap();
    node.terminate();
    assert!(Command::new("cp").arg("-a").arg(&node.plan.data).arg(&disk).status().unwrap().success());
    node.restart();
    client.try_run("retention set default --archive 1y").unwrap();
    push_old_lines(&client, 100, "later", 5);
    wait_offloaded(&client, 1);
    node.kill9();

    let new = start(1, &archive);
    new.client(0).try_run(&format!("restore --from {}", backup.display())).unwrap();
    assert_eq!(count(&new.client(0)), (15, true));
    fs::remove_dir_all(&node.plan.data).unwrap();
    fs::rename(&disk, &node.plan.data).unwrap();
    node.restart();
    assert_eq!(count(&client), (10, false));
    wait_status(&client, "restore from that location");
    client.try_run(&format!("restore --from {} --no-records --yes", archive.display())).unwrap();
    assert_eq!(count(&client), (15, true));
}

#[test]
fn a_lost_site_finds_the_hours_that_its_saved_register_lacks() {
    let (_turn, directory) = (Weight::Light.turn(), TempDir::new().unwrap());
    let (archive, old) = (directory.path(), start(1, directory.path()));
    old.client(0).try_run("retention set default --archive 1y").unwrap();
    wait_state(archive, |state| state.policies.get("retention/class/default").is_some());
    let early = Vec::from_iter(states(archive).into_iter().map(|path| (fs::read(&path).unwrap(), path)));
    [100, 101, 102, 103].into_iter().for_each(|hours_ago| push_old_lines(&old.client(0), hours_ago, "line", 5));
    wait_offloaded(&old.client(0), 4);
    wait_state(archive, |state| logmesh_protocol::archive::registered(&state.policies).len() == 4);
    drop(old);

    states(archive).iter().for_each(|path| fs::remove_file(path).unwrap());
    early.iter().for_each(|(bytes, path)| fs::write(path, bytes).unwrap());
    for (path, _) in archived(archive) {
        File::open(path).unwrap().set_modified(SystemTime::now() - Duration::from_hours(2)).unwrap();
    }
    assert!(verify(archive).unwrap_err().contains("the register in the archive lacks 4 of its hours"));
    let new = start(1, archive);
    new.client(0).try_run(&format!("restore --from {} --since 2d --yes", archive.display())).unwrap();
    assert_eq!(count(&new.client(0)), (20, true));
    verify(archive).unwrap();
    assert_eq!(new.client(0).json("/logmesh/v1/status")["archive"]["problems"], json!([]));
    drop(new);

    let newer = start(1, archive);
    let said = newer.client(0).try_run(&format!("restore --from {} --yes", archive.display())).unwrap();
    assert_eq!(count(&newer.client(0)), (20, true));
    assert_eq!(segments_older_than(&newer.client(0), 24), 0, "registered hours stay in place: {said}");
}

#[test]
fn only_a_confirmed_takeover_changes_the_archive_and_it_locks_out_the_old_mesh() {
    let (_turn, directory) = (Weight::Light.turn(), TempDir::new().unwrap());
    let (archive, production) = (directory.path(), start(1, directory.path()));
    production.client(0).try_run("retention set default --archive 1y").unwrap();
    push_old_lines(&production.client(0), 100, "hunter2", 5);
    wait_offloaded(&production.client(0), 1);
    let restore =
        |mesh: &Mesh, flags: &str| mesh.client(0).try_run(&format!("restore --from {}{flags}", archive.display()));

    let (script, drill) = (start(1, archive), start(1, archive));
    assert!(restore(&script, "").unwrap().contains("does not take over the archive"));
    wait_status(&script.client(0), "no takeover was confirmed");
    assert!(restore(&production, " --drill").unwrap_err().contains("run a drill in a new mesh"));
    restore(&drill, " --drill --records-only --yes").unwrap();
    assert!(!restore(&drill, " --yes").unwrap().contains("takes over"));
    assert_eq!(drill.client(0).json("/logmesh/v1/status")["archive"]["problems"], json!([]));
    assert_eq!([count(&script.client(0)), count(&drill.client(0))], [(5, true); 2]);
    drill.client(0).try_run(ERASE).unwrap();
    push_old_lines(&drill.client(0), 200, "practice", 1);
    // Production needs longer for this than the drill would for its erasure and its upload.
    push_old_lines(&production.client(0), 101, "later", 2);
    wait_offloaded(&production.client(0), 2);
    assert_eq!(Vec::from_iter(archived(archive).iter().map(|(_, object)| has_password(object))), [false, true]);
    assert_eq!(count(&production.client(0)), (7, true));

    assert!(restore(&script, " --no-records --yes").unwrap().contains("locks out"));
    assert_eq!((count(&script.client(0)), count(&production.client(0))), ((7, true), (0, false)));
    wait_status(&production.client(0), "another mesh has taken over");
    push_old_lines(&script.client(0), 102, "new", 1);
    eventually(LONG_TIMEOUT, "the new owner uploads", || (archived(archive).len() == 3).then_some(()));
    restore(&production, " --no-records --yes").unwrap();
    assert_eq!(count(&production.client(0)), (8, true));
}

#[test]
fn an_archive_that_begins_again_gets_the_state_before_any_records() {
    let (_turn, directory) = (Weight::Light.turn(), TempDir::new().unwrap());
    let (archive, lost) = (directory.path().join("archive"), directory.path().join("lost"));
    let mesh = start(1, &archive);
    mesh.client(0).try_run("retention set default --archive 1y").unwrap();
    push_old_lines(&mesh.client(0), 2, "hunter2", 1);
    eventually(LONG_TIMEOUT, "the first upload", || archived(&archive).pop());
    mesh.client(0).try_run(r#"delete {app="a"}|="hunter2" --since 30d --yes"#).unwrap();
    wait_state(&archive, |state| state.deletions.rows().count() == 1);

    fs::rename(&archive, &lost).unwrap();
    fs::create_dir_all(archive.join("v1")).unwrap();
    fs::copy(lost.join("v1/archive-id"), archive.join("v1/archive-id")).unwrap();
    push_old_lines(&mesh.client(0), 3, "hunter2", 5);
    eventually(LONG_TIMEOUT, "the upload", || archived(&archive).pop());
    drop(mesh);
    assert!(newest_state(&archive).is_some_and(|state| state.deletions.rows().count() == 1));
    verify(&archive).unwrap();
    fs::remove_dir_all(archive.join("v1/state")).unwrap();
    assert!(verify(&archive).unwrap_err().contains("the archive has no state"));
}

#[test]
fn a_preview_tells_of_records_that_only_the_archive_has() {
    let (_turn, directory) = (Weight::Light.turn(), TempDir::new().unwrap());
    let mut mesh = start(1, directory.path());
    let client = mesh.client(0);
    client.try_run("retention set default --archive 1y").unwrap();
    let values = json!([[(now_nanos() - 300 * HOUR_NANOS).to_string(), "line"]]);
    let body = json!({ "streams": [{ "stream": { "app": "a" }, "values": values }] }).to_string();
    let headers = [("content-type", "application/json"), ("x-scope-orgid", "shop")];
    assert_eq!(client.post("/loki/api/v1/push", &headers, body.as_bytes()).unwrap().status, 204);
    wait_offloaded(&client, 1);
    mesh.nodes[0].terminate();
    mesh.nodes[0].restart();
    assert_eq!(count(&client), (0, true));
    let preview = client.try_run("retention set default --archive 7d --dry-run").unwrap();
    assert!(preview.contains("the archive has records of this time (1 of its hours)"), "{preview}");
}

#[test]
fn the_register_counts_late_records_while_they_are_still_on_the_node() {
    let (_turn, directory) = (Weight::Light.turn(), TempDir::new().unwrap());
    let mesh = start(1, directory.path());
    let client = mesh.client(0);
    client.try_run("retention set default --archive 1y").unwrap();
    push_old_lines(&client, 100, "old", 100);
    wait_offloaded(&client, 1);
    // A segment that still grows is uploaded, but not dropped. Uncounted, it would hide the loss of the first object.
    wait_state(directory.path(), |state| {
        push_old_lines(&client, 100, "late", 1);
        logmesh_protocol::archive::registered(&state.policies).iter().any(|(_, batches)| *batches > 1)
    });
}

/// Starts a mesh, and lets `save` copy its state. Then the mesh lengthens its term, archives 50 more lines, erases 5 of the 15
/// that it had, and is killed.
fn outdate(archive: &Path, nodes: usize, save: impl FnOnce(&mut Mesh)) -> Mesh {
    let mut mesh = start(nodes, archive);
    let client = mesh.client(0);
    client.try_run("retention set default --archive 7d").unwrap();
    push_old_lines(&client, 5, "hunter2", 5);
    push_old_lines(&client, 5, "early", 10);
    save(&mut mesh);
    client.try_run("retention set default --archive 10y").unwrap();
    push_old_lines(&client, 300, "beyond the old term", 20);
    push_old_lines(&client, 3, "still on the nodes", 30);
    client.try_run(ERASE).unwrap();
    wait_offloaded(&client, 1);
    wait_state(archive, |state| state.deletions.rows().any(Deletion::is_erasure));
    eventually(LONG_TIMEOUT, "the last upload", || {
        (client.metric("logmesh_archive_waiting_bytes") == Some(0.0)).then_some(())
    });
    mesh.nodes.iter_mut().for_each(|node| node.kill9());
    mesh
}

fn assert_caught_up(mesh: &Mesh) {
    for client in mesh.nodes.iter().map(|node| node.client()) {
        let listed = client.try_run("retention list").unwrap();
        assert!(listed.contains("3650d") && !listed.contains("changes to"), "{listed}");
        assert_eq!(count(&client), (60, true));
    }
}

fn segments_older_than(client: &Client, hours: u64) -> usize {
    let window = |segment: &serde_json::Value| segment["segment"].as_str()?.split('/').next()?.parse::<u64>().ok();
    let segments = client.json("/logmesh/v1/segments");
    segments.as_array().unwrap().iter().filter(|it| window(it).unwrap() + hours < now_nanos() / HOUR_NANOS).count()
}

fn verify(archive: &Path) -> Result<String, String> {
    let (status, out, error) = crate::harness::run_logmesh(&["backup", "verify", "--from", archive.to_str().unwrap()]);
    if status.success() { Ok(out) } else { Err(error) }
}

fn wait_state(archive: &Path, is_wanted: impl Fn(&Snapshot) -> bool) -> Snapshot {
    eventually(LONG_TIMEOUT, "the mesh saves its state", || newest_state(archive).filter(&is_wanted))
}

fn newest_state(archive: &Path) -> Option<Snapshot> {
    Snapshot::decode(&fs::read(states(archive).pop()?).ok()?).ok()
}

/// Returns the files of the states, the oldest first.
fn states(archive: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(archive.join("v1/state")).into_iter().flatten().map(|entry| entry.unwrap().path());
    let mut states = Vec::from_iter(files.filter(|path| !path.file_name().unwrap().to_str().unwrap().starts_with('.')));
    states.sort();
    states
}

const ERASE: &str = r#"delete {app="a"}|="hunter2" --since 30d --now --yes"#;
