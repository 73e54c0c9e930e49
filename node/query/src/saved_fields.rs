//! Saved fields, as rows of the policies. Releases without them pass these rows on unchanged.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use logmesh_analysis::capture::Capture;
use logmesh_api::fields::SavedField;
use logmesh_logql::parse_stored_selector;
use logmesh_protocol::policy::PolicyRow;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::policies::slots::Rank;
use logmesh_runtime::policies::{PolicyError, PolicyTable};
use thiserror::Error;

/// The saved fields in a table of policies.
pub struct SavedFields<'a> {
    table: &'a PolicyTable,
    /// The keys and the fields, the newest first. After a partition, several can have the same id.
    rows: Vec<(&'a str, SavedField)>,
}

/// Why a field is not saved.
#[derive(Debug, PartialEq, Eq, Error)]
pub enum FieldError {
    /// The tenant has too many.
    #[error("this tenant has its maximum of {TENANT_FIELDS_MAX} saved fields; remove one")]
    TenantFull,
    /// Too many selectors have a field with this name.
    #[error("a name can be saved for at most {NAMESAKES_MAX} selectors; remove one, or save it for a wider selector")]
    NameFull,
    /// All tenants together have too many.
    #[error("the mesh has its maximum of {SLOTS} saved fields; remove one")]
    MeshFull,
    /// The policies refuse the row.
    #[error(transparent)]
    Policy(#[from] PolicyError),
}

impl<'a> SavedFields<'a> {
    /// Reads the fields.
    pub fn of(table: &'a PolicyTable) -> Self {
        let read = |(key, text): (&'a str, &str)| Some((key, serde_json::from_str(text).ok()?));
        let mut rows: Vec<_> = table.with_prefix(PREFIX).filter_map(read).collect();
        rows.sort_by_key(|(key, _)| Reverse(table.row(key).map(|row| row.version)));
        Self { table, rows }
    }

    /// Returns the fields of `tenants` in the order of their names. An expression quotes the lines of its streams, so a
    /// token with a `selector` sees only the fields whose selector has all its matchers.
    pub fn visible(&self, tenants: &[String], selector: Option<&str>) -> Vec<(SavedField, Capture)> {
        let mut seen = BTreeSet::new();
        let own = self.rows.iter().map(|(_, field)| field).filter(|field| tenants.contains(&field.tenant));
        let mut newest = Vec::from_iter(own.filter(|field| seen.insert(&field.id)));
        newest.sort_by_key(|field| (&field.name, &field.selector));
        let matchers = |text: &str| parse_stored_selector(text).ok();
        let granted = newest.first().and_then(|_| matchers(selector.unwrap_or("{}")));
        let read = |field: &SavedField| {
            let selector = matchers(&field.selector)?;
            let is_allowed = granted.as_ref()?.matchers.iter().all(|matcher| selector.matchers.contains(matcher));
            let capture = Capture { name: field.name.clone(), selector, expression: field.expression.clone() };
            is_allowed.then(|| (field.clone(), capture))
        };
        newest.into_iter().filter_map(read).collect()
    }

    /// Returns the row that adds `field`, or that replaces the field with the same id.
    pub fn put(&self, field: &SavedField, rank: Rank, now: Timestamp) -> Result<PolicyRow, FieldError> {
        let text = serde_json::to_string(field).expect("plain fields can be written as JSON");
        let known = self.rows.iter().find(|(_, known)| known.id == field.id).map(|(key, _)| (*key).to_owned());
        let key = known.map_or_else(|| self.free_key(field, rank), Ok)?;
        Ok(self.table.put(&key, text, None, now).map_err(PolicyError::from)?)
    }

    /// Returns the rows that remove the field with this id.
    pub fn removals(&self, id: &str) -> Vec<PolicyRow> {
        self.rows.iter().filter(|(_, field)| field.id == id).filter_map(|(key, _)| self.table.remove(key)).collect()
    }

    fn free_key(&self, field: &SavedField, rank: Rank) -> Result<String, FieldError> {
        let others = Vec::from_iter(self.rows.iter().map(|(_, other)| other).filter(|it| it.tenant == field.tenant));
        if others.len() >= TENANT_FIELDS_MAX {
            return Err(FieldError::TenantFull);
        }
        if others.iter().filter(|other| other.name == field.name).count() >= NAMESAKES_MAX {
            return Err(FieldError::NameFull);
        }
        rank.free_key(self.table, PREFIX, SLOTS, &field.id).ok_or(FieldError::MeshFull)
    }
}

/// The beginning of the keys of saved fields.
pub const PREFIX: &str = "field/";
/// Maximum fields of all tenants, and the number of their keys.
const SLOTS: usize = 1024;
/// Maximum fields of a tenant.
const TENANT_FIELDS_MAX: usize = 100;
/// Maximum fields of a tenant with one name. A query for the name has the expressions of all.
const NAMESAKES_MAX: usize = 8;
