//! Retention classes: how long the segments of a class are kept, and how much disk space they may take on each node.
//! Only this module reads and writes their rows in the table of policies. A malformed row deletes nothing.
//!
//! A node that exceeds a budget must not drop its copies alone: repair would fetch them again, and queries expect an
//! origin to have its segments. Instead, it publishes an *eviction*: the first window of the class that all nodes keep.
//! An eviction applies only to the version of the class for which it was made. So a node that has missed the raise of a
//! budget cannot make the others delete anything.
//!
//! One node can hold much more than the others because of its zone or its weight. So it first reports a *shortage*, and
//! only a second node that exceeds the budget evicts the windows that neither can keep. A node needs no second one if the
//! records that it has accepted itself exceed the budget, and it has not released them. A node does none of this while
//! it can shed segments to nodes with room.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::codec;
use crate::id::NodeId;
use crate::policy::{PolicyRow, PolicyTable};
use crate::segment::{Class, Window};
use crate::time::Timestamp;

/// The classes that operators have defined, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Definitions(BTreeMap<String, Definition>);

/// One class, as all nodes know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Definition {
    /// The number in the ids of its segments.
    pub class: Class,
    /// The terms that the operator wants.
    pub wanted: Terms,
    /// The terms that applied at the last change. With them, even a new node knows that `wanted` needs a notice period.
    pub(crate) previous: Terms,
    pub(crate) version: u64,
    /// How often an eviction was withdrawn.
    withdrawals: u64,
    /// Nodes delete and refuse earlier windows because of the budget.
    pub kept_from: Window,
    /// Earlier windows may lack records because of this or an earlier budget. Never before `kept_from`.
    pub evicted_before: Window,
    /// The greatest shortage that a node has reported for this version.
    pub(crate) shortage: Option<Shortage>,
}

/// The report of a node that exceeds a budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shortage {
    pub(crate) node: NodeId,
    /// The first window that the node can keep.
    pub(crate) first: Window,
}

/// The limits of a class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// How long a segment is kept after the end of its window. The default class uses `mesh.retention` instead.
    pub retention: Duration,
    /// Maximum size of the sealed segments on each node.
    pub budget_bytes: Option<u64>,
    /// How long the [archive](crate::archive) keeps a segment after the end of its window. With it, `retention` and the budget
    /// only say when nodes offload. Stored separately, because earlier releases lack it.
    #[serde(skip)]
    pub archive: Option<Duration>,
}

impl Definitions {
    /// Reads the classes from the policies.
    pub fn of(table: &PolicyTable) -> Self {
        let rows = table.with_prefix(CLASS);
        let read: Vec<_> =
            rows.filter_map(|(key, _)| Some((&key[CLASS.len()..], Definition::read(table, key)?))).collect();
        let combined = read.iter().map(|(name, definition)| {
            let twins = read.iter().filter(|(other, twin)| twin.class == definition.class && other != name);
            ((*name).to_owned(), twins.fold(*definition, |all, (_, twin)| all.shared_with(twin)))
        });
        Self(combined.collect())
    }

    /// Returns the class with this name.
    pub fn named(&self, name: &str) -> Option<&Definition> {
        self.0.get(name)
    }

    /// Returns all classes in order of their names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Definition)> {
        self.0.iter().map(|(name, definition)| (name.as_str(), definition))
    }

    /// Returns the number of the class `name`, or a free one. Returns none if all are taken. The number depends on the
    /// name, so that nodes rarely give one number to two classes during a partition.
    pub(crate) fn number_for(&self, name: &str) -> Option<Class> {
        if name == DEFAULT_NAME {
            return Some(Class::DEFAULT);
        }
        let first = codec::digest(name.as_bytes())[0];
        let is_free = |class: &Class| *class != Class::DEFAULT && self.0.values().all(|known| known.class != *class);
        let free = || (0..=u8::MAX).map(|step| Class(first.wrapping_add(step))).find(is_free);
        self.named(name).map(|known| known.class).or_else(free)
    }
}

impl Definition {
    /// Returns the key and the value of the policy that defines a class.
    pub fn encode(name: &str, class: Class, wanted: Terms, previous: Terms) -> (String, String) {
        let value = format!("{} {} {}", class.0, wanted.encode(), previous.encode());
        (format!("{CLASS}{name}"), value + &Terms::encode_archives(&[wanted, previous]))
    }

    /// Returns the keys and values of rows without versions, from which a forwarder reads the wanted terms and the eviction.
    pub fn summary(self, name: &str) -> Vec<(String, String)> {
        let evictions = Self { version: 0, ..self }.eviction_rows().map(|row| (row.key, row.value.unwrap_or_default()));
        [Self::encode(name, self.class, self.wanted, self.wanted)].into_iter().chain(evictions).collect()
    }

    /// Returns the longest term of the archive that may still apply.
    pub fn archive_max(&self) -> Option<Duration> {
        self.wanted.archive.max(self.previous.archive)
    }

