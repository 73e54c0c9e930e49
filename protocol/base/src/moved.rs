//! Marks the streams whose labels have partly become metadata, so that selectors can match a record by the labels with
//! which it was sent.

use std::collections::BTreeSet;

use crate::record::{Labels, metadata_pairs};

/// The label that lists, with commas, the labels that have become metadata. It counts for no limit.
pub const MOVED_LABELS: &str = "logmesh_moved";

/// Adds `names` to the mark of a stream.
pub fn mark<'a>(labels: &'a Labels, names: impl IntoIterator<Item = &'a str>) -> Labels {
    let names = BTreeSet::from_iter(names.into_iter().chain(listed(labels)));
    let list = Vec::from_iter(names).join(",");
    with_list(labels.iter(), if list.len() > LIST_BYTES_MAX { ANY } else { &list })
}

/// Returns whether a stream lacks a label with which its records may have been sent.
pub fn may_lack(labels: &Labels, name: &str) -> bool {
    labels.value(MOVED_LABELS).is_some_and(|mark| covers(mark, name)) && labels.value(name).is_none()
}

/// Returns whether the streams with this value of [`MOVED_LABELS`] may have the label `name` as metadata.
pub fn covers(mark: &str, name: &str) -> bool {
    mark.split(',').any(|moved| moved == name || moved == ANY)
}

/// Returns the value of a moved label among the metadata of a record.
pub fn value<'a>(pairs: &[(&str, &'a str)], name: &str) -> Option<&'a str> {
    let with = |prefix: &str| pairs.iter().find(|(other, _)| other.strip_prefix(prefix) == Some(name));
    // The label has a prefix if the record has other metadata of its name.
    with("").map(|plain| with(PREFIX).unwrap_or(plain).1)
}

/// Returns the labels with which a record was sent, or `None` if they are those of its stream. The labels that its metadata
/// does not have stay in the mark.
pub fn as_sent(labels: &Labels, metadata: &[u8]) -> Option<Labels> {
    labels.value(MOVED_LABELS)?;
    let (pairs, mut found, mut missing) = (metadata_pairs(metadata), Vec::new(), Vec::new());
    for name in listed(labels) {
        match value(&pairs, name) {
            Some(value) => found.push((name, value)),
            None => missing.push(name),
        }
    }
    let others = pairs.iter().copied().take(if missing.contains(&ANY) { usize::MAX } else { 0 });
    Some(with_list(others.chain(found).chain(labels.iter()), &missing.join(",")))
}

fn listed(labels: &Labels) -> impl Iterator<Item = &str> {
    labels.value(MOVED_LABELS).into_iter().flat_map(|list| list.split(','))
}

fn with_list<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>, list: &'a str) -> Labels {
    Labels::new(pairs.chain([(MOVED_LABELS, list)]).map(|(name, value)| (name.to_owned(), value.to_owned())))
}

/// The prefix of a moved label whose name the metadata has already.
pub const PREFIX: &str = "label_";
/// Stands for any label in the mark: the names are too many, or could not be read.
pub const ANY: &str = "*";
/// Maximum size of the list in the mark.
const LIST_BYTES_MAX: usize = 1024;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::put_metadata;

    #[test]
    fn a_record_gets_the_labels_back_that_its_metadata_has() {
        let (labels, mut metadata) = (Labels::new([("app".to_owned(), "web".to_owned())]), Vec::new());
        [("a", "1"), ("b", "own"), ("label_b", "2")]
            .iter()
            .for_each(|(name, it)| put_metadata(&mut metadata, name, it));
        let long = "n".repeat(LIST_BYTES_MAX + 1);
        for (names, expected, lacks_c) in [
            (&["a"][..], r#"{a="1", app="web"}"#, false),
            (&["b", "c"], r#"{app="web", b="2", logmesh_moved="c"}"#, true),
            (&[&long], r#"{a="1", app="web", b="own", label_b="2", logmesh_moved="*"}"#, true),
        ] {
            let sent = as_sent(&mark(&labels, names.iter().copied()), &metadata).unwrap();
            assert_eq!((sent.to_string().as_str(), may_lack(&sent, "c")), (expected, lacks_c));
        }
        assert_eq!(as_sent(&mark(&labels, []), &metadata), None);
    }
}
