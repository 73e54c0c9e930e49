//! The times in which members have lost lines before storing them: in collection, or at a socket. Each member writes one row.

use std::time::Duration;

use logmesh_protocol::id::NodeId;
use logmesh_protocol::policy::PolicyTable;
use logmesh_protocol::replica::Replica;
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
    policies
        .change(move |replica: &Replica, now| {
            let (table, key) = (replica.policies(), key_of(node));
            let mut gaps = table.get(&key).map(decode).unwrap_or_default();
            add(&mut gaps, (tenant, lost.start, lost.end));
            table
                .put(&key, json!(gaps).to_string(), None, replica.clock_status(now).certain)
                .map(Some)
                .map_err(PolicyError::from)
        })
        .await
}

/// Like [`note`], for a loss that goes on. It counts for [`AHEAD`] longer, so that frequent calls seldom write.
pub async fn note_lasting(policies: &Policies, node: NodeId, tenant: &str, lost: TimeRange) -> Result<(), PolicyError> {
    let gaps = policies.table().get(&key_of(node)).map(decode).unwrap_or_default();
    let covers = |(own, first, last): &Gap| {
        own.as_ref().is_none_or(|own| own == tenant) && *first <= lost.start && lost.end <= *last
    };
    if gaps.iter().any(covers) {
        return Ok(());
    }
    note(policies, node, Some(tenant.to_owned()), TimeRange { end: lost.end.saturating_add(AHEAD), ..lost }).await
}

/// Appends a gap, joined with those of its tenant that it touches.
fn add(gaps: &mut Vec<Gap>, (tenant, mut first, mut last): Gap) {
    let touches = move |gap: &Gap| gap.1 <= last && first <= gap.2;
    for (_, start, end) in gaps.extract_if(.., |gap| gap.0 == tenant && touches(gap)) {
        (first, last) = (first.min(start), last.max(end));
    }
    gaps.push((tenant, first, last));
    if gaps.len() > GAPS_MAX {
        let ((tenant, first, last), next) = (gaps.remove(0), &mut gaps[0]);
        *next = (tenant.filter(|it| next.0.as_ref() == Some(it)), first.min(next.1), last.max(next.2));
    }
}

fn key_of(node: NodeId) -> String {
    format!("{}{node}", Kind::Uncollected.prefix())
}

fn decode(value: &str) -> Vec<Gap> {
    serde_json::from_str(value).unwrap_or_default()
}

/// Maximum gaps of a member. Beyond it, the oldest two become one.
const GAPS_MAX: usize = 16;
/// The time for which a loss that goes on is noted in advance.
pub const AHEAD: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_that_goes_on_stays_one_gap() {
        let gap = |tenant: &str, first, last| {
            (Some(tenant.to_owned()), Timestamp::from_nanos(first), Timestamp::from_nanos(last))
        };
        let mut gaps = vec![gap("a", 1, 2), gap("b", 10, 20)];
        (10..100).for_each(|first| add(&mut gaps, gap("a", first, first + 1)));
        assert_eq!(gaps, [gap("a", 1, 2), gap("b", 10, 20), gap("a", 10, 100)]);
    }
}