    /// Returns the rows that evict all windows before `window`.
    pub fn eviction(&self, window: Window) -> [PolicyRow; 2] {
        Self { kept_from: window, evicted_before: window, ..*self }.eviction_rows()
    }

    /// Returns the row that replaces the reported shortage, or none if the table is full.
    pub(crate) fn report(&self, table: &PolicyTable, shortage: Shortage, now: Timestamp) -> Option<PolicyRow> {
        let value = format!("{} {} {}", self.version, shortage.first.0, shortage.node);
        table.put(&format!("{SHORTAGE}{}", self.class.0), value, None, now).ok()
    }

    /// Returns the rows that withdraw an eviction of future windows, which only a wrong clock can have made.
    pub(crate) fn withdrawal(&self, now: Window) -> [PolicyRow; 2] {
        let withdrawals = self.withdrawals.saturating_add(1);
        Self { kept_from: Window(0), evicted_before: now, withdrawals, ..*self }.eviction_rows()
    }

    /// Returns the rows that say that the windows from `first` on have their records again, or none if nothing changes.
    pub fn restoration(&self, first: Window) -> Option<[PolicyRow; 2]> {
        let (evicted_before, withdrawals) = (first.max(self.kept_from), self.withdrawals.saturating_add(1));
        (evicted_before < self.evicted_before).then(|| Self { evicted_before, withdrawals, ..*self }.eviction_rows())
    }

    /// Writes numbers with a fixed width, so that the latest window is the greatest value and wins.
    fn eviction_rows(self) -> [PolicyRow; 2] {
        let evicted = format!("{:010}", self.evicted_before.0);
        let kept = format!("{:020} {:010}", self.version, self.kept_from.0);
        let rows = [(EVICTED, evicted), (KEPT, kept)]
            .map(|(key, value)| PolicyRow::new(format!("{key}{}", self.class.0), value));
        rows.map(|row| PolicyRow { generation: self.withdrawals, ..row })
    }

    fn read(table: &PolicyTable, key: &str) -> Option<Self> {
        let version = u64::try_from(table.row(key)?.version.as_nanos()).ok()?;
        let mut words = table.get(key)?.split(' ');
        let class = Class(words.next()?.parse().ok()?);
        let (wanted, previous) = (Terms::decode(words.next()?)?, Terms::decode(words.next()?)?);
        let (wanted, previous) = (wanted.with_archive(words.next())?, previous.with_archive(words.next())?);
        let window = |key: &str, prefix: &str| {
            let text = table.get(&format!("{key}{}", class.0)).and_then(|text| text.strip_prefix(prefix));
            Window(text.and_then(|text| text.parse().ok()).unwrap_or(0))
        };
        let evicted_before = window(EVICTED, "");
        let kept_from = window(KEPT, &format!("{version:020} ")).min(evicted_before);
        let generations =
            [EVICTED, KEPT].map(|key| table.row(&format!("{key}{}", class.0)).map_or(0, |row| row.generation));
        let withdrawals = generations[0].max(generations[1]);
        // The rows travel separately. Until both are withdrawn, neither counts.
        let kept_from = if generations[0] == generations[1] { kept_from } else { Window(0) };
        let shortage = table.get(&format!("{SHORTAGE}{}", class.0)).and_then(|text| Shortage::decode(text, version));
        Some(Self { class, wanted, previous, version, withdrawals, kept_from, evicted_before, shortage })
    }

    /// Combines two classes that got the same number during a partition. Their segments cannot be told apart, so both
    /// get the longer retention and no budget.
    fn shared_with(self, twin: &Self) -> Self {
        Self {
            wanted: Terms { budget_bytes: None, ..self.wanted.widest(twin.wanted) },
            previous: self.previous.widest(twin.previous),
            version: self.version.wrapping_add(twin.version),
            kept_from: Window(0),
            shortage: None,
            ..self
        }
    }
}

impl Shortage {
    /// Returns none if the report is about another version of the class.
    fn decode(text: &str, version: u64) -> Option<Self> {
        let (first, node) = text.strip_prefix(&format!("{version} "))?.split_once(' ')?;
        Some(Self { node: node.parse().ok()?, first: Window(first.parse().ok()?) })
    }
}

impl Terms {
    /// The terms of a class that a node does not know.
    pub const UNLIMITED: Self = Self { retention: Duration::from_secs(u64::MAX), budget_bytes: None, archive: None };

    /// Returns how long the nodes or the archive keep a segment after the end of its window.
    pub fn life(self) -> Duration {
        self.retention.max(self.archive.unwrap_or_default())
    }

    /// Returns terms that keep everything that either of the two keeps.
    pub fn widest(self, other: Self) -> Self {
        let budget_bytes = self.budget_bytes.zip(other.budget_bytes).map(|(one, other)| one.max(other));
        Self { retention: self.retention.max(other.retention), budget_bytes, archive: self.archive.max(other.archive) }
    }

    pub(crate) fn encode(self) -> String {
        let budget = self.budget_bytes.map(|bytes| bytes.to_string());
        format!("{}/{}", self.retention.as_secs(), budget.unwrap_or_default())
    }

