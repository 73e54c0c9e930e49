//! The amount of logs by service, host, level and pattern, and the time until the disks are full.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::open_enum::open_enum;

/// The answer of [`PATH`]. Sizes are those of the lines, without metadata and before compression and copies.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Costs {
    /// The start of the range, in RFC 3339. The previous range has the same length, and ends here.
    pub start: String,
    /// The end of the range.
    pub end: String,
    /// The tenants whose lines are counted.
    pub tenants: Vec<String>,
    /// All lines.
    pub total: Amount,
    /// The bytes in equal steps from the start of the previous range to `end`. They include lines that were sent twice.
    pub steps: Vec<u64>,
    /// The amounts by `service_name`.
    pub services: Breakdown,
    /// The amounts by host.
    pub hosts: Breakdown,
    /// The amounts by detected level.
    pub levels: Breakdown,
    /// The largest patterns of the largest services. A line can match several.
    pub patterns: Vec<Share>,
    /// Sentences about what the figures leave out.
    pub notes: Vec<String>,
    /// `None` unless the client may read all tenants and streams.
    pub disks: Option<Disks>,
}

/// Some lines in the range, and in the one before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Amount {
    /// The size of the lines in the range.
    pub bytes: u64,
    /// Their number.
    pub lines: u64,
    /// The size of the lines in the previous range.
    pub previous_bytes: u64,
    /// Their number.
    pub previous_lines: u64,
}

/// The largest groups of lines.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Breakdown {
    /// The groups, the largest first.
    pub rows: Vec<Share>,
    /// Number of smaller groups that are left out.
    pub left_out: u64,
}

/// A group of lines.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Share {
    /// The service, host, level or pattern. Empty for the lines that have none.
    pub name: String,
    /// The amount.
    #[serde(flatten)]
    pub amount: Amount,
    /// The selector of a query or a rule for these lines.
    pub selector: String,
    /// The stages of such a query, or the filter of such a rule. Can be empty.
    pub filter: String,
    /// The service of a pattern.
    pub service: Option<String>,
    /// The level that has most bytes of a pattern.
    pub level: Option<String>,
}

/// The disks of all members, with the records of all tenants.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Disks {
    /// The state of the first disk that fills, and the sums of the known sizes.
    #[serde(flatten)]
    pub outlook: Outlook,
    /// The members, beginning with those whose disks fill first.
    pub nodes: Vec<Outlook>,
}

/// An estimate of when a disk is full. Sizes have two significant digits, and include the copies for other nodes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Outlook {
    /// The name of the node.
    pub node: String,
    /// `full`, `filling`, `never` or `unknown`.
    pub state: Filling,
    /// The days until the disk is full, if it is `filling`.
    pub days: Option<f64>,
    /// The size of the records on the disk.
    pub stored_bytes: Option<u64>,
    /// The free space above the reserve.
    pub room_bytes: Option<u64>,
    /// The size of the records that arrive on the disk in a day.
    pub bytes_per_day: Option<u64>,
    /// The state with its reason, for people.
    pub summary: String,
}

open_enum! {
    /// Whether a disk fills.
    Filling {
        /// It has no room above its reserve.
        Full = "full",
        /// The records outgrow it.
        Filling = "filling",
        /// At the present rate, retention and budgets end the growth in time.
        Never = "never",
        /// The rate or the disk is not known.
        Unknown = "unknown",
    }
}

impl std::ops::AddAssign for Amount {
    fn add_assign(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.lines += other.lines;
        self.previous_bytes += other.previous_bytes;
        self.previous_lines += other.previous_lines;
    }
}

/// The route that answers with the [`Costs`].
pub const PATH: &str = "/logmesh/v1/costs";
