//! The stages of a job, as the user writes them. They have Promtail's names. `deploy/manual/reference/stages.md` explains them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A step for each record. Stages pass values to later ones as fields, and each label of the source begins as a field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// Extracts fields with a regular expression.
    Regex(RegexStage),
    /// Extracts fields from JSON.
    Json(JsonStage),
    /// Extracts fields from logfmt.
    Logfmt(LogfmtStage),
    /// Replaces parts of the line or of a field.
    Replace(ReplaceStage),
    /// Sets a field.
    Template(TemplateStage),
    /// Removes colour codes from the line.
    Decolorize {},
    /// Sets the timestamp.
    Timestamp(TimestampStage),
    /// Sets the line.
    Output(OutputStage),
    /// Sets labels, each to a field. An empty name of a field stands for the name of the label.
    Labels(BTreeMap<String, String>),
    /// Sets metadata in the same way. A label with the name of the field is removed.
    StructuredMetadata(BTreeMap<String, String>),
    /// Sets labels to constants.
    StaticLabels(BTreeMap<String, String>),
    /// Removes these labels.
    Labeldrop(Vec<String>),
    /// Removes all other labels.
    Labelallow(Vec<String>),
    /// Sets a label, or drops records, like a relabel rule of Prometheus.
    Relabel(RelabelStage),
    /// Drops records.
    Drop(DropStage),
    /// Selects records for further stages, or drops them.
    Match(MatchStage),
}

/// The settings of [`Stage::Regex`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RegexStage {
    /// A regular expression in Go's dialect. Its named groups become fields.
    pub expression: String,
    /// The field to read instead of the line.
    pub source: Option<String>,
}

/// The settings of [`Stage::Json`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JsonStage {
    /// Fields, each with its path. An empty path stands for the name of the field.
    pub expressions: BTreeMap<String, String>,
    /// The field to read instead of the line.
    pub source: Option<String>,
    /// Whether a record is dropped if the text is not a JSON object.
    pub drop_malformed: Option<bool>,
}

/// The settings of [`Stage::Logfmt`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LogfmtStage {
    /// Fields, each with its key. An empty key stands for the name of the field.
    pub mapping: BTreeMap<String, String>,
    /// The field to read instead of the line.
    pub source: Option<String>,
}

/// The settings of [`Stage::Replace`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplaceStage {
    /// A regular expression. Each group of each match is replaced, and named groups also become fields.
    pub expression: String,
    /// The template of the replacement, in which `.Value` is the group.
    #[serde(default)]
    pub replace: String,
    /// The field to change instead of the line.
    pub source: Option<String>,
}

/// The settings of [`Stage::Template`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TemplateStage {
    /// The field to set. An empty result removes it.
    pub source: String,
    /// A template that can read all fields, this one as `.Value`, and the line as `.Entry`.
    #[serde(default)]
    pub template: String,
}

/// The settings of [`Stage::Timestamp`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TimestampStage {
    /// The field with the timestamp.
    pub source: String,
    /// A layout of Go, the name of one, or `Unix`, `UnixMs`, `UnixUs` or `UnixNs`.
    pub format: String,
    /// The formats to try next.
    pub fallback_formats: Option<Vec<String>>,
    /// The zone of timestamps without one: a name of the IANA database, or `Local`. The default is UTC.
    pub location: Option<String>,
    /// The time of a record without a readable timestamp.
    pub action_on_failure: Option<FailureAction>,
}

/// The time of a record without a readable timestamp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FailureAction {
    /// The record follows the last one of its file that had a timestamp.
    #[default]
    Fudge,
    /// The record keeps the time that it has, or gets the time of reading.
    Skip,
}

/// The settings of [`Stage::Output`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OutputStage {
    /// The field that replaces the line.
    pub source: String,
}

/// The settings of [`Stage::Relabel`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RelabelStage {
    /// The fields whose joined values are compared. A missing field is empty.
    #[serde(default)]
    pub source_labels: Vec<String>,
    /// The text between the values. The default is `;`.
    pub separator: Option<String>,
    /// A regular expression for the whole text. The default is `(.*)`.
    pub regex: Option<String>,
    /// The effect of a match.
    pub action: Option<RelabelAction>,
    /// The label and field to set.
    pub target_label: Option<String>,
    /// Its value, which can contain groups. The default is `$1`.
    pub replacement: Option<String>,
}

/// The effect of [`Stage::Relabel`] if its expression matches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RelabelAction {
    /// The label is set.
    #[default]
    Replace,
    /// The record is kept. All others are dropped.
    Keep,
    /// The record is dropped.
    Drop,
}

/// The settings of [`Stage::Drop`]. It drops a record if all of its conditions hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DropStage {
    /// Fields that must exist. Their joined values are compared instead of the line.
    pub source: Option<Vec<String>>,
    /// The text between the values. The default is `;`.
    pub separator: Option<String>,
    /// A regular expression that must match somewhere.
    pub expression: Option<String>,
    /// The exact text.
    pub value: Option<String>,
    /// The minimum age, such as `24h`.
    pub older_than: Option<String>,
    /// The number of bytes that the line must exceed.
    pub longer_than: Option<u64>,
}

/// The settings of [`Stage::Match`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MatchStage {
    /// A selector of LogQL, which line filters can follow.
    pub selector: String,
    /// The effect on the selected records.
    pub action: Option<MatchAction>,
    /// The stages for the selected records.
    pub stages: Option<Vec<Stage>>,
}

/// The effect of [`Stage::Match`] on the selected records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MatchAction {
    /// They pass through its stages.
    #[default]
    Keep,
    /// They are dropped.
    Drop,
}
