//! Remembers the printed entries of a tail, because it gets each one twice: from its connection, and from the next round of
//! requests for missed entries.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};

use logmesh_api::missed::MissedEntry;
use logmesh_protocol::record::DETECTED_LEVEL;

/// The entries that a source may yet repeat.
#[derive(Default)]
pub(super) struct Printed {
    hasher: RandomState,
    /// By the hash of the time, the line and the [`values`].
    counts: HashMap<u64, Counts>,
    /// The entries that the connection has brought since the last complete round, the oldest first.
    unconfirmed: VecDeque<u64>,
    /// The others, the oldest first.
    recent: VecDeque<u64>,
    /// The number of the present connection.
    connection: u64,
    /// Whether an entry was forgotten that the present connection may yet bring.
    pub(super) needs_new_connection: bool,
    /// Whether an entry was forgotten that the next round may yet bring.
    pub(super) may_repeat: bool,
}

/// Different entries can look equal, so they are counted.
#[derive(Default)]
struct Counts {
    printed: usize,
    /// The connection during which the entry has last come, and how often that has brought it.
    live: (u64, usize),
    /// The keys with which rounds have brought it.
    keys: BTreeSet<String>,
}

impl Printed {
    /// Notes an entry of the connection, which has no key, or of a round. Returns false if it is printed already.
    pub(super) fn is_new(&mut self, entry: &MissedEntry) -> bool {
        let (hash, is_live) =
            (self.hasher.hash_one((&entry.timestamp, &entry.line, values(entry))), entry.key.is_empty());
        let counts = self.counts.entry(hash).or_insert_with(|| {
            if is_live { &mut self.unconfirmed } else { &mut self.recent }.push_back(hash);
            Counts::default()
        });
        let earlier = if counts.live.0 == self.connection { counts.live.1 } else { 0 };
        counts.live = (self.connection, earlier + usize::from(is_live));
        counts.keys.extend((!is_live).then(|| entry.key.clone()));
        let is_new = counts.live.1.max(counts.keys.len()) > counts.printed;
        counts.printed += usize::from(is_new);
        is_new
    }

    /// Notes that a new connection brings only the entries that arrive from now on.
    pub(super) fn on_connected(&mut self) {
        (self.connection, self.needs_new_connection) = (self.connection + 1, false);
    }

    /// Notes that no later round brings the entries so far.
    pub(super) fn on_complete_round(&mut self) {
        self.recent.append(&mut self.unconfirmed);
    }

    /// Returns the number of entries that wait for a round.
    pub(super) fn unconfirmed(&self) -> usize {
        self.unconfirmed.len()
    }

    /// Forgets the oldest entries beyond [`ENTRIES_MAX`].
    pub(super) fn trim(&mut self) {
        for hash in self.unconfirmed.drain(..self.unconfirmed.len().saturating_sub(ENTRIES_MAX)) {
            self.may_repeat |= self.counts.remove(&hash).is_some_and(|counts| counts.keys.is_empty());
        }
        for hash in self.recent.drain(..self.recent.len().saturating_sub(ENTRIES_MAX)) {
            let awaited = (self.connection, 0);
            self.needs_new_connection |= self.counts.remove(&hash).is_some_and(|counts| counts.live == awaited);
        }
    }
}

/// Returns the labels, the metadata and the fields of an entry in one set, because the two sources divide them differently.
/// Leaves out the level, which two nodes can detect differently.
fn values(entry: &MissedEntry) -> BTreeSet<(&String, &String)> {
    let all = entry.stream.iter().chain(&entry.metadata).chain(&entry.parsed);
    all.filter(|(name, value)| !name.starts_with(DETECTED_LEVEL) && !value.is_empty()).collect()
}

/// Maximum unconfirmed entries, and maximum others. Each takes up to 400 bytes.
pub(super) const ENTRIES_MAX: usize = 100_000;

#[cfg(test)]
mod tests {
    use super::*;

    fn are_new<const N: usize>(printed: &mut Printed, entries: [(usize, &str); N]) -> [bool; N] {
        entries.map(|(nanos, key)| {
            printed.is_new(&MissedEntry { timestamp: nanos.to_string(), key: key.to_owned(), ..MissedEntry::default() })
        })
    }

    #[test]
    fn each_entry_is_printed_once_whichever_source_brings_it_first() {
        let printed = &mut Printed::default();
        assert_eq!(are_new(printed, [(4, ""), (5, ""), (5, "")]), [true; 3]);
        printed.on_connected();
        let round = are_new(printed, [(3, "a"), (4, "a"), (5, "a"), (5, "a"), (5, "b"), (5, "c"), (6, "a")]);
        assert_eq!(round, [true, false, false, false, false, true, true]);
        assert_eq!(are_new(printed, [(5, ""), (6, ""), (7, "")]), [false, false, true]);
    }

    #[test]
    fn entries_that_differ_only_in_their_metadata_are_told_apart() {
        let pairs = |user: &str, level: &str| {
            [("user", user), (DETECTED_LEVEL, level)].map(|(name, value)| (name.to_owned(), value.to_owned())).into()
        };
        let printed = &mut Printed::default();
        assert!(printed.is_new(&MissedEntry { metadata: pairs("ann", "info"), ..MissedEntry::default() }));
        printed.on_connected();
        let missed =
            |user: &str| MissedEntry { parsed: pairs(user, "warn"), key: user.to_owned(), ..MissedEntry::default() };
        assert_eq!(["bo", "ann"].map(|user| printed.is_new(&missed(user))), [true, false]);
    }

    #[test]
    fn a_long_round_keeps_the_entries_of_the_connection_and_needs_a_new_one() {
        let printed = &mut Printed::default();
        are_new(printed, [(0, "")]);
        (1..=ENTRIES_MAX + 1).for_each(|nanos| _ = are_new(printed, [(nanos, "a")]));
        printed.trim();
        assert_eq!((printed.counts.len(), are_new(printed, [(0, "a")])), (ENTRIES_MAX + 1, [false]));
        assert!(printed.needs_new_connection && !printed.may_repeat);
    }

    #[test]
    fn entries_that_no_round_confirms_are_forgotten_with_a_warning() {
        let printed = &mut Printed::default();
        (0..=ENTRIES_MAX).for_each(|nanos| _ = are_new(printed, [(nanos, "")]));
        printed.trim();
        assert!(printed.may_repeat && printed.counts.len() == ENTRIES_MAX);
    }
}
