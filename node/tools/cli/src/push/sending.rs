//! Sends the lines of each source in order, and several sources in parallel. If the node cannot accept a request yet,
//! the request is sent again with the same timestamps, so that queries recognise records that were stored twice.

use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use indicatif::ProgressBar;
use logmesh_ingest::Shift;
use logmesh_ingest::table::Row;
use logmesh_ingest::timestamps::TimestampReader;
use logmesh_settings::config::show_duration;

use super::super::client::{Answer, Client, ClientError};
use super::super::loki_push::Rejections;
use super::super::output::{human_count, warn};
use super::super::pieces::{Piece, Pieces, Reading};
use super::super::retry::{self, Retry};
use super::super::{Exit, Failure};
use super::Push;
use super::request::{Request, requests};
use super::shared::SharedLines;
use super::source::Source;
use super::times::{LineTimes, SeenTimes};
use super::warnings::{self, Warning};

/// What the sending threads share.
pub(super) struct Sending<'a> {
    pub(super) push: &'a Push,
    pub(super) client: Client,
    pub(super) tally: Mutex<Tally>,
    pub(super) bar: ProgressBar,
    /// `None` if there is only one source.
    pub(super) shared: Option<SharedLines>,
}

/// The results for all lines so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Tally {
    pub(super) accepted: u64,
    pub(super) rejected: u64,
    /// Whether the node has cut lines or changed their labels.
    pub(super) has_adapted: bool,
    /// Number of lines that rules have dropped.
    pub(super) dropped: u64,
    pub(super) bytes: u64,
    /// The lowest number of copies among all requests, as reported by the node.
    pub(super) copies: Option<u64>,
    /// One sentence for each source that has rejected lines or could not be read.
    pub(super) complaints: Vec<String>,
    pub(super) times: SeenTimes,
    /// Sources in which no timestamp was recognised.
    pub(super) timeless: Vec<String>,
    /// The reasons why lines may have been misread.
    pub(super) warnings: Vec<Warning>,
    /// Whether the user was told that requests are being sent again.
    pub(super) told_of_retries: bool,
}

