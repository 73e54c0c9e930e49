//! Records how far an import has come, so that the same command continues it. The file has no credentials.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use logmesh_client::Failure;
use serde::{Deserialize, Serialize};

use super::reader::{DAY, Span};

/// The plan of an import, and what of it is stored.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Progress {
    version: u32,
    pub(super) range: Span,
    /// Queries that have no entry in common.
    pub(super) queries: Vec<String>,
    pub(super) position: Position,
    pub(super) tally: Tally,
}

/// The next entries to read. Earlier days are done, and so are the earlier queries of this day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) nanos: i64,
    /// An index of the queries.
    pub(super) query: usize,
}

/// What has become of the entries that were read.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Tally {
    pub(super) stored: u64,
    pub(super) rejected: u64,
    /// By rules.
    pub(super) dropped: u64,
    /// Stored, but changed to fit a limit.
    pub(super) adapted: u64,
}

/// The file of one import.
pub(super) struct StateFile(PathBuf);

impl Progress {
    pub(super) fn new(range: Span, queries: Vec<String>) -> Self {
        Self {
            version: VERSION,
            range,
            queries,
            position: Position { nanos: range.start, query: 0 },
            tally: Tally::default(),
        }
    }

    pub(super) fn is_begun(&self) -> bool {
        self.position != Position { nanos: self.range.start, query: 0 }
    }

    /// Returns the time before which all entries are stored.
    pub(super) fn done_before(&self) -> i64 {
        let Position { nanos, query } = self.position;
        let is_last = query + 1 >= self.queries.len() || nanos >= self.range.end;
        if is_last { nanos } else { self.range.start.max(nanos / DAY * DAY) }
    }

    /// Returns the share of the range that is read, in percent. The first query has nearly all entries, so it counts alone.
    pub(super) fn percent(&self) -> u64 {
        let Position { nanos, query } = self.position;
        let read = if query == 0 { nanos } else { self.range.end.min(nanos / DAY * DAY + DAY) };
        (100.0 * (read - self.range.start) as f64 / (self.range.end - self.range.start) as f64) as u64
    }
}

impl StateFile {
    /// Returns the file for the import that `key` describes.
    pub(super) fn new(directory: Option<&Path>, key: &str) -> Result<Self, Failure> {
        let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
        let usual = || {
            Some(variable("XDG_STATE_HOME").or_else(|| Some(variable("HOME")?.join(".local/state")))?.join("logmesh"))
        };
        let directory = directory.map(Path::to_owned).or_else(usual);
        let directory =
            directory.ok_or_else(|| Failure::Usage("HOME is not set, so name a directory with --state-dir".into()))?;
        Ok(Self(directory.join(format!("import-{}.json", &blake3::hash(key.as_bytes()).to_hex()[..16]))))
    }

    /// Returns the progress of an interrupted import.
    pub(super) fn load(&self) -> Result<Option<Progress>, Failure> {
        let bytes = match fs::read(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            other => other.map_err(|source| self.failed(source))?,
        };
        let is_valid = |Progress { version, range, position, .. }: &Progress| {
            *version == VERSION
                && 0 < range.start
                && range.start < range.end
                && (range.start..=range.end).contains(&position.nanos)
        };
        let progress = serde_json::from_slice(&bytes).ok().filter(is_valid);
        progress
            .map(Some)
            .ok_or_else(|| Failure::NotDone(format!("{} is damaged; begin again with --restart", self.0.display())))
    }

    /// Replaces the file in one step.
    pub(super) fn save(&self, progress: &Progress) -> Result<(), Failure> {
        let write = || {
            let partial = self.0.with_extension("new");
            self.0.parent().map_or(Ok(()), fs::create_dir_all)?;
            let mut file = File::create(&partial)?;
            file.write_all(&serde_json::to_vec(progress)?)?;
            file.sync_data()?;
            fs::rename(partial, &self.0)
        };
        write().map_err(|source| self.failed(source))
    }

    pub(super) fn remove(&self) {
        let _ = fs::remove_file(&self.0);
    }

    fn failed(&self, source: io::Error) -> Failure {
        Failure::File { what: format!("cannot use {} (--state-dir names another place)", self.0.display()), source }
    }
}

const VERSION: u32 = 1;
