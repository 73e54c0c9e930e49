//! Requests that remove a member from the mesh.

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

/// The route that declares another member lost.
pub const FORGET_PATH: &str = "/logmesh/v1/forget";
/// The route that makes the node leave the mesh.
pub const LEAVE_PATH: &str = "/logmesh/v1/leave";