impl Sending<'_> {
    /// Sends all sources. Fails if the node refuses a request, or does not accept it within `--retry-for`.
    pub(super) fn send_all(&self, sources: Vec<Source>) -> Result<(), Failure> {
        let threads = sources.len().min(usize::from(self.push.parallel));
        let waiting = Mutex::new(sources.into_iter());
        let next = || waiting.lock().unwrap_or_else(PoisonError::into_inner).next();
        thread::scope(|scope| {
            let work = || -> Result<(), Failure> {
                while let Some(source) = next() {
                    self.send_source(source)?;
                }
                Ok(())
            };
            let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
            let outcomes: Vec<_> =
                workers.into_iter().map(|worker| worker.join().expect("sending does not panic")).collect();
            outcomes.into_iter().collect()
        })
    }

    fn send_source(&self, source: Source) -> Result<(), Failure> {
        let (name, modified) = (source.name.clone(), source.modified);
        let reader = self.push.time_format.0.clone().map(|format| TimestampReader {
            format,
            zone: self.push.zone(),
            latest: modified.unwrap_or_else(jiff::Timestamp::now),
        });
        // Lines from a pipe do not need timestamps: they arrive as they are written, so the current time is correct.
        let needs_timestamps = reader.is_some() && modified.is_some();
        let mut times = LineTimes::new(reader, modified.is_none());
        let mut shift = Shift::new(modified.map(|_| source.id));
        let text = match source.text(&self.bar, self.push.encoding.0.is_some()) {
            Ok(text) => text,
            Err(error) => {
                self.tally(|tally| tally.complaints.push(sentence(&error)));
                return Ok(());
            }
        };
        // The records of a file must not depend on the speed of its disk.
        let quiet = modified.is_none().then_some(QUIET);
        let (multiline, header) = (self.push.multiline.0.clone(), self.push.header.clone());
        let reading = Reading { encoding: self.push.encoding.0, multiline, header, quiet };
        let (mut pieces, mut rejections) = (Pieces::read(text, reading), Rejections::default());
        let broken = |source| Failure::File { what: format!("cannot read {name}"), source };
        let outcome = loop {
            let piece = match pieces.next().map_err(broken) {
                Ok(Some(piece)) => piece,
                Ok(None) => break Ok(()),
                Err(error) => break Err(error),
            };
            let lines: Vec<&[u8]> = piece.records.iter().map(String::as_bytes).collect();
            let rows = piece.rows();
            let mut given = times.of(&lines, &rows);
            shift.apply(&lines, &mut given);
            self.shared.iter().for_each(|shared| shared.separate(&lines, &mut given));
            self.warn_of(&name, &piece, &rows, &times);
            let sent = requests(&self.push.labels(), &lines, &rows, &given);
            if let Err(error) = sent.iter().try_for_each(|request| self.send(request, &mut rejections)) {
                break Err(error);
            }
        };
        let (seen, left_out) = (times.seen(), pieces.lines_left_out);
        self.tally(|tally| {
            tally.times.merge(seen);
            if needs_timestamps && seen.layouts.is_empty() && seen.without > 0 {
                tally.timeless.push(name.clone());
            }
            tally.add_rejections(&name, &rejections);
            let too_long =
                format!("longer than {} MiB, more than any node takes", super::super::pieces::LINE_BYTES_MAX >> 20);
            tally.add_rejections(&name, &Rejections { count: left_out, reasons: too_long, too_old: false });
        });
        outcome
    }

    /// Counts the lines that may be misread. Prints each cause when it first occurs, because a pipe may never end.
    fn warn_of(&self, name: &str, piece: &Piece, rows: &[Row<'_>], times: &LineTimes) {
        for warning in warnings::of(name, piece, rows, &times.doubts, self.push.encoding.0) {
            if let Some(text) = self.tally(|tally| warning.add_to(&mut tally.warnings)) {
                self.bar.suspend(|| warn(&text));
            }
        }
    }

    /// Sends one request. Repeats it for up to `--retry-for` while the node cannot accept it.
    fn send(&self, request: &Request, rejections: &mut Rejections) -> Result<(), Failure> {
        let mut retry = Retry::new(self.push.retry_for);
        loop {
            let outcome = self.post(request);
            let Some(pause) = retry.pause_after(&outcome) else { return self.settle(request, outcome, rejections) };
            self.tell_of_retry(&outcome);
            thread::sleep(pause);
        }
    }

    fn post(&self, request: &Request) -> Result<Answer, ClientError> {
        let copies = self.push.copies.map(|copies| copies.to_string());
        let parameters: Vec<(&str, &str)> = copies.as_deref().map(|copies| ("copies", copies)).into_iter().collect();
        let mut headers = vec![("Content-Type", "application/x-protobuf")];
        headers.extend(self.push.tenant.as_deref().map(|tenant| ("X-Scope-OrgID", tenant)));
        self.client.post("/loki/api/v1/push", &parameters, &headers, &request.body)
    }

    /// Tells the user why the command is waiting, but only the first time.
    fn tell_of_retry(&self, outcome: &Result<Answer, ClientError>) {
        if self.tally(|tally| std::mem::replace(&mut tally.told_of_retries, true)) {
            return;
        }
        let why = retry::reason(&self.client, outcome);
        let text = format!("{why}; trying again for up to {} (--retry-for)", show_duration(self.push.retry_for));
        self.bar.suspend(|| warn(&text));
    }

    /// Counts the accepted and rejected records of a request. Returns an error if the node did not accept the request
    /// at all.
    fn settle(
        &self,
        request: &Request,
        outcome: Result<Answer, ClientError>,
        rejections: &mut Rejections,
    ) -> Result<(), Failure> {
        let answer = outcome?;
        let Some(rejected) = Rejections::of(&answer) else { return Ok(answer.accepted(&self.client).map(drop)?) };
        // Loki sends no counts.
        let passed = request.lines.saturating_sub(rejected.count);
        let stored = answer.records.map_or(passed, |counts| counts.stored.min(passed));
        self.tally(|tally| {
            tally.accept(stored, request.bytes, answer.copies);
            tally.dropped += passed - stored;
        });
        if answer.records.is_some_and(|counts| counts.adapted > 0) {
            self.tally(|tally| tally.add_adapted(&answer));
        }
        // Show only the reasons of the first request with rejections.
        match rejections.count {
            0 => *rejections = rejected,
            _ => rejections.count += rejected.count,
        }
        Ok(())
    }

    pub(super) fn tally<T>(&self, change: impl FnOnce(&mut Tally) -> T) -> T {
        change(&mut self.tally.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Tally {
    /// Returns the exit code.
    pub(super) fn exit(&self) -> Exit {
        if self.complaints.is_empty() { Exit::Done } else { Exit::Failed }
    }

    pub(super) fn accept(&mut self, lines: u64, bytes: u64, copies: Option<u64>) {
        self.accepted += lines;
        self.bytes += bytes;
        // If no line was accepted, the number of copies means nothing.
        let copies = copies.filter(|_| lines > 0);
        self.copies = match (self.copies, copies) {
            (Some(before), Some(now)) => Some(before.min(now)),
            (before, now) => before.or(now),
        };
    }

    /// Complains about the first request with lines that the node has changed.
    fn add_adapted(&mut self, answer: &Answer) {
        if !std::mem::replace(&mut self.has_adapted, true) {
            self.complaints.push(format!("lines were changed to fit the node's limits; first: {}", answer.text()));
        }
    }

    fn add_rejections(&mut self, name: &str, rejections: &Rejections) {
        let Rejections { count, reasons, too_old } = rejections;
        if *count == 0 {
            return;
        }
        self.rejected += count;
        let lines = if *count == 1 { "1 line was".to_owned() } else { format!("{} lines were", human_count(*count)) };
        let hint = "; keep them longer with `logmesh retention`, or give them the current time with --time-format none";
        let hint = if *too_old { hint } else { "" };
        self.complaints.push(format!("{name}: {lines} not stored: {reasons}{hint}"));
    }
}

/// Returns the text of an error, including its cause.
pub(super) fn sentence(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}"))
}

/// If a source delivers nothing for this time, the lines read so far are sent.
const QUIET: Duration = Duration::from_millis(500);
