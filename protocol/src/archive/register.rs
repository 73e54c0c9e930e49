//! The register: for each hour that a node may have offloaded, how many batches the archive has at least, and since when.
//!
//! One policy holds 32 days of a class, so a century fits into the table. Concurrent changes of a policy replace each other.
//! Therefore, each node remembers the greatest number that it has seen for each hour, and writes it again
//! before it saves the policy.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{Hour, Registered};
use crate::codec;
use crate::policy::{PolicyRow, PolicyTable};
use crate::segment::{Class, Window};
use crate::time::Timestamp;

/// The register as one node knows it.
#[derive(Debug, Default)]
pub(crate) struct Register {
    known: BTreeMap<Hour, Registered>,
    /// The entries in the table of policies.
    published: BTreeMap<Hour, Registered>,
    /// The policies from which `published` was read.
    texts: BTreeMap<String, String>,
    /// The first hours of the policies that may lack something of `known`.
    outdated: BTreeSet<Hour>,
}

impl Register {
    /// Reads the policies that have changed. A malformed one has no entries.
    pub(super) fn adopt(&mut self, table: &PolicyTable) {
        for (key, text) in table.with_prefix(PREFIX) {
            let is_new = self.texts.get(key).is_none_or(|known| known != text);
            let Some(first) = is_new.then(|| read_key(key)).flatten() else { continue };
            self.published.extract_if(page(first), |_, _| true).for_each(drop);
            for (hour, entry) in read_entries(first, text) {
                self.published.insert(hour, entry);
                self.raise(hour, entry);
            }
            self.texts.insert(key.to_owned(), text.to_owned());
            self.outdated.insert(first);
        }
    }

    /// Notes that the archive has at least this many batches of an hour. For equal numbers, the earlier time wins.
    pub(crate) fn raise(&mut self, hour: Hour, entry: Registered) {
        let known = self.entry(hour);
        if (entry.batches, Reverse(entry.second)) > (known.batches, Reverse(known.second)) {
            self.known.insert(hour, entry);
            self.outdated.insert(first_of(hour));
        }
    }

    /// Returns the entry of an hour, or one without batches.
    pub(crate) fn entry(&self, hour: Hour) -> Registered {
        self.known.get(&hour).copied().unwrap_or_default()
    }

    /// Tells whether the policies have all that this node knows about an hour.
    pub(crate) fn is_published(&self, hour: Hour) -> bool {
        self.published.contains_key(&hour) && self.published.get(&hour) == self.known.get(&hour)
    }

    /// Returns the entries from the window `first` to `last`, in order of their classes.
    pub(crate) fn between(&self, first: Window, last: Window) -> impl Iterator<Item = (Hour, u64)> {
        let next = move |class: Class| self.known.range(Hour { class, window: Window(0) }..).next();
        let classes = std::iter::successors(next(Class(0)), move |(hour, _)| next(Class(hour.class.0.checked_add(1)?)));
        let of_class = move |class| self.known.range(Hour { class, window: first }..=Hour { class, window: last });
        let classes = classes.filter(move |_| first <= last);
        classes.flat_map(move |(hour, _)| of_class(hour.class)).map(|(hour, entry)| (*hour, entry.batches))
    }

    /// Returns the policies that restore lost entries and add new ones. Forgets the entries that have left the policies
    /// after their hours became `is_past`.
    pub(crate) fn publish(
        &mut self,
        table: &PolicyTable,
        now: Timestamp,
        is_past: impl Fn(Hour) -> bool,
    ) -> Vec<PolicyRow> {
        let mut rows = Vec::new();
        for first in std::mem::take(&mut self.outdated) {
            let is_over = |hour: &Hour, _: &mut Registered| !self.published.contains_key(hour) && is_past(*hour);
            self.known.extract_if(page(first), is_over).for_each(drop);
            if !self.known.range(page(first)).eq(self.published.range(page(first))) {
                rows.extend(self.row(table, first, now));
                self.outdated.insert(first);
            }
        }
        rows
    }

    /// Removes the hours of a class before `window`, whose objects are deleted. Returns the changed policies.
    pub(crate) fn clear(&mut self, table: &PolicyTable, before: Hour, now: Timestamp) -> Vec<PolicyRow> {
        let cleared = self.known.extract_if(Hour { window: Window(0), ..before }..before, |_, _| true);
        let pages: BTreeSet<Hour> = cleared.map(|(hour, _)| first_of(hour)).collect();
        pages.into_iter().filter_map(|first| self.row(table, first, now)).collect()
    }

