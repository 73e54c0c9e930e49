//! The rules that drop and redact records.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A rule of the mesh. `GET` on [`PATH`] answers with a list of these.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ListedRule {
    /// The name of the rule.
    pub name: String,
    /// The definition as it is stored. It has no type here, because a later release may have written it.
    pub rule: Value,
    /// Number of records that the rule has dropped or changed on this node since its start.
    pub records: u64,
}

/// The route that lists, adds and removes rules.
pub const PATH: &str = "/logmesh/v1/rules";
