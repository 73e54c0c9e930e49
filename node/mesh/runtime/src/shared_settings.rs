//! The mesh-wide settings of this node: makes changes durable, spreads them by gossip and applies them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use logmesh_gossip::Gossip;
use logmesh_protocol::level::PRESENCE_FACT;
use logmesh_protocol::mesh_settings::{MeshSetting, MeshSettings};
use logmesh_protocol::replica::Input;
use logmesh_store::Store;
use tokio::sync::{Mutex, watch};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use crate::announce;
use crate::mesh::Mesh;
use logmesh_settings::config::{MeshWide, show_mesh_setting};

/// The mesh-wide settings of this node.
pub struct SharedSettings {
    /// Locked while a change is saved, so that changes are saved in order.
    settings: Mutex<MeshSettings>,
    current: watch::Sender<(MeshSettings, MeshWide)>,
    /// Cancelled when the node begins to publish its settings.
    shown: CancellationToken,
    store: Store,
    gossip: Arc<Gossip>,
    mesh: Mesh,
}

impl SharedSettings {
    /// Returns the settings with which the node starts. Peers ignore the node until [`SharedSettings::show`].
    pub fn new(settings: MeshSettings, (store, gossip, mesh): (Store, Arc<Gossip>, Mesh)) -> Self {
        let current = watch::Sender::new((settings.clone(), MeshWide::of(&settings)));
        Self { settings: Mutex::new(settings), current, shown: CancellationToken::new(), store, gossip, mesh }
    }

    /// Publishes the settings and all later changes.
    pub fn show(&self) {
        self.shown.cancel();
        self.publish();
    }

    /// Tells whether peers still ignore this node.
    pub fn is_hidden(&self) -> bool {
        !self.shown.is_cancelled()
    }

    /// Waits for [`SharedSettings::show`].
    pub async fn until_shown(&self) {
        self.shown.cancelled().await;
    }

    /// Returns the values that apply now.
    pub fn current(&self) -> MeshWide {
        self.current.borrow().1.clone()
    }

    /// Returns a channel with the current settings, both with their versions and as plain values.
    pub fn watch(&self) -> watch::Receiver<(MeshSettings, MeshWide)> {
        self.current.subscribe()
    }

    /// Changes a setting on all nodes. Returns when the change is durable on this node.
    pub async fn change(&self, setting: MeshSetting, value: u64) -> Result<(), String> {
        let mut changed = self.settings.lock().await.clone();
        changed.change(setting, value);
        self.merge(&changed).await
    }

    /// Adopts the changes in another node's settings, or in those that the archive has.
    pub async fn merge(&self, other: &MeshSettings) -> Result<(), String> {
        let mut settings = self.settings.lock().await;
        let mut merged = settings.clone();
        if !merged.merge(other) {
            return Ok(());
        }
        // Make the change durable before it is gossiped. Otherwise, this node could forget a change that others have
        // learned from it.
        let (store, text) = (self.store.clone(), merged.to_string());
        let written = tokio::task::spawn_blocking(move || store.put_setting(SETTINGS_KEY, text.as_bytes()));
        match written.await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return Err(error.to_string()),
            Err(error) => return Err(error.to_string()),
        }
        for setting in MeshSetting::ALL {
            if let Some(value) = merged.value(setting).filter(|value| settings.value(setting) != Some(*value)) {
                info!(setting = setting.name(), value = show_mesh_setting(setting, value), "mesh-wide setting changed");
            }
        }
        *settings = merged.clone();
        self.current.send_replace((merged.clone(), MeshWide::of(&merged)));
        if !self.is_hidden() {
            self.publish();
        }
        self.mesh.tell(Input::Configure(merged)).await;
        Ok(())
    }

    fn publish(&self) {
        let settings = self.current.borrow().0.to_string();
        for (key, value) in [(announce::MESH_SETTINGS, settings.as_str()), PRESENCE_FACT] {
            if let Err(error) = self.gossip.set_fact(key, value.to_owned()) {
                warn!(key, %error, "fact not gossiped");
            }
        }
    }
}

/// Returns the settings to start with: the configured ones, overridden by changes that operators made while the mesh
/// was running.
pub fn recovered(configured: &MeshWide, changes: &[u8]) -> MeshSettings {
    let mut settings = configured.to_settings();
    let changes: MeshSettings = String::from_utf8_lossy(changes).parse().unwrap_or_default();
    let (before, defaults) = (settings.clone(), MeshWide::default().to_settings());
    settings.merge(&changes);
    for setting in MeshSetting::ALL {
        // A default was probably not configured, so it is not worth a warning.
        let ignored = before.value(setting).filter(|value| defaults.value(setting) != Some(*value));
        let value = settings.value(setting);
        if let (Some(ignored), Some(value)) = (ignored, value.filter(|value| ignored != Some(*value))) {
            warn!(
                setting = setting.name(),
                value = show_mesh_setting(setting, value),
                configured = show_mesh_setting(setting, ignored),
                "the configured value has no effect, because the setting was changed for the whole mesh (`logmesh set`)"
            );
        }
    }
    settings
}

/// Adopts the changes of mesh-wide settings that peers announce. `facts` should include those of refused peers, because
/// a change can remove the difference for which a peer is refused.
pub async fn merge_all(shared: &SharedSettings, facts: impl Iterator<Item = &BTreeMap<String, String>>) {
    // Merge equal settings only once. Usually, all nodes announce the same.
    let distinct: BTreeSet<&String> = facts.filter_map(|facts| facts.get(announce::MESH_SETTINGS)).collect();
    for theirs in distinct {
        let theirs: MeshSettings = theirs.parse().unwrap_or_default();
        if let Err(error) = shared.merge(&theirs).await {
            error!(error, "a change of mesh-wide settings could not be stored; trying again");
        }
    }
}

/// The key under which the store keeps the mesh-wide settings that operators have changed.
pub const SETTINGS_KEY: &str = "mesh_settings";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_outlives_the_configuration() {
        let configured = MeshWide::default();
        assert_eq!(MeshWide::of(&recovered(&configured, b"")), configured);
        let mut settings = configured.to_settings();
        settings.change(MeshSetting::Copies, 5);
        let restarted = recovered(&MeshWide { copies: 2, ..configured.clone() }, settings.to_string().as_bytes());
        assert_eq!(MeshWide::of(&restarted), MeshWide { copies: 5, ..configured });
    }
}