    /// Returns none if the table is full.
    fn row(&self, table: &PolicyTable, first: Hour, now: Timestamp) -> Option<PolicyRow> {
        let entry = |(hour, it): (&Hour, &Registered)| {
            format!("{}:{}:{}", hour.window.0 - first.window.0, it.batches, it.second)
        };
        let entries: Vec<String> = self.known.range(page(first)).map(entry).collect();
        table.put(&format!("{PREFIX}{}/{}", first.class.0, first.window.0), entries.join(" "), None, now).ok()
    }
}

/// Returns a text that changes with the register in a table, or none if the table has no register.
pub fn register_digest(table: &PolicyTable) -> Option<String> {
    let pages = table.with_prefix(PREFIX).filter_map(|(key, _)| Some((key, table.row(key)?.version)));
    let pages = Some(Vec::from_iter(pages)).filter(|pages| !pages.is_empty())?;
    Some(format!("{:032x}", u128::from_le_bytes(codec::digest(&codec::encode(0, &pages)))))
}

fn read_key(key: &str) -> Option<Hour> {
    let (class, window) = key[PREFIX.len()..].split_once('/')?;
    let hour = Hour { class: Class(class.parse().ok()?), window: Window(window.parse().ok()?) };
    (hour == first_of(hour)).then_some(hour)
}

fn read_entries(first: Hour, text: &str) -> impl Iterator<Item = (Hour, Registered)> {
    text.split(' ').filter_map(move |entry| {
        let (offset, rest) = entry.split_once(':')?;
        let (batches, second) = rest.split_once(':')?;
        let offset = offset.parse().ok().filter(|offset| *offset < PAGE_HOURS)?;
        let hour = Hour { window: Window(first.window.0.checked_add(offset)?), ..first };
        let batches = batches.parse().ok().filter(|batches| *batches > 0)?;
        Some((hour, Registered { batches, second: second.parse().ok()? }))
    })
}

/// Returns the first hour in the policy of `hour`.
fn first_of(hour: Hour) -> Hour {
    Hour { window: Window(hour.window.0 / PAGE_HOURS * PAGE_HOURS), ..hour }
}

fn page(first: Hour) -> std::ops::RangeInclusive<Hour> {
    first..=Hour { window: Window(first.window.0.saturating_add(PAGE_HOURS - 1)), ..first }
}

const PREFIX: &str = "archive/hours/";
/// Number of hours in one policy. Part of the format.
const PAGE_HOURS: u32 = 32 * 24;

#[cfg(test)]
mod tests {
    use super::*;

    fn hour(class: u8, window: u32) -> Hour {
        Hour { class: Class(class), window: Window(window) }
    }

    fn publish(register: &mut Register, table: &mut PolicyTable, past: u32) {
        table.merge(register.publish(table, Timestamp::default(), |hour| hour.window.0 < past));
        register.adopt(table);
    }

    #[test]
    fn the_rows_do_not_change_and_malformed_entries_are_ignored() {
        let rows = [("archive/hours/7/768", "0:5:1 2:0:1 x 768:1:1 767:9:1"), ("archive/hours/7/5", "0:1:1")];
        let (mut register, mut table) = (Register::default(), PolicyTable::from_iter(rows));
        register.adopt(&table);
        for (batches, second) in [(1, 3), (2, 8), (2, 7), (2, 9), (1, 1)] {
            register.raise(hour(255, 1), Registered { batches, second });
        }
        assert!(register.is_published(hour(7, 768)) && !register.is_published(hour(255, 1)));
        publish(&mut register, &mut table, 0);
        assert_eq!(table.get("archive/hours/255/0"), Some("1:2:7"));
        let between = |first, last| register.between(Window(first), Window(last)).collect::<Vec<_>>();
        assert_eq!(between(0, u32::MAX), [(hour(7, 768), 5), (hour(7, 1535), 9), (hour(255, 1), 2)]);
        assert_eq!((between(769, 1535), between(9, 1)), (vec![(hour(7, 1535), 9)], vec![]));
    }

    #[test]
    fn an_entry_that_a_concurrent_change_has_replaced_returns_until_its_hour_is_past() {
        let (mut register, mut table) = (Register::default(), PolicyTable::default());
        [1, 2, 3].into_iter().for_each(|window| register.raise(hour(0, window), Registered { batches: 5, second: 1 }));
        publish(&mut register, &mut table, 0);
        table.merge(table.put("archive/hours/0/0", "3:4:1 4:1:1".to_owned(), None, Timestamp::default()));
        register.adopt(&table);
        assert!(!register.is_published(hour(0, 3)));
        publish(&mut register, &mut table, 2);
        assert_eq!(table.get("archive/hours/0/0"), Some("2:5:1 3:5:1 4:1:1"));
        table.merge(register.clear(&table, hour(0, 4), Timestamp::default()));
        register.adopt(&table);
        publish(&mut register, &mut table, 4);
        assert_eq!(table.get("archive/hours/0/0"), Some("4:1:1"));
    }
}
