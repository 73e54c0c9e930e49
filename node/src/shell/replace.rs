//! Checks `node.replace` before a new node joins. Peers ignore a node until it gossips its settings, so a node that is
//! refused here leaves no trace in the mesh.

use std::collections::BTreeMap;

use logmesh_access::lost::{ReplaceError, find_lost, may_be_id};
use logmesh_api::members::NamedMember;
use logmesh_gossip::{Gossip, Snapshot};
use logmesh_protocol::pace::Pace;
use logmesh_runtime::{announce, facts};
use logmesh_settings::config::Config;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::join::JOIN_WAIT;

/// Waits for a live peer, and returns the id of the lost node. Returns the setting as it is if gossip cannot decide; the
/// node then checks it when it has joined.
pub(super) async fn resolve(config: &Config, gossip: &Gossip) -> Result<String, ReplaceError> {
    let (wanted, mut snapshots) = (&config.replace, gossip.watch());
    if config.own.seeds.is_empty() {
        // `logmesh join` needs a running node.
        warn!("this node knows no mesh, and replaces no node until it joins; run `logmesh invite` on a member");
        return Ok(wanted.clone());
    }
    info!(replace = wanted, "looking for the lost node before joining");
    while timeout(JOIN_WAIT, snapshots.wait_for(|snapshot| snapshot.peers.iter().any(|peer| peer.live))).await.is_err()
    {
        warn!(
            "no other node answers; this node starts when one has confirmed --replace. Check the seeds and the secret"
        );
    }
    let settling = config.own.gossip_interval * SETTLING_ROUNDS;
    let silence = Pace::of(snapshots.borrow().peers.len() + 1).silence_intervals.unwrap_or(0);
    let deadline = Instant::now() + 2 * settling + config.own.gossip_interval * silence;
    sleep(settling).await;
    loop {
        let outcome = decide(wanted, &snapshots.borrow().clone());
        // A node that has only just failed can still look live.
        if !matches!(outcome, Err(ReplaceError::Running { .. })) || Instant::now() >= deadline {
            return outcome;
        }
        sleep(config.own.gossip_interval).await;
    }
}

fn decide(wanted: &str, snapshot: &Snapshot) -> Result<String, ReplaceError> {
    let (live, silent): (Vec<_>, Vec<_>) = snapshot.peers.iter().partition(|peer| peer.live);
    let lists: Vec<_> = live.iter().filter_map(|peer| facts::absent(&peer.facts)).collect();
    let mut members = BTreeMap::new();
    for (node, name) in lists.iter().flatten() {
        members.insert(*node, NamedMember::new(*node, Some(name), false));
    }
    // A peer without a name is not a member. It can be an earlier attempt of this check.
    let named = |peer: &&logmesh_gossip::Peer| {
        Some((peer.node, NamedMember::new(peer.node, Some(peer.facts.get(announce::NAME)?), peer.live)))
    };
    members.extend(live.iter().filter_map(named));
    // Silent peers include former members, but also those that have only just failed.
    if !members.values().any(|member| member.is_called(wanted) && !member.is_running) {
        members.extend(silent.iter().filter_map(named));
    }
    match find_lost(wanted, &members.into_values().collect::<Vec<_>>()) {
        Ok(lost) => Ok(lost.node.clone()),
        Err(ReplaceError::Unknown { .. }) if lists.is_empty() && may_be_id(wanted) => Ok(wanted.to_owned()),
        Err(error) => Err(error),
    }
}

/// Gossip rounds after which this node knows which of its peers are live. A guess.
const SETTLING_ROUNDS: u32 = 16;

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use logmesh_gossip::Peer;
    use logmesh_protocol::id::{Boot, NodeId};

    use super::*;

    #[test]
    fn a_member_that_gossip_has_forgotten_is_found_in_the_lists_of_its_peers() {
        let node = |byte| NodeId::from_bytes([byte; 32]);
        let snapshot = |absent: Option<String>| {
            let facts = [(announce::NAME, Some("a".to_owned())), (facts::ABSENT, absent)];
            let facts = facts.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect();
            let (boot, address) = (Boot::from_bytes([0; 16]), "127.0.0.1:1".parse().unwrap());
            Snapshot { peers: vec![Peer { node: node(1), boot, address, live: true, facts: Arc::new(facts) }] }
        };
        let (telling, older) =
            (snapshot(facts::encode_absent([(node(2), "b".to_owned())].into_iter())), snapshot(None));
        assert_eq!(decide("b", &telling), Ok(node(2).to_string()));
        assert_eq!(decide(&node(3).short(), &older), Ok(node(3).short()));
        for (wanted, snapshot) in [(&*node(3).short(), &telling), ("b", &older), ("a", &older)] {
            assert!(decide(wanted, snapshot).is_err(), "{wanted}");
        }
    }
}
