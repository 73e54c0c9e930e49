//! The clients of the soak. They push to random nodes, remember what was acknowledged, and check each answer against it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{Scope, sleep};
use std::time::{Duration, Instant};

use rand::seq::IteratorRandom;

use crate::harness::{Client, LONG_TIMEOUT, Protocol, Record, eventually, now_nanos};

/// All clients.
#[derive(Default)]
pub(super) struct Clients {
    known: Mutex<Known>,
    is_done: AtomicBool,
}

/// Stops the clients when it is dropped, also in a panic.
pub(super) struct Running<'a>(&'a AtomicBool);

#[derive(Default)]
struct Known {
    /// The nodes that clients use, by name.
    nodes: BTreeMap<String, Client>,
    /// The nodes whose disks were lost.
    lost: BTreeSet<String>,
    /// All records that were sent, by timestamp. The line is the timestamp.
    sent: BTreeMap<u64, Option<Acknowledged>>,
    /// The first and the last time at which a record was sent.
    times: Option<(u64, u64)>,
    complete: u64,
    incomplete: u64,
    unanswered: u64,
    /// The promises that answers have broken.
    broken: Vec<String>,
}

#[derive(Clone, Debug)]
struct Acknowledged {
    at: Instant,
    node: String,
    copies: u64,
}

impl Clients {
    pub(super) fn run<'scope>(&'scope self, scope: &'scope Scope<'scope, '_>) -> Running<'scope> {
        let repeat = |action: fn(&Self), pause| {
            scope.spawn(move || {
                while !self.is_done.load(Ordering::Relaxed) {
                    action(self);
                    sleep(pause);
                }
            });
        };
        (0..WRITERS).for_each(|_| repeat(Self::push, PUSH_PAUSE));
        repeat(Self::read_some, QUERY_PAUSE);
        Running(&self.is_done)
    }

    pub(super) fn offer(&self, name: &str, client: Client) {
        self.known().nodes.insert(name.to_owned(), client);
    }

    pub(super) fn withdraw(&self, name: &str) {
        self.known().nodes.remove(name);
    }

    /// Notes that a disk is about to be lost, and with it the records that were acknowledged without a second copy.
    pub(super) fn note_lost(&self, name: &str) {
        self.withdraw(name);
        self.known().lost.insert(name.to_owned());
    }

    /// Lets time pass. Fails as soon as an answer has broken a promise.
    pub(super) fn watch_until(&self, end: Instant) {
        loop {
            let broken = self.known().broken.join("\n");
            assert!(broken.is_empty(), "{broken}");
            if Instant::now() >= end {
                return;
            }
            sleep(PUSH_PAUSE);
        }
    }

    /// Fails unless complete answers of random nodes contain all records, and the run has seen both kinds of answer.
    pub(super) fn read_everything(&self) {
        let (times, complete, incomplete) = {
            let known = self.known();
            (known.times, known.complete, known.incomplete)
        };
        assert!(complete > 0 && incomplete > 0, "the run proves too little: {}", self.summary());
        let (first, last) = times.expect("records were sent");
        for start in (first..=last).step_by(SLICE as usize).flat_map(|start| [start, start - LATE]) {
            eventually(LONG_TIMEOUT, "a complete answer", || self.read(start..start + SLICE).then_some(()));
        }
        self.watch_until(Instant::now());
    }

    pub(super) fn summary(&self) -> String {
        let known = self.known();
        let acknowledged = || known.sent.values().flatten();
        format!(
            "{} of {} records acknowledged, {} of them with one copy, {} on a lost disk; {} complete and {} incomplete \
             answers, {} queries failed",
            acknowledged().count(),
            known.sent.len(),
            acknowledged().filter(|record| record.copies < 2).count(),
            acknowledged().filter(|record| known.may_be_lost(record)).count(),
            known.complete,
            known.incomplete,
            known.unanswered
        )
    }

