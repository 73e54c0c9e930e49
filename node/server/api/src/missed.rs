//! The entries that have arrived since a cursor, with which a tail finds those that it has missed.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The answer of [`PATH`]. A *round* of answers returns all entries that have arrived since the previous round.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Missed {
    /// Entries in any order. One that was sent twice can appear again.
    pub entries: Vec<MissedEntry>,
    /// The parameter `cursor` of the next request, to any node.
    pub cursor: String,
    /// Whether the round continues.
    pub more: bool,
    /// Why entries may be missing. A later round returns them if it can.
    pub warnings: Vec<String>,
}

/// A log entry.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct MissedEntry {
    /// The time in nanoseconds.
    pub timestamp: String,
    /// The labels of the stream.
    pub stream: BTreeMap<String, String>,
    /// The line.
    pub line: String,
    /// The structured metadata.
    pub metadata: BTreeMap<String, String>,
    /// The fields that the query has extracted from the line.
    pub parsed: BTreeMap<String, String>,
    /// A hash of the stored entry, which tells apart entries that the query makes look equal.
    pub key: String,
}

/// Takes `query` and `cursor`, and answers with [`Missed`]. Without a cursor, it returns one for the present.
pub const PATH: &str = "/logmesh/v1/tail/missed";
