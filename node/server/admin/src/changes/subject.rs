//! The things that operators change, and their values as text. The history stores both, so their forms must not change.

use std::fmt;

use logmesh_api::changes::Difference;
use logmesh_intake::rules::{self, Action, Definition};
use logmesh_protocol::mesh_settings::MeshSetting;
use logmesh_protocol::retention::{DEFAULT_NAME, Terms};
use logmesh_protocol::segment::Class;
use logmesh_query::baselines::{Baselines, label};
use logmesh_runtime::limits::{self, Limit};
use logmesh_runtime::policies::retention::assignment_key;
use logmesh_settings::config::{parse_duration, parse_size, show_duration, show_mesh_setting, show_size};
use serde::{Deserialize, Serialize};

use crate::services::Services;

/// A thing that has one value in the whole mesh.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
#[expect(missing_docs, reason = "the names explain themselves")]
pub enum Subject {
    /// The value is the JSON of a [`Definition`].
    Rule { name: String },
    /// The value is as it was typed. Without a tenant, it is the default for all.
    Limit { limit: Limit, tenant: Option<String> },
    /// The value is a result of [`show_terms`].
    Class { name: String },
    /// Ends the notice periods of a class. The value is a result of [`show_terms`]. This is an act and no state, so the
    /// present value is always none.
    Confirmation { class: String },
    /// The value is the name of a class. The selector is in its printed form.
    Assignment { tenant: String, selector: Option<String> },
    /// The value is as in the configuration file.
    Setting { name: String },
    /// The value is the [`label`] of a version.
    Baseline { tenant: String, name: String },
}

impl Subject {
    /// Returns the value that this node knows.
    pub fn value(&self, services: &Services) -> Option<String> {
        let (table, retention) = (services.policies.table(), services.policies.retention());
        match self {
            Self::Rule { .. } | Self::Limit { .. } => table.get(&self.key()?).map(str::to_owned),
            Self::Class { name } => {
                let wanted = retention.definitions.named(name).map(|definition| definition.wanted);
                wanted.or((name == DEFAULT_NAME).then_some(Terms::UNLIMITED)).map(show_terms)
            }
            Self::Confirmation { .. } => None,
            Self::Baseline { tenant, name } => Baselines::of(&table).find(tenant, name).map(|(_, about)| label(about)),
            Self::Assignment { .. } => Some(retention.name(Class(table.get(&self.key()?)?.parse().ok()?)).to_owned()),
            Self::Setting { name } => {
                let setting = MeshSetting::ALL.into_iter().find(|setting| setting.name() == name)?;
                let value = services.settings.watch().borrow().0.value(setting)?;
                Some(show_mesh_setting(setting, value))
            }
        }
    }

    /// Returns the key of the policy. Only the state machine knows the keys of classes, settings are no policies, and a
    /// baseline has several.
    pub(super) fn key(&self) -> Option<String> {
        match self {
            Self::Rule { name } => Some(format!("{}{name}", rules::PREFIX)),
            Self::Limit { limit, tenant } => Some(limits::key(*limit, tenant.as_deref())),
            Self::Assignment { tenant, selector } => Some(assignment_key(tenant, selector.as_deref())),
            Self::Class { .. } | Self::Confirmation { .. } | Self::Setting { .. } | Self::Baseline { .. } => None,
        }
    }

    /// Returns two values as people read them.
    pub(super) fn difference(&self, before: Option<&str>, after: Option<&str>) -> Difference {
        let show = |value: &str| if matches!(self, Self::Rule { .. }) { show_rule(value) } else { value.to_owned() };
        Difference { subject: self.to_string(), before: before.map(show), after: after.map(show) }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rule { name } => write!(f, "rule {name}"),
            Self::Limit { limit, tenant: None } => f.write_str(limit.name()),
            Self::Limit { limit, tenant: Some(tenant) } => write!(f, "{} of tenant {tenant}", limit.name()),
            Self::Class { name } => write!(f, "class {name}"),
            Self::Confirmation { class } => write!(f, "early deletion in class {class}"),
            Self::Assignment { tenant, selector: None } => write!(f, "class of tenant {tenant}"),
            Self::Assignment { tenant, selector: Some(selector) } => {
                write!(f, "class of {selector} of tenant {tenant}")
            }
            Self::Setting { name } => f.write_str(name),
            Self::Baseline { tenant, name } => write!(f, "baseline {name} of tenant {tenant}"),
        }
    }
}

