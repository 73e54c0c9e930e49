//! The state of a source, for `logmesh status` and the metrics.

use serde::{Deserialize, Serialize};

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
    /// The reason why no records can be stored now.
    pub blocked: Option<String>,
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
    /// Number of files that were replaced while the node was stopped, and not found again. Their last lines may be lost.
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
}
