//! Groups of rules, as rows of the policies.
//!
//! Like views, groups use a fixed set of keys, so that they cannot take the space of tokens. A row has the version `1`, the
//! id of the group, the id of its owner and the group as JSON, separated by spaces. So a change parses no other group.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use logmesh_api::alerts::groups::GroupSpec;
use logmesh_logql::is_same_selector;
use logmesh_protocol::policy::PolicyRow;
use logmesh_runtime::policies::kinds::Kind;
use logmesh_runtime::policies::slots::{Layout, Slots, Writer, id_of};
use logmesh_runtime::policies::{PolicyError, PolicyTable};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::alert::GroupKey;
use super::rule::kept::KEEP;
use super::rule::source;
use super::silences;

/// A group and its place.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredGroup {
    /// The tenant whose records the rules read.
    pub tenant: String,
    /// The namespace, as in Loki's API for rules.
    pub namespace: String,
    /// The selector of the team, or of the token that has saved the group. Its rules read only these streams.
    pub selector: Option<String>,
    /// A random number that tells a group with a selector from the removed ones of its name. An edit keeps it. Older
    /// releases save none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<u64>,
    /// The rules, each with its LogQL and with its source if it has one.
    pub spec: GroupSpec,
}

/// The row of a group.
#[derive(Clone, Copy)]
pub(super) struct Row<'a> {
    pub(super) id: &'a str,
    /// Identifies the tenant and the selector.
    owner: &'a str,
    pub(super) json: &'a str,
}

impl StoredGroup {
    /// Returns the group for a checked `spec`, which replaces `known`. Another selector starts without alerts.
    pub fn new(tenant: String, namespace: String, spec: GroupSpec, known: Option<&Self>) -> Self {
        let selector = spec.owner().cloned();
        let kept = known.filter(|known| known.selector == selector).map(|known| known.incarnation);
        let incarnation = kept.unwrap_or_else(|| selector.as_ref().map(|_| rand::random()));
        Self { tenant, namespace, selector, incarnation, spec: GroupSpec { selector: None, ..spec } }
    }

    /// Returns the group as a file has it.
    pub fn written(&self) -> GroupSpec {
        let selector = self.selector.clone().filter(|_| self.spec.team.is_none());
        source::written(GroupSpec { selector, ..self.spec.clone() })
    }

    pub(crate) fn key(&self) -> GroupKey {
        GroupKey { tenant: self.tenant.clone(), namespace: self.namespace.clone(), name: self.spec.name.clone() }
    }

    /// Returns the id, which depends only on the tenant and the names.
    pub fn id(&self) -> String {
        blake3::hash(json!([self.tenant, self.namespace, self.spec.name]).to_string().as_bytes()).to_hex()[..ID_DIGITS]
            .to_owned()
    }

    /// Returns a hash that changes with everything in the group.
    pub fn version(&self) -> String {
        blake3::hash(json!(self).to_string().as_bytes()).to_hex()[..ID_DIGITS].to_owned()
    }

    /// Returns whether a reader may see the group. Rules and alerts can quote lines, so a token with a selector sees
    /// only the groups that were saved with the same selector.
    pub fn is_visible(&self, tenants: &[String], selector: Option<&str>) -> bool {
        tenants.contains(&self.tenant) && (selector.is_none() || is_same_selector(self.selector.as_deref(), selector))
    }

    /// Returns a mark for the states of the group, which only its edits share.
    pub(crate) fn lineage(&self) -> String {
        id_of(&self.tenant, self.selector.as_deref(), &json!(self.incarnation).to_string())
    }

    /// Returns whether the group may continue a state with this [`StoredGroup::lineage`]. States are kept by the name of
    /// the group, so one can quote lines that the present selector hides. Older releases mark no state.
    pub(crate) fn continues(&self, lineage: Option<&str>) -> bool {
        self.selector.is_none() || lineage.map_or(self.incarnation.is_none(), |lineage| lineage == self.lineage())
    }

