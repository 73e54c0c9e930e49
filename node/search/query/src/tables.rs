//! Tables for lookups, as rows of the policies. A version that lacks a piece must never be used.
//!
//! Each version has a row with its [`Header`], and [`pieces`] of its own, so nodes that change a table at the same time
//! overwrite nothing. The latest version is the present one, and the others are its history. A removal has no pieces.

pub mod pieces;
mod sheet;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use logmesh_api::tables::SavedTable;
use logmesh_logql::{Lookup, is_same_selector};
use logmesh_runtime::policies::PolicyTable;
use logmesh_runtime::policies::kinds::Kind;
use logmesh_settings::config::nearest;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

pub use self::sheet::Sheet;
use crate::error::QueryError;
use crate::mask::Texts;
use crate::service::{Decoded, QueryService};
use crate::tenants::Scope;

/// The tables in the policies.
pub struct Tables<'a> {
    /// The versions of all tenants, the latest first.
    pub versions: Vec<Version<'a>>,
    /// The keys of the pieces that belong to none of them.
    pub orphans: Vec<&'a str>,
}

/// A version of a table, as far as this node has it.
pub struct Version<'a> {
    /// The key of its header.
    pub key: &'a str,
    /// Everything but its cells.
    pub header: Header,
    /// The keys and packed texts of its pieces, by their numbers.
    pub pieces: BTreeMap<usize, (&'a str, &'a str)>,
}

/// The first row of a version, which is JSON.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Header {
    /// The description of the version that the API returns.
    pub about: SavedTable,
    /// The time in nanoseconds, but greater than that of all versions that its node knew.
    pub order: i64,
    /// The version to which an undo leads.
    pub earlier: Option<String>,
    /// The version that was the present one on its node.
    pub replaces: Option<String>,
    /// The user whose change an undo takes back.
    pub changed_by: Option<String>,
    /// Number of pieces.
    pub pieces: usize,
    /// The [`Sheet::digest`] before any erasure.
    pub digest: String,
}

impl QueryService {
    /// Returns the table that `name` means for a scope. Waits a moment for pieces that are on their way.
    pub(crate) async fn table(&self, scope: &Scope, name: &str) -> Result<Arc<Lookup>, QueryError> {
        self.refuse_while_looking()?;
        let (mut policies, deadline) = (self.policies.watch(), Instant::now() + ARRIVAL_WAIT_MAX);
        loop {
            let (table, decoded) = (policies.borrow_and_update().clone(), self.tables.clone());
            let (scope, name) = (scope.clone(), name.to_owned());
            let found = self.run_blocking(move || look_up(&table, &decoded, &scope, &name)).await?;
            let may_arrive = matches!(found, Err(QueryError::Busy(_)));
            if !may_arrive || !matches!(timeout_at(deadline, policies.changed()).await, Ok(Ok(()))) {
                return found;
            }
        }
    }
}

impl<'a> Tables<'a> {
    /// Reads the headers of all versions.
    pub fn of(table: &'a PolicyTable) -> Self {
        let (mut versions, mut loose) = (Vec::new(), BTreeMap::<_, BTreeMap<_, _>>::new());
        for (key, value) in table.with_prefix(Kind::Table.prefix()) {
            if let Some((id, number, packed)) = pieces::parse(value) {
                loose.entry(id).or_default().insert(number, (key, packed));
            } else if let Ok(header) = serde_json::from_str(value) {
                versions.push(Version { key, header, pieces: BTreeMap::new() });
            }
        }
        for Version { header, pieces, .. } in &mut versions {
            *pieces = loose.remove(header.about.version.as_str()).unwrap_or_default();
            header.about.incomplete = !pieces.keys().copied().eq(0..header.pieces);
        }
        versions.sort_by_key(|version| Reverse((version.header.order, version.key)));
        let mut seen = BTreeSet::new();
        let replaced = BTreeSet::from_iter(versions.iter().filter_map(|version| version.header.replaces.clone()));
        for Header { about, .. } in versions.iter_mut().map(|version| &mut version.header) {
            let is_latest = seen.insert((about.tenant.clone(), about.team.clone(), about.name.clone()));
            about.lost = !is_latest && !replaced.contains(&about.version);
        }
        Self { versions, orphans: loose.values().flat_map(BTreeMap::values).map(|(key, _)| *key).collect() }
    }

