//! Remembers the hours that this node has uploaded while it may have been cut off.
//!
//! An erasure does not wait for a node that has left, was forgotten, or is new and unknown. Such a node can upload records after
//! the last search of the archive. So it searches these hours itself when it learns of an erasure.

use logmesh_protocol::codec;
use logmesh_protocol::deletion::{Deletion, DeletionTable};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::Replica;
use logmesh_protocol::segment::Window;
use logmesh_store::Store;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;
use tracing::warn;

/// Uploads that may have the records of erasures of which this node did not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Uninformed {
    /// The digest of the erasures whose records they do not have.
    pub(crate) erasures: [u8; 16],
    pub(crate) first: Window,
    pub(crate) last: Window,
}

impl Uninformed {
    /// Returns the saved uploads, if there are any.
    pub(crate) fn read(store: &Store) -> Option<Self> {
        codec::decode(VERSION, &store.setting(KEY).ok()??).ok()
    }

    /// Saves the uploads. A failure must not stop further ones, because they make room on a full disk.
    pub(crate) async fn save(store: &Store, uploads: Option<Self>) {
        let (store, bytes) = (store.clone(), uploads.map(|it| codec::encode(VERSION, &it)).unwrap_or_default());
        if let Ok(Err(error)) = spawn_blocking(move || store.put_setting(KEY, &bytes)).await {
            warn!(%error, "cannot save which hours this node has uploaded");
        }
    }

    /// Returns whether the uploads were made with other erasures than these.
    pub(crate) fn predates<'a>(&self, erasures: impl Iterator<Item = &'a Deletion>) -> bool {
        let mut table = DeletionTable::new();
        table.merge(erasures.cloned());
        table.digest_of_erasures() != self.erasures
    }
}

/// Returns whether most nodes have the same deletions as the node `own`.
pub(crate) fn is_informed(replica: &Replica, own: NodeId) -> bool {
    let others = replica.members_table().rows().filter(|row| row.is_expected() && row.node != own).count();
    2 * (replica.deletions_known_by() + 1) > others + 1
}

/// The key of the setting.
const KEY: &str = "uninformed_uploads";
const VERSION: u8 = 1;
