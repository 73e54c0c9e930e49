//! Reads the systemd journal through `journalctl`. It first reads to the end and then follows from the cursor, because
//! some versions of `journalctl --follow` show only the current boot.

mod export;
mod process;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use logmesh_protocol::time::Timestamp;
use serde::{Deserialize, Serialize};

use self::export::Entry;
use self::process::Journalctl;
use crate::collected::{
    Collected, Labels, OWN_NAME, OwnLimit, POLL_BYTES, POSITION_VERSION, Record, decode_position, labels_of,
};
use crate::settings::{Settings, SourceKind, Start};
use crate::status::SourceStatus;
use crate::times::{Times, between};

/// The journal of the host.
pub(crate) struct Journal {
    root: PathBuf,
    start: Start,
    labels: Labels,
    position: Position,
    process: Option<Journalctl>,
    /// Whether a process has reached the end of the journal, so that the next one follows it.
    follows: bool,
    failed_at: Option<Timestamp>,
    behind_since: Option<Timestamp>,
    has_more: bool,
    own: OwnLimit,
    status: SourceStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Position {
    /// The cursor of the last entry that was read.
    cursor: Option<String>,
    /// The Unix time at which reading begins while there is no cursor.
    since_seconds: Option<i64>,
    times: Times,
}

impl Journal {
    pub(crate) fn new(settings: &Settings, positions: &BTreeMap<String, Vec<u8>>) -> Self {
        Self {
            root: settings.root.clone(),
            start: settings.start,
            labels: settings.labels.clone().into_iter().chain(settings.journal_labels.clone()).collect(),
            position: positions
                .get(KEY)
                .and_then(|bytes| decode_position(KEY, POSITION_VERSION, bytes))
                .unwrap_or_default(),
            process: None,
            follows: false,
            failed_at: None,
            behind_since: None,
            has_more: false,
            own: OwnLimit::new(settings),
            status: SourceStatus { name: SourceKind::Journal.name().to_owned(), ..SourceStatus::default() },
        }
    }

    /// Adds new entries. Leaves half of the poll to the files.
    pub(crate) fn poll(&mut self, now: Timestamp, collected: &mut Collected) {
        let before = self.position.clone();
        if self.process.is_none() && self.failed_at.is_none_or(|at| between(at, now) >= RETRY_PAUSE) {
            self.start_process(now);
        }
        let (began, mut wait) = (Instant::now(), Duration::ZERO);
        self.has_more = false;
        while let Some(process) = self.process.as_ref().filter(|_| !self.has_more) {
            match process.entries.recv_timeout(wait) {
                Ok(entry) => self.on_entry(now, entry, collected),
                Err(RecvTimeoutError::Disconnected) => self.on_end(now),
                Err(RecvTimeoutError::Timeout) => break,
            }
            wait = ENTRY_WAIT;
            self.has_more = collected.bytes() >= POLL_BYTES / 2 || began.elapsed() >= POLL_DURATION_MAX;
        }
        collected.has_more |= self.has_more;
        if self.position != before {
            collected.put_position(KEY.to_owned(), &self.position);
        }
    }

    pub(crate) fn handle_stored(&mut self) {
        if !self.has_more {
            self.behind_since = None;
        }
    }

    pub(crate) fn status(&self, now: Timestamp) -> SourceStatus {
        SourceStatus {
            lag_seconds: self.behind_since.map_or(0, |since| between(since, now).as_secs()),
            problem: self.process.as_ref().and_then(Journalctl::warning).or(self.status.problem.clone()),
            ..self.status.clone()
        }
    }

    fn start_process(&mut self, now: Timestamp) {
        if self.start == Start::End {
            self.position.since_seconds.get_or_insert(now.as_nanos() / 1_000_000_000);
        }
        // `--after-cursor` can skip an unread entry if the entry of the cursor has been deleted.
        let cursor = self.position.cursor.as_ref().map(|cursor| format!("--cursor={cursor}"));
        let since = self.position.since_seconds.map(|seconds| format!("--since=@{seconds}"));
        let mut arguments = Vec::from_iter(cursor.or(since));
        if self.root != Path::new("/") {
            arguments.push(format!("--root={}", self.root.display()));
        }
        if self.follows {
            arguments.extend(["--follow", "--no-tail"].map(str::to_owned));
        }
        match Journalctl::start(&arguments) {
            Ok(process) => self.process = Some(process),
            Err(error) => {
                let advice = "install it, or remove journal from collect.sources";
                self.on_failure(now, format!("cannot start journalctl: {error}; {advice}"));
            }
        }
    }

