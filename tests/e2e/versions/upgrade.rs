//! Upgrades a mesh from the previous release to this one, one node at a time, and then downgrades one node. Clients push and
//! query all the time.

mod level;
mod saved;
mod secret;

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Mutex, PoisonError};

use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_store::{ScanRequest, Settings, Store};
use serde_json::json;

use crate::access::private_secret;
use crate::harness::{
    Client, LONG_TIMEOUT, Mesh, Node, Protocol, Record, Weight, count, eventually, find_all, now_nanos, records,
};
use crate::storage::damage::wait_sealed;

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn pushes_and_answers_stay_correct_during_a_rolling_upgrade() {
    let (previous, _turn) = (release_binary(PREVIOUS), Weight::Alone.turn());
    // Extents are small, so that each release seals extents that nodes with the other release must accept.
    let (mesh, records) = roll(Mesh::start_release(3, &previous, &[("LOGMESH_STORE_SEAL_BYTES", "256KiB")]), &previous);
    check_shared_features(&mesh, records);
    check_views_and_alerts(&mesh);
    crate::alerts::kept::check_beside_an_older_node(&mesh);
}

/// No route shows these times yet, so the test opens the stores.
#[test]
fn all_copies_in_a_new_mesh_know_when_their_records_were_accepted() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, SEAL_SOON);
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

/// Upgrades three running nodes of `previous`, and downgrades node c. Returns the number of records, too.
fn roll(mut mesh: Mesh, previous: &Path) -> (Mesh, usize) {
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
            assert!(mesh.nodes.iter().all(level::knows_previous_level), "the way back is open");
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

/// Node c runs the previous release, which shares policies with the others, and takes part in comparisons.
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
        let words = format!("sum(count_over_time({KEPT} |* `redis` [1h]))");
        let reply = mesh.client(at).get_with("/loki/api/v1/query", &[("query", &words)]).expect("the node answers");
        assert!(reply.is_complete(), "neither release takes the other for an older one: {}", reply.text());
    }
    let changed = format!("sum by (app) (count_over_time({KEPT} | drop app | logfmt [1h]))");
    let [new, old] =
        [0, 2].map(|at| mesh.client(at).get_with("/loki/api/v1/query", &[("query", &changed)]).expect("it answers"));
    assert!(!new.is_complete() && new.text().contains("as Loki 3 does"), "{}", new.text());
    // The older node cannot warn its client.
    let is_explained = ["as Loki 3 does", "send it to an upgraded node"].iter().all(|part| old.text().contains(part));
    assert!(old.status >= 400 && is_explained, "{}", old.text());
}

/// Node c runs the previous release. Each release sees the views of the other, and the alerts of its rules.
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

/// The commit of the previous release, 0.3.0.
pub(crate) const PREVIOUS: &str = "e9e14750";
/// The commit of the release before that, 0.2.0.
const REFUSED: &str = "be52001";
const KEPT: &str = r#"{app="kept"}"#;
const SEAL_SOON: &[(&str, &str)] = &[("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s")];
const PUSH_RECORDS: usize = 100;
/// Number of records to push before the next node restarts.
const PUSHED_BETWEEN: u64 = 5_000;
