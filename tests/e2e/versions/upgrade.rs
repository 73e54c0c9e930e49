//! Upgrades a mesh from each release to this one, one node at a time, and then downgrades one node. Clients push and
//! query all the time. Also checks which disk format a new node writes, and what an old node gets.

mod saved;
mod secret;

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Mutex, PoisonError};

use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_store::{DiskFormat, ScanRequest, Settings, Store};
use serde_json::json;

use crate::access::private_secret;
use crate::harness::{
    Client, LONG_TIMEOUT, Mesh, Node, NodePlan, Protocol, Record, Weight, count, eventually, find_all, free_address,
    now_nanos, records, wait_event,
};
use crate::storage::damage::wait_sealed;

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn pushes_and_answers_stay_correct_during_a_rolling_upgrade_from_e9e14750() {
    let _turn = Weight::Alone.turn();
    let (mesh, records) = upgrade(&release_binary("e9e14750"), DiskFormat::Seven);
    check_shared_features(&mesh, records);
    check_views_and_alerts(&mesh);
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn pushes_and_answers_stay_correct_during_a_rolling_upgrade_from_be52001() {
    let _turn = Weight::Alone.turn();
    let (mesh, records) = upgrade(&release_binary("be52001"), DiskFormat::Six);
    check_shared_features(&mesh, records);
    check_views_and_alerts(&mesh);
    check_older_words(&mesh);
    crate::alerts::kept::check_beside_an_older_node(&mesh);
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn pushes_and_answers_stay_correct_during_a_rolling_upgrade_from_393e3fe() {
    let _turn = Weight::Alone.turn();
    let (mesh, records) = upgrade(&release_binary("393e3fe"), DiskFormat::Six);
    check_shared_features(&mesh, records);
    check_views_and_alerts(&mesh);
    check_older_words(&mesh);
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn pushes_and_answers_stay_correct_during_a_rolling_upgrade() {
    let _turn = Weight::Alone.turn();
    let (mesh, records) = upgrade(&release_binary("d5ca4a2"), DiskFormat::Five);
    check_shared_features(&mesh, records);
    check_words(&mesh, records);
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn pushes_and_answers_stay_correct_during_a_rolling_upgrade_from_the_first_release() {
    let _turn = Weight::Alone.turn();
    let (mesh, records) = upgrade(&release_binary("d39dcb6"), DiskFormat::Two);
    check_new_features(&mesh, records);
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn a_new_node_writes_the_format_that_old_members_read() {
    let _turn = Weight::Alone.turn();
    check_new_node(release_binary("d5ca4a2"), DiskFormat::Five);
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn a_new_node_writes_the_format_that_members_of_the_first_release_read() {
    let _turn = Weight::Alone.turn();
    check_new_node(release_binary("d39dcb6"), DiskFormat::Two);
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn an_old_node_gets_all_records_of_a_mesh_with_the_current_format() {
    let _turn = Weight::Alone.turn();
    check_old_node(release_binary("d5ca4a2"));
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn a_node_of_the_first_release_gets_all_records_of_a_mesh_with_the_current_format() {
    let _turn = Weight::Alone.turn();
    check_old_node(release_binary("d39dcb6"));
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn new_nodes_and_nodes_of_393e3fe_join_each_other() {
    let _turn = Weight::Alone.turn();
    check_new_node(release_binary("393e3fe"), DiskFormat::Six);
    check_old_node(release_binary("393e3fe"));
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn new_nodes_and_nodes_of_be52001_join_each_other() {
    let _turn = Weight::Alone.turn();
    check_new_node(release_binary("be52001"), DiskFormat::Six);
    check_old_node(release_binary("be52001"));
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn new_nodes_and_nodes_of_e9e14750_join_each_other() {
    let _turn = Weight::Alone.turn();
    check_new_node(release_binary("e9e14750"), DiskFormat::Seven);
    check_old_node(release_binary("e9e14750"));
}

/// Adds a new node to a mesh of a release, and then downgrades it.
fn check_new_node(release: PathBuf, format: DiskFormat) {
    let mut mesh = Mesh::start_release(1, &release, &[]);
    mesh.nodes.push(mesh.plan("b").set("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s").start());
    mesh.wait_met();
    let pushed = records(PUSH_RECORDS);
    Protocol::LokiJson.push_well(&mesh.client(1), "kept", &pushed);
    wait_sealed(&mesh.client(1));
    assert_eq!(disk_format(&mesh.nodes[1]), format);
    restart_as(&mut mesh, 1, Some(release));
    mesh.nodes[0].terminate();
    find_all(&mesh.client(1), KEPT).assert_has(pushed.iter().map(|record| record.line.as_str()));
}

/// Adds a node of a release to a mesh that writes the current format. It must get sealed records, and new ones.
fn check_old_node(release: PathBuf) {
    let mut mesh = Mesh::start(1, SEAL_SOON);
    let pushed = records(2 * PUSH_RECORDS);
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &pushed[..PUSH_RECORDS]);
    wait_sealed(&mesh.client(0));
    mesh.nodes.push(NodePlan { binary: Some(release), ..mesh.plan("b") }.start());
    mesh.wait_met();
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &pushed[PUSH_RECORDS..]);
    mesh.wait_converged(LONG_TIMEOUT);
    assert_eq!(disk_format(&mesh.nodes[0]), DiskFormat::PRESENT);
    mesh.nodes[0].terminate();
    find_all(&mesh.client(1), KEPT).assert_has(pushed.iter().map(|record| record.line.as_str()));
}

/// No route shows these times yet, so the test opens the stores.
#[test]
fn all_copies_in_a_new_mesh_know_when_their_records_were_accepted() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, SEAL_SOON);
    let is_settled = |node: &Node| !node.plan.data.join("store/FORMAT.least").exists();
    eventually(LONG_TIMEOUT, "the stores keep their format", || mesh.nodes.iter().all(is_settled).then_some(()));
    let before = now_nanos();
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &records(PUSH_RECORDS));
    let during = before..=now_nanos();
    mesh.wait_converged(LONG_TIMEOUT);
    wait_sealed(&mesh.client(0));
    let stop = |node: &mut Node| {
        node.terminate();
        accepted_times(&node.plan.data)
    };
    let times: Vec<_> = mesh.nodes.iter_mut().map(stop).collect();
    assert_eq!((times[0].len(), &times[0]), (PUSH_RECORDS, &times[1]));
    assert!(
        times[0].iter().all(|time| time.is_some_and(|time| during.contains(&time.as_nanos().unsigned_abs()))),
        "{times:?}"
    );
}

#[test]
fn the_first_node_of_a_new_mesh_has_the_current_format_before_its_seeds_answer() {
    let _turn = Weight::Light.turn();
    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    let node = NodePlan { seeds: vec![free_address().to_string()], ..NodePlan::new(directory.path(), "a") }.start();
    node.wait_unready("looking for the other nodes");
    assert_eq!(disk_format(&node), DiskFormat::PRESENT);
}

/// Returns a mesh in which only node c runs `previous`, and the number of records in it.
fn upgrade(previous: &Path, format: DiskFormat) -> (Mesh, usize) {
    // Extents are small, so that each release seals extents that nodes with the other release must accept.
    roll(Mesh::start_release(3, previous, &[("LOGMESH_STORE_SEAL_BYTES", "256KiB")]), previous, format)
}

/// Does what [`upgrade`] says with three running nodes of `previous`.
fn roll(mut mesh: Mesh, previous: &Path, format: DiskFormat) -> (Mesh, usize) {
    let load = Load::new(&mesh);
    std::thread::scope(|scope| {
        scope.spawn(|| load.push_until_done());
        scope.spawn(|| load.query_until_done());
        // Stops the clients even if this thread panics. Otherwise, the scope would wait for them forever.
        let _done = SetOnDrop(&load.done);
        load.wait_pushed(PUSHED_BETWEEN);
        for (at, binary) in [(0, None), (1, None), (2, None), (2, Some(previous))] {
            if binary.is_some() {
                let private = private_secret::home_file(&mesh);
                mesh.nodes[at].plan.secret_file.get_or_insert(private);
            }
            restart_as(&mut mesh, at, binary.map(Path::to_owned));
            load.wait_pushed(PUSHED_BETWEEN);
            for node in &mesh.nodes {
                assert_eq!(disk_format(node), format, "the way back is open");
            }
        }
    });
    println!(
        "{} records pushed, {} attempts refused, {} answers complete, {} incomplete",
        load.pushed.load(SeqCst),
        load.refused.load(SeqCst),
        load.complete.load(SeqCst),
        load.incomplete.load(SeqCst)
    );
    assert_eq!(*load.broken.lock().unwrap_or_else(PoisonError::into_inner), Vec::<String>::new());
    assert!(load.complete.load(SeqCst) > 0);
    mesh.wait_converged(LONG_TIMEOUT);
    let kept = load.kept.into_inner().unwrap_or_else(PoisonError::into_inner);
    let lines = || kept.iter().map(|record| record.line.as_str());
    for at in 0..3 {
        let found = find_all(&mesh.client(at), KEPT);
        found.assert_has(lines());
        found.assert_complete();
        assert_eq!(count(&mesh.client(at), KEPT), found.lines.len() as u64, "no record is found twice");
    }
    (mesh, kept.len())
}

/// Node c runs d5ca4a2 or later, which shares policies with the others, and takes part in comparisons.
fn check_shared_features(mesh: &Mesh, records: usize) {
    for (from, to, class) in [(0, 2, "new"), (2, 0, "old")] {
        let reply = mesh.client(from).post(&format!("/logmesh/v1/retention?class={class}&keep=90d"), &[], b"");
        assert_eq!(reply.expect("the node answers").status, 200);
        eventually(LONG_TIMEOUT, "the class reaches the other release", || {
            let classes = mesh.client(to).json("/logmesh/v1/retention")["classes"].as_array()?.clone();
            classes.into_iter().find(|listed| listed["name"] == class)
        });
    }
    for at in [0, 2] {
        let reply = mesh.client(at).get_with("/logmesh/v1/compare", &[("query", KEPT), ("by", "app"), ("of", "kept")]);
        let reply = reply.expect("the node answers");
        assert!(reply.is_complete() && reply.json()["data"]["selection"]["lines"].as_u64() >= Some(records as u64));
    }
}

/// Node c runs 393e3fe or later. Each release sees the views of the other, and the alerts of its rules.
fn check_views_and_alerts(mesh: &Mesh) {
    for (from, to, name) in [(0, 2, "FromNew"), (2, 0, "FromOld")] {
        let post = |path: &str, body: &str| mesh.client(from).post(path, &[], body.as_bytes()).expect("it answers");
        assert_eq!(post(&format!("/logmesh/v1/view?name={name}&parameters=words%3Dkept"), "").status, 200);
        let rule = json!({ "alert": name, "expr": format!("sum(count_over_time({KEPT}[1h])) > 0") });
        let group = json!({ "name": name, "interval": "5s", "rules": [rule] });
        assert_eq!(post("/loki/api/v1/rules/upgrade", &group.to_string()).status, 202);
        for path in ["/logmesh/v1/views", "/prometheus/api/v1/alerts"] {
            eventually(LONG_TIMEOUT, &format!("{path} of the other release has {name}"), || {
                mesh.client(to).try_json(path)?.to_string().contains(name).then_some(())
            });
        }
    }
}

/// Node c runs 0.2.0 or 393e3fe, which searches its own records for words, and misses escaped ones.
fn check_older_words(mesh: &Mesh) {
    let ask = |filter: &str| {
        let query = format!("sum(count_over_time({KEPT} {filter} [1h]))");
        mesh.client(0).get_with("/loki/api/v1/query", &[("query", &query)]).expect("the node answers")
    };
    assert!(ask("|= `redis`").is_complete());
    let reply = ask("|* `redis`");
    assert!(!reply.is_complete() && reply.text().contains("older release"), "{}", reply.text());
}

/// Node c cannot read the filter for words or the stage `fields`, so the others scan their copies of its records.
fn check_words(mesh: &Mesh, records: usize) {
    let reply = mesh.client(0).get_with("/logmesh/v1/words", &[("words", "-absent -n:=x"), ("query", KEPT)]);
    let translation = reply.expect("the node answers").json();
    assert!(translation["notes"][0].as_str().is_some_and(|note| note.contains("older release")), "{translation}");
    let found = crate::harness::count(&mesh.client(0), translation["query"].as_str().expect("a query"));
    assert!(found >= records as u64, "{found} of {records}");
}

/// Node c runs d39dcb6, which knows no events, comparisons or policies.
fn check_new_features(mesh: &Mesh, records: usize) {
    let post = |path| mesh.client(0).post(path, &[], b"").expect("the node answers").status;
    assert_eq!(post("/logmesh/v1/retention?class=long&keep=90d"), 409);
    assert_eq!(post("/logmesh/v1/retention/assignments?class=default&tenant=shop"), 200);
    eventually(LONG_TIMEOUT, "the policy reaches b", || {
        mesh.client(1).json("/logmesh/v1/retention")["assignments"].get(0).cloned()
    });
    wait_event(&mesh.client(0), "started", "a started");
    let forged = mesh.client(2).post("/logmesh/v1/lines?a=b", &[("x-scope-orgid", "logmesh:events")], b"forged");
    assert_eq!(forged.expect("the node answers").status, 400);
    let reply = mesh.client(0).get_with("/logmesh/v1/compare", &[("query", KEPT), ("by", "app"), ("of", "kept")]);
    let reply = reply.expect("the node answers");
    assert!(reply.json()["data"]["selection"]["lines"].as_u64() >= Some(records as u64), "others scan its copies");
}

/// Returns when each record of the default tenant in a data directory was accepted.
fn accepted_times(data: &Path) -> Vec<Option<Timestamp>> {
    let (store, found) = Store::open(&data.join("store"), Settings::default()).expect("the store opens");
    let (segments, mut times) = (Vec::from_iter(found.segments.iter().map(|found| found.segment)), Vec::new());
    let request = ScanRequest::new("default", TimeRange { start: Timestamp::MIN, end: Timestamp::MAX }, &segments);
    let all = logmesh_protocol::seq_set::SeqSet::from_range(0..u32::MAX);
    let batches = segments.iter().map(|segment| (*segment, all.clone())).collect();
    let page = store.scan_accepted(
        &request,
        &logmesh_store::Unread { batches, ..Default::default() },
        &mut |_, accepted, _| {
            times.extend(accepted);
            ControlFlow::Continue(())
        },
    );
    assert!(page.outcome.unreadable.is_empty() && page.unread.batches.is_empty(), "the store is read whole");
    times
}

/// Returns the format that a node writes.
pub(crate) fn disk_format(node: &Node) -> DiskFormat {
    let text = std::fs::read_to_string(node.plan.data.join("store/FORMAT")).expect("a store has a format file");
    let number = text.strip_prefix("logmesh store ").and_then(|number| number.trim_end().parse().ok());
    number.and_then(DiskFormat::of_number).unwrap_or_else(|| panic!("unknown format: {text}"))
}

/// Stops a node cleanly and restarts it with another binary, as an operator would.
fn restart_as(mesh: &mut Mesh, at: usize, binary: Option<PathBuf>) {
    let node = &mut mesh.nodes[at];
    let status = node.terminate();
    assert!(status.success(), "{} ends with {status}", node.plan.name);
    node.plan.binary = binary;
    node.restart();
    mesh.wait_met();
}

/// Clients that push and query while nodes restart, and their results.
struct Load {
    clients: Vec<Client>,
    done: AtomicBool,
    pushed: AtomicU64,
    /// Refused pushes that another node accepted.
    refused: AtomicU64,
    complete: AtomicU64,
    incomplete: AtomicU64,
    kept: Mutex<Vec<Record>>,
    /// Violated guarantees.
    broken: Mutex<Vec<String>>,
}

impl Load {
    fn new(mesh: &Mesh) -> Self {
        Self {
            clients: (0..mesh.nodes.len()).map(|at| mesh.client(at)).collect(),
            done: AtomicBool::new(false),
            pushed: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            complete: AtomicU64::new(0),
            incomplete: AtomicU64::new(0),
            kept: Mutex::default(),
            broken: Mutex::default(),
        }
    }

    fn wait_pushed(&self, more: u64) {
        let wanted = self.pushed.load(SeqCst) + more;
        eventually(LONG_TIMEOUT, "clients continue to push", || {
            (self.pushed.load(SeqCst) >= wanted || self.is_broken()).then_some(())
        });
    }

    /// Pushes to each node in turn. If a node refuses a push, the next node must accept it.
    fn push_until_done(&self) {
        let mut at = 0;
        while !self.done.load(SeqCst) {
            at += 1;
            if !self.push(at) {
                self.refused.fetch_add(1, SeqCst);
                if !self.push(at + 1) {
                    self.breaks(format!("two nodes refuse a push after {} records", self.pushed.load(SeqCst)));
                }
            }
        }
    }

    /// Pushes new records each time, because a stopping node may have stored records without answering.
    fn push(&self, at: usize) -> bool {
        let some = records(PUSH_RECORDS);
        let reply = Protocol::LokiProtobuf.push(self.client(at), "kept", &some, "");
        let is_accepted = reply.is_ok_and(|reply| reply.status == 204);
        if is_accepted {
            self.kept.lock().unwrap_or_else(PoisonError::into_inner).extend(some);
            self.pushed.fetch_add(PUSH_RECORDS as u64, SeqCst);
        }
        is_accepted
    }

    /// Counts all records on each node in turn. An answer must contain everything pushed before. If a node cannot
    /// guarantee this, it must refuse the query.
    fn query_until_done(&self) {
        let mut at = 0;
        while !self.done.load(SeqCst) {
            at += 1;
            let before = self.pushed.load(SeqCst);
            let query = format!("sum(count_over_time({KEPT}[1h]))");
            let time = (now_nanos() + 1_000_000_000).to_string();
            let params = [("query", query.as_str()), ("time", &time), ("strict", "true")];
            let Ok(reply) = self.client(at).get_with("/loki/api/v1/query", &params) else { continue };
            if reply.status != 200 {
                self.incomplete.fetch_add(1, SeqCst);
                continue;
            }
            self.complete.fetch_add(1, SeqCst);
            let found = reply.json()["data"]["result"][0]["value"][1].as_str().and_then(|text| text.parse().ok());
            if found.unwrap_or(0) < before {
                let (node, now) = (at % self.clients.len(), jiff::Timestamp::now());
                self.breaks(format!("at {now}, node {node} calls {found:?} of {before} records complete"));
            }
        }
    }

    fn client(&self, at: usize) -> &Client {
        &self.clients[at % self.clients.len()]
    }

    fn breaks(&self, promise: String) {
        self.broken.lock().unwrap_or_else(PoisonError::into_inner).push(promise);
    }

    fn is_broken(&self) -> bool {
        !self.broken.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }
}

struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

/// Returns the binary of a release. The first call builds it, which takes minutes.
pub(crate) fn release_binary(commit: &str) -> PathBuf {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/make/previous.sh");
    // The target directory in which these tests were built. `CARGO_TARGET_DIR` may not be set when they run.
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().expect("it lies in the target directory");
    let output =
        Command::new("bash").arg(script).arg(commit).env("CARGO_TARGET_DIR", target).output().expect("bash is there");
    assert!(output.status.success(), "tests/make/previous.sh: {}", String::from_utf8_lossy(&output.stderr));
    PathBuf::from(String::from_utf8_lossy(&output.stdout).trim())
}

const KEPT: &str = r#"{app="kept"}"#;
const SEAL_SOON: &[(&str, &str)] = &[("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s")];
const PUSH_RECORDS: usize = 100;
/// Number of records to push before the next node restarts.
const PUSHED_BETWEEN: u64 = 5_000;
