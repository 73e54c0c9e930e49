//! Requests that remove or replace a member of the mesh.

use logmesh_base::id::NodeId;
use serde::{Deserialize, Serialize};

use super::status::NodeState;

/// The answer of [`FORGET_PATH`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Forgotten {
    /// The id of the member that was given up, or whose damaged batches were.
    pub forgotten: String,
    /// Number of these batches.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub batches: Option<u64>,
}

/// The answer of [`LEAVE_PATH`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Leaving {
    /// The state that the request has asked for.
    pub state: NodeState,
}

/// A member by the names that operators use for it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NamedMember {
    /// The id.
    pub node: String,
    /// The name. Empty if it is unknown.
    pub name: String,
    /// Whether the node runs, so that it cannot be replaced.
    pub is_running: bool,
}

impl NamedMember {
    /// Returns a member with an id in its long form.
    pub fn new(node: NodeId, name: Option<&String>, is_running: bool) -> Self {
        Self { node: node.to_string(), name: name.cloned().unwrap_or_default(), is_running }
    }

    /// Tells whether `wanted` is the name, the short id or the id.
    pub fn is_called(&self, wanted: &str) -> bool {
        [self.name.as_str(), self.short(), self.node.as_str()].contains(&wanted)
    }

    /// Returns the end of the id, as `logmesh status` prints it.
    pub fn short(&self) -> &str {
        self.node.get(self.node.len().saturating_sub(SHORT_ID_CHARS)..).unwrap_or(&self.node)
    }
}

/// The route that declares another member lost, or the damaged batches of this one.
pub const FORGET_PATH: &str = "/logmesh/v1/forget";
/// The route that makes the node leave the mesh (POST), or join it again (DELETE).
pub const LEAVE_PATH: &str = "/logmesh/v1/leave";
/// The length of a short id.
pub const SHORT_ID_CHARS: usize = 8;
