//! Remembers how far a tail has come, so that it continues there after it has lost its connection.

use std::collections::{BTreeMap, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};

use logmesh_protocol::record::DETECTED_LEVEL;

/// The time of the newest entry, and the entries with this time. Further ones can arrive while the tail is disconnected.
pub(super) struct Position {
    newest_nanos: i64,
    /// The number of printed entries with the newest time, by their hash. A query can make different entries look equal.
    printed: HashMap<u64, u32>,
    /// The printed entries that the present connection has yet to send again.
    expected: HashMap<u64, u32>,
}

impl Position {
    pub(super) fn new(start_nanos: i64) -> Self {
        Self { newest_nanos: start_nanos, printed: HashMap::new(), expected: HashMap::new() }
    }

    /// Returns the start of the next connection in nanoseconds.
    pub(super) fn resume(&mut self) -> i64 {
        self.expected.clone_from(&self.printed);
        self.newest_nanos.saturating_add(i64::from(self.printed.len() >= SAME_TIME_MAX))
    }

    /// Notes an entry. Returns false if an earlier connection has sent it.
    pub(super) fn is_new(&mut self, labels: &BTreeMap<String, String>, nanos: i64, line: &str) -> bool {
        let mut hasher = DefaultHasher::new();
        (nanos, line).hash(&mut hasher);
        labels.iter().filter(|(name, _)| *name != DETECTED_LEVEL).for_each(|label| label.hash(&mut hasher));
        let hash = hasher.finish();
        if let Some(count) = self.expected.get_mut(&hash).filter(|count| **count > 0) {
            *count -= 1;
            return false;
        }
        if nanos > self.newest_nanos {
            self.newest_nanos = nanos;
            self.printed.clear();
        }
        if nanos == self.newest_nanos && self.printed.len() < SAME_TIME_MAX {
            *self.printed.entry(hash).or_default() += 1;
        }
        true
    }
}

/// Maximum remembered entries. If one time has this many, the next connection starts after it.
const SAME_TIME_MAX: usize = 10_000;

#[cfg(test)]
mod tests {
    use super::*;

    fn is_new(position: &mut Position, nanos: i64, user: &str) -> bool {
        position.is_new(&[("user".to_owned(), user.to_owned())].into(), nanos, "line")
    }

    #[test]
    fn a_new_connection_adds_only_the_missed_entries_of_the_newest_time() {
        let mut position = Position::new(1);
        assert!([(4, "a"), (5, "a"), (5, "b")].iter().all(|(nanos, user)| is_new(&mut position, *nanos, user)));
        assert_eq!(position.resume(), 5);
        let again = [(6, "a"), (5, "a"), (5, "c"), (5, "b"), (5, "b")];
        assert_eq!(again.map(|(nanos, user)| is_new(&mut position, nanos, user)), [true, false, true, false, true]);
        assert_eq!(position.resume(), 6);
    }

    #[test]
    fn a_time_with_too_many_entries_is_not_read_again() {
        let mut position = Position::new(1);
        assert!((0..=SAME_TIME_MAX).all(|user| is_new(&mut position, 5, &user.to_string())));
        assert_eq!(position.resume(), 6);
    }
}
