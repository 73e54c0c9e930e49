//! The labels of a result series. Unlike the labels of a stream, they can have empty values: a series with `user=""`
//! differs from one without `user`.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// A sorted set of labels, some of which may be empty. It has the same encoding as the labels of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SeriesLabels(Vec<(String, String)>);

impl SeriesLabels {
    /// Creates labels from these pairs. If a name occurs more than once, the last pair is used.
    pub fn new(pairs: impl IntoIterator<Item = (String, String)>) -> Self {
        let sorted: BTreeMap<String, String> = pairs.into_iter().collect();
        Self(sorted.into_iter().collect())
    }

    /// Returns the value of the label `name`, if the series has it.
    pub fn value(&self, name: &str) -> Option<&str> {
        let at = self.0.binary_search_by(|(other, _)| other.as_str().cmp(name)).ok()?;
        Some(&self.0[at].1)
    }

    /// Returns the labels in the order of their names.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

impl fmt::Display for SeriesLabels {
    /// Prints the labels as a selector: `{app="web", user=""}`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (at, (name, value)) in self.iter().enumerate() {
            let comma = if at == 0 { "" } else { ", " };
            write!(f, "{comma}{name}={value:?}")?;
        }
        f.write_str("}")
    }
}
