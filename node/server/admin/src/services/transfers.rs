//! Limits the memory of backups and restores on a node, and keeps the extents that peers are about to fetch.

use std::collections::BTreeMap;
use std::sync::Arc;

use logmesh_store::Packaged;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// The state of the backups and restores that use this node.
pub struct Transfers {
    /// One permit for each read of extents.
    pub(crate) reads: Arc<Semaphore>,
    /// One permit for each MiB of the objects that commands have sent.
    pub objects: Arc<Semaphore>,
    /// One permit for each object of which this node stores extents for a peer. With a shared limit, two nodes could wait
    /// for each other.
    pub(crate) copies: Arc<Semaphore>,
    offered: Mutex<BTreeMap<u64, Vec<Packaged>>>,
}

/// Extents that a peer can fetch until this is dropped.
pub(crate) struct Offer<'a> {
    transfers: &'a Transfers,
    pub(crate) ticket: u64,
}

impl Transfers {
    /// Keeps extents for a peer.
    pub(crate) fn offer(&self, extents: Vec<Packaged>) -> Offer<'_> {
        let ticket = rand::random();
        self.offered.lock().insert(ticket, extents);
        Offer { transfers: self, ticket }
    }

    /// Returns the extents of an offer.
    pub(crate) fn take(&self, ticket: u64) -> Option<Vec<Packaged>> {
        self.offered.lock().remove(&ticket)
    }
}

impl Default for Transfers {
    fn default() -> Self {
        let [reads, objects, copies] =
            [READS_MAX, OBJECTS_MIB_MAX as usize, COPIES_MAX].map(|permits| Arc::new(Semaphore::new(permits)));
        Self { reads, objects, copies, offered: Mutex::default() }
    }
}

impl Drop for Offer<'_> {
    fn drop(&mut self) {
        self.transfers.take(self.ticket);
    }
}

/// Maximum size of the objects of restores in memory. Further ones wait, and a larger one is stored alone.
pub const OBJECTS_MIB_MAX: u32 = 128;
/// Maximum concurrent reads for backups. Each may have to seal batches in memory. Further ones wait.
const READS_MAX: usize = 2;
/// Maximum objects of which a node stores extents for peers at the same time. Further ones wait.
const COPIES_MAX: usize = 2;
