//! Answers that arrive in parts, with one line of JSON for each slice of the time range.

use serde::{Deserialize, Serialize};

/// The fields that each line has next to its `data`. They cover all slices so far.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct SliceState {
    /// The share of the work that is done, from 0 to 1.
    pub progress: f64,
    /// Whether this line is the last one.
    pub done: bool,
    /// Whether the answer contains all acknowledged records.
    pub complete: bool,
}

impl Default for SliceState {
    /// Returns the state of an answer in one piece.
    fn default() -> Self {
        Self { progress: 1.0, done: true, complete: true }
    }
}

/// The route that answers a log query in parts.
pub const SEARCH_PATH: &str = "/logmesh/v1/search";
/// The header that asks for the labels of streams apart from metadata and fields.
pub const CATEGORIZE: (&str, &str) = ("x-loki-response-encoding-flags", "categorize-labels");
