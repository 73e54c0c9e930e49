//! The meaning of a time range or an amount that a person has typed.

use serde::{Deserialize, Serialize};

/// The answer of [`PATH`]. It has only the fields for the texts of the request.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Typed {
    /// The seconds of a range that ends now, and moves with time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<f64>,
    /// The start and the end of a fixed range, in RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub between: Option<(String, String)>,
    /// The number of an amount, and its unit: `seconds`, `bytes`, `percent` or `number`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub amount: Option<(f64, String)>,
}

/// The route that reads typed texts.
pub const PATH: &str = "/logmesh/v1/typed";
