//! Remembers up to which hour each retention class has lost records. The present terms do not tell, because they may have been shorter.

use std::collections::BTreeMap;

use logmesh_protocol::policy::{PolicyRow, PolicyTable};
use logmesh_protocol::segment::{Class, Window};

use super::kinds::Kind;
use super::{Policies, PolicyError};

/// Returns the first window from which no record of a class is known to have expired.
pub fn before(table: &PolicyTable, class: Class) -> Window {
    Window(table.get(&key(class)).and_then(|text| text.parse().ok()).unwrap_or(0))
}

/// Writes the windows that are later than those of the policies.
pub async fn save(policies: &Policies, expired_before: BTreeMap<Class, Window>) -> Result<(), PolicyError> {
    let table = policies.table();
    let later = expired_before.into_iter().filter(|(class, window)| *window > before(&table, *class));
    // With a fixed width, the latest window is the greatest value, and wins.
    let rows = Vec::from_iter(later.map(|(class, window)| PolicyRow::new(key(class), format!("{:010}", window.0))));
    if rows.is_empty() { Ok(()) } else { policies.change(|_, _| Ok(rows)).await }
}

fn key(class: Class) -> String {
    format!("{}{}", Kind::Expiry.prefix(), class.0)
}
