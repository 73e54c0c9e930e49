//! The owners of objects. Each has a row beside its object, so that an edit cannot drop it.
//!
//! A row has a hash of the object's key, a space and the owner. It therefore quotes nothing that an erasure must remove.

use std::collections::{BTreeMap, BTreeSet};

use logmesh_api::objects::{Key, OBJECTS_MAX, Ownership};
use logmesh_protocol::policy::PolicyRow;
use logmesh_protocol::replica::Replica;
use logmesh_runtime::policies::kinds::Kind;
use logmesh_runtime::policies::slots::{Layout, Slots, Writer, id_of};
use logmesh_runtime::policies::{PolicyError, PolicyTable};

use crate::services::Services;

/// The newest slot and its owner, by the hash of an object's key.
pub(super) struct Owners<'a>(BTreeMap<&'a str, (&'a str, &'a str)>);

impl<'a> Owners<'a> {
    pub(super) fn of(table: &'a PolicyTable) -> Self {
        Self(slots(table).rows.into_iter().rev().map(|(slot, (id, owner))| (id, (slot, owner))).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn find(&self, key: &Key) -> Option<String> {
        self.0.get(hash(key).as_str()).map(|(_, owner)| (*owner).to_owned())
    }
}

/// Changes the objects of an owner. Can take a second.
pub async fn change(services: &Services, ownership: &Ownership) -> Result<(), PolicyError> {
    let (_turn, node) = (services.policies.operator_turn().await, services.node);
    let state = move |replica: &Replica, now| (replica.policies().clone(), Writer::of(replica, node, now));
    let (table, writer) = services.mesh.ask(state).await.ok_or(PolicyError::Stopping)?;
    let (owner, ids) = (&ownership.owner, BTreeSet::from_iter(ownership.objects.iter().map(hash)));
    let rows =
        if ownership.release_others { released(&table, owner, &ids) } else { claimed(&table, owner, &ids, writer)? };
    for rows in rows.chunks(MESSAGE_ROWS_MAX) {
        let rows = rows.to_vec();
        services.policies.change(move |_, _| Ok::<_, PolicyError>(rows)).await?;
    }
    Ok(())
}

/// Always changes the table, by renewing a tombstone. A member that announces the result was reachable after the request, which
/// its being live does not prove.
fn claimed(
    table: &PolicyTable,
    owner: &str,
    ids: &BTreeSet<String>,
    writer: Writer,
) -> Result<Vec<PolicyRow>, PolicyError> {
    let probe = table.put(&format!("{}probe", Kind::Owner.prefix()), String::new(), None, writer.now)?;
    let (Owners(known), mut rows) = (Owners::of(table), vec![PolicyRow { value: None, ..probe }]);
    let mut taken = BTreeSet::new();
    for id in ids {
        let free = || LAYOUT.free_key(id, writer, |slot| table.get(slot).is_none() && !taken.contains(slot));
        let slot = known.get(id.as_str()).map(|(slot, _)| (*slot).to_owned()).or_else(free);
        let slot = slot.ok_or_else(|| LAYOUT.full("the mesh", OBJECTS_MAX))?;
        rows.push(table.put(&slot, format!("{id} {owner}"), None, writer.now)?);
        taken.insert(slot);
    }
    Ok(rows)
}

fn released(table: &PolicyTable, owner: &str, kept: &BTreeSet<String>) -> Vec<PolicyRow> {
    let Owners(known) = Owners::of(table);
    slots(table).removals(|id| !kept.contains(id) && known.get(id).is_some_and(|(_, known)| *known == owner))
}

fn slots(table: &PolicyTable) -> Slots<'_, (&str, &str)> {
    LAYOUT.read(table, |text| text.split_once(' '), |(id, _)| id)
}

fn hash(key: &Key) -> String {
    id_of("", None, &key.text())
}

const LAYOUT: Layout = Layout { kind: Kind::Owner, count: OBJECTS_MAX, noun: "objects with an owner" };
/// Maximum rows of one change, which must fit into a message.
const MESSAGE_ROWS_MAX: usize = 1024;
