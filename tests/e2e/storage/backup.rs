//! Backups and restores: a mesh is lost and comes back from a directory or a bucket, despite kills and broken files.

mod archive;
mod erased;
mod faults;
mod mistakes;
mod pruning;
mod rules;
mod speed;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use logmesh_protocol::batch::Notes;
use logmesh_store::object::{Name, Object};
use serde_json::{Value, json};

use crate::harness::{Client, LONG_TIMEOUT, Mesh, Node, S3, SHORT_TIMEOUT, Weight, binary, eventually, now_nanos};

#[test]
fn five_nodes_under_load_come_back_as_three_despite_kills() {
    let _turn = Weight::Heavy.turn();
    let (directory, now) = (tempfile::tempdir().unwrap(), now_nanos());
    let [place, again] = ["backups", "again"].map(|name| directory.path().join(name));
    let mut old = Mesh::start(5, &[("LOGMESH_STORE_SEAL_BYTES", "64KiB")]);
    for words in ["retention set long --keep 90d", "retention assign long --tenant shop", "set mesh.copies 4"] {
        run_to_end(&old.nodes[0], words).ok();
    }
    run_to_end(&old.nodes[0], "limits set bytes_per_second 70MiB").ok();
    (0..HOURS).for_each(|hour| push_hour(&old.client(hour as usize % 5), now, hour, 30));
    (0..8).for_each(|round| push_requests(&old.client(4), "default", "large", now - HOUR + round * 1000, 300));
    delete(&old.client(1), "{app=\"web\"} |= \"id=1\"");

    let backup = format!("backup --to {} --json", place.display());
    let (stops, pushed) = (AtomicBool::new(false), AtomicU64::new(0));
    let (client, mut before) = (old.client(1), 0);
    let first = std::thread::scope(|scope| {
        scope.spawn(|| load(&client, now, &pushed, &stops));
        let _stop = Stop(&stops);
        let mut killed = start(logmesh(&old.nodes[0], &backup));
        soon("an object is written", || !objects(&place).is_empty());
        killed.kill().unwrap();
        killed.wait().unwrap();
        before = pushed.load(Ordering::SeqCst);
        let running = start(logmesh(&old.nodes[0], &backup));
        kill_and_restart(&mut old, [0, 4]);
        Ran::of(running).json()
    });
    assert_eq!(first["complete"], true);
    delete(&old.client(2), "{app=\"web\"} |= \"id=2\"");
    let expected = answers(&old.client(3), now);
    assert!(!expected[0].contains("web id=1") && expected[0].contains("web id=3"));
    let second = run_to_end(&old.nodes[3], &backup).json();
    assert!(second["new_bytes"].as_u64().unwrap() * 2 < second["bytes"].as_u64().unwrap(), "{second}");
    drop(old);

    let mut new = Mesh::start(3, &[]);
    assert!(run_to_end(&new.nodes[0], &backup).fails(2).contains("another mesh"));
    let restore = format!("restore --from {}", place.display());
    let earlier = format!("{restore} --backup {}", first["backup"].as_str().unwrap());
    let mut killed = start(logmesh(&new.nodes[0], &earlier));
    soon("a segment is restored", || segments(&new.client(2)) > 3);
    killed.kill().unwrap();
    let is_interrupted = !killed.wait().unwrap().success();
    let said = new.client(2).get("/loki/api/v1/query_range?query=%7Bapp%3D%22web%22%7D&since=1d").unwrap().text();
    assert_eq!(said.contains("a restore of this time has not ended"), is_interrupted, "{said}");
    let running = start(logmesh(&new.nodes[0], &earlier));
    kill_and_restart(&mut new, [0, 2]);
    assert!(Ran::of(running).ok().contains("mesh.copies stays 3, because this mesh has fewer nodes"));
    assert!(count(&new.client(1), "default", "{app=\"load\"}") >= before);
    assert_eq!(count(&new.client(1), "default", "{app=\"web\"} |~ \"id=[12]\""), 0, "also those of the later backup");
    run_to_end(&new.nodes[1], &restore).ok();
    assert_eq!(run_to_end(&new.nodes[2], &format!("{restore} --json")).json()["new_objects"], 0);
    assert_eq!(answers(&new.client(0), now), expected);
    assert!(run_to_end(&new.nodes[2], "limits").ok().contains("70MiB"));
    assert!(run_to_end(&new.nodes[2], "retention list").ok().contains("long"));

    new.nodes[..2].iter_mut().for_each(Node::kill9);
    let said = run_to_end(&new.nodes[2], &format!("backup --to {} --retry-for 1ms", again.display())).fails(4);
    assert!(said.contains("INCOMPLETE") && said.contains("the backup is incomplete: node"), "{said}");
    assert!(batches(&again).is_superset(&batches(&place)), "one node has all batches, with their accepted times");
}

