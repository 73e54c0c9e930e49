//! Compares two sets of lines field by field: a selection and a baseline.
//!
//! Each node counts its lines of both sets, and returns the fields of those with the smallest hashes ([`SampleRunner`]).
//! These samples merge into exactly the sample that a single node with all lines would take ([`Samples`]). The coordinator
//! finds the differences in it ([`Report`]). Unlike counts per value, a sample stays small for fields with millions of
//! values, and shows which values occur on the same lines.
//!
//! A comparison for [`Drift`] takes the same samples, but reduces the baseline to a [`Profile`], which can be saved.

mod cells;
mod choice;
mod columns;
mod dates;
mod drift;
mod file;
mod findings;
mod keys;
mod notation;
mod numbers;
mod outline;
mod profile;
mod runner;
mod sample;
mod statistics;
#[cfg(test)]
mod tests;
mod trials;
mod units;
mod unmatched;

use std::collections::BTreeSet;

use logmesh_base::time::TimeRange;
use serde::{Deserialize, Serialize};

pub use cells::is_missing;
pub use choice::{Choice, field_name};
pub use dates::doubt_of_dates;
pub use drift::{Check, Drift, DriftOptions, Group, LARGE};
pub use file::{column_name, with_quoted_constants};
pub use notation::plain_number;
pub use outline::{Outline, Reading};
pub use profile::Profile;
pub use runner::{SampleRunner, SampleScan};
pub use sample::{SampleLimit, Samples};
pub use units::{Repetition, Units};
pub use unmatched::{Parameter, Unmatched};

/// The request that a coordinator sends to each node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    /// The selection and the baseline. A line that matches both belongs only to the selection.
    pub sets: [LineSet; 2],
    /// How much of each set a node returns.
    pub limit: SampleLimit,
}

/// The lines of a log query in a time range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineSet {
    /// The log query.
    pub query: String,
    /// The time range.
    pub range: TimeRange,
}

impl Comparison {
    /// Returns the shortest time range that contains both sets.
    pub fn range(&self) -> TimeRange {
        let [one, other] = [self.sets[0].range, self.sets[1].range];
        TimeRange { start: one.start.min(other.start), end: one.end.max(other.end) }
    }

    /// Returns the time ranges to read. They do not overlap, and leave out the time between the sets.
    pub fn ranges(&self) -> Vec<TimeRange> {
        let [one, other] = [self.sets[0].range, self.sets[1].range];
        if one.end < other.start || other.end < one.start { vec![one, other] } else { vec![self.range()] }
    }
}

/// The result of a comparison. Its JSON is part of the HTTP API.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[schemars(rename = "ComparisonReport")]
pub struct Report {
    /// Whether the sets differ.
    pub verdict: Verdict,
    /// The size of the selection.
    pub selection: SetSize,
    /// The size of the baseline.
    pub baseline: SetSize,
    /// The differences, largest first.
    pub findings: Vec<Finding>,
    /// The names in the request that select nothing, or only one of several keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unmatched: Vec<Unmatched>,
    /// The units of which one line each was compared, if there is a unit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub units: Option<Units>,
    /// An id that repeats in lines that count as independent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repetition: Option<Repetition>,
    /// The time range of the selection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub range: Option<Period>,
    /// The time range of the baseline, unless it comes from a file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub baseline_range: Option<Period>,
}

/// A time range, in RFC 3339.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[schemars(rename = "ComparisonPeriod")]
pub struct Period {
    /// The start.
    pub start: String,
    /// The end.
    pub end: String,
}

impl Report {
    /// Finds the differences in the chosen fields whose score exceeds `threshold` and that chance does not explain.
    pub fn new(samples: &Samples, threshold: f64, choice: &Choice) -> Self {
        let mut report = Self::empty(samples.sizes());
        if report.selection.examined.min(report.baseline.examined) < LINES_MIN as u64 {
            return report;
        }
        let observed = units::Observations::new(samples, choice);
        let mut table = columns::Table::new(&observed.samples);
        report.unmatched = choice.unmatched(&table.names(), None);
        report.unmatched.extend(keys::shared(samples, |name| choice.allows(name) || choice.divides(name)));
        report.unmatched.extend(observed.unmatched.clone());
        (report.units, report.repetition) = (observed.units(None), observed.repetition(&table, choice));
        if observed.samples.sizes().iter().any(|size| size.examined < LINES_MIN as u64) {
            return report;
        }
        table.columns.retain(|column| choice.allows(column.name));
        report.findings = findings::find(&table, threshold);
        report.unmatched.extend(observed.withdraw_explained(None, [&mut report.findings]));
        report.verdict = if report.findings.is_empty() { Verdict::Alike } else { Verdict::Different };
        report
    }

