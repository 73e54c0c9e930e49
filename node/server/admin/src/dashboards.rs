//! Dashboards, as rows of the policies.
//!
//! The latest [version](crate::versions) is the present one, and the others are its history. A removal is a version without content.

mod difference;

use std::collections::BTreeSet;

use logmesh_access::{Grant, Right};
use logmesh_api::dashboards::{Dashboard, Save, Saved};
use logmesh_protocol::policy::PolicyRow;
use logmesh_runtime::policies::kinds::Kind;
use logmesh_runtime::policies::slots::{Layout, Writer, id_of};
use logmesh_runtime::policies::{PolicyError, PolicyTable};
use serde_json::{Value, json};
use thiserror::Error;

use crate::versions::{History, Planned, Space, Undo, Version, VersionError, Versions, merge};
use crate::views;

/// The dashboards in a table of policies, as one client sees them.
pub struct Dashboards<'a> {
    table: &'a PolicyTable,
    client: &'a Client,
    /// The versions of all tenants.
    versions: Versions<'a>,
}

/// The sender of a request.
#[derive(Clone)]
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Client {
    /// The tenants of the request. A change has exactly one.
    pub tenants: Vec<String>,
    pub grant: Grant,
    /// `None` on a node that requires no token.
    pub author: Option<String>,
}

/// A request that changes a dashboard. `version` is the one that the client expects to be the present one.
#[expect(missing_docs, reason = "the names explain themselves")]
pub enum Edit {
    /// The content must be checked.
    Save(Box<Save>),
    /// Keeps the history, unless the removal is `forever`.
    Remove { id: String, version: Option<String>, forever: bool },
    /// Takes a change back, or restores a version.
    Undo { id: String, version: Option<String>, undo: Undo },
}

/// The result of planning an edit.
enum Step {
    Add(Box<Version>),
    /// Changes only these rows, and answers with this version.
    Answer(Box<Saved>, Vec<PolicyRow>),
}

/// Returns the present dashboards of all tenants, with their content.
pub(crate) fn all(table: &PolicyTable) -> Vec<Saved> {
    latest(&Versions::of(table, SPACE)).filter(|version| !version.about.removed).map(whole).collect()
}

/// Returns the rows that settle the first fork. The later side wins.
pub(crate) fn settled(table: &PolicyTable, writer: Writer) -> Option<Vec<PolicyRow>> {
    let mut versions = Versions::of(table, SPACE);
    let next = versions.forked().find_map(|history| history.settle(history.0[0], &checked))?;
    versions.add(described(next), writer).ok()?;
    Some(versions.into_rows())
}

impl<'a> Dashboards<'a> {
    /// Reads the versions.
    pub fn of(table: &'a PolicyTable, client: &'a Client) -> Self {
        Self { table, client, versions: Versions::of(table, SPACE) }
    }

    /// Returns the dashboards that exist, or the removed ones, in the order of their names.
    pub fn list(&self, removed: bool) -> Vec<Saved> {
        let wanted = latest(&self.versions).filter(|one| one.about.removed == removed && self.client.sees(&one.about));
        let mut all = Vec::from_iter(wanted.map(|version| self.client.show(version.about.clone())));
        all.sort_by_cached_key(|saved| (saved.name.to_lowercase(), saved.id.clone()));
        all
    }

    /// Returns a version with its content; by default, the present one.
    pub fn read(&self, id: &str, version: Option<&str>) -> Result<Saved, DashboardError> {
        let history = self.visible(id)?;
        let found = match version {
            Some(version) => history.find(version)?,
            None if history.0[0].about.removed => return Err(DashboardError::Removed),
            None => history.0[0],
        };
        Ok(self.client.show(whole(found)))
    }

    /// Returns the versions of a dashboard, the latest first.
    pub fn history(&self, id: &str) -> Result<Vec<Saved>, DashboardError> {
        Ok(self.visible(id)?.0.into_iter().map(|version| self.client.show(version.about.clone())).collect())
    }

