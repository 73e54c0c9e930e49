//! `/logmesh/v1/views` lists the shared views of the page. `/logmesh/v1/view` saves and removes one.

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use logmesh_admin::versions::expect;
use logmesh_admin::views::{Views, check_question, read_parameters};
use logmesh_api::views::{View, read_name};
use logmesh_runtime::clock::{Clock, rfc3339};
use logmesh_runtime::policies::PolicyTable;
use logmesh_runtime::policies::slots::id_of;

use super::body;
use super::caller::Caller;
use super::params::Params;
use super::refusal::Refused;
use super::sorted_json::SortedJson;
use super::versions::{expected, write};
use crate::app::SharedApp;

/// `GET /logmesh/v1/views`
pub(super) async fn list(State(app): State<SharedApp>, caller: Caller) -> Result<SortedJson<Vec<View>>, Refused> {
    let (tenants, table) = (caller.scope()?.tenants, app.policies.table());
    Ok(SortedJson(Views::of(&table).visible(&tenants, caller.grant().selector.as_deref())))
}

/// `POST /logmesh/v1/view`. Replaces the view with the same name.
pub(super) async fn save(
    State(app): State<SharedApp>,
    caller: Caller,
    uri: Uri,
    body: Body,
) -> Result<SortedJson<View>, Refused> {
    let params = Params::read(&uri, &body::read_form(body, FORM_BYTES_MAX).await?);
    caller.audit(&params);
    let caller = caller.for_team(params.first("team"))?;
    let (tenant, grant) = (caller.writable_tenant()?, caller.grant());
    let name = read_name(params.required("name")?).map_err(Refused::bad_request)?;
    let question = params.first("question");
    let view = View {
        id: id_of(&tenant, grant.selector.as_deref(), &name),
        tenant,
        selector: grant.selector.clone(),
        name,
        parameters: read_parameters(
            params.required("parameters").or_else(|missing| question.and(Some("")).ok_or(missing))?,
        ),
        question: question.unwrap_or_default().to_owned(),
        author: caller.author(),
        saved: rfc3339(Clock::timestamp()),
    };
    let (saved, level) = (view.clone(), app.mesh.level());
    let checked = app.queries.run_blocking(move || check_question(&saved, level).map(|()| saved)).await?;
    let saved = checked.map_err(Refused::bad_request)?;
    let version = expected(&params);
    let plan = move |table: &PolicyTable, writer| {
        let views = Views::of(table);
        expect(version.as_deref(), views.0.find(&saved.id).map(|(_, known)| &*known.saved))?;
        Ok(((), vec![views.put(&saved, writer)?]))
    };
    write(&app, &caller, plan).await?;
    Ok(SortedJson(view))
}

/// `DELETE /logmesh/v1/view?id=…`
pub(super) async fn remove(State(app): State<SharedApp>, caller: Caller, uri: Uri) -> Result<StatusCode, Refused> {
    let (tenant, params) = (caller.writable_tenant()?, Params::read(&uri, &Bytes::new()));
    let id = params.required("id")?;
    let mut visible = Views::of(&app.policies.table()).visible(&[tenant], caller.grant().selector.as_deref());
    visible.retain(|view| view.id == id);
    let view = visible.pop().ok_or_else(|| Refused::new(StatusCode::NOT_FOUND, "there is no view with this id"))?;
    expect(params.first("version"), Some(&view.saved))?;
    caller.audit(&params.with("name", &view.name));
    write(&app, &caller, move |table, _| Ok(((), Views::of(table).0.removals(|id| id == view.id)))).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Maximum size of the form. Larger than any view, so that the error can name the limit of views.
const FORM_BYTES_MAX: usize = 64 << 10;
