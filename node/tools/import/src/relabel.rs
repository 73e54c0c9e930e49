//! Translates `relabel_configs` into stages, as far as a source knows the labels that the rules read.

use std::collections::BTreeSet;

use logmesh_collect::{RelabelAction, RelabelStage, SourceKind, Stage, TemplateStage};
use logmesh_settings::stages::{METADATA_PREFIX, check};
use logmesh_settings::yaml::Node;

use super::notes::Notes;
use super::yaml::{entries, items, scalar};

/// The translated rules of a job.
#[derive(Default)]
pub(super) struct Rules {
    pub(super) stages: Vec<Stage>,
    /// The labels that translated rules set.
    pub(super) set: BTreeSet<String>,
    /// The labels that other rules set.
    pub(super) lost: BTreeSet<String>,
    /// Whether other rules set labels whose names are unknown.
    pub(super) has_unknown_labels: bool,
}

/// Translates a list of rules. `None` stands for a list that is left out.
pub(super) fn translate(list: Option<&Node>, source: Option<SourceKind>, notes: &mut Notes) -> Rules {
    let mut rules = Rules { has_unknown_labels: list.is_none(), ..Rules::default() };
    for rule in list.into_iter().flat_map(items) {
        let sources: Vec<&str> = items(&rule["source_labels"]).filter_map(scalar).collect();
        let action = scalar(&rule["action"]).unwrap_or("replace").to_lowercase();
        let target = scalar(&rule["target_label"]).unwrap_or_default();
        let what = match action.as_str() {
            "replace" => format!("the relabel rule for the label {target}"),
            _ => format!("the relabel rule {action} [{}]", sources.join(", ")),
        };
        let unknown = entries(rule).filter(|(key, _)| !KEYS.contains(key));
        unknown.for_each(|(key, _)| notes.unknown(&format!("{key} in {what}")));
        if action == "replace" && is_built_in(rule, &sources, target) {
            rules.set.insert(target.to_owned());
        } else if let Err(why) = rules.add(rule, &action, &sources, source) {
            notes.left_out(&what, &why);
            rules.lost.extend((!target.is_empty()).then(|| target.to_owned()));
            rules.has_unknown_labels |= action == "labelmap";
        }
    }
    rules
}

impl Rules {
    fn add(&mut self, rule: &Node, action: &str, sources: &[&str], source: Option<SourceKind>) -> Result<(), String> {
        let text = |key: &str| scalar(&rule[key]).map(str::to_owned);
        let action = match action {
            "replace" => None,
            "keep" => Some(RelabelAction::Keep),
            "drop" => Some(RelabelAction::Drop),
            _ => return Err("only the actions replace, keep and drop are translated".to_owned()),
        };
        let target_label = text("target_label").filter(|_| action.is_none());
        if target_label.as_deref().is_some_and(|target| target.starts_with("__") && target.ends_with("__")) {
            return Err("a rule cannot choose the files, the host or the tenant".to_owned());
        }
        let mut stages = Vec::new();
        let source_labels =
            sources.iter().map(|name| self.field(name, source, &mut stages)).collect::<Result<_, _>>()?;
        let (separator, regex, replacement) = (text("separator"), text("regex"), text("replacement"));
        let stage = RelabelStage { source_labels, separator, regex, action, target_label, replacement };
        check(&Stage::Relabel(stage.clone()))?;
        self.set.extend(stage.target_label.clone());
        stages.retain(|stage| !self.stages.contains(stage));
        self.stages.extend(stages.into_iter().chain([Stage::Relabel(stage)]));
        Ok(())
    }

