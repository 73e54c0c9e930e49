//! The light load during a step: one client pushes to the running nodes in turn, and one counts.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::month::{HOURS, Month, SELECTOR};
use super::waiting::{Outcome, require};
use crate::harness::{Client, Protocol, Record, now_nanos};

/// The nodes that get requests, with their names. A push holds the lock, so no node is stopped during one.
pub(super) type Targets = Mutex<Vec<Arc<(String, Client)>>>;

/// The clients of one step.
pub(super) struct Clients<'a> {
    targets: &'a Targets,
    step: &'a str,
    /// `None` if the step changes the old records.
    month: Option<Month>,
    sent: AtomicU64,
    acknowledged: AtomicU64,
    incomplete: AtomicU64,
}

/// A question for a number of records, and its right answers.
pub(super) struct Count {
    query: String,
    second: u64,
    right: RangeInclusive<u64>,
}

impl<'a> Clients<'a> {
    pub(super) fn new(targets: &'a Targets, step: &'a str, month: Option<Month>) -> Self {
        Self { targets, step, month, sent: 0.into(), acknowledged: 0.into(), incomplete: 0.into() }
    }

    /// Pushes and queries while `work` runs. Returns its result, and a sentence for each client that has had failures.
    pub(super) fn during<T>(&self, work: impl FnOnce() -> T) -> (T, Vec<String>) {
        std::thread::scope(|scope| {
            let ((pushing, pushes_end), (querying, queries_end)) = (mpsc::channel(), mpsc::channel());
            let pushes = scope.spawn(move || repeat("pushes", &pushes_end, PUSH_PAUSE, |turn| self.push(turn)));
            let queries = scope.spawn(move || repeat("queries", &queries_end, QUERY_PAUSE, |turn| self.query(turn)));
            let result = work();
            drop((pushing, querying));
            let [pushes, queries] = [pushes, queries].map(|client| client.join().unwrap());
            eprintln!("  {}; {}; {} incomplete", pushes.0, queries.0, self.incomplete.load(SeqCst));
            (result, pushes.1.into_iter().chain(queries.1).collect())
        })
    }

    /// Returns the question for the records that were pushed so far.
    pub(super) fn pushed(&self) -> Count {
        let query = format!("sum(count_over_time({}[2h]))", Protocol::LokiProtobuf.selector(self.step));
        Count {
            query,
            second: now_nanos() / 1_000_000_000 + 1,
            right: self.acknowledged.load(SeqCst)..=self.sent.load(SeqCst),
        }
    }

    fn push(&self, turn: usize) -> Option<Outcome> {
        let targets = self.targets.lock();
        let (name, client) = &*targets[turn.checked_rem(targets.len())?];
        let (first, at) = (self.sent.fetch_add(PUSH_RECORDS, SeqCst), now_nanos());
        let records = Vec::from_iter((first..first + PUSH_RECORDS).map(|id| Record { at, line: format!("id={id}") }));
        Some(match Protocol::LokiProtobuf.push(client, self.step, &records, "") {
            Ok(reply) if reply.status == 204 => {
                self.acknowledged.fetch_add(PUSH_RECORDS, SeqCst);
                Ok(())
            }
            Ok(reply) => Err(format!("{name}: {} {}", reply.status, reply.text())),
            Err(error) => Err(format!("{name}: {error}")),
        })
    }

    /// Counts the new records and those of an old hour in turn.
    fn query(&self, turn: usize) -> Option<Outcome> {
        let target = self.targets.lock().iter().cycle().nth(turn / 2)?.clone();
        let (month, hour) = (self.month.filter(|_| turn % 2 == 1), turn as u32 * 101 % HOURS);
        let mut count = month.map_or_else(|| self.pushed(), |month| Count::of_hours(&month, hour..hour + 1));
        let answer = count.ask(&target.1);
        if month.is_none() {
            count.right = *count.right.start()..=self.sent.load(SeqCst);
        }
        let outcome = match answer {
            Ok(Ok(found)) => count.judge(found),
            Ok(Err(_)) => {
                self.incomplete.fetch_add(1, SeqCst);
                Ok(())
            }
            // The node was stopped meanwhile.
            Err(_) if !self.targets.lock().iter().any(|other| Arc::ptr_eq(other, &target)) => return None,
            Err(failure) => Err(failure),
        };
        Some(outcome.map_err(|failure| format!("{}: {failure}", target.0)))
    }
}

impl Count {
    /// Returns the question for the records of these hours.
    pub(super) fn of_hours(month: &Month, hours: Range<u32>) -> Self {
        let query = format!("sum(count_over_time({SELECTOR}[{}h]))", hours.len());
        let (second, records) = (month.second_of(hours.end), month.records(hours));
        Self { query, second, right: records..=records }
    }

    /// Fails if the node does not answer. The inner error has the warnings of an incomplete answer.
    pub(super) fn ask(&self, client: &Client) -> Outcome<Outcome<u64>> {
        let Self { query, second, .. } = self;
        let reply = client.get_with("/loki/api/v1/query", &[("query", query), ("time", &second.to_string())]);
        let reply = reply.map_err(|error| format!("{query}: {error}"))?;
        require(reply.status == 200, format!("{query}: {} {}", reply.status, reply.text()))?;
        let found =
            reply.json()["data"]["result"][0]["value"][1].as_str().map_or(0.0, |text| text.parse::<f64>().unwrap());
        Ok(require(reply.is_complete(), format!("{query} is incomplete: {}", reply.warnings())).map(|()| found as u64))
    }

    /// Fails unless a complete answer is right.
    pub(super) fn judge(&self, found: u64) -> Outcome {
        let Self { query, second, right } = self;
        require(
            right.contains(&found),
            format!("{query} at {second} is called complete with {found} instead of {right:?}"),
        )
    }
}

/// Sends requests until the channel closes. Returns a summary, and a sentence if some have failed.
fn repeat(
    kind: &str,
    end: &Receiver<()>,
    pause: Duration,
    send: impl Fn(usize) -> Option<Outcome>,
) -> (String, Option<String>) {
    let (mut sent, mut slowest, mut failures) = (0, Duration::ZERO, Vec::new());
    while end.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
        let begun = Instant::now();
        let Some(outcome) = send(sent) else { continue };
        (sent, slowest) = (sent + 1, slowest.max(begun.elapsed()));
        failures.extend(outcome.err());
    }
    let miss =
        failures.first().map(|first| format!("{} of {sent} {kind} failed, first on {first:.500}", failures.len()));
    (format!("{sent} {kind} of at most {} ms", slowest.as_millis()), miss)
}

const PUSH_RECORDS: u64 = 10;
const PUSH_PAUSE: Duration = Duration::from_millis(200);
const QUERY_PAUSE: Duration = Duration::from_millis(500);