    fn on_end(&mut self, now: Timestamp) {
        match self.process.take().map_or(Ok(()), Journalctl::finish) {
            Ok(()) if self.follows => self.on_failure(now, "journalctl has stopped following the journal".to_owned()),
            Ok(()) => (self.follows, self.status.problem) = (true, None),
            Err(problem) => self.on_failure(now, problem),
        }
    }

    fn on_failure(&mut self, now: Timestamp, problem: String) {
        (self.follows, self.failed_at, self.status.problem) = (false, Some(now), Some(problem));
    }

    fn on_entry(&mut self, now: Timestamp, mut entry: Entry, collected: &mut Collected) {
        let Some(cursor) = entry.fields.remove("__CURSOR") else { return };
        if self.position.cursor.as_ref().is_some_and(|last| is_same_entry(last, &cursor)) {
            return;
        }
        self.position.cursor = Some(cursor);
        let micros = entry.field("__REALTIME_TIMESTAMP").parse::<i64>().ok();
        let written = micros.map_or(now, |micros| Timestamp::from_nanos(micros.saturating_mul(1000)));
        self.behind_since = Some(written);
        self.status.records += 1;
        if entry.field("_COMM") == OWN_NAME && !self.own.admits(written) {
            self.status.dropped += 1;
            return;
        }
        let line = entry.fields.remove("MESSAGE").unwrap_or_default();
        let time = self.position.times.at(written, line.len());
        let app = entry.fields.get("SYSLOG_IDENTIFIER").map_or(entry.field("_COMM"), String::as_str);
        let mut labels = labels_of([("job", "systemd-journal"), ("unit", unit(&entry)), ("app", app)]);
        labels.extend(self.labels.clone());
        collected.push(Record {
            labels: Arc::new(labels),
            time,
            line,
            is_cut: entry.is_cut,
            metadata: metadata(entry),
        });
    }
}

/// Compares two cursors. The sequence and the number of an entry can change when journald moves it from `/run` to `/var`.
fn is_same_entry(one: &str, other: &str) -> bool {
    let (ones, others) = (one.split(';'), other.split(';'));
    one == other || (ones.clone().next() != others.clone().next() && ones.skip(2).eq(others.skip(2)))
}

/// Returns the unit of an entry. As with `journalctl --unit`, systemd's messages about a unit belong to that unit.
fn unit(entry: &Entry) -> &str {
    let subject = entry.fields.get("UNIT").filter(|_| entry.field("_PID") == "1");
    let unit = subject.map_or(entry.field("_SYSTEMD_UNIT"), String::as_str);
    // Each login would otherwise begin a new stream.
    if unit.starts_with("session-") && unit.ends_with(".scope") { "session.scope" } else { unit }
}

/// Returns the fields in lower case and without their leading underscore.
fn metadata(entry: Entry) -> Labels {
    let level = match entry.field("PRIORITY") {
        "0" | "1" | "2" => "critical",
        "3" => "error",
        "4" => "warn",
        "7" => "debug",
        // All output of a service has priority 6 by default, so the line is a better source of the level.
        _ => "",
    };
    let mut metadata = labels_of([("level", level)]);
    let fields = entry.fields.into_iter().filter(|(name, _)| !OMITTED.iter().any(|prefix| name.starts_with(prefix)));
    // The fields that journald adds begin with an underscore and sort last, so a program cannot override them.
    metadata.extend(fields.map(|(name, value)| (name.trim_start_matches('_').to_lowercase(), value)));
    metadata
}

const KEY: &str = "collect/journal";
/// Prefixes of the fields that only repeat the time or the position of an entry.
const OMITTED: [&str; 3] = ["__", "_SOURCE_", "SYSLOG_TIMESTAMP"];
/// The pause after a failure of `journalctl`.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// How long a poll waits for the entry after the one that it has just read.
const ENTRY_WAIT: Duration = Duration::from_millis(10);
/// Maximum duration of a poll while entries keep arriving.
const POLL_DURATION_MAX: Duration = Duration::from_millis(200);
