//! Makes coarse timestamps distinct. Log queries merge equal lines that have the same stream and timestamp, so a line
//! that is repeated within one second would otherwise appear only once.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::{Arc, Mutex, PoisonError};

/// Counts the records of each stream and coarse timestamp. Clones share the counts, so the order continues across
/// requests and connections.
#[derive(Clone, Debug, Default)]
pub struct Order {
    counts: Arc<Mutex<Counts>>,
    hasher: RandomState,
    tenant: u64,
}

/// Two generations of counts. A count is forgotten if it stays unused for a whole generation.
#[derive(Debug, Default)]
struct Counts {
    recent: HashMap<u64, u32>,
    older: HashMap<u64, u32>,
}

impl Order {
    /// Returns a clone that counts the streams of `tenant` separately from those of other tenants.
    pub fn for_tenant(&self, tenant: &str) -> Self {
        Self { tenant: self.hasher.hash_one(tenant), ..self.clone() }
    }

    /// Adds one nanosecond for each earlier record with this key and timestamp. Only timestamps in whole microseconds
    /// are coarse; others stay unchanged. With the stream as the key, all its records keep their order. With the whole
    /// record as the key, only repeated records move.
    pub(crate) fn refine(&self, key: impl Hash, nanos: i64) -> i64 {
        if nanos % 1000 != 0 {
            return nanos;
        }
        let key = self.hasher.hash_one((self.tenant, key, nanos));
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let earlier = counts.recent.get(&key).or_else(|| counts.older.get(&key)).copied().unwrap_or(0);
        if counts.recent.len() >= GENERATION_COUNTS_MAX {
            counts.older = std::mem::take(&mut counts.recent);
        }
        counts.recent.insert(key, earlier.wrapping_add(1));
        nanos.saturating_add(earlier.into())
    }
}

/// Maximum counts of a generation, about 2 MiB.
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
    fn only_unused_counts_are_forgotten() {
        let order = Order::default();
        order.refine("unused", 0);
        for round in 0..5 {
            assert_eq!(order.refine("used", 0), round);
            (0..GENERATION_COUNTS_MAX / 2).for_each(|stream| _ = order.refine((round, stream), 0));
        }
        assert_eq!(order.refine("unused", 0), 0);
    }
}
