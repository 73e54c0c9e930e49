//! The state of a source, for `logmesh status` and the metrics.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::pods::ANNOTATION_PREFIX;

/// The state of collection on a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The sources that the host has.
    pub sources: Vec<SourceStatus>,
    /// Number of records that were skipped because they are older than the retention.
    pub too_old: u64,
    /// Number of records that another limit has rejected.
    pub rejected: u64,
    /// The reason for the last of the `rejected` records.
    pub last_rejection: Option<String>,
    /// The reason why the records of all tenants, or of one, cannot be stored now.
    pub blocked: Option<String>,
    /// Why lines that an earlier installation of this host has sent may count twice.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repeats: Option<String>,
}

/// The state of one source. Counters begin at the start of the node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SourceStatus {
    /// The name of a job or of a built-in source.
    pub name: String,
    /// Number of files, including rotated ones. `None` for the journal.
    pub files: Option<u64>,
    /// Bytes that are written but not stored yet. `None` for the journal, which does not report this.
    pub lag_bytes: Option<u64>,
    /// Time since the source was last stored up to its end.
    pub lag_seconds: u64,
    /// Number of records that were read.
    pub records: u64,
    /// Number of records that a job's `drop` or the limit of the node's own log has dropped.
    pub dropped: u64,
    /// Number of times that a file was truncated.
    pub truncations: u64,
    /// Bytes that were seen in a file and disappeared before they were read.
    pub lost_bytes: u64,
    /// Number of files that were deleted or replaced while the node was stopped, and not found again. Their last lines may be lost.
    /// For the journal, the number of places at which journald has deleted entries that may have been unread.
    pub gaps: u64,
    /// Number of entries in the gaps of the journal, as far as it is known.
    pub lost_entries: u64,
    /// Number of records that were read while the labels of their pod or container were unknown.
    pub unlabelled: u64,
    /// Number of records whose timestamp fits no format of their stage `timestamp`, or is in the future.
    pub unread_times: u64,
    /// The reason why a part of the source cannot be read now.
    pub problem: Option<String>,
    /// Set with a `problem` that leaves no line unread: the job has no file, or no log waits for the API server yet.
    pub reads_all: bool,
    /// The reasons why records may have been misread. They were stored nevertheless.
    pub warnings: Vec<Warning>,
}

/// A reason why records may have a wrong time or wrong characters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Warning {
    /// The reason. It quotes no record, so a source has only a few.
    pub cause: String,
    /// The key of a job, or the annotation of a pod, that removes the cause.
    pub setting: String,
    /// Number of lines.
    pub lines: u64,
    /// The last file with such a line.
    pub file: String,
}

impl SourceStatus {
    /// Counts lines of a file that may have been misread.
    pub(crate) fn warn(&mut self, cause: String, setting: &str, file: &str, lines: u64) {
        let at = self.warnings.iter().position(|known| known.cause == cause).unwrap_or_else(|| {
            self.warnings.push(Warning { cause, setting: setting.to_owned(), ..Warning::default() });
            self.warnings.len() - 1
        });
        self.warnings[at].lines += lines;
        file.clone_into(&mut self.warnings[at].file);
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cause, setting, lines, file } = self;
        let noun = if *lines == 1 { "line" } else { "lines" };
        let place = if setting.starts_with(ANNOTATION_PREFIX) { "that pod" } else { "a job of collect.jobs" };
        write!(f, "{cause} ({lines} {noun}, last in {file}); set `{setting}` in {place}")
    }
}
