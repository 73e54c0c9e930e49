//! Saves the addresses and names of the other nodes. After a restart, this node finds them again by their addresses, and
//! can name those that are away.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use logmesh_protocol::id::NodeId;
use logmesh_runtime::jobs::Outcome;
use logmesh_store::{ReadError, Store};
use tracing::debug;

use crate::app::App;

/// The saved addresses and names.
#[derive(Debug, Default)]
pub(super) struct Contacts {
    pub(super) addresses: Vec<SocketAddr>,
    pub(super) names: BTreeMap<NodeId, String>,
    pub(super) last_at: BTreeMap<SocketAddr, NodeId>,
}

impl Contacts {
    /// Reads what the last run saved. Skips entries that cannot be parsed.
    pub(super) fn read(store: &Store) -> Result<Self, ReadError> {
        let text = |key| -> Result<String, ReadError> {
            Ok(String::from_utf8(store.setting(key)?.unwrap_or_default()).unwrap_or_default())
        };
        let names: BTreeMap<String, String> = serde_json::from_str(&text(NAMES_KEY)?).unwrap_or_default();
        let last_at: BTreeMap<SocketAddr, String> = serde_json::from_str(&text(LAST_AT_KEY)?).unwrap_or_default();
        Ok(Self {
            addresses: text(ADDRESSES_KEY)?.lines().filter_map(|line| line.parse().ok()).collect(),
            names: names.into_iter().filter_map(|(node, name)| Some((node.parse().ok()?, name))).collect(),
            last_at: last_at.into_iter().filter_map(|(address, node)| Some((address, node.parse().ok()?))).collect(),
        })
    }
}

/// Saves the addresses and names of known nodes whenever they change.
pub(super) async fn keep(app: &App) -> Outcome {
    let mut seen = app.seen.clone();
    let (mut addresses, mut names, mut last_at) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
    loop {
        let now = seen.borrow_and_update().clone();
        // Otherwise, the addresses of short-lived hosts would take most calls from those of nodes that are cut off.
        let stopped = now.view.peers.iter().filter(|(_, peer)| !peer.live && peer.said.clean);
        stopped.for_each(|(node, _)| app.gossip.forget_contact(*node));
        let found: Vec<SocketAddr> = now.addresses.values().copied().collect();
        if !found.is_empty() && found != addresses {
            app.gossip.set_contacts(found.clone());
            let text: Vec<String> = found.iter().map(ToString::to_string).collect();
            put(&app.store, ADDRESSES_KEY, text.join("\n")).await?;
            addresses = found;
        }
        if now.names != names {
            let by_id: BTreeMap<String, &String> =
                now.names.iter().map(|(node, name)| (node.to_string(), name)).collect();
            put(&app.store, NAMES_KEY, serde_json::json!(by_id).to_string()).await?;
            names.clone_from(&now.names);
        }
        if now.last_at != last_at {
            let ids =
                BTreeMap::from_iter(now.last_at.iter().map(|(address, node)| (address.to_string(), node.to_string())));
            put(&app.store, LAST_AT_KEY, serde_json::json!(ids).to_string()).await?;
            last_at.clone_from(&now.last_at);
        }
        seen.changed().await?;
    }
}

async fn put(store: &Store, key: &'static str, text: String) -> Outcome {
    let store = store.clone();
    if let Err(failed) = tokio::task::spawn_blocking(move || store.put_setting(key, text.as_bytes())).await? {
        debug!(error = %failed, key, "contacts not saved");
    }
    Ok(())
}

/// The key of the addresses in the store.
const ADDRESSES_KEY: &str = "contacts";
/// The key of the names in the store.
const NAMES_KEY: &str = "names";
/// The key of the node that last ran at each address.
const LAST_AT_KEY: &str = "last_at";
