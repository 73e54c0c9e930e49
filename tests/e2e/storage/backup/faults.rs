//! Broken files, failing buckets, and locations that are not what they should be.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use logmesh_api::transfer::PENDING_PATH;

use super::{HOUR, HOURS, Ran, answers, ask, count, delete, files, objects, push_hour, run_to_end, soon, start_in};
use crate::harness::s3::Fault;
use crate::harness::{Mesh, Node, S3, Weight, free_address, now_nanos};

#[test]
fn broken_files_are_named_the_rest_is_restored_and_the_next_backup_repairs_them() {
    let _turn = Weight::Heavy.turn();
    let (old, new, now) = (Mesh::start(1, &[]), Mesh::start(1, &[]), now_nanos());
    let (node, place) = (&old.nodes[0], old.directory().join("backups"));
    let [backup, verify, restore] =
        ["backup --to", "backup verify --from", "restore --from"].map(|it| format!("{it} {}", place.display()));
    (0..6).for_each(|hour| push_hour(&old.client(0), now, hour, 10));
    let first = run_to_end(node, &format!("{backup} --json")).json()["backup"].as_str().unwrap().to_owned();
    // With these records, the repair cannot write the same objects again.
    (3..6).for_each(|hour| push_hour(&old.client(0), now - 1000, hour, 10));
    delete(&old.client(0), "{app=\"web\"} |= \"id=1\"");
    assert!(run_to_end(node, &verify).ok().contains("intact"));

    let (all, manifest) = (objects(&place), files(&place.join("v1/backups")).remove(0));
    let (modified, mut bytes) = (fs::metadata(&all[0]).unwrap().modified().unwrap(), fs::read(&all[0]).unwrap());
    bytes[20] ^= 1;
    fs::write(&all[0], bytes).unwrap();
    // Bit rot leaves the time of a file as it is.
    File::open(&all[0]).unwrap().set_modified(modified).unwrap();
    fs::remove_file(&all[1]).unwrap();
    File::options().write(true).open(&all[2]).unwrap().set_len(100).unwrap();
    fs::write(&manifest, "x").unwrap();
    let broken = [(&all[0], "damaged"), (&all[1], "missing"), (&all[2], "cut short"), (&manifest, "damaged")];
    for said in [run_to_end(node, &verify).fails(1), run_to_end(&new.nodes[0], &restore).fails(1)] {
        broken.iter().for_each(|(path, why)| assert!(said.contains(&format!("{}: {why}", path.display())), "{said}"));
        assert!(said.contains("cut short: 4;"), "{said}");
    }
    let whole = b"query=sum(count_over_time({app=`web`}[1d]))";
    let reply = new.client(0).post("/loki/api/v1/query", &[("x-scope-orgid", "shop")], whole).unwrap();
    assert_eq!(reply.json()["data"]["result"][0]["value"][1], "30");
    assert!(!reply.is_complete() && reply.text().contains(UNFINISHED), "{}", reply.text());
    let intact = [("query", "sum(count_over_time({app=`web`}[3h]))"), ("time", &((now / HOUR + 1) * HOUR).to_string())];
    assert_eq!(ask(&new.client(0), "shop", "query", &intact)["result"][0]["value"][1], "30");
    assert!(run_to_end(node, &format!("backup list --from {}", place.display())).ok().contains("damaged"));

    run_to_end(node, &backup).ok();
    run_to_end(node, &verify).ok();
    assert_eq!(files(&place.join("v1/damaged")).len(), 0);
    run_to_end(&new.nodes[0], &format!("{restore} --backup {first}")).ok();
    assert_eq!(answers(&new.client(0), now), answers(&old.client(0), now));

    // A backup notices without a check that a file has changed.
    fs::write(&objects(&place)[0], vec![0; fs::read(&objects(&place)[0]).unwrap().len()]).unwrap();
    File::open(&objects(&place)[0]).unwrap().set_modified(modified + Duration::from_hours(1)).unwrap();
    run_to_end(node, &backup).ok();
    run_to_end(node, &verify).ok();
}

#[test]
fn a_bucket_that_fails_loses_nothing() {
    let _turn = Weight::Heavy.turn();
    let (s3, old, new, now) = (S3::start(), Mesh::start(1, &[]), Mesh::start(1, &[]), now_nanos());
    let start = |node: &Node, words: &str| start_in(&s3, node, words);
    let outlast = |node, words, fault| {
        s3.set_fault(fault);
        let (before, running) = (s3.traffic().requests.len(), start(node, words));
        soon("the command repeats a request", || s3.traffic().requests.len() > before + 1);
        s3.set_fault(Fault::Flaky(9));
        Ran::of(running)
    };
    (0..HOURS).for_each(|hour| push_hour(&old.client(0), now, hour, 10));
    delete(&old.client(0), "{app=\"web\"} |= \"id=1\"");
    s3.set_fault(Fault::Full);
    let said = Ran::of(start(&old.nodes[0], "backup --to")).fails(1);
    assert!(said.contains("cannot write"), "{said}");
    s3.assert_no_keys(&said);

    s3.set_fault(Fault::Slow(Duration::from_millis(100)));
    let mut killed = start(&old.nodes[0], "backup --to");
    soon("an object is written", || !s3.keys("logs/v1/0").is_empty());
    killed.kill().unwrap();
    killed.wait().unwrap();
    s3.set_fault(Fault::None);
    assert!(Ran::of(start(&old.nodes[0], "backup verify --from")).fails(1).contains("has finished"));
    assert!(Ran::of(start(&new.nodes[0], "restore --from")).fails(4).contains("an unfinished backup"));
    assert_eq!(count(&new.client(0), "default", "{app=\"web\"} |= \"id=1\""), 0);
    let continued = outlast(&old.nodes[0], "backup --json --to", Fault::Down).json();
    assert!(continued["new_objects"].as_u64() < continued["objects"].as_u64(), "{continued}");

    let key = s3.keys("logs/v1/0").remove(HOURS as usize / 2);
    s3.put(&key, &s3.get(&key)[..50]);
    assert!(outlast(&new.nodes[0], "restore --from", Fault::Busy).fails(1).contains(&format!("{key}: cut short")));
    s3.set_fault(Fault::None);
    let [first, second] = [(); 2].map(|()| start(&old.nodes[0], "backup --to"));
    let _ = [first, second].map(|both| Ran::of(both).ok());
    Ran::of(start(&old.nodes[0], "backup verify --from")).ok();
    Ran::of(start(&new.nodes[0], "restore --from")).ok();
    assert_eq!(answers(&new.client(0), now), answers(&old.client(0), now));
}

