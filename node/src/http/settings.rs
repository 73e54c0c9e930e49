//! `/logmesh/v1/settings`: shows the mesh-wide settings, and changes them on all nodes.

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use logmesh_protocol::mesh_settings::MeshSetting;

use super::params::Params;
use super::refusal::Refused;
use super::sorted_json::SortedJson;
use crate::api::settings::{Setting, Settings};
use crate::app::{App, SharedApp};
use crate::config::{read_mesh_setting, show_mesh_setting};
use crate::handles::knows_mesh_settings;

/// `GET /logmesh/v1/settings`
pub(super) async fn list(State(app): State<SharedApp>) -> SortedJson<Settings> {
    SortedJson(values(&app))
}

/// `POST /logmesh/v1/settings?name=…&value=…`
pub(super) async fn change(State(app): State<SharedApp>, uri: Uri) -> Result<SortedJson<Settings>, Refused> {
    let params = Params::read(&uri, &axum::body::Bytes::new());
    let (name, value) = (params.required("name")?, params.required("value")?);
    let (setting, value) =
        read_mesh_setting(&app.config, app.settings.current(), name, value).map_err(Refused::bad_request)?;
    if let Some(node) = app.older_node() {
        let sentence = format!("node {node} runs an older release, which refuses changed settings; upgrade it first");
        return Err(Refused::new(StatusCode::CONFLICT, sentence));
    }
    app.settings.change(setting, value).await.map_err(|error| {
        Refused::new(StatusCode::SERVICE_UNAVAILABLE, format!("the change could not be stored: {error}"))
    })?;
    Ok(SortedJson(values(&app)))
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

impl App {
    /// Returns the short id of a live node whose release does not support changes of mesh-wide settings at run time.
    fn older_node(&self) -> Option<String> {
        let seen = self.seen.borrow();
        let mut live = seen.view.peers.iter().filter(|(_, peer)| peer.live).map(|(node, _)| node);
        live.find(|node| !seen.facts.get(node).is_some_and(|facts| knows_mesh_settings(facts))).map(|node| node.short())
    }
}
