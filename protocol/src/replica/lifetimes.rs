//! Decides when the row of a deletion ends: with the data of its tenant, or when the mesh has too many erased requests.
//!
//! A policy names the erased requests that all nodes forget. It is written only while all nodes have the same erasures and
//! have performed them. So the next such policy can replace it, and a row that returns anyway does no harm.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::context::Context;
use crate::deletion::{Deletion, DeletionId, DeletionTable};
use crate::policy::{PolicyRow, PolicyTable};
use crate::retention::used_classes;
use crate::segment::Class;

/// The policies that decide how long deletions are kept.
#[derive(Default)]
pub(super) struct Lifetimes {
    /// The digest of the policies from which `used` was taken.
    source: [u8; 16],
    /// The classes of each tenant, apart from the default one.
    used: BTreeMap<String, BTreeSet<Class>>,
    /// Whether `used` is complete. If not, each tenant counts as using all classes.
    is_by_tenant: bool,
    /// The rows that make room.
    pub(super) forgotten: BTreeSet<DeletionId>,
}

impl Lifetimes {
    /// Reads the policies.
    pub(super) fn adopt(&mut self, context: &Context, policies: &PolicyTable, is_by_tenant: bool) {
        self.is_by_tenant = is_by_tenant && !planted!(OtherClassesCounted);
        let current = policies.row(FORGOTTEN).filter(|row| context.certain() < row.expires);
        let ids = current.and_then(|row| row.value.as_deref()).unwrap_or_default().split(' ');
        self.forgotten = ids.filter_map(|id| id.parse().ok()).collect();
        if std::mem::replace(&mut self.source, policies.digest()) != self.source {
            self.used.clear();
            for (tenant, class) in used_classes(policies).filter(|_| !planted!(TenantClassIgnored)) {
                self.used.entry(tenant.to_owned()).or_default().insert(class);
            }
        }
    }

    /// Tells whether a row is forgotten, or everything that it covers has expired on all nodes.
    pub(super) fn is_over(&self, context: &Context, id: DeletionId, row: &Deletion) -> bool {
        let (skew, now) = (context.config.clock_skew_max, context.forgetting_time());
        let has_expired = |class| row.expires(context.retention(class), skew) <= now;
        let used = self.used.get(&row.tenant);
        // This node may hold segments of a class that it does not know.
        let may_use = |class: &Class| {
            !self.is_by_tenant
                || used.is_some_and(|used| used.contains(class))
                || context.classes.definition(*class).is_none()
        };
        let defined = context.classes.defined().map(|definition| definition.class).filter(may_use);
        let mut classes = [Class::DEFAULT].into_iter().chain(used.into_iter().flatten().copied()).chain(defined);
        let mut held = context.classes.oldest_held.iter().filter(|(class, _)| may_use(class));
        let is_archived =
            || context.classes.archive.has_offloaded(&row.range(), |class| class == Class::DEFAULT || may_use(&class));
        self.forgotten.contains(&id)
            || classes.all(has_expired) && held.all(|(_, window)| window.start() > row.end) && !is_archived()
    }
}

/// Returns the policy that forgets the oldest erased requests beyond the limits, if there are any. All erasures in `table`
/// must be finished.
pub(super) fn make_room(context: &Context, table: &DeletionTable, policies: &PolicyTable) -> Option<PolicyRow> {
    let surplus = surplus(table, context.config.erased_requests_max);
    if surplus.is_empty() {
        return None;
    }
    let is_named = |row: &Deletion| row.applies() && surplus.contains(&row.erasure().id());
    let ids: Vec<_> = table.entries().filter(|(_, row)| is_named(row)).map(|(id, _)| id.to_string()).collect();
    let expires = context.sure.latest(context.now).saturating_add(FORGOTTEN_KEPT);
    policies.put(FORGOTTEN, ids.join(" "), Some(expires), context.now.timestamp).ok()
}

/// Returns the erasures beyond `tenant_max` of each tenant, and beyond twice as many in total. The tenant with the most loses
/// its oldest first.
fn surplus(table: &DeletionTable, tenant_max: usize) -> BTreeSet<DeletionId> {
    let mut tenants: BTreeMap<&str, BTreeSet<_>> = BTreeMap::new();
    for (id, row) in table.entries().filter(|(_, row)| row.is_erasure()) {
        tenants.entry(&row.tenant).or_default().insert((row.created, id));
    }
    let (total, mut surplus) = (tenants.values().map(BTreeSet::len).sum::<usize>(), BTreeSet::new());
    while surplus.len() < FORGOTTEN_MAX
        && let Some(most) = tenants.values_mut().max_by_key(|rows| rows.len())
        && (most.len() > tenant_max || total - surplus.len() > 2 * tenant_max)
    {
        surplus.extend(most.pop_first().map(|(_, id)| id));
    }
    surplus
}

/// The key of the policy with the ids of the forgotten rows.
const FORGOTTEN: &str = "deletions/forgotten";
/// How long this policy applies. Afterwards, the restore of a backup can bring the rows back with their records.
const FORGOTTEN_KEPT: Duration = Duration::from_mins(10);
/// Maximum requests that one policy forgets. The next one forgets more.
const FORGOTTEN_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::NodeId;
    use crate::time::Timestamp;

    /// `tenants` has one letter for each erasure, the oldest first. `expected` has a dash for each forgotten one.
    fn check(tenants: &str, expected: &str) {
        let erasure = |(at, tenant): (i64, char)| {
            let (at, node) = (Timestamp::from_nanos(at), NodeId::from_bytes([1; 32]));
            let (tenant, query) = (tenant.to_string(), String::new());
            Deletion { tenant, query, start: at, end: at, created: at, node, is_cancelled: false }.erasure()
        };
        let (rows, mut table) = (Vec::from_iter((0..).zip(tenants.chars()).map(erasure)), DeletionTable::new());
        table.merge(rows.clone());
        let surplus = surplus(&table, 2);
        let left = rows.iter().map(|row| if surplus.contains(&row.id()) { "-" } else { &row.tenant });
        assert_eq!(left.collect::<String>(), expected);
    }

    #[test]
    fn the_tenant_with_the_most_erasures_loses_its_oldest() {
        check("aabb", "aabb");
        check("baaaa", "b--aa");
        check("bcaad", "bc-ad");
    }
}
