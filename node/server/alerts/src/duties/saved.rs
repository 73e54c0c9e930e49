//! Keeps the states of duties on disk, so that they survive a restart of all nodes that have them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use logmesh_protocol::duty::edit_saved;
use logmesh_runtime::jobs::Failure;
use logmesh_store::{Commit, Store, WriteError};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};
use tracing::{debug, warn};

/// Encoded states by their keys.
pub(super) type Saved = BTreeMap<String, Vec<u8>>;

/// Returns the result of a turn without the parts that must not be on a disk, or `None` if it has none.
pub(crate) type Clean<'a> = dyn Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync + 'a;

/// Writes states in groups, one group at a time.
pub(super) struct Saver {
    store: Store,
    clean: Arc<Clean<'static>>,
    /// The states that are not known to be on disk. An empty one deletes its key.
    unwritten: Saved,
    /// The states of the write in progress, and whether it has succeeded.
    writing: Option<(Saved, oneshot::Receiver<bool>)>,
    not_before: Instant,
}

/// Returns the states that the last run has saved. A damaged disk only makes duties start without a state.
pub(super) async fn read(store: &Store) -> Result<Saved, Failure> {
    let store = store.clone();
    let saved = tokio::task::spawn_blocking(move || store.settings(PREFIX)).await?;
    let saved = saved.inspect_err(|error| warn!(%error, "cannot read the states of alerts")).unwrap_or_default();
    Ok(saved.into_iter().map(|(key, state)| (key[PREFIX.len()..].to_owned(), state)).collect())
}

/// Cleans the states that are on the disk, or on their way to it. Blocks. A state that is saved in the meantime can be replaced
/// by its predecessor, until the next turn.
pub fn clean_saved(store: &Store, clean: &Clean<'_>) -> Result<(), WriteError> {
    let (reply, written) = std::sync::mpsc::channel();
    store.commit(Commit::Append(Vec::new()), Box::new(move |_| _ = reply.send(())));
    // Commits end in their order.
    let _ = written.recv();
    for (key, saved) in store.settings(PREFIX)? {
        edit_saved(&saved, clean).map_or(Ok(()), |cleaned| store.put_setting(&key, &cleaned))?;
    }
    Ok(())
}

impl Saver {
    pub(super) fn new(store: Store, clean: Arc<Clean<'static>>) -> Self {
        Self { store, clean, unwritten: BTreeMap::new(), writing: None, not_before: Instant::now() }
    }

    /// Adds states to the next write.
    pub(super) fn add(&mut self, states: impl IntoIterator<Item = (String, Vec<u8>)>) {
        self.unwritten.extend(states);
    }

    /// Waits until a write is needed and may begin. Can be cancelled.
    pub(super) async fn due(&mut self, has_more: bool) {
        self.finish().await;
        if self.unwritten.is_empty() && !has_more {
            return std::future::pending().await;
        }
        sleep_until(self.not_before).await;
    }

    /// Begins a write. The last one must have [finished](Saver::finish).
    pub(super) fn write(&mut self) {
        let (mut group, mut bytes) = (BTreeMap::new(), 0);
        while bytes < WRITE_BYTES
            && let Some((key, state)) = self.unwritten.pop_first()
        {
            bytes += state.len();
            group.insert(key, state);
        }
        if group.is_empty() {
            return;
        }
        let cleaned = |state: &Vec<u8>| edit_saved(state, &*self.clean).unwrap_or_else(|| state.clone());
        let settings = group.iter().map(|(key, state)| (format!("{PREFIX}{key}"), cleaned(state))).collect();
        let (reply, outcome) = oneshot::channel();
        let done = Box::new(|outcome: Result<_, _>| _ = reply.send(outcome.is_ok()));
        self.store.commit_with(Commit::Append(Vec::new()), settings, done);
        self.writing = Some((group, outcome));
        self.not_before = Instant::now() + if self.unwritten.is_empty() { PAUSE } else { Duration::ZERO };
    }

    /// Writes everything, unless a write fails.
    pub(super) async fn flush(&mut self) {
        self.finish().await;
        while !self.unwritten.is_empty() {
            self.write();
            if !self.finish().await {
                return;
            }
        }
    }

    /// Waits for the write in progress. If it has failed, returns false and keeps its states for the next one.
    async fn finish(&mut self) -> bool {
        let Some((_, outcome)) = &mut self.writing else { return true };
        let is_saved = outcome.await == Ok(true);
        if let Some((mut group, _)) = self.writing.take().filter(|_| !is_saved) {
            debug!("states of alerts not saved");
            group.append(&mut self.unwritten);
            (self.unwritten, self.not_before) = (group, Instant::now() + PAUSE);
        }
        is_saved
    }
}

/// The start of the keys in the store.
const PREFIX: &str = "duty/";
/// Minimum time between two writes. If all nodes crash at once, they repeat the turns of this time.
const PAUSE: Duration = Duration::from_secs(2);
/// Size at which a write takes no further state.
const WRITE_BYTES: usize = 4 << 20;