    /// Returns the row of the group, and then those that let silences follow its renamed rules. In an edit, a rule that keeps
    /// its position is the same. Otherwise, it must also keep its query.
    pub fn rows(&self, table: &PolicyTable, writer: Writer, is_edit: bool) -> Result<Vec<PolicyRow>, PolicyError> {
        let (slots, mut rows) = (slots(table), vec![self.put(table, writer)?]);
        let known = slots.find(&self.id()).and_then(|(_, row)| serde_json::from_str::<Self>(row.json).ok());
        let Some(known) = known.filter(|known| known.selector == self.selector) else { return Ok(rows) };
        let has = |group: &Self, name: &str| group.spec.rules.iter().any(|rule| rule.name() == name);
        let renamed = known.spec.rules.iter().zip(&self.spec.rules).filter(|(old, new)| {
            let is_same = is_edit || (old.expr == new.expr && old.source == new.source);
            is_same && !has(self, old.name()) && !has(&known, new.name())
        });
        let renamed = Vec::from_iter(renamed.filter_map(|(old, new)| old.alert.as_deref().zip(new.alert.as_deref())));
        if !renamed.is_empty() {
            rows.extend(silences::following(table, self, &renamed, writer)?);
        }
        Ok(rows)
    }

    /// Returns the row that adds the group, or that replaces the one with the same id.
    pub(crate) fn put(&self, table: &PolicyTable, writer: Writer) -> Result<PolicyRow, PolicyError> {
        let (id, owner) = (self.id(), id_of(&self.tenant, self.selector.as_deref(), ""));
        let json = serde_json::to_string(self).expect("plain fields can be written as JSON");
        let slots = slots(table);
        let others = Vec::from_iter(slots.rows.iter().map(|(_, row)| *row).filter(|row| row.id != id));
        let bytes =
            |rows: &mut dyn Iterator<Item = &Row<'_>>| json.len() + rows.map(|row| row.json.len()).sum::<usize>();
        let own = || others.iter().filter(|row| row.owner == owner);
        let replaced = slots.find(&id).map(|(_, row)| row);
        // After a partition, a limit can be exceeded. A group can then still be made smaller.
        let exceeds =
            |before: Option<&Row<'_>>, (groups, bytes): (usize, usize), (groups_max, bytes_max): (usize, usize)| {
                before.map_or(groups >= groups_max || bytes > bytes_max, |row| {
                    row.json.len() < json.len() && bytes > bytes_max
                })
            };
        let (noun, most) = match self.selector {
            Some(_) => ("a team", (TEAM_GROUPS_MAX, TEAM_BYTES_MAX)),
            None => ("a tenant", (TENANT_GROUPS_MAX, TENANT_BYTES_MAX)),
        };
        if exceeds(replaced.filter(|row| row.owner == owner), (own().count(), bytes(&mut own())), most) {
            return Err(full(noun, most.0, most.1));
        }
        if exceeds(replaced, (others.len(), bytes(&mut others.iter())), (SLOTS, MESH_BYTES_MAX)) {
            return Err(full("the mesh", SLOTS, MESH_BYTES_MAX));
        }
        let kept = |json: &str| json.matches(&format!("\"{KEEP}\":")).count();
        if kept(&json) > replaced.filter(|row| row.owner == owner).map_or(0, |row| kept(row.json)) {
            let all =
                |rows: &mut dyn Iterator<Item = &Row<'_>>| rows.fold(kept(&json), |all, row| all + kept(row.json));
            if all(&mut own()) > OWNER_KEPT_MAX || all(&mut others.iter()) > MESH_KEPT_MAX {
                return Err(PolicyError::Refused(format!(
                    "{noun} can keep the samples of {OWNER_KEPT_MAX} rules, and the mesh those of {MESH_KEPT_MAX}; remove some"
                )));
            }
        }
        slots.put(&id, format!("1 {id} {owner} {json}"), writer, |_| false)
    }
}

/// Returns the tombstones that remove the groups with these ids. After a partition, a group can have several rows.
pub fn removals(table: &PolicyTable, ids: &BTreeSet<String>) -> Vec<PolicyRow> {
    slots(table).removals(|id| ids.contains(id))
}

/// Returns the groups of all tenants.
pub fn all(table: &PolicyTable) -> Vec<StoredGroup> {
    rows(table).iter().filter_map(|row| serde_json::from_str(row.json).ok()).collect()
}

/// Returns the group in the value of a row.
pub fn parse(text: &str) -> Option<StoredGroup> {
    serde_json::from_str(row_of(text)?.json).ok()
}

/// Returns the newest row of each group.
pub(super) fn rows(table: &PolicyTable) -> Vec<Row<'_>> {
    slots(table).newest().copied().collect()
}

