//! `/logmesh/v1/alerts/silences`: lists, adds and removes the silences of a tenant.

use axum::body::Body;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use logmesh_access::Right;
use logmesh_alerts::silences;
use logmesh_api::alerts::silences::{NewSilence, Silence};
use logmesh_logql::is_same_selector;
use logmesh_protocol::replica::Replica;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::policies::slots::Writer;
use logmesh_runtime::recorder::RESERVED_TENANTS;

use super::body;
use super::caller::Caller;
use super::params::Params;
use super::refusal::Refused;
use super::sorted_json::SortedJson;
use crate::app::{App, SharedApp};

/// `GET /logmesh/v1/alerts/silences`
pub(super) async fn list(State(app): State<SharedApp>, caller: Caller) -> Result<SortedJson<Vec<Silence>>, Refused> {
    Ok(SortedJson(visible(&app, &caller).await?))
}

/// `POST /logmesh/v1/alerts/silences`, with a [`NewSilence`]. Replaces the silence with the same matchers.
pub(super) async fn add(
    State(app): State<SharedApp>,
    caller: Caller,
    body: Body,
) -> Result<SortedJson<Silence>, Refused> {
    let new: NewSilence = serde_json::from_slice(&body::read_form(body, BODY_BYTES_MAX).await?)
        .map_err(|error| Refused::bad_request(format!("send JSON with matchers, duration and comment: {error}")))?;
    let (tenant, grant) = (caller.writable_tenant()?, caller.grant());
    let selector = grant.selector.clone();
    let owner = Silence {
        covers_mesh: tenant == "default" && grant.has(Right::Admin),
        tenant,
        selector,
        author: caller.author(),
        ..Silence::default()
    };
    let silence = silences::define(&new, owner, Clock::timestamp())?;
    caller.audit(&audited(&silence));
    refuse_without_effect(&app, &silence).await?;
    let (saved, now) = (silence.clone(), Clock::timestamp());
    app.policies.save(app.node, move |table, writer| silences::put(table, &saved, Writer { now, ..writer })).await?;
    Ok(SortedJson(silence))
}

/// `DELETE /logmesh/v1/alerts/silences?id=…`
pub(super) async fn remove(State(app): State<SharedApp>, caller: Caller, uri: Uri) -> Result<StatusCode, Refused> {
    let params = Params::read_known(&uri, &["id"])?;
    let id = params.required("id")?;
    let silence = visible(&app, &caller).await?.into_iter().find(|silence| silence.id == id).ok_or_else(|| {
        Refused::new(StatusCode::NOT_FOUND, "there is no silence with this id; `logmesh alerts silence list` shows all")
    })?;
    if silence.is_foreign {
        return Err(Refused::new(
            StatusCode::FORBIDDEN,
            "this silence was set outside your team, so you cannot end it",
        ));
    }
    if silence.covers_mesh && !caller.grant().has(Right::Admin) {
        return Err(Refused::new(
            StatusCode::FORBIDDEN,
            "this silence also covers the mesh, so only an admin can end it",
        ));
    }
    caller.audit(&audited(&silence));
    let rows = move |replica: &Replica, _| {
        Ok::<_, Refused>(silences::slots(replica.policies()).removals(|id| id == silence.id))
    };
    app.policies.change(rows).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Refuses the silence of a team that has no such rule. The answer does not depend on the rules of others.
async fn refuse_without_effect(app: &App, silence: &Silence) -> Result<(), Refused> {
    let Some(team) = &silence.selector else { return Ok(()) };
    app.queries.refuse_while_looking()?;
    let groups = app.alerts.ruler.groups(std::slice::from_ref(&silence.tenant), Some(team));
    if !silences::matched_rules(silence, &groups).await.is_empty() {
        return Ok(());
    }
    let why = format!("nothing is silenced, because the team {team} has no such rule; an admin can give it one");
    Err(Refused::new(StatusCode::CONFLICT, why))
}

/// Returns the silences that the client may see. Matchers can quote labels, so they are as visible as views.
/// A team also learns of those that can cover its alerts.
async fn visible(app: &App, caller: &Caller) -> Result<Vec<Silence>, Refused> {
    let (mut tenants, selector) = (caller.scope()?.tenants, &caller.grant().selector);
    // All tokens can name the tenant of the events, and older releases have accepted silences there.
    tenants.retain(|tenant| caller.grant().has(Right::Admin) || !RESERVED_TENANTS.contains(&tenant.as_str()));
    let (groups, mut all) = (app.alerts.ruler.groups(&tenants, selector.as_deref()), Vec::new());
    for silence in silences::in_force(&app.policies.table(), Clock::timestamp()) {
        if selector.is_none() || is_same_selector(silence.selector.as_deref(), selector.as_deref()) {
            all.extend(tenants.contains(&silence.tenant).then_some(silence));
        } else if silence.selector.is_none() {
            all.extend(silences::for_team(silence, &groups).await);
        }
    }
    Ok(all)
}

fn audited(silence: &Silence) -> Params {
    let params = Params::default().with("id", &silence.id).with("matchers", &silence.matchers);
    params.with("until", &silence.until).with("comment", &silence.comment)
}

/// Maximum size of the body. Larger than any silence, so that the error can name the limit of silences.
const BODY_BYTES_MAX: usize = 16 << 10;
