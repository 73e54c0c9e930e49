//! The state of the archive on one node.

use serde::{Deserialize, Serialize};

/// The part of the status about the archive.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Archive {
    /// The directory or the bucket. `None` if the node lacks the setting, or the client is no admin.
    pub location: Option<String>,
    /// Whether a retention class uses the archive, or it still has objects.
    pub used: bool,
    /// Approximate size of the records on this node that it has not seen in the archive yet.
    pub waiting_bytes: u64,
    /// How long the first of them has waited since the start of the node.
    pub lag_seconds: u64,
    /// Approximate size of the records that this node drops as soon as it has verified the archive's copy.
    pub overdue_bytes: u64,
    /// Number of hours that nodes have dropped in favour of the archive, summed over all classes.
    pub offloaded_hours: u64,
    /// For how long this node's work on the archive has failed.
    pub failing_seconds: Option<u64>,
    /// Whether the mesh only reads the archive, after a restore that has not taken it over.
    pub read_only: bool,
    /// Whether the node is still catching up with the archive after its start or a restore, and nothing has failed.
    pub catching_up: bool,
    /// One sentence for each problem.
    pub problems: Vec<String>,
}
