//! Reads the answer to a log query.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;

/// The entries of an answer.
pub(super) struct Page {
    /// In the order of the answer.
    pub(super) entries: Vec<Entry>,
    /// Whether the range may have more entries. If so, none of them is earlier than the latest in this page.
    pub(super) is_full: bool,
}

/// A log entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) labels: Arc<Fields>,
    pub(super) nanos: i64,
    pub(super) line: String,
    /// With the names that a query shows.
    pub(super) metadata: Fields,
}

pub(super) type Fields = BTreeMap<String, String>;

/// The field `data` of an answer with streams.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Streams {
    result: Option<Vec<Stream>>,
    #[serde(default)]
    encoding_flags: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct Stream {
    stream: Fields,
    values: Vec<Value>,
}

#[derive(Deserialize)]
struct Value {
    nanos: String,
    line: String,
    #[serde(default)]
    categories: Option<Categories>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Categories {
    #[serde(default)]
    structured_metadata: Option<Fields>,
}

impl Streams {
    /// Returns whether the answer has entries whose metadata may be among their labels.
    pub(super) fn is_merged(&self) -> bool {
        self.result.iter().flatten().next().is_some()
            && !self.encoding_flags.iter().flatten().any(|flag| flag == CATEGORIZE_LABELS)
    }

    /// Returns all entries, or `None` if a timestamp is not a number.
    pub(super) fn into_entries(self) -> Option<Vec<Entry>> {
        let mut entries = Vec::new();
        for Stream { stream, values } in self.result.into_iter().flatten() {
            let labels = Arc::new(stream);
            for Value { nanos, line, categories } in values {
                let metadata = categories.unwrap_or_default().structured_metadata.unwrap_or_default();
                entries.push(Entry { labels: labels.clone(), nanos: nanos.parse().ok()?, line, metadata });
            }
        }
        Some(entries)
    }
}

impl Entry {
    /// Returns the metadata as its sender wrote it. A query adds `_extracted` to a name that the stream also has.
    pub(super) fn sent_metadata(&self) -> impl Iterator<Item = (&str, &str)> {
        let was_renamed = |bare: &&str| self.labels.contains_key(*bare) && !self.metadata.contains_key(*bare);
        self.metadata.iter().map(move |(name, value)| {
            (name.strip_suffix("_extracted").filter(was_renamed).unwrap_or(name), value.as_str())
        })
    }
}

/// The encoding flag that keeps metadata apart from labels.
pub(super) const CATEGORIZE_LABELS: &str = "categorize-labels";