/// Returns the value of a class, such as `keep 3d, budget none, archive 365d`. The default class has no retention of its own.
pub fn show_terms(terms: Terms) -> String {
    let budget = terms.budget_bytes.map_or_else(|| "none".to_owned(), show_size);
    let budget = budget + &terms.archive.map(|term| format!(", archive {}", show_duration(term))).unwrap_or_default();
    match terms.retention == Terms::UNLIMITED.retention {
        true => format!("budget {budget}"),
        false => format!("keep {}, budget {budget}", show_duration(terms.retention)),
    }
}

/// Reads a result of [`show_terms`].
pub(super) fn parse_terms(text: &str) -> Option<Terms> {
    let (text, archive) = text.split_once(", archive ").map_or((text, None), |(text, term)| (text, Some(term)));
    let (keep, budget) = text.split_once("budget ")?;
    let retention = match keep {
        "" => Terms::UNLIMITED.retention,
        keep => parse_duration(keep.strip_prefix("keep ")?.strip_suffix(", ")?).ok()?,
    };
    let budget_bytes = Some(budget).filter(|budget| *budget != "none").map(parse_size).transpose().ok()?;
    Some(Terms { retention, budget_bytes, archive: archive.map(parse_duration).transpose().ok()? })
}

/// Leaves out the regex of a rule that redacts, because it can be the secret itself.
fn show_rule(text: &str) -> String {
    let Ok(definition) = serde_json::from_str(text) else { return "(a rule of a later release)".to_owned() };
    let Definition {
        action,
        tenant,
        selector,
        regex,
        preset,
        replacement,
        words,
        filter,
        one_in,
        stamps: _,
        reading: _,
    } = Definition::abbreviated(definition);
    let regex = regex.map(|regex| if action == Action::Redact { "(not shown)".to_owned() } else { regex });
    let preset = preset.map(|preset| preset.to_string());
    let fields = [
        ("one in", one_in.map(|one_in| one_in.to_string())),
        ("tenant", tenant),
        ("selector", selector),
        ("words", words),
        ("filter", filter),
        ("preset", preset),
        ("regex", regex),
        ("replacement", replacement),
    ];
    let fields = fields.into_iter().filter_map(|(name, value)| Some(format!(", {name} {}", value?)));
    fields.fold(action.name().to_owned(), |all, field| all + &field)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_forms_do_not_change() {
        for (json, shown) in [
            (r#"{"kind":"rule","name":"a"}"#, "rule a"),
            (r#"{"kind":"limit","limit":"limits.burst","tenant":"t"}"#, "limits.burst of tenant t"),
            (r#"{"kind":"class","name":"a"}"#, "class a"),
            (r#"{"kind":"confirmation","class":"a"}"#, "early deletion in class a"),
            (r#"{"kind":"assignment","tenant":"t","selector":null}"#, "class of tenant t"),
            (r#"{"kind":"setting","name":"mesh.copies"}"#, "mesh.copies"),
            (r#"{"kind":"baseline","tenant":"t","name":"a"}"#, "baseline a of tenant t"),
        ] {
            let subject: Subject = serde_json::from_str(json).unwrap();
            assert_eq!((serde_json::to_string(&subject).unwrap(), subject.to_string()), (json.into(), shown.into()));
        }
        for text in
            ["budget none", "budget 1000000000B", "keep 90m, budget 20GiB", "keep 1h, budget none, archive 365d"]
        {
            assert_eq!(show_terms(parse_terms(text).unwrap()), text);
        }
    }

    #[test]
    fn the_regex_of_a_redaction_is_not_shown() {
        assert_eq!(show_rule(r#"{"action":"redact","regex":"hunter2"}"#), "redact, regex (not shown)");
        assert_eq!(show_rule(r#"{"action":"drop","regex":"a","tenant":"t"}"#), "drop, tenant t, regex a");
        assert!(!show_rule(r#"{"action":"hash","regex":"hunter2"}"#).contains("hunter2"));
    }
}