    /// Plans an edit, and returns the version that is then the present one.
    pub fn edit(mut self, edit: &Edit, writer: Writer) -> Planned<Saved, DashboardError> {
        let step = match edit {
            Edit::Save(save) => self.save(save)?,
            Edit::Remove { id, version, forever } => self.remove(&self.unchanged(id, version.as_deref())?, *forever)?,
            Edit::Undo { id, version, undo } => {
                let history = self.unchanged(id, version.as_deref())?;
                let next = history.undo(history.0[0], (self.client.author.as_ref(), undo), &checked)?;
                next.map_or_else(|| Step::keep(history.0[0]), |next| Step::Add(next.into()))
            }
        };
        let mut next = match step {
            Step::Add(next) => described(*next),
            Step::Answer(saved, rows) => return Ok((self.client.show(*saved), rows)),
        };
        next.about.author.clone_from(&self.client.author);
        if !next.about.removed {
            self.admit(&next)?;
        }
        let saved = self.client.show(whole(self.versions.add(next, writer)?));
        Ok((saved, self.versions.into_rows()))
    }

    fn save(&self, save @ Save { dashboard, id, version, .. }: &Save) -> Result<Step, DashboardError> {
        let new = Saved { name: dashboard.name.clone(), ..self.client.new_dashboard() };
        let id = id.as_ref().or_else(|| self.namesake(&new).map(|version| &version.about.id));
        let history = id.map_or(Ok(History(Vec::new())), |id| self.editable(id))?;
        let present = history.0.first().copied();
        let before = present.and_then(content_of);
        let dashboard = match version.as_deref() {
            Some("") if before.as_ref().is_some_and(|before| before != dashboard) => {
                return Err(DashboardError::NameTaken);
            }
            None | Some("") => dashboard.clone(),
            Some(version) => rebased(&history, version, save)?,
        };
        if let Some(present) = present.filter(|_| before.as_ref() == Some(&dashboard)) {
            return Ok(Step::keep(present));
        }
        let about = present.map_or_else(|| Saved { id: self.free_id(&new), ..new.clone() }, |it| it.about.clone());
        let about = Saved { change: difference::describe(before.as_ref(), &dashboard), ..about };
        Ok(Step::Add(history.after(present, about, &json!(dashboard)).into()))
    }

    fn remove(&self, history: &History<'_>, forever: bool) -> Result<Step, DashboardError> {
        let present = history.0[0];
        let removal =
            history.after(Some(present), Saved { change: "removed".into(), ..present.about.clone() }, &Value::Null);
        match forever {
            true => {
                let rows = history.0.iter().filter_map(|it| self.table.remove(&it.key)).collect();
                Ok(Step::Answer(Saved { saved: present.about.saved.clone(), ..described(removal).about }.into(), rows))
            }
            false if present.about.removed => Err(DashboardError::Removed),
            false => Ok(Step::Add(removal.into())),
        }
    }

    /// Refuses a version that the client may not write, or that exceeds a limit. A dashboard can always shrink.
    fn admit(&self, next: &Version) -> Result<(), DashboardError> {
        let (own, others): (Vec<_>, Vec<_>) =
            latest(&self.versions).filter(|it| !it.about.removed).partition(|it| it.about.id == next.about.id);
        let alike = Vec::from_iter(others.iter().filter(|other| is_alike(&other.about, &next.about)));
        let is_renamed = own.iter().all(|own| own.about.name != next.about.name);
        let grows = own.iter().all(|own| own.size_bytes() < next.size_bytes());
        let bytes = others.iter().map(|other| other.size_bytes()).sum::<usize>() + next.size_bytes();
        let alike_bytes = alike.iter().map(|other| other.size_bytes()).sum::<usize>() + next.size_bytes();
        let is_too_large = alike_bytes > TENANT_BYTES_MAX && !self.client.grant.has(Right::Admin);
        if !self.client.may_change(&next.about) {
            Err(DashboardError::OnlyAdmins)
        } else if is_renamed && alike.iter().any(|other| other.about.name == next.about.name) {
            Err(DashboardError::NameTaken)
        } else if (own.is_empty() && alike.len() >= TENANT_DASHBOARDS_MAX) || (grows && is_too_large) {
            Err(DashboardError::TenantFull)
        } else if (own.is_empty() && others.len() >= DASHBOARDS_MAX) || (grows && bytes > PRESENT_BYTES_MAX) {
            Err(DashboardError::MeshFull)
        } else {
            Ok(())
        }
    }

