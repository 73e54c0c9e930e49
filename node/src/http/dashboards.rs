//! `/logmesh/v1/dashboards` reads dashboards and their histories. `/logmesh/v1/dashboard` changes one.

use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use logmesh_admin::dashboards::{DashboardError, Dashboards, Edit};
use logmesh_api::dashboards::{DASHBOARD_BYTES_MAX, Save, Saved};
use logmesh_runtime::policies::PolicyError;
use tokio::task::spawn_blocking;

use super::body;
use super::caller::Caller;
use super::params::Params;
use super::refusal::Refused;
use super::sorted_json::SortedJson;
use super::versions::{undo_of, write};
use crate::app::{App, SharedApp};

type Answer<T> = Result<SortedJson<T>, Refused>;

/// `GET /logmesh/v1/dashboards?removed=…`
pub(super) async fn list(State(app): State<SharedApp>, caller: Caller, uri: Uri) -> Answer<Vec<Saved>> {
    caller.scope()?;
    let removed = Params::read(&uri, &Bytes::new()).flag("removed")?;
    look_up(&app, &caller, move |all| Ok(all.list(removed))).await
}

/// `GET /logmesh/v1/dashboards/{id}?version=…`
pub(super) async fn read(
    State(app): State<SharedApp>,
    caller: Caller,
    Path(id): Path<String>,
    uri: Uri,
) -> Answer<Saved> {
    let params = Params::read(&uri, &Bytes::new());
    look_up(&app, &caller, move |all| all.read(&id, params.first("version"))).await
}

/// `GET /logmesh/v1/dashboards/{id}/history`
pub(super) async fn history(
    State(app): State<SharedApp>,
    caller: Caller,
    Path(id): Path<String>,
) -> Answer<Vec<Saved>> {
    look_up(&app, &caller, move |all| all.history(&id)).await
}

/// `POST /logmesh/v1/dashboard?team=…`
pub(super) async fn save(State(app): State<SharedApp>, caller: Caller, uri: Uri, body: Body) -> Answer<Saved> {
    let caller = caller.for_team(Params::read(&uri, &Bytes::new()).first("team"))?;
    caller.writable_tenant()?;
    let body = body::read_form(body, BODY_BYTES_MAX).await?;
    let level = app.mesh.level();
    let check = move || {
        let form = "the body must be JSON like {\"dashboard\": {\"name\": …}}";
        let save: Save = serde_json::from_slice(&body).map_err(|error| format!("{form}: {error}"))?;
        save.dashboard.require(level).map_err(|off| off.to_string())?;
        let base = save.base.map(|base| base.clone().checked().unwrap_or(base));
        Ok::<_, String>(Save { dashboard: save.dashboard.checked()?, base, ..save })
    };
    let save = spawn_blocking(check).await.map_err(|_| PolicyError::Stopping)?.map_err(Refused::bad_request)?;
    caller.audit(&Params::default().with("name", &save.dashboard.name));
    change(&app, &caller, Edit::Save(Box::new(save))).await
}

/// `DELETE /logmesh/v1/dashboard?id=…&version=…&forever=…`
pub(super) async fn remove(State(app): State<SharedApp>, caller: Caller, uri: Uri) -> Answer<Saved> {
    caller.writable_tenant()?;
    let params = Params::read_known(&uri, &["id", "version", "forever"])?;
    let (id, version) = (params.required("id")?.to_owned(), params.first("version").map(str::to_owned));
    change(&app, &caller, Edit::Remove { id, version, forever: params.flag("forever")? }).await
}

/// `POST /logmesh/v1/dashboard/undo?id=…&version=…&of=…&to=…`, or with a form.
pub(super) async fn undo(State(app): State<SharedApp>, caller: Caller, uri: Uri, body: Body) -> Answer<Saved> {
    caller.writable_tenant()?;
    let params = Params::read(&uri, &body::read_form(body, BODY_BYTES_MAX).await?);
    let (version, undo) = (params.first("version").map(str::to_owned), undo_of(&params));
    change(&app, &caller, Edit::Undo { id: params.required("id")?.to_owned(), version, undo }).await
}

async fn look_up<T: Send + 'static>(
    app: &App,
    caller: &Caller,
    find: impl FnOnce(Dashboards<'_>) -> Result<T, DashboardError> + Send + 'static,
) -> Answer<T> {
    let (client, table) = (caller.client()?, app.policies.table());
    let found = spawn_blocking(move || find(Dashboards::of(&table, &client))).await;
    Ok(SortedJson(found.map_err(|_| PolicyError::Stopping)??))
}

async fn change(app: &App, caller: &Caller, edit: Edit) -> Answer<Saved> {
    let client = caller.client()?;
    let saved =
        write(app, caller, move |table, writer| Ok(Dashboards::of(table, &client).edit(&edit, writer)?)).await?;
    caller.audit(&Params::default().with("id", &saved.id).with("name", &saved.name).with("version", &saved.version));
    Ok(SortedJson(saved))
}

impl From<DashboardError> for Refused {
    fn from(error: DashboardError) -> Self {
        let status = match error {
            DashboardError::Policy(error) => return error.into(),
            DashboardError::Version(error) => return error.into(),
            DashboardError::Unknown | DashboardError::Removed => StatusCode::NOT_FOUND,
            DashboardError::OnlyAdmins => StatusCode::FORBIDDEN,
            DashboardError::Changed(_) | DashboardError::NameTaken => StatusCode::CONFLICT,
            DashboardError::TenantFull | DashboardError::MeshFull => StatusCode::BAD_REQUEST,
        };
        Self::new(status, error.to_string())
    }
}

/// Maximum size of a body. Larger than any dashboard with its base, because they can be indented.
const BODY_BYTES_MAX: usize = 4 * DASHBOARD_BYTES_MAX;
