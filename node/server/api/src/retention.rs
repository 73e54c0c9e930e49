//! Retention classes, and the tenants and streams that are assigned to them.

use serde::{Deserialize, Serialize};

/// The answer of [`CLASSES_PATH`] and [`ASSIGNMENTS_PATH`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Retention {
    /// All classes.
    pub classes: Vec<RetentionClass>,
    /// All assignments.
    pub assignments: Vec<Assignment>,
    /// The archive. `None` if neither this node nor the mesh has one.
    pub archive: Option<super::archive::Archive>,
}

/// A retention class.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct RetentionClass {
    /// The name.
    pub name: String,
    /// How long the class keeps records: a duration, or `forever`.
    pub keep: String,
    /// Maximum disk space on each node.
    pub budget: Option<String>,
    /// How long the archive keeps records. With it, `keep` and `budget` apply only to the nodes.
    pub archive: Option<String>,
    /// The disk space that the class uses on this node.
    pub used_bytes: u64,
    /// The time before which the budget has deleted all records, in RFC 3339.
    pub evicted_before: Option<String>,
    /// A change that is not in force yet.
    pub pending: Option<Pending>,
    /// What this node keeps beyond the budget.
    pub excess: Option<Excess>,
    /// Whether [`APPLY_PATH`] would end a wait of this node.
    pub waiting: bool,
}

/// Records that a node keeps although they exceed a budget.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Excess {
    /// The size above the budget.
    pub bytes: u64,
    /// Minimum time until the copies count that have moved to the node. `None` if all its copies count.
    pub notice_seconds: Option<u64>,
}

/// A change of a class that waits, because it deletes more.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Pending {
    /// The new retention.
    pub keep: String,
    /// The new budget.
    pub budget: Option<String>,
    /// The new term of the archive.
    pub archive: Option<String>,
    /// Time until the change applies.
    pub after_seconds: u64,
    /// The size of the records that it would delete on this node today.
    pub deleted_bytes: u64,
}

/// The class of the new records of a tenant, or of some of its streams.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Assignment {
    /// The tenant.
    pub tenant: String,
    /// `None` for all streams.
    pub selector: Option<String>,
    /// The name of the class.
    pub class: String,
}

/// The route that lists and changes classes.
pub const CLASSES_PATH: &str = "/logmesh/v1/retention";
/// The route that lets a class delete without its notice period.
pub const APPLY_PATH: &str = "/logmesh/v1/retention/apply";
/// The route that adds and removes assignments.
pub const ASSIGNMENTS_PATH: &str = "/logmesh/v1/retention/assignments";
