//! `/logmesh/v1/versions` lists the versions of views, saved fields and groups of rules, and takes their changes back.

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use logmesh_admin::saving::{self, present};
use logmesh_admin::versions::{Planned, Undo, VersionError};
use logmesh_api::versions::Saved;
use logmesh_runtime::policies::PolicyTable;
use logmesh_runtime::policies::slots::Writer;

use super::body;
use super::caller::Caller;
use super::params::Params;
use super::refusal::Refused;
use super::sorted_json::SortedJson;
use crate::app::{App, SharedApp};

type Answer<T> = Result<SortedJson<T>, Refused>;

/// `GET /logmesh/v1/versions?kind=…&id=…`
pub(super) async fn list(State(app): State<SharedApp>, caller: Caller, uri: Uri) -> Answer<Vec<Saved>> {
    let (client, table, params) = (caller.client()?, app.policies.table(), Params::read(&uri, &Bytes::new()));
    let list = move || present::list(&table, &client, params.first("kind"), params.first("id"));
    Ok(SortedJson(app.queries.run_blocking(list).await?))
}

/// `POST /logmesh/v1/versions/undo?id=…&version=…&of=…&to=…`, and the same for groups.
pub(super) async fn undo(State(app): State<SharedApp>, caller: Caller, uri: Uri, body: Body) -> Answer<Saved> {
    let (_, client) = (caller.writable_tenant()?, caller.client()?);
    let params =
        Params::read(&uri, &body::read_form(body, FORM_BYTES_MAX).await?).only(&["id", "version", "of", "to"])?;
    let (id, version, undo) = (params.required("id")?.to_owned(), expected(&params), undo_of(&params));
    let saved = write(&app, &caller, move |table, writer| {
        Ok(present::undo(table, &client, (&id, version.as_deref(), &undo), writer)?)
    })
    .await?;
    caller.audit(&params.with("name", &saved.name).with("version", &saved.version));
    Ok(SortedJson(saved))
}

pub(super) fn undo_of(params: &Params) -> Undo {
    Undo { of: params.first("of").map(str::to_owned), to: params.first("to").map(str::to_owned) }
}

/// Returns the parameter `version`, which can be empty.
pub(super) fn expected(params: &Params) -> Option<String> {
    params.contains("version").then(|| params.first("version").unwrap_or_default().to_owned())
}

/// Makes a change in the name of the caller.
pub(super) async fn write<T: Send + 'static>(
    app: &App,
    caller: &Caller,
    plan: impl FnOnce(&PolicyTable, Writer) -> Planned<T, Refused> + Send + 'static,
) -> Result<T, Refused> {
    saving::write(app, &app.policies.operator_turn().await, caller.author(), plan).await
}

/// Maximum size of the form of an undo, which has only ids.
const FORM_BYTES_MAX: usize = 4096;

impl From<VersionError> for Refused {
    fn from(error: VersionError) -> Self {
        let status = match error {
            VersionError::Policy(error) => return error.into(),
            VersionError::Unknown => StatusCode::NOT_FOUND,
            VersionError::Forbidden(_) => StatusCode::FORBIDDEN,
            _ => StatusCode::CONFLICT,
        };
        Self::new(status, error.to_string())
    }
}
