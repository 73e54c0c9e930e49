//! Checks a new value against the state of the mesh, and writes it.

use std::sync::Arc;

use logmesh_intake::rules::{Definition, PREFIX, idle};
use logmesh_protocol::mesh_settings::MeshSetting;
use logmesh_protocol::replica::{ClassError, ClassStatus, Replica, confirmation_key};
use logmesh_protocol::retention::{DEFAULT_NAME, Definitions, used_key};
use logmesh_protocol::segment::Class;
use logmesh_protocol::time::Now;
use logmesh_query::baselines;
use logmesh_runtime::limits::Values;
use logmesh_runtime::policies::PolicyError;
use logmesh_settings::config::read_mesh_setting;
use thiserror::Error;

use super::subject::{Subject, parse_terms};
use crate::services::Services;

/// A new value of a subject.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Change {
    pub subject: Subject,
    /// `None` removes the value.
    pub value: Option<String>,
}

/// Why a change is refused or has failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ChangeError {
    /// The value is wrong.
    #[error("{0}")]
    Invalid(String),
    /// The state of the mesh prevents the change.
    #[error("{0}")]
    Conflict(String),
    /// The same change may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// The policy was not written.
    #[error(transparent)]
    Policy(#[from] PolicyError),
}

impl Change {
    /// Fails if the value does not fit the other values.
    pub(super) fn check(&self, services: &Services) -> Result<(), ChangeError> {
        let Some(value) = &self.value else { return Ok(()) };
        let is_new = self.subject.value(services).is_none();
        match &self.subject {
            Subject::Rule { .. } if is_new => check_rule_count(services),
            Subject::Limit { tenant, .. } => {
                let [before, after] = self.limit_values(services, tenant.as_deref());
                let why = after.ignored.into_iter().find(|why| !before.ignored.contains(why));
                why.map_or(Ok(()), |why| Err(ChangeError::Invalid(why)))
            }
            Subject::Assignment { selector, .. } => {
                class_named(services, value)?;
                if is_new && selector.is_some() { check_selector_count(services) } else { Ok(()) }
            }
            Subject::Setting { name } => read_setting(services, name, value).map(drop),
            Subject::Class { .. } if self.turns_archive_on(services) && services.archive.is_none() => {
                Err(ChangeError::Invalid("this node has no archive; first set archive.location on all nodes".into()))
            }
            Subject::Rule { .. } | Subject::Class { .. } | Subject::Confirmation { .. } | Subject::Baseline { .. } => {
                Ok(())
            }
        }
    }

    /// Fails if the archive or the members would refuse the terms of a class. Writes nothing.
    pub(super) async fn try_class(&self, services: &Services) -> Result<(), ChangeError> {
        let Subject::Class { name } = self.subject.clone() else { return Ok(()) };
        let Some(terms) = self.value.as_deref().and_then(parse_terms) else { return Ok(()) };
        if let Some(archive) = services.archive.as_ref().filter(|_| self.turns_archive_on(services)) {
            archive.needs_claim(&services.mesh).await.map_err(|error| ChangeError::Conflict(error.to_string()))?;
        }
        let row = services.mesh.ask(move |replica, _| replica.define_class(&name, terms)).await;
        row.ok_or(PolicyError::Stopping)?.map(drop).map_err(refusal)
    }

    /// Tells whether the change gives a class an archive.
    pub(super) fn turns_archive_on(&self, services: &Services) -> bool {
        let archive = |value: Option<String>| parse_terms(&value?)?.archive;
        let is_class = matches!(self.subject, Subject::Class { .. });
        is_class && archive(self.value.clone()).is_some() && archive(self.subject.value(services)).is_none()
    }

    /// Returns the limits of `tenant` before and after this change of a limit.
    pub(super) fn limit_values(&self, services: &Services, tenant: Option<&str>) -> [Values; 2] {
        let (config, table, changed) =
            (Arc::new(services.config.clone()), services.policies.table(), self.subject.key());
        let after = |key: &str| if Some(key) == changed.as_deref() { self.value.as_deref() } else { table.get(key) };
        [Values::read(&config, tenant, |key| table.get(key)), Values::read(&config, tenant, after)]
    }

    /// Writes the value. Returns when it is durable on this node.
    pub(super) async fn write(&self, services: &Services) -> Result<(), ChangeError> {
        let key = self.subject.key().unwrap_or_default();
        if let Some(archive) = services.archive.as_ref().filter(|_| self.turns_archive_on(services)) {
            archive.claim(&services.mesh).await.map_err(|error| ChangeError::Conflict(error.to_string()))?;
        }
        match (&self.subject, self.value.as_deref()) {
            (Subject::Class { name }, value) => write_class(services, name, value).await,
            (Subject::Confirmation { class }, value) => write_confirmation(services, class, value.is_some()).await,
            (Subject::Setting { name }, value) => write_setting(services, name, value.unwrap_or_default()).await,
            (Subject::Baseline { tenant, name }, value) => {
                Ok(baselines::choose(&services.policies, tenant, name, value).await?)
            }
            (Subject::Assignment { tenant, .. }, Some(class)) => write_assignment(services, &key, tenant, class).await,
            (Subject::Rule { name }, _) => Ok(write_rule(services, key, idle::key(name), self.value.clone()).await?),
            (Subject::Limit { .. }, Some(value)) => Ok(services.policies.put(&key, value.to_owned(), None).await?),
            (Subject::Limit { .. } | Subject::Assignment { .. }, None) => Ok(services.policies.remove(&key).await?),
        }
    }
}

