//! The part of the [protocol of forwarders](crate::forwarding) that is too large for reports: the counts of rules, and the
//! positions at which a new installation of the host continues.

use std::collections::BTreeMap;

use logmesh_protocol::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The request of [`PATH`], in JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Deposit {
    /// The effect of rules since the last answered deposit.
    pub counts: Option<RuleCounts>,
    /// The positions before which members have confirmed all records.
    pub positions: Option<Positions>,
    /// Set if `positions` has only the shards that differ from this version. A member with another one answers with a 412.
    pub base: Option<u64>,
    /// Whether the answer should have the positions of the last forwarder with this name.
    pub inherits: bool,
}

/// The numbers of records that rules have dropped or changed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RuleCounts {
    /// A random number. A member ignores a repetition.
    pub id: u64,
    /// The time of the oldest record that each rule has dropped.
    pub oldest: BTreeMap<String, Timestamp>,
    /// The numbers by the tenant on the forwarder, and by the id of the rule.
    pub records: BTreeMap<String, BTreeMap<String, u64>>,
}

/// The positions of collection on a host. Members do not read the shards.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
#[schemars(rename = "CollectionPositions")]
pub struct Positions {
    /// A random number.
    pub version: u64,
    /// Whether the forwarder has stopped, and has sent no collected record that these positions do not cover.
    pub is_final: bool,
    /// The shards in Base64, by their numbers.
    pub shards: BTreeMap<u8, String>,
}

/// The route for deposits.
pub const PATH: &str = "/logmesh/v1/forward/deposit";
/// Maximum size of a deposit.
pub const BYTES_MAX: usize = 1 << 20;