    /// Returns at least one version. Sharing shows only the present one, because others can have what an admin has taken out.
    fn visible(&self, id: &str) -> Result<History<'_>, DashboardError> {
        let mut history = self.versions.history(id);
        let present = history.0.first().filter(|it| self.client.sees(&it.about)).ok_or(DashboardError::Unknown)?;
        if !self.client.owns(&present.about) {
            history.0.truncate(1);
        }
        Ok(history)
    }

    /// Like [`Dashboards::visible`], for a change.
    fn editable(&self, id: &str) -> Result<History<'_>, DashboardError> {
        Some(self.visible(id)?).filter(|it| self.client.may_change(&it.0[0].about)).ok_or(DashboardError::OnlyAdmins)
    }

    /// Like [`Dashboards::editable`], for a change that is right only for the version `expected`.
    fn unchanged(&self, id: &str, expected: Option<&str>) -> Result<History<'_>, DashboardError> {
        let history = self.editable(id)?;
        let present = &history.0[0].about;
        if expected.is_none_or(|it| it == present.version) { Ok(history) } else { Err(changed(present)) }
    }

    /// Returns the dashboard with the same name, or else a removed one.
    fn namesake(&self, new: &Saved) -> Option<&Version> {
        let named = latest(&self.versions).filter(|other| is_alike(&other.about, new) && other.about.name == new.name);
        named.min_by_key(|other| other.about.removed)
    }

    /// The id follows from the name, so that nodes which create the same dashboard agree. A renamed one can have it already.
    fn free_id(&self, Saved { tenant, selector, name, .. }: &Saved) -> String {
        let mut ids = (0_u64..).map(|attempt| id_of(tenant, selector.as_deref(), &format!("{name}\n{attempt}")));
        ids.find(|id| self.versions.all.iter().all(|version| version.about.id != *id)).expect("the table is finite")
    }
}

impl Client {
    fn owns(&self, saved: &Saved) -> bool {
        self.tenants.contains(&saved.tenant)
            && views::may_see(self.grant.selector.as_deref(), saved.selector.as_deref())
    }

    fn sees(&self, saved: &Saved) -> bool {
        self.owns(saved) || (saved.shared && self.tenants.contains(&saved.tenant))
    }

    /// A shared dashboard carries text past selectors, so only admins can write it.
    fn may_change(&self, saved: &Saved) -> bool {
        self.owns(saved) && self.grant.has(if saved.shared { Right::Admin } else { Right::Save })
    }

    fn show(&self, saved: Saved) -> Saved {
        match self.owns(&saved) {
            true => Saved { editable: self.may_change(&saved), ..saved },
            false => Saved { selector: None, author: None, change: String::new(), lost: Vec::new(), ..saved },
        }
    }

    fn new_dashboard(&self) -> Saved {
        let tenant = self.tenants.first().cloned().unwrap_or_default();
        Saved { tenant, selector: self.grant.selector.clone(), ..Saved::default() }
    }
}

impl Step {
    fn keep(present: &Version) -> Self {
        Self::Answer(whole(present).into(), Vec::new())
    }
}

/// Returns the present content with the changes that a request has made to `version`.
fn rebased(
    history: &History<'_>,
    version: &str,
    Save { dashboard, base, force, .. }: &Save,
) -> Result<Dashboard, DashboardError> {
    let (present, own) = (history.0.first().ok_or(DashboardError::Unknown)?, json!(dashboard));
    let base = base.as_ref().map(|base| json!(base)).or_else(|| Some(history.find(version).ok()?.value()));
    let (merged, has_conflict) = base.map_or((own.clone(), true), |base| merge(&base, &own, &present.value()));
    let merged = if merged == own { Some(merged) } else { checked(merged) };
    let merged = merged.and_then(|it| serde_json::from_value(it).ok()).filter(|_| *force || !has_conflict);
    merged.or(force.then(|| dashboard.clone())).ok_or_else(|| changed(&present.about))
}

fn changed(present: &Saved) -> DashboardError {
    let author = present.author.as_ref().map(|author| format!(" by {author}")).unwrap_or_default();
    DashboardError::Changed(format!("{}{author} ({})", present.version, present.change))
}

/// Returns the latest version of each dashboard of all tenants.
fn latest<'v>(versions: &'v Versions<'_>) -> impl Iterator<Item = &'v Version> {
    let mut seen = BTreeSet::new();
    versions.all.iter().filter(move |version| seen.insert(&version.about.id))
}

/// Gives a version the name, the size and the readers of its content.
fn described(mut version: Version) -> Version {
    let (content, about) = (content_of(&version), &mut version.about);
    (about.panels, about.shared) = content.as_ref().map_or((0, false), |it| (it.panels.len(), it.shared));
    about.name = content.map_or_else(|| about.name.clone(), |it| it.name);
    version
}

