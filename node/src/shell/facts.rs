//! Gossips the [facts](logmesh_runtime::facts) that protect operators from mistakes, and the nodes that are [`LockedOut`].

use std::cmp::Reverse;
use std::time::Duration;

use logmesh_protocol::replica::Replica;
use logmesh_query::HOLDS_RECORDS;
use logmesh_query::locked_out::{LOCKED_OUT, LockedOut};
use logmesh_runtime::announce::RULES;
use logmesh_runtime::facts::{
    ABSENT, DROPS_NEARLY_ALL, FAILING_RECEIVERS, FORMER, TENANTS, encode_absent, encode_former, encode_tenants,
};
use logmesh_runtime::jobs::Outcome;
use logmesh_runtime::mesh::Join;
use tokio::time::timeout;
use tracing::warn;

use crate::app::App;

/// Runs as long as the node. Gossip sends a fact only when it has changed.
pub(super) async fn announce(app: &App) -> Outcome {
    let mut policies = app.policies.watch();
    loop {
        set(app, RULES, Some(app.policies.hash_of_rules()));
        set(app, HOLDS_RECORDS, app.queries.coordinator.holds_records.borrow().then(|| "1".to_owned()));
        let drops_nearly_all = app.intake.drops().1.iter().any(|drops| drops.is_nearly_all());
        set(app, DROPS_NEARLY_ALL, drops_nearly_all.then(|| "1".to_owned()));
        set(app, TENANTS, Some(encode_tenants(&app.limiter.active_tenants())));
        set(app, FAILING_RECEIVERS, app.alerts.notifier.fact());
        set(app, ABSENT, absent(app).await);
        set(app, FORMER, former(app).await);
        let locked_out = LockedOut::at(&app.gossip.undecryptable_sources(), &app.seen.borrow());
        set(app, LOCKED_OUT, locked_out.fact());
        timeout(PAUSE, policies.changed()).await.unwrap_or(Ok(()))?;
    }
}

/// Returns the members that are away. Returns `None` while this node may not have heard all those that run.
async fn absent(app: &App) -> Option<String> {
    if *app.join.borrow() != Join::Joined(None) {
        return None;
    }
    let (own, seen) = (app.node, app.seen.borrow().clone());
    let list = move |replica: &Replica, _| {
        let others = replica.members_table().rows().filter(|row| row.is_expected() && row.node != own);
        let away = others.filter(|row| !seen.view.peers.get(&row.node).is_some_and(|peer| peer.live));
        encode_absent(away.map(|row| (row.node, seen.names.get(&row.node).cloned().unwrap_or_default())))
    };
    app.mesh.ask(list).await?
}

/// Returns the names of nodes that do not run: first those that answers need, then the latest. Short-lived hosts are left out.
async fn former(app: &App) -> Option<String> {
    let (own, seen) = (app.node, app.seen.borrow().clone());
    if seen.view.peers.range(..own).filter(|(_, peer)| peer.live).count() >= FORMER_TELLERS {
        return None;
    }
    let list = move |replica: &Replica, _| {
        let is_down = |node| node != own && !seen.view.peers.get(&node).is_some_and(|peer| peer.live);
        let mut rows =
            Vec::from_iter(replica.members_table().rows().filter(|row| is_down(row.node) && !row.has_handed_over()));
        rows.sort_by_key(|row| Reverse((row.is_expected(), row.incarnation)));
        encode_former(rows.iter().filter_map(|row| Some((row.node, seen.name(row.node)?.clone()))))
    };
    app.mesh.ask(list).await
}

/// Gossips a fact, or withdraws it.
pub(super) fn set(app: &App, key: &str, value: Option<String>) {
    let Some(value) = value else { return app.gossip.remove_fact(key) };
    if let Err(error) = app.gossip.set_fact(key, value) {
        warn!(key, %error, "fact not gossiped");
    }
}

/// Number of nodes that gossip [`FORMER`]. More than one, because the first may be new.
const FORMER_TELLERS: usize = 3;
const PAUSE: Duration = Duration::from_secs(2);
