//! Loki's routes for groups of rules (Loki documentation, "Ruler"). Grafana and lokitool depend on their exact answers.

pub(super) mod states;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::http::header::{CONTENT_TYPE, ETAG, IF_MATCH, IF_NONE_MATCH};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, delete, get, post};
use logmesh_access::{Grant, Right};
use logmesh_admin::saving::write;
use logmesh_admin::versions::Planned;
use logmesh_alerts::groups::{StoredGroup, removals};
use logmesh_alerts::rule::source::{self, Translator};
use logmesh_alerts::rule::{Group, check_name};
use logmesh_alerts::ruler::Loaded;
use logmesh_api::alerts::groups::{AS_WRITTEN, GROUPS_PATH, GroupSpec, to_yaml};
use logmesh_api::alerts::states::RULES_PATH;
use logmesh_logql::{self as logql, QueryParams};
use logmesh_protocol::time::TimeRange;
use logmesh_query::{Scope, result_len};
use logmesh_runtime::clock::Clock;
use logmesh_runtime::policies::PolicyTable;
use logmesh_runtime::policies::slots::Writer;
use serde_json::json;

use super::caller::Caller;
use super::params::Params;
use super::refusal::Refused;
use super::{audit, body};
use crate::app::{App, SharedApp};

type Routes = Vec<(&'static str, MethodRouter<SharedApp>)>;

/// Returns the routes with alerts, which can quote lines.
pub(super) fn alerts() -> Routes {
    vec![(RULES_PATH, get(states::rules)), ("/prometheus/api/v1/alerts", get(states::alerts))]
}

/// Returns the routes that show groups as they were saved.
pub(super) fn groups() -> Routes {
    let routes = |[all, namespace, group]: [&'static str; 3]| {
        [(all, get(list_all)), (namespace, get(list_namespace)), (group, get(show_group))]
    };
    PATHS.into_iter().flat_map(routes).collect()
}

/// Returns the routes that change groups.
pub(super) fn changes() -> Routes {
    let routes = |[_, namespace, group]: [&'static str; 3]| {
        [(namespace, post(save).delete(remove_namespace)), (group, delete(remove_group))]
    };
    PATHS.into_iter().flat_map(routes).collect()
}

/// `GET /loki/api/v1/rules`
async fn list_all(State(app): State<SharedApp>, caller: Caller, uri: Uri) -> Result<Response, Refused> {
    by_namespace(&visible(&app, caller, None).await?, &uri)
}

/// `GET /loki/api/v1/rules/{namespace}`
async fn list_namespace(
    State(app): State<SharedApp>,
    caller: Caller,
    Path(namespace): Path<String>,
    uri: Uri,
) -> Result<Response, Refused> {
    let groups = visible(&app, caller, Some(&namespace)).await?;
    if groups.is_empty() { Err(not_found(NO_GROUPS)) } else { by_namespace(&groups, &uri) }
}

/// `GET /loki/api/v1/rules/{namespace}/{group}`, as YAML or with `format=json`. Its `ETag` is the version of the group.
async fn show_group(
    State(app): State<SharedApp>,
    caller: Caller,
    Path((namespace, name)): Path<(String, String)>,
    uri: Uri,
) -> Result<Response, Refused> {
    let group = named(visible(&app, caller, Some(&namespace)).await?, &name)?;
    let spec = form_of(&uri)?(&group.stored);
    let body = match Params::read(&uri, &Bytes::new()).first("format") {
        None | Some("yaml") => yaml(spec.to_yaml()),
        Some("json") => Json(spec).into_response(),
        Some(_) => return Err(Refused::bad_request("parameter format: must be yaml or json")),
    };
    Ok((tag_of(&group.stored), body).into_response())
}

/// `POST /loki/api/v1/rules/{namespace}`. Replaces the group with the same name, unless `If-None-Match` is `*`.
/// With `If-Match`, it edits only that version of the group.
async fn save(
    State(app): State<SharedApp>,
    caller: Caller,
    Path(namespace): Path<String>,
    Parts { uri, headers, .. }: Parts,
    body: Body,
) -> Result<Response, Refused> {
    let (params, bytes) = (Params::read(&uri, &Bytes::new()), body::read_form(body, BODY_BYTES_MAX).await?);
    // Without the groups of its mesh, the node could take the key of one of them.
    app.queries.refuse_while_looking()?;
    let tenant = with_real_tenant(&app, caller.clone()).await?.writable_tenant()?;
    check_name(&namespace).map_err(|why| Refused::bad_request(format!("namespace: {why}")))?;
    let parsed = app.queries.run_blocking(move || Group::parse(&bytes)).await?;
    let mut group = parsed.map_err(|errors| Refused::bad_request(errors.to_string()))?;
    audit::record_queries(&caller, &audit::with_group(Params::default(), &group.spec))?;
    let place = StoredGroup::new(tenant, namespace, group.spec.clone(), None);
    let (known, is_edit) = (replaced(&app, &caller, &place, &headers)?, headers.contains_key(IF_MATCH));
    if !params.flag(AS_WRITTEN.0)?
        && let Some(known) = &known
    {
        keep_unseen(&mut group.spec, known);
    }
    set_owner(&mut group.spec, caller.grant(), known.as_ref())?;
    let scope = Scope::new(vec![place.tenant.clone()], group.spec.owner().cloned());
    let earlier = known.as_ref().filter(|known| is_edit && known.selector == scope.selector).map(|known| &known.spec);
    let range = range_of_words(&app, &params, &scope.tenants)?;
    let spec = Translator { queries: &app.queries, scope: &scope, range, earlier }.translate(group).await?.spec;
    audit::record_queries(&caller, &audit::with_group(Params::default(), &spec))?;
    // A translation takes too long to hold the turn, so the conditions are checked again.
    let turn = app.policies.operator_turn().await;
    let known = replaced(&app, &caller, &place, &headers)?;
    let group = StoredGroup::new(place.tenant, place.namespace, spec, known.as_ref());
    let tag = tag_of(&group);
    write(&app, &turn, caller.author(), move |table, writer| group.rows(table, writer, is_edit).map(|rows| ((), rows)))
        .await?;
    Ok((tag, accepted()).into_response())
}

/// Returns the time whose lines decide about rare readings of words.
pub(super) fn range_of_words(app: &App, params: &Params, tenants: &[String]) -> Result<TimeRange, Refused> {
    let TimeRange { start, end } = params.range(Clock::timestamp(), WORDS_SINCE)?;
    let length_max = app.limiter.readers(tenants).range_within(WORDS_RANGE_MAX);
    Ok(TimeRange { start: start.max(end.saturating_sub(length_max)), end })
}

/// Returns the group with the names of `new`. Refuses if the caller or its headers do not allow replacing it.
fn replaced(
    app: &App,
    caller: &Caller,
    new: &StoredGroup,
    headers: &HeaderMap,
) -> Result<Option<StoredGroup>, Refused> {
    let known = app.alerts.ruler.group(&new.id()).map(|known| known.stored.clone());
    if let Some(known) = &known {
        if !known.is_visible(std::slice::from_ref(&new.tenant), caller.grant().selector.as_deref()) {
            let sentence = "a group with this name exists outside the selector of this token; choose another name";
            return Err(Refused::new(StatusCode::CONFLICT, sentence));
        }
        if headers.get(IF_NONE_MATCH).is_some_and(|value| value == "*") {
            return Err(Refused::new(StatusCode::PRECONDITION_FAILED, "a group with this name exists"));
        }
    }
    let Some(wanted) = headers.get(IF_MATCH) else { return Ok(known) };
    // Proxies that compress an answer add to its tag.
    let is_wanted = |version: String| wanted == "*" || wanted.to_str().is_ok_and(|tags| tags.contains(&version));
    let changed = || Refused::new(StatusCode::PRECONDITION_FAILED, "the group was changed or removed meanwhile");
    known.filter(|known| is_wanted(known.version())).map(Some).ok_or_else(changed)
}

/// Keeps the parts of a group that Loki's clients do not get: the team, the selector and the sources.
fn keep_unseen(spec: &mut GroupSpec, known: &StoredGroup) {
    source::restore(spec, &known.spec);
    if spec.owner().is_none() {
        spec.team.clone_from(&known.spec.team);
        spec.selector = known.selector.clone().filter(|_| spec.team.is_none());
    }
}

/// Limits a group to the selector of its token. A rule carries text past selectors, so only an admin chooses another.
fn set_owner(spec: &mut GroupSpec, grant: &Grant, known: Option<&StoredGroup>) -> Result<(), Refused> {
    // Each order of the matchers has its own states and quotas, so a token keeps that of the group, or else its own.
    let allowed = known.and_then(|known| known.selector.as_deref()).or(grant.selector.as_deref());
    match spec.team.as_mut().or(spec.selector.as_mut()) {
        None => spec.selector = allowed.filter(|_| grant.selector.is_some()).map(str::to_owned),
        Some(_) if grant.has(Right::Admin) => {}
        Some(owner) if logql::is_same_selector(allowed, Some(owner)) => allowed.unwrap_or_default().clone_into(owner),
        Some(_) => return Err(Refused::new(StatusCode::FORBIDDEN, "only an admin can give rules to a team")),
    }
    Ok(())
}

/// `DELETE /loki/api/v1/rules/{namespace}`
async fn remove_namespace(
    State(app): State<SharedApp>,
    caller: Caller,
    Path(namespace): Path<String>,
) -> Result<Response, Refused> {
    let turn = app.policies.operator_turn().await;
    let groups = visible(&app, caller.clone(), Some(&namespace)).await?;
    if groups.is_empty() {
        return Err(not_found(NO_GROUPS));
    }
    caller.audit(&groups.iter().fold(Params::default(), |params, group| params.with("group", &group.stored.spec.name)));
    write(&app, &turn, caller.author(), removing(&groups)).await.map(|()| accepted())
}

/// `DELETE /loki/api/v1/rules/{namespace}/{group}`. With `rule`, and `namesake` for the number of earlier rules of that
/// name, removes only this rule.
async fn remove_group(
    State(app): State<SharedApp>,
    caller: Caller,
    Path((namespace, name)): Path<(String, String)>,
    uri: Uri,
) -> Result<Response, Refused> {
    let (params, turn) = (Params::read(&uri, &Bytes::new()), app.policies.operator_turn().await);
    let group = named(visible(&app, caller.clone(), Some(&namespace)).await?, &name)?;
    if params.contains("rule") {
        let (rule, namesake) = (params.required("rule")?, params.number("namesake")?.unwrap_or(0));
        let mut rest = group.stored.clone();
        let found = rest.spec.rules.iter().enumerate().filter(|(_, known)| known.name() == rule).nth(namesake as usize);
        let (at, _) = found.ok_or_else(|| not_found("rule does not exist"))?;
        rest.spec.rules.remove(at);
        if !rest.spec.rules.is_empty() {
            write(&app, &turn, caller.author(), move |table, by| rest.rows(table, by, false).map(|rows| ((), rows)))
                .await?;
            return Ok(accepted());
        }
    }
    write(&app, &turn, caller.author(), removing(&[group])).await.map(|()| accepted())
}

/// Returns the plan that removes these groups.
fn removing(groups: &[Arc<Loaded>]) -> impl FnOnce(&PolicyTable, Writer) -> Planned<(), Refused> + use<> {
    let ids = BTreeSet::from_iter(groups.iter().map(|group| group.id.clone()));
    move |table, _| Ok(((), removals(table, &ids)))
}

/// Returns the groups of the request's tenant that its token may see.
async fn visible(app: &App, caller: Caller, namespace: Option<&str>) -> Result<Vec<Arc<Loaded>>, Refused> {
    // The node may not have the groups of its mesh yet, and lokitool would act on the difference.
    app.queries.refuse_while_looking()?;
    let caller = with_real_tenant(app, caller).await?;
    let mut groups = app.alerts.ruler.groups(&[caller.tenant()?], caller.grant().selector.as_deref());
    groups.retain(|group| namespace.is_none_or(|namespace| group.stored.namespace == namespace));
    Ok(groups)
}

/// Replaces the tenant `fake` with `default`, unless it has rules or logs of its own. Loki gives this name to its only
/// tenant, so scripts pass it to lokitool.
pub(super) async fn with_real_tenant(app: &App, caller: Caller) -> Result<Caller, Refused> {
    let (fake, grant) = (vec!["fake".to_owned()], caller.grant());
    if caller.requested_tenants()? != fake || !grant.covers("default") {
        return Ok(caller);
    }
    let has_rules = !app.alerts.ruler.groups(&fake, None).is_empty();
    let is_real = grant.covers("fake") && (has_rules || has_logs(app, fake).await?);
    Ok(if is_real { caller } else { caller.for_tenant("default") })
}

async fn has_logs(app: &App, tenants: Vec<String>) -> Result<bool, Refused> {
    let (all, now) = (logql::parse(r#"{service_name=~".+"}"#).expect("the query is valid"), Clock::timestamp());
    let params = QueryParams { limit: 1, ..QueryParams::range(now.saturating_sub(RECENT), now, RECENT) };
    Ok(result_len(&app.queries.evaluate(&Scope::new(tenants, None), &all, &params).await?.0) > 0)
}

fn named(groups: Vec<Arc<Loaded>>, name: &str) -> Result<Arc<Loaded>, Refused> {
    groups.into_iter().find(|group| group.stored.spec.name == name).ok_or_else(|| not_found(NO_GROUP))
}

fn by_namespace(groups: &[Arc<Loaded>], uri: &Uri) -> Result<Response, Refused> {
    let specs = Vec::from_iter(groups.iter().map(|group| &group.stored).map(form_of(uri)?));
    let mut namespaces = BTreeMap::<&str, Vec<&GroupSpec>>::new();
    for (group, spec) in groups.iter().zip(&specs) {
        namespaces.entry(&group.stored.namespace).or_default().push(spec);
    }
    Ok(yaml(to_yaml(&namespaces)))
}

/// Returns the form in which a request wants groups. Grafana refuses fields that it does not know.
fn form_of(uri: &Uri) -> Result<fn(&StoredGroup) -> GroupSpec, Refused> {
    match Params::read(uri, &Bytes::new()).flag(AS_WRITTEN.0)? {
        true => Ok(StoredGroup::written),
        false => Ok(|group| group.spec.for_loki()),
    }
}

fn tag_of(group: &StoredGroup) -> [(HeaderName, String); 1] {
    [(ETAG, format!("\"{}\"", group.version()))]
}

fn yaml(text: String) -> Response {
    ([(CONTENT_TYPE, "application/yaml")], text).into_response()
}

fn accepted() -> Response {
    (StatusCode::ACCEPTED, Json(json!({ "status": "success" }))).into_response()
}

fn not_found(sentence: &str) -> Refused {
    Refused::new(StatusCode::NOT_FOUND, sentence)
}

/// The routes of all groups, of a namespace and of a group, under both of Loki's prefixes.
const PATHS: [[&str; 3]; 2] = [
    [GROUPS_PATH, "/loki/api/v1/rules/{namespace}", "/loki/api/v1/rules/{namespace}/{group}"],
    ["/api/prom/rules", "/api/prom/rules/{namespace}", "/api/prom/rules/{namespace}/{group}"],
];
/// Grafana takes a 404 with any other text than these two for a server without a ruler.
const NO_GROUPS: &str = "no rule groups found";
const NO_GROUP: &str = "group does not exist";
/// Maximum size of a request. Larger than any group, so that the error can name the limit of groups.
const BODY_BYTES_MAX: usize = 1 << 20;
/// How old the logs of the tenant `fake` may be for it to count as a tenant of its own.
const RECENT: Duration = Duration::from_hours(7 * 24);
/// The default time whose lines decide about rare readings of words.
const WORDS_SINCE: Duration = Duration::from_hours(24);
/// Maximum length of that time. Only the end of a longer range is read.
const WORDS_RANGE_MAX: Duration = Duration::from_hours(31 * 24);
