//! Saved baselines of comparisons.

use logmesh_analysis::compare::{Outline, Repetition};
use serde::{Deserialize, Serialize};

/// A saved baseline, without its distributions. [`LIST_PATH`] answers with a list of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Baseline {
    /// Identifies this version of the baseline.
    pub id: String,
    /// The name, which is unique in the tenant.
    pub name: String,
    /// The tenant.
    pub tenant: String,
    /// The selector of the token that has saved it.
    pub selector: Option<String>,
    /// The name of that token or person.
    pub author: String,
    /// When it was saved, in RFC 3339.
    pub saved: String,
    /// The query of its lines.
    pub query: Option<String>,
    /// The start of the query's time range, in RFC 3339.
    pub start: Option<String>,
    /// The end of that range.
    pub end: Option<String>,
    /// The name of the file with its lines, if there is no query.
    pub file: Option<String>,
    /// Number of lines.
    pub lines: u64,
    /// Number of lines in the sample.
    pub examined: u64,
    /// Number of fields.
    pub fields: usize,
    /// The field whose values are the groups.
    pub each: Option<String>,
    /// Number of groups.
    pub groups: usize,
    /// The field of which one line for each value counts.
    pub unit: Option<String>,
    /// Number of its values in the sample.
    pub units: Option<usize>,
}

/// The answer to a request that saves a baseline.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[schemars(rename = "SavedBaseline")]
pub struct Saved {
    /// The baseline.
    #[serde(flatten)]
    pub about: Baseline,
    /// How its fields were read.
    pub outlines: Vec<Outline>,
    /// An id that repeats, if there is no unit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repetition: Option<Repetition>,
}

/// The route that lists the baselines.
pub const LIST_PATH: &str = "/logmesh/v1/baselines";
/// The route that saves and removes one.
pub const PATH: &str = "/logmesh/v1/baseline";
/// Maximum size of the lines of a file in a request. The command sends a sample of a larger file.
pub const FILE_BYTES_MAX: usize = 16 << 20;
