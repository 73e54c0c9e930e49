//! Reads YAML as Promtail does: with merged maps, and with scalars as they are written.

use std::collections::BTreeSet;

use logmesh_settings::yaml::{NULL, Node, Reader, Value, decode, explain};

/// Returns the documents of a file.
pub(super) fn load(bytes: &[u8]) -> Result<Vec<Node>, String> {
    let mut text = decode(bytes).map_err(|_| "is not text in UTF-8; save it with that encoding")?;
    let aliased_bytes_max = ALIASED_BYTES_MAX.min(ALIASED_BYTES_FREE + ALIASED_FACTOR * text.len());
    let documents = Reader::new(aliased_bytes_max).lenient().load(&mut text);
    let refusal = |mut mistake| {
        explain(&text, &mut mistake);
        format!("is not valid YAML: {mistake}")
    };
    documents.map_err(refusal)
}

/// Returns the items of a list. Any other value besides null counts as a list of one.
pub(super) fn items(list: &Node) -> impl Iterator<Item = &Node> {
    match &*list.value {
        Value::List(items) => items.iter(),
        Value::Null => [].iter(),
        Value::Text(_) | Value::Map(_) => std::slice::from_ref(list).iter(),
    }
}

/// Returns the entries of a map. A string counts as a key without a value, so that it is not overlooked.
pub(super) fn entries(map: &Node) -> impl Iterator<Item = (&str, &Node)> {
    let entries = pairs(map).iter().map(|(key, value)| (key.text().unwrap_or("?"), value));
    entries.chain(map.text().or(is_list(map).then_some("(a list)")).map(|key| (key, &*NULL)))
}

fn pairs(map: &Node) -> &[(Node, Node)] {
    if let Value::Map(entries) = &*map.value { entries } else { &[] }
}

pub(super) fn scalar(value: &Node) -> Option<&str> {
    value.text()
}

pub(super) fn is_list(value: &Node) -> bool {
    matches!(*value.value, Value::List(_))
}

pub(super) fn is_map(value: &Node) -> bool {
    matches!(*value.value, Value::Map(_))
}

/// Returns whether a value is neither missing nor null.
pub(super) fn is_set(value: &Node) -> bool {
    !value.is_null()
}

/// Returns whether a value is true in YAML 1.1.
pub(super) fn is_true(value: &Node) -> bool {
    scalar(value).is_some_and(|text| ["true", "yes", "on", "y"].contains(&text.to_lowercase().as_str()))
}

/// Returns whether any string in a value passes a test.
pub(super) fn has_text(value: &Node, test: &dyn Fn(&str) -> bool) -> bool {
    scalar(value).is_some_and(test) || children(value).any(|child| has_text(child, test))
}

/// Adds the [`variables`] of all strings in a value.
pub(super) fn add_variables(value: &Node, names: &mut BTreeSet<String>) {
    names.extend(scalar(value).into_iter().flat_map(variables));
    children(value).for_each(|child| add_variables(child, names));
}

/// Returns each `${NAME}` in a text. In a `replacement`, `${1}` is a group.
pub(super) fn variables(text: &str) -> impl Iterator<Item = String> {
    text.split("${").skip(1).filter_map(|after| {
        let name = after.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next()?;
        name.starts_with(|c: char| !c.is_ascii_digit()).then(|| format!("${{{name}}}"))
    })
}

/// Returns the items of a list, or the values of a map.
pub(super) fn children(value: &Node) -> impl Iterator<Item = &Node> {
    items(value).filter(|_| is_list(value)).chain(pairs(value).iter().map(|(_, value)| value))
}

/// The bytes that the aliases of any file may stand for.
const ALIASED_BYTES_FREE: usize = 1 << 20;
/// They may also stand for this multiple of the file's size, because each job can repeat a long list of stages.
const ALIASED_FACTOR: usize = 64;
const ALIASED_BYTES_MAX: usize = 16 << 20;
