//! Counts concurrent work against a maximum that can change while the work runs.

use tokio::sync::{Mutex, watch};

/// A number of slots in use.
#[derive(Debug, Default)]
pub(super) struct Slots {
    used: watch::Sender<u64>,
    /// Keeps waiting callers in order.
    queue: Mutex<()>,
}

/// A slot in use. Dropping it frees the slot.
#[derive(Debug)]
pub struct Slot(watch::Sender<u64>);

impl Slots {
    /// Takes a slot unless `max` are in use.
    pub(super) fn try_take(&self, max: Option<u64>) -> Option<Slot> {
        let taken = self.used.send_if_modified(|used| {
            let is_free = max.is_none_or(|max| *used < max);
            *used += u64::from(is_free);
            is_free
        });
        taken.then(|| Slot(self.used.clone()))
    }

    /// Waits until fewer than `max` slots are in use, and takes one.
    pub(super) async fn take(&self, max: Option<u64>) -> Slot {
        let _first = self.queue.lock().await;
        let mut used = self.used.subscribe();
        loop {
            if let Some(slot) = self.try_take(max) {
                return slot;
            }
            used.changed().await.expect("the sender is a field of self");
        }
    }

    /// Returns the number of slots in use.
    pub(super) fn used(&self) -> u64 {
        *self.used.borrow()
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.send_modify(|used| *used -= 1);
    }
}
