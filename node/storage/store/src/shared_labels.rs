//! Keeps one copy of each stream's labels for all cached headers. Several threads can look up the streams of a header at once.

use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use foldhash::fast::RandomState;
use hashbrown::HashTable;
use logmesh_base::record::Labels;
use parking_lot::RwLock;

use crate::error::ReadError;

/// All labels that are in use.
#[derive(Default)]
pub(crate) struct SharedLabels {
    table: RwLock<Table>,
    bytes: AtomicUsize,
    hasher: RandomState,
}

/// Labels with the hashes of their canonical bytes.
type Table = HashTable<(u64, Arc<Labels>)>;

impl SharedLabels {
    /// Returns the only copies of the labels with these canonical bytes.
    pub(crate) fn share(&self, streams: &[Bytes]) -> Result<Vec<Arc<Labels>>, ReadError> {
        let hashes = Vec::from_iter(streams.iter().map(|bytes| self.hasher.hash_one(bytes)));
        // A short loop lets the processor wait for many cache misses at once. The comparisons need no lock.
        let table = self.table.read();
        let alike = |hash: &u64| table.find(*hash, |(other, _)| other == hash).map(|(_, labels)| labels.clone());
        let found = Vec::from_iter(hashes.iter().map(alike));
        drop(table);
        let mut shared = Vec::with_capacity(streams.len());
        for ((found, hash), bytes) in found.into_iter().zip(hashes).zip(streams) {
            shared.push(found.filter(|labels| labels.has_bytes(bytes)).map_or_else(|| self.add(hash, bytes), Ok)?);
        }
        Ok(shared)
    }

    /// Returns the approximate size in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Removes the labels that neither a header nor a query uses.
    pub(crate) fn sweep(&self) {
        let table = &mut *self.table.write();
        table.retain(|(_, labels)| Arc::strong_count(labels) > 1);
        table.shrink_to_fit(|(hash, _)| *hash);
        self.bytes.store(table.iter().map(|(_, labels)| labels.size_bytes() + STREAM_BYTES).sum(), Ordering::Relaxed);
    }

    /// Another thread may have added them in the meantime.
    fn add(&self, hash: u64, bytes: &[u8]) -> Result<Arc<Labels>, ReadError> {
        let labels = Labels::from_bytes(bytes).map_err(|_| ReadError::Damaged)?;
        let table = &mut *self.table.write();
        let entry = table.entry(hash, |(other, known)| *other == hash && **known == labels, |(hash, _)| *hash);
        let added = || {
            self.bytes.fetch_add(labels.size_bytes() + STREAM_BYTES, Ordering::Relaxed);
            (hash, Arc::new(labels))
        };
        Ok(entry.or_insert_with(added).get().1.clone())
    }
}

/// Estimated memory for each stream in a table, a directory or an index.
pub(crate) const STREAM_BYTES: usize = 48;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_labels_have_one_copy_until_they_are_unused() {
        let streams = ["a", "b", "a"].map(|pod| Labels::new([("pod".to_owned(), pod.to_owned())]).to_bytes().into());
        let labels = SharedLabels::default();
        let [one, other] = [(); 2].map(|()| labels.share(&streams).unwrap());
        assert!(Arc::ptr_eq(&one[0], &one[2]) && Arc::ptr_eq(&one[1], &other[1]) && one[0] != one[1]);
        let (both, _kept) = (labels.bytes(), one[0].clone());
        drop((one, other));
        labels.sweep();
        assert_eq!(2 * labels.bytes(), both);
    }
}