/// Returns the number of a class.
pub(super) fn class_named(services: &Services, name: &str) -> Result<Class, ChangeError> {
    let class = services.policies.retention().definitions.named(name).map(|definition| definition.class);
    let unknown =
        || ChangeError::Invalid(format!("there is no class {name:?}; create it with `logmesh retention set`"));
    class.or((name == DEFAULT_NAME).then_some(Class::DEFAULT)).ok_or_else(unknown)
}

/// Returns the state of a class on this node.
pub async fn class_status(services: &Services, name: &str) -> Result<ClassStatus, ChangeError> {
    let classes = services.mesh.ask(|replica, _| replica.classes()).await.ok_or(PolicyError::Stopping)?;
    let unknown = || ChangeError::Invalid(format!("there is no class {name:?}; `logmesh retention list` shows all"));
    classes.into_iter().find(|class| class.name == name).ok_or_else(unknown)
}

/// Returns a setting, and its value as nodes exchange it.
pub(super) fn read_setting(services: &Services, name: &str, value: &str) -> Result<(MeshSetting, u64), ChangeError> {
    read_mesh_setting(&services.config, services.settings.current(), name, value).map_err(ChangeError::Invalid)
}

fn check_rule_count(services: &Services) -> Result<(), ChangeError> {
    if services.policies.table().with_prefix(PREFIX).count() < RULES_MAX {
        return Ok(());
    }
    Err(ChangeError::Conflict(format!("there are already {RULES_MAX} rules; remove one, or join regexes with |")))
}

fn check_selector_count(services: &Services) -> Result<(), ChangeError> {
    let retention = services.policies.retention();
    if retention.assignments.values().flatten().filter(|one| one.selector.is_some()).count() < SELECTORS_MAX {
        return Ok(());
    }
    Err(ChangeError::Invalid(format!("{SELECTORS_MAX} selectors are assigned already; combine some of them")))
}

/// Writes or removes a rule together with its [mark](idle).
async fn write_rule(services: &Services, key: String, mark: String, value: Option<String>) -> Result<(), PolicyError> {
    let rows = move |replica: &Replica, now: Now| {
        let (table, time) = (replica.policies(), replica.clock_status(now).certain);
        let Some(value) = value else { return Ok([table.remove(&key), table.remove(&mark)].into_iter().flatten()) };
        let drops = serde_json::from_str::<Definition>(&value).is_ok_and(|definition| definition.action.drops());
        let is_new = drops && table.get(&key) != Some(&value);
        let mark = table.put(&mark, idle::mark(now.timestamp), None, time).ok().filter(|_| is_new);
        Ok::<_, PolicyError>([Some(table.put(&key, value, None, time)?), mark].into_iter().flatten())
    };
    services.policies.change(rows).await
}

/// Defines a class, or removes its definition. Nodes keep all records of a class that they do not know.
async fn write_class(services: &Services, name: &str, value: Option<&str>) -> Result<(), ChangeError> {
    let invalid = || ChangeError::Invalid(format!("the terms of the class {name} cannot be read"));
    let (name, wanted) = (name.to_owned(), value.map(|text| parse_terms(text).ok_or_else(invalid)).transpose()?);
    let row = move |replica: &Replica, _| {
        let known = Definitions::of(replica.policies()).named(&name).map(|definition| definition.wanted);
        let Some(terms) = wanted.or(known) else { return Ok(None) };
        let row = replica.define_class(&name, terms).map_err(refusal)?;
        Ok::<_, ChangeError>(if wanted.is_some() { Some(row) } else { replica.policies().remove(&row.key) })
    };
    services.policies.change(row).await
}

fn refusal(error: ClassError) -> ChangeError {
    ChangeError::Invalid(error.to_string())
}

/// Confirms a class, or withdraws its confirmation.
async fn write_confirmation(services: &Services, name: &str, confirms: bool) -> Result<(), ChangeError> {
    let class = class_named(services, name)?;
    if !confirms {
        return Ok(services.policies.remove(&confirmation_key(class)).await?);
    }
    services.policies.change(move |replica, _| replica.confirm_class(class).map(Some).map_err(refusal)).await
}

async fn write_assignment(services: &Services, key: &str, tenant: &str, class: &str) -> Result<(), ChangeError> {
    let class = class_named(services, class)?;
    // This row comes first, so that no eviction of the tenant's records lacks a warning.
    let used = services.policies.put(&used_key(tenant, class), String::new(), None).await;
    used.or_else(|error| if error == PolicyError::Unsaved { Ok(()) } else { Err(error) })?;
    Ok(services.policies.put(key, class.0.to_string(), None).await?)
}

async fn write_setting(services: &Services, name: &str, value: &str) -> Result<(), ChangeError> {
    let (setting, value) = read_setting(services, name, value)?;
    let unsaved = |error| ChangeError::Unavailable(format!("the change could not be stored: {error}"));
    services.settings.change(setting, value).await.map_err(unsaved)
}

/// Maximum number of rules, because each can search every line. A guess.
pub(crate) const RULES_MAX: usize = 100;
/// Maximum selectors of all tenants. Each is matched against every stream in a push of its tenant.
pub(crate) const SELECTORS_MAX: usize = 256;
