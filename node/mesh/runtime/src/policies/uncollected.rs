//! The times in which members have lost lines of their hosts before collecting them. Each member writes one row.

use logmesh_protocol::id::NodeId;
use logmesh_protocol::policy::PolicyTable;
use logmesh_protocol::time::{TimeRange, Timestamp};
use serde_json::json;

use super::kinds::Kind;
use super::{Policies, PolicyError};

/// A tenant, or `None` for all, and the first and the last time of its lost lines.
type Gap = (Option<String>, Timestamp, Timestamp);

/// Tells whether one of the `tenants` has lost lines of `range`.
pub fn concerns(table: &PolicyTable, tenants: &[String], range: TimeRange) -> bool {
    let mut gaps = table.with_prefix(Kind::Uncollected.prefix()).flat_map(|(_, value)| decode(value));
    gaps.any(|(tenant, first, last)| range.overlaps(first, last) && tenant.is_none_or(|it| tenants.contains(&it)))
}

/// Notes that `node` has lost lines of a tenant, or of any, and returns when that is durable.
pub async fn note(
    policies: &Policies,
    node: NodeId,
    tenant: Option<String>,
    lost: TimeRange,
) -> Result<(), PolicyError> {
    let key = format!("{}{node}", Kind::Uncollected.prefix());
    let mut gaps = policies.table().get(&key).map(decode).unwrap_or_default();
    gaps.push((tenant, lost.start, lost.end));
    if gaps.len() > GAPS_MAX {
        let ((tenant, first, last), next) = (gaps.remove(0), &mut gaps[0]);
        *next = (tenant.filter(|it| next.0.as_ref() == Some(it)), first.min(next.1), last.max(next.2));
    }
    policies.put(&key, json!(gaps).to_string(), None).await
}

fn decode(value: &str) -> Vec<Gap> {
    serde_json::from_str(value).unwrap_or_default()
}

/// Maximum gaps of a member. Beyond it, the oldest two become one.
const GAPS_MAX: usize = 16;
