//! Handles the keys of a line that parsers give one name, such as `user.id` and `user_id`, or any two words of equal length
//! in another script than Latin. Only the first of their values is read, so a comparison must say that it lacks the others.

use std::collections::{BTreeMap, BTreeSet};

use logmesh_base::record::metadata_pairs;
use logmesh_logql::{KeyedValue, keyed_values};

use super::{Parameter, Samples, Unmatched};
use crate::words::foreign_label;

/// Returns the `parsed` fields of a line, and a [`SHARED_NAME`] for each that hides another value. A key that the query has
/// extracted under its own label gives up the name of the parsers. `forms` are the line before and after the stages.
pub(super) fn told_apart(parsed: &[(String, String)], forms: &[&[u8]]) -> Vec<(String, String)> {
    let forms = Vec::from_iter(forms.iter().map(|line| by_name(line)));
    let names = BTreeSet::from_iter(parsed.iter().map(|(name, _)| name.as_str()));
    let has_label = |key: &str| foreign_label(key).is_some_and(|label| names.contains(label.as_str()));
    let mut fields = Vec::new();
    for (name, value) in parsed {
        let spellings = [name.as_str(), name.strip_suffix("_extracted").unwrap_or(name)];
        let mut groups = spellings.iter().flat_map(|name| forms.iter().filter_map(|groups| groups.get(*name)));
        // A stage may have changed the field, or have read it from elsewhere.
        let Some(group) = groups.find(|group| group.iter().any(|it| it.value == *value)) else {
            fields.push((name.clone(), value.clone()));
            continue;
        };
        let mut rivals = group.iter().filter(|rival| !has_label(&rival.key));
        let Some(first) = rivals.next() else { continue };
        // A nested key can be spelt like one with a dot.
        let is_hidden = |it: &KeyedValue| it.value != first.value && (it.key != first.key || it.key.contains('.'));
        fields.push((name.clone(), first.value.clone()));
        fields.extend(rivals.any(is_hidden).then(|| (SHARED_NAME.to_owned(), name.clone())));
    }
    fields
}

/// Returns a report if a line of either set has several keys with the name of a field that `is_used`.
pub(super) fn shared(samples: &Samples, is_used: impl Fn(&str) -> bool) -> Option<Unmatched> {
    let sources = samples.0.iter().flat_map(|sample| sample.lines()).flat_map(|line| &line.fields);
    let mut marks = sources.flat_map(|(_, pairs)| metadata_pairs(pairs)).filter(|(name, _)| *name == SHARED_NAME);
    let (_, name) = marks.find(|(_, name)| is_used(name))?;
    let advice = r#"give those in other scripts to --fields, or name them in the query, as in | json id=`["user.id"]`"#;
    let summary = format!("several keys have the name {name}, and only the first is read; {advice}");
    Some(Unmatched::new(Parameter::Query, name, summary))
}

fn by_name(line: &[u8]) -> BTreeMap<String, Vec<KeyedValue>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    keyed_values(line).into_iter().for_each(|value| groups.entry(value.name.clone()).or_default().push(value));
    groups
}

/// The name of a pair that is no field. Its value is a name that several keys of the line have.
pub(super) const SHARED_NAME: &str = "#shared";
