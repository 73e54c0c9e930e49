//! Events that sum up how much a counter has grown. A pause after each event keeps frequent causes from flooding the log.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use logmesh_runtime::recorder::{Level, OwnRecord};

/// The value of each counter at its last event, and the earliest time of its next event.
#[derive(Default)]
pub(super) struct Totals(BTreeMap<Total, (u64, Instant)>);

/// A counter of this node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Total {
    Received,
    Damaged,
    Repaired,
    HandedOver,
    Expired,
    Offloaded,
    ObjectsExpired,
    ObjectsDamaged,
    Connections,
    Gossip,
}

impl Totals {
    /// Returns an event if the counter has grown and its pause is over.
    pub(super) fn observe(&mut self, total: Total, value: u64, now: Instant) -> Option<OwnRecord> {
        let (recorded, due) = self.0.entry(total).or_insert((0, now));
        let count = value.saturating_sub(*recorded);
        if now < *due || count < if total == Total::Connections { CONNECTIONS_MIN } else { 1 } {
            return None;
        }
        (*recorded, *due) = (value, now + total.pause());
        Some(total.event(count))
    }
}

impl Total {
    fn pause(self) -> Duration {
        match self {
            Self::Received | Self::Damaged | Self::Repaired | Self::HandedOver => Duration::from_mins(1),
            Self::Connections | Self::Gossip | Self::ObjectsDamaged => Duration::from_hours(1),
            Self::Expired | Self::Offloaded | Self::ObjectsExpired => Duration::from_hours(24),
        }
    }

    fn event(self, count: u64) -> OwnRecord {
        let (s, es) = if count == 1 { ("", "") } else { ("s", "es") };
        let (level, event, line) = match self {
            Self::Received => (Level::Info, "received", format!("fetched {count} missing batch{es} from other nodes")),
            Self::Damaged => (Level::Warn, "damaged", format!("found {count} damaged batch{es} on its disk")),
            Self::Repaired => (Level::Info, "repaired", format!("repaired {count} damaged batch{es}")),
            Self::HandedOver => (Level::Info, "handed_over", format!("handed over {count} segment{s} to other nodes")),
            Self::Expired => {
                (Level::Info, "expired", format!("deleted {count} segment{s} beyond their retention or disk budget"))
            }
            Self::Offloaded => (Level::Info, "offloaded", format!("dropped {count} segment{s} that the archive has")),
            Self::ObjectsExpired => {
                (Level::Info, "expired", format!("deleted {count} object{s} of the archive after their term"))
            }
            Self::ObjectsDamaged => (Level::Warn, "damaged", format!("found {count} damaged object{s} in the archive")),
            Self::Connections => (Level::Warn, "refused", format!("refused {count} connection{s} to the mesh port")),
            Self::Gossip => (Level::Warn, "refused", format!("refused {count} gossip message{s}")),
        };
        OwnRecord::new(level, event, line).with("count", count)
    }
}

/// Minimum refused connections for an event. A few are normal, because a new member can connect before gossip reports it.
const CONNECTIONS_MIN: u64 = 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_during_a_pause_is_summed_up_after_it() {
        let (mut totals, start) = (Totals::default(), Instant::now());
        let events =
            (0..200).filter_map(|at| totals.observe(Total::Repaired, at.min(30), start + Duration::from_secs(at)));
        let lines: Vec<String> = events.map(|event| event.line).collect();
        assert_eq!(lines, ["repaired 1 damaged batch", "repaired 29 damaged batches"]);
    }
}