    fn empty([selection, baseline]: [SetSize; 2]) -> Self {
        let (findings, unmatched, units, repetition, range, baseline_range) = Default::default();
        let verdict = Verdict::TooFewLines;
        Self { verdict, selection, baseline, findings, unmatched, units, repetition, range, baseline_range }
    }
}

/// Whether two sets differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// There are findings.
    Different,
    /// There are no findings.
    Alike,
    /// A set has fewer than [`LINES_MIN`] lines.
    TooFewLines,
}

/// The size of a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct SetSize {
    /// Number of lines.
    pub lines: u64,
    /// Number of lines in the sample.
    pub examined: u64,
}

/// A difference in one field.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Finding {
    /// The name of the field.
    pub field: String,
    /// Where the lines of this finding have the field.
    pub sources: BTreeSet<FieldSource>,
    /// The kind of difference. Only a comparison for drift names it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<Change>,
    /// What `selection` and `baseline` measure.
    #[serde(flatten)]
    pub measure: Measure,
    /// The measurement of the selection.
    pub selection: f64,
    /// The measurement of the baseline.
    pub baseline: f64,
    /// The usual numbers of a field that mostly has these, such as 0. The measurements and the score leave them out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub besides: Vec<f64>,
    /// The population stability index.
    pub score: f64,
    /// Further differences on nearly the same lines.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub with: Vec<Finding>,
}

/// A kind of difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// The distribution differs.
    Shift,
    /// No line has the field any more.
    MissingField,
    /// The field is more often absent, null or NaN.
    MoreMissing,
    /// The baseline lacks the field.
    NewField,
    /// The baseline lacks a value.
    NewValue,
    /// No line has a value any more.
    VanishedValue,
    /// Numbers lie outside the range of the baseline.
    OutOfRange,
    /// Numbers have become texts or durations, or the reverse.
    ChangedType,
}

/// The quantity that a finding measures.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Measure {
    /// The share of lines in which the field has a value, from 0 to 1.
    Value {
        /// The value.
        value: String,
    },
    /// The share of lines that have the field, from 0 to 1.
    Presence,
    /// A quantile that shows how the distributions of numbers differ.
    Numbers {
        /// The quantile, such as 50 for the median.
        percentile: u8,
        /// The unit of the measurements.
        unit: Unit,
    },
    /// The share of numbers outside the range of the baseline, from 0 to 1.
    Outside {
        /// The least number of the baseline.
        min: f64,
        /// Its greatest number.
        max: f64,
        /// The unit of both.
        unit: Unit,
    },
    /// The share of values that are numbers, from 0 to 1.
    Numeric,
    /// The share of values that the baseline does not list, from 0 to 1.
    Unknown,
}

/// The unit of numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Unit {
    /// Plain numbers.
    None,
    /// Durations, such as `15ms`.
    Seconds,
    /// Sizes, such as `10KB`.
    Bytes,
}

/// Where a line has a field. A client needs this to write a filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FieldSource {
    /// The labels of the stream.
    Labels,
    /// Structured metadata.
    Metadata,
    /// A stage of the query sets the field.
    Query,
    /// The stage `fields` would extract the field from a line of JSON.
    Json,
    /// The stage `fields` would extract the field from another line.
    Logfmt,
}

/// The customary score above which a population has changed (Yurdakul and Naranjo, "Statistical properties of the
/// population stability index", 2020).
pub const THRESHOLD: f64 = 0.1;
/// Maximum groups. Those with the fewest lines are left out.
pub const GROUPS_MAX: usize = 50;
/// Minimum lines in each set. Smaller sets get no verdict. A guess.
pub const LINES_MIN: usize = 10;
