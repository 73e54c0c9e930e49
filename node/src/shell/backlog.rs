//! Notices when sealing falls behind. Seals have a low priority only while they keep up, so that a busy host cannot make
//! tails grow without a limit. During a burst they keep it for some minutes, because pushes need the cores first.

use std::time::{Duration, Instant};

use logmesh_store::Priority;
use parking_lot::Mutex;

/// The seals since the last pause.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    busy: Mutex<Option<Busy>>,
    /// When pushes last arrived faster than the node stored them.
    crowded: Mutex<Option<Instant>>,
}

#[derive(Debug)]
struct Busy {
    since: Instant,
    running: usize,
    last_end: Instant,
}

impl Backlog {
    /// Notes that a seal begins, and returns its priority.
    pub(super) fn begin(&self, now: Instant) -> Priority {
        let mut busy = self.busy.lock();
        busy.take_if(|busy| busy.running == 0 && now.duration_since(busy.last_end) >= PAUSE_MIN);
        let busy = busy.get_or_insert(Busy { since: now, running: 0, last_end: now });
        busy.running += 1;
        let is_burst = self.crowded.lock().is_some_and(|at| now.saturating_duration_since(at) < BURST_PAUSE_MAX);
        let patience = if is_burst { BEHIND_IN_BURST_AFTER } else { BEHIND_AFTER };
        if now.duration_since(busy.since) < patience { Priority::Low } else { Priority::Normal }
    }

    /// Notes that pushes arrive faster than the node stores them.
    pub(super) fn on_crowded(&self, now: Instant) {
        *self.crowded.lock() = Some(now);
    }

    /// Notes that a seal has ended.
    pub(super) fn end(&self, now: Instant) {
        if let Some(busy) = &mut *self.busy.lock() {
            (busy.running, busy.last_end) = (busy.running - 1, now);
        }
    }
}

/// A shorter time between two seals is no pause: the state machine orders the next seal at once if one is due.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// Sealing is behind if it has had no pause for this long. About ten times the duration of a seal.
const BEHIND_AFTER: Duration = Duration::from_secs(1);
/// The same during a burst. At 40 MB/s, the tails then take about 4 GB of disk.
const BEHIND_IN_BURST_AFTER: Duration = Duration::from_secs(300);
/// A burst ends when pushes have not been crowded for this long.
const BURST_PAUSE_MAX: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seals_have_a_low_priority_while_they_keep_up() {
        let (backlog, start) = (Backlog::default(), Instant::now());
        let at = |millis| start + Duration::from_millis(millis);
        let seal = |from, to| (backlog.begin(at(from)), backlog.end(at(to))).0;
        assert_eq!([seal(0, 900), seal(1_000, 1_900), seal(1_901, 2_800)], [Priority::Low; 3]);
        assert_eq!([seal(2_801, 2_900), seal(2_901, 3_000)], [Priority::Normal; 2]);
        assert_eq!(backlog.begin(at(4_000)), Priority::Low);
        assert_eq!(seal(6_000, 6_100), Priority::Normal, "the other seal still runs");
    }

    #[test]
    fn seals_wait_during_a_burst_but_not_for_ever() {
        let (backlog, start) = (Backlog::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let seal = |crowded, now| (backlog.on_crowded(at(crowded)), backlog.begin(at(now))).1;
        assert_eq!([seal(0, 0), seal(58, 60), seal(58, 70)], [Priority::Low, Priority::Low, Priority::Normal]);
        assert_eq!([seal(200, 200), seal(400, 400)], [Priority::Low, Priority::Normal]);
    }
}
