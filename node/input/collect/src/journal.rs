//! Reads the systemd journal through `journalctl`. It first reads to the end and then follows from the cursor, because
//! some versions of `journalctl --follow` show only the current boot.

mod export;
mod gaps;
mod process;
mod rights;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use logmesh_base::time::{TimeRange, Timestamp};
use logmesh_ingest::text::read_file;
use serde::{Deserialize, Serialize};
use tracing::warn;

use self::export::Entry;
use self::gaps::{Gap, gap, is_same_entry};
use self::process::Journalctl;
pub(crate) use self::rights::denied;
use crate::collected::{
    Collected, Labels, OWN_NAME, OwnLimit, POLL_BYTES, POSITION_VERSION, Record, decode_position, labels_of,
};
use crate::gap::report;
use crate::settings::{Settings, SettingsError, SourceKind, Start};
use crate::stages::{Compile, Stages};
use crate::status::SourceStatus;
use crate::times::{Times, between};

/// The journal of the host.
pub(crate) struct Journal {
    root: PathBuf,
    start: Start,
    labels: Labels,
    stages: Stages,
    position: Position,
    process: Option<Journalctl>,
    /// Whether the process has returned nothing yet. Its first entry is that of the cursor, unless that is deleted.
    is_at_cursor: bool,
    /// Whether this is the first reading of the journal. Entries that were deleted before it are no gap.
    is_in_history: bool,
    /// The message about a file that may not be read, and the time of that check.
    denied: Option<String>,
    checked_at: Timestamp,
    /// Whether a process has reached the end of the journal, so that the next one follows it.
    follows: bool,
    /// Whether the last process was started without the id of this machine.
    lacks_machine_id: bool,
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
    pub(crate) fn new(
        settings: &Settings,
        compile: Compile,
        positions: &BTreeMap<String, Vec<u8>>,
    ) -> Result<Self, SettingsError> {
        let job = settings.of_source(SourceKind::Journal);
        Ok(Self {
            root: settings.root.clone(),
            start: settings.start,
            labels: settings
                .labels
                .clone()
                .into_iter()
                .chain(settings.journal_labels.clone())
                .chain(job.labels)
                .collect(),
            stages: Stages::new(&job.stages, compile).map_err(|why| SettingsError { key: "collect.jobs", why })?,
            position: positions
                .get(KEY)
                .and_then(|bytes| decode_position(KEY, POSITION_VERSION, bytes))
                .unwrap_or_default(),
            process: None,
            is_at_cursor: false,
            is_in_history: !positions.contains_key(KEY),
            denied: None,
            checked_at: Timestamp::MIN,
            follows: false,
            lacks_machine_id: false,
            failed_at: None,
            behind_since: None,
            has_more: false,
            own: OwnLimit::new(settings),
            status: SourceStatus { name: SourceKind::Journal.name().to_owned(), ..SourceStatus::default() },
        })
    }

    /// Adds new entries. Leaves half of the poll to the files.
    pub(crate) fn poll(&mut self, now: Timestamp, collected: &mut Collected) {
        let before = self.position.clone();
        if between(self.checked_at, now) >= RIGHTS_INTERVAL {
            (self.denied, self.checked_at) = (denied(&self.root), now);
        }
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
        let failure = self.process.as_ref().and_then(Journalctl::warning).or(self.status.problem.clone());
        let problems = failure.into_iter().chain(self.lacks_machine_id.then(|| NO_MACHINE_ID.to_owned()));
        SourceStatus {
            lag_seconds: self.behind_since.map_or(0, |since| between(since, now).as_secs()),
            problem: self.denied.clone().or_else(|| problems.reduce(|first, second| format!("{first}; {second}"))),
            ..self.status.clone()
        }
    }

    /// Adds the position of an earlier installation. Returns false unless this journal has the entry of its cursor. In another
    /// journal, the cursor would skip all older entries.
    pub(crate) fn adopt(&self, now: Timestamp, bytes: &[u8], adopted: &mut Collected) -> bool {
        let Some(mut position) = decode_position::<Position>(KEY, POSITION_VERSION, bytes) else { return false };
        let is_foreign = position.cursor.take_if(|cursor| !self.has_entry(cursor)).is_some();
        position.since_seconds.take_if(|since| self.start != Start::End || *since > now.as_nanos() / 1_000_000_000);
        adopted.put_position(KEY.to_owned(), &position);
        !is_foreign
    }

    fn has_entry(&self, cursor: &str) -> bool {
        let arguments = Vec::from_iter([format!("--cursor={cursor}")].into_iter().chain(self.root_argument()));
        let first = Journalctl::start(&arguments).ok().and_then(|process| process.entries.recv_timeout(SEEK_WAIT).ok());
        first.is_some_and(|entry| is_same_entry(cursor, entry.field("__CURSOR")))
    }

    fn root_argument(&self) -> Option<String> {
        (self.root != Path::new("/")).then(|| format!("--root={}", self.root.display()))
    }

    /// `--follow` may show only the boot whose id is in `/proc`. In a container, a service with its own `/proc` sees the id of the
    /// host there, and would get no entry. Only `--merge` prevents that. Without `--root`, it also adds the journals of other machines.
    ///
    /// Returns `None` if the id of this machine is unknown.
    fn arguments_for_all_boots(&self) -> Option<Vec<String>> {
        if self.root_argument().is_some() {
            return Some(vec!["--merge".to_owned()]);
        }
        let text = read_file(Path::new("/etc/machine-id")).ok()?;
        let id = Some(text.trim()).filter(|id| id.len() == MACHINE_ID_DIGITS)?;
        Some(vec!["--merge".to_owned(), format!("_MACHINE_ID={id}")])
    }

