//! Later runs of an export: after late records, deletions, faults and an interruption.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::process::{Command, Stdio};

use serde_json::json;

use super::{Export, QUERY, SEALS_SOON, delete, hour, push_lines, wait_sealed};
use crate::harness::{LONG_TIMEOUT, Mesh, Weight, binary, eventually, now_nanos, run_logmesh};

#[test]
fn only_hours_with_late_records_or_deletions_are_written_again() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[SEALS_SOON]);
    let (client, export) = (mesh.client(0), Export::new(&mesh, "out", QUERY));
    push_lines(
        &client,
        "web",
        &[(hour(4), "a=1"), (hour(4) + 9, "a=2"), (hour(3), "secret"), (hour(3) + 1, "a=3"), (hour(2), "a=4")],
    );
    let identities = || {
        Vec::from_iter(
            export.files().iter().map(|path| fs::metadata(path).map(|it| (it.ino(), it.modified().unwrap())).unwrap()),
        )
    };
    let changed = |more: &[&str]| {
        let before = identities();
        export.run(0, more);
        Vec::from_iter(identities().iter().map(|file| !before.contains(file)))
    };
    assert_eq!(changed(&["--from", &(hour(4) + 5).to_string()]), [true; 3]);
    assert_eq!(export.bodies(), ["a=2", "secret", "a=3", "a=4"]);
    assert_eq!(changed(&[]), [true, false, false], "a longer range extends the first hour");
    assert_eq!(changed(&["--from", &(hour(4) + 20).to_string()]), [false; 3], "a shorter range removes nothing");

    push_lines(&client, "other", &[(hour(3) + 2, "not selected")]);
    push_lines(&client, "web", &[(hour(4), "a=1"), (hour(2) + 1, "a=late b=1")]);
    wait_sealed(&client);
    assert_eq!(changed(&[]), [false, false, true], "sealing, other streams and repeated entries change nothing");
    let (first, late) = (&export.rows()[0], &export.rows()[5]);
    assert!(first.as_object().unwrap().keys().eq(late.as_object().unwrap().keys()));
    assert_eq!((&first["a"], &late["attributes"]), (&json!(1), &json!({"a": "late"})));

    delete(&client, r#"{app="web"} |= "secret""#);
    assert_eq!(changed(&[]), [false, true, false]);
    assert_eq!(export.bodies(), ["a=1", "a=2", "a=3", "a=4", "a=late b=1"]);
    let id = client.json("/loki/api/v1/delete")[0]["request_id"].as_str().unwrap().to_owned();
    assert!(run_logmesh(&["delete", "--undo", &id, "--node", &export.node]).0.success());
    fs::remove_file(&export.files()[0]).unwrap();
    assert_eq!(changed(&[]), [true, true, false], "a removed file and a cancelled deletion");
    delete(&client, r#"{app="web"} !~ "a=[12]""#);
    assert_eq!((changed(&[]), export.bodies().len()), (vec![false], 2), "an hour without entries has no file");

    assert!(export.run(2, &["--field", "a:float"]).contains("has other fields"));
    assert!(Export { format: "csv", ..Export::new(&mesh, "out", QUERY) }.run(2, &[]).contains("has the format jsonl"));
    assert!(Export::new(&mesh, "out", "{app=\"other\"}").run(2, &[]).contains("has the query"));
}

#[test]
fn an_entry_has_its_first_accepted_time_and_a_missing_node_is_reported() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[("LOGMESH_COPIES", "1"), SEALS_SOON]);
    // A new store notes accepted times once it knows that all members can read them.
    push_lines(&mesh.client(0), "other", &[(hour(2), "first")]);
    push_lines(&mesh.client(1), "other", &[(hour(2), "first")]);
    (0..2).for_each(|at| wait_sealed(&mesh.client(at)));
    let (export, mut times) = (Export::new(&mesh, "out", QUERY), vec![now_nanos()]);
    for (node, entries) in [(1, [(3, "c"), (0, "a")]), (0, [(0, "a"), (1, "b")]), (1, [(1, "b"), (2, "late")])] {
        push_lines(&mesh.client(node), "web", &entries.map(|(at, line)| (hour(2) + at, line)));
        times.push(now_nanos());
    }
    (0..2).for_each(|at| wait_sealed(&mesh.client(at)));
    mesh.nodes[1].kill9();
    mesh.wait_member(0, "b", "away");
    let said = export.run(4, &[]);
    assert!(said.contains("INCOMPLETE") && said.contains("node b"), "{said}");
    assert_eq!(export.bodies(), ["a", "b"]);
    let start = jiff::Timestamp::from_nanosecond(hour(2).into()).unwrap().to_string();
    assert_eq!(export.manifest()["incomplete_hours"]["default"][0], start);

    mesh.nodes[1].start();
    mesh.wait_met();
    eventually(LONG_TIMEOUT, "the export is complete", || {
        run_logmesh(&export.arguments(&[])).0.success().then_some(())
    });
    assert_eq!(
        (export.bodies().join(" "), &export.manifest()["incomplete_hours"]),
        ("a b late c".to_owned(), &json!({}))
    );
    let push_of = |row: &serde_json::Value| {
        let accepted = row["accepted_at"].as_str().unwrap().parse::<jiff::Timestamp>().unwrap().as_nanosecond();
        times.iter().rposition(|time| i128::from(*time) <= accepted).unwrap()
    };
    assert_eq!(Vec::from_iter(export.rows().iter().map(push_of)), [0, 1, 2, 0]);

    mesh.nodes[1].kill9();
    mesh.wait_member(0, "b", "away");
    push_lines(&mesh.client(0), "web", &[(hour(2) + 4, "later")]);
    export.run(4, &[]);
    assert_eq!(export.bodies().len(), 4, "the files are not replaced by ones that lack the records of a node");
}

