//! The threads that scan and merge. They have a low priority, which a thread cannot raise again, so nothing else may run on
//! them.

use logmesh_store::cores::lower_priority;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

use super::effort::{add_thread, remove_thread};

/// Runs `work` on a thread with a low priority. The caller limits how much work runs at once.
pub(super) fn spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    let begin = || {
        add_thread();
        lower_priority();
    };
    let start = || {
        Builder::new_current_thread().thread_name("search").on_thread_start(begin).on_thread_stop(remove_thread).build()
    };
    POOL.lock()
        .get_or_insert_with(|| start().expect("a runtime without drivers needs no resources"))
        .spawn_blocking(work)
}

/// Waits until all searches have ended. Call this after dropping the runtime of the node, which cancels them. The process
/// must not exit while they use the store.
pub fn wait_for_searches() {
    let pool = POOL.lock().take();
    drop(pool);
}

/// Only its threads for blocking work are used.
static POOL: Mutex<Option<Runtime>> = Mutex::new(None);
