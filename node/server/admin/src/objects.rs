//! Shows the shared state as objects, and compares it with those of files. It must never change an object or return a secret.

pub mod batch;
mod copies;
pub mod owners;
mod rehearsal;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use logmesh_access::{Grant, Right};
use logmesh_api::objects::{
    CONCEALED, COPIES, Comparison, Deviation, Key, Kind, Object, RECEIVER_SECRETS, RULE_SECRETS,
};
use logmesh_intake::rules::{Definition, is_secret};
use logmesh_query::saved_fields::SavedFields;
use logmesh_runtime::policies::PolicyTable;
use serde_json::{Value, json};

use self::rehearsal::Rehearsal;
use crate::rules::with_saved_fields;
use crate::services::Services;
use crate::views::{may_see, read_parameters};

/// Compares `wanted` with the objects in `table`, and tries to save those that differ in a copy of it. Can take seconds.
pub fn compare(services: &Services, table: &Arc<PolicyTable>, wanted: Vec<Object>) -> Comparison {
    let objects = all(services, table);
    let present = BTreeMap::from_iter(objects.iter().map(|object| (object.key.text(), object)));
    let (mut rehearsal, mut deviations, mut outdated) = (Rehearsal::new(services, table), Vec::new(), None);
    for (index, object) in wanted.into_iter().enumerate() {
        let fields = present.get(&object.key.text()).map(|known| {
            // The fields come first, so the rehearsal has them all.
            let table = rehearsal.table();
            let is_outdated = match object.key.kind {
                Kind::Group => {
                    outdated.get_or_insert_with(|| copies::outdated_groups(table)).contains(&object.key.text())
                }
                Kind::Rule => !object.content.contains_key("filter") && copies::is_outdated_rule(table, known),
                _ => false,
            };
            Vec::from_iter(differing(known, object.clone()).into_iter().chain(is_outdated.then(|| COPIES.to_owned())))
        });
        if fields.as_ref().is_some_and(Vec::is_empty) {
            continue;
        }
        let (filter, mistake) = match rehearsal.save(&object) {
            Ok(filter) => (filter, None),
            Err(why) => (None, Some(why)),
        };
        deviations.push(Deviation { index, fields: fields.unwrap_or_default(), mistake, filter });
    }
    let objects = objects.into_iter().map(|object| shown(table, object)).collect();
    Comparison { objects, deviations, doubts: Vec::new() }
}

/// Returns the objects with an owner that a reader of `tenants` may know, without their content.
pub fn owned(services: &Services, tenants: &[String], grant: &Grant) -> Vec<Object> {
    let (table, selector) = (services.policies.table(), grant.selector.as_deref());
    if owners::Owners::of(&table).is_empty() {
        return Vec::new();
    }
    let fields = SavedFields::of(&table).visible(tenants, selector);
    let is_visible = |object: &Object| match object.key.kind {
        Kind::Field => fields.iter().any(|(field, _)| field.id == object.id),
        Kind::Group => may_see(selector, object.text("team").or(object.text("selector"))),
        Kind::Dashboard | Kind::View | Kind::Table => may_see(selector, Some(&object.key.scope)),
        Kind::Rule | Kind::Class | Kind::Assignment | Kind::Limit | Kind::Receiver | Kind::Other(_) => {
            grant.has(Right::Admin)
        }
    };
    let mut objects = all(services, &table);
    objects.retain(|it| it.owner.is_some() && (it.key.tenant.is_empty() || tenants.contains(&it.key.tenant)));
    objects.retain(is_visible);
    objects.iter_mut().for_each(|object| object.content.clear());
    objects
}

/// Returns the newest object of each key with its secrets, in the order of the keys.
fn all(services: &Services, table: &Arc<PolicyTable>) -> Vec<Object> {
    let (owners, mut objects) = (owners::Owners::of(table), BTreeMap::new());
    for object in stored::all(table, services.settings.current().retention) {
        objects.entry(object.key.text()).or_insert(Object { owner: owners.find(&object.key), ..object });
    }
    objects.into_values().collect()
}

/// Returns the names of the fields that saving `wanted` would change.
fn differing(known: &Object, mut wanted: Object) -> Vec<String> {
    if wanted.key.kind == Kind::View {
        let parameters = read_parameters(wanted.text("parameters").unwrap_or_default());
        let content = json!({ "parameters": parameters, "question": wanted.text("question") });
        wanted = Object::new(wanted.key, &content);
    }
    let is_kept = |name: &str| match (known.content.get(name), wanted.content.get(name)) {
        (Some(_), Some(Value::Bool(true))) if secrets(&known.key).contains(&name) => true,
        // A rule keeps the translation of its words.
        (Some(_), None) => name == "filter" && wanted.content.contains_key("words"),
        (known, wanted) => known == wanted,
    };
    let names = BTreeSet::from_iter(known.content.keys().chain(wanted.content.keys()));
    names.into_iter().filter(|name| !is_kept(name)).cloned().collect()
}

/// Returns an object without its secrets, and without a filter that follows from its words.
fn shown(table: &PolicyTable, mut object: Object) -> Object {
    if object.key.kind == Kind::Rule
        && let Ok(rule) = object.read::<Definition>()
        && with_saved_fields(table, Definition { filter: None, ..rule.clone() }) == Ok(rule)
    {
        object.content.remove("filter");
    }
    for name in secrets(&object.key) {
        object.content.entry((*name).to_owned()).and_modify(|value| *value = CONCEALED);
    }
    object
}

fn secrets(key: &Key) -> &'static [&'static str] {
    match key.kind {
        Kind::Receiver => RECEIVER_SECRETS,
        Kind::Rule if is_secret(&key.name) => RULE_SECRETS,
        _ => &[],
    }
}