    pub(crate) fn decode(text: &str) -> Option<Self> {
        let (seconds, budget) = text.split_once('/')?;
        let retention = Duration::from_secs(seconds.parse().ok()?);
        Some(Self { retention, budget_bytes: budget.parse().ok(), archive: None })
    }

    /// Returns the words at the end of a row that give the archive's terms, if there is any. Earlier releases ignore them.
    pub(crate) fn encode_archives(all: &[Self]) -> String {
        let words = all.iter().map(|terms| format!(" {}", terms.archive.unwrap_or_default().as_secs()));
        if all.iter().any(|terms| terms.archive.is_some()) { words.collect() } else { String::new() }
    }

    /// Adds one word of [`Terms::encode_archives`].
    pub(crate) fn with_archive(self, word: Option<&str>) -> Option<Self> {
        let seconds: u64 = word.map_or(Some(0), |word| word.parse().ok())?;
        Some(Self { archive: (seconds > 0).then(|| Duration::from_secs(seconds)), ..self })
    }
}

/// Returns the key of the row that says that a tenant may have records in a class. The row outlives the assignment.
pub fn used_key(tenant: &str, class: Class) -> String {
    format!("{USED}{tenant}/{}", class.0)
}

/// Returns each tenant with each class in which it may have records, apart from the default class.
pub fn used_classes(table: &PolicyTable) -> impl Iterator<Item = (&str, Class)> {
    table.with_prefix(USED).filter_map(|(key, _)| {
        let (tenant, class) = key[USED.len()..].rsplit_once('/')?;
        Some((tenant, Class(class.parse().ok()?)))
    })
}

/// The name of [`Class::DEFAULT`]. This class has a definition only if an operator has set its budget.
pub const DEFAULT_NAME: &str = "default";
const CLASS: &str = "retention/class/";
const USED: &str = "retention/used/";
const KEPT: &str = "retention/kept/";
const EVICTED: &str = "retention/evicted/";
const SHORTAGE: &str = "retention/shortage/";

#[cfg(test)]
mod tests {
    use super::*;

    fn read(table: &PolicyTable, name: &str) -> Definition {
        *Definitions::of(table).named(name).unwrap()
    }

    #[test]
    fn an_eviction_never_moves_back_and_ends_when_its_class_changes() {
        let mut table = PolicyTable::from_iter([("retention/class/a", "7 60/5 90/")]);
        let old = read(&table, "a");
        assert_eq!(Definition::encode("a", old.class, old.wanted, old.previous).1, "7 60/5 90/");
        table.merge([10, 9].into_iter().flat_map(|window| old.eviction(Window(window))));
        assert_eq!(read(&table, "a").kept_from, Window(10));
        table.merge(table.put("retention/class/a", "7 60/50 60/5".to_owned(), None, Timestamp::default()));
        table.merge(old.eviction(Window(11)));
        assert_eq!((read(&table, "a").kept_from, read(&table, "a").evicted_before), (Window(0), Window(11)));
    }

    #[test]
    fn a_shortage_can_shrink_and_ends_when_its_class_changes() {
        let mut table = PolicyTable::from_iter([("retention/class/a", "7 60/5 90/")]);
        for first in [Window(10), Window(9)] {
            let shortage = Shortage { node: NodeId::from_bytes([1; 32]), first };
            table.merge(read(&table, "a").report(&table, shortage, Timestamp::default()));
            assert_eq!(read(&table, "a").shortage, Some(shortage));
        }
        table.merge(table.put("retention/class/a", "7 60/50 60/5".to_owned(), None, Timestamp::default()));
        assert_eq!(read(&table, "a").shortage, None);
    }

    #[test]
    fn classes_with_one_number_get_the_longer_retention_and_no_budget() {
        let table =
            PolicyTable::from_iter([("retention/class/a", "7 60/5 60/5"), ("retention/class/b", "7 90/6 90/6")]);
        assert_eq!(read(&table, "a"), read(&table, "b"));
        assert_eq!(read(&table, "a").wanted, Terms { retention: Duration::from_secs(90), ..Terms::UNLIMITED });
    }

    #[test]
    fn the_terms_of_the_archive_follow_the_words_that_earlier_releases_read() {
        let class = read(&PolicyTable::from_iter([("retention/class/a", "7 60/5 90/ 600 0")]), "a");
        assert_eq!((class.wanted.life(), class.previous.archive), (Duration::from_secs(600), None));
        assert_eq!(Definition::encode("a", class.class, class.wanted, class.previous).1, "7 60/5 90/ 600 0");
    }

    #[test]
    fn a_new_class_gets_a_free_number() {
        let taken = |last: u8| (1..=last).map(|class| (format!("{CLASS}{class}"), format!("{class} 1/ 1/"))).collect();
        assert_eq!(Definitions::of(&taken(254)).number_for("new"), Some(Class(255)));
        let full = Definitions::of(&taken(255));
        assert_eq!(["new", "9"].map(|name| full.number_for(name)), [None, Some(Class(9))]);
    }
}
