//! Remembers how far back each rule has dropped lines, because lines can arrive long after their time.
//!
//! The *reach* of a rule is a policy with a time before which it has dropped none. It outlives the rule.

use std::collections::BTreeMap;

use logmesh_protocol::forwarding::between;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::policies::kinds::Kind;
use logmesh_runtime::policies::{Policies, PolicyTable};
use parking_lot::Mutex;
use tracing::warn;

/// The reaches on this node and its forwarders, by the ids of the rules.
#[derive(Debug, Default)]
pub struct Reaches(Mutex<BTreeMap<String, Timestamp>>);

impl Reaches {
    /// Notes the time of a dropped line. Returns whether the reach has grown.
    pub(crate) fn add(&self, id: &str, time: Timestamp, now: Timestamp) -> bool {
        let mut all = self.0.lock();
        let has_grown = all.get(id).is_none_or(|known| time < *known);
        if has_grown {
            all.insert(id.to_owned(), time.saturating_sub(between(time, now) / MARGIN_DIVISOR));
        }
        has_grown
    }

    /// Writes the reaches that the policies lack, for example because another node has written a shorter one at the same time.
    pub async fn save(&self, policies: &Policies) {
        let all = self.0.lock().clone();
        for (id, time) in all.into_iter().filter(|(id, time)| *time < of_id(&policies.table(), id)) {
            if let Err(error) = policies.put(&format!("{PREFIX}{id}"), time.as_nanos().to_string(), None).await {
                return warn!(%error, "time of the oldest dropped line not saved");
            }
        }
    }
}

/// Returns the reach of the rules that have had this name, or the latest time if they have dropped nothing.
pub fn of(table: &PolicyTable, name: &str) -> Timestamp {
    of_id(table, &super::idle::id(name))
}

/// Returns the time up to which restored records may be samples of rules that the mesh does not have.
pub fn of_restored(table: &PolicyTable) -> Option<Timestamp> {
    table.get(RESTORED_ROW)?.parse().ok().map(Timestamp::from_nanos)
}

fn of_id(table: &PolicyTable, id: &str) -> Timestamp {
    table.get(&format!("{PREFIX}{id}")).and_then(|text| text.parse().ok()).map_or(Timestamp::MAX, Timestamp::from_nanos)
}

/// The key of [`of_restored`]. No rule has this id.
pub const RESTORED_ROW: &str = "rule-reach/restored";
const PREFIX: &str = Kind::RuleReach.prefix();
/// A reach exceeds the age of its line by this part, so that ever older lines cause few writes.
const MARGIN_DIVISOR: u32 = 8;
