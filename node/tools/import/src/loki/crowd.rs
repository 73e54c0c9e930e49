//! Divides the entries of one nanosecond with filters, because time cannot page through more of them than Loki returns at once.

use std::collections::{BTreeMap, BTreeSet};

use logmesh_analysis::editing::STAGE_NAMES;

use super::page::Entry;
use super::reader::is_identifier;

/// Tests whether a text has a character at a position, and whether that is at least `least`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Split {
    /// A label or a field of the metadata; `None` for the line.
    field: Option<String>,
    position: usize,
    least: char,
}

impl Split {
    /// Returns the test that divides the entries most evenly. Returns `None` if no test divides them.
    pub(super) fn of(entries: &[Entry]) -> Option<Self> {
        let names = entries.iter().flat_map(|entry| entry.labels.keys().chain(entry.metadata.keys()));
        let is_usable = |name: &&str| is_identifier(name) && !STAGE_NAMES.contains(name);
        let names: BTreeSet<&str> = names.map(String::as_str).filter(is_usable).collect();
        let mut best: Option<(usize, Self)> = None;
        for field in names.into_iter().map(Some).chain([None]) {
            let mut texts: Vec<_> = entries.iter().map(|entry| text(entry, field).chars()).collect();
            for position in 0..POSITIONS_MAX {
                let mut counts = BTreeMap::<char, usize>::new();
                texts.retain_mut(|text| text.next().map(|c| *counts.entry(c).or_default() += 1).is_some());
                let mut passed = 0;
                for (least, count) in counts.into_iter().rev() {
                    passed += count;
                    // Later positions win ties, because the last digits of counters also divide the entries beyond the page.
                    let smaller = passed.min(entries.len() - passed);
                    if smaller > 0 && best.as_ref().is_none_or(|(most, _)| smaller >= *most) {
                        best = Some((smaller, Self { field: field.map(str::to_owned), position, least }));
                    }
                }
                if texts.is_empty() {
                    break;
                }
            }
        }
        best.map(|(_, split)| split)
    }

    /// Returns the stage of LogQL that keeps the entries that pass the test, or else those that fail it.
    pub(super) fn stage(&self, passes: bool) -> String {
        // RE2 allows no larger count.
        let skipped = ".{1000}".repeat(self.position / 1000) + &format!(".{{{}}}", self.position % 1000);
        let regex = format!("(?s)^{skipped}[\\x{{{:x}}}-\\x{{10ffff}}]", u32::from(self.least));
        match (&self.field, passes) {
            (None, true) => format!(" |~ `{regex}`"),
            (None, false) => format!(" !~ `{regex}`"),
            (Some(name), true) => format!(" | {name}=~`{regex}.*`"),
            (Some(name), false) => format!(" | {name}!~`{regex}.*`"),
        }
    }
}

fn text<'a>(entry: &'a Entry, field: Option<&str>) -> &'a str {
    match field {
        None => &entry.line,
        Some(name) => entry.labels.get(name).or(entry.metadata.get(name)).map_or("", String::as_str),
    }
}

/// Maximum number of characters at the start of a text that are compared.
const POSITIONS_MAX: usize = 16_000;

#[cfg(test)]
mod tests {
    use proptest::collection::btree_set;
    use proptest::prelude::{prop_assert, proptest};

    use super::*;

    proptest! {
        #[test]
        fn different_entries_are_divided_by_their_stage(texts in btree_set(("[a`\n€]{0,3}", "[01]{0,2}"), 2..20)) {
            let entry = |(line, id)| Entry { line, metadata: [("id".into(), id)].into(), ..Entry::default() };
            let entries: Vec<Entry> = texts.into_iter().map(entry).collect();
            let split = Split::of(&entries).unwrap();
            let regex = regex::Regex::new(split.stage(true).split('`').nth(1).unwrap()).unwrap();
            let passed = entries.iter().filter(|entry| regex.is_match(text(entry, split.field.as_deref()))).count();
            prop_assert!((1..entries.len()).contains(&passed));
        }
    }

    #[test]
    fn equal_entries_cannot_be_divided() {
        assert_eq!(Split::of(&vec![Entry { line: "same".into(), ..Entry::default() }; 2]), None);
    }
}
