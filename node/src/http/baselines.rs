//! `/logmesh/v1/baselines` lists the saved baselines of comparisons. `/logmesh/v1/baseline` saves and removes one.

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use logmesh_access::{Right, Rule};
use logmesh_admin::changes::{Change, Subject, Turn};
use logmesh_analysis::compare::{Choice, LineSet, Outline, Profile, field_name};
use logmesh_api::baselines::{Baseline, FILE_BYTES_MAX, Saved};
use logmesh_logql::{self as logql, Expr, label_of};
use logmesh_protocol::time::Timestamp;
use logmesh_query::baselines::{self, Baselines, Header, Version, is_visible, label};
use logmesh_runtime::clock::{Clock, rfc3339};
use logmesh_runtime::limits::Limit;

use super::body;
use super::caller::Caller;
use super::changes::By;
use super::changes::uncancelled;
use super::params::Params;
use super::read::HOUR;
use super::refusal::Refused;
use super::sorted_json::SortedJson;
use crate::app::{App, SharedApp};

/// `GET /logmesh/v1/baselines`
pub(super) async fn list(State(app): State<SharedApp>, caller: Caller) -> Result<SortedJson<Vec<Baseline>>, Refused> {
    let (scope, table) = (caller.scope()?, app.policies.table());
    app.queries.refuse_while_looking()?;
    let mut all: Vec<_> = Baselines::of(&table).present().map(|(_, about)| about.clone()).collect();
    all.retain(|about| scope.tenants.contains(&about.tenant) && is_visible(about, scope.owner.as_deref()));
    all.sort_by_cached_key(|about| (about.name.clone(), about.tenant.clone()));
    Ok(SortedJson(all))
}

/// `POST /logmesh/v1/baseline?name=…`, with a query, or with `file` and JSON lines as the body.
pub(super) async fn save(
    State(app): State<SharedApp>,
    (caller, By(author)): (Caller, By),
    uri: Uri,
    body: Body,
) -> Result<SortedJson<Saved>, Refused> {
    let (tenant, selector) = (caller.writable_tenant()?, caller.grant().selector.clone());
    let has_query = Params::read(&uri, &Bytes::new()).first("query").is_some();
    if has_query && caller.grant().check(Rule::Needs(Right::Read)).is_err() {
        return Err(Refused::new(StatusCode::FORBIDDEN, "a baseline from a query also needs the right read"));
    }
    let lines = body::read_form(body, FILE_BYTES_MAX).await?;
    let params = Params::read_known(&uri, SAVE_PARAMETERS)?;
    let (name, replaces) = (read_name(&params)?, params.flag("replace")?);
    let about = Baseline { name, tenant, selector, author: author.user.clone(), ..Baseline::default() };
    check_name(&app, &about, replaces)?;
    let mut header = Header { about, is_retired: true, ..Header::default() };
    let (profile, outlines) = match (params.first("query"), params.first("file")) {
        (Some(_), None) => profile_of_query(&app, &caller, &params, &mut header).await?,
        (None, Some(file)) => {
            header.about.file = Some(format!("{file:.NAME_CHARACTERS_MAX$}"));
            profile_of_file(&app, &params, lines).await?
        }
        (None, None) | (Some(_), Some(_)) => {
            return Err(Refused::bad_request("give either the parameter query or file"));
        }
    };
    describe(&mut header.about, &profile);
    let repetition = profile.repetition.clone();
    let version = app.queries.run_blocking(move || Version::new(header, &profile)).await?;
    uncancelled(async move {
        let (turn, about, node) = (Turn::take(&app, author).await, version.header.about.clone(), app.node);
        check_name(&app, &about, replaces)?;
        baselines::add(&app.policies, version, node).await?;
        let subject = Subject::Baseline { tenant: about.tenant.clone(), name: about.name.clone() };
        turn.apply(&Change { subject, value: Some(label(&about)) }).await?;
        Ok(SortedJson(Saved { about, outlines, repetition }))
    })
    .await
}

/// `DELETE /logmesh/v1/baseline?name=…`. With `forever=true`, it also removes the versions that an undo needs.
pub(super) async fn remove(
    State(app): State<SharedApp>,
    (caller, By(author)): (Caller, By),
    uri: Uri,
) -> Result<StatusCode, Refused> {
    let tenant = caller.writable_tenant()?;
    let params = Params::read_known(&uri, &["name", "forever"])?;
    let (name, is_forever) = (read_name(&params)?, params.flag("forever")?);
    app.queries.refuse_while_looking()?;
    uncancelled(async move {
        let (turn, table) = (Turn::take(&app, author).await, app.policies.table());
        let (baselines, selector) = (Baselines::of(&table), caller.grant().selector.as_deref());
        let mut doomed = baselines.versions(&tenant, &name);
        doomed.retain(|(_, header)| is_forever && is_visible(&header.about, selector));
        if baselines.find(&tenant, &name).is_some_and(|(_, about)| is_visible(about, selector)) {
            turn.apply(&Change { subject: Subject::Baseline { tenant, name }, value: None }).await?;
        } else if doomed.is_empty() {
            let sentence = format!("there is no baseline {name}; `logmesh baseline list` shows all");
            return Err(Refused::new(StatusCode::NOT_FOUND, sentence));
        }
        for (key, _) in doomed {
            app.policies.remove(key).await?;
        }
        Ok(StatusCode::NO_CONTENT)
    })
    .await
}

