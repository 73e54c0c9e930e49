//! `/logmesh/v1/settings`: shows the mesh-wide settings, and changes them on all nodes.

use axum::extract::State;
use axum::http::Uri;
use logmesh_admin::changes::{Change, Subject};
use logmesh_api::settings::{Setting, Settings};
use logmesh_protocol::mesh_settings::MeshSetting;
use logmesh_settings::config::{read_mesh_setting, show_mesh_setting};

use super::changes::{Asked, apply};
use super::params::Params;
use super::refusal::Refused;
use super::sorted_json::SortedJson;
use crate::app::{App, SharedApp};

/// `GET /logmesh/v1/settings`
pub(super) async fn list(State(app): State<SharedApp>) -> SortedJson<Settings> {
    SortedJson(values(&app))
}

/// `POST /logmesh/v1/settings?name=…&value=…`
pub(super) async fn change(State(app): State<SharedApp>, asked: Asked) -> Result<SortedJson<Settings>, Refused> {
    apply(&app, asked).await?;
    Ok(SortedJson(values(&app)))
}

/// Reads the parameters of [`change`].
pub(super) fn read(app: &App, uri: &Uri) -> Result<Change, Refused> {
    let params = Params::read(uri, &axum::body::Bytes::new());
    let (name, value) = (params.required("name")?, params.required("value")?);
    let (setting, value) =
        read_mesh_setting(&app.config, app.settings.current(), name, value).map_err(Refused::bad_request)?;
    let subject = Subject::Setting { name: setting.name().to_owned() };
    Ok(Change { subject, value: Some(show_mesh_setting(setting, value)) })
}

/// Returns all mesh-wide settings by name.
pub(super) fn values(app: &App) -> Settings {
    let settings = app.settings.watch().borrow().0.clone();
    let shown = |setting: MeshSetting| {
        let value = settings.value(setting)?;
        let changed = settings.is_changed(setting);
        Some((setting.name().to_owned(), Setting { value: show_mesh_setting(setting, value), changed }))
    };
    MeshSetting::ALL.into_iter().filter_map(shown).collect()
}
