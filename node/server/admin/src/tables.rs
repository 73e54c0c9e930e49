//! Changes the tables for lookups, within their quotas. A version becomes visible only after all its pieces are written.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use logmesh_access::{Grant, Right};
use logmesh_api::tables::SavedTable;
use logmesh_ingest::text::decode;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::level::Feature;
use logmesh_protocol::policy::PolicyRow;
use logmesh_protocol::replica::Replica;
use logmesh_protocol::time::Timestamp;
use logmesh_query::tables::{Header, Sheet, Tables, Version, pieces};
use logmesh_query::{QueryError, Texts};
use logmesh_runtime::clock::rfc3339;
use logmesh_runtime::policies::kinds::Kind;
use logmesh_runtime::policies::{PolicyError, PolicyTable};
use thiserror::Error;

use crate::services::{Services, agreed};

/// A request that changes the table with this name, of the tenant and of the team in `grant`.
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Request {
    pub tenant: String,
    pub name: String,
    pub grant: Arc<Grant>,
    pub author: Option<String>,
    /// The version that must be the present one.
    pub version: Option<String>,
    pub edit: Edit,
}

/// A change of a table.
#[expect(missing_docs, reason = "the names explain themselves")]
pub enum Edit {
    /// Without `shared`, the table keeps its readers.
    Save { file: Bytes, shared: Option<bool> },
    /// Keeps the history, unless the removal is `forever`.
    Remove { forever: bool },
    /// Brings back the version `to`, or else the one before the last change that is not undone, which must be the client's.
    Undo { to: Option<String> },
}

/// The node that makes a change.
#[derive(Clone, Copy)]
struct Writer {
    node: NodeId,
    /// A time that has certainly passed.
    now: Timestamp,
    /// Whether all members are live.
    sees_all: bool,
}

/// The present version after an edit, and the rows that make it so.
type Outcome = Result<(SavedTable, Vec<PolicyRow>), TableError>;

/// Makes a change on all nodes. The future must not be cancelled, because it would leave pieces behind.
pub async fn change(services: &Services, request: Request) -> Result<SavedTable, TableError> {
    services.queries.refuse_while_looking()?;
    services.mesh.level().require(Feature::Questions).map_err(|off| TableError::Refused(off.to_string()))?;
    let (_turn, node) = (services.policies.operator_turn().await, services.node);
    let state = move |replica: &Replica, now| {
        let sees_all = replica.members().iter().all(|member| member.live || !member.state.is_member());
        (replica.policies().clone(), Writer { node, now: replica.clock_status(now).certain, sees_all })
    };
    let (table, writer) = services.mesh.ask(state).await.ok_or(PolicyError::Stopping)?;
    let masks = services.deleted.borrow().masks.clone();
    let (saved, rows) =
        services.queries.run_blocking(move || request.plan(&table, &masks.erased_texts, writer)).await??;
    for rows in [rows, abandoned(services, writer).await?].concat().chunks(MESSAGE_ROWS_MAX) {
        let rows = rows.to_vec();
        services.policies.change(move |_, _| Ok::<_, PolicyError>(rows)).await?;
    }
    Ok(saved)
}

/// Returns the tombstones for the pieces of an interrupted change. All members must agree, because one could have the header.
async fn abandoned(services: &Services, writer: Writer) -> Result<Vec<PolicyRow>, PolicyError> {
    let old = |table: &PolicyTable| {
        let rows = Tables::of(table).orphans.into_iter().filter_map(|key| table.remove(key));
        Vec::from_iter(rows.filter(|row| row.version.saturating_add(ORPHAN_AGE) < writer.now))
    };
    if old(&services.policies.table()).is_empty() {
        return Ok(Vec::new());
    }
    let (table, doubts) = agreed(services).await?;
    Ok(if doubts.is_empty() { old(&table) } else { Vec::new() })
}

