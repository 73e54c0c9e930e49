//! Finds the policies that quote erased records or texts, and removes the quotes. This module does no I/O.

use std::time::Duration;

use logmesh_protocol::policy::PolicyRow;
use logmesh_query::tables::pieces;
use logmesh_query::{Masks, Texts, baselines};
use logmesh_runtime::policies::kinds::{Erasure, Kind, PARAMETERS};
use serde_json::Value;

/// How a quote is removed from a policy.
pub enum Quote {
    /// This row replaces it. All nodes derive the same one, and any later change wins against it.
    Replaced(PolicyRow),
    /// Only a person can change it, because the mesh would behave differently.
    Stays,
}

/// Returns `None` if a row quotes nothing that is erased. Can take milliseconds.
pub fn examine(masks: &Masks, row: &PolicyRow) -> Option<Quote> {
    let (texts, key, value) = (&masks.erased_texts, &row.key, row.value.as_deref().unwrap_or_default());
    // The Base64 of a piece could have a text by chance.
    let is_piece = key.starts_with(Kind::Table.prefix()) && pieces::parse(value).is_some();
    let is_quoted = !is_piece && (texts.are_in(key) || texts.are_in(value));
    let replaced = match Kind::of(key).declared().erasure {
        Erasure::Concealed => baselines::without_erased(masks, value).map(Some),
        _ if is_piece => pieces::without_erased(masks, value).map(Some),
        _ if !is_quoted => None,
        Erasure::Blanked(pointers) => blank(texts, value, pointers).map(Some),
        Erasure::Forgotten => is_in_change(texts, value).then_some(None),
        Erasure::Reported => None,
    };
    let version = row.version.saturating_add(Duration::from_nanos(1));
    let replaced = replaced.map(|value| Quote::Replaced(PolicyRow { value, version, ..row.clone() }));
    replaced.or(is_quoted.then_some(Quote::Stays))
}

/// Returns JSON without the texts in these fields, or `None` if they have none.
fn blank(texts: &Texts, json: &str, pointers: &[&str]) -> Option<String> {
    let (mut json, mut has_changed) = (serde_json::from_str::<Value>(json).ok()?, false);
    for pointer in pointers {
        let Some(value) = json.pointer_mut(pointer) else { continue };
        if let (PARAMETERS, Value::String(text)) = (*pointer, &mut *value) {
            has_changed |= blank_parameters(texts, text);
        }
        has_changed |= blank_within(texts, value);
    }
    has_changed.then(|| json.to_string())
}

/// Blanks each value by itself, so that the others stay usable.
fn blank_parameters(texts: &Texts, parameters: &mut String) -> bool {
    let (mut pairs, mut has_changed) =
        (Vec::from_iter(form_urlencoded::parse(parameters.as_bytes()).into_owned()), false);
    pairs.iter_mut().for_each(|(_, value)| has_changed |= texts.blank(value));
    *parameters = form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
    has_changed
}

/// Blanks all texts in a value, and returns whether it has changed.
fn blank_within(texts: &Texts, value: &mut Value) -> bool {
    let blank = |has_changed, part| blank_within(texts, part) | has_changed;
    match value {
        Value::String(text) => texts.blank(text),
        Value::Array(items) => items.iter_mut().fold(false, blank),
        Value::Object(fields) => fields.values_mut().fold(false, blank),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

fn is_in_change(texts: &Texts, json: &str) -> bool {
    let change = serde_json::from_str::<Value>(json).unwrap_or_default();
    ["subject", "before", "after", "about", "content"].iter().any(|field| texts.are_in(change[field].to_string()))
}