/// Returns the parameters `fields`, `ignore` and `unit`, and `each`.
pub(super) fn read_choice(params: &Params) -> (Choice, Option<String>) {
    let [fields, ignored] = ["fields", "ignore"].map(|name| Vec::from_iter(params.all(name)).join(","));
    let each = params.first("each");
    (Choice::new(&fields, &ignored).with_keys(each).with_unit(params.first("unit")), each.map(field_name))
}

async fn profile_of_query(
    app: &App,
    caller: &Caller,
    params: &Params,
    header: &mut Header,
) -> Result<(Profile, Vec<Outline>), Refused> {
    if params.first("prefix").is_some() {
        return Err(Refused::bad_request("parameter prefix: only a file needs it"));
    }
    let log =
        logql::parse_request(params.required("query")?).map_err(|error| Refused::bad_request(error.to_string()))?;
    if matches!(log, Expr::Metric(_)) {
        return Err(Refused::bad_request("a baseline needs a log query, not a metric query"));
    }
    let scope = caller.scope()?;
    let readers = app.limiter.readers(&scope.tenants);
    let range = params.range(Clock::timestamp(), readers.range_within(HOUR))?;
    readers.check(Limit::Range, range.nanos() / 1_000_000, "the time range is longer than the maximum")?;
    readers.start_request()?;
    caller.audit_in_full();
    let about = &mut header.about;
    (about.query, about.start, about.end) =
        (Some(log.to_string()), Some(rfc3339(range.start)), Some(rfc3339(range.end)));
    let deletions = app.deleted.borrow().masks.deletions_of(header);
    header.without = deletions.into_iter().take(DELETIONS_MAX).map(|(id, _)| id).collect();
    Ok(app.queries.profile(&scope, &LineSet { query: log.to_string(), range }, read_choice(params)).await?)
}

async fn profile_of_file(app: &App, params: &Params, lines: Bytes) -> Result<(Profile, Vec<Outline>), Refused> {
    let (choice, each) = read_choice(params);
    let prefix = label_of(params.first("prefix").unwrap_or_default().trim_end_matches(['_', '.']));
    let read = app.queries.run_blocking(move || Profile::of_file(&lines, &prefix, choice, each)).await?;
    let (mut profile, outlines) = read.map_err(Refused::bad_request)?;
    profile.size.lines = profile.size.lines.max(params.number("lines")?.map_or(0, u64::from));
    Ok((profile, outlines))
}

/// Completes the description of a baseline.
fn describe(about: &mut Baseline, profile: &Profile) {
    about.id = format!("{:08x}", rand::random::<u32>());
    about.saved = rfc3339(Timestamp::from_nanos(Clock::timestamp().as_nanos() / 1_000_000_000 * 1_000_000_000));
    (about.lines, about.examined, about.each) = (profile.size.lines, profile.size.examined, profile.each.clone());
    (about.fields, about.groups) = (profile.fields(), profile.groups());
    (about.unit, about.units) = profile.units().map(|(unit, units)| (unit.to_owned(), units)).unzip();
}

/// Fails if the name is taken, unless the client may replace that baseline and wants to.
fn check_name(app: &App, new: &Baseline, replaces: bool) -> Result<(), Refused> {
    app.queries.refuse_while_looking()?;
    let (table, name) = (app.policies.table(), &new.name);
    let sentence = match Baselines::of(&table).find(&new.tenant, name) {
        Some((_, old)) if !is_visible(old, new.selector.as_deref()) => {
            format!("a token for other streams has saved the baseline {name}; use another name")
        }
        Some((_, old)) if !replaces => {
            format!("the baseline {name} exists since {}; use another name, or --replace (replace=true)", old.saved)
        }
        Some(_) | None => return Ok(()),
    };
    Err(Refused::new(StatusCode::CONFLICT, sentence))
}

fn read_name(params: &Params) -> Result<String, Refused> {
    let name = params.required("name")?;
    if name.len() > NAME_CHARACTERS_MAX || !name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c)) {
        let sentence = format!("a name must have 1 to {NAME_CHARACTERS_MAX} letters, digits, or the signs _ - and .");
        return Err(Refused::bad_request(sentence));
    }
    Ok(name.to_owned())
}

const SAVE_PARAMETERS: &[&str] = &[
    "name", "query", "start", "end", "since", "file", "prefix", "lines", "each", "fields", "ignore", "unit", "replace",
];
/// Maximum length of a name. That of a file is cut.
const NAME_CHARACTERS_MAX: usize = 100;
/// Maximum earlier deletions that a baseline remembers. Further ones count as if they came later.
const DELETIONS_MAX: usize = 100;
