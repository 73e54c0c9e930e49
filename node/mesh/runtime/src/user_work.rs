//! The threads for work whose cost a user decides, such as parsing queries, compiling their regular expressions and printing
//! answers. Connections, probes, pushes and the mesh have other threads, and must never wait for these.

use std::io;
use std::sync::OnceLock;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio_util::task::AbortOnDropHandle;

/// Starts the threads, once in a process. Drop the result before the runtime of the node, whose sockets their tasks use.
pub fn start(builder: &mut Builder) -> io::Result<Runtime> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let runtime = builder.worker_threads(cores.clamp(THREADS_MIN, THREADS_MAX)).thread_name("user-work").build()?;
    THREADS.set(runtime.handle().clone()).expect("a process runs one node");
    Ok(runtime)
}

/// Runs `work` and the tasks that it spawns on these threads, or on those of the caller without [`start`]. Dropping the future
/// cancels the work, and a panic reaches the caller.
pub fn run<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> impl Future<Output = T> + Send {
    let task = AbortOnDropHandle::new(THREADS.get().cloned().unwrap_or_else(Handle::current).spawn(work));
    async {
        match task.await {
            Ok(output) => output,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The process is ending.
            Err(_) => std::future::pending().await,
        }
    }
}

static THREADS: OnceLock<Handle> = OnceLock::new();

/// Minimum number of threads, so that a few costly requests do not delay the others.
const THREADS_MIN: usize = 4;
/// Maximum number of threads, because each can compile the regular expressions of a query. Scans and merges have their own.
const THREADS_MAX: usize = 8;
