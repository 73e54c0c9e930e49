//! Upgrades a mesh from the previous release to this one, one node at a time, and then downgrades one node. Clients
//! push and query all the time.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Mutex, PoisonError};

use crate::harness::{
    Client, LONG_TIMEOUT, Mesh, Protocol, Record, count, eventually, find_all, now_nanos, one_at_a_time, records,
    wait_event,
};

#[test]
fn pushes_and_answers_stay_correct_during_a_rolling_upgrade() {
    let _turn = one_at_a_time();
    let previous = previous_release();
    // Extents are small, so that each release seals extents that nodes with the other release must accept.
    let mut mesh = Mesh::start_release(3, &previous, &[("LOGMESH_STORE_SEAL_BYTES", "256KiB")]);
    let load = Load::new(&mesh);
    std::thread::scope(|scope| {
        scope.spawn(|| load.push_until_done());
        scope.spawn(|| load.query_until_done());
        // Stops the clients even if this thread panics. Otherwise, the scope would wait for them forever.
        let _done = SetOnDrop(&load.done);
        load.wait_pushed(PUSHED_BETWEEN);
        for (at, binary) in [(0, None), (1, None), (2, None), (2, Some(&previous))] {
            restart_as(&mut mesh, at, binary.cloned());
            load.wait_pushed(PUSHED_BETWEEN);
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
    check_new_features(&mesh, kept.len());
}

/// Node c runs the previous release, which knows no events, comparisons or policies.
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
                self.breaks(format!("an answer called complete has {found:?} of {before} records"));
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

/// Returns the binary of the previous release. Builds it first if `make test` has not done so, which takes minutes.
fn previous_release() -> PathBuf {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/previous.sh");
    // The target directory in which these tests were built. `CARGO_TARGET_DIR` may not be set when they run.
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().expect("it lies in the target directory");
    let output = Command::new("bash").arg(script).env("CARGO_TARGET_DIR", target).output().expect("bash is there");
    assert!(output.status.success(), "tests/previous.sh: {}", String::from_utf8_lossy(&output.stderr));
    PathBuf::from(String::from_utf8_lossy(&output.stdout).trim())
}

const KEPT: &str = r#"{app="kept"}"#;
const PUSH_RECORDS: usize = 100;
/// Number of records to push before the next node restarts.
const PUSHED_BETWEEN: u64 = 5_000;
