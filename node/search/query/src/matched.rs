//! Remembers whether saved queries have [matched a line](crate::matching) lately.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use logmesh_api::matching::Matching;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// The latest answers, each with the time from which it is outdated.
pub(super) struct Answers {
    known: Mutex<HashMap<blake3::Hash, (Matching, Instant)>>,
    /// Lets one task check the queries of lists.
    pub(super) turn: Arc<Semaphore>,
}

impl Default for Answers {
    fn default() -> Self {
        Self { known: Mutex::default(), turn: Arc::new(Semaphore::new(1)) }
    }
}

impl Answers {
    /// Returns the answer, unless it has been outdated for longer than `grace`.
    pub(super) fn recent(&self, key: &blake3::Hash, grace: Duration) -> Option<Matching> {
        let (matching, due) = self.known.lock().get(key).cloned()?;
        (Instant::now() < due + grace).then_some(matching)
    }

    pub(super) fn keep(&self, key: blake3::Hash, matching: Matching, pause: Duration) {
        let mut known = self.known.lock();
        if known.len() >= ANSWERS_MAX {
            known.clear();
        }
        known.insert(key, (matching, Instant::now() + pause));
    }
}

/// Maximum answers that a node remembers. At the limit, it forgets all.
const ANSWERS_MAX: usize = 16 << 10;
