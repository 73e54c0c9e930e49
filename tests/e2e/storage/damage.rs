//! Lost and damaged data: data that one node loses is restored from the others, and no query ever returns a damaged
//! line.

use std::fmt::Write;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use logmesh_store::damage::search;

use crate::harness::{
    Client, LONG_TIMEOUT, Mesh, Node, Protocol, Record, SHORT_TIMEOUT, Weight, count, eventually, find_all, records,
    run_logmesh, wait_event,
};

#[test]
fn a_wiped_store_is_filled_again() {
    let _turn = Weight::Heavy.turn();
    let mut mesh = Mesh::start(3, SEAL_SOON);
    let all = push_to_all(&mesh);
    mesh.wait_converged(LONG_TIMEOUT);
    let id = mesh.nodes[2].id();
    assert!(mesh.nodes[2].terminate().success());
    fs::remove_dir_all(mesh.nodes[2].plan.data.join("store")).unwrap();
    mesh.nodes[2].restart();
    assert_eq!(mesh.nodes[2].id(), id, "the key still exists");
    mesh.wait_met();
    println!("a wiped store was filled again in {:?}", mesh.wait_converged(LONG_TIMEOUT));
    // Answers are complete on all nodes. Node c has lost its journal, but the other nodes have copies of it.
    for at in 0..3 {
        assert_whole(&mesh.client(at), &all);
    }
}

#[test]
fn answers_have_the_records_that_a_rolled_back_node_has_lost() {
    let _turn = Weight::Light.turn();
    let (mut mesh, all) = (Mesh::start(3, &[]), records(100));
    let (data, image) = (mesh.nodes[2].plan.data.clone(), mesh.directory().join("image"));
    Protocol::LokiJson.push_well(&mesh.client(2), "kept", &all[..4]);
    mesh.nodes[2].kill9();
    assert!(Command::new("cp").arg("-a").args([&data, &image]).status().unwrap().success());
    mesh.nodes[2].restart();
    mesh.wait_met();
    Protocol::LokiJson.push_well(&mesh.client(2), "kept", &all[4..]);
    mesh.wait_converged(LONG_TIMEOUT);
    mesh.nodes[2].kill9();
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&image, &data).unwrap();
    // A full disk keeps repair from ending the state.
    mesh.nodes[2].plan.settings.push(("LOGMESH_STORE_DISK_RESERVE".to_owned(), "99%".to_owned()));
    mesh.nodes[2].start();
    mesh.wait_member(0, "c", "live");
    for at in [0, 1, 0, 1, 0] {
        let complete = || Some(find_all(&mesh.client(at), KEPT)).filter(|found| found.complete);
        assert_eq!(eventually(LONG_TIMEOUT, "a complete answer", complete).lines.len(), all.len());
    }
}

#[test]
fn an_old_disk_beside_the_stopped_holder_makes_answers_incomplete() {
    let _turn = Weight::Light.turn();
    let (mut mesh, all) = (Mesh::start(3, &[("LOGMESH_COPIES", "2")]), records(32));
    let (data, image) = (mesh.nodes[0].plan.data.clone(), mesh.directory().join("image"));
    mesh.nodes[0].kill9();
    assert!(Command::new("cp").arg("-a").args([&data, &image]).status().unwrap().success());
    mesh.nodes[0].restart();
    mesh.wait_met();
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &all);
    let has_copy = |at: &usize| !search(&mesh.nodes[*at].plan.data, &all[31].line).is_empty();
    let holder = eventually(SHORT_TIMEOUT, "the second copy", || [1, 2].into_iter().find(has_copy));
    let (witness, id) = (mesh.client(3 - holder), mesh.nodes[holder].id());
    let complete = || Some(find_all(&witness, KEPT)).filter(|found| found.complete).map(|found| found.lines.len());
    mesh.nodes[holder].terminate();
    assert_whole(&mesh.client(0), &all);
    mesh.nodes[0].kill9();
    mesh.nodes[0].restart();
    assert_eq!(eventually(LONG_TIMEOUT, "an ordinary restart changes nothing", complete), all.len());

    mesh.nodes[0].kill9();
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&image, &data).unwrap();
    mesh.nodes[0].restart();
    eventually(LONG_TIMEOUT, "answers name the stopped node", || {
        assert!(complete().is_none_or(|lines| lines == all.len()), "a complete answer lacks lines");
        let answer = witness.get_with("/loki/api/v1/query_range", &[("query", KEPT)]).unwrap().json();
        answer["missing"].to_string().contains(&id).then_some(())
    });
    mesh.nodes[holder].restart();
    assert_eq!(eventually(LONG_TIMEOUT, "the holder is back", complete), all.len());
}

