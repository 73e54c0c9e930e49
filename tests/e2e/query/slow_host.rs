//! A slow host does not set the pace of queries: other holders scan for it, and counts stay exact.

use std::io::{BufRead, BufReader, Read};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::{
    FaultyDisk, LONG_TIMEOUT, Mesh, Protocol, Record, SHORT_TIMEOUT, Weight, binary, eventually, now_nanos, records,
    run_logmesh,
};

/// The node that has received the records.
const SLOW: usize = 2;
const LINES: usize = 4_500;

/// Sends records to one node, and some of them again. They then lie in two segments, which two holders read. Returns the id
/// of the node.
fn fill(mesh: &Mesh) -> String {
    let padded = |record: Record| Record { line: format!("{} {}", record.line, "x".repeat(1_000)), ..record };
    let all = Vec::from_iter(records(LINES).into_iter().map(padded));
    for records in all.chunks(LINES / 3).chain([&all[..100]]) {
        Protocol::LokiProtobuf.push_well(&mesh.client(SLOW), "slow", records);
    }
    mesh.wait_converged(SHORT_TIMEOUT);
    mesh.nodes[SLOW].id()
}

/// Returns a query for the number of all lines, with a regular expression that no earlier query had.
fn new_count() -> String {
    format!("sum(count_over_time({{app=\"slow\"}} |~ `id=\\d+ l|{}` [1h]))", now_nanos())
}

/// Checks the count of all lines. Returns whether the answer calls the node with this id slow, and whether it has scanned.
fn count_exactly(mesh: &Mesh, coordinator: usize, id: &str) -> (bool, bool) {
    let reply = mesh.client(coordinator).get_with("/loki/api/v1/query", &[("query", &new_count())]).unwrap();
    assert!(reply.is_complete(), "{}", reply.text());
    let data = &reply.json()["data"];
    assert_eq!(data["result"][0]["value"][1], LINES.to_string());
    let list = |name: &str| data["stats"]["explain"][name].as_array().cloned().unwrap_or_default();
    (list("slow").iter().any(|node| node == id), list("nodes").iter().any(|scan| scan["node"] == id))
}

/// Runs `ask` while the node stalls for its first second.
fn during_stall<T: Send>(mesh: &Mesh, ask: impl FnOnce() -> T + Send) -> T {
    mesh.nodes[SLOW].signal("STOP");
    thread::scope(|scope| {
        let asked = scope.spawn(ask);
        thread::sleep(Duration::from_secs(1));
        mesh.nodes[SLOW].signal("CONT");
        asked.join().unwrap()
    })
}

#[test]
fn a_host_that_stalls_gives_only_its_word_until_it_recovers() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(3, &[]);
    let (id, client) = (fill(&mesh), mesh.client(0));
    let stats = || client.get_with("/loki/api/v1/index/volume", &[("query", "{app=\"slow\"}")]).unwrap();
    let volume = || stats().json()["data"]["result"][0]["value"][1].clone();
    let healthy = volume();
    assert!(healthy.is_string());
    assert_eq!(during_stall(&mesh, || count_exactly(&mesh, 0, &id)), (true, false));
    assert_eq!(during_stall(&mesh, volume), healthy, "a volume counts the repeated lines once");
    let (url, query) = (client.url(""), new_count());
    let (_, _, said) =
        during_stall(&mesh, || run_logmesh(&["query", &query, "--instant", "--explain", "--node", &url]));
    assert!(said.contains(&format!("slow host: {};", mesh.nodes[SLOW].plan.name)), "{said}");
    eventually(LONG_TIMEOUT, "the node scans again", || (count_exactly(&mesh, 0, &id) == (false, true)).then_some(()));
}

