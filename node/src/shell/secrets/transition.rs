//! The job that runs until all members have the present secret. Meanwhile, it lets those with a former one prove their
//! keys, and notes the tokens of the mesh, because any user of a host may have made them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::join_all;
use logmesh_access::TOKEN_ROWS;
use logmesh_net::node_at;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::member::{MemberState, MemberTable};
use logmesh_protocol::replica::Replica;
use logmesh_runtime::jobs::{Failure, Outcome};
use tokio::time::sleep;
use tracing::info;

use crate::app::secrets::SavedSecrets;
use crate::app::{App, SharedApp};

/// Starts the job, unless its work is done.
pub(in crate::shell) fn start(app: &SharedApp, saved: SavedSecrets) {
    app.secrets.send_replace(saved.clone());
    if is_open(&saved) {
        app.jobs.spawn("secrets", (app.clone(), saved), |(app, saved)| run(app, saved).boxed());
    }
}

fn is_open(saved: &SavedSecrets) -> bool {
    !saved.former.is_empty() || saved.expects_tokens
}

async fn run(app: &App, saved: &mut SavedSecrets) -> Outcome {
    loop {
        let ask = |replica: &Replica, _| {
            let tokens = Vec::from_iter(replica.policies().with_prefix(TOKEN_ROWS).map(|(key, _)| key.to_owned()));
            (replica.members_table().clone(), tokens, replica.policies().digest())
        };
        let (table, tokens, policies) = app.mesh.ask(ask).await.ok_or_else(Failure::no_state_machine)?;
        if !saved.former.is_empty() {
            admit(app, saved, &table).await;
        }
        if saved.expects_tokens {
            saved.tokens = tokens.into_iter().collect();
            saved.expects_tokens = !saved.former.is_empty() || !has_all_tokens(app, &table, policies);
        }
        if *app.secrets.borrow() != *saved {
            let (store, new) = (app.store.clone(), saved.clone());
            tokio::task::spawn_blocking(move || new.write(&store)).await?;
            app.secrets.send_replace(saved.clone());
        }
        if !is_open(saved) {
            return Ok(());
        }
        sleep(PAUSE).await;
    }
}

/// Tells gossip who may use a former secret now. Gives up those secrets when no member needs them.
async fn admit(app: &App, saved: &mut SavedSecrets, table: &MemberTable) {
    // A member with a former secret lets anyone join, so later rows do not count.
    let members = saved.members.get_or_insert_with(|| others(app, table).collect());
    let seen = app.seen.borrow().clone();
    let still_runs = |node: &NodeId| {
        table.row(*node).is_some_and(|row| row.state == MemberState::Left)
            && seen.view.peers.get(node).is_some_and(|peer| peer.live)
    };
    members.retain(|node| table.is_member(*node) || still_runs(node));
    let (waiting, asked) = (&*members - &app.gossip.peers_with_secret(), Instant::now());
    app.gossip.admit(members.clone(), &prove(app, &waiting).await, asked);
    if waiting.is_empty() {
        info!("all members have the present mesh secret; the former one no longer counts");
        (saved.former, saved.members) = (Vec::new(), None);
    }
}

/// Returns the addresses at which these members prove their keys.
async fn prove(app: &App, members: &BTreeSet<NodeId>) -> Vec<SocketAddr> {
    if members.is_empty() {
        return Vec::new();
    }
    let seen = app.seen.borrow().clone();
    let known = seen.last_at.iter().filter(|(_, node)| members.contains(node)).map(|(address, _)| *address);
    let addresses = BTreeSet::from_iter(known.chain(app.gossip.undecryptable_sources()));
    let local = Vec::from_iter(addresses.into_iter().filter(|address| address.ip().is_loopback()));
    let nodes = join_all(local.iter().map(|address| node_at(*address, PROOF_TIMEOUT))).await;
    let mut found = Vec::from_iter(local.into_iter().zip(nodes).filter_map(|(address, node)| Some((address, node?))));
    // A stranger can pass connections on to a member, so another address counts only if the known one does not answer.
    found.sort_by_key(|(address, node)| seen.last_at.get(address) != Some(node));
    let mut unproven = members.clone();
    found.into_iter().filter(|(_, node)| unproven.remove(node)).map(|(address, _)| address).collect()
}

/// Tells whether all members run a release that checks who makes a token, and have the same `policies` as this node.
fn has_all_tokens(app: &App, table: &MemberTable, policies: [u8; 16]) -> bool {
    let (upgraded, seen) = (app.gossip.peers_with_secret(), app.seen.borrow().clone());
    let agrees = |node| seen.view.peers.get(&node).is_some_and(|peer| peer.said.policies == policies);
    others(app, table).all(|node| upgraded.contains(&node) && agrees(node))
}

fn others(app: &App, table: &MemberTable) -> impl Iterator<Item = NodeId> {
    table.members().map(|row| row.node).filter(move |node| *node != app.node)
}

/// Pause between two rounds of proofs. A member that has restarted is heard after two rounds.
const PAUSE: Duration = Duration::from_millis(250);
/// Maximum time for a handshake on loopback. A guess; a member that misses it is not heard for one round.
const PROOF_TIMEOUT: Duration = Duration::from_secs(1);