#[test]
fn records_that_the_nodes_no_longer_have_stay() {
    let _turn = Weight::Light.turn();
    let (mesh, later) = (Mesh::start(1, &[]), Mesh::start(1, &[]));
    let export = Export::new(&mesh, "out", QUERY);
    push_lines(&mesh.client(0), "web", &[(hour(3), "old"), (hour(2), "older")]);
    export.run(0, &[]);
    let export = Export { node: later.client(0).url(""), ..export };
    push_lines(&later.client(0), "other", &[(hour(2), "not selected")]);
    push_lines(&later.client(0), "web", &[(hour(1), "new")]);
    export.run(0, &[]);
    assert_eq!(export.bodies(), ["old", "older", "new"]);
    push_lines(&later.client(0), "web", &[(hour(2), "late")]);
    assert!(export.run(4, &[]).contains("remove the files"));
    assert_eq!(export.bodies(), ["old", "older", "new"]);
    fs::remove_file(&export.files()[1]).unwrap();
    export.run(0, &[]);
    assert_eq!(export.bodies(), ["old", "late", "new"]);
}

#[test]
fn an_expired_hour_that_a_deletion_cannot_reach_is_incomplete() {
    let _turn = Weight::Light.turn();
    let (mesh, later) = (Mesh::start(1, &[]), Mesh::start(1, &[]));
    let export = Export::new(&mesh, "out", QUERY);
    push_lines(&mesh.client(0), "web", &[(hour(3), "secret"), (hour(2), "applied")]);
    delete(&mesh.client(0), r#"{app="web"} |= "applied""#);
    export.run(0, &[]);
    // A mesh without the records stands for their expiry, and one without the deletion for its end.
    let (client, expired) =
        (later.client(0), Export { node: later.client(0).url(""), ..Export::new(&mesh, "out", QUERY) });
    push_lines(&client, "web", &[(hour(1), "mistake"), (hour(1) + 1, "secret")]);
    expired.run(0, &[]);
    delete(&client, r#"{app="web"} |= "mistake""#);
    assert!(expired.run(4, &[]).contains("deleted ones"));
    let id = client.json("/loki/api/v1/delete")[0]["request_id"].as_str().unwrap().to_owned();
    assert!(run_logmesh(&["delete", "--undo", &id, "--node", &expired.node]).0.success());
    expired.run(0, &[]);
    delete(&client, r#"{app="web"} |= "secret""#);
    expired.run(4, &[]);
    let empty = Mesh::start(1, &[]);
    let forgotten = Export { node: empty.client(0).url(""), ..expired };
    forgotten.run(4, &[]);
    fs::remove_file(&forgotten.files()[0]).unwrap();
    forgotten.run(0, &[]);
}

#[test]
fn an_hour_that_moves_to_the_archive_stays_the_same() {
    let (_turn, directory) = (Weight::Light.turn(), tempfile::tempdir().unwrap());
    let location = directory.path().join("archive");
    let archive = [("LOGMESH_ARCHIVE_LOCATION", location.to_str().unwrap()), ("LOGMESH_ARCHIVE_UPLOAD_AFTER", "1s")];
    let mesh = Mesh::start(1, &[archive[0], archive[1], ("LOGMESH_RETENTION", "1d"), SEALS_SOON]);
    let (client, from) = (mesh.client(0), ["--from", &hour(200).to_string()]);
    let (before, after) = (Export::new(&mesh, "before", QUERY), Export::new(&mesh, "after", QUERY));
    assert!(run_logmesh(&["retention", "set", "default", "--archive", "1y", "--node", &before.node]).0.success());
    push_lines(&client, "web", &[(hour(100), "a=1"), (hour(100) + 1, "a=2"), (hour(50), "a=3")]);
    before.run(0, &from);
    eventually(LONG_TIMEOUT, "the node drops both hours", || {
        (client.metric("logmesh_archive_offloaded_segments_total") >= Some(2.0)).then_some(())
    });
    after.run(0, &from);
    assert!(after.rows().len() == 3 && after.rows() == before.rows(), "{:?}", after.rows());
    push_lines(&client, "web", &[(hour(100), "a=1"), (hour(50) + 1, "a=4")]);
    assert!(before.run(0, &from).contains("written: 1, unchanged: 1"));
    assert_eq!(before.bodies(), ["a=1", "a=2", "a=3", "a=4"]);
    fs::rename(&location, directory.path().join("unmounted")).unwrap();
    assert!(before.run(4, &from).contains("archive") && before.rows().len() == 4);
}

#[test]
fn an_hour_beyond_the_memory_at_one_timestamp_is_whole_after_a_kill() {
    let _turn = Weight::Heavy.turn();
    let (mesh, count) = (Mesh::start(1, &[SEALS_SOON]), 3_000);
    let client = mesh.client(0);
    let values = Vec::from_iter((0..count).map(|number| json!([hour(2).to_string(), format!("n={number}")])));
    push_lines(&client, "web", &[(hour(3), "n=0")]);
    client.push_as("default", &json!({"app": "web"}), &values[..2_000]);
    wait_sealed(&client);
    client.push_as("default", &json!({"app": "web"}), &values[1_000..]);
    // Each block becomes several pages, and the hour several runs of the sort.
    let query = r#"{app="web"} | logfmt | line_format `{{repeat 200 "0123456789012345678901234567890123456789012345678901234567890123456789012345678901234567890123456789"}}`"#;
    let export = Export { format: "parquet", ..Export::new(&mesh, "web-logs", query) };
    let mut command = Command::new(binary());
    let mut child =
        command.env_clear().args(export.arguments(&["--field", "n:int"])).stderr(Stdio::piped()).spawn().unwrap();
    let first = BufReader::new(child.stderr.take().unwrap()).lines().next().unwrap().unwrap();
    // The line comes when the hour is done.
    child.kill().unwrap();
    assert!(!child.wait().unwrap().success() && first.contains("records: 1,"), "{first}");
    assert_eq!((export.files().len(), &export.manifest()["complete"]), (1, &json!(false)));
    assert!(!export.out.join("_SUCCESS").exists());

    let said = export.run(0, &[]);
    assert!(said.contains("written: 1, unchanged: 1"), "{said}");
    assert_eq!(fs::read_dir(export.out.join("_logmesh/staging")).unwrap().count(), 0);
    let sql = "SELECT count(*), count(DISTINCT n), min(length(body)) FROM logs".to_owned();
    assert_eq!(super::engines::DUCKDB.ask(&export, &[sql]), [[["3001", "3000", "20000"]]]);
}
