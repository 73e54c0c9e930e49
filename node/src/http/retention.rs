//! `/logmesh/v1/retention`: shows and changes retention classes and their assignments. All routes answer with the list.

use std::ops::RangeInclusive;
use std::time::Duration;

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use logmesh_admin::changes::{Change, Subject, class_status, show_terms};
use logmesh_api::retention::{Assignment, Excess, Pending, Retention, RetentionClass};
use logmesh_logql::parse_selector;
use logmesh_protocol::replica::ClassStatus;
use logmesh_protocol::retention::{DEFAULT_NAME, Terms};
use logmesh_runtime::clock::rfc3339;
use logmesh_runtime::policies::PolicyError;
use logmesh_runtime::recorder::RESERVED_TENANTS;
use logmesh_settings::config::{check_tenant, parse_duration, parse_size, show_duration, show_size};

use super::changes::{Asked, apply};
use super::params::Params;
use super::refusal::Refused;
use super::sorted_json::SortedJson;
use crate::app::{App, SharedApp};

type Listed = Result<SortedJson<Retention>, Refused>;

/// `GET /logmesh/v1/retention`
pub(super) async fn list(State(app): State<SharedApp>) -> Listed {
    let classes = app.mesh.ask(|replica, _| replica.classes()).await.ok_or(PolicyError::Stopping)?;
    let (retention, mut assignments) = (app.policies.retention(), Vec::new());
    for (tenant, all) in &retention.assignments {
        for assignment in all {
            let selector = assignment.selector.as_ref().map(ToString::to_string);
            let class = retention.name(assignment.class).to_string();
            assignments.push(Assignment { tenant: tenant.clone(), selector, class });
        }
    }
    Ok(SortedJson(Retention {
        classes: classes.iter().map(show).collect(),
        assignments,
        archive: app.archive_state().await,
    }))
}

/// All changes under `/logmesh/v1/retention`.
pub(super) async fn change(State(app): State<SharedApp>, asked: Asked) -> Listed {
    apply(&app, asked).await?;
    list(State(app)).await
}

/// Reads the parameters that define a class.
pub(super) fn read_class(app: &App, uri: &Uri) -> Result<Change, Refused> {
    // A node that has not met its mesh could take an existing class for a new one.
    app.queries.refuse_while_looking()?;
    let params = Params::read_known(uri, &["class", "keep", "budget", "archive"])?;
    let name = params.required("class")?;
    let known = app.policies.retention().definitions.named(name).map(|definition| definition.wanted);
    let terms = read_terms(name, known, params.first("keep"), params.first("budget")).map_err(Refused::bad_request)?;
    let terms = with_archive(app, name, terms, params.first("archive")).map_err(Refused::bad_request)?;
    Ok(Change { subject: Subject::Class { name: name.to_owned() }, value: Some(show_terms(terms)) })
}

/// Reads the parameters that end the waits of a class. Fails if the class no longer wants the `terms` that a preview has shown.
pub(super) async fn read_confirmation(app: &App, uri: &Uri) -> Result<Change, Refused> {
    app.queries.refuse_while_looking()?;
    let params = Params::read_known(uri, &["class", "terms"])?;
    let class = class_status(app, params.required("class")?).await?;
    let terms = show_terms(class.pending.map_or(class.terms, |pending| pending.terms));
    if params.first("terms").is_some_and(|shown| shown != terms) {
        let sentence = format!("the class {} has changed to {terms}, so nothing was applied; look again", class.name);
        return Err(Refused::new(StatusCode::CONFLICT, sentence));
    }
    Ok(Change { subject: Subject::Confirmation { class: class.name }, value: Some(terms) })
}

/// Reads the parameters that assign a class.
pub(super) fn read_assignment(uri: &Uri) -> Result<Change, Refused> {
    let params = Params::read_known(uri, &["class", "tenant", "selector"])?;
    Ok(Change { value: Some(params.required("class")?.to_owned()), subject: read_streams(&params)? })
}

/// Reads the parameters that end an assignment.
pub(super) fn read_removal(app: &App, uri: &Uri) -> Result<Change, Refused> {
    let subject = read_streams(&Params::read_known(uri, &["tenant", "selector"])?)?;
    if subject.value(app).is_none() {
        return Err(Refused::bad_request("there is no such assignment; `logmesh retention list` shows all"));
    }
    Ok(Change { subject, value: None })
}

fn read_streams(params: &Params) -> Result<Subject, Refused> {
    let tenant = params.required("tenant")?;
    if !RESERVED_TENANTS.contains(&tenant) {
        check_tenant(tenant).map_err(Refused::bad_request)?;
    }
    let selector = params.first("selector").map(parse_selector).transpose();
    let selector = selector.map_err(|error| Refused::bad_request(format!("selector: {error}")))?;
    Ok(Subject::Assignment { tenant: tenant.to_owned(), selector: selector.as_ref().map(ToString::to_string) })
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

/// Returns `terms` with the requested term of the archive.
fn with_archive(app: &App, name: &str, terms: Terms, archive: Option<&str>) -> Result<Terms, String> {
    let Some(archive) = archive else { return Ok(terms) };
    let archive = Some(archive).filter(|archive| *archive != "none").map(parse_duration).transpose()?;
    let keep = if name == DEFAULT_NAME { app.settings.current().retention } else { terms.retention };
    match archive {
        Some(term) if term < keep || !KEEP.contains(&term) => Err(format!(
            "the archive's term is the whole age of a record, so it must be between {}, for which the nodes keep this \
             class, and 36500d",
            show_duration(keep)
        )),
        Some(_) | None => Ok(Terms { archive, ..terms }),
    }
}

pub(super) fn show(class: &ClassStatus) -> RetentionClass {
    let is_forever = class.terms.retention == Terms::UNLIMITED.retention;
    RetentionClass {
        name: class.name.clone(),
        keep: if is_forever { "forever".to_owned() } else { show_duration(class.terms.retention) },
        budget: class.terms.budget_bytes.map(show_size),
        archive: class.terms.archive.map(show_duration),
        used_bytes: class.bytes,
        waiting: class.is_waiting,
        evicted_before: class.evicted_before.map(|window| rfc3339(window.start())),
        excess: class
            .excess
            .map(|excess| Excess { bytes: excess.bytes, notice_seconds: excess.notice.map(|left| left.as_secs()) }),
        pending: class.pending.map(|pending| Pending {
            keep: show_duration(pending.terms.retention),
            budget: pending.terms.budget_bytes.map(show_size),
            archive: pending.terms.archive.map(show_duration),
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