/// The outcome of a command.
struct Ran {
    code: Option<i32>,
    out: String,
    /// The standard output and the standard error.
    said: String,
}

impl Ran {
    fn of(child: Child) -> Self {
        let output = child.wait_with_output().unwrap();
        let [out, error] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        eprintln!("{out}{error}");
        Self { code: output.status.code(), said: format!("{out}{error}"), out }
    }

    #[track_caller]
    fn ok(self) -> String {
        self.fails(0)
    }

    #[track_caller]
    fn fails(self, code: i32) -> String {
        assert_eq!(self.code, Some(code), "{}", self.said);
        self.said
    }

    #[track_caller]
    fn json(self) -> Value {
        assert_eq!(self.code, Some(0), "{}", self.said);
        serde_json::from_str(&self.out).unwrap()
    }
}

/// Ends the load, also if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// Returns a command for `node` with its admin token.
fn logmesh(node: &Node, words: &str) -> Command {
    let mut command = Command::new(binary());
    command.env_clear().args(words.split(' ')).env("LOGMESH_URL", node.plan.http.to_string());
    command.envs(fs::read_to_string(node.plan.data.join("admin.token")).map(|token| ("LOGMESH_TOKEN", token)));
    eprintln!("$ logmesh {words}");
    command
}

fn start(mut command: Command) -> Child {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

fn run_to_end(node: &Node, words: &str) -> Ran {
    Ran::of(start(logmesh(node, words)))
}

/// Starts a command whose last argument is the prefix `logs` in a bucket.
fn start_in(s3: &S3, node: &Node, words: &str) -> Child {
    let mut command = logmesh(node, &format!("{words} {}", s3.location("logs")));
    command.envs(s3.variables());
    start(command)
}

/// Waits for a condition that holds only briefly.
fn soon(what: &str, holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < LONG_TIMEOUT, "{what}");
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Kills nodes as soon as the first of them has a connection of a command, and starts them again.
fn kill_and_restart(mesh: &mut Mesh, nodes: [usize; 2]) {
    let port = format!(":{:04X} 01 ", mesh.nodes[nodes[0]].plan.http.port());
    let connections = || fs::read_to_string("/proc/net/tcp").unwrap().matches(&port).count();
    let idle = connections();
    let began = Instant::now();
    // The workers open further connections, unless the command has ended already.
    soon("the command runs", || connections() > idle + 1 || began.elapsed() > Duration::from_secs(3));
    nodes.iter().for_each(|at| mesh.nodes[*at].kill9());
    nodes.iter().for_each(|at| mesh.nodes[*at].start());
    mesh.wait_met();
}

fn load(client: &Client, now: u64, pushed: &AtomicU64, stops: &AtomicBool) {
    while !stops.load(Ordering::SeqCst) {
        push_requests(client, "default", "load", now - HOUR / 2 + pushed.load(Ordering::SeqCst), 1);
        pushed.fetch_add(1, Ordering::SeqCst);
        std::thread::sleep(Duration::from_millis(30));
    }
}

/// Pushes records of two tenants, `hour` hours before `now`.
fn push_hour(client: &Client, now: u64, hour: u64, records: u64) {
    for tenant in ["default", "shop"] {
        push_requests(client, tenant, "web", now - hour * HOUR - 1_000_000, records);
    }
}

fn push_requests(client: &Client, tenant: &str, app: &str, first: u64, records: u64) {
    let value = |at: u64| {
        let line = format!("{app} id={at} status={} took={}ms of {tenant} at {first}", 200 + at % 3, at * 7);
        json!([(first + at).to_string(), line, { "trace": format!("{:x}", first + at) }])
    };
    client.push_as(tenant, &json!({ "app": app }), Value::from_iter((0..records).map(value)));
}

fn delete(client: &Client, query: &str) {
    let form: String =
        form_urlencoded::Serializer::new(String::new()).extend_pairs([("query", query), ("start", "1")]).finish();
    assert_eq!(client.post("/loki/api/v1/delete", &[], form.as_bytes()).unwrap().status, 204);
}

/// Returns the data of a complete answer.
fn ask(client: &Client, tenant: &str, path: &str, params: &[(&str, &str)]) -> Value {
    let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(params).finish();
    let mut data = eventually(SHORT_TIMEOUT, &format!("a complete answer to {path}?{form}"), || {
        let reply = client.post(&format!("/loki/api/v1/{path}"), &[("x-scope-orgid", tenant)], form.as_bytes()).ok()?;
        assert_ne!(reply.status, 400, "{}", reply.text());
        (reply.status == 200 && reply.is_complete()).then(|| reply.json()["data"].take())
    });
    data.pointer_mut("/stats").map(Value::take);
    data
}

fn count(client: &Client, tenant: &str, selector: &str) -> u64 {
    let data = ask(client, tenant, "query", &[("query", &format!("sum(count_over_time({selector}[1000h]))"))]);
    data["result"][0]["value"][1].as_str().map_or(0, |count| count.parse().unwrap())
}

/// Returns the answers to queries of all kinds about the time before `now`.
fn answers(client: &Client, now: u64) -> Vec<String> {
    let [start, end] = [now - (HOURS + 1) * HOUR, now].map(|time| time.to_string());
    let queries = [
        ("query_range", "{app=~\".+\"}"),
        ("query_range", "{app=\"web\"} | logfmt | status=201 | trace!=\"\""),
        ("query_range", "sum by (app, status) (count_over_time({app=~\".+\"} | logfmt [1h]))"),
        ("query_range", "sum(bytes_over_time({app=~\".+\"}[2h]))"),
        ("labels", "{app=~\".+\"}"),
        ("label/app/values", "{app=~\".+\"}"),
        ("series", "{app=~\".+\"}"),
    ];
    let answer = |tenant, (path, query)| {
        let range = [("start", &*start), ("end", &*end), ("step", "3600"), ("limit", "5000")];
        ask(client, tenant, path, &[&[("query", query), ("match[]", query)], &range[..]].concat()).to_string()
    };
    ["default", "shop"].into_iter().flat_map(|tenant| queries.map(|query| answer(tenant, query))).collect()
}

fn segments(client: &Client) -> usize {
    client.try_json("/logmesh/v1/segments").and_then(|rows| Some(rows.as_array()?.len())).unwrap_or(0)
}

/// Returns all files below a directory in order.
fn files(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut files: Vec<_> = paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect();
    files.sort();
    files
}

/// Returns the files of the objects in a location, the oldest hour of each class first.
fn objects(place: &Path) -> Vec<PathBuf> {
    let is_object = |path: &PathBuf| Name::parse(path.strip_prefix(place).unwrap().to_str().unwrap()).is_some();
    files(place).into_iter().filter(is_object).collect()
}

/// Returns the batches in a location, each with the time at which it was accepted.
fn batches(place: &Path) -> BTreeSet<Vec<u8>> {
    let objects = objects(place).into_iter().map(|path| Object::decode(fs::read(path).unwrap().into()).unwrap());
    let extents: Vec<_> = objects.flat_map(|object| Vec::from_iter(object.extents())).collect();
    let batches: BTreeSet<_> = extents.into_iter().flat_map(|extent| extent.unwrap().batches().unwrap()).collect();
    let timed = batches.iter().filter(|batch| Notes::split(batch).unwrap().0.accepted.is_some()).count();
    assert!(timed as u64 > HOURS, "{timed}");
    batches
}

const HOUR: u64 = 3_600_000_000_000;
/// The number of hours with records.
const HOURS: u64 = 15;
