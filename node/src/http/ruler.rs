//! Loki's routes for groups of rules (Loki documentation, "Ruler"). Grafana and lokitool depend on their exact answers.

pub(super) mod states;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::http::header::{CONTENT_TYPE, ETAG, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderName, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, delete, get, post};
use logmesh_alerts::groups::{StoredGroup, removals};
use logmesh_alerts::rule::{Group, check_name};
use logmesh_alerts::ruler::Loaded;
use logmesh_api::alerts::groups::{GROUPS_PATH, GroupSpec, to_yaml};
use logmesh_api::alerts::states::RULES_PATH;
use logmesh_logql::{self as logql, QueryParams};
use logmesh_protocol::replica::Replica;
use logmesh_query::{Scope, result_len};
use logmesh_runtime::clock::Clock;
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
async fn list_all(State(app): State<SharedApp>, caller: Caller) -> Result<Response, Refused> {
    Ok(by_namespace(&visible(&app, caller, None).await?))
}

/// `GET /loki/api/v1/rules/{namespace}`
async fn list_namespace(
    State(app): State<SharedApp>,
    caller: Caller,
    Path(namespace): Path<String>,
) -> Result<Response, Refused> {
    let groups = visible(&app, caller, Some(&namespace)).await?;
    if groups.is_empty() { Err(not_found(NO_GROUPS)) } else { Ok(by_namespace(&groups)) }
}

/// `GET /loki/api/v1/rules/{namespace}/{group}`, as YAML or with `format=json`. Its `ETag` is the version of the group.
async fn show_group(
    State(app): State<SharedApp>,
    caller: Caller,
    Path((namespace, name)): Path<(String, String)>,
    uri: Uri,
) -> Result<Response, Refused> {
    let group = named(visible(&app, caller, Some(&namespace)).await?, &name)?;
    let body = match Params::read(&uri, &Bytes::new()).first("format") {
        None | Some("yaml") => yaml(group.stored.spec.to_yaml()),
        Some("json") => Json(&group.stored.spec).into_response(),
        Some(_) => return Err(Refused::bad_request("parameter format: must be yaml or json")),
    };
    Ok((tag_of(&group.stored), body).into_response())
}

/// `POST /loki/api/v1/rules/{namespace}`. Replaces the group with the same name, unless `If-None-Match` is `*`.
/// With `If-Match`, it edits only that version of the group, which keeps its selector.
async fn save(
    State(app): State<SharedApp>,
    caller: Caller,
    Path(namespace): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Refused> {
    let bytes = body::read_form(body, BODY_BYTES_MAX).await?;
    // Without the groups of its mesh, the node could take the key of one of them.
    app.queries.refuse_while_looking()?;
    let tenant = with_real_tenant(&app, caller.clone()).await?.writable_tenant()?;
    check_name(&namespace).map_err(|why| Refused::bad_request(format!("namespace: {why}")))?;
    let parsed = app.queries.run_blocking(move || Group::parse(&bytes).map(|group| group.spec)).await?;
    let spec = parsed.map_err(|errors| Refused::bad_request(errors.to_string()))?;
    audit::record_queries(&app, &caller, &audit::with_group(Params::default(), &spec))?;
    let selector = caller.grant().selector.clone();
    let incarnation = selector.as_ref().map(|_| rand::random());
    let mut group = StoredGroup { tenant, namespace, selector, incarnation, spec };
    let (_turn, id) = (app.policies.operator_turn().await, group.id());
    let tenants = [group.tenant.clone()];
    let known = app.alerts.ruler.groups(&tenants, None).into_iter().find(|known| known.id == id);
    if let Some(known) = &known {
        if !known.stored.is_visible(&tenants, group.selector.as_deref()) {
            let sentence = "a group with this name exists outside the selector of this token; choose another name";
            return Err(Refused::new(StatusCode::CONFLICT, sentence));
        }
        if headers.get(IF_NONE_MATCH).is_some_and(|value| value == "*") {
            return Err(Refused::new(StatusCode::PRECONDITION_FAILED, "a group with this name exists"));
        }
        group.incarnation = group.incarnation.and(known.stored.incarnation);
    }
    if let Some(wanted) = headers.get(IF_MATCH) {
        // Proxies that compress an answer add to its tag.
        let is_wanted = |version: String| wanted == "*" || wanted.to_str().is_ok_and(|tags| tags.contains(&version));
        let changed = || Refused::new(StatusCode::PRECONDITION_FAILED, "the group was changed or removed meanwhile");
        let known = known.filter(|known| is_wanted(known.stored.version())).ok_or_else(changed)?;
        group = StoredGroup { spec: group.spec, ..known.stored.clone() };
    }
    let tag = tag_of(&group);
    app.policies.save(app.node, move |table, writer| group.put(table, writer)).await?;
    Ok((tag, accepted()).into_response())
}

/// `DELETE /loki/api/v1/rules/{namespace}`
async fn remove_namespace(
    State(app): State<SharedApp>,
    caller: Caller,
    Path(namespace): Path<String>,
) -> Result<Response, Refused> {
    let _turn = app.policies.operator_turn().await;
    let groups = visible(&app, caller.clone(), Some(&namespace)).await?;
    if groups.is_empty() {
        return Err(not_found(NO_GROUPS));
    }
    caller.audit(&groups.iter().fold(Params::default(), |params, group| params.with("group", &group.stored.spec.name)));
    remove(&app, &groups).await
}

/// `DELETE /loki/api/v1/rules/{namespace}/{group}`. With `rule`, and `namesake` for the number of earlier rules of that
/// name, removes only this rule.
async fn remove_group(
    State(app): State<SharedApp>,
    caller: Caller,
    Path((namespace, name)): Path<(String, String)>,
    uri: Uri,
) -> Result<Response, Refused> {
    let (params, _turn) = (Params::read(&uri, &Bytes::new()), app.policies.operator_turn().await);
    let group = named(visible(&app, caller, Some(&namespace)).await?, &name)?;
    if params.contains("rule") {
        let (rule, namesake) = (params.required("rule")?, params.number("namesake")?.unwrap_or(0));
        let mut rest = group.stored.clone();
        let found = rest.spec.rules.iter().enumerate().filter(|(_, known)| known.name() == rule).nth(namesake as usize);
        let (at, _) = found.ok_or_else(|| not_found("rule does not exist"))?;
        rest.spec.rules.remove(at);
        if !rest.spec.rules.is_empty() {
            app.policies.save(app.node, move |table, writer| rest.put(table, writer)).await?;
            return Ok(accepted());
        }
    }
    remove(&app, &[group]).await
}

/// Removes the groups with one change of the policies.
async fn remove(app: &App, groups: &[Arc<Loaded>]) -> Result<Response, Refused> {
    let ids = BTreeSet::from_iter(groups.iter().map(|group| group.id.clone()));
    app.policies.change(move |replica: &Replica, _| Ok::<_, Refused>(removals(replica.policies(), &ids))).await?;
    Ok(accepted())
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
async fn with_real_tenant(app: &App, caller: Caller) -> Result<Caller, Refused> {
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

fn by_namespace(groups: &[Arc<Loaded>]) -> Response {
    let mut namespaces = BTreeMap::<&str, Vec<&GroupSpec>>::new();
    for group in groups {
        namespaces.entry(&group.stored.namespace).or_default().push(&group.stored.spec);
    }
    yaml(to_yaml(&namespaces))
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
