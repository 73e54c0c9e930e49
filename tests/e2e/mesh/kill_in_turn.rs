//! Kills and restarts nodes in turn while clients push. Every acknowledged record must survive and appear once, and no
//! push to a live node may fail.
//!
//! `LOGMESH_RECORDS=200000 LOGMESH_KILLS=20` makes the test longer.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};

use crate::harness::{
    Client, LONG_TIMEOUT, Mesh, Protocol, Weight, count, eventually, find_all, records, size_from_env,
};

#[test]
fn acknowledged_records_survive_kills_in_turn() {
    let _turn = Weight::Alone.turn();
    let kills = size_from_env("LOGMESH_KILLS", 6);
    let wanted = size_from_env("LOGMESH_RECORDS", 40_000).max(kills * PUSH_RECORDS * CLIENTS as u64);
    let mut mesh = Mesh::start(3, &[("LOGMESH_STORE_SEAL_BYTES", "512KiB")]);
    let run = Run::new(&mesh);
    std::thread::scope(|scope| {
        for client in 0..CLIENTS {
            let run = &run;
            scope.spawn(move || run.push_until_done(client));
        }
        // Stops the clients even if this thread panics. Otherwise, the scope would wait for them forever.
        let _done = SetOnDrop(&run.done);
        for kill in 0..kills {
            run.kill_one(&mut mesh, kill, wanted / kills);
        }
    });
    let run = run.end();
    run.print(kills);
    assert_eq!(run.failed, Vec::<String>::new(), "pushes to live nodes failed");
    mesh.wait_met();
    println!("repaired {:?} after the last kill", mesh.wait_converged(LONG_TIMEOUT));
    for at in 0..3 {
        run.assert_found(&mesh.client(at));
    }
}

/// Shared by the clients and the thread that kills nodes.
struct Run {
    clients: Vec<Client>,
    up: Vec<AtomicBool>,
    /// The number of kills per node, so that a client can tell whether its node died during a push.
    deaths: Vec<AtomicUsize>,
    /// The total number of records that the clients may push. Grows with each kill.
    allowance: AtomicU64,
    drawn: AtomicU64,
    acknowledged: AtomicU64,
    done: AtomicBool,
    seen: Mutex<Ended>,
}

/// The results.
#[derive(Default)]
struct Ended {
    acknowledged: BTreeSet<String>,
    /// Records that were pushed without success, usually because the node died before it answered. They may or may not
    /// have been stored.
    unanswered: BTreeSet<String>,
    failed: Vec<String>,
    copies: [u64; 4],
    took: Vec<Duration>,
}

impl Run {
    fn new(mesh: &Mesh) -> Self {
        Self {
            clients: (0..3).map(|at| mesh.client(at)).collect(),
            up: (0..3).map(|_| AtomicBool::new(true)).collect(),
            deaths: (0..3).map(|_| AtomicUsize::new(0)).collect(),
            allowance: AtomicU64::new(0),
            drawn: AtomicU64::new(0),
            acknowledged: AtomicU64::new(0),
            done: AtomicBool::new(false),
            seen: Mutex::new(Ended::default()),
        }
    }

    /// Kills and restarts a node while clients push `share` records. The clients push a third of them around the time
    /// of the kill, a third while the node is down, and the rest while it restarts.
    fn kill_one(&self, mesh: &mut Mesh, kill: u64, share: u64) {
        let at = usize::try_from(kill % 3).expect("three nodes");
        let before = self.allowance.fetch_add(share / 3, SeqCst);
        self.wait_acknowledged(before + share / 6);
        self.deaths[at].fetch_add(1, SeqCst);
        self.up[at].store(false, SeqCst);
        mesh.nodes[at].kill9();
        self.allowance.fetch_add(share / 3, SeqCst);
        self.wait_acknowledged(before + share / 2);
        self.allowance.fetch_add(share - share / 3 * 2, SeqCst);
        mesh.nodes[at].restart();
        self.up[at].store(true, SeqCst);
        self.wait_acknowledged(before + share - CLIENTS as u64 * PUSH_RECORDS);
    }

    fn wait_acknowledged(&self, records: u64) {
        let what = format!("{records} records are acknowledged");
        eventually(LONG_TIMEOUT, &what, || (self.acknowledged.load(SeqCst) >= records).then_some(()));
    }

    fn push_until_done(&self, client: usize) {
        let mut next = client;
        loop {
            let drawn = self.drawn.load(SeqCst);
            if drawn >= self.allowance.load(SeqCst) {
                if self.done.load(SeqCst) {
                    return;
                }
                std::thread::yield_now();
                continue;
            }
            if self.drawn.compare_exchange(drawn, drawn + PUSH_RECORDS, SeqCst, SeqCst).is_ok() {
                // If a push fails, push new records to the next node, because only acknowledged records count.
                while !self.push_one(next % 3) {
                    next += 1;
                }
                next += 1;
            }
        }
    }

    /// Pushes to node `at` if it is up. Returns whether it acknowledged the push.
    fn push_one(&self, at: usize) -> bool {
        let deaths = self.deaths[at].load(SeqCst);
        if !self.up[at].load(SeqCst) {
            return false;
        }
        let records = records(PUSH_RECORDS as usize);
        let begun = Instant::now();
        let answer = Protocol::LokiProtobuf.push(&self.clients[at], "kept", &records, "");
        let took = begun.elapsed();
        let lines = records.into_iter().map(|record| record.line);
        let mut seen = self.seen.lock().expect("no client panics while it holds the lock");
        match answer {
            Ok(reply) if reply.status == 204 => {
                seen.acknowledged.extend(lines);
                seen.copies[usize::try_from(reply.copies()).expect("few copies").min(3)] += 1;
                seen.took.push(took);
                self.acknowledged.fetch_add(PUSH_RECORDS, SeqCst);
                return true;
            }
            Ok(reply) => seen.failed.push(format!("node {at}: {} {}", reply.status, reply.text())),
            Err(error) if self.deaths[at].load(SeqCst) == deaths => seen.failed.push(format!("node {at}: {error}")),
            Err(_) => {}
        }
        seen.unanswered.extend(lines);
        false
    }

    fn end(self) -> Ended {
        self.seen.into_inner().expect("no client panicked")
    }
}

impl Ended {
    fn print(&self, kills: u64) {
        let mut took = self.took.clone();
        took.sort();
        let at = |part: f64| took[((took.len() - 1) as f64 * part) as usize];
        println!(
            "{} records acknowledged, {} without an answer, {kills} kills",
            self.acknowledged.len(),
            self.unanswered.len()
        );
        println!("pushes by copies when answered: 1: {}, 2: {}, 3: {}", self.copies[1], self.copies[2], self.copies[3]);
        println!("a push took {:?} in the median, {:?} at p99, {:?} at most", at(0.5), at(0.99), at(1.0));
    }

    fn assert_found(&self, client: &Client) {
        let found = find_all(client, KEPT);
        found.assert_has(self.acknowledged.iter().map(String::as_str));
        found.assert_nothing_else(self.acknowledged.union(&self.unanswered).map(String::as_str));
        found.assert_complete();
        assert_eq!(count(client, KEPT), found.lines.len() as u64, "the count differs from the list");
    }
}

/// Sets a flag when dropped.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

const KEPT: &str = r#"{app="kept"}"#;
const CLIENTS: usize = 8;
const PUSH_RECORDS: u64 = 50;
