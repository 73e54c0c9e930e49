//! The values that pass between the evaluation of rules and the receivers.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_protocol::query::Completeness;
use logmesh_protocol::time::Timestamp;
use logmesh_query::{Masks, Quoted, Texts};
use serde::{Deserialize, Serialize};

/// Labels or annotations.
pub(crate) type Pairs = BTreeMap<String, String>;

/// Identifies a group of rules.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct GroupKey {
    /// Empty for the alerts about the mesh itself.
    pub(crate) tenant: String,
    pub(crate) namespace: String,
    pub(crate) name: String,
}

/// The numbers of rules of a tenant.
#[derive(Default)]
pub struct RuleCounts {
    pub(crate) alerting: usize,
    pub(crate) recording: usize,
    /// The recording rules that need no receiver, because the mesh keeps their samples.
    pub(crate) kept: usize,
}

/// The result of a rule's condition at one time.
#[derive(Clone, Debug)]
pub struct Observation {
    /// The series that meet the condition.
    pub series: Vec<Observed>,
    /// Whether the answer may lack records.
    pub completeness: Completeness,
    /// Whether missing records could be the cause of these series, as with `absent_over_time` or `< 30`.
    pub reports_absence: bool,
}

/// A series that meets a condition.
#[derive(Clone, Debug, PartialEq)]
pub struct Observed {
    pub(crate) labels: Pairs,
    pub(crate) value: f64,
    /// Annotations that the condition adds to those of the rule. They are never expanded as templates.
    pub(crate) annotations: Pairs,
}

/// An alert. Its labels identify it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Alert {
    /// Includes `alertname`.
    pub(crate) labels: Pairs,
    pub(crate) annotations: Pairs,
    #[serde(with = "value_as_text")]
    pub(crate) value: f64,
    /// When the condition was first met.
    pub(crate) active_at: Timestamp,
    /// When the alert began to fire. `None` while it is pending.
    pub(crate) fired_at: Option<Timestamp>,
    pub(crate) resolved_at: Option<Timestamp>,
    /// The records from which the labels and annotations may have text. `None` if they have only that of the rule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) quoted: Option<Quoted>,
    /// A few lines that matched. They never reach a disk, so that deletions need not find them.
    #[serde(skip)]
    pub(crate) lines: Vec<String>,
    /// The address of these lines on the page.
    #[serde(skip)]
    pub(crate) link: Option<String>,
}

/// The alerts of one rule after an evaluation.
#[derive(Clone, Debug, PartialEq)]
pub struct Notice {
    pub(crate) group: GroupKey,
    /// The selector of the token that saved the rule.
    pub(crate) selector: Option<String>,
    /// The name of the rule. Several rules of a group can have the same name.
    pub(crate) rule: String,
    /// The number of earlier rules of the group with this name.
    pub(crate) namesake: usize,
    /// The time between two evaluations.
    pub(crate) interval: Duration,
    /// The time of the evaluation.
    pub(crate) at: Timestamp,
    /// All firing alerts, and those that were resolved in the last 15 minutes.
    pub(crate) alerts: Vec<Alert>,
}

/// The results of the recording rules of a group at one time.
#[derive(Clone, Debug, PartialEq)]
pub struct Samples {
    pub(crate) group: GroupKey,
    pub(crate) at: Timestamp,
    /// The labels include `__name__`.
    pub(crate) series: Vec<(Pairs, f64)>,
}

impl Alert {
    /// Returns a firing alert that comes from no rule.
    pub(crate) fn own(labels: &[(&str, &str)], summary: String, since: Timestamp) -> Self {
        Self {
            labels: labels.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect(),
            annotations: [("summary".to_owned(), summary)].into(),
            value: 1.0,
            active_at: since,
            fired_at: Some(since),
            resolved_at: None,
            quoted: None,
            lines: Vec::new(),
            link: None,
        }
    }

    /// Blanks deleted texts, and returns whether the alert had any.
    pub(crate) fn blank(&mut self, texts: &Texts) -> bool {
        let mut has_changed = self.link.take_if(|link| texts.are_in(link)).is_some();
        self.lines.iter_mut().for_each(|line| has_changed |= texts.blank(line));
        has_changed |= blank_quoted(texts, &mut self.quoted);
        has_changed | blank_pairs(texts, &mut self.labels) | blank_pairs(texts, &mut self.annotations)
    }

    /// Removes all that the alert may have from logs, if `is_erased` holds for its source.
    pub(crate) fn strip_if(&mut self, is_erased: impl FnOnce(&Quoted) -> bool) {
        if self.quoted.take_if(|quoted| is_erased(quoted)).is_some() {
            self.labels.retain(|name, _| name == "alertname");
            self.annotations = [(ERASED.to_owned(), "The alert may have quoted deleted lines.".to_owned())].into();
        }
    }
}

impl Notice {
    /// Returns a notice for alerts that come from no rule.
    pub(crate) fn own(tenant: String, group: &str, rule: &str, at: Timestamp, alerts: Vec<Alert>) -> Self {
        let group = GroupKey { tenant, namespace: "logmesh".to_owned(), name: group.to_owned() };
        Self { group, selector: None, rule: rule.to_owned(), namesake: 0, interval: Duration::from_mins(1), at, alerts }
    }

    /// Removes the alerts that may quote erased records, and blanks deleted texts in the others.
    pub(crate) fn erase(&mut self, masks: &Masks) {
        self.alerts.retain(|alert| !alert.quoted.as_ref().is_some_and(|quoted| masks.outdates(quoted)));
        self.alerts.iter_mut().for_each(|alert| _ = alert.blank(&masks.texts));
    }
}

/// Blanks deleted texts in values, and removes the pairs with one in their name. Returns whether there were any.
pub(crate) fn blank_pairs(texts: &Texts, pairs: &mut Pairs) -> bool {
    let mut has_changed = pairs.extract_if(.., |name, _| texts.are_in(name)).count() > 0;
    pairs.values_mut().for_each(|value| has_changed |= texts.blank(value));
    has_changed
}

/// Removes the labels with deleted texts from a source, which then stands for more streams. Returns whether there were any.
pub(crate) fn blank_quoted(texts: &Texts, quoted: &mut Option<Quoted>) -> bool {
    let streams = quoted.iter_mut().flat_map(|quoted| &mut quoted.streams);
    let removed = streams.map(|labels| labels.extract_if(.., |it| texts.are_in(&it.0) || texts.are_in(&it.1)).count());
    removed.sum::<usize>() > 0
}

/// The annotation of an alert that has lost its labels and annotations.
const ERASED: &str = "logmesh_erased";

/// Stores a value as text, because JSON has no numbers for NaN and infinity.
mod value_as_text {
    use serde::{Deserialize, Deserializer, Serializer, de};

    pub(super) fn serialize<S: Serializer>(value: &f64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{value:e}"))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}
