//! Changes of rules, limits, retention classes and mesh-wide settings: their effects and their history.

use serde::{Deserialize, Serialize};

/// The answer of [`HISTORY_PATH`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct History {
    /// The latest changes, the newest first.
    pub changes: Vec<PastChange>,
    /// Always empty.
    pub older_nodes: Vec<String>,
}

/// A change in the history. [`UNDO_PATH`] answers with the one that it has taken back.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct PastChange {
    /// The id.
    pub id: String,
    /// When the change was made, in RFC 3339.
    pub time: String,
    /// The name of the token or the person.
    pub user: String,
    /// The IP address of the client.
    pub address: String,
    /// The name of the node that received the change.
    pub node: String,
    /// The subject of the change.
    #[serde(flatten)]
    pub difference: Difference,
    /// The id of the change that this one has taken back.
    pub undoes: Option<String>,
    /// Whether a later change has taken this one back.
    pub undone: bool,
    /// Whether a change on another node has replaced this one without knowing it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lost: bool,
}

/// Two values of a rule, a limit, a class, an assignment or a setting, as people read them.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
#[schemars(rename = "ChangedValue")]
pub struct Difference {
    /// The thing that changes, such as `rule probes` or `mesh.copies`.
    pub subject: String,
    /// The earlier value. `None` if there was none.
    pub before: Option<String>,
    /// The later value. `None` after a removal.
    pub after: Option<String>,
}

/// The answer of a route below [`PREVIEW_PATH`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Effect {
    /// The present value and the new one.
    #[serde(flatten)]
    pub difference: Difference,
    /// Whether the change can delete, reject or hide logs.
    pub harmful: bool,
    /// The effect on stored records, if they can show it.
    pub impact: Option<Impact>,
    /// Approximate size of the records on this node that the change would delete today.
    pub deleted_bytes: Option<u64>,
    /// Sentences about the effect. For an undo, they also say what it cannot bring back.
    pub notes: Vec<String>,
    /// Sentences about what could not be examined.
    pub warnings: Vec<String>,
    /// The change that an undo would take back.
    pub undoes: Option<PastChange>,
}

/// The stored records that a change concerns.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Impact {
    /// The records that were counted, such as `records of the last 1h`.
    pub scope: String,
    /// The effect on the affected records, such as `would have been dropped`.
    pub outcome: String,
    /// The tenants that have such records.
    pub tenants: Vec<TenantImpact>,
}

/// The part of an [`Impact`] that concerns one tenant.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct TenantImpact {
    /// The tenant.
    pub tenant: String,
    /// Number of its records in the scope.
    pub records: u64,
    /// Number of affected records.
    pub affected: u64,
    /// Number of lines from which `affected` is estimated. `None` if it is counted.
    pub sampled: Option<u64>,
    /// Some affected lines or streams.
    pub examples: Vec<String>,
}

/// Returns the route that shows the [`Effect`] of a request to `path`. It takes the same method and parameters.
pub fn preview_path(path: &str) -> String {
    path.replacen("/logmesh/v1", PREVIEW_PATH, 1)
}

/// The route that lists the latest changes.
pub const HISTORY_PATH: &str = "/logmesh/v1/history";
/// The route that takes the last change back.
pub const UNDO_PATH: &str = "/logmesh/v1/undo";
/// The beginning of the routes that change nothing, but show the effect of a change.
pub const PREVIEW_PATH: &str = "/logmesh/v1/preview";
/// The header of a preview that asks to examine all stored records instead of the recent ones, with the value `all`.
pub const EXAMINE_HEADER: &str = "logmesh-examine";
/// The header in which a client names its user for the history. Nodes that require tokens ignore it.
pub const USER_HEADER: &str = "logmesh-user";
