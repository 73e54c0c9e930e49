//! Chooses the retention classes by which a forwarder rejects old records, as a member would.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use logmesh_api::forwarding::Classes;
use logmesh_protocol::segment::Class;
use logmesh_runtime::policies::retention::{Retention, assignment_key};

use super::key::Identity;
use super::rules::without_stamps;

/// Returns the classes of a forwarder, for its own names of the tenants and for streams without stamps. `default` is the
/// value of `mesh.retention`. Returns `None` if `has_erased_text` holds for a selector, because the other assignments alone
/// could reject records that the mesh keeps.
pub fn for_host(
    retention: &Arc<Retention>,
    default: Duration,
    identity: &Identity,
    has_erased_text: impl Fn(&str) -> bool,
) -> Option<Classes> {
    let (mut policies, mut used, stamps) = (BTreeMap::new(), BTreeSet::from([Class::DEFAULT]), identity.stamps());
    for own_name in retention.assignments.keys().map(String::as_str).chain(["default"]) {
        let Some(tenant) = identity.key.tenant_for(own_name) else { continue };
        let classifier = retention.clone().classifier(tenant, default);
        let mut assignments = Vec::from_iter(retention.assignments.get(tenant).into_iter().flatten());
        // Two selectors can be equal without their stamps. The longer retention wins.
        assignments.sort_by_key(|assignment| classifier.terms(assignment.class).retention);
        for assignment in assignments {
            let selector = assignment.selector.as_ref().map(|matcher| matcher.selector().to_string());
            let selector = match selector.map(|text| without_stamps(&text, &stamps)) {
                Some(None) => continue,
                Some(Some(rest)) if has_erased_text(&rest) => return None,
                other => other.flatten(),
            };
            policies.insert(assignment_key(own_name, selector.as_deref()), assignment.class.0.to_string());
            used.insert(assignment.class);
        }
    }
    let definitions = retention.definitions.iter().filter(|(_, definition)| used.contains(&definition.class));
    policies.extend(definitions.flat_map(|(name, definition)| definition.summary(name)));
    Some(Classes { default_seconds: default.as_secs(), policies })
}

/// Returns the longest time for which the mesh keeps any record.
pub fn longest(retention: &Retention, default: Duration) -> Duration {
    let lives = retention.definitions.iter().map(|(_, it)| {
        if it.class == Class::DEFAULT { it.wanted.archive.unwrap_or_default() } else { it.wanted.life() }
    });
    lives.fold(default, Duration::max)
}
