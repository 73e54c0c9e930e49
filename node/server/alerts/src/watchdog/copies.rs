//! Tells missing copies from copies that are being made, as after a restart or for a new node.

use std::collections::BTreeMap;
use std::time::Duration;

/// The segments of a node that lack copies.
pub(super) struct Copies<Segment> {
    /// Since when each segment lacks copies.
    lacking: BTreeMap<Segment, Duration>,
    /// The last time at which no segment was overdue, or an overdue one got its copies.
    progress_at: Option<Duration>,
    is_stuck: bool,
}

impl<Segment: Ord> Copies<Segment> {
    pub(super) fn new() -> Self {
        Self { lacking: BTreeMap::new(), progress_at: None, is_stuck: false }
    }

    /// Notes the segments that lack copies at a time on the monotonic clock. Returns the number of overdue ones if repair
    /// is stuck, and then until none is left. Otherwise returns 0. `patience` is how long a segment may lack copies, and
    /// how long repair may then make no progress.
    pub(super) fn add(&mut self, now: Duration, lacking: Vec<Segment>, patience: Duration) -> usize {
        let mut ended = std::mem::take(&mut self.lacking);
        for segment in lacking {
            let since = ended.remove(&segment).unwrap_or(now);
            self.lacking.insert(segment, since);
        }
        let is_overdue = |since: &&Duration| **since + patience <= now;
        let overdue = self.lacking.values().filter(is_overdue).count();
        if overdue == 0 || ended.values().any(|since| is_overdue(&since)) {
            self.progress_at = Some(now);
        }
        self.is_stuck = overdue > 0 && (self.is_stuck || self.progress_at.is_some_and(|at| at + patience <= now));
        if self.is_stuck { overdue } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the minutes of an hour in which repair counts as stuck.
    fn stuck(lacking: fn(u64) -> Vec<u64>) -> Vec<u64> {
        let mut copies = Copies::new();
        (0..60)
            .filter(|minute| copies.add(Duration::from_mins(*minute), lacking(*minute), Duration::from_mins(5)) > 0)
            .collect()
    }

    #[test]
    fn only_a_lack_without_progress_counts() {
        assert_eq!(stuck(|minute| vec![minute / 4]), [0; 0], "a rolling restart");
        assert_eq!(stuck(|minute| (minute / 3..20).collect()), [0; 0], "a new node gets one segment after the other");
        let expected: Vec<u64> = (9..40).collect();
        let repaired_late = |minute: u64| (minute.saturating_sub(30)..10).chain([100 + minute]).collect();
        assert_eq!(stuck(repaired_late), expected, "new segments that get their copies are no progress");
    }
}