#[test]
fn a_node_leaves_only_after_damaged_copies_are_repaired() {
    let _turn = Weight::Heavy.turn();
    let mut mesh = Mesh::start(2, SEAL_SOON);
    let all = noisy_records();
    all.chunks(4_000).for_each(|some| _ = Protocol::LokiProtobuf.push_well(&mesh.client(0), "kept", some));
    mesh.wait_converged(LONG_TIMEOUT);
    wait_sealed(&mesh.client(1));
    mesh.nodes[1].terminate();
    assert_ne!(flip_all(&mesh.nodes[1].plan.data.join("store")).len(), 0);
    mesh.nodes[1].restart();
    mesh.wait_met();
    let (status, _, log) = run_logmesh(&["leave", "--wait", "--node", &mesh.client(0).url("")]);
    assert!(status.success(), "{log}");
    mesh.nodes[0].kill9();
    assert_whole(&mesh.client(1), &all);
}

#[test]
fn a_new_host_restores_copies_after_a_loss() {
    let _turn = Weight::Heavy.turn();
    let mut mesh = Mesh::start(3, SEAL_SOON);
    let all = push_to_all(&mesh);
    mesh.wait_converged(LONG_TIMEOUT);
    let lost = mesh.nodes[2].id();
    mesh.nodes[2].kill9();
    fs::remove_dir_all(&mesh.nodes[2].plan.data).unwrap();
    mesh.wait_member(0, "c", "away");
    let reply = mesh.client(0).post(&format!("/logmesh/v1/forget?node={lost}"), &[], b"").unwrap();
    assert_eq!(reply.status, 200, "{}", reply.text());
    mesh.nodes[2].restart();
    assert_ne!(mesh.nodes[2].id(), lost);
    mesh.wait_met();
    println!("a new host had its share after {:?}", mesh.wait_converged(LONG_TIMEOUT));
    for at in 0..3 {
        assert_whole(&mesh.client(at), &all);
    }
}

#[test]
fn a_new_host_can_replace_a_lost_one() {
    let _turn = Weight::Heavy.turn();
    let mut mesh = Mesh::start(3, SEAL_SOON);
    let all = push_to_all(&mesh);
    mesh.wait_converged(LONG_TIMEOUT);
    mesh.nodes[2].kill9();
    fs::remove_dir_all(&mesh.nodes[2].plan.data).unwrap();
    // The new node has the name of the lost one, as on a host that was installed again.
    let lost = mesh.nodes[2].plan.name.clone();
    mesh.nodes[2].plan.arguments.extend(["--replace".to_owned(), lost]);
    mesh.nodes[2].restart();
    mesh.wait_met();
    mesh.wait_converged(LONG_TIMEOUT);
    for at in 0..3 {
        eventually(SHORT_TIMEOUT, "no node waits for the replaced one", || {
            let found = find_all(&mesh.client(at), KEPT);
            found.complete.then_some(())
        });
        assert_whole(&mesh.client(at), &all);
    }
}

#[test]
fn flipped_bytes_in_sealed_blocks_are_repaired() {
    // The extents that it damages depend on the pace of the pushes, because a pause of a second seals one.
    let _turn = Weight::Alone.turn();
    let mut mesh = Mesh::start(3, SEAL_SOON);
    let format = mesh.nodes[2].plan.data.join("store/FORMAT");
    eventually(SHORT_TIMEOUT, "a new mesh uses the latest disk format", || {
        (fs::read_to_string(&format).unwrap() == "logmesh store 7\n").then_some(())
    });
    let all = push_to_all(&mesh);
    mesh.wait_converged(LONG_TIMEOUT);
    wait_sealed(&mesh.client(2));
    mesh.nodes[2].terminate();
    let flipped = flip_all(&mesh.nodes[2].plan.data.join("store"));
    println!("bytes flipped: {}", flipped.join(", "));
    mesh.nodes[2].restart();
    mesh.wait_met();

    // Node c reads its own records. If some are damaged, the same query gets them from other nodes.
    assert_whole(&mesh.client(2), &all);
    let found = mesh.client(2).metric("logmesh_damaged_batches_total").unwrap_or(0.0);
    assert!(found > 0.0, "no flipped byte was found");
    wait_event(&mesh.client(0), "damaged", "on its disk");
    wait_event(&mesh.client(0), "repaired", "damaged batch");
    // In the next step, only node c is up, so it reads its copies of the other nodes' records. Its answers may be
    // incomplete, but must say so, and must not contain damaged lines.
    mend_until_whole_alone(&mut mesh, &all);
    let client = mesh.client(2);
    let counted = |name: &str| client.metric(name).unwrap_or(0.0);
    println!(
        "{} batches damaged, {} repaired",
        counted("logmesh_damaged_batches_total"),
        counted("logmesh_mended_batches_total")
    );
}