impl Request {
    fn plan(&self, table: &PolicyTable, erased: &Texts, writer: Writer) -> Outcome {
        let (tables, own) = (Tables::of(table), (&*self.tenant, self.grant.selector.as_deref(), &*self.name));
        let history = Vec::from_iter(tables.versions.iter().filter(|version| version.table() == own));
        let latest = history.first().map(|version| &version.header);
        let (was_shared, exists) = latest.map_or((false, false), |it| (it.about.shared, !it.about.removed));
        let earlier = latest.map(|latest| latest.about.version.clone());
        if self.version.is_some() && self.version != earlier {
            return Err(TableError::Changed);
        }
        let is_foreign = exists && latest.is_some_and(|latest| latest.changed_by != self.author);
        let (mut next, packed) = match &self.edit {
            Edit::Undo { to: None } if is_foreign => return Err(TableError::Foreign),
            Edit::Save { file, shared } => {
                let read = decode(file).map_err(|error| error.to_string()).and_then(|csv| Sheet::read(&csv));
                let (sheet, notes) = read.map_err(|why| TableError::Refused(format!("the file is refused: {why}")))?;
                if let Some(at) = sheet.cells().take_while(|_| !erased.is_empty()).position(|cell| erased.are_in(cell))
                {
                    let why = "has a text that was erased from the mesh; remove that from the file";
                    return Err(TableError::Refused(format!("row {} below the header {why}", at / sheet.columns)));
                }
                let names = sheet.cells().take(sheet.columns).map(str::to_owned).collect();
                let about = SavedTable { shared: shared.unwrap_or(was_shared), names, notes, ..SavedTable::default() };
                let about = SavedTable { rows: sheet.rows(), columns: sheet.columns, ..about };
                (Header { about, earlier, digest: sheet.digest(), ..Header::default() }, pieces::pack(&sheet))
            }
            Edit::Remove { forever } if exists || (*forever && latest.is_some()) => (
                Header { about: SavedTable { removed: true, ..SavedTable::default() }, earlier, ..Header::default() },
                Vec::new(),
            ),
            Edit::Undo { to } if latest.is_some() => {
                let wanted = to.as_ref().or(history[0].header.earlier.as_ref());
                let old =
                    history.iter().find(|it| Some(&it.header.about.version) == wanted && !it.header.about.incomplete);
                let old = old.ok_or(TableError::NothingToUndo)?;
                let earlier = if to.is_some() { earlier } else { old.header.earlier.clone() };
                (
                    Header { earlier, ..old.header.clone() },
                    old.pieces.values().map(|(_, it)| (*it).to_owned()).collect(),
                )
            }
            Edit::Remove { .. } | Edit::Undo { .. } => return Err(TableError::Unknown),
        };
        // A shared table carries text past selectors.
        if (was_shared || next.about.shared) && !self.grant.has(Right::Admin) {
            return Err(TableError::OnlyAdmins);
        }
        self.complete(&mut next, latest, &packed, writer);
        let is_same = |it: &Version<'_>| it.digest().as_ref() == Some(&next.digest) && was_shared == next.about.shared;
        match (&self.edit, history.first().copied()) {
            // Another node may have a later version, so equal cells are saved, too. They take no place in the history.
            (Edit::Save { .. }, Some(same)) if is_same(same) => {
                let mut others = Tables::of(table);
                others.versions.retain(|version| version.key != same.key);
                let Header { earlier, replaces, changed_by, .. } = same.header.clone();
                next = Header { earlier, replaces, changed_by, ..next };
                let (saved, rows) = add(table, &others, next, &packed, writer)?;
                Ok((saved, [rows, tombstones(table, [same])].concat()))
            }
            (Edit::Remove { forever: true }, _) => Ok((next.about, tombstones(table, history.into_iter().rev()))),
            _ => add(table, &tables, next, &packed, writer),
        }
    }

