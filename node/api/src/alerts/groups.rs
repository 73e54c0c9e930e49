//! Groups of alerting and recording rules, as they are written in Prometheus' rule files.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A group as it was written. Unset fields are left out, because Grafana refuses fields that it does not know.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct GroupSpec {
    /// The name, which is unique in a namespace.
    pub name: String,
    /// The time between two evaluations.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interval: Option<String>,
    /// How far the time of the queries lies before that of the evaluation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub query_offset: Option<String>,
    /// Maximum alerts or series of each rule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// Labels for all rules.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The rules.
    pub rules: Vec<RuleSpec>,
}

/// A rule as it was written. It has either `alert` or `record`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct RuleSpec {
    /// The name of the alert.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alert: Option<String>,
    /// The name of the metric.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub record: Option<String>,
    /// The query in LogQL.
    pub expr: String,
    /// How long a series must be present before its alert fires.
    #[serde(rename = "for", skip_serializing_if = "Option::is_none")]
    pub hold: Option<String>,
    /// How long an alert keeps firing after its series has gone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_firing_for: Option<String>,
    /// Labels to add. In an alerting rule, they are templates.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Templates that describe the alert.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

impl GroupSpec {
    /// Returns the group as YAML. All texts are quoted, so that no reader takes one for a number.
    pub fn to_yaml(&self) -> String {
        let mut lines = Vec::new();
        add_texts(&mut lines, [("name", Some(&self.name)), ("interval", self.interval.as_ref())]);
        add_texts(&mut lines, [("query_offset", self.query_offset.as_ref())]);
        lines.extend(self.limit.map(|limit| format!("limit: {limit}")));
        add_map(&mut lines, "labels", &self.labels);
        lines.push(if self.rules.is_empty() { "rules: []" } else { "rules:" }.to_owned());
        lines.join("\n") + "\n" + &self.rules.iter().map(|rule| as_item(&rule.to_yaml())).collect::<String>()
    }
}

impl RuleSpec {
    /// Returns the name of the alert or the metric.
    pub fn name(&self) -> &str {
        self.alert.as_deref().or(self.record.as_deref()).unwrap_or_default()
    }

    fn to_yaml(&self) -> String {
        let mut lines = Vec::new();
        add_texts(
            &mut lines,
            [("alert", self.alert.as_ref()), ("record", self.record.as_ref()), ("expr", Some(&self.expr))],
        );
        add_texts(&mut lines, [("for", self.hold.as_ref()), ("keep_firing_for", self.keep_firing_for.as_ref())]);
        add_map(&mut lines, "labels", &self.labels);
        add_map(&mut lines, "annotations", &self.annotations);
        lines.join("\n")
    }
}

/// Returns groups by their namespace as YAML.
pub fn to_yaml(namespaces: &BTreeMap<&str, Vec<&GroupSpec>>) -> String {
    let namespace = |(name, groups): (&&str, &Vec<&GroupSpec>)| {
        format!("{}:\n{}", quoted(name), groups.iter().map(|group| as_item(&group.to_yaml())).collect::<String>())
    };
    if namespaces.is_empty() { "{}\n".to_owned() } else { namespaces.iter().map(namespace).collect() }
}

fn add_texts<const N: usize>(lines: &mut Vec<String>, fields: [(&str, Option<&String>); N]) {
    lines.extend(fields.into_iter().filter_map(|(name, text)| Some(format!("{name}: {}", quoted(text?)))));
}

fn add_map(lines: &mut Vec<String>, name: &str, map: &BTreeMap<String, String>) {
    lines.extend((!map.is_empty()).then(|| format!("{name}:")));
    lines.extend(map.iter().map(|(name, value)| format!("  {}: {}", quoted(name), quoted(value))));
}

fn as_item(yaml: &str) -> String {
    yaml.lines().enumerate().map(|(at, line)| format!("  {} {line}\n", if at == 0 { '-' } else { ' ' })).collect()
}

/// Quotes a text on one line. Escapes the characters that YAML 1.1 forbids or takes for the end of a line.
pub fn quoted(text: &str) -> String {
    let is_special =
        |c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}');
    if !text.contains(is_special) {
        return format!("'{}'", text.replace('\'', "''"));
    }
    let escaped = text.chars().map(|c| match c {
        '"' | '\\' => format!("\\{c}"),
        '\n' => "\\n".to_owned(),
        _ if is_special(c) => format!("\\u{:04x}", u32::from(c)),
        _ => c.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}

/// The route of the groups. A namespace and the name of a group can follow, each percent-encoded.
pub const GROUPS_PATH: &str = "/loki/api/v1/rules";
