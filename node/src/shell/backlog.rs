//! Notices when sealing falls behind. Seals have a low priority only while they keep up, so that a busy host cannot make
//! tails grow without a limit.

use std::time::{Duration, Instant};

use logmesh_store::Priority;
use parking_lot::Mutex;

/// The seals since the last pause.
#[derive(Debug, Default)]
pub(super) struct Backlog(Mutex<Option<Busy>>);

#[derive(Debug)]
struct Busy {
    since: Instant,
    running: usize,
    last_end: Instant,
}

impl Backlog {
    /// Notes that a seal begins, and returns its priority.
    pub(super) fn begin(&self, now: Instant) -> Priority {
        let mut busy = self.0.lock();
        busy.take_if(|busy| busy.running == 0 && now.duration_since(busy.last_end) >= PAUSE_MIN);
        let busy = busy.get_or_insert(Busy { since: now, running: 0, last_end: now });
        busy.running += 1;
        if now.duration_since(busy.since) < BEHIND_AFTER { Priority::Low } else { Priority::Normal }
    }

    /// Notes that a seal has ended.
    pub(super) fn end(&self, now: Instant) {
        if let Some(busy) = &mut *self.0.lock() {
            (busy.running, busy.last_end) = (busy.running - 1, now);
        }
    }
}

/// A shorter time between two seals is no pause: the state machine orders the next seal at once if one is due.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// Sealing is behind if it has had no pause for this long. About ten times the duration of a seal.
const BEHIND_AFTER: Duration = Duration::from_secs(1);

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
}
