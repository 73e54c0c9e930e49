//! Sends generated logs with several clients at the same time.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures::future::join_all;
use indicatif::ProgressBar;
use logmesh_generate::Kind;
use logmesh_runtime::signals::wait_for_signal;
use tokio::task::spawn_blocking;

use super::super::client::{Answer, Client, ClientError, Target};
use super::super::loki_push::Rejections;
use super::super::output::{progress_bar, warn};
use super::super::retry::{self, Retry};
use super::Generate;
use super::batches::{Batch, Batches};
use super::rate::Rate;
use super::report::Report;
use super::stop::Stop;

/// The state that all clients share.
pub(super) struct Load {
    generate: Generate,
    client: Client,
    begun: Instant,
    progress: Mutex<Progress>,
    report: Mutex<Report>,
    stop: Stop,
    bar: ProgressBar,
}

/// The amount generated so far, and when to go on.
#[derive(Debug)]
struct Progress {
    bytes: u64,
    /// When the next batch may be sent, because of `--rate`.
    next_at: Instant,
}

impl Load {
    /// Returns a load for the target at `url`, which can include the path for pushes.
    pub(super) fn new(generate: Generate, url: &str) -> Result<Self, ClientError> {
        let begun = Instant::now();
        let url = url.trim_end_matches('/');
        let base = url.strip_suffix(PATH).or(url.strip_suffix(OTLP_PATH)).unwrap_or(url);
        Ok(Self {
            client: Target::at(base, &generate.credentials).client(ANSWER_TIMEOUT)?,
            begun,
            progress: Mutex::new(Progress { bytes: 0, next_at: begun }),
            report: Mutex::default(),
            stop: Stop::at(generate.duration.and_then(|duration| begun.checked_add(duration))),
            bar: progress_bar(generate.size()),
            generate,
        })
    }

    /// Sends everything, or until the user presses Ctrl-C. Returns the results, the time that it took, and the error that
    /// ended the run early.
    pub(super) async fn run(self) -> (Report, Duration, Result<(), ClientError>) {
        let load = Arc::new(self);
        let clients = (0..load.generate.clients).map(|client| {
            let load = Arc::clone(&load);
            spawn_blocking(move || load.run_client(client))
        });
        let mut all = std::pin::pin!(join_all(clients));
        let ended = tokio::select! {
            ended = &mut all => Some(ended),
            () = wait_for_signal() => {
                load.stop.stop();
                // A target that hangs must not delay the results.
                tokio::time::timeout(STOP_TIMEOUT, &mut all).await.ok()
            }
        };
        let elapsed = load.begun.elapsed();
        load.bar.finish_and_clear();
        let outcomes = ended.into_iter().flatten().map(|client| client.expect("clients do not panic"));
        let outcome = outcomes.collect();
        (load.report().clone(), elapsed, outcome)
    }

    /// Sends the logs of one host until the run is over. An error ends the whole run.
    fn run_client(&self, client: u16) -> Result<(), ClientError> {
        let mut batches = Batches::new(vec![self.generate.generator(client)]);
        while let Some(batch) = self.next_batch(&mut batches) {
            let pushes = if self.generate.kind == Kind::Cluster { batch.by_host() } else { vec![batch] };
            let mut due = pushes.iter().enumerate().take_while(|(at, _)| *at == 0 || !self.stop.is_over());
            due.try_for_each(|(_, push)| self.send(push)).inspect_err(|_| self.stop.stop())?;
        }
        Ok(())
    }

