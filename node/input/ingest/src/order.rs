//! Makes coarse timestamps distinct. Log queries merge equal lines that have the same stream and timestamp, so a line
//! that is repeated within one second would otherwise appear only once.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::{Arc, Mutex, PoisonError};

use logmesh_base::codec;
use serde::{Deserialize, Serialize};

/// Counts the records of each stream and coarse timestamp. Clones share the counts, so the order continues across
/// requests and connections.
#[derive(Clone, Debug, Default)]
pub struct Order {
    counts: Arc<Mutex<Counts>>,
    /// The times that records with an id have got.
    given: Arc<Mutex<Counts>>,
    hasher: RandomState,
    tenant: u64,
}

/// The time that a record with an id has got from this node. Nodes store it, so that it outlasts a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivenTime {
    /// A hash of the tenant and the identity, which all starts and releases compute alike.
    key: u64,
    pub(crate) nanos: i64,
}

/// Two generations of counts, each with its timestamp. A count is forgotten if it stays unused for a whole generation.
#[derive(Debug, Default)]
struct Counts {
    recent: HashMap<u64, (i64, u32)>,
    older: HashMap<u64, (i64, u32)>,
    forgotten: Forgotten,
}

/// Gives the lines of one source distinct times, however far apart their equal timestamps are. The times depend only on
/// the preceding lines, so a file gets the same times whenever it is read, even if it has grown.
#[derive(Clone, Debug)]
pub struct Repeats {
    /// The timestamps that were later than all before them, each with the nanoseconds after it that are taken.
    ascending: Vec<(i64, u32)>,
    /// The same for all other timestamps.
    late: HashMap<i64, u32>,
    timestamps_max: usize,
    forgotten: Forgotten,
}

/// The bounds of all forgotten counts. A timestamp that may have had one continues above them.
#[derive(Clone, Copy, Debug, Default)]
struct Forgotten {
    latest: Option<i64>,
    count: u32,
}

impl Order {
    /// Minimum number of the latest [`GivenTime`]s that it remembers.
    pub const GIVEN_MIN: usize = GENERATION_COUNTS_MAX;

    /// Returns the order of a node that has given these times before its start, the latest last.
    pub fn after(times: impl IntoIterator<Item = GivenTime>) -> Self {
        let mut given = Counts::default();
        times.into_iter().for_each(|GivenTime { key, nanos }| given.put(key, (nanos, 0)));
        Self { given: Arc::new(Mutex::new(given)), ..Self::default() }
    }

    /// Returns a clone that counts the streams of `tenant` separately from those of other tenants.
    pub fn for_tenant(&self, tenant: &str) -> Self {
        Self { tenant: stable_hash(&tenant), ..self.clone() }
    }

    /// Adds one nanosecond for each earlier record with this key and timestamp. Only timestamps in whole microseconds
    /// are coarse; others stay unchanged. With the stream as the key, all its records keep their order. With the whole
    /// record as the key, only repeated records move.
    pub(crate) fn refine(&self, key: impl Hash, nanos: i64) -> i64 {
        if nanos % 1000 == 0 { self.separate(key, nanos) } else { nanos }
    }

    /// Adds one nanosecond for each earlier record with this key and timestamp, however fine the timestamp is.
    pub(crate) fn separate(&self, key: impl Hash, nanos: i64) -> i64 {
        let key = self.hasher.hash_one((self.tenant, key, nanos));
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let earlier = counts.take(key).map_or_else(|| counts.forgotten.first_count(nanos), |(_, count)| count);
        counts.put(key, (nanos, earlier.wrapping_add(1)));
        nanos.saturating_add(earlier.into())
    }

    /// Returns the time that an equal record has got earlier, unless it is before `oldest`. Otherwise returns `nanos`.
    ///
    /// The result is stored, and can confirm a guess of the `identity`, but not of the `content`. After a start, the
    /// identity alone therefore recognises the first repeat.
    pub(crate) fn first_time(
        &self,
        identity: &impl Serialize,
        content: impl Hash,
        nanos: i64,
        oldest: i64,
    ) -> GivenTime {
        let key = stable_hash(&(self.tenant, identity));
        let whole = self.hasher.hash_one((key, content));
        let mut given = self.given.lock().unwrap_or_else(PoisonError::into_inner);
        let known = given.take(whole).or_else(|| given.recent.remove(&key)).or_else(|| given.older.remove(&key));
        let first = known.map(|(first, _)| first).filter(|first| *first >= oldest).unwrap_or(nanos);
        given.put(whole, (first, 0));
        GivenTime { key, nanos: first }
    }
}

impl Counts {
    fn take(&mut self, key: u64) -> Option<(i64, u32)> {
        self.recent.get(&key).copied().or_else(|| self.older.remove(&key))
    }

    fn put(&mut self, key: u64, count: (i64, u32)) {
        if self.recent.len() >= GENERATION_COUNTS_MAX {
            self.forgotten.add(std::mem::replace(&mut self.older, std::mem::take(&mut self.recent)).into_values());
        }
        self.recent.insert(key, count);
    }
}

impl Repeats {
    /// Returns the times of a new source. It remembers up to `timestamps_max` timestamps, with about 16 bytes each.
    pub fn new(timestamps_max: usize) -> Self {
        Self { ascending: Vec::new(), late: HashMap::new(), timestamps_max, forgotten: Forgotten::default() }
    }

