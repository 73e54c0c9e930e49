//! A backup has no record whose erasure was ordered before it.

use std::fs;
use std::path::Path;

use logmesh_store::object::Object;
use serde_json::json;

use super::{HOUR, count, objects, run_to_end};
use crate::harness::{Client, LONG_TIMEOUT, Mesh, Weight, eventually, now_nanos};

#[test]
fn the_next_backup_lacks_an_erased_text_and_keeps_the_rest() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, &[]);
    let (node, client, place) = (&mesh.nodes[0], mesh.client(0), mesh.directory().join("backups"));
    let command = |words: &str| run_to_end(node, &format!("{words} {}", place.display()));
    [1, 5].into_iter().for_each(|hours| push(&client, hours));
    command("backup --to").ok();
    // An interrupted backup leaves objects that no manifest lists.
    let first = objects(&place);
    push(&client, 5);
    let aside = mesh.directory().join("interrupted");
    run_to_end(node, &format!("backup --to {}", aside.display())).ok();
    for path in objects(&aside) {
        let copy = place.join(path.strip_prefix(&aside).unwrap());
        fs::create_dir_all(copy.parent().unwrap()).and_then(|()| fs::rename(&path, copy)).unwrap();
    }
    push(&client, 3);
    assert!(has(&place, TEXT) && objects(&place).len() > first.len());

    run_to_end(node, &format!("delete --text {TEXT} --now --yes")).ok();
    command("backup --to").ok();
    assert_eq!(command("backup --json --to").json()["new_objects"], 0);
    command("backup prune --keep 1 --yes --from").ok();
    assert!(!has(&place, TEXT));
    command("backup verify --from").ok();

    let new = Mesh::start(1, &[]);
    run_to_end(&new.nodes[0], &format!("restore --from {}", place.display())).ok();
    assert_eq!(count(&new.client(0), "default", "{app=\"shop\"}"), 4);
}

#[test]
fn hours_that_have_left_the_nodes_lose_the_erased_records_too() {
    let _turn = Weight::Light.turn();
    let directory = tempfile::tempdir().unwrap();
    let [archive, place, aside] = ["archive", "backups", "archive-id"].map(|name| directory.path().join(name));
    let settings = [
        ("LOGMESH_RETENTION", "2d"),
        ("LOGMESH_ARCHIVE_LOCATION", archive.to_str().unwrap()),
        ("LOGMESH_ARCHIVE_UPLOAD_AFTER", "1s"),
    ];
    let mesh = Mesh::start(1, &settings);
    let (node, client, marker) = (&mesh.nodes[0], mesh.client(0), archive.join("v1/archive-id"));
    let command = |words: &str| run_to_end(node, &format!("{words} {}", place.display()));
    run_to_end(node, "retention set default --archive 365d").ok();
    // Without the marker, the old hour stays on the node.
    eventually(LONG_TIMEOUT, "the archive has its marker", || fs::rename(&marker, &aside).ok());
    push(&client, 800);
    command("backup --to").ok();
    fs::rename(&aside, &marker).unwrap();
    eventually(LONG_TIMEOUT, "the hour leaves the node", || {
        (client.metric("logmesh_archive_offloaded_segments_total") >= Some(1.0)).then_some(())
    });
    run_to_end(node, &format!("delete {{app=`shop`}}|=`{TEXT}` --since 40d --now --yes")).ok();
    command("backup --to").ok();
    command("backup prune --keep 1 --yes --from").ok();
    assert!(!has(&place, TEXT) && has(&place, "harmless"));
}

fn push(client: &Client, hours_ago: u64) {
    let at = (now_nanos() - hours_ago * HOUR).to_string();
    client.push(&json!({ "app": "shop" }), [[&*at, TEXT], [&*at, "harmless"]]);
}

/// Tells whether a batch in any object of a location has a text.
fn has(place: &Path, text: &str) -> bool {
    let objects = objects(place).into_iter().map(|path| Object::decode(fs::read(path).unwrap().into()).unwrap());
    let extents = objects.flat_map(|object| Vec::from_iter(object.extents()));
    extents.flat_map(|extent| extent.unwrap().batches().unwrap()).any(|it| String::from_utf8_lossy(&it).contains(text))
}

const TEXT: &str = "hunter2-Zq7xK";
