//! The records that restores have begun to send, and not finished. Each such restore has one row.

use std::time::Duration;

use logmesh_protocol::policy::{PolicyRow, PolicyTable};
use logmesh_protocol::replica::Replica;
use logmesh_protocol::time::TimeRange;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::kinds::Kind;
use super::slots::id_of;
use super::{Policies, PolicyError};

/// The records of a restore.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Restoring {
    /// Empty for all.
    pub tenants: Vec<String>,
    /// Their times. A restore brings each hour whole.
    pub range: TimeRange,
}

impl Restoring {
    /// Notes that these records are on their way.
    pub async fn begin(&self, policies: &Policies) -> Result<(), PolicyError> {
        let value = json!(self).to_string();
        let key = format!("{}{}", Kind::Restoring.prefix(), id_of("", None, &value));
        policies.put(&key, value, None).await
    }

    /// Ends each restore that has no other records than these.
    pub async fn end(self, policies: &Policies) -> Result<(), PolicyError> {
        policies.change(move |replica: &Replica, _| Ok::<_, PolicyError>(self.removals(replica.policies()))).await
    }

    fn removals(&self, table: &PolicyTable) -> Vec<PolicyRow> {
        rows(table).filter(|(_, other)| self.covers(other)).filter_map(|(key, _)| table.remove(key)).collect()
    }

    fn covers(&self, other: &Self) -> bool {
        let has_tenants = !other.tenants.is_empty() && other.tenants.iter().all(|it| self.tenants.contains(it));
        (self.tenants.is_empty() || has_tenants)
            && self.range.start < other.range.start.saturating_add(HOUR)
            && other.range.end.saturating_sub(HOUR) < self.range.end
    }
}

/// Tells whether an unfinished restore has records of one of the `tenants` in `range`.
pub fn concerns(table: &PolicyTable, tenants: &[String], range: TimeRange) -> bool {
    rows(table).any(|(_, restore)| {
        let has_tenant = restore.tenants.is_empty() || restore.tenants.iter().any(|it| tenants.contains(it));
        has_tenant && restore.range.start < range.end && range.start < restore.range.end
    })
}

fn rows(table: &PolicyTable) -> impl Iterator<Item = (&str, Restoring)> {
    let rows = table.with_prefix(Kind::Restoring.prefix());
    rows.filter_map(|(key, value)| Some((key, serde_json::from_str::<Restoring>(value).ok()?)))
}

const HOUR: Duration = Duration::from_hours(1);
