//! Tells apart the keys of a line that have the same name in LogQL, such as `user.id` and `user_id`, or a key that occurs twice.
//! LogQL keeps only the first of their values, and an export needs all.

use std::collections::{BTreeMap, BTreeSet};

use logmesh_logql::{KeyedValue, ReadEntry, ReadField, keyed_values};

/// The fields of an export that a row can fill.
#[derive(Clone, Copy)]
pub(super) enum Wanted<'a> {
    /// The row is part of a sample, which names each key that may need a column of its own.
    Sample,
    /// The function tells whether a name or a key has a column.
    Columns(&'a dyn Fn(&str) -> bool),
}

/// Passes the fields of an entry to `visit`, each with a name of its own. `stored` is the line before the stages.
///
/// A name gets the value of the key that is spelt like it, or else of the first key without a column. The other values get their keys
/// as names, and `#2`, `#3` and so on after a key that is taken.
pub(super) fn visit_fields(
    entry: &ReadEntry<'_>,
    stored: &[u8],
    wanted: Wanted<'_>,
    visit: &mut dyn FnMut(ReadField<'_>),
) {
    let mut taken = BTreeSet::from_iter(entry.labels().chain(entry.metadata()).map(|(name, _)| name.to_owned()));
    let lines = [stored].into_iter().chain(Some(entry.line).filter(|line| *line != stored));
    let lines = Vec::from_iter(lines.map(|line| by_name(line, &taken)));
    entry.fields(|field| _ = taken.insert(field.name.to_owned()));
    let mut repeats = BTreeMap::new();
    entry.fields(|field| {
        // A stage may have changed the field, or have read it from elsewhere.
        let mut groups = lines.iter().filter_map(|groups| groups.get(field.name));
        let Some(group) = groups.find(|group| group.iter().any(|it| it.value.as_bytes() == field.value)) else {
            return visit(field);
        };
        let owner = owner(field.name, group, wanted);
        taken.extend(owner.map(|at| group[at].key.clone()));
        let has_column = |name: &str| matches!(wanted, Wanted::Columns(has_column) if has_column(name));
        let is_implied =
            field.is_implied && !has_column(field.name) && !group.iter().any(|other| has_column(&other.key));
        for (at, KeyedValue { key, value, .. }) in group.iter().enumerate() {
            let name = match wanted {
                _ if Some(at) == owner => field.name.to_owned(),
                _ if taken.insert(key.clone()) => key.clone(),
                Wanted::Sample => continue,
                Wanted::Columns(_) => numbered(key, repeats.entry(key).or_insert(1), &mut taken),
            };
            visit(ReadField { name: &name, number: None, value: value.as_bytes(), is_implied });
        }
    });
}

/// Returns whether a line may have a key with letters that no name can have.
pub(super) fn may_have_foreign_keys(line: &[u8]) -> bool {
    !line.is_ascii() || line.windows(2).any(|pair| pair == b"\\u")
}

/// Groups the values of a line by the name of their field. `labels` has the names of the stream's labels and the metadata.
fn by_name(line: &[u8], labels: &BTreeSet<String>) -> BTreeMap<String, Vec<KeyedValue>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for value in keyed_values(line) {
        let suffix = if labels.contains(&value.name) { "_extracted" } else { "" };
        groups.entry(format!("{}{suffix}", value.name)).or_default().push(value);
    }
    groups
}

/// Returns the index of the value that keeps the name of the field.
fn owner(name: &str, group: &[KeyedValue], wanted: Wanted<'_>) -> Option<usize> {
    let has_several_keys = group.iter().any(|other| other.key != group[0].key);
    let is_apart = |key: &str| match wanted {
        Wanted::Sample => has_several_keys || !key.is_ascii(),
        Wanted::Columns(has_column) => has_column(key),
    };
    let position = |is_owner: &dyn Fn(&KeyedValue) -> bool| group.iter().position(is_owner);
    position(&|value| value.key == name).or_else(|| position(&|value| value.key == value.name || !is_apart(&value.key)))
}

/// Takes the key with the next free number after `last`.
fn numbered(key: &str, last: &mut usize, taken: &mut BTreeSet<String>) -> String {
    loop {
        *last += 1;
        let name = format!("{key}#{last}");
        if taken.insert(name.clone()) {
            return name;
        }
    }
}
