//! When the rules of a group would have fired.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The answer of [`PREVIEW_PATH`]. Times are in RFC 3339.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
#[schemars(rename = "GroupPreview")]
pub struct Preview {
    /// The start of the time range.
    pub start: String,
    /// The end of the time range.
    pub end: String,
    /// The longest time between two evaluations of a rule, in seconds.
    pub step: f64,
    /// The interval of the group, in seconds. A longer step can miss alerts.
    pub interval: f64,
    /// The alerting rules, in the order of the group.
    pub rules: Vec<RulePreview>,
    /// Whether records may be missing.
    pub completeness: Completeness,
}

/// When one rule would have fired.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct RulePreview {
    /// The name of the alert.
    pub name: String,
    /// The time between two evaluations, in seconds.
    pub step: f64,
    /// The times in which an alert fired, in the order of their start.
    pub periods: Vec<Period>,
    /// Whether the evaluation has ended before the end of the time range.
    pub truncated: bool,
    /// Why it has ended early, and at which time.
    pub error: Option<String>,
}

/// The time in which one alert fired.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Period {
    /// The labels of the alert, without its name.
    pub labels: BTreeMap<String, String>,
    /// When the condition was first met.
    pub active_at: String,
    /// When the alert began to fire.
    pub fired_at: String,
    /// `None` if the alert still fired at the last evaluation.
    pub resolved_at: Option<String>,
    /// The value when the alert began to fire. `None` unless it is finite.
    pub value: Option<f64>,
    /// The finding of a condition, in words.
    pub finding: Option<String>,
}

/// Whether records may be missing.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Completeness {
    /// Whether all records were read.
    pub complete: bool,
    /// One sentence for each reason why records may be missing.
    pub warnings: Vec<String>,
}

/// The route that takes a group, and a time range as queries do.
pub const PREVIEW_PATH: &str = "/logmesh/v1/alerts/test";
