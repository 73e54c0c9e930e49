//! Decides for the stage `fields` which of several keys with one name gives its label, such as `user.id` or `user_id`.

use std::collections::BTreeMap;

use super::json::KeyedValue;
use super::labels::RowLabels;

/// Corrects the labels that were extracted from `values`, which have their first values. One of the `chosen` keys comes first, then
/// the key that is spelt like the label. A key with a dot comes before the nested field that is spelt like it.
#[cold]
pub(super) fn choose(values: &[KeyedValue], chosen: &[String], row: &mut RowLabels<'_>) {
    let mut groups = BTreeMap::<&str, Vec<&KeyedValue>>::new();
    values.iter().for_each(|value| groups.entry(&value.name).or_default().push(value));
    let rank =
        |it: &KeyedValue| if chosen.contains(&it.key) { (0, it.depth) } else { (1, usize::from(it.key != it.name)) };
    for (name, rivals) in groups.iter().filter(|(_, rivals)| rivals.len() > 1) {
        let Some(best) = rivals.iter().min_by_key(|rival| rank(rival)) else { continue };
        // An earlier stage may have set the label, or have chosen a key.
        let replaced = if chosen.contains(&best.key) { &rivals[..] } else { &rivals[..1] };
        row.replace_parsed(name, |value| replaced.iter().any(|rival| rival.value == value), &best.value);
    }
}