#[test]
fn flipped_bytes_in_the_tail_are_repaired() {
    let _turn = Weight::Heavy.turn();
    let mut mesh = Mesh::start(3, &[]);
    let all = push_to_all(&mesh);
    mesh.wait_converged(LONG_TIMEOUT);
    for tenths in FLIPS_AT_TENTHS {
        mesh.nodes[2].kill9();
        let log = largest(&mesh.nodes[2].plan.data.join("store"), "log");
        let flipped = flip(&log, tenths);
        let outcome = start_damaged(&mut mesh.nodes[2], &all);
        mesh.wait_met();
        let took = mesh.wait_converged(LONG_TIMEOUT);
        let fetched = mesh.client(2).json("/logmesh/v1/status")["repair"]["batches_received"].as_u64().unwrap_or(0);
        println!("{flipped}: {outcome}, {fetched} batches fetched, complete after {took:?}");
        for at in 0..3 {
            assert_whole(&mesh.client(at), &all);
        }
    }
}

pub(crate) fn wait_sealed(client: &Client) {
    eventually(LONG_TIMEOUT, "all records are sealed", || {
        let segments = client.json("/logmesh/v1/status")["segments"].clone();
        (segments["batches"] == segments["sealed_batches"]).then_some(())
    });
}

/// Waits until node c can return all records while the other nodes are down. Repair may take several rounds. For each
/// round, the other nodes are started again.
fn mend_until_whole_alone(mesh: &mut Mesh, all: &[Record]) {
    let mut rounds = 0;
    while !is_whole_alone(mesh, all) {
        rounds += 1;
        assert!(rounds < 3, "c does not repair its disk, although the others have all records");
        mesh.wait_converged(LONG_TIMEOUT);
    }
}

/// Stops the other nodes and returns whether node c alone has all records. If not, starts the other nodes again.
fn is_whole_alone(mesh: &mut Mesh, all: &[Record]) -> bool {
    for at in [0, 1] {
        mesh.nodes[at].terminate();
    }
    for name in ["a", "b"] {
        mesh.wait_member(2, name, "away");
    }
    assert_nothing_wrong(&mesh.client(2), all);
    let found = find_all(&mesh.client(2), KEPT);
    if found.complete && found.lines.len() == all.len() {
        return true;
    }
    println!("c alone misses {} lines: {}", all.len() - found.lines.len(), found.warnings.join("; "));
    for at in [0, 1] {
        mesh.nodes[at].start();
    }
    mesh.wait_met();
    false
}

/// Starts a node with damaged data. If it refuses to start, checks that its log names the damaged store, and starts it
/// again without the store.
fn start_damaged(node: &mut Node, all: &[Record]) -> &'static str {
    node.start();
    let ended = eventually(SHORT_TIMEOUT, "the node is ready or exits", || {
        if !node.is_running() {
            return Some(true);
        }
        let ready = node.client().get("/ready").is_ok_and(|reply| reply.status == 200);
        ready.then_some(false)
    });
    if !ended {
        assert_nothing_wrong(&node.client(), all);
        return "it started";
    }
    let status = node.wait_exit(SHORT_TIMEOUT);
    let log = node.log();
    assert!(!status.success());
    let last = log.lines().rev().take(5).collect::<Vec<_>>().join("\n");
    let store = node.plan.data.join("store");
    assert!(last.contains(&*store.to_string_lossy()), "it does not say what is damaged: {last}");
    fs::remove_dir_all(store).unwrap();
    node.restart();
    "it refused to start, and started without its store"
}

/// Inverts bytes at several places of each large SST file. Large files contain sealed blocks.
fn flip_all(directory: &Path) -> Vec<String> {
    let large = |path: &PathBuf| fs::metadata(path).unwrap().len() >= LARGE_FILE_BYTES;
    let files = files_beneath(directory, "sst").into_iter().filter(large);
    files.flat_map(|path| FLIPS_AT_TENTHS.map(|tenths| flip(&path, tenths))).collect()
}