    /// Returns the field for a label of Promtail, and adds the stage that computes it, if it needs one.
    fn field(&self, label: &str, source: Option<SourceKind>, stages: &mut Vec<Stage>) -> Result<String, String> {
        if self.lost.contains(label) || (self.has_unknown_labels && !label.starts_with("__")) {
            return Err(format!("it reads {label}, which a rule that is not translated may set"));
        } else if !label.starts_with("__") || self.set.contains(label) {
            return Ok(label.to_owned());
        }
        let is_of_source = |prefix| source.is_some_and(|kind| label.starts_with(&format!("{prefix}{}_", kind.name())));
        let template = match label {
            _ if !is_of_source("__meta_") && !is_of_source("__") => None,
            "__journal_priority_keyword" => Some(priority_keyword()),
            "__journal_message" => Some("{{ .Entry }}".to_owned()),
            "__meta_docker_container_name" => Some("/{{ .container }}".to_owned()),
            _ if source == Some(SourceKind::Journal) => {
                return Ok(format!(
                    "{METADATA_PREFIX}{}",
                    label.trim_start_matches("__journal").trim_start_matches('_')
                ));
            }
            _ => match EQUAL_LABELS.iter().find(|(theirs, _)| *theirs == label) {
                // An earlier rule has replaced the original.
                Some((_, ours)) if self.stages.iter().any(|stage| sets(stage, ours)) => None,
                Some((_, ours)) => return Ok((*ours).to_owned()),
                None => None,
            },
        };
        let template = template.ok_or_else(|| advice(label))?;
        stages.push(Stage::Template(TemplateStage { source: label.to_owned(), template }));
        Ok(label.to_owned())
    }
}

fn sets(stage: &Stage, label: &str) -> bool {
    matches!(stage, Stage::Relabel(rule) if rule.target_label.as_deref() == Some(label))
}

/// Returns whether a built-in source sets the same label from the same origin.
fn is_built_in(rule: &Node, sources: &[&str], target: &str) -> bool {
    if ["__path__", "__host__"].contains(&target) {
        return !sources.is_empty() && sources.iter().all(|name| name.starts_with("__meta_kubernetes_"));
    }
    let [source] = sources else { return false };
    let is = |key: &str, default: &str, values: &[&str]| values.contains(&scalar(&rule[key]).unwrap_or(default));
    // The built-in source removes the slash before the name of a container.
    let whole: &[&str] = match *source {
        "__meta_docker_container_name" => &["/(.*)", "/(.+)", "/?(.*)", "^/(.*)$"],
        _ => &["(.*)", "(.+)"],
    };
    let is_same = EQUAL_LABELS.contains(&(*source, target)) || SIMILAR_LABELS.contains(&(*source, target));
    is_same && is("regex", "(.*)", whole) && is("replacement", "$1", &["$1", "${1}"])
}

fn priority_keyword() -> String {
    let keywords = ["emerg", "alert", "crit", "error", "warning", "notice", "info", "debug"];
    let cases: Vec<_> = keywords.iter().zip(0..).map(|(word, at)| format!("if eq $p \"{at}\" }}}}{word}")).collect();
    format!("{{{{ $p := .{METADATA_PREFIX}priority }}}}{{{{ {}{{{{ end }}}}", cases.join("{{ else "))
}

fn advice(label: &str) -> String {
    let hint = if label.starts_with("__meta_kubernetes_pod_label_") { "; see collect.pod_labels" } else { "" };
    format!("the node does not know {label}{hint}")
}

const KEYS: [&str; 7] = ["source_labels", "separator", "regex", "action", "target_label", "replacement", "modulus"];
/// Labels of Promtail's discovery, each with the label of a built-in source that has the same value.
const EQUAL_LABELS: &[(&str, &str)] = &[
    ("__meta_docker_container_log_stream", "stream"),
    ("__meta_docker_container_label_com_docker_compose_service", "app"),
    ("__meta_docker_container_label_com_docker_compose_project", "compose_project"),
    ("__meta_kubernetes_namespace", "namespace"),
    ("__meta_kubernetes_pod_name", "pod"),
    ("__meta_kubernetes_pod_container_name", "container"),
    ("__meta_kubernetes_pod_node_name", "host"),
];
/// Pairs in which the label of the built-in source serves the same purpose.
const SIMILAR_LABELS: &[(&str, &str)] = &[
    ("__journal__systemd_unit", "unit"),
    ("__journal__hostname", "host"),
    ("__meta_docker_container_name", "container"),
    ("__meta_kubernetes_pod_label_app", "app"),
    ("__meta_kubernetes_pod_label_app_kubernetes_io_name", "app"),
];
