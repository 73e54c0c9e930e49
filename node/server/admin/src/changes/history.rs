//! The latest changes, as rows of the policies.
//!
//! The table never forgets a removed key, so keys are reused. Each node writes to keys of its own, so that concurrent
//! changes do not overwrite each other's records.

use logmesh_api::changes::{Difference, PastChange};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::rfc3339;
use logmesh_runtime::policies::PolicyTable;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::subject::Subject;

/// The records in a table of policies.
pub(super) struct History<'a> {
    table: &'a PolicyTable,
    /// The keys and the records, the newest first. Can exceed [`RECORDS_MAX`] until the next change.
    records: Vec<(&'a str, Record)>,
}

/// A change that was made. Its JSON is the value of a policy.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Record {
    /// Greater than the ids of all records that its node knew, whatever the clocks show.
    pub(super) id: String,
    pub(super) time: Timestamp,
    pub(super) author: Author,
    /// The name of the node.
    pub(super) node: String,
    /// A [`Subject`]. It has no type here, because a later release may have written it.
    pub(super) subject: Value,
    pub(super) before: Option<String>,
    pub(super) after: Option<String>,
    /// The id of the record that this one has taken back.
    pub(super) undoes: Option<String>,
}

/// The client that makes a change.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Author {
    /// The name of the token or the person.
    pub user: String,
    /// The IP address.
    pub address: String,
}

impl<'a> History<'a> {
    /// Reads the records.
    pub(super) fn of(table: &'a PolicyTable) -> Self {
        let read = |(key, text): (&'a str, &str)| Some((key, serde_json::from_str::<Record>(text).ok()?));
        let mut records: Vec<_> = table.with_prefix(PREFIX).filter_map(read).collect();
        records.sort_by(|(_, first), (_, second)| second.id.cmp(&first.id));
        Self { table, records }
    }

    /// Returns the records for people, the newest first.
    pub(super) fn show(&self) -> Vec<PastChange> {
        self.kept().map(|it| PastChange { lost: self.is_lost(it), ..it.show(self.is_undone(it)) }).collect()
    }

    /// Returns the newest change that is neither an undo nor undone.
    pub(super) fn last(&self) -> Option<&Record> {
        self.kept().find(|record| record.undoes.is_none() && !self.is_undone(record))
    }

    /// Returns the records with the same subject as `record`, from the newest back to that one.
    pub(super) fn since<'r>(&'r self, record: &'r Record) -> impl Iterator<Item = &'r Record> {
        self.kept().filter(move |other| other.id >= record.id && other.subject == record.subject)
    }

    /// Returns the records that are newer than `record`.
    pub(super) fn after<'r>(&'r self, record: &'r Record) -> impl Iterator<Item = &'r Record> {
        self.kept().filter(move |other| other.id > record.id)
    }

    /// Returns the id for a new record of `node`. It follows the time, so that the changes on both sides of a partition
    /// get their real order.
    pub(super) fn next_id(&self, now: Timestamp, node: NodeId) -> String {
        let last = self.kept().next().and_then(|record| u64::from_str_radix(record.id.split('-').next()?, 16).ok());
        let now = u64::try_from(now.as_nanos()).unwrap_or(0);
        format!("{:016x}-{}", last.map_or(now, |last| now.max(last.saturating_add(1))), node.short())
    }

    /// Returns the key for a new record of `node`. With [`KEYS_MAX`] keys in the table, it can be one of another node.
    pub(super) fn free_key(&self, node: NodeId) -> String {
        let mut own = (0_usize..).map(|slot| format!("{PREFIX}{}/{slot}", node.short()));
        let own = own.find(|key| self.table.get(key).is_none()).expect("the table is finite");
        let rows = || self.table.rows().filter(|row| row.key.starts_with(PREFIX));
        if self.table.row(&own).is_some() || rows().count() < KEYS_MAX {
            return own;
        }
        rows().find(|row| row.value.is_none()).map_or(own, |row| row.key.clone())
    }

    /// Returns the keys of the records that must be removed after one more is added.
    pub(super) fn surplus_keys(&self) -> Vec<&'a str> {
        self.records.iter().skip(RECORDS_MAX - 1).map(|(key, _)| *key).collect()
    }

    /// Returns the time before which changes may be forgotten.
    pub(super) fn forgotten_before(&self) -> Option<Timestamp> {
        self.records.get(RECORDS_MAX - 1).map(|(_, record)| record.time)
    }

    /// Returns the records, the newest first.
    pub(super) fn kept(&self) -> impl Iterator<Item = &Record> {
        self.records.iter().take(RECORDS_MAX).map(|(_, record)| record)
    }

