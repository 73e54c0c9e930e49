//! `/logmesh/v1/retention`: shows and changes retention classes and their assignments. All routes answer with the list.

use std::ops::RangeInclusive;
use std::time::Duration;

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use logmesh_logql::parse_selector;
use logmesh_protocol::replica::{ClassError, ClassStatus, Replica};
use logmesh_protocol::retention::{DEFAULT_NAME, Definitions, Terms};
use logmesh_protocol::segment::Class;

use super::params::Params;
use super::refusal::Refused;
use super::sorted_json::SortedJson;
use crate::api::retention::{Assignment, Excess, Pending, Retention, RetentionClass};
use crate::app::SharedApp;
use crate::clock::rfc3339;
use crate::config::{check_tenant, parse_duration, parse_size, show_duration, show_size};
use crate::handles::policies::PolicyError;
use crate::handles::recorder::RESERVED_TENANTS;
use crate::handles::retention::{assignment_key, used_key};

/// `GET /logmesh/v1/retention`
pub(super) async fn list(State(app): State<SharedApp>) -> Result<SortedJson<Retention>, Refused> {
    let classes = app.mesh.ask(|replica, _| replica.classes()).await.ok_or(PolicyError::Stopping)?;
    let (retention, mut assignments) = (app.policies.retention(), Vec::new());
    for (tenant, all) in &retention.assignments {
        for assignment in all {
            let selector = assignment.selector.as_ref().map(ToString::to_string);
            let class = retention.name(assignment.class).to_string();
            assignments.push(Assignment { tenant: tenant.clone(), selector, class });
        }
    }
    Ok(SortedJson(Retention { classes: classes.iter().map(show).collect(), assignments }))
}

/// `POST /logmesh/v1/retention?class=…&keep=…&budget=…`
pub(super) async fn define(State(app): State<SharedApp>, uri: Uri) -> Result<SortedJson<Retention>, Refused> {
    // A node that has not met its mesh could take an existing class for a new one.
    app.queries.refuse_while_looking()?;
    let params = Params::read_known(&uri, &["class", "keep", "budget"])?;
    let row = move |replica: &Replica, _| {
        let name = params.required("class")?;
        let known = Definitions::of(replica.policies()).named(name).map(|definition| definition.wanted);
        let terms =
            read_terms(name, known, params.first("keep"), params.first("budget")).map_err(Refused::bad_request)?;
        replica.define_class(name, terms).map(Some).map_err(|error| match error {
            ClassError::OlderMember(_) => Refused::new(StatusCode::CONFLICT, error.to_string()),
            ClassError::TooMany | ClassError::Limit(_) => Refused::bad_request(error.to_string()),
        })
    };
    app.policies.change(row).await?;
    list(State(app)).await
}

/// `POST /logmesh/v1/retention/assignments?class=…&tenant=…&selector=…`
pub(super) async fn assign(State(app): State<SharedApp>, uri: Uri) -> Result<SortedJson<Retention>, Refused> {
    let (params, retention) = (Params::read_known(&uri, &["class", "tenant", "selector"])?, app.policies.retention());
    let (name, key) = (params.required("class")?, read_key(&params)?);
    let class = retention.definitions.named(name).map(|definition| definition.class);
    let Some(class) = class.or((name == DEFAULT_NAME).then_some(Class::DEFAULT)) else {
        return Err(Refused::bad_request(format!(
            "there is no class {name:?}; create it with `logmesh retention set`"
        )));
    };
    let selectors = retention.assignments.values().flatten().filter(|assignment| assignment.selector.is_some());
    if params.first("selector").is_some() && !exists(&app, &key) && selectors.count() >= SELECTORS_MAX {
        return Err(Refused::bad_request(format!(
            "{SELECTORS_MAX} selectors are assigned already; combine some of them"
        )));
    }
    // This row comes first, so that no eviction of the tenant's records lacks a warning.
    let used = app.policies.put(&used_key(params.required("tenant")?, class), String::new(), None).await;
    used.or_else(|error| if error == PolicyError::Unsaved { Ok(()) } else { Err(error) })?;
    app.policies.put(&key, class.0.to_string(), None).await?;
    list(State(app)).await
}

