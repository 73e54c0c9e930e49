//! Keeps the log files open from the first moment of a start, also while another forwarder still has the data directory.
//! It must never change that directory.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use logmesh_collect::Sources;
use logmesh_http::tls::Acceptor;
use logmesh_runtime::clock::Clock;
use logmesh_settings::config::Config;
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::server::{Port, Serving};
use super::{RunError, collect};

/// The thread that opens new log files until collection begins. It ends when this is dropped.
pub(super) struct Holder {
    thread: JoinHandle<Option<Sources>>,
    end: mpsc::SyncSender<()>,
    /// Cancelled when the files that existed at the start are open.
    opened: CancellationToken,
    /// Whether another process has the data directory.
    is_waiting: Arc<AtomicBool>,
}

/// The end of the wait for the data directory.
pub(super) enum Turn {
    /// The node can open its store. A standby answers probes until the node needs the port.
    Free(Option<Serving>),
    /// The node was told to stop.
    Stopped,
}

impl Holder {
    /// Starts the thread, if collection is enabled.
    pub(super) fn start(config: &Config) -> Option<Self> {
        let (settings, host) = config.collect.enabled.then(|| (config.collect.clone(), collect::host(config)))?;
        let ((end, ended), opened) = (mpsc::sync_channel(0), CancellationToken::new());
        let is_waiting = Arc::<AtomicBool>::default();
        let (first_look, waits) = (opened.clone().drop_guard(), is_waiting.clone());
        let hold = move || {
            // The job of collection reports the error.
            let mut sources = Sources::new(&settings, &host).ok()?;
            sources.hold_new(Clock::timestamp());
            drop(first_look);
            while ended.recv_timeout(LOOK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                sources.hold_new(Clock::timestamp());
                if waits.load(Ordering::Relaxed) {
                    sources.close_gone(Clock::timestamp());
                }
            }
            Some(sources)
        };
        let thread = thread::Builder::new().name("collect-hold".to_owned()).spawn(hold).ok()?;
        Some(Self { thread, end, opened, is_waiting })
    }

    /// Ends the thread, and returns the sources with their open files. Blocks.
    pub(super) fn finish(self) -> Option<Sources> {
        drop(self.end);
        self.thread.join().ok()?
    }
}

/// Waits while another process has the data directory, if the node is a forwarder with `forward.standby`.
pub(super) async fn wait(
    config: &Config,
    tls: Option<Acceptor>,
    holder: Option<&Holder>,
    stop: impl Future<Output = ()>,
) -> Result<Turn, RunError> {
    let store = config.own.data.join("store");
    if !(config.is_forwarder() && config.forward.standby && logmesh_store::is_locked(&store)) {
        return Ok(Turn::Free(None));
    }
    let stand_by = async {
        if let Some(holder) = holder {
            holder.is_waiting.store(true, Ordering::Relaxed);
            // The other process is stopped as soon as this one is ready.
            holder.opened.cancelled().await;
        }
        let probes = Port::bind(&config.own, tls, CONNECTIONS_MAX).await?.serve_standby();
        info!("standing by until the other process has left the data directory");
        while logmesh_store::is_locked(&store) {
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
        holder.inspect(|holder| holder.is_waiting.store(false, Ordering::Relaxed));
        info!("taking over the data directory");
        Ok(Turn::Free(Some(probes)))
    };
    tokio::select! {
        biased;
        () = stop => Ok(Turn::Stopped),
        turn = stand_by => turn,
    }
}

/// The interval at which new files and the lock are looked for.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum connections of a standby. A new one replaces an idle one.
const CONNECTIONS_MAX: usize = 16;