    /// Returns the present version of each table of all tenants.
    pub fn present(&self) -> impl Iterator<Item = &Version<'a>> {
        let mut seen = BTreeSet::new();
        self.versions.iter().filter(move |version| seen.insert(version.table()) && !version.header.about.removed)
    }

    /// Returns the tables that a scope may use, or all versions of those that it owns, in the order of their names.
    pub fn list(&self, scope: &Scope, has_history: bool) -> Vec<SavedTable> {
        let owned = self.versions.iter().filter(|version| version.is_owned_by(scope));
        let mut all = if has_history { Vec::from_iter(owned) } else { self.visible(scope).collect() };
        all.sort_by_key(|version| version.table());
        let show = |version: &Version<'_>| match version.header.about.clone() {
            about if version.is_owned_by(scope) && has_history => about,
            about if version.is_owned_by(scope) => SavedTable { lost: self.has_overwritten(version), ..about },
            about => SavedTable { team: None, author: None, ..about },
        };
        all.into_iter().map(show).collect()
    }

    /// Returns a version as CSV; by default, the present one.
    pub fn csv(&self, scope: &Scope, name: &str, version: Option<&str>) -> Result<String, QueryError> {
        let Some(id) = version else { return Ok(self.find(scope, name)?.sheet()?.to_csv()) };
        let is_wanted = |about: &SavedTable| about.version == id && about.name == name && !about.removed;
        let found = self.versions.iter().find(|version| is_wanted(&version.header.about) && version.is_owned_by(scope));
        Ok(found.ok_or_else(|| QueryError::invalid("the history of this table has no such version"))?.sheet()?.to_csv())
    }

    /// Tells whether a version was lost since the one that the present version has replaced.
    fn has_overwritten(&self, present: &Version<'_>) -> bool {
        let earlier =
            self.versions.iter().filter(|it| it.table() == present.table()).skip(1).map(|it| &it.header.about);
        earlier.take_while(|it| Some(&it.version) != present.header.replaces.as_ref()).any(|it| it.lost)
    }

    fn visible(&self, scope: &Scope) -> impl Iterator<Item = &Version<'a>> {
        let is_shared = |about: &SavedTable| about.shared && scope.tenants.contains(&about.tenant);
        self.present().filter(move |version| version.is_owned_by(scope) || is_shared(&version.header.about))
    }

    /// Returns the table that a name means: that of the scope's own team, or else the only other one that it may use.
    fn find(&self, scope: &Scope, name: &str) -> Result<&Version<'a>, QueryError> {
        let visible = Vec::from_iter(self.visible(scope));
        let distance = |it: &Version<'_>| (it.header.about.team != scope.owner, !it.is_owned_by(scope));
        let mut named = Vec::from_iter(visible.iter().copied().filter(|version| version.header.about.name == name));
        named.sort_by_cached_key(|version| distance(version));
        let (names, name) = (visible.iter().map(|version| version.header.about.name.as_str()), format!("{name:.100}"));
        Err(QueryError::Invalid(match named[..] {
            [first, second, ..] if distance(first) == distance(second) => {
                format!("several tenants or teams have a table {name}; ask for one tenant, or save a table of your own")
            }
            [first, ..] => return Ok(first),
            [] if visible.is_empty() => format!("there is no table {name}; save it with `logmesh table save`"),
            [] => match nearest(&name, names.clone()) {
                Some(near) => format!("there is no table {name}; did you mean {near}?"),
                None => format!(
                    "there is no table {name}; `logmesh table list` shows all, such as {}",
                    names.min().unwrap_or_default()
                ),
            },
        }))
    }
}

impl Version<'_> {
    /// Returns the tenant, the team and the name, which all versions of a table share.
    pub fn table(&self) -> (&str, Option<&str>, &str) {
        let SavedTable { tenant, team, name, .. } = &self.header.about;
        (tenant, team.as_deref(), name)
    }

    /// Returns whether a scope may know its history. A token with a selector owns only what was saved with the same one.
    fn is_owned_by(&self, scope: &Scope) -> bool {
        let SavedTable { tenant, team, .. } = &self.header.about;
        scope.tenants.contains(tenant)
            && (scope.owner.is_none() || is_same_selector(scope.owner.as_deref(), team.as_deref()))
    }

    /// Returns the cells, or [`QueryError::Busy`] if a piece is missing.
    fn sheet(&self) -> Result<Sheet, QueryError> {
        let SavedTable { name, columns, incomplete, .. } = &self.header.about;
        let text: Option<String> =
            self.pieces.values().map(|(_, packed)| pieces::decode(packed).filter(|_| !incomplete)).collect();
        let missing = || format!("this node lacks a piece of the table {name} (if that lasts, save the table again)");
        Ok(Sheet {
            columns: *columns,
            text: text.filter(|it| !it.is_empty()).ok_or_else(|| QueryError::Busy(missing()))?,
        })
    }

    /// Returns the [`Sheet::digest`] of its present cells, unless some are missing.
    pub fn digest(&self) -> Option<String> {
        let is_intact =
            !self.header.about.incomplete && !self.pieces.values().any(|(_, it)| it.starts_with(Texts::BLANK));
        if is_intact { Some(self.header.digest.clone()) } else { self.sheet().ok().as_ref().map(Sheet::digest) }
    }
}

/// Decodes a table, unless that is done already. Forgets those that have changed, and those that were used least recently.
fn look_up(table: &PolicyTable, decoded: &Decoded, scope: &Scope, name: &str) -> Result<Arc<Lookup>, QueryError> {
    let (tables, mut decoded) = (Tables::of(table), decoded.lock());
    let stamp = |version: &Version<'_>| {
        let times = version.pieces.values().filter_map(|(key, _)| Some(table.row(key)?.version));
        (version.header.about.version.clone(), Vec::from_iter(times))
    };
    let present = BTreeSet::from_iter(tables.present().map(stamp));
    decoded.retain(|(known, _)| present.contains(known));
    let version = tables.find(scope, name)?;
    let wanted = stamp(version);
    let lookup = match decoded.iter().position(|(known, _)| *known == wanted) {
        Some(at) => decoded.remove(at).1,
        None => Arc::new(version.sheet()?.to_lookup()),
    };
    let size = |lookup: &Lookup| lookup.size_bytes() + lookup.row_count() * INDEX_ROW_BYTES;
    while !decoded.is_empty()
        && size(&lookup) + decoded.iter().map(|(_, it)| size(it)).sum::<usize>() > DECODED_BYTES_MAX
    {
        decoded.remove(0);
    }
    decoded.push((wanted, lookup.clone()));
    Ok(lookup)
}

/// Maximum memory of the decoded tables. The last one stays, even if it is larger.
const DECODED_BYTES_MAX: usize = 64 << 20;
/// The memory of a row in the index of a table.
const INDEX_ROW_BYTES: usize = 64;
/// Maximum time for which a question waits for the missing pieces of a table.
const ARRIVAL_WAIT_MAX: Duration = Duration::from_secs(5);
