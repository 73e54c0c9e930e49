//! The shapes of the answers that handlers write without a type. `tests/e2e/interface/openapi.rs` compares them with real answers.

#![expect(dead_code, reason = "only the schemas of these types are used")]

use std::collections::BTreeMap;

use logmesh_analysis::compare::{Drift, Report};
use logmesh_api::alerts::states::Event;
use logmesh_api::slices::SliceState;
use schemars::JsonSchema;
use serde_json::Value;

type Labels = BTreeMap<String, String>;

/// An answer in the form of Loki's. The header `Logmesh-Complete` says whether it is complete.
#[derive(JsonSchema)]
#[schemars(inline)]
pub(super) struct Wrapped<T> {
    /// `success`.
    status: String,
    data: T,
    #[serde(flatten)]
    gaps: Gaps,
}

/// The header `Logmesh-Complete` says whether the answer is complete.
#[derive(JsonSchema)]
#[schemars(inline)]
pub(super) struct Bare<T> {
    #[serde(flatten)]
    answer: T,
    #[serde(flatten)]
    gaps: Gaps,
}

#[derive(JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
pub(super) enum Slice<T> {
    /// The result of a slice. Counts cover all slices so far.
    Result {
        data: T,
        /// Whether the slice was read without the nodes that the query waits for.
        #[serde(skip_serializing_if = "Option::is_none")]
        interim: Option<bool>,
        /// The start of the range that was counted so far, in nanoseconds.
        #[serde(skip_serializing_if = "Option::is_none")]
        counted_from: Option<String>,
        /// The bytes that a count has read.
        #[serde(skip_serializing_if = "Option::is_none")]
        bytes: Option<u64>,
        #[serde(flatten)]
        state: SliceState,
        #[serde(flatten)]
        gaps: Gaps,
    },
    /// The nodes that a query with `interim` waits for.
    Waiting { waiting_for: Vec<String> },
    /// An error after the first line.
    Error { error: String, status: u16 },
}

#[derive(JsonSchema)]
pub(super) struct Gaps {
    /// All reasons to doubt the answer, each with `reason`, `message` and `gap`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    doubts: Vec<BTreeMap<String, Value>>,
    /// Sentences about what may be missing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    /// The reasons why the answer is incomplete, each with `reason` and `message`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    missing: Vec<BTreeMap<String, Value>>,
    /// The forwarders whose records may be missing, each with `host` and `included_until`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    late_forwarders: Vec<BTreeMap<String, Value>>,
    /// `recent` or `late`, if not all records of forwarders have arrived.
    #[serde(skip_serializing_if = "String::is_empty")]
    forwarders: String,
}

/// The field `data` of Loki's `query_range`.
#[derive(JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct QueryResult {
    result_type: String,
    result: Vec<Value>,
    stats: BTreeMap<String, Value>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    encoding_flags: Vec<String>,
}

#[derive(JsonSchema)]
pub(super) struct LevelCounts {
    /// The length of a step in seconds.
    step: f64,
    /// The lines in each step from the start, for each level.
    levels: BTreeMap<String, Vec<u64>>,
}

#[derive(JsonSchema)]
pub(super) struct ValueCounts {
    lines: u64,
    distinct: u64,
    /// The most frequent values, each with its number of lines.
    values: Vec<(String, u64)>,
}

#[derive(JsonSchema)]
pub(super) struct Percentiles {
    /// The lines that have a number.
    lines: u64,
    p50: Option<f64>,
    p95: Option<f64>,
    p99: Option<f64>,
    max: Option<f64>,
}

/// In a comparison for drift, each finding also has a `summary`, and `saved` describes a saved baseline.
#[derive(JsonSchema)]
#[serde(untagged)]
pub(super) enum Comparison {
    Drift(Drift),
    Plain(Report),
}

#[derive(JsonSchema)]
struct Line {
    address: String,
    /// Nanoseconds since 1970.
    time: String,
    stream: Labels,
    metadata: Labels,
    line: String,
}

#[derive(JsonSchema)]
pub(super) struct Lines {
    lines: Vec<Line>,
    /// Whether there are more lines than a query may return.
    more: bool,
}

#[derive(JsonSchema)]
pub(super) struct LineAmongOthers {
    #[serde(flatten)]
    line: Line,
    /// Selectors around the line, of which each includes the one before.
    circles: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    before: Vec<Line>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    after: Vec<Line>,
}

#[derive(JsonSchema)]
pub(super) struct Validity {
    valid: bool,
    #[serde(flatten)]
    mistake: Option<Mistake>,
}

#[derive(JsonSchema)]
struct Mistake {
    message: String,
    position: usize,
    length: usize,
    /// A valid query.
    suggestion: Option<String>,
}

#[derive(JsonSchema)]
pub(super) struct Completions {
    /// The first character that `insert` replaces.
    position: usize,
    length: usize,
    typed: String,
    items: Vec<Completion>,
    more: bool,
}

#[derive(JsonSchema)]
struct Completion {
    /// `label`, `value`, `field`, `stage` or `function`.
    kind: String,
    text: String,
    insert: String,
}

#[derive(JsonSchema)]
pub(super) struct AlertHistory {
    /// The newest first.
    events: Vec<Event>,
    completeness: Bare<Whole>,
}

#[derive(JsonSchema)]
pub(super) struct KeptChart {
    /// The length of a point in seconds.
    step: f64,
    points: Vec<KeptPoint>,
    /// The series, as in a matrix of Loki.
    result: Vec<Value>,
    /// Whether older samples are still being made from the logs.
    filling: bool,
    /// The retention of samples. Null until an admin sets it.
    keep: Option<String>,
}

#[derive(JsonSchema)]
struct KeptPoint {
    /// Its end in seconds since the epoch.
    time: f64,
    /// `complete`, `incomplete` or `gap`.
    state: String,
}

#[derive(JsonSchema)]
struct Whole {
    complete: bool,
}

#[derive(JsonSchema)]
pub(super) struct Route {
    path: String,
    right: String,
}

#[derive(JsonSchema)]
pub(super) struct Login {
    /// The `url`, `client_id` and `scope` for an authorization request. Null without a provider.
    provider: Option<Labels>,
}

#[derive(JsonSchema)]
pub(super) struct Session {
    /// Absent if a refresh has given no token that the node accepts.
    #[serde(skip_serializing_if = "String::is_empty")]
    token: String,
    refresh_token: Option<String>,
    /// Seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_in: Option<i64>,
}
