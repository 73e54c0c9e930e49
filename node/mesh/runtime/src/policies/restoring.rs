//! The records that restores have begun to send, and that the mesh still lacks. Each row has one range of one source.
//!
//! The policy `archive/restoring` is another thing: a sign of life that lapses, and that nodes of 0.3.0 read.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_protocol::policy::{PolicyRow, PolicyTable};
use logmesh_protocol::replica::Replica;
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::{TimeRange, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::kinds::Kind;
use super::slots::id_of;
use super::{Policies, PolicyError};

/// The records of a restore.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Restoring {
    /// The name of the backup or the archive that has them. `None` for any.
    pub source: Option<String>,
    /// Empty for all.
    pub tenants: Vec<String>,
    /// Their times. A restore brings each hour whole.
    pub range: TimeRange,
}

impl Restoring {
    /// Notes that these records are on their way.
    pub async fn begin(self, policies: &Policies) -> Result<(), PolicyError> {
        let row =
            move |replica: &Replica, now| self.row(replica.policies(), replica.clock_status(now).certain).map(Some);
        policies.change(row).await
    }

    /// Notes that these records have arrived, or are given up. A restore of further hours keeps a row for those.
    pub async fn end(self, policies: &Policies) -> Result<(), PolicyError> {
        let rows = move |replica: &Replica, now| self.ending(replica.policies(), replica.clock_status(now).certain);
        policies.change(rows).await
    }

    fn row(&self, table: &PolicyTable, now: Timestamp) -> Result<PolicyRow, PolicyError> {
        let value = json!(self).to_string();
        Ok(table.put(&format!("{}{}", Kind::Restoring.prefix(), id_of("", None, &value)), value, None, now)?)
    }

    fn ending(&self, table: &PolicyTable, now: Timestamp) -> Result<Vec<PolicyRow>, PolicyError> {
        let TimeRange { start, end } = self.range;
        let last = Window::of(end.saturating_sub(Duration::from_nanos(1)));
        let hours = TimeRange { start: start.min(Window::of(start).start()), end: end.max(last.end()) };
        let mut changes = Vec::new();
        for (key, other) in rows(table).filter(|(_, other)| self.includes(other) && other.overlaps(hours)) {
            let rest = [TimeRange { end: hours.start, ..other.range }, TimeRange { start: hours.end, ..other.range }];
            for range in rest.into_iter().filter(|range| range.start < range.end) {
                changes.push(Self { range, ..other.clone() }.row(table, now)?);
            }
            changes.extend(table.remove(key));
        }
        Ok(changes)
    }

    /// Tells whether this has the source and all tenants of `other`.
    fn includes(&self, other: &Self) -> bool {
        let has_tenants = !other.tenants.is_empty() && other.tenants.iter().all(|it| self.tenants.contains(it));
        (self.tenants.is_empty() || has_tenants) && (self.source.is_none() || self.source == other.source)
    }

    fn overlaps(&self, range: TimeRange) -> bool {
        self.range.start < range.end && range.start < self.range.end
    }
}

/// Tells whether an unfinished restore has records of one of the `tenants` in `range`.
pub fn concerns(table: &PolicyTable, tenants: &[String], range: TimeRange) -> bool {
    rows(table).any(|(_, restore)| {
        let has_tenant = restore.tenants.is_empty() || restore.tenants.iter().any(|it| tenants.contains(it));
        has_tenant && restore.overlaps(range)
    })
}

/// Returns the sources of the unfinished restores.
pub fn sources(table: &PolicyTable) -> BTreeSet<String> {
    rows(table).map(|(_, restore)| restore.source.unwrap_or_else(|| "a backup".to_owned())).collect()
}

/// Returns the warning about an unfinished restore of `what`, such as a source.
pub fn warning(what: &str) -> String {
    format!(
        "a restore of {what} has not ended; if it was interrupted or has found broken files, run `logmesh restore` again \
         with the same backup, or give its records up with DELETE /logmesh/v1/restore/pending"
    )
}

fn rows(table: &PolicyTable) -> impl Iterator<Item = (&str, Restoring)> {
    let rows = table.with_prefix(Kind::Restoring.prefix());
    rows.filter_map(|(key, value)| Some((key, serde_json::from_str::<Restoring>(value).ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_ends_only_the_hours_and_tenants_of_its_own_source() {
        let (now, tenants) = (Timestamp::default(), ["shop".to_owned()]);
        let hours = |start, end| TimeRange { start: Window(start).start(), end: Window(end).start() };
        let records = |source: Option<&str>, tenants: &[String], range| Restoring {
            source: source.map(str::to_owned),
            tenants: tenants.to_vec(),
            range,
        };
        let moment = TimeRange { start: Window(3).start().saturating_add(Duration::from_secs(1)), ..hours(3, 4) };
        for (ended, expected) in [
            (records(Some("a"), &[], hours(0, 9)), vec![]),
            (records(None, &[], TimeRange { start: Timestamp::MIN, end: Timestamp::MAX }), vec![]),
            (records(Some("a"), &[], moment), vec![2, 4]),
            (records(Some("a"), &[], hours(0, 2)), vec![2, 3, 4]),
            (records(Some("a"), &tenants, hours(0, 9)), vec![2, 3, 4]),
            (records(Some("b"), &[], hours(0, 9)), vec![2, 3, 4]),
        ] {
            let mut table = PolicyTable::default();
            table.merge(records(Some("a"), &[], hours(2, 5)).row(&table, now));
            table.merge(ended.ending(&table, now).unwrap());
            let open = (0..9).filter(|hour| concerns(&table, &tenants, hours(*hour, hour + 1)));
            assert_eq!(Vec::from_iter(open), expected, "{ended:?}");
        }
    }
}
