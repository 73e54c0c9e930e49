//! Notices when each stream of a metric query is on one node only. No entry can then be counted twice.

use std::collections::{BTreeSet, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use logmesh_logql::{Part, Repeated};
use logmesh_protocol::record::Labels;
use parking_lot::Mutex;

use crate::tenants::Scope;

/// The hashes of the streams that a scan has read on this node. Keeps one more than [`STREAMS_MAX`].
#[derive(Default)]
pub(crate) struct ReadStreams(Mutex<BTreeSet<u64>>);

/// Compares the streams of the scans of a query.
#[derive(Default)]
pub(crate) struct Sharing {
    streams: BTreeSet<u64>,
    is_possible: bool,
}

/// The queries in whose last run no stream was on several nodes. A wrong entry only costs a scan.
#[derive(Default)]
pub(crate) struct Unshared(Mutex<HashSet<u64>>);

impl ReadStreams {
    /// Adds a stream.
    pub(crate) fn add(&self, labels: &Labels) {
        let mut streams = self.0.lock();
        if streams.len() <= STREAMS_MAX {
            streams.insert(Repeated::hash_of_stream(labels));
        }
    }

    /// Returns the hashes, unless they are too many.
    pub(crate) fn finish(self) -> Option<Vec<u64>> {
        Some(Vec::from_iter(self.0.into_inner())).filter(|streams| streams.len() <= STREAMS_MAX)
    }
}

impl Sharing {
    /// Adds the streams of a scan. `None` stands for unknown ones.
    pub(crate) fn add_scan(&mut self, streams: Option<Vec<u64>>) {
        self.is_possible |= streams.is_none_or(|streams| !streams.into_iter().all(|hash| self.streams.insert(hash)));
    }

    /// Returns whether two scans may have read the same stream.
    pub(crate) fn is_possible(&self) -> bool {
        self.is_possible
    }
}

impl Unshared {
    /// Returns a key that is equal for queries with the same streams and length of time.
    pub(crate) fn key(scope: &Scope, part: &Part) -> u64 {
        let mut hasher = DefaultHasher::new();
        (&scope.tenants, &scope.selector).hash(&mut hasher);
        part.sources().iter().for_each(|source| (source.selector(), source.range().nanos()).hash(&mut hasher));
        hasher.finish()
    }

    /// Returns whether no stream was on several nodes in the last run of the query with this key.
    pub(crate) fn contains(&self, key: u64) -> bool {
        self.0.lock().contains(&key)
    }

    /// Notes the outcome of a run.
    pub(crate) fn set(&self, key: u64, is_unshared: bool) {
        let mut keys = self.0.lock();
        if keys.len() >= QUERIES_MAX {
            keys.clear();
        }
        _ = if is_unshared { keys.insert(key) } else { keys.remove(&key) };
    }
}

/// Maximum streams that a node reports for a scan. With more, the search for repeated entries costs little beside the scan.
const STREAMS_MAX: usize = 128;
/// Maximum remembered queries. Beyond it, all are forgotten.
const QUERIES_MAX: usize = 1 << 15;
