//! Stores the times that this node has given to records with an id, so that they get the same ones after a restart.

use std::sync::atomic::{AtomicU64, Ordering};

use logmesh_ingest::{GivenTime, Order};
use logmesh_protocol::codec;
use logmesh_store::{Commit, Store, WriteError};
use tracing::warn;

/// A ring of [`Order::GIVEN_MIN`] settings. Each has a time and its number.
pub(super) struct GivenTimes {
    next: AtomicU64,
}

impl GivenTimes {
    /// Returns the ring of a store, and the order that continues its times.
    pub(super) fn read(store: &Store) -> (Self, Order) {
        let saved = store.settings(PREFIX);
        let saved =
            saved.inspect_err(|error| warn!(%error, "ids unreadable; records that are sent again may count twice"));
        let saved = saved.unwrap_or_default().into_values();
        let mut times: Vec<(u64, GivenTime)> = saved.filter_map(|bytes| codec::decode(VERSION, &bytes).ok()).collect();
        times.sort_unstable_by_key(|(number, _)| *number);
        let next = times.last().map_or(0, |(number, _)| number + 1);
        (Self { next: next.into() }, Order::after(times.into_iter().map(|(_, time)| time)))
    }

    /// Queues the write of `times`. The store keeps the order of writes, so they are durable before the records that follow.
    pub(super) fn save(&self, store: &Store, times: &[GivenTime]) {
        if times.is_empty() {
            return;
        }
        let times = &times[times.len().saturating_sub(Order::GIVEN_MIN)..];
        let first = self.next.fetch_add(times.len() as u64, Ordering::Relaxed);
        let settings = (first..).zip(times).map(|(number, time)| {
            (format!("{PREFIX}{}", number % Order::GIVEN_MIN as u64), codec::encode(VERSION, &(number, time)))
        });
        // The write of the records reports a full or failed disk.
        store.commit_with(Commit::Append(Vec::new()), settings.collect(), Box::new(|_| ()));
    }
}

/// Removes the stored times, because their hashes can confirm a guess of an erased id. Blocks.
pub fn forget_given_times(store: &Store) -> Result<(), WriteError> {
    store.remove_settings(PREFIX)
}

const PREFIX: &str = "given/";
const VERSION: u8 = 1;
