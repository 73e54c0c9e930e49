//! Keys for rows that users name, such as views and silences. Each kind has a fixed set of keys, called slots, so that it
//! cannot take the space of other policies. Each member prefers slots of its own, so that concurrent new rows do not
//! overwrite each other.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use logmesh_protocol::id::NodeId;
use logmesh_protocol::policy::{PolicyRow, PolicyTable};
use logmesh_protocol::replica::Replica;
use logmesh_protocol::time::{Now, Timestamp};

use super::PolicyError;
use super::kinds::Kind;

/// The slots of a kind.
#[derive(Clone, Copy)]
pub struct Layout {
    /// Gives the keys their prefix.
    pub kind: Kind,
    /// The number of keys.
    pub count: usize,
    /// The name of several values in a message.
    pub noun: &'static str,
}

/// The values of a kind in a table.
pub struct Slots<'a, T> {
    table: &'a PolicyTable,
    layout: Layout,
    id: fn(&T) -> &str,
    /// The keys and the values, the newest first. After a partition, several can have the same id.
    pub rows: Vec<(&'a str, T)>,
}

/// The node that writes a row.
#[derive(Clone, Copy)]
pub struct Writer {
    /// The number of members with a smaller id.
    pub position: usize,
    /// The number of all members.
    pub members: usize,
    /// A time that has certainly passed.
    pub now: Timestamp,
}

impl Layout {
    /// Reads the values. A row that `parse` cannot read keeps its slot.
    pub fn read<'a, T>(
        self,
        table: &'a PolicyTable,
        parse: fn(&'a str) -> Option<T>,
        id: fn(&T) -> &str,
    ) -> Slots<'a, T> {
        let all = table.with_prefix(self.kind.prefix());
        let mut rows = Vec::from_iter(all.filter_map(|(key, text)| Some((key, parse(text)?))));
        rows.sort_by_cached_key(|(key, _)| Reverse(table.row(key).map(|row| row.version)));
        Slots { table, layout: self, id, rows }
    }

    /// Returns the key for a new row with this id. Prefers the writer's own slots.
    pub fn free_key(self, id: &str, writer: Writer, is_free: impl Fn(&str) -> bool) -> Option<String> {
        // Nodes that disagree about the members still begin at different slots.
        let [low, high, ..] = *blake3::hash(id.as_bytes()).as_bytes();
        let first = usize::from(u16::from_le_bytes([low, high]));
        let slots = || (0..self.count).map(move |at| (first + at) % self.count);
        let own = slots().filter(|slot| slot % writer.members.max(1) == writer.position);
        own.chain(slots()).map(|slot| format!("{}{slot}", self.kind.prefix())).find(|key| is_free(key))
    }

    /// Returns the refusal for an `owner`, such as `this tenant`, that has its maximum of values.
    pub fn full(self, owner: &str, most: usize) -> PolicyError {
        PolicyError::Refused(format!("{owner} has its maximum of {most} {}; remove one", self.noun))
    }
}

impl<T> Slots<'_, T> {
    /// Returns the newest value of each id, the newest first.
    pub fn newest(&self) -> impl Iterator<Item = &T> {
        let mut seen = BTreeSet::new();
        self.rows.iter().map(|(_, value)| value).filter(move |value| seen.insert((self.id)(value)))
    }

    /// Returns the newest row with this id.
    pub fn find(&self, id: &str) -> Option<&(&str, T)> {
        self.rows.iter().find(|(_, value)| (self.id)(value) == id)
    }

    /// Returns the row that adds a value, or that replaces the one with its id. It can take the slot of a value that `has_ended`.
    pub fn put(
        &self,
        id: &str,
        text: String,
        writer: Writer,
        has_ended: impl Fn(&T) -> bool,
    ) -> Result<PolicyRow, PolicyError> {
        let ended = BTreeSet::from_iter(self.rows.iter().filter(|(_, value)| has_ended(value)).map(|(key, _)| *key));
        let free = || self.layout.free_key(id, writer, |key| self.table.get(key).is_none() || ended.contains(key));
        let key = self.find(id).map(|(key, _)| (*key).to_owned()).or_else(free);
        Ok(self.table.put(
            &key.ok_or_else(|| self.layout.full("the mesh", self.layout.count))?,
            text,
            None,
            writer.now,
        )?)
    }

    /// Returns the tombstones that remove all rows with the chosen ids.
    pub fn removals(&self, is_chosen: impl Fn(&str) -> bool) -> Vec<PolicyRow> {
        let chosen = self.rows.iter().filter(|(_, value)| is_chosen((self.id)(value)));
        chosen.filter_map(|(key, _)| self.table.remove(key)).collect()
    }
}

impl Writer {
    /// Returns a node as its state machine sees it.
    pub fn of(replica: &Replica, node: NodeId, now: Now) -> Self {
        let (members, now) = (|| replica.members_table().members(), replica.clock_status(now).certain);
        Self { position: members().filter(|row| row.node < node).count(), members: members().count(), now }
    }
}

/// Returns the id of the row that a tenant has saved under this name.
pub fn id_of(tenant: &str, selector: Option<&str>, name: &str) -> String {
    let text = serde_json::json!([tenant, selector, name]).to_string();
    blake3::hash(text.as_bytes()).to_hex()[..ID_DIGITS].to_owned()
}

const ID_DIGITS: usize = 32;
