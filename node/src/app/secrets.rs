//! The saved secrets of this node, and the list of tokens that any user of a host could have made.

use std::collections::BTreeSet;

use logmesh_gossip::Secret;
use logmesh_protocol::id::NodeId;
use logmesh_store::{ReadError, Store};
use serde::{Deserialize, Serialize};
use tracing::warn;

/// The saved state. Has no `Debug`, so that it cannot be logged.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SavedSecrets {
    /// The private secret of the last run, unless that had a configured one.
    pub(crate) private: Option<String>,
    /// The secrets that some members may still use, the oldest first.
    pub(crate) former: Vec<String>,
    /// The members that may use them. `None` until they are taken from the table.
    pub(crate) members: Option<BTreeSet<NodeId>>,
    /// Whether further tokens can arrive that any user of a host could make.
    pub(crate) expects_tokens: bool,
    /// The keys of such tokens among the policies.
    pub(crate) tokens: BTreeSet<String>,
}

impl SavedSecrets {
    /// Returns `None` if the store is new, or from a release before 0.4.0. A damaged state admits no former secret.
    pub(crate) fn read(store: &Store) -> Result<Option<Self>, ReadError> {
        match store.setting(KEY) {
            Err(ReadError::Damaged) => Ok(Some(Self::default())),
            read => Ok(read?.map(|bytes| serde_json::from_slice(&bytes).unwrap_or_default())),
        }
    }

    /// Saves the state. A node with a full disk must still run.
    pub(crate) fn write(&self, store: &Store) {
        let bytes = serde_json::to_vec(self).expect("plain fields can be written as JSON");
        if let Err(error) = store.put_setting(KEY, &bytes) {
            warn!(%error, "cannot save the state of secrets");
        }
    }

    pub(crate) fn former_secrets(&self) -> Vec<Secret> {
        self.former.iter().filter_map(|digits| digits.parse().ok()).collect()
    }
}

/// The key of the state in the store. Older releases ignore it.
const KEY: &str = "secrets";
