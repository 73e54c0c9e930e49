//! The threads that scan and merge. They have a low priority, which a thread cannot raise again, so nothing else may run on
//! them. A few scans begin at the normal priority, so that pushes and seals cannot starve a short search.

use std::time::{Duration, Instant};

use logmesh_store::cores::{self, lower_priority, lower_priority_at};
use parking_lot::{Condvar, Mutex};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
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

/// Runs a scan of the store. It has the normal priority for [`PROMPT_MAX`], unless as many scans as there are cores have it.
/// The receiver fails if the scan panics, or if its thread cannot start.
pub(super) fn spawn_scan<T: Send + 'static>(scan: impl FnOnce() -> T + Send + 'static) -> oneshot::Receiver<T> {
    let ((result, receiver), now) = (oneshot::channel(), Instant::now());
    let work = move || drop(result.send(scan()));
    let mut begun = OWN_THREADS.lock();
    if begun.iter().filter(|began| now.saturating_duration_since(**began) < PROMPT_MAX).count() >= cores::count() {
        drop((begun, spawn(work)));
        return receiver;
    }
    begun.push(now);
    drop(begun);
    let running = OwnThread(now);
    let _ = std::thread::Builder::new().name("search".to_owned()).spawn(move || {
        let _running = running;
        add_thread();
        lower_priority_at(Some(now + PROMPT_MAX));
        work();
    });
    receiver
}

/// Waits until all searches have ended. Call this after dropping the runtime of the node, which cancels them. The process
/// must not exit while they use the store.
pub fn wait_for_searches() {
    let pool = POOL.lock().take();
    drop(pool);
    ENDED.wait_while(&mut OWN_THREADS.lock(), |begun| !begun.is_empty());
}

/// Removes a scan from [`OWN_THREADS`] when dropped.
struct OwnThread(Instant);

impl Drop for OwnThread {
    fn drop(&mut self) {
        remove_thread();
        let mut begun = OWN_THREADS.lock();
        let at = begun.iter().position(|began| *began == self.0).expect("each running scan is listed");
        begun.swap_remove(at);
        ENDED.notify_all();
    }
}

/// Only its threads for blocking work are used.
static POOL: Mutex<Option<Runtime>> = Mutex::new(None);
/// When the scans began that run on threads of their own.
static OWN_THREADS: Mutex<Vec<Instant>> = Mutex::new(Vec::new());
static ENDED: Condvar = Condvar::new();

/// How long a scan keeps the normal priority.
const PROMPT_MAX: Duration = Duration::from_millis(250);
