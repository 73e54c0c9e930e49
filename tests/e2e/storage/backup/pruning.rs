//! A prune removes only what it can show to be unneeded: not an archive, the rest of a lost backup, or the objects of a running one.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, SystemTime};

use super::{Ran, files, objects, push_hour, run_to_end, soon, start_in};
use crate::harness::s3::Fault;
use crate::harness::{LONG_TIMEOUT, Mesh, S3, Weight, eventually, now_nanos};

#[test]
fn an_archive_without_its_marker_becomes_no_backup_and_is_never_pruned() {
    let _turn = Weight::Light.turn();
    let (directory, now) = (tempfile::tempdir().unwrap(), now_nanos());
    let archive = directory.path().join("archive");
    let settings = [
        ("LOGMESH_RETENTION", "2d"),
        ("LOGMESH_ARCHIVE_LOCATION", archive.to_str().unwrap()),
        ("LOGMESH_ARCHIVE_UPLOAD_AFTER", "1s"),
    ];
    let mesh = Mesh::start(1, &settings);
    let (node, client) = (&mesh.nodes[0], mesh.client(0));
    let command = |words: &str| run_to_end(node, &format!("{words} {}", archive.display()));
    run_to_end(node, "retention set default --archive 365d").ok();
    push_hour(&client, now, 800, 10);
    eventually(LONG_TIMEOUT, "the hour leaves the node, and the archive has a state", || {
        let is_offloaded = client.metric("logmesh_archive_offloaded_segments_total") >= Some(1.0);
        (is_offloaded && !files(&archive.join("v1/state")).is_empty()).then_some(())
    });
    let (marker, archived) = (archive.join("v1/archive-id"), objects(&archive));
    let id = fs::read_to_string(&marker).unwrap();
    make_old(&archive);

    fs::remove_file(&marker).unwrap();
    let said = command("backup verify --from").fails(1);
    assert!(
        said.contains("lacks its marker") && said.contains(id.trim()) && !said.contains("logmesh backup"),
        "{said}"
    );
    assert!(command("backup --to").fails(2).contains("lacks its marker"));
    assert!(command("backup prune --keep 1 --yes --from").fails(1).contains("lacks its marker"));
    for text in ["", "0123456789abcdef0123456789abcdef", &format!("{}-old", id.trim())] {
        fs::write(&marker, text).unwrap();
        assert!(command("backup verify --from").fails(1).contains("archive-id is damaged or replaced"));
        command("backup --to").fails(2);
    }

    // An earlier release has taken the location for that of backups.
    fs::remove_file(&marker).unwrap();
    fs::write(archive.join("logmesh-backup"), "").unwrap();
    command("backup --to").ok();
    command("backup --full --to").ok();
    assert!(command("backup prune --keep 1 --yes --from").fails(1).contains("may be an archive"));
    assert!(archived.iter().all(|path| path.exists()));
}

#[test]
fn objects_without_a_manifest_stay_unless_a_backup_has_their_records() {
    let _turn = Weight::Light.turn();
    let (old, new, now) = (Mesh::start(1, &[]), Mesh::start(1, &[]), now_nanos());
    let place = old.directory().join("backups");
    let command = |mesh: &Mesh, words: &str| run_to_end(&mesh.nodes[0], &format!("{words} {}", place.display()));
    let lose_manifests = || ["v1/backups", "v1/backups-copy"].map(|name| fs::remove_dir_all(place.join(name)).unwrap());
    for round in 0..2 {
        push_hour(&old.client(0), now - round * 1000, 5, 10);
        command(&old, "backup --to").ok();
    }
    let first = objects(&place);
    lose_manifests();
    make_old(&place);
    command(&old, "backup --full --to").ok();
    command(&old, "backup prune --keep 1 --yes --from").ok();
    assert!(first.iter().any(|path| !path.exists()), "the full backup has their records");
    command(&old, "backup verify --from").ok();

    let last = objects(&place);
    lose_manifests();
    make_old(&place);
    command(&new, "backup --to").ok();
    let said = command(&new, "backup prune --keep 1 --yes --from").ok();
    assert!(last.iter().all(|path| path.exists()) && said.contains("may be their last copy"), "{said}");
    command(&new, "backup prune --keep 1 --unlisted --yes --from").ok();
    assert!(last.iter().all(|path| !path.exists()));
}

#[test]
fn a_prune_and_a_backup_in_a_bucket_notice_each_other() {
    let _turn = Weight::Light.turn();
    let (s3, mesh, now) = (S3::start(), Mesh::start(1, &[]), now_nanos());
    let command = |words: &str| Ran::of(start_in(&s3, &mesh.nodes[0], words));
    let prune_until = |method: &'static str, part: &'static str| {
        s3.set_fault(Fault::HangAt(method, part));
        s3.take_traffic();
        let running = start_in(&s3, &mesh.nodes[0], "backup prune --keep 1 --yes --from");
        let waits = || s3.traffic().requests.iter().any(|it| it.method == method && it.target.contains(part));
        soon("the prune waits", waits);
        running
    };
    let finish = |running| {
        s3.set_fault(Fault::None);
        Ran::of(running)
    };
    push_hour(&mesh.client(0), now, 5, 10);
    command("backup --to").ok();
    let first = s3.keys("logs/v1/0");
    push_hour(&mesh.client(0), now - 1000, 5, 10);
    command("backup --full --to").ok();

    let running = prune_until("DELETE", s3.keys("logs/v1/backups").remove(0).leak());
    // The next backup would replace the lost objects with those of the first one.
    s3.keys("logs/v1/0").iter().filter(|key| !first.contains(key)).for_each(|key| s3.delete(key));
    command("backup --to").ok();
    finish(running).ok();
    command("backup verify --from").ok();

    let running = prune_until("PUT", "/v1/pruning/");
    command("backup --to").ok();
    assert!(finish(running).fails(1).contains("nothing was removed"));
}

/// Makes the objects in a directory a week old.
fn make_old(place: &Path) {
    let time = SystemTime::now() - Duration::from_hours(7 * 24);
    objects(place).iter().for_each(|path| File::open(path).unwrap().set_modified(time).unwrap());
}