    /// Gives a version its identity and its size.
    fn complete(&self, next: &mut Header, latest: Option<&Header>, packed: &[String], writer: Writer) {
        next.order = latest.map_or(0, |latest| latest.order.saturating_add(1)).max(writer.now.as_nanos());
        (next.pieces, next.replaces) = (packed.len(), latest.map(|latest| latest.about.version.clone()));
        if !matches!(self.edit, Edit::Undo { to: None }) {
            next.changed_by.clone_from(&self.author);
        }
        next.about = SavedTable {
            name: self.name.clone(),
            tenant: self.tenant.clone(),
            team: self.grant.selector.clone(),
            version: format!("{:012x}", rand::random::<u64>() >> 16),
            saved: rfc3339(writer.now),
            lost: false,
            author: self.author.clone(),
            bytes: packed.iter().map(|piece| piece.len().max(PIECE_BYTES_MIN)).sum::<usize>().max(PIECE_BYTES_MIN),
            ..next.about.clone()
        };
    }
}

/// Writes the pieces, then the header, and then forgets old versions.
fn add(table: &PolicyTable, tables: &Tables<'_>, mut next: Header, packed: &[String], writer: Writer) -> Outcome {
    let (forgotten, mut notes) = (surplus(tables, &next.about)?, std::mem::take(&mut next.about.notes));
    let names = std::mem::take(&mut next.about.names);
    let (id, mut after, mut rows) = (&next.about.version, table.clone(), Vec::new());
    let mut keys = free_keys(table, writer);
    let values = packed.iter().enumerate().map(|(number, packed)| format!("{id} {number} {packed}"));
    for value in values.chain([serde_json::json!(next).to_string()]) {
        let key = keys.next().ok_or_else(|| TableError::Refused("the mesh has too many tables; remove one".into()))?;
        rows.push(after.put(&key, value, None, writer.now).map_err(PolicyError::from)?);
        after.merge(rows.last().cloned());
    }
    let is_final = forgotten.iter().any(|version| Some(&version.header.about.version) == next.earlier.as_ref());
    notes
        .extend(is_final.then(|| "the quota has no space for the version before, so this cannot be undone".to_owned()));
    Ok((SavedTable { names, notes, ..next.about }, [rows, tombstones(table, forgotten)].concat()))
}

/// Returns the keys for new rows. Each node has its own, so neither a partition nor the backup of another mesh overwrites one.
/// Tombstones stay forever, so beyond a limit the node takes those of others.
fn free_keys(table: &PolicyTable, writer: Writer) -> impl Iterator<Item = String> {
    let prefix = format!("{}{}/", Kind::Table.prefix(), writer.node.short());
    let rows = Vec::from_iter(table.rows().filter(|row| row.key.starts_with(Kind::Table.prefix())));
    let unused = rows.iter().filter(|row| row.value.is_none()).map(|row| row.key.clone());
    let (own, others): (Vec<_>, Vec<_>) = unused.partition(|key| key.starts_with(&prefix));
    let left = if writer.sees_all { KEYS_MAX } else { 2 * KEYS_MAX }.saturating_sub(rows.len());
    let new = (0..2 * KEYS_MAX).map(move |number| format!("{prefix}{number}")).filter(|key| table.row(key).is_none());
    own.into_iter().chain(new.take(left)).chain(others)
}

