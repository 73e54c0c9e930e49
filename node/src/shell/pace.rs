//! Decides when a group of pushes is stored. Each group costs an fsync on every holder, a batch, and several messages, so
//! frequent small pushes wait a moment for each other.
//!
//! Waiting must not slow down clients that send their next push only after the answer. So now and then, a group waits for
//! the whole of [`WAIT_MAX`], which shows how many pushes arrive without an answer. The other groups wait for half as many.

use std::time::{Duration, Instant};

/// The times and sizes of the latest groups.
#[derive(Debug)]
pub(crate) struct Pace {
    /// When the latest group began.
    began: Instant,
    /// When a group last showed how many pushes arrive without an answer.
    measured: Instant,
    /// The number of pushes for which a group waits.
    expected: usize,
}

/// The pushes that wait for the next group.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Gathered {
    pub(crate) pushes: usize,
    pub(crate) bytes: usize,
}

impl Pace {
    /// Returns a pace at which the first push does not wait.
    pub(crate) fn new(now: Instant) -> Self {
        Self { began: now, measured: now, expected: 1 }
    }

    /// Returns until when the pushes wait for more. `None` means that their group begins now.
    pub(super) fn wait_or_begin(&mut self, now: Instant, Gathered { pushes, bytes }: Gathered) -> Option<Instant> {
        let (end, is_measuring) = (self.began + WAIT_MAX, self.began - self.measured >= MEASURE_AFTER);
        if now < end && bytes < FULL_BYTES && (is_measuring || pushes < self.expected) {
            return Some(end);
        }
        if now >= end || is_measuring {
            (self.measured, self.expected) = (now, pushes.div_ceil(2));
        }
        self.began = now;
        None
    }
}

/// Maximum time from the beginning of a group until the next one stops waiting. A push after a longer pause does not wait.
const WAIT_MAX: Duration = Duration::from_millis(64);
/// Time between two groups that wait for all of [`WAIT_MAX`]. A single client loses 4 % of its time to them.
const MEASURE_AFTER: Duration = Duration::from_millis(1_600);
/// Size from which a group does not wait, because its bytes cost far more than the group itself.
const FULL_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays ten seconds in which each client sends a push `pause` milliseconds after its previous answer. A group takes a
    /// millisecond. Returns the numbers of pushes and of groups.
    fn play(clients: u64, pause: u64, bytes: usize) -> (usize, usize) {
        let (start, mut totals) = (Instant::now(), (0, 0));
        let (mut pace, mut due) = (Pace::new(start), Vec::from_iter((0..clients).map(|at| at * pause / clients)));
        for now in 0..10_000 {
            let pushes = due.iter().filter(|due| **due <= now).count();
            let gathered = Gathered { pushes, bytes: pushes * bytes };
            if pushes > 0 && pace.wait_or_begin(start + Duration::from_millis(now), gathered).is_none() {
                due.iter_mut().filter(|due| **due <= now).for_each(|due| *due = now + 1 + pause);
                totals = (totals.0 + pushes, totals.1 + 1);
            }
        }
        totals
    }

    #[test]
    fn clients_that_wait_for_their_answers_are_hardly_slowed_down() {
        for (clients, pause) in [(1, 0), (1, 4), (2, 0), (8, 0), (8, 3), (64, 1)] {
            let (pushes, unpaced) = (play(clients, pause, 300).0 as u64, clients * 10_000 / (1 + pause));
            assert!(pushes * 100 >= unpaced * 95, "{clients} clients with a pause of {pause}: {pushes} of {unpaced}");
        }
    }

    #[test]
    fn independent_pushes_share_groups() {
        let (pushes, groups) = play(1_000, 1_000, 300);
        assert!(pushes > 9_500 && groups < pushes / 4, "{pushes} pushes in {groups} groups");
    }

    #[test]
    fn rare_and_large_pushes_never_wait() {
        assert_eq!(play(1, 99, 300), (100, 100));
        assert_eq!(play(1, 0, FULL_BYTES), (10_000, 10_000));
    }
}