    fn start_process(&mut self, now: Timestamp) {
        if self.start == Start::End {
            self.position.since_seconds.get_or_insert(now.as_nanos() / 1_000_000_000);
        }
        // `--after-cursor` can skip an unread entry if the entry of the cursor has been deleted.
        let cursor = self.position.cursor.as_ref().map(|cursor| format!("--cursor={cursor}"));
        let since = self.position.since_seconds.map(|seconds| format!("--since=@{seconds}"));
        let mut arguments = Vec::from_iter(cursor.or(since));
        arguments.extend(self.root_argument());
        let for_all_boots = self.arguments_for_all_boots();
        self.lacks_machine_id = for_all_boots.is_none();
        if self.follows {
            arguments.extend(["--follow", "--no-tail"].map(str::to_owned));
            arguments.extend(for_all_boots.into_iter().flatten());
        }
        match Journalctl::start(&arguments) {
            Ok(process) => (self.process, self.is_at_cursor) = (Some(process), true),
            Err(error) => {
                let advice = "install it, or remove journal from collect.sources";
                self.on_failure(now, format!("cannot start journalctl: {error}; {advice}"));
            }
        }
    }

    fn on_end(&mut self, now: Timestamp) {
        match self.process.take().map_or(Ok(()), Journalctl::finish) {
            Ok(()) if self.follows => self.on_failure(now, "journalctl has stopped following the journal".to_owned()),
            Ok(()) => (self.follows, self.is_in_history, self.status.problem) = (true, false, None),
            Err(problem) => self.on_failure(now, problem),
        }
    }

    fn on_failure(&mut self, now: Timestamp, problem: String) {
        (self.follows, self.failed_at, self.status.problem) = (false, Some(now), Some(problem));
    }

    fn on_entry(&mut self, now: Timestamp, mut entry: Entry, collected: &mut Collected) {
        let Some(cursor) = entry.fields.remove("__CURSOR") else { return };
        let micros = entry.field("__REALTIME_TIMESTAMP").parse::<i64>().ok();
        let written = micros.map_or(now, |micros| Timestamp::from_nanos(micros.saturating_mul(1000)));
        if !self.advance(cursor, (written, now), collected) {
            return;
        }
        self.behind_since = Some(written);
        self.status.records += 1;
        if entry.field("_COMM") == OWN_NAME && !self.own.admits(written) {
            self.status.dropped += 1;
            return;
        }
        let line = entry.fields.remove("MESSAGE").unwrap_or_default();
        let app = entry.fields.get("SYSLOG_IDENTIFIER").map_or(entry.field("_COMM"), String::as_str);
        let mut labels = labels_of([("job", JOB), ("unit", unit(&entry)), ("app", app)]);
        labels.extend(self.labels.clone());
        let (labels, is_cut, mut time) = (Arc::new(labels), entry.is_cut, Some(written));
        let mut record = Record { labels, time: written, line, is_cut, metadata: metadata(entry) };
        if !self.stages.apply(&mut record, &mut time, now, &mut self.status) {
            self.status.dropped += 1;
            return;
        }
        record.time = self.position.times.at(time.unwrap_or(written), record.line.len());
        collected.push(record);
    }

    /// Moves the position to an entry, and reports a gap before it. Returns false if the entry was read before.
    fn advance(&mut self, cursor: String, (written, now): (Timestamp, Timestamp), collected: &mut Collected) -> bool {
        let is_first = std::mem::take(&mut self.is_at_cursor);
        let last = self.position.cursor.as_deref();
        if last.is_some_and(|last| is_same_entry(last, &cursor)) {
            // If journald has moved the entry, the next one continues its new number.
            self.position.cursor = Some(cursor);
            return false;
        }
        // The numbers of unreadable entries are missing, too.
        let last = last.filter(|_| !self.is_in_history && self.denied.is_none());
        if let Some(Gap { entries }) = last.and_then(|last| gap(last, &cursor, is_first)) {
            let from = self.position.times.last().min(written);
            let text = match entries {
                0 => "journald has deleted entries that may have been unread".to_owned(),
                _ => format!("journald has deleted {entries} unread entries"),
            };
            let labels = labels_of([("job", JOB)]).into_iter().chain(self.labels.clone());
            collected.push(report(Arc::new(labels.collect()), "journal", &text, (from, written), now));
            if entries > 0 {
                collected.note_loss(TimeRange { start: from, end: written });
            }
            self.status.gaps += 1;
            self.status.lost_entries = self.status.lost_entries.saturating_add(entries);
            if self.status.gaps.is_power_of_two() {
                let entries = (entries > 0).then_some(entries);
                warn!(entries, "gap in the journal; journald has deleted entries that may have been unread");
            }
        }
        self.position.cursor = Some(cursor);
        true
    }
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

const NO_MACHINE_ID: &str = "entries may be missing, because /etc/machine-id has no id; mount the file of the host or run \
                             systemd-machine-id-setup, and restart the node";
const JOB: &str = "systemd-journal";
const MACHINE_ID_DIGITS: usize = 32;
pub(crate) const KEY: &str = "collect/journal";
/// Prefixes of the fields that only repeat the time or the position of an entry.
const OMITTED: [&str; 3] = ["__", "_SOURCE_", "SYSLOG_TIMESTAMP"];
/// The interval at which the rights to the journal's files are checked.
const RIGHTS_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after a failure of `journalctl`.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// Maximum time to find the entry of an inherited cursor.
const SEEK_WAIT: Duration = Duration::from_secs(10);
/// How long a poll waits for the entry after the one that it has just read.
const ENTRY_WAIT: Duration = Duration::from_millis(10);
/// Maximum duration of a poll while entries keep arriving.
const POLL_DURATION_MAX: Duration = Duration::from_millis(200);
