//! The program `logmesh`: connects the commands to the server.

use std::error::Error;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::time::Duration;

use logmesh::Ended;
use logmesh_settings::config::Config;
use tikv_jemallocator::Jemalloc;

/// The allocator of the C library keeps freed buffers for each thread that has sealed or scanned, which nearly doubles the
/// memory of a busy node. `allocator.c` has the settings.
#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

fn main() -> ExitCode {
    logmesh_cli::main(env!("VERSION_WITH_COMMIT"), serve)
}

fn serve(config: Config, rejoin: bool) -> Result<(), Box<dyn Error + Send + Sync>> {
    let failure = |source| format!("cannot start the threads of the node: {source}");
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.thread_keep_alive(THREAD_IDLE_MAX).enable_all().build().map_err(failure)?;
    let user_work = logmesh_runtime::user_work::start(&mut builder).map_err(failure)?;
    match runtime.block_on(logmesh::run(config, rejoin)) {
        Ok(Ended::Stopped) => {
            drop((user_work, runtime));
            logmesh_query::wait_for_searches();
            Ok(())
        }
        // Restart without dropping the runtime. Dropping it would wait for its threads, which may be blocked by the
        // disk.
        Ok(Ended::Reopen) => Err(restart(None)),
        Ok(Ended::Rejoin) => Err(restart((!rejoin).then_some("--rejoin"))),
        Err(error) => {
            // Do not drop the runtime here either. Its tasks would close the database while the process exits, and
            // RocksDB aborts if it uses its global variables after their destruction.
            std::mem::forget((user_work, runtime));
            Err(error.into())
        }
    }
}

/// Replaces this process by a new one with the same arguments and `flag`. Returns only if that fails.
fn restart(flag: Option<&str>) -> Box<dyn Error + Send + Sync> {
    let mut arguments = std::env::args_os();
    // If an upgrade has replaced the running binary, this path no longer exists. `/proc/self/exe` still works.
    let binary = std::env::current_exe().ok().filter(|path| path.exists());
    let mut command = Command::new(binary.unwrap_or_else(|| PathBuf::from("/proc/self/exe")));
    if let Some(name) = arguments.next() {
        command.arg0(name);
    }
    let source = command.args(arguments).args(flag).exec();
    format!("cannot restart this node to open its store again; start it yourself: {source}").into()
}

/// Time after which an idle thread for blocking work ends, and frees its stack and caches. These threads take turns, so with
/// Tokio's default of ten seconds, the periodic jobs alone keep a dozen alive after a burst.
const THREAD_IDLE_MAX: Duration = Duration::from_secs(2);
