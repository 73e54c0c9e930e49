//! `/logmesh/v1/tables` lists the tables for lookups. `/logmesh/v1/table` returns and changes one.

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use logmesh_admin::tables::{self, Edit, Request, TableError};
use logmesh_api::tables::{FILE_BYTES_MAX, SavedTable, read_name};
use logmesh_query::tables::Tables;

use super::body::read_form;
use super::caller::Caller;
use super::changes::uncancelled;
use super::params::Params;
use super::refusal::Refused;
use super::sorted_json::SortedJson;
use crate::app::SharedApp;

type Answer<T = SavedTable> = Result<SortedJson<T>, Refused>;

/// `GET /logmesh/v1/tables?history=…&team=…`
pub(super) async fn list(State(app): State<SharedApp>, caller: Caller, uri: Uri) -> Answer<Vec<SavedTable>> {
    let (params, table) = (Params::read(&uri, &Bytes::new()), app.policies.table());
    let (scope, has_history) = (caller.for_team(params.first("team"))?.scope()?, params.flag("history")?);
    app.queries.refuse_while_looking()?;
    Ok(SortedJson(app.queries.run_blocking(move || Tables::of(&table).list(&scope, has_history)).await?))
}

/// `GET /logmesh/v1/table?name=…&version=…&team=…`
pub(super) async fn read(State(app): State<SharedApp>, caller: Caller, uri: Uri) -> Result<Response, Refused> {
    let (params, table) = (Params::read(&uri, &Bytes::new()), app.policies.table());
    let (scope, name) = (caller.for_team(params.first("team"))?.scope()?, params.required("name")?.to_owned());
    app.queries.refuse_while_looking()?;
    let csv =
        app.queries.run_blocking(move || Tables::of(&table).csv(&scope, &name, params.first("version"))).await??;
    Ok(([(header::CONTENT_TYPE, "text/csv; charset=utf-8"), (header::X_CONTENT_TYPE_OPTIONS, "nosniff")], csv)
        .into_response())
}

/// `POST /logmesh/v1/table?name=…&shared=…&team=…`, with CSV as the body.
pub(super) async fn save(State(app): State<SharedApp>, caller: Caller, uri: Uri, body: Body) -> Answer {
    caller.writable_tenant()?;
    let (file, params) =
        (read_form(body, FILE_BYTES_MAX).await?, Params::read_known(&uri, &["name", "shared", "team", "version"])?);
    read_name(params.required("name")?).map_err(Refused::bad_request)?;
    let shared = params.first("shared").map(|_| params.flag("shared")).transpose()?;
    change(app, caller, &params, Edit::Save { file, shared }).await
}

/// `DELETE /logmesh/v1/table?name=…&forever=…&team=…`
pub(super) async fn remove(State(app): State<SharedApp>, caller: Caller, uri: Uri) -> Answer {
    caller.writable_tenant()?;
    let params = Params::read_known(&uri, &["name", "forever", "team", "version"])?;
    change(app, caller, &params, Edit::Remove { forever: params.flag("forever")? }).await
}

/// `POST /logmesh/v1/table/undo?name=…&to=…&team=…`
pub(super) async fn undo(State(app): State<SharedApp>, caller: Caller, uri: Uri) -> Answer {
    caller.writable_tenant()?;
    let params = Params::read_known(&uri, &["name", "to", "team"])?;
    change(app, caller, &params, Edit::Undo { to: params.first("to").map(str::to_owned) }).await
}

async fn change(app: SharedApp, caller: Caller, params: &Params, edit: Edit) -> Answer {
    let (caller, name) = (caller.for_team(params.first("team"))?, params.required("name")?.to_owned());
    let (grant, version) = (caller.grant().clone(), params.first("version").map(str::to_owned));
    let request = Request { tenant: caller.tenant()?, name, grant, author: caller.author(), version, edit };
    uncancelled(async move { Ok(SortedJson(tables::change(&app, request).await?)) }).await
}

impl From<TableError> for Refused {
    fn from(error: TableError) -> Self {
        let status = match error {
            TableError::Policy(error) => return error.into(),
            TableError::Query(error) => return error.into(),
            TableError::Unknown => StatusCode::NOT_FOUND,
            TableError::OnlyAdmins => StatusCode::FORBIDDEN,
            TableError::NothingToUndo | TableError::Changed | TableError::Foreign => StatusCode::CONFLICT,
            TableError::Refused(_) => StatusCode::BAD_REQUEST,
        };
        Self::new(status, error.to_string())
    }
}
