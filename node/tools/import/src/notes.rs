//! Collects the differences between a configuration of Promtail and its translation.

use std::collections::BTreeSet;

use logmesh_settings::yaml::Node;

use super::Labels;
use super::yaml::{entries, is_set, scalar};

/// The differences so far.
#[derive(Default)]
pub(super) struct Notes {
    /// The differences that affect records, each once.
    pub(super) warnings: Vec<String>,
    /// The same as a set.
    known: BTreeSet<String>,
    /// The keys that concern only Promtail's process, or its connection to Loki.
    pub(super) unneeded: BTreeSet<String>,
    /// The job that is being translated.
    pub(super) job: Option<String>,
}

impl Notes {
    pub(super) fn left_out(&mut self, what: &str, why: &str) {
        self.add("not translated", what, why);
    }

    pub(super) fn changed(&mut self, what: &str, how: &str) {
        self.add("changed", what, how);
    }

    pub(super) fn unknown(&mut self, key: &str) {
        self.left_out(key, "Logmesh has no such key");
    }

    pub(super) fn unneeded(&mut self, key: &str) {
        self.unneeded.insert(key.to_owned());
    }

    /// Returns the pairs of a map of strings, in which null is empty. Notes all other entries.
    pub(super) fn labels(&mut self, what: &str, map: &Node) -> Labels {
        let mut labels = Labels::new();
        for (name, value) in entries(map) {
            if super::yaml::is_map(map) && (scalar(value).is_some() || !is_set(value)) {
                labels.insert(name.to_owned(), scalar(value).unwrap_or_default().to_owned());
            } else {
                self.left_out(&format!("{name} in {what}"), "it is not of the form `name: text`");
            }
        }
        labels
    }

    fn add(&mut self, kind: &str, what: &str, why: &str) {
        let job = self.job.as_ref().map_or(String::new(), |name| format!("job {name}: "));
        let warning = format!("{kind}: {job}{what}; {why}").replace(['\r', '\n'], " ");
        if self.known.insert(warning.clone()) {
            self.warnings.push(warning);
        }
    }
}