/// Returns the earlier versions that must go when `next` is added. The oldest of a history go first, so a removal outlasts
/// the versions that it hides. If the mesh is full, the largest history pays.
fn surplus<'t, 'a>(tables: &'t Tables<'a>, next: &SavedTable) -> Result<Vec<&'t Version<'a>>, TableError> {
    let own = (&*next.tenant, next.team.as_deref());
    let (mut counts, mut surplus) = (BTreeMap::from([((own.0, own.1, &*next.name), 1)]), Vec::new());
    let (mut own_bytes, mut mesh_bytes) = (next.bytes, next.bytes + tables.orphans.len() * PIECE_BYTES_MIN);
    let mut histories = BTreeMap::<_, Vec<&Version<'_>>>::new();
    for version in &tables.versions {
        let (table @ (tenant, team, _), about) = (version.table(), &version.header.about);
        match *counts.entry(table).and_modify(|count| *count += 1).or_insert(1) {
            1 if !about.removed => {}
            ..=VERSIONS_MAX => histories.entry((tenant, team)).or_default().push(version),
            _ => {
                surplus.push(version);
                continue;
            }
        }
        (own_bytes, mesh_bytes) =
            (own_bytes + about.bytes * usize::from((tenant, team) == own), mesh_bytes + about.bytes);
    }
    while own_bytes > OWNER_BYTES_MAX || mesh_bytes > MESH_BYTES_MAX {
        let is_own_full = own_bytes > OWNER_BYTES_MAX;
        let payers = histories.iter_mut().filter(|(owner, _)| !is_own_full || **owner == own);
        let payer = payers.max_by_key(|(_, history)| history.iter().map(|it| it.header.about.bytes).sum::<usize>());
        let Some((is_own, oldest)) = payer.and_then(|(owner, history)| Some((*owner == own, history.pop()?))) else {
            let (who, most) =
                if is_own_full { ("a tenant or team", OWNER_BYTES_MAX) } else { ("the mesh", MESH_BYTES_MAX) };
            let why = format!(
                "the table takes {} KiB, and {who} has a quota of {} MiB for all",
                next.bytes >> 10,
                most >> 20
            );
            // Both sides of a partition can have filled a quota, so a removal must always work.
            return if next.removed {
                Ok(surplus)
            } else {
                Err(TableError::Refused(why + "; remove one, or leave out columns"))
            };
        };
        let bytes = oldest.header.about.bytes;
        (own_bytes, mesh_bytes) = (own_bytes - bytes * usize::from(is_own), mesh_bytes - bytes);
        surplus.push(oldest);
    }
    Ok(surplus)
}

fn tombstones<'t>(table: &PolicyTable, versions: impl IntoIterator<Item = &'t Version<'t>>) -> Vec<PolicyRow> {
    let keys = versions.into_iter().flat_map(|it| [it.key].into_iter().chain(it.pieces.values().map(|(key, _)| *key)));
    keys.filter_map(|key| table.remove(key)).collect()
}

/// Why a table is not changed.
#[derive(Debug, PartialEq, Eq, Error)]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum TableError {
    #[error("{0}")]
    Refused(String),
    #[error("this tenant or team has no such table; `logmesh table list` shows all, with their teams")]
    Unknown,
    #[error("only an admin can share a table, or change a shared one")]
    OnlyAdmins,
    #[error("the history has no version to go back to; see `logmesh table history`")]
    NothingToUndo,
    #[error("someone has changed the table meanwhile; see `logmesh table history`")]
    Changed,
    #[error(
        "the last change is that of another user; to take it back, add --to with a version of `logmesh table history`"
    )]
    Foreign,
    #[error(transparent)]
    Query(#[from] QueryError),
    #[error(transparent)]
    Policy(#[from] PolicyError),
}

/// Maximum keys of headers and pieces: an eighth of the rows that the policies can have. At least half of them stay free.
/// While a member is away, there can be twice as many.
const KEYS_MAX: usize = 4096;
/// Maximum size of all versions: a fifth of the bytes that the policies can have.
const MESH_BYTES_MAX: usize = 16 << 20;
/// Maximum size of the versions of a tenant, for each team.
const OWNER_BYTES_MAX: usize = 8 << 20;
/// A smaller piece counts with this size. So the quotas also limit the keys, and the text that an erasure must search.
const PIECE_BYTES_MIN: usize = 16 << 10;
/// Maximum versions of a table, with the present one.
const VERSIONS_MAX: usize = 10;
/// Maximum rows of one change, which must fit into a message.
const MESSAGE_ROWS_MAX: usize = 16;
/// The age from which a piece without a header is taken for that of an interrupted change.
const ORPHAN_AGE: Duration = Duration::from_mins(10);
