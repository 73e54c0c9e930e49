//! The mesh-wide settings.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The answer of [`PATH`]: all mesh-wide settings by name.
pub type Settings = BTreeMap<String, Setting>;

/// One mesh-wide setting.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Setting {
    /// The value, as in the configuration file.
    pub value: String,
    /// Whether the value comes from `logmesh set`.
    pub changed: bool,
}

/// The route that shows and changes the settings.
pub const PATH: &str = "/logmesh/v1/settings";
