//! The groups that the policies contain. A group is parsed again only when its row changes.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use logmesh_logql::RegexAllowance;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::policies::PolicyTable;

use super::blocking;
use super::ports::Answer;
use crate::alert::Observation;
use crate::groups::{self, StoredGroup};
use crate::rule::Group;

/// Returns the observation for the rule with this index in the group about the mesh.
pub(crate) type BuiltIn = Arc<dyn Fn(usize, Timestamp) -> Answer<'static, Observation> + Send + Sync>;

/// All groups.
#[derive(Default)]
pub(super) struct Catalog {
    table: Arc<PolicyTable>,
    /// By id.
    stored: BTreeMap<String, Arc<Loaded>>,
    /// `None` until the watchdog has decided, so that its saved state is kept until then.
    built_in: Option<Option<Arc<Loaded>>>,
}

/// A group of the catalog.
pub struct Loaded {
    /// The id of the group.
    pub id: String,
    /// The group as its policy has it.
    pub stored: StoredGroup,
    /// The text from which `stored` was read.
    json: String,
    /// Only the node that evaluates a group compiles it. A later release may have saved one that this release refuses.
    compiled: OnceLock<Result<Arc<Group>, String>>,
    pub(super) built_in: Option<BuiltIn>,
}

impl Catalog {
    pub(super) fn is_of(&self, table: &Arc<PolicyTable>) -> bool {
        Arc::ptr_eq(&self.table, table)
    }

    pub(super) fn with_table(&self, table: Arc<PolicyTable>) -> Self {
        let load = |row: groups::Row<'_>| {
            let known = self.stored.get(row.id).filter(|known| known.json == row.json).cloned();
            let read = || Some(Arc::new(Loaded::new(serde_json::from_str(row.json).ok()?, row.json.to_owned())));
            known.or_else(read).map(|group| (group.id.clone(), group))
        };
        let stored = groups::rows(&table).into_iter().filter_map(load).collect();
        Self { table, stored, built_in: self.built_in.clone() }
    }

    pub(super) fn with_built_in(&self, built_in: Option<(Group, BuiltIn)>) -> Self {
        let load = |(group, observe): (Group, BuiltIn)| {
            let (namespace, spec) = (BUILT_IN_NAMESPACE.to_owned(), group.spec.clone());
            let loaded = Loaded::new(StoredGroup { namespace, spec, ..StoredGroup::default() }, String::new());
            Arc::new(Loaded { compiled: Ok(Arc::new(group)).into(), built_in: Some(observe), ..loaded })
        };
        Self { table: self.table.clone(), stored: self.stored.clone(), built_in: Some(built_in.map(load)) }
    }

    pub(super) fn get(&self, id: &str) -> Option<Arc<Loaded>> {
        self.stored.get(id).or_else(|| self.built_in.iter().flatten().find(|group| group.id == id)).cloned()
    }

    /// Returns whether the catalog has this group, or an edit of it.
    pub(super) fn continues(&self, group: &Loaded) -> bool {
        self.get(&group.id).is_some_and(|present| present.continues(group))
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Loaded>> {
        self.stored.values().chain(self.built_in.iter().flatten())
    }

    /// Returns each source of duties whose groups are known, with these groups.
    pub(super) fn by_source(&self) -> impl Iterator<Item = (&'static str, impl Iterator<Item = &Arc<Loaded>>)> {
        let known = SOURCES.into_iter().take(1 + usize::from(self.built_in.is_some()));
        known.map(move |source| (source, self.all().filter(move |group| group.source() == source)))
    }
}

impl Loaded {
    fn new(stored: StoredGroup, json: String) -> Self {
        Self { id: stored.id(), stored, json, compiled: OnceLock::new(), built_in: None }
    }

    /// Returns whether this group may continue the state of an earlier one with its name.
    pub(super) fn continues(&self, earlier: &Self) -> bool {
        std::ptr::eq(self, earlier) || self.stored.continues(Some(&earlier.stored.lineage()))
    }

    pub(crate) fn interval(&self) -> Duration {
        Group::interval_of(&self.stored.spec)
    }

    /// Returns the source of the group's duty.
    pub(super) fn source(&self) -> &'static str {
        SOURCES[usize::from(self.built_in.is_some())]
    }

    /// Returns whether the group has a recording rule.
    pub(super) fn records(&self) -> bool {
        self.stored.spec.rules.iter().any(|rule| rule.record.is_some())
    }

    pub(crate) async fn compiled(&self) -> Result<Arc<Group>, String> {
        if let Some(compiled) = self.compiled.get() {
            return compiled.clone();
        }
        let spec = self.stored.spec.clone();
        let compiled = blocking(|| Group::compile(spec, &mut { RegexAllowance::UNLIMITED })).await.map(Arc::new);
        let compiled = compiled.map_err(|flaws| format!("this release cannot read the group: {}", flaws[0].message));
        self.compiled.get_or_init(|| compiled).clone()
    }
}

/// The sources of the duties for stored groups, and for the built-in one. They are part of messages and saved states.
pub(super) const SOURCES: [&str; 2] = ["rules", "watchdog"];
const BUILT_IN_NAMESPACE: &str = "logmesh";