#[test]
fn a_scan_that_waits_for_a_slow_disk_moves() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(3, &[("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s")]);
    let disk = FaultyDisk::new(mesh.directory());
    mesh.nodes[SLOW].terminate();
    mesh.nodes[SLOW].plan = disk.beneath(mesh.nodes[SLOW].plan.clone());
    mesh.nodes[SLOW].restart();
    mesh.wait_met();
    let id = fill(&mesh);
    eventually(LONG_TIMEOUT, "all records are in sealed blocks", || {
        let segments = mesh.client(SLOW).json("/logmesh/v1/status")["segments"].clone();
        (segments["batches"] == segments["sealed_batches"]).then_some(())
    });
    // The slow node coordinates, too. Its first query learns that no stream is on several nodes, and node 0 does not know that.
    count_exactly(&mesh, SLOW, &id);
    disk.fail(&["read 1500 /"]);
    for coordinator in [0, SLOW] {
        let has_moved = || (count_exactly(&mesh, coordinator, &id) == (true, false)).then_some(());
        eventually(LONG_TIMEOUT, "the scan moves", has_moved);
        count_exactly(&mesh, coordinator, &id);
    }
}

/// Stops the node, and runs `attempt`, which lets it continue. A query waits only until gossip finds the node away, and on a busy
/// machine for other nodes too. So an attempt can miss the interim answer, and is then repeated.
fn until_interim_is_seen(mesh: &mut Mesh, attempt: impl Fn(&Mesh) -> bool) {
    eventually(LONG_TIMEOUT, "an interim answer names the stopped node", || {
        mesh.wait_met();
        mesh.nodes[SLOW].signal("STOP");
        attempt(mesh).then_some(())
    });
}

#[test]
fn an_answer_in_parts_says_for_whom_it_waits_and_what_the_others_have() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(3, &[]);
    let (id, client) = (fill(&mesh), mesh.client(0));
    let state = |line: &Value| json!([line["data"]["result"][0]["value"][1], line["done"], line["complete"]]);
    until_interim_is_seen(&mut mesh, |mesh| {
        let request = client.agent().get(client.url("/logmesh/v1/search"));
        let reply =
            request.query_pairs([("query", &*new_count()), ("instant", "true"), ("interim", "true")]).call().unwrap();
        let lines = BufReader::new(reply.into_body().into_reader()).lines();
        let mut lines = lines.map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap());
        let is_named = lines.any(|line| line["waiting_for"] == json!([id]));
        let interim = lines.find(|line| line["interim"] == true);
        mesh.nodes[SLOW].signal("CONT");
        let Some(interim) = interim.filter(|_| is_named) else { return false };
        assert_eq!(state(&interim), json!([LINES.to_string(), false, false]));
        let last = state(&lines.last().unwrap());
        assert_eq!((&last[0], &last[1]), (&json!(LINES.to_string()), &json!(true)));
        true
    });
}

#[test]
fn a_terminal_shows_for_whom_a_query_waits_and_what_the_others_have() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(3, &[]);
    Protocol::LokiJson.push_well(&mesh.client(0), "slow", &records(1));
    let line = format!("{} query '{{app=\"slow\"}}' --node {}", binary().display(), mesh.client(0).url(""));
    until_interim_is_seen(&mut mesh, |mesh| {
        let mut terminal = Command::new("script");
        terminal.args(["--quiet", "--return", "--command", &line, "/dev/null"]).env("TERM", "xterm");
        let mut terminal = terminal.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (mut screen, mut said) = (BufReader::new(terminal.stdout.take().unwrap()), String::new());
        while !said.contains("level=info") {
            assert!(screen.read_line(&mut said).unwrap() > 0, "{said}");
        }
        let host = format!("waiting for {} for", mesh.nodes[SLOW].plan.name);
        let is_seen = said.contains(&host) && said.contains("incomplete, so far:");
        mesh.nodes[SLOW].signal("CONT");
        screen.read_to_string(&mut said).unwrap();
        assert!(terminal.wait().unwrap().success(), "{said}");
        is_seen
    });
}