    /// Returns the first free nanosecond at or after the timestamp `written`.
    pub fn next(&mut self, written: i64) -> i64 {
        self.reserve(written, written, 1)
    }

    /// Takes `count` free nanoseconds of the timestamp `written`, and returns the first, which is at least `earliest`.
    pub fn reserve(&mut self, written: i64, earliest: i64, count: u32) -> i64 {
        let taken = self.taken(written);
        let first = written.saturating_add((*taken).into()).max(earliest);
        *taken = u32::try_from(first.abs_diff(written)).unwrap_or(u32::MAX).saturating_add(count);
        first
    }

    fn taken(&mut self, written: i64) -> &mut u32 {
        if self.ascending.len() + self.late.len() > self.timestamps_max {
            let last = self.ascending.pop();
            self.forgotten.add(self.ascending.drain(..).chain(self.late.drain()));
            self.ascending.extend(last);
        }
        let first = self.forgotten.first_count(written);
        if self.ascending.last().is_none_or(|(latest, _)| *latest < written) {
            self.ascending.push((written, first));
        }
        let last = self.ascending.len() - 1;
        let search = || self.ascending.binary_search_by_key(&written, |(nanos, _)| *nanos).ok();
        match if self.ascending[last].0 == written { Some(last) } else { search() } {
            Some(at) => &mut self.ascending[at].1,
            None => self.late.entry(written).or_insert(first),
        }
    }
}

impl Forgotten {
    fn add(&mut self, counts: impl Iterator<Item = (i64, u32)>) {
        for (nanos, count) in counts {
            (self.latest, self.count) = (self.latest.max(Some(nanos)), self.count.max(count));
        }
    }

    /// Returns the count of a timestamp that is not remembered. It stays below the precision of the timestamp.
    fn first_count(self, nanos: i64) -> u32 {
        if self.latest < Some(nanos) {
            return 0;
        }
        let count_max = if nanos % 1_000_000 == 0 { 999_999 } else { 999 };
        1 + self.count.saturating_sub(1) % count_max
    }
}

fn stable_hash(value: &impl Serialize) -> u64 {
    let mut bytes = Vec::new();
    codec::append(&mut bytes, value);
    u128::from_le_bytes(codec::digest(&bytes)) as u64
}

/// Maximum counts of a generation, about 3 MiB.
const GENERATION_COUNTS_MAX: usize = 100_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_tenant_stream_and_timestamp_has_its_own_count() {
        let order = Order::default();
        for (tenant, stream, nanos, expected) in [
            ("a", 1, 5000, 5000),
            ("a", 1, 5000, 5001),
            ("a", 1, 6000, 6000),
            ("a", 2, 5000, 5000),
            ("b", 1, 5000, 5000),
            ("a", 1, 5000, 5002),
            ("a", 1, 5007, 5007),
            ("a", 1, 5007, 5007),
        ] {
            assert_eq!(order.for_tenant(tenant).refine(stream, nanos), expected);
        }
    }

    #[test]
    fn a_stored_time_has_no_trace_of_the_content_and_serves_one_repeat() {
        let order = Order::default();
        let [one, other] = [("pw=a", 1), ("pw=b", 2)].map(|(line, now)| order.first_time(&"id", line, now, 0));
        assert_eq!((one.key, one.nanos, other.nanos), (other.key, 1, 2));
        let order = Order::after([other]);
        let times = [("pw=b", 3), ("pw=c", 4), ("pw=b", 5)].map(|(line, now)| order.first_time(&"id", line, now, 0));
        assert_eq!(times.map(|time| time.nanos), [2, 4, 2]);
    }

    #[test]
    fn only_unused_counts_are_forgotten_and_their_times_are_not_given_again() {
        let order = Order::default();
        order.refine("unused", 0);
        for round in 0..5 {
            assert_eq!(order.refine("used", 0), round);
            (0..GENERATION_COUNTS_MAX / 2).for_each(|stream| _ = order.refine((round, stream), 0));
        }
        assert_eq!((order.refine("unused", 0), order.refine("new", 0), order.refine("new", 1000)), (1, 1, 1000));
        assert_eq!(order.counts.lock().unwrap().forgotten.latest, Some(0));
    }

    #[test]
    fn a_timestamp_that_returns_continues_its_count() {
        let mut repeats = Repeats::new(9);
        let times = [5000, 6000, 5000, 4000, 6000, 4000, 5000, 7001, 7001].map(|written| repeats.next(written));
        assert_eq!(times, [5000, 6000, 5001, 4000, 6001, 4001, 5002, 7001, 7002]);
        assert_eq!((repeats.reserve(5000, 5010, 3), repeats.next(5000)), (5010, 5013));
    }

    proptest::proptest! {
        #[test]
        fn no_time_is_given_twice_whatever_is_forgotten(micros in proptest::collection::vec(0..30i64, 0..200)) {
            let (mut repeats, mut given) = (Repeats::new(4), std::collections::BTreeSet::new());
            for micros in micros {
                let time = repeats.next(micros * 1000);
                assert!(given.insert(time) && time / 1000 == micros, "{time}");
                assert!(repeats.ascending.len() + repeats.late.len() <= 5);
            }
        }
    }
}
