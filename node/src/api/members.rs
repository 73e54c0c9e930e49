//! Requests that remove or replace a member of the mesh.

use serde::{Deserialize, Serialize};

use super::status::NodeState;

/// The answer of [`FORGET_PATH`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Forgotten {
    /// The id of the member that was given up.
    pub forgotten: String,
}

/// The answer of [`LEAVE_PATH`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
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

/// The route that declares another member lost.
pub const FORGET_PATH: &str = "/logmesh/v1/forget";
/// The route that makes the node leave the mesh.
pub const LEAVE_PATH: &str = "/logmesh/v1/leave";
