//! Measures this node's [`Usage`] and gossips it. Tells the state machine how much room the nodes have.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use logmesh_api::status::Usage;
use logmesh_protocol::replica::Input;
use logmesh_runtime::jobs::{Failure, Outcome};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::warn;

use crate::app::{App, SharedApp};

/// Runs as long as the node.
pub(super) async fn announce(app: &SharedApp) -> Outcome {
    let mut history = VecDeque::new();
    loop {
        let totals = [app.metrics.all_records.get(), app.metrics.all_lines_bytes.get()];
        history.push_front((Instant::now(), totals));
        history.truncate(RATE_PAUSES + 1);
        let (since, before) = history[history.len() - 1];
        let rates = [0, 1].map(|at| (totals[at] - before[at]) as f64 / since.elapsed().max(PAUSE_MIN).as_secs_f64());
        let stored = app.mesh.ask(|replica, _| replica.stored_bytes()).await.ok_or_else(Failure::no_state_machine)?;
        let measured = app.clone();
        let fact = spawn_blocking(move || measure(&measured, stored, rates).to_string()).await?;
        let rounded = Usage::parse(&fact);
        if app.usage.send_replace(rounded) != rounded
            && let Err(error) = app.gossip.set_fact(Usage::FACT, fact)
        {
            warn!(key = Usage::FACT, %error, "fact not gossiped");
        }
        let disk = app.store.disk();
        let free_bytes = disk.free_bytes.saturating_sub(disk.reserve_bytes);
        app.mesh.tell(Input::Space { stored_bytes: stored, free_bytes }).await;
        let percent = least_room_percent(app);
        app.mesh.tell(Input::Room { percent }).await;
        let peers = app.seen.borrow().view.peers.len() as u32;
        sleep(PAUSE_MIN.max(PAUSE_PER_PEER * peers)).await;
    }
}

/// Returns by how many percent the records can grow on the running node that has the least room. Assumes that all nodes
/// have this node's reserve.
fn least_room_percent(app: &App) -> u32 {
    let seen = app.seen.borrow();
    let live = seen.view.peers.iter().filter(|(_, peer)| peer.live);
    let others = live.filter_map(|(node, _)| Usage::parse(seen.facts.get(node)?.get(Usage::FACT)?));
    let room = |usage: Usage| {
        let free_bytes = usage.free_bytes.saturating_sub(app.config.own.disk_reserve.of(usage.disk_bytes));
        u32::try_from(free_bytes.saturating_mul(100) / usage.stored_bytes.max(1)).unwrap_or(u32::MAX)
    };
    let own = *app.usage.borrow();
    others.chain(own).map(room).min().unwrap_or(u32::MAX)
}

fn measure(app: &App, stored_bytes: u64, [lines_per_second, bytes_per_second]: [f64; 2]) -> Usage {
    let disk = rustix::fs::statvfs(&app.config.own.data);
    let sizes = disk.map(|disk| [disk.f_blocks, disk.f_bavail].map(|blocks| blocks.saturating_mul(disk.f_frsize)));
    let [disk_bytes, free_bytes] = sizes.unwrap_or_default();
    Usage { disk_bytes, free_bytes, stored_bytes, lines_per_second, bytes_per_second }
}

/// Minimum time between two measurements.
const PAUSE_MIN: Duration = Duration::from_secs(5);
/// Lengthens the pause in large meshes, so that all nodes together change at most five facts per second.
const PAUSE_PER_PEER: Duration = Duration::from_millis(200);
/// Number of pauses over which rates are averaged.
const RATE_PAUSES: usize = 6;
