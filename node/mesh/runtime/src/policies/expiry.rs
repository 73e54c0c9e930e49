//! Remembers up to which hour each retention class has lost records. The present terms do not tell, because they may have been shorter.

use std::collections::BTreeMap;

use logmesh_protocol::policy::{PolicyRow, PolicyTable};
use logmesh_protocol::replica::{Durability, Replica};
use logmesh_protocol::segment::{Class, Window};

use super::kinds::Kind;
use super::{Policies, PolicyError};

/// Returns the first window from which no record of a class is known to have expired.
pub fn before(table: &PolicyTable, class: Class) -> Window {
    Window(table.get(&key(class)).and_then(|text| text.parse().ok()).unwrap_or(0))
}

/// Notes that records of these windows expire, and returns when that is durable on this node. They must be deleted only afterwards.
pub async fn save(policies: &Policies, expired: impl IntoIterator<Item = (Class, Window)>) -> Result<(), PolicyError> {
    let mut firsts = BTreeMap::new();
    for (class, window) in expired {
        let first = firsts.entry(class).or_insert(0);
        *first = window.0.saturating_add(1).max(*first);
    }
    let rows = move |replica: &Replica, _| {
        firsts.retain(|class, first| {
            Window(*first) > before(replica.policies(), *class)
                || replica.policy_durability(&key(*class)) != Durability::Durable
        });
        // With a fixed width, the latest window is the greatest value, and wins.
        Ok(firsts.into_iter().map(|(class, first)| PolicyRow::new(key(class), format!("{first:010}"))))
    };
    policies.change(rows).await
}

fn key(class: Class) -> String {
    format!("{}{}", Kind::Expiry.prefix(), class.0)
}
