//! Remembers the latest entries of a tail, so that it can read their times again, and print only what it has missed. Hosts
//! deliver at different speeds, so a missed entry can be older than the newest printed one.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use logmesh_protocol::record::DETECTED_LEVEL;

/// The printed entries from some time on.
pub(super) struct Position {
    /// All printed entries from this time on are in `printed`.
    start_nanos: i64,
    /// The entries by their times and hashes.
    printed: BTreeMap<(i64, u64), Counts>,
}

/// Where an entry comes from. Both sources can send the same one.
#[derive(Clone, Copy)]
pub(super) enum Source {
    Connection,
    Query,
}

/// A query can make different entries look equal, so they are counted.
#[derive(Default)]
struct Counts {
    printed: u32,
    /// How often each [`Source`] has sent the entry since it began.
    sent: [u32; 2],
}

impl Position {
    pub(super) fn new(start_nanos: i64) -> Self {
        Self { start_nanos, printed: BTreeMap::new() }
    }

    /// Notes that a source begins again, and returns its start in nanoseconds.
    pub(super) fn resume(&mut self, source: Source, now_nanos: i64) -> i64 {
        if let Some(((newest, _), _)) = self.printed.last_key_value() {
            self.skip_to(now_nanos.min(*newest).saturating_sub(LATE_NANOS_MAX));
        }
        self.printed.values_mut().for_each(|counts| counts.sent[source as usize] = 0);
        self.start_nanos
    }

    /// Gives up the entries before this time.
    pub(super) fn skip_to(&mut self, nanos: i64) {
        self.start_nanos = self.start_nanos.max(nanos);
        while let Some(first) = self.printed.first_entry().filter(|first| first.key().0 < self.start_nanos) {
            first.remove();
        }
    }

    /// Forgets the oldest entries beyond [`PRINTED_MAX`]. Call it between frames and pages, whose streams are not in order.
    pub(super) fn trim(&mut self) {
        if let Some(excess) = self.printed.len().checked_sub(PRINTED_MAX + 1)
            && let Some(&(nanos, _)) = self.printed.keys().nth(excess)
        {
            self.skip_to(nanos.saturating_add(1));
        }
    }

    /// Notes an entry. Returns false if it is printed already.
    pub(super) fn is_new(&mut self, source: Source, labels: &BTreeMap<String, String>, nanos: i64, line: &str) -> bool {
        if nanos < self.start_nanos {
            return true;
        }
        let mut hasher = DefaultHasher::new();
        line.hash(&mut hasher);
        labels.iter().filter(|(name, _)| *name != DETECTED_LEVEL).for_each(|label| label.hash(&mut hasher));
        let Counts { printed, sent } = self.printed.entry((nanos, hasher.finish())).or_default();
        sent[source as usize] += 1;
        let is_new = sent[source as usize] > *printed;
        *printed += u32::from(is_new);
        is_new
    }
}

/// Maximum remembered entries. They take about 5 MB.
const PRINTED_MAX: usize = 100_000;
/// Maximum time by which a missed entry may be older than the newest printed one: half an hour.
const LATE_NANOS_MAX: i64 = 1_800_000_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    fn are_new<const N: usize>(position: &mut Position, source: Source, entries: [(i64, &str); N]) -> [bool; N] {
        entries
            .map(|(nanos, user)| position.is_new(source, &[("user".to_owned(), user.to_owned())].into(), nanos, "line"))
    }

    #[test]
    fn each_entry_is_printed_once_whichever_source_sends_it_first() {
        let mut position = Position::new(1);
        assert_eq!(are_new(&mut position, Source::Connection, [(4, "a"), (5, "a"), (5, "b")]), [true; 3]);
        assert_eq!([Source::Connection, Source::Query].map(|source| position.resume(source, 9)), [1; 2]);
        let read = are_new(&mut position, Source::Query, [(3, "late"), (4, "a"), (5, "b"), (5, "b"), (6, "a")]);
        assert_eq!(read, [true, false, false, true, true]);
        assert_eq!(are_new(&mut position, Source::Connection, [(5, "b"), (6, "a"), (7, "a")]), [false, false, true]);
    }

    #[test]
    fn forgotten_entries_are_not_read_again() {
        let mut position = Position::new(0);
        (0..PRINTED_MAX as i64 + 10).for_each(|nanos| _ = are_new(&mut position, Source::Connection, [(nanos, "a")]));
        position.trim();
        assert_eq!((position.resume(Source::Query, i64::MAX), position.printed.len()), (10, PRINTED_MAX));
        are_new(&mut position, Source::Connection, [(5 * LATE_NANOS_MAX, "ahead")]);
        assert_eq!(position.resume(Source::Query, 3 * LATE_NANOS_MAX), 2 * LATE_NANOS_MAX);
    }
}
