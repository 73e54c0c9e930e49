//! Reads YAML as Promtail does: with merged maps, and with scalars as they are written.

use std::collections::BTreeSet;

use logmesh_settings::yaml::{Node, Reader, Value, decode, explain};
use yaml_rust2::Yaml;

/// Returns the documents of a file. Every scalar is a string or null.
pub(super) fn load(bytes: &[u8]) -> Result<Vec<Yaml>, String> {
    let mut text = decode(bytes).map_err(|_| "is not text in UTF-8; save it with that encoding")?;
    let aliased_bytes_max = ALIASED_BYTES_MAX.min(ALIASED_BYTES_FREE + ALIASED_FACTOR * text.len());
    let documents = Reader::new(aliased_bytes_max).lenient().load(&mut text);
    let refusal = |mut mistake| {
        explain(&text, &mut mistake);
        format!("is not valid YAML: {mistake}")
    };
    Ok(documents.map_err(refusal)?.iter().map(expanded).collect())
}

/// Returns the items of a list. Any other value besides null counts as a list of one.
pub(super) fn items(list: &Yaml) -> impl Iterator<Item = &Yaml> {
    let single = (!list.is_array() && is_set(list)).then_some(list);
    list.as_vec().into_iter().flatten().chain(single)
}

/// Returns the entries of a map. A string counts as a key without a value, so that it is not overlooked.
pub(super) fn entries(map: &Yaml) -> impl Iterator<Item = (&str, &Yaml)> {
    let entries = map.as_hash().into_iter().flatten().map(|(key, value)| (key.as_str().unwrap_or("?"), value));
    entries.chain(map.as_str().map(|key| (key, &NULL))).chain(map.is_array().then_some(("(a list)", &NULL)))
}

pub(super) fn scalar(value: &Yaml) -> Option<&str> {
    value.as_str()
}

/// Returns whether a value is neither missing nor null.
pub(super) fn is_set(value: &Yaml) -> bool {
    !value.is_null() && !value.is_badvalue()
}

/// Returns whether a value is true in YAML 1.1.
pub(super) fn is_true(value: &Yaml) -> bool {
    scalar(value).is_some_and(|text| ["true", "yes", "on", "y"].contains(&text.to_lowercase().as_str()))
}

/// Returns whether any string in a value passes a test.
pub(super) fn has_text(value: &Yaml, test: &dyn Fn(&str) -> bool) -> bool {
    scalar(value).is_some_and(test) || children(value).any(|child| has_text(child, test))
}

/// Adds each `${NAME}` in a value. In a `replacement`, `${1}` is a group.
pub(super) fn add_variables(value: &Yaml, names: &mut BTreeSet<String>) {
    for after in scalar(value).into_iter().flat_map(|text| text.split("${").skip(1)) {
        let name = after.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next().unwrap_or_default();
        names.extend(name.starts_with(|c: char| !c.is_ascii_digit()).then(|| format!("${{{name}}}")));
    }
    children(value).for_each(|child| add_variables(child, names));
}

/// Returns the items of a list, or the values of a map.
pub(super) fn children(value: &Yaml) -> impl Iterator<Item = &Yaml> {
    value.as_vec().into_iter().flatten().chain(value.as_hash().into_iter().flat_map(|map| map.values()))
}

/// Returns a value with copies instead of its aliases.
fn expanded(node: &Node) -> Yaml {
    match &*node.value {
        Value::Null => Yaml::Null,
        Value::Text(text) => Yaml::String(text.clone()),
        Value::List(items) => Yaml::Array(items.iter().map(expanded).collect()),
        Value::Map(entries) => {
            Yaml::Hash(entries.iter().map(|(key, value)| (expanded(key), expanded(value))).collect())
        }
    }
}

/// The bytes that the aliases of any file may stand for.
const ALIASED_BYTES_FREE: usize = 1 << 20;
/// They may also stand for this multiple of the file's size, because each job can repeat a long list of stages.
const ALIASED_FACTOR: usize = 64;
const ALIASED_BYTES_MAX: usize = 16 << 20;
static NULL: Yaml = Yaml::Null;
