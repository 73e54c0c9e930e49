//! The rules that drop, sample and redact records.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A rule of the mesh. `GET` on [`PATH`] answers with a list of these.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct ListedRule {
    /// The name of the rule.
    pub name: String,
    /// The definition as it is stored. It has no type here, because a later release may have written it.
    pub rule: Value,
    /// Number of records that the rule has dropped or changed since the start of this node, on it and on the forwarders that send to it.
    pub records: u64,
    /// For how many days a rule that drops or samples has matched nothing on any node or forwarder, if these are three or more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_days: Option<u64>,
}

/// The recent records of a tenant on one node: those since the rules that drop last changed, for up to about an hour.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Drops {
    /// The tenant.
    pub tenant: String,
    /// Number of records that no rule has dropped.
    pub passed: u64,
    /// Number of dropped records, by the name of the rule.
    pub rules: BTreeMap<String, u64>,
    /// Number of the dropped records that samples have left out.
    pub sampled_out: u64,
}

impl Drops {
    /// Returns the number of dropped records.
    pub fn dropped(&self) -> u64 {
        self.rules.values().fold(0, |sum, records| sum.saturating_add(*records))
    }

    /// Tells whether nearly all records were dropped, which suggests a wrong rule. A sample drops its share on purpose.
    pub fn is_nearly_all(&self) -> bool {
        let lost = u128::from(self.dropped().saturating_sub(self.sampled_out));
        lost > 0 && 100 * lost >= NEARLY_ALL_PERCENT * (u128::from(self.dropped()) + u128::from(self.passed))
    }
}

/// Returns the sentence about a rule that has [matched nothing](ListedRule::idle_days).
pub fn describe_idle(name: &str, days: u64) -> String {
    format!("rule {name} has matched nothing for {days} days; correct it or remove it")
}

/// The share of dropped records from which `logmesh status` reports a problem. A guess.
const NEARLY_ALL_PERCENT: u128 = 95;
/// The route that lists, adds and removes rules.
pub const PATH: &str = "/logmesh/v1/rules";