/// `DELETE /logmesh/v1/retention/assignments?tenant=…&selector=…`
pub(super) async fn unassign(State(app): State<SharedApp>, uri: Uri) -> Result<SortedJson<Retention>, Refused> {
    let key = read_key(&Params::read_known(&uri, &["tenant", "selector"])?)?;
    if !exists(&app, &key) {
        return Err(Refused::bad_request("there is no such assignment; `logmesh retention list` shows all"));
    }
    app.policies.remove(&key).await?;
    list(State(app)).await
}

fn exists(app: &SharedApp, key: &str) -> bool {
    app.policies.watch().borrow().get(key).is_some()
}

fn read_key(params: &Params) -> Result<String, Refused> {
    let tenant = params.required("tenant")?;
    if !RESERVED_TENANTS.contains(&tenant) {
        check_tenant(tenant).map_err(Refused::bad_request)?;
    }
    let selector = params.first("selector").map(parse_selector).transpose();
    let selector = selector.map_err(|error| Refused::bad_request(format!("selector: {error}")))?;
    Ok(assignment_key(tenant, selector.as_ref()))
}

/// Returns the `known` terms of a class with the requested changes.
fn read_terms(name: &str, known: Option<Terms>, keep: Option<&str>, budget: Option<&str>) -> Result<Terms, String> {
    if name.len() > NAME_BYTES_MAX || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
        return Err(format!("the name of a class has up to {NAME_BYTES_MAX} letters, digits, - and _"));
    }
    let mut terms = known.unwrap_or(Terms::UNLIMITED);
    match (name == DEFAULT_NAME, keep.map(parse_duration).transpose()?) {
        (true, Some(_)) => return Err("change the retention of this class with `logmesh set mesh.retention`".into()),
        (false, Some(keep)) if KEEP.contains(&keep) => terms.retention = keep,
        (false, Some(_)) => return Err("keep must be between 1h and 36500d".into()),
        (false, None) if known.is_none() => return Err(format!("there is no class {name}; to create it, add --keep")),
        (_, None) => {}
    }
    if let Some(budget) = budget {
        terms.budget_bytes = Some(budget).filter(|budget| *budget != "none").map(parse_size).transpose()?;
    }
    match terms.budget_bytes {
        Some(..BUDGET_BYTES_MIN) => Err("the budget must be none, or at least 1MiB".into()),
        Some(_) | None => Ok(terms),
    }
}

pub(super) fn show(class: &ClassStatus) -> RetentionClass {
    let is_forever = class.terms.retention == Terms::UNLIMITED.retention;
    RetentionClass {
        name: class.name.clone(),
        keep: if is_forever { "forever".to_owned() } else { show_duration(class.terms.retention) },
        budget: class.terms.budget_bytes.map(show_size),
        used_bytes: class.bytes,
        evicted_before: class.evicted_before.map(|window| rfc3339(window.start())),
        excess: class
            .excess
            .map(|excess| Excess { bytes: excess.bytes, notice_seconds: excess.notice.map(|left| left.as_secs()) }),
        pending: class.pending.map(|pending| Pending {
            keep: show_duration(pending.terms.retention),
            budget: pending.terms.budget_bytes.map(show_size),
            after_seconds: pending.after.as_secs(),
            deleted_bytes: pending.deleted_bytes,
        }),
    }
}

/// The same range as for `mesh.retention`.
const KEEP: RangeInclusive<Duration> = Duration::from_hours(1)..=Duration::from_hours(36_500 * 24);
/// A smaller budget probably lacks its unit.
const BUDGET_BYTES_MIN: u64 = 1 << 20;
const NAME_BYTES_MAX: usize = 64;
/// Maximum selectors of all tenants. Each is matched against every stream in a push of its tenant.
const SELECTORS_MAX: usize = 256;
