//! Removes the doubts about deleted texts whose deletions have ended, or were never saved.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_protocol::deletion::DeletionId;
use logmesh_protocol::policy::PolicyRow;
use logmesh_protocol::replica::Replica;
use logmesh_protocol::time::Now;
use logmesh_query::Texts;
use logmesh_runtime::jobs::Outcome;
use logmesh_runtime::policies::PolicyError;
use logmesh_runtime::policies::kinds::Kind;
use logmesh_runtime::policies::text_ahead::Doubt;
use tokio::time::sleep;

use crate::services::Services;

/// Removes each doubt that has no deletion in two checks. A row cannot expire by itself, because a longer retention extends its deletion.
pub async fn remove_ended(services: &Services) -> Outcome {
    let mut earlier = Vec::new();
    while let Some(found) = services.mesh.ask(removals).await {
        let rows = Vec::from_iter(found.iter().filter(|row| earlier.contains(*row)).cloned());
        // The next check repeats a removal that has failed.
        let _ = services.policies.change(|_, _| Ok::<_, PolicyError>(rows)).await;
        earlier = found;
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Returns tombstones for the doubts whose deletions no member has.
fn removals(replica: &Replica, now: Now) -> Vec<PolicyRow> {
    let (table, prefix) = (replica.policies(), Kind::TextAhead.prefix());
    let keys = table.with_prefix(prefix).filter(|(key, _)| key[prefix.len()..].parse::<DeletionId>().is_ok());
    let rows = Vec::from_iter(keys.filter_map(|(key, _)| table.remove(key)));
    let members = replica.members_table().rows().filter(|row| row.is_expected());
    if rows.is_empty() || replica.deletions_known_by() + 1 < members.count() {
        return Vec::new();
    }
    let needed = BTreeSet::from_iter(replica.deletions().rows().filter(|row| Texts::is_of(row)).map(Doubt::key));
    let before = replica.clock_status(now).certain.saturating_sub(AGE_MIN);
    rows.into_iter().filter(|row| row.version < before && !needed.contains(&row.key)).take(REMOVALS_MAX).collect()
}

const PAUSE: Duration = Duration::from_secs(10);
/// Minimum age of a doubt at its removal, because it is saved before its deletion.
const AGE_MIN: Duration = Duration::from_hours(1);
/// Maximum removals of one check, so that they fit into a message. The others wait.
const REMOVALS_MAX: usize = 100;
