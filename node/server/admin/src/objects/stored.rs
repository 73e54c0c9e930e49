//! Reads the objects in a table of policies, in the form that files give them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use logmesh_alerts::groups::{self, StoredGroup};
use logmesh_api::dashboards::Saved;
use logmesh_api::fields::SavedField;
use logmesh_api::objects::{CELLS, Key, Kind, Object};
use logmesh_api::views::View;
use logmesh_intake::rules::Definition;
use logmesh_protocol::retention::{DEFAULT_NAME, Terms};
use logmesh_query::saved_fields::SavedFields;
use logmesh_query::tables::{Tables, Version};
use logmesh_runtime::limits::Limit;
use logmesh_runtime::policies::PolicyTable;
use logmesh_runtime::policies::kinds::Kind as Policy;
use logmesh_runtime::policies::retention::Retention;
use logmesh_settings::config::{show_duration, show_size};
use serde_json::{Value, json};

use crate::dashboards;
use crate::views::Views;

/// Returns all objects. If several have the same key, the newest comes first. `default` is the value of `mesh.retention`.
pub(super) fn all(table: &Arc<PolicyTable>, default: Duration) -> Vec<Object> {
    let retention = Retention::of(table.clone());
    let of_kind = |policy: &Policy| -> Vec<Object> {
        let rows = table.with_prefix(policy.prefix()).map(|(key, value)| (&key[policy.prefix().len()..], value));
        match policy {
            Policy::Field => SavedFields::of(table).0.newest().map(field).collect(),
            Policy::Rule => rows.map(rule).collect(),
            Policy::Class => classes(&retention, default),
            Policy::Assignment => assignments(&retention),
            Policy::Limit => rows.map(limit).collect(),
            Policy::Receiver => rows.map(receiver).collect(),
            Policy::RuleGroup => groups::all(table).iter().map(group).collect(),
            Policy::Dashboard => dashboards::all(table).into_iter().map(dashboard).collect(),
            Policy::Table => Tables::of(table).present().map(lookup).collect(),
            Policy::View => Views::of(table).0.newest().map(view).collect(),
            // Files have no credentials, nothing that ends or is measured, and nothing that nodes write.
            Policy::Token
            | Policy::EnrolmentKey
            | Policy::Revocation
            | Policy::Silence
            | Policy::Baseline
            | Policy::Change
            | Policy::RuleMark
            | Policy::RuleReach
            | Policy::Eviction
            | Policy::Expiry
            | Policy::Uncollected
            | Policy::Restoring
            | Policy::Shed
            | Policy::Deletions
            | Policy::TextAhead
            | Policy::Archive
            | Policy::Owner
            | Policy::Version
            | Policy::Unknown => Vec::new(),
        }
    };
    Policy::ALL.iter().flat_map(of_kind).collect()
}

fn field(SavedField { id, tenant, name, selector, team, expression, .. }: &SavedField) -> Object {
    let content = json!({ "expression": expression, "team": team });
    Object { id: id.clone(), ..Object::new(Key::new(Kind::Field, tenant, selector, name), &content) }
}

fn rule((name, text): (&str, &str)) -> Object {
    let known = serde_json::from_str(text).map(|rule| json!(Definition { reading: None, ..rule }.abbreviated()));
    Object::new(Key::new(Kind::Rule, "", "", name), &known.or_else(|_| serde_json::from_str(text)).unwrap_or_default())
}

/// A class has the terms that an operator has asked for, even while they wait.
fn classes(retention: &Retention, default: Duration) -> Vec<Object> {
    let mut all = BTreeMap::from_iter(retention.definitions.iter().map(|(name, class)| (name, class.wanted)));
    all.entry(DEFAULT_NAME).or_insert(Terms::UNLIMITED).retention = default;
    let class = |(name, Terms { retention, budget_bytes, archive })| {
        let (keep, budget, archive) = (
            show_duration(retention),
            budget_bytes.map(show_size),
            archive.map(|term| show_duration(term.max(retention))),
        );
        Object::new(Key::new(Kind::Class, "", "", name), &json!({ "keep": keep, "budget": budget, "archive": archive }))
    };
    all.into_iter().map(class).collect()
}

fn assignments(retention: &Retention) -> Vec<Object> {
    let mut objects = Vec::new();
    for (tenant, assignments) in &retention.assignments {
        for assignment in assignments {
            let selector = assignment.selector.as_ref().map(ToString::to_string).unwrap_or_default();
            let content = json!({ "class": retention.name(assignment.class) });
            objects.push(Object::new(Key::new(Kind::Assignment, tenant, &selector, ""), &content));
        }
    }
    objects
}

fn limit((key, typed): (&str, &str)) -> Object {
    let (name, tenant) = key.split_once('/').unwrap_or((key, ""));
    let value = Limit::named(name).and_then(|limit| Ok(limit.show(limit.parse(typed)?)));
    Object::new(Key::new(Kind::Limit, tenant, "", name), &json!({ "value": value.as_deref().unwrap_or(typed) }))
}

fn receiver((name, text): (&str, &str)) -> Object {
    let stored: Value = serde_json::from_str(text).unwrap_or_default();
    let mut object = Object::new(Key::new(Kind::Receiver, "", "", name), &stored["definition"]);
    object.content.remove("name");
    object
}

fn group(group: &StoredGroup) -> Object {
    Object::new(Key::new(Kind::Group, &group.tenant, &group.namespace, &group.spec.name), &group.written())
}

fn dashboard(Saved { id, tenant, selector, name, mut dashboard, .. }: Saved) -> Object {
    // A file has these parameters as texts.
    let parameters = dashboard.iter_mut().flat_map(|it| &mut it.panels).flat_map(|panel| panel.quality.values_mut());
    parameters.filter(|value| !value.is_string()).for_each(|value| *value = value.to_string().into());
    Object { id, ..Object::new(Key::new(Kind::Dashboard, &tenant, &selector.unwrap_or_default(), &name), &dashboard) }
}

fn lookup(version: &Version<'_>) -> Object {
    let (tenant, team, name) = version.table();
    let content = json!({ CELLS: version.digest(), "shared": version.header.about.shared });
    Object::new(Key::new(Kind::Table, tenant, team.unwrap_or_default(), name), &content)
}

fn view(View { id, tenant, selector, name, parameters, question, .. }: &View) -> Object {
    let key = Key::new(Kind::View, tenant, selector.as_deref().unwrap_or_default(), name);
    Object { id: id.clone(), ..Object::new(key, &json!({ "parameters": parameters, "question": question })) }
}
