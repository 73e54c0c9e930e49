//! Keys for rows that users name, such as views and silences. Each kind has a fixed set of keys, called slots, so that it
//! cannot take the space of other policies. Each member prefers slots of its own, so that concurrent new rows do not
//! overwrite each other.

use logmesh_protocol::id::NodeId;
use logmesh_protocol::policy::PolicyTable;
use logmesh_protocol::replica::Replica;

/// The position of a node among the members.
#[derive(Clone, Copy)]
pub struct Rank {
    /// The number of members with a smaller id.
    pub position: usize,
    /// The number of all members.
    pub members: usize,
}

impl Rank {
    /// Returns the rank of a node.
    pub fn of(replica: &Replica, node: NodeId) -> Self {
        let members = || replica.members_table().members();
        Self { position: members().filter(|row| row.node < node).count(), members: members().count() }
    }

    /// Returns an unused one of `count` keys with a prefix, for the row with this id. Prefers the node's own slots.
    pub fn free_key(self, table: &PolicyTable, prefix: &str, count: usize, id: &str) -> Option<String> {
        // Nodes that disagree about the members still begin at different slots.
        let [low, high, ..] = *blake3::hash(id.as_bytes()).as_bytes();
        let first = usize::from(u16::from_le_bytes([low, high]));
        let slots = || (0..count).map(move |at| (first + at) % count);
        let own = slots().filter(|slot| slot % self.members.max(1) == self.position);
        own.chain(slots()).map(|slot| format!("{prefix}{slot}")).find(|key| table.get(key).is_none())
    }
}

/// Returns the id of the row that a tenant has saved under this name.
pub fn id_of(tenant: &str, selector: Option<&str>, name: &str) -> String {
    let text = serde_json::json!([tenant, selector, name]).to_string();
    blake3::hash(text.as_bytes()).to_hex()[..ID_DIGITS].to_owned()
}

const ID_DIGITS: usize = 32;