#[test]
fn answers_are_incomplete_until_an_interrupted_restore_is_repeated_or_given_up() {
    let _turn = Weight::Light.turn();
    let (old, new, now) = (Mesh::start(1, &[]), Mesh::start(2, &[]), now_nanos());
    let (place, client) = (old.directory().join("backups"), new.client(1));
    (3..6).for_each(|hour| push_hour(&old.client(0), now, hour, 10));
    let backup = |place: &Path| {
        let made = run_to_end(&old.nodes[0], &format!("backup --json --to {}", place.display())).json();
        made["backup"].as_str().unwrap().to_owned()
    };
    let (older, elsewhere) = (backup(&place), old.directory().join("elsewhere"));
    push_hour(&old.client(0), now - 1000, 5, 10);
    backup(&elsewhere);
    let interrupted = backup(&place);
    let restore = |flags: &str| run_to_end(&new.nodes[0], &format!("restore --from {}{flags}", place.display()));
    let warns = |since: &str| {
        let reply = client.get_with("/loki/api/v1/query_range", &[("query", "{app=`web`}"), ("since", since)]).unwrap();
        reply.text().contains(UNFINISHED) && !reply.is_complete()
    };
    let path = format!("{PENDING_PATH}?end={}&source=backup+{interrupted}", now - 2 * HOUR);
    let begin = || assert_eq!(client.post(&path, &[], b"").unwrap().status, 200);
    begin();
    assert_eq!(["1d", "1h"].map(warns), [true, false]);
    let own = format!("backup --retry-for 1ms --to {}", new.directory().join("own").display());
    assert!(run_to_end(&new.nodes[0], &own).fails(4).contains(&format!("a restore of backup {interrupted}")));
    for flags in [&format!(" --backup {older}"), " --no-records", " --tenant shop", " --since 4h"] {
        restore(flags).ok();
        assert!(warns("1d"), "{flags}");
    }
    let said = run_to_end(&new.nodes[0], &format!("restore --from {}", elsewhere.display())).ok();
    assert!(warns("1d") && said.contains(&format!("a restore of backup {interrupted}")), "{said}");
    restore("").ok();
    assert!(!warns("1d"));
    run_to_end(&new.nodes[0], &own).ok();
    begin();
    backup(&place);
    restore("").ok();
    assert!(!warns("1d"), "a later backup has all records of the interrupted one");
    begin();
    let mut request = client.agent().delete(client.url(PENDING_PATH));
    if let Some(authorization) = client.authorization() {
        request = request.header("authorization", authorization);
    }
    assert_eq!(request.call().unwrap().status().as_u16(), 200);
    assert_eq!(count(&client, "default", "{app=\"web\"}"), 40);
}

#[test]
fn a_directory_is_private_keeps_other_files_and_is_pruned() {
    let _turn = Weight::Light.turn();
    let (mesh, now) = (Mesh::start(1, &[]), now_nanos());
    let (node, place) = (&mesh.nodes[0], mesh.directory().join("shared"));
    let command = |words: &str| run_to_end(node, &format!("{words} {}", place.display()));
    assert!(command("restore --from").fails(1).contains("there is no directory"));
    fs::create_dir_all(place.join("photos")).unwrap();
    fs::write(place.join("photos/cat"), "cat").unwrap();
    assert!(command("backup verify --from").fails(1).contains("has no backup"));
    let lock = File::open(&place).unwrap();
    lock.lock().unwrap();
    assert!(command("backup --to").fails(1).contains("another backup"));
    lock.unlock().unwrap();
    for round in 0..2 {
        push_hour(&mesh.client(0), now - round * 1000, 5, 10);
        assert_eq!(command("backup --quiet --to").ok(), "");
    }
    for path in files(&place.join("v1")).iter().chain([&place.join("v1")]) {
        assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o077, 0, "{}", path.display());
    }
    command("backup --full --to").ok();
    let before = objects(&place).len();
    command("backup prune --from").fails(2);
    assert!(command("backup prune --keep 1 --from").fails(1).contains("--yes"));
    assert!(command("backup prune --keep-within 1h --yes --from").ok().contains("0 of 3 backups and 0 objects"));
    assert!(command("backup prune --keep 1 --yes --from").ok().contains("2 of 3 backups"));
    assert!(objects(&place).len() <= before - 2);
    assert_eq!(command("backup list --from").ok().matches("complete").count(), 1);
    command("backup verify --from").ok();
    assert_eq!(fs::read(place.join("photos/cat")).unwrap(), b"cat");

    fs::write(place.join("v1/archive-id"), "1\n").unwrap();
    assert!(command("backup --to").fails(2).contains("is the archive of a mesh"));
    command(&format!("backup --node {} --to", free_address())).fails(3);
}

const UNFINISHED: &str = "a restore of this time has not ended";