    /// Generates a batch when the rate allows it. Returns `None` at the end of the run.
    fn next_batch(&self, batches: &mut Batches) -> Option<Batch> {
        // Other clients wait for the lock, and then for their own turn.
        let mut progress = self.progress.lock().unwrap_or_else(PoisonError::into_inner);
        let is_over = self.stop.wait(progress.next_at.saturating_duration_since(Instant::now()));
        let left = self.generate.size().unwrap_or(u64::MAX).saturating_sub(progress.bytes);
        if is_over || left == 0 {
            return None;
        }
        let mut limit = Rate::batch_limit(self.generate.rate);
        if self.generate.kind == Kind::Cluster && self.generate.rate.is_none() {
            limit.bytes = CLUSTER_ROUND_BYTES;
        }
        limit.bytes = limit.bytes.min(left);
        let batch = batches.next(limit, |bytes| self.generate.time(progress.bytes + bytes, self.begun.elapsed()));
        progress.bytes += batch.bytes();
        if let Some(rate) = self.generate.rate {
            let late = Instant::now().saturating_duration_since(progress.next_at);
            progress.next_at += late.saturating_sub(CATCH_UP_MAX) + rate.time_for(&batch);
        }
        Some(batch)
    }

    /// Sends a batch, again if the target cannot accept it yet. Fails if the following batches would fail, too.
    fn send(&self, batch: &Batch) -> Result<(), ClientError> {
        let body = batch.encode(self.generate.kind);
        let path = if self.generate.kind == Kind::Otlp { OTLP_PATH } else { PATH };
        let mut headers = vec![("Content-Type", "application/x-protobuf")];
        headers.extend(self.generate.tenant.as_deref().map(|tenant| ("X-Scope-OrgID", tenant)));
        let mut retry = Retry::new(RETRY_FOR);
        loop {
            let begun = Instant::now();
            let outcome = self.client.post(path, &[], &headers, &body);
            let latency = begun.elapsed();
            let pause = retry.pause_after(&outcome).filter(|_| !self.stop.is_over());
            let Some(pause) = pause else { return self.settle(batch, outcome, latency) };
            let is_first = self.report().retries == 0;
            self.report().retries += 1;
            if is_first {
                let why = retry::reason(&self.client, &outcome);
                self.bar.suspend(|| warn(&format!("{why}; trying again for up to a minute")));
            }
            self.stop.wait(pause);
        }
    }

    /// Counts the result of a push. Returns an error if the following pushes would fail, too.
    fn settle(
        &self,
        batch: &Batch,
        outcome: Result<Answer, ClientError>,
        latency: Duration,
    ) -> Result<(), ClientError> {
        let rejected = outcome.as_ref().ok().and_then(Rejections::of).map(|rejections| rejections.count);
        let error = outcome.and_then(|answer| answer.accepted(&self.client)).err();
        let mut report = self.report();
        if let Some(rejected) = rejected {
            report.lines += batch.len().saturating_sub(rejected);
            report.bytes += batch.bytes();
            report.latencies.add(latency);
            self.bar.inc(batch.bytes());
        }
        let Some(error) = error else { return Ok(()) };
        report.errors += 1;
        let is_passing = matches!(error, ClientError::Refused { status: 500 | 502 | 504, .. });
        if rejected.is_some() || is_passing || self.stop.is_over() {
            report.first_error.get_or_insert_with(|| shortened(&error.to_string()));
            return Ok(());
        }
        Err(error)
    }

    fn report(&self) -> MutexGuard<'_, Report> {
        self.report.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Shortens an error, because a node lists a reason for each stream of a push.
fn shortened(error: &str) -> String {
    let mut text: String = error.chars().take(ERROR_CHARS_MAX).collect();
    if text.len() < error.len() {
        text.push('…');
    }
    text
}

const PATH: &str = "/loki/api/v1/push";
const OTLP_PATH: &str = "/otlp/v1/logs";
/// Size of one push from each host of a cluster: two seconds of a billion records a day.
const CLUSTER_ROUND_BYTES: u64 = 5 << 20;
/// Maximum time to wait for an answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
const ERROR_CHARS_MAX: usize = 300;
/// How long to retry each push.
const RETRY_FOR: Duration = Duration::from_secs(60);
/// How long to wait for running pushes after Ctrl-C.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// After a delay, clients send faster than `--rate` until they have made up for at most this duration.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);