fn checked(content: Value) -> Option<Value> {
    let dashboard = serde_json::from_value::<Option<Dashboard>>(content).ok()?;
    dashboard.map(Dashboard::checked).transpose().ok().map(|it| json!(it))
}

fn content_of(version: &Version) -> Option<Dashboard> {
    serde_json::from_value(version.value()).ok()
}

fn whole(version: &Version) -> Saved {
    Saved { dashboard: content_of(version), ..version.about.clone() }
}

fn is_alike(one: &Saved, other: &Saved) -> bool {
    one.tenant == other.tenant && one.selector == other.selector
}

/// Why a dashboard is not read or changed.
#[derive(Debug, PartialEq, Eq, Error)]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum DashboardError {
    #[error("there is no such dashboard")]
    Unknown,
    #[error("this dashboard was removed; an undo brings it back")]
    Removed,
    #[error("only an admin can share a dashboard, or change a shared one")]
    OnlyAdmins,
    #[error("the dashboard has changed meanwhile, to version {0}, and your change does not fit that")]
    Changed(String),
    #[error("another dashboard has this name")]
    NameTaken,
    #[error("this tenant or team has its maximum of {TENANT_DASHBOARDS_MAX} dashboards or {} MiB; remove one", TENANT_BYTES_MAX >> 20)]
    TenantFull,
    #[error("the mesh has its maximum of dashboards ({DASHBOARDS_MAX} or {} MiB); remove one", PRESENT_BYTES_MAX >> 20)]
    MeshFull,
    #[error(transparent)]
    Version(#[from] VersionError),
    #[error(transparent)]
    Policy(#[from] PolicyError),
}

/// An eighth of the rows that the policies can have, and a tenth of their bytes.
pub(crate) const SPACE: Space = Space {
    layout: Layout { kind: Kind::Dashboard, count: 4096, noun: "dashboards" },
    rows_max: 3072,
    bytes_max: 8 << 20,
    keeps_latest: true,
};
/// Maximum dashboards of all tenants. The other rows are left to the histories.
const DASHBOARDS_MAX: usize = 2000;
/// Maximum size of the present versions. The other bytes are left to the histories.
const PRESENT_BYTES_MAX: usize = 6 << 20;
/// Maximum dashboards of a tenant, for each selector.
const TENANT_DASHBOARDS_MAX: usize = 200;
/// Maximum size of their present versions, so that one token cannot fill the mesh. Admins can exceed it.
const TENANT_BYTES_MAX: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;
    use logmesh_protocol::time::Timestamp;

    fn admin(tenant: &str) -> Client {
        Client { tenants: vec![tenant.to_owned()], grant: Grant::admin(""), author: None }
    }

    fn save(name: &str, description: &str) -> Edit {
        let dashboard = Dashboard { name: name.into(), description: description.into(), ..Dashboard::default() };
        Edit::Save(Box::new(Save { dashboard, ..Save::default() }))
    }

    fn apply(table: &mut PolicyTable, edit: &Edit, position: usize, nanos: i64) -> Result<Saved, DashboardError> {
        let writer = Writer { position, members: 2, now: Timestamp::from_nanos(nanos) };
        let (saved, rows) = Dashboards::of(table, &admin("t")).edit(edit, writer)?;
        table.merge(rows);
        Ok(saved)
    }

    #[test]
    fn a_full_mesh_forgets_histories_but_no_dashboard_and_revives_none() {
        let (table, large) = (&mut PolicyTable::default(), "x".repeat(60 << 10));
        let id = apply(table, &save("removed", &large), 0, 1).unwrap().id;
        apply(table, &Edit::Remove { id, version: None, forever: false }, 0, 2).unwrap();
        let refusal = (0..).find_map(|at| Some((at, apply(table, &save(&at.to_string(), &large), 0, 10 + at).err()?)));
        assert_eq!(refusal, Some((101, DashboardError::MeshFull)));
        for at in 0..50 {
            apply(table, &save(&at.to_string(), &large[1..]), 0, 1000 + at).unwrap();
        }
        let client = admin("t");
        assert_eq!([false, true].map(|removed| Dashboards::of(table, &client).list(removed).len()), [101, 0]);
        assert!(
            table.with_prefix(Kind::Dashboard.prefix()).map(|(_, text)| text.len()).sum::<usize>() <= SPACE.bytes_max
        );
    }
}
