//! Whether the selectors and fields of a saved query have matched anything lately.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::open_enum::open_enum;

/// The answer of [`PATH`], and the field `matching` of a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Matching {
    /// `matched`, `unmatched` or `unknown`.
    pub state: MatchState,
    /// The part of the query that has matched nothing, or why that is unknown. Empty if all parts have matched.
    pub message: String,
}

open_enum! {
    /// The result of the check.
    MatchState {
        /// Each selector has lines, and some of these have each field.
        Matched = "matched",
        /// A complete answer has no line for a selector or a field.
        Unmatched = "unmatched",
        /// The answer was incomplete or too slow, or has not arrived yet.
        Unknown = "unknown",
    }
}

/// The route that checks a query.
pub const PATH: &str = "/logmesh/v1/matching";