    /// Sends a few records. A fifth of the pushes has records of an earlier hour.
    fn push(&self) {
        let mut known = self.known();
        let Some((node, client)) = known.any_node() else { return };
        let now = now_nanos().max(known.times.map_or(0, |(_, last)| last + 1));
        known.times = Some((known.times.map_or(now, |(first, _)| first), now + PUSH_RECORDS - 1));
        let start = if rand::random_bool(0.2) { now - LATE } else { now };
        let times = start..start + PUSH_RECORDS;
        known.sent.extend(times.clone().map(|at| (at, None)));
        drop(known);
        let records: Vec<_> = times.clone().map(|at| Record { at, line: at.to_string() }).collect();
        let reply = Protocol::LokiProtobuf.push(&client, "fleet", &records, "");
        let Some(reply) = reply.ok().filter(|reply| reply.status == 204) else { return };
        let acknowledged = Acknowledged { at: Instant::now(), node, copies: reply.copies() };
        self.known().sent.extend(times.map(|at| (at, Some(acknowledged.clone()))));
    }

    /// Reads the latest records or those of a random time, either the punctual or the late ones.
    fn read_some(&self) {
        let Some((first, last)) = self.known().times else { return };
        let start =
            if rand::random_bool(0.5) { last - SLICE / 2 } else { rand::random_range(first..=last) - SLICE / 2 };
        let start = if rand::random_bool(0.3) { start - LATE } else { start };
        self.read(start..start + SLICE);
    }

    /// Queries a random node, and checks its answer. Returns whether the answer is marked as complete.
    fn read(&self, range: Range<u64>) -> bool {
        let Some((node, client)) = self.known().any_node() else { return false };
        let (start, end, began) = (range.start.to_string(), range.end.to_string(), Instant::now());
        let params = [("query", r#"{app="fleet"}"#), ("start", &start), ("end", &end), ("limit", "5000")];
        let reply = match client.get_with("/loki/api/v1/query_range", &params) {
            Ok(reply) if reply.status == 200 => reply,
            failed => {
                let reason = failed.map_or_else(|it| it.to_string(), |it| format!("{} {}", it.status, it.text()));
                println!("a query failed after {:.1?} on {node}: {}", began.elapsed(), reason.trim());
                self.known().unanswered += 1;
                return false;
            }
        };
        let json = reply.json();
        let streams = json["data"]["result"].as_array().into_iter().flatten();
        let lines = streams.filter_map(|stream| stream["values"].as_array()).flatten().map(|entry| &entry[1]);
        let (mut known, mut found) = (self.known(), BTreeSet::new());
        let mut broken = Vec::new();
        for line in lines {
            let at = line.as_str().and_then(|line| line.parse().ok()).filter(|at| known.sent.contains_key(at));
            if !at.is_some_and(|at| found.insert(at)) {
                broken.push(format!("{line} was never sent, or is shown twice"));
            }
        }
        if reply.is_complete() {
            let due = known.sent.range(range).filter_map(|(at, record)| Some((at, record.as_ref()?)));
            let missing =
                due.filter(|(at, record)| record.at < began && !found.contains(*at) && !known.may_be_lost(record));
            broken.extend(missing.map(|(at, record)| format!("{at} is missing in a complete answer: {record:?}")));
            known.complete += 1;
        } else {
            known.incomplete += 1;
        }
        let summary = |first| format!("at {} ns, {node} answered with {} mistakes; {first}", now_nanos(), broken.len());
        known.broken.extend(broken.first().map(summary));
        reply.is_complete()
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Known {
    fn any_node(&self) -> Option<(String, Client)> {
        self.nodes.iter().choose(&mut rand::rng()).map(|(name, client)| (name.clone(), client.clone()))
    }

    fn may_be_lost(&self, record: &Acknowledged) -> bool {
        record.copies < 2 && self.lost.contains(&record.node)
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

const WRITERS: usize = 4;
const PUSH_PAUSE: Duration = Duration::from_millis(400);
const PUSH_RECORDS: u64 = 5;
const QUERY_PAUSE: Duration = Duration::from_secs(1);
/// The range of a query in nanoseconds. The writers send at most 3,000 records in it, which fit into one answer.
const SLICE: u64 = 60_000_000_000;
/// The age of late records in nanoseconds. It exceeds the longest run.
const LATE: u64 = 3 * 3_600_000_000_000;
