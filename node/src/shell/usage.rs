//! Measures this node's [`Usage`] and gossips it.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::warn;

use crate::app::{App, SharedApp};
use crate::handles::Usage;
use crate::jobs::Outcome;

/// Runs as long as the node.
pub(super) async fn announce(app: &SharedApp) -> Outcome {
    let mut history = VecDeque::new();
    loop {
        let totals = [app.metrics.all_records.get(), app.metrics.all_lines_bytes.get()];
        history.push_front((Instant::now(), totals));
        history.truncate(RATE_PAUSES + 1);
        let (since, before) = history[history.len() - 1];
        let rates = [0, 1].map(|at| (totals[at] - before[at]) as f64 / since.elapsed().max(PAUSE_MIN).as_secs_f64());
        let measured = app.clone();
        let fact = spawn_blocking(move || measure(&measured, rates).to_string()).await?;
        let rounded = Usage::parse(&fact);
        if app.usage.send_replace(rounded) != rounded
            && let Err(error) = app.gossip.set_fact(Usage::FACT, fact)
        {
            warn!(key = Usage::FACT, %error, "fact not gossiped");
        }
        let peers = app.seen.borrow().view.peers.len() as u32;
        sleep(PAUSE_MIN.max(PAUSE_PER_PEER * peers)).await;
    }
}

fn measure(app: &App, [lines_per_second, bytes_per_second]: [f64; 2]) -> Usage {
    let disk = rustix::fs::statvfs(&app.config.own.data);
    let sizes = disk.map(|disk| [disk.f_blocks, disk.f_bavail].map(|blocks| blocks.saturating_mul(disk.f_frsize)));
    let ([disk_bytes, free_bytes], stats) = (sizes.unwrap_or_default(), app.store.stats());
    let stored_bytes = stats.tail_bytes + stats.sealed_stored_bytes;
    Usage { disk_bytes, free_bytes, stored_bytes, lines_per_second, bytes_per_second }
}

/// Minimum time between two measurements.
const PAUSE_MIN: Duration = Duration::from_secs(5);
/// Lengthens the pause in large meshes, so that all nodes together change at most five facts per second.
const PAUSE_PER_PEER: Duration = Duration::from_millis(200);
/// Number of pauses over which rates are averaged.
const RATE_PAUSES: usize = 6;
