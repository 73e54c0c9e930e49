//! The limits of tenants.

use serde::{Deserialize, Serialize};

/// The answer of [`PATH`], for one tenant or for the defaults of all.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Limits {
    /// All limits with the values that apply.
    pub limits: Vec<LimitValue>,
    /// The values that were set for single tenants.
    pub overrides: Vec<Override>,
    /// One sentence for each stored value that the node cannot use.
    pub ignored: Vec<String>,
}

/// A limit with the value that applies.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct LimitValue {
    /// The name of the limit.
    pub name: String,
    /// The value, with its unit.
    pub value: String,
    /// Where the value comes from.
    pub source: String,
    /// What the limit restricts.
    pub meaning: String,
}

/// A value that was set for one tenant.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Override {
    /// The tenant.
    pub tenant: String,
    /// The name of the limit.
    pub name: String,
    /// The value, as it was typed.
    pub value: String,
}

/// The route that shows, sets and unsets limits.
pub const PATH: &str = "/logmesh/v1/limits";