fn row_of(text: &str) -> Option<Row<'_>> {
    let mut fields = text.strip_prefix("1 ")?.splitn(3, ' ');
    Some(Row { id: fields.next()?, owner: fields.next()?, json: fields.next()? })
}

fn slots(table: &PolicyTable) -> Slots<'_, Row<'_>> {
    let mut slots = LAYOUT.read(table, row_of, |row| row.id);
    // All releases prefer the last key among equal versions.
    slots.rows.sort_by_cached_key(|(key, _)| Reverse((table.row(key).map(|row| row.version), *key)));
    slots
}

fn full(owner: &str, groups: usize, bytes: usize) -> PolicyError {
    PolicyError::Refused(format!("{owner} can have at most {groups} groups of rules with {bytes} bytes; remove some"))
}

const LAYOUT: Layout = Layout { kind: Kind::RuleGroup, count: SLOTS, noun: "groups of rules" };
/// Maximum groups of all tenants, and the number of their keys: an eighth of the rows that the policies can have.
const SLOTS: usize = if cfg!(test) { 12 } else { 4096 };
/// Maximum size of all groups as JSON: a fifth of the bytes that the policies can have.
const MESH_BYTES_MAX: usize = if cfg!(test) { 6 << 10 } else { 16 << 20 };
/// Maximum groups of a tenant that have no selector.
const TENANT_GROUPS_MAX: usize = SLOTS / 2;
/// Maximum size of the groups of a tenant that have no selector.
const TENANT_BYTES_MAX: usize = MESH_BYTES_MAX / 2;
/// Maximum groups of a tenant with one selector: a sixteenth of those of the mesh.
const TEAM_GROUPS_MAX: usize = 256;
/// Maximum size of these groups.
const TEAM_BYTES_MAX: usize = 1 << 20;
/// Maximum rules with kept samples of a team, or of a tenant without its teams.
const OWNER_KEPT_MAX: usize = 100;
/// The same for all tenants. Each has a duty.
const MESH_KEPT_MAX: usize = 1000;
const ID_DIGITS: usize = 32;

#[cfg(test)]
mod tests {
    use logmesh_protocol::time::Timestamp;

    use super::*;

    fn save(
        table: &mut PolicyTable,
        position: usize,
        (tenant, name): (&str, usize),
        bytes: usize,
    ) -> Result<(), PolicyError> {
        let spec = GroupSpec { name: name.to_string(), interval: Some("x".repeat(bytes)), ..GroupSpec::default() };
        let group = StoredGroup { tenant: tenant.to_owned(), spec, ..StoredGroup::default() };
        let row = group.put(table, Writer { position, members: 2, now: Timestamp::from_nanos(position as i64) })?;
        table.merge([row]);
        Ok(())
    }

    #[test]
    fn both_sides_of_a_partition_keep_their_groups_and_the_newer_of_a_name_wins() {
        let mut sides = [(); 2].map(|()| PolicyTable::default());
        for (side, table) in sides.iter_mut().enumerate() {
            [0, 1 + side, 3 + side].into_iter().for_each(|name| save(table, side, ("t", name), side).unwrap());
        }
        let [mut one, other] = sides;
        one.merge(other.rows().cloned());
        let shared = rows(&one).into_iter().find(|row| row.json.contains(r#""name":"0""#)).unwrap();
        assert_eq!((rows(&one).len(), removals(&one, &[shared.id.to_owned()].into()).len()), (5, 2));
        assert!(shared.json.contains(r#""interval":"x""#));
    }

    #[test]
    fn each_limit_refuses_only_growth() {
        for (bytes, fitting) in [(0, SLOTS), (1400, 4)] {
            let table = &mut PolicyTable::default();
            let fill = |tenant| (0..).find_map(|name| save(table, 0, (tenant, name), bytes).err());
            let refusals = ["a", "b", "c"].map(fill);
            assert_eq!(
                refusals,
                [
                    full("a tenant", TENANT_GROUPS_MAX, TENANT_BYTES_MAX),
                    full("a tenant", TENANT_GROUPS_MAX, TENANT_BYTES_MAX),
                    full("the mesh", SLOTS, MESH_BYTES_MAX)
                ]
                .map(Some)
            );
            assert_eq!((table.rows().count(), save(table, 0, ("a", 0), bytes)), (fitting, Ok(())));
        }
    }
}
