//! Tells the other nodes when this node's disk is full, and which rules still match.

use std::time::Duration;

use logmesh_intake::rules::{PREFIX, idle};
use logmesh_runtime::clock::Clock;
use logmesh_runtime::facts::OUTLOOK;
use logmesh_runtime::jobs::{Failure, Outcome};
use tokio::time::sleep;
use tracing::warn;

use crate::app::App;

/// Runs as long as the node.
pub(super) async fn announce(app: &App) -> Outcome {
    let mut pause = PAUSE_MIN;
    loop {
        let outlook = app.outlook().await.ok_or_else(Failure::no_state_machine)?;
        if let Err(error) = app.gossip.set_fact(OUTLOOK, serde_json::json!(outlook).to_string()) {
            warn!(key = OUTLOOK, %error, "fact not gossiped");
        }
        sleep(pause).await;
        renew_marks(app).await;
        app.intake.reaches.save(&app.policies).await;
        let peers = app.seen.borrow().view.peers.len() as u32;
        pause = (2 * pause).min(PAUSE_MAX + PAUSE_PER_PEER * peers);
    }
}

/// Writes the [marks](idle) of the rules that have matched, or have none yet.
async fn renew_marks(app: &App) {
    let matched = app.intake.matched_rules();
    for rule in app.intake.drops().0 {
        let (table, now) = (app.policies.table(), Clock::timestamp());
        // A forwarder also applies the rules of the members, which keep the marks of these.
        let is_own = table.get(&format!("{PREFIX}{}", rule.name)).is_some();
        if is_own
            && idle::is_due(&table, &rule.name, matched.contains(&rule.id), now)
            && let Err(error) = app.policies.put(&idle::key(&rule.name), idle::mark(now), None).await
        {
            return warn!(rule = rule.name, %error, "time of the last match not saved");
        }
    }
}

/// The first pause. Each further one is twice as long, because the figures of a new node change quickly.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The longest pause of a single node.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Lengthens the pause in large meshes, so that all nodes together change at most one fact per second.
const PAUSE_PER_PEER: Duration = Duration::from_secs(1);
