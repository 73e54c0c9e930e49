//! Backups of a mesh with hours that only its archive has, and restores from that archive.

use std::fs;

use super::{HOUR, count, delete, files, objects, push_hour, push_requests, run_to_end};
use crate::harness::{LONG_TIMEOUT, Mesh, Weight, eventually, now_nanos};

#[test]
fn archived_hours_come_back_in_place_or_onto_the_nodes() {
    let _turn = Weight::Light.turn();
    let (directory, now) = (tempfile::tempdir().unwrap(), now_nanos());
    let [archive, place] = ["archive", "backups"].map(|name| directory.path().join(name));
    let settings = [
        ("LOGMESH_RETENTION", "2d"),
        ("LOGMESH_ARCHIVE_LOCATION", archive.to_str().unwrap()),
        ("LOGMESH_ARCHIVE_UPLOAD_AFTER", "1s"),
    ];
    let old = Mesh::start(1, &settings);
    let (node, client) = (&old.nodes[0], old.client(0));
    run_to_end(node, "retention set default --archive 365d").ok();
    delete(&client, "{app=\"web\"} |= \"id=1\"");
    // Without the marker, the old hours stay on the node.
    let (marker, aside) = (archive.join("v1/archive-id"), directory.path().join("archive-id"));
    fs::rename(&marker, &aside).unwrap();
    [0, 800, 801].into_iter().for_each(|hour| push_hour(&client, now, hour, 10));
    let next = format!("backup --to {}", directory.path().join("full").display());
    let full = format!("{next} --full");
    assert!(!run_to_end(node, &full).ok().contains("lack"));
    fs::rename(&aside, &marker).unwrap();
    eventually(LONG_TIMEOUT, "the old hours leave the node, and the state in the archive lists them", || {
        let is_offloaded = client.metric("logmesh_archive_offloaded_segments_total") >= Some(2.0);
        let lists = |path| String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).contains("archive/hours/");
        (is_offloaded && files(&archive.join("v1/state")).into_iter().any(lists)).then_some(())
    });
    let said = run_to_end(node, &format!("backup --to {}", place.display())).ok();
    assert!(said.contains("leaves out 2 hours that only the archive has"), "{said}");
    let made = run_to_end(node, &format!("{next} --json")).json();
    assert_eq!([&made["hours_in_archive"], &made["hours_only_in_archive"]], [2, 0]);
    let said = run_to_end(node, &full).ok();
    assert!(said.contains("earlier backups have 2 hours that a full one lacks"), "{said}");
    // Late records stay on the node, and must not pass for those that have left it.
    fs::rename(&marker, &aside).unwrap();
    for tenant in ["default", "shop"] {
        push_requests(&client, tenant, "late", now - 800 * HOUR - 1_000_000, 10);
    }
    let said = run_to_end(node, &full).ok();
    assert!(said.contains("leaves out 2 hours that only the archive has"), "{said}");
    drop(old);
    fs::rename(&aside, &marker).unwrap();

    let (plain, same) = (Mesh::start(1, &[]), Mesh::start(1, &settings));
    let counts = |mesh: &Mesh| ["default", "shop"].map(|tenant| count(&mesh.client(0), tenant, "{app=\"web\"}"));
    let [from_backup, from_archive] = [&place, &archive].map(|it| format!("restore --from {}", it.display()));
    run_to_end(&same.nodes[0], &from_backup).ok();
    assert_eq!(counts(&same), [27, 30]);
    drop(same);
    assert!(run_to_end(&plain.nodes[0], &from_backup).ok().contains("does not use the archive of the old one"));
    assert_eq!(counts(&plain), [9, 10]);
    run_to_end(&plain.nodes[0], &from_archive).ok();
    assert_eq!(counts(&plain), [27, 30]);

    let verify = format!("backup verify --from {}", archive.display());
    run_to_end(&plain.nodes[0], &verify).ok();
    let lost = objects(&archive).remove(0);
    fs::remove_file(&lost).unwrap();
    for words in [&verify, &from_archive] {
        let said = run_to_end(&plain.nodes[0], words).fails(1);
        assert!(said.contains(&format!("{}/: missing objects", lost.parent().unwrap().display())), "{said}");
    }
}

#[test]
fn a_batch_that_was_lost_before_its_upload_does_not_pass_for_a_late_one() {
    let _turn = Weight::Light.turn();
    let (directory, now) = (tempfile::tempdir().unwrap(), now_nanos());
    let [archive, place] = ["archive", "backups"].map(|name| directory.path().join(name));
    let backup = |mesh: &Mesh| run_to_end(&mesh.nodes[0], &format!("backup --json --to {}", place.display())).json();
    // The backup gets a batch of the hour from one mesh, and the archive another one from its successor.
    let lost = Mesh::start(1, &[("LOGMESH_RETENTION", "365d")]);
    push_requests(&lost.client(0), "default", "lost", now - 800 * HOUR, 1);
    (0..3).for_each(|hour| push_hour(&lost.client(0), now, hour, 1));
    backup(&lost);
    let location = ("LOGMESH_ARCHIVE_LOCATION", archive.to_str().unwrap());
    let mesh = Mesh::start(1, &[("LOGMESH_RETENTION", "2d"), location, ("LOGMESH_ARCHIVE_UPLOAD_AFTER", "1s")]);
    run_to_end(&mesh.nodes[0], &format!("restore --records-only --since 1d --from {}", place.display())).ok();
    run_to_end(&mesh.nodes[0], "retention set default --archive 365d").ok();
    push_requests(&mesh.client(0), "default", "late", now - 800 * HOUR, 1);
    eventually(LONG_TIMEOUT, "the old hour leaves the node", || {
        (mesh.client(0).metric("logmesh_archive_offloaded_segments_total") >= Some(1.0)).then_some(())
    });
    assert_eq!(backup(&mesh)["hours_only_in_archive"], 1);
}