    /// Tells whether the next change of the subject was made on a node that did not know this one.
    fn is_lost(&self, record: &Record) -> bool {
        let later = Vec::from_iter(self.since(record).filter(|other| other.id != record.id));
        let is_state = !matches!(record.subject(), Some(Subject::Confirmation { .. }));
        let is_rival = |next: &&Record| next.node != record.node && next.after != record.after;
        is_state && later.last().is_some_and(is_rival) && later.iter().all(|other| other.before != record.after)
    }

    fn is_undone(&self, record: &Record) -> bool {
        self.kept().any(|other| other.undoes.as_ref() == Some(&record.id))
    }
}

impl Record {
    /// Returns the subject, or `None` if this release does not know it.
    pub(super) fn subject(&self) -> Option<Subject> {
        Subject::deserialize(&self.subject).ok()
    }

    /// Returns the record for people.
    pub(super) fn show(&self, undone: bool) -> PastChange {
        let difference = match self.subject() {
            Some(subject) => subject.difference(self.before.as_deref(), self.after.as_deref()),
            None => Difference { subject: "(known only to a later release)".to_owned(), before: None, after: None },
        };
        let Self { id, time, author: Author { user, address }, node, undoes, .. } = self.clone();
        PastChange { id, time: rfc3339(time), user, address, node, difference, undoes, undone, lost: false }
    }
}

/// The beginning of the keys of the records.
const PREFIX: &str = logmesh_runtime::policies::kinds::Kind::Change.prefix();
/// Maximum records. A further change removes the oldest.
const RECORDS_MAX: usize = 100;
/// Maximum keys of all nodes, including removed ones. A small part of the rows that the table can have.
const KEYS_MAX: usize = if cfg!(test) { 2 * RECORDS_MAX } else { 4096 };

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds a record with the value `after`.
    fn add(table: &mut PolicyTable, node: u8, nanos: i64, after: &str, undoes: Option<String>) {
        let (node, time, history) = (NodeId::from_bytes([node; 32]), Timestamp::from_nanos(nanos), History::of(table));
        let record = Record {
            id: history.next_id(time, node),
            time,
            author: Author::default(),
            node: String::new(),
            subject: serde_json::json!({"kind": "setting", "name": "s"}),
            before: None,
            after: Some(after.to_owned()),
            undoes,
        };
        let put = table.put(&history.free_key(node), serde_json::to_string(&record).unwrap(), None, time).unwrap();
        let removed: Vec<_> = history.surplus_keys().into_iter().filter_map(|key| table.remove(key)).collect();
        table.merge(removed.into_iter().chain([put]));
    }

    fn values(table: &PolicyTable) -> Vec<String> {
        History::of(table).show().into_iter().filter_map(|change| change.difference.after).collect()
    }

    #[test]
    fn both_sides_of_a_partition_get_one_order_that_no_wrong_clock_reverses() {
        let mut one = PolicyTable::default();
        add(&mut one, 1, 10, "first", None);
        let mut other = one.clone();
        add(&mut one, 1, 20, "a", None);
        add(&mut one, 1, 21, "b", None);
        add(&mut other, 2, 30, "c", None);
        one.merge(other.rows().cloned());
        other.merge(one.rows().cloned());
        assert_eq!(one, other);
        add(&mut one, 3, 5, "behind", None);
        assert_eq!(values(&one), ["behind", "c", "b", "a", "first"]);
    }

    #[test]
    fn each_undo_goes_one_change_further_back() {
        let mut table = PolicyTable::default();
        for value in ["a", "b", "c"] {
            add(&mut table, 1, 1, value, None);
        }
        for expected in ["c", "b", "a"] {
            let last = History::of(&table).last().cloned().unwrap();
            assert_eq!(last.after.as_deref(), Some(expected));
            add(&mut table, 2, 1, "undo", Some(last.id));
        }
        assert!(History::of(&table).last().is_none());
    }

    #[test]
    fn neither_many_changes_nor_many_nodes_fill_the_table() {
        for (nodes, rows) in [(1, RECORDS_MAX + 1), (250, KEYS_MAX)] {
            let mut table = PolicyTable::default();
            (0..250).for_each(|at| add(&mut table, at % nodes, 1, &at.to_string(), None));
            assert_eq!(values(&table), (150..250).rev().map(|at| at.to_string()).collect::<Vec<_>>());
            assert_eq!((table.rows().count(), table.with_prefix(PREFIX).count()), (rows, RECORDS_MAX));
        }
    }
}