#[test]
fn a_single_node_keeps_its_settings_when_their_file_is_damaged() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, &[]);
    let (client, url) = (mesh.client(0), mesh.client(0).url(""));
    let push =
        |lines: &str| assert_eq!(client.post("/logmesh/v1/lines?app=kept", &[], lines.as_bytes()).unwrap().status, 204);
    let run = |words: &str| {
        let (status, _, log) = run_logmesh(&[words.split(' ').collect(), vec!["--node", &url]].concat());
        assert!(status.success(), "{words}: {log}");
    };
    push("plain\nleaked");
    run(r#"delete {app="kept"}|="leaked" --since 1h --yes"#);
    run("set mesh.retention 365d");
    run("rules add pins --redact --regex pin[0-9]+ --replacement hidden");
    // A start moves the write-ahead log into tables.
    let node = &mut mesh.nodes[0];
    assert!(node.terminate().success());
    node.restart();
    assert!(node.terminate().success());
    let has_settings = |path: &PathBuf| fs::read(path).unwrap().windows(4).any(|bytes| bytes == b"pins");
    let tables: Vec<_> = files_beneath(&node.plan.data, "sst").into_iter().filter(has_settings).collect();
    assert!(!tables.is_empty());
    tables.iter().for_each(|table| _ = flip(table, 1));

    node.restart();
    assert!(node.log().contains("salvaging the damaged database"));
    push("pin1234");
    find_all(&client, KEPT).assert_has(["plain", "hidden"]);
    assert_eq!(count(&client, KEPT), 2);
    assert_eq!(client.json("/logmesh/v1/status")["expiry"]["retention_seconds"], 365 * 86_400);
}

/// Inverts the byte at `tenths` tenths of the file's length. Returns a description.
fn flip(path: &Path, tenths: u64) -> String {
    let file = fs::OpenOptions::new().read(true).write(true).open(path).unwrap();
    let length = file.metadata().unwrap().len();
    let at = length * tenths / 10;
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[!byte[0]], at).unwrap();
    format!("{at} of {length} in {}", path.file_name().unwrap().to_string_lossy())
}

fn largest(directory: &Path, extension: &str) -> PathBuf {
    let files = files_beneath(directory, extension).into_iter();
    let largest = files.max_by_key(|path| fs::metadata(path).unwrap().len());
    largest.unwrap_or_else(|| panic!("no .{extension} in {}", directory.display()))
}

fn files_beneath(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let within = entries.flat_map(|path| if path.is_dir() { files_beneath(&path, extension) } else { vec![path] });
    within.filter(|path| path.extension().is_some_and(|other| other == extension)).collect()
}

/// Pushes several batches to each of three nodes. The lines must compress badly, because otherwise the extents would be
/// small and share files.
fn push_to_all(mesh: &Mesh) -> Vec<Record> {
    let all = noisy_records();
    for (number, some) in all.chunks(400).enumerate() {
        Protocol::LokiProtobuf.push_well(&mesh.client(number % 3), "kept", some);
    }
    all
}

fn noisy_records() -> Vec<Record> {
    let mut all = records(12_000);
    let mut state = 1_u64;
    for record in &mut all {
        for _ in 0..LINE_NOISE_WORDS {
            // A linear congruential generator (Knuth, The Art of Computer Programming, volume 2, 3.3.4).
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            write!(record.line, " {:08x}", state >> 32).unwrap();
        }
    }
    all
}

fn assert_nothing_wrong(client: &Client, all: &[Record]) {
    let found = find_all(client, KEPT);
    found.assert_nothing_else(all.iter().map(|record| record.line.as_str()));
    let missing = all.len() - found.lines.len();
    let url = client.url("");
    assert!(
        missing == 0 || !found.complete,
        "{url}: {missing} lines are missing from an answer that is marked as complete"
    );
}

fn assert_whole(client: &Client, all: &[Record]) {
    assert_nothing_wrong(client, all);
    find_all(client, KEPT).assert_complete();
    assert_eq!(count(client, KEPT), all.len() as u64, "counted from {}", client.url(""));
}

const KEPT: &str = r#"{app="kept"}"#;
/// Seals small extents quickly, so that the tests damage sealed data.
const SEAL_SOON: &[(&str, &str)] = &[("LOGMESH_STORE_SEAL_BYTES", "2MiB"), ("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s")];
const LINE_NOISE_WORDS: usize = 50;
const FLIPS_AT_TENTHS: [u64; 3] = [1, 4, 7];
const LARGE_FILE_BYTES: u64 = 256 << 10;
