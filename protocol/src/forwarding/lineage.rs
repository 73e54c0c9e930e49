//! Tells a restart of a forwarder from a copy of it, and from a start with an empty store.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

/// The starts of one store, as of one report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// The random id of the first start.
    pub(super) root: u32,
    /// Number of starts.
    starts: u64,
    /// The random ids of the latest starts, the present one first.
    ids: [u32; 6],
    /// Number of reports of the present start.
    pub(super) reports: u64,
    /// The time since the present start.
    uptime_millis: u64,
}

/// A lineage with the times of its report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sighting {
    pub(super) lineage: Lineage,
    /// The clocks of the forwarder and of the member.
    pub(super) clocks: [Timestamp; 2],
    /// The version of the row.
    pub(super) contact: Timestamp,
}

impl Lineage {
    /// Adds a start.
    pub(super) fn begin(&mut self, id: u32) {
        self.root = if self.starts == 0 { id } else { self.root };
        self.ids.rotate_right(1);
        (self.ids[0], self.starts, self.reports) = (id, self.starts + 1, 0);
    }

    pub(super) fn up_for(self, time: Duration) -> Self {
        Self { uptime_millis: time.as_millis() as u64, ..self }
    }
}

impl Sighting {
    /// Tells whether two reports cannot come from one host, unless its disk was rolled back.
    pub(super) fn contradicts(&self, other: &Self) -> bool {
        if self.lineage.root != other.lineage.root {
            return self.is_after_start_of(other) && other.is_after_start_of(self);
        }
        let place = |it: &Self| (it.lineage.starts, it.lineage.reports);
        let (first, second) = if place(self) <= place(other) { (self, other) } else { (other, self) };
        let restarts = usize::try_from(second.lineage.starts - first.lineage.starts).unwrap_or(usize::MAX);
        let has_forked = second.lineage.ids.get(restarts).is_some_and(|id| *id != first.lineage.ids[0]);
        has_forked || if restarts > 0 { first.is_after_start_of(second) } else { first.uptime() > second.uptime() }
    }

    /// Tells whether this report was made after the other run began. Both clocks must agree, because
    /// either can jump, and a request can be delayed.
    fn is_after_start_of(&self, other: &Self) -> bool {
        self.clocks
            .iter()
            .zip(other.clocks)
            .all(|(own, its)| *own > its.saturating_sub(other.uptime()).saturating_add(SLACK))
    }

    fn uptime(&self) -> Duration {
        Duration::from_millis(self.lineage.uptime_millis)
    }
}

/// The overlap of two runs that ordinary corrections of clocks can explain.
const SLACK: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(ids: &[u32], reports: u64, uptime: u64, seconds: [u64; 2]) -> Sighting {
        let mut lineage = Lineage::default();
        ids.iter().for_each(|id| lineage.begin(*id));
        let clocks = seconds.map(|it| Timestamp::default().saturating_add(Duration::from_secs(it)));
        Sighting { lineage: Lineage { reports, uptime_millis: uptime * 1_000, ..lineage }, clocks, contact: clocks[1] }
    }

    #[test]
    fn only_copies_contradict_each_other() {
        let first = seen(&[1, 2], 10, 50, [100, 100]);
        for (what, second, expected) in [
            ("the next report", seen(&[1, 2], 11, 60, [110, 110]), false),
            ("a delayed report", seen(&[1, 2], 9, 40, [90, 120]), false),
            ("a restart with the clock set back", seen(&[1, 2, 3], 1, 1, [20, 110]), false),
            ("many restarts", seen(&[1, 2, 3, 4, 5, 6, 7, 8, 9], 1, 1, [110, 110]), false),
            ("an emptied store", seen(&[7], 1, 1, [110, 110]), false),
            ("a second start of one image", seen(&[1, 3], 1, 1, [900, 900]), true),
            ("a copy of the running disk", seen(&[1, 2, 3], 1, 20, [110, 110]), true),
            ("a copy of the memory", seen(&[1, 2], 5, 60, [110, 110]), true),
            ("a copy of the credential", seen(&[7], 1, 20, [110, 110]), true),
        ] {
            assert_eq!([first.contradicts(&second), second.contradicts(&first)], [expected; 2], "{what}");
        }
    }
}
