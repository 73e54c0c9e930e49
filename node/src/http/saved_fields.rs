//! `/logmesh/v1/fields` lists the saved fields. `/logmesh/v1/field` saves and removes one.

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use logmesh_admin::versions::expect;
use logmesh_analysis::capture::Capture;
use logmesh_api::fields::SavedField;
use logmesh_query::saved_fields::SavedFields;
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

/// `GET /logmesh/v1/fields`
pub(super) async fn list(State(app): State<SharedApp>, caller: Caller) -> Result<SortedJson<Vec<SavedField>>, Refused> {
    let (scope, table) = (caller.scope()?, app.policies.table());
    let visible = SavedFields::of(&table).visible(&scope.tenants, scope.owner.as_deref());
    Ok(SortedJson(visible.into_iter().map(|(field, capture)| with_stages(field, &capture)).collect()))
}

/// `POST /logmesh/v1/field`. Replaces the field with the same name and selector. A token saves only for its own streams.
pub(super) async fn save(
    State(app): State<SharedApp>,
    caller: Caller,
    uri: Uri,
    body: Body,
) -> Result<SortedJson<SavedField>, Refused> {
    let params = Params::read(&uri, &body::read_form(body, FORM_BYTES_MAX).await?);
    caller.audit(&params);
    // Without the fields of its mesh, the node could take the key of one of them.
    app.queries.refuse_while_looking()?;
    let caller = caller.for_team(params.first("team"))?;
    let (tenant, grant) = (caller.writable_tenant()?, caller.grant());
    let selectors = [params.required("selector")?, grant.selector.as_deref().unwrap_or("{}")];
    let capture = Capture::new(params.required("name")?, &selectors, params.required("expression")?)
        .map_err(|error| Refused::bad_request(error.to_string()))?;
    let selector = capture.selector.to_string();
    let field = SavedField {
        id: id_of(&tenant, Some(&selector), &capture.name),
        tenant,
        name: capture.name.clone(),
        selector,
        team: grant.selector.clone(),
        expression: capture.expression.clone(),
        author: caller.author(),
        saved: rfc3339(Clock::timestamp()),
        ..SavedField::default()
    };
    let (saved, version) = (field.clone(), expected(&params));
    let plan = move |table: &PolicyTable, writer| {
        let fields = SavedFields::of(table);
        expect(version.as_deref(), fields.0.find(&saved.id).map(|(_, known)| &*known.saved))?;
        Ok(((), vec![fields.put(&saved, writer)?]))
    };
    write(&app, &caller, plan).await?;
    Ok(SortedJson(with_stages(field, &capture)))
}

/// `DELETE /logmesh/v1/field?id=…`
pub(super) async fn remove(State(app): State<SharedApp>, caller: Caller, uri: Uri) -> Result<StatusCode, Refused> {
    let (tenant, params) = (caller.writable_tenant()?, Params::read(&uri, &Bytes::new()));
    let id = params.required("id")?.to_owned();
    let visible = SavedFields::of(&app.policies.table()).visible(&[tenant], caller.grant().selector.as_deref());
    let Some((field, _)) = visible.into_iter().find(|(field, _)| field.id == id) else {
        return Err(Refused::new(StatusCode::NOT_FOUND, "there is no saved field with this id"));
    };
    expect(params.first("version"), Some(&field.saved))?;
    caller.audit(&params.with("name", &field.name));
    write(&app, &caller, move |table, _| Ok(((), SavedFields::of(table).0.removals(|it| it == id)))).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn with_stages(field: SavedField, capture: &Capture) -> SavedField {
    let text = |label: &str| Vec::from_iter(capture.stages(label, &[]).iter().map(ToString::to_string)).join(" ");
    SavedField { stages: text(&field.name), hidden_stages: text(&format!("__saved_{}", field.name)), ..field }
}

/// Maximum size of the form. Larger than any field, so that the error can name the limit of fields.
const FORM_BYTES_MAX: usize = 64 << 10;
