//! Decides when a new node knows the rules of its mesh, and then releases its [held records](Held).
//!
//! Other new nodes cannot tell it the rules. They found a mesh together only if none of them has a seed that stays silent,
//! because that seed may have rules. A forwarder gets the rules with its terms.

use std::net::SocketAddr;
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use logmesh_gossip::Seed;
use logmesh_intake::forwarding::has_terms;
use logmesh_intake::{Held, Holds};
use logmesh_protocol::replica::{Durability, Input, Replica};
use logmesh_query::HOLDS_RECORDS;
use logmesh_runtime::announce::has_other_rules;
use logmesh_runtime::jobs::Outcome;
use logmesh_runtime::mesh::Join;
use tokio::time::{Instant, sleep};
use tracing::{error, info};

use super::assemble::Components;
use super::facts::set;
use super::join::JOIN_WAIT;
use super::probe::{Probe, probe};
use crate::app::{App, SharedApp};

/// Call it before the node gossips its settings, so that no peer takes a new node for one that knows the rules.
pub(super) fn open(Components { config, store, seen, network, replica, .. }: &Components) -> Holds {
    if config.is_forwarder() {
        return Holds::open(&config.own.data, store, !has_terms(&config.own.data), TERMS_WAIT);
    }
    let is_new = seen.names.is_empty() && !config.own.seeds.is_empty();
    let mut holds = Holds::open(&config.own.data, store, is_new, JOIN_WAIT);
    holds.must_hide = is_new && !config.own.with_unredacted_logs && holds.are_logs_unchecked(store, replica);
    if holds.current().is_some() {
        network.gossip.set_fact(NEW, WAITING.to_owned()).expect("a starting node has few facts");
    }
    holds
}

/// Starts the job, if the node may hold records.
pub(super) fn start(app: &SharedApp) {
    if let Some(held) = app.intake.held() {
        app.jobs.spawn("held-records", (app.clone(), held.clone()), |(app, held)| run(app, held).boxed());
    }
}

async fn run(app: &App, held: &Held) -> Outcome {
    match &app.forwarding {
        Some(forwarding) => forwarding.wait_for_terms().await,
        None => wait_for_rules(app, held).await,
    }
    let had_records = *held.has_records.borrow();
    app.intake.release(held).await?;
    set(app, HOLDS_RECORDS, None);
    if had_records {
        info!("the held records have passed the rules of the mesh");
    }
    Ok(())
}

async fn wait_for_rules(app: &App, held: &Held) {
    let mut seeds = Seeds { next_probe: Instant::now() + PROBE_PAUSE, probed: 0, is_told: false };
    loop {
        set(app, HOLDS_RECORDS, held.has_records.borrow().then(|| "1".to_owned()));
        if app.settings.is_hidden() {
            show_if_harmless(app, &mut seeds).await;
        } else if held.informed.is_cancelled() || knows_rules(app, &mut seeds).await && are_policies_durable(app).await
        {
            break;
        }
        sleep(LOOK_EVERY).await;
    }
    set(app, NEW, None);
}

async fn show_if_harmless(app: &App, seeds: &mut Seeds) {
    let (snapshot, own) = (app.gossip.watch().borrow().clone(), app.policies.hash_of_rules());
    let live = Vec::from_iter(snapshot.peers.iter().filter(|peer| peer.live));
    let addresses = Vec::from_iter(live.iter().map(|peer| peer.address));
    let has_looked = !live.is_empty() || matches!(*app.join.borrow(), Join::Joined(_));
    let is_known = live.iter().any(|peer| !peer.facts.contains_key(NEW));
    if live.iter().all(|peer| has_other_rules(&peer.facts, &own) == Some(false))
        && (is_known || has_looked && seeds.have_answered(app, &addresses).await)
    {
        app.settings.show();
    }
}

async fn knows_rules(app: &App, seeds: &mut Seeds) -> bool {
    let (seen, own) = (app.seen.borrow().clone(), app.policies.table().digest());
    let (mut peers, mut addresses) = (Vec::new(), Vec::new());
    for (node, peer) in seen.view.peers.iter().filter(|(_, peer)| peer.live) {
        // A digest of zeros stands for no policies, but also for an announcement that has not arrived.
        let agrees = peer.said.policies == own && peer.said.members != [0; 16];
        peers.push((seen.facts.get(node).and_then(|facts| facts.get(NEW)).map(String::as_str), agrees));
        addresses.extend(seen.addresses.get(node).copied());
    }
    if peers.iter().any(|(new, _)| new.is_none()) {
        return peers.contains(&(None, true));
    }
    let have_answered = seeds.have_answered(app, &addresses).await;
    set(app, NEW, Some(if have_answered { ANSWERED } else { WAITING }.to_owned()));
    let is_founded = have_answered
        && matches!(*app.join.borrow(), Join::Joined(_))
        && peers.iter().all(|it| *it == (Some(ANSWERED), true));
    if is_founded {
        app.mesh.tell(Input::Founded).await;
    }
    is_founded
}

async fn are_policies_durable(app: &App) -> bool {
    let are_durable = |replica: &Replica, _| {
        replica.policies().rows().all(|row| matches!(replica.policy_durability(&row.key), Durability::Durable))
    };
    app.mesh.ask(are_durable).await == Some(true)
}

/// The probes of the seeds at whose addresses gossip lists no node.
struct Seeds {
    next_probe: Instant,
    /// Number of the latest probes in a row that have found a node behind each of them.
    probed: u8,
    is_told: bool,
}

impl Seeds {
    /// Tells whether each seed is this node, or one of the live peers at `addresses`.
    ///
    /// A peer can advertise another address than its seed has. So a seed also counts if such a peer exists, and a node has
    /// listened at the seed for longer than gossip needs.
    async fn have_answered(&mut self, app: &App, addresses: &[SocketAddr]) -> bool {
        let (mut silent, own) = (app.gossip.other_seeds(), app.gossip.local_addr());
        let unmatched = addresses.iter().filter(|at| !silent.iter().any(|seed| seed.addresses.contains(at))).count();
        silent.retain(|seed| !seed.addresses.iter().any(|at| *at == own || addresses.contains(at)));
        if silent.is_empty() || addresses.is_empty() {
            return silent.is_empty();
        }
        if Instant::now() >= self.next_probe {
            let may_be_peers = silent.len() <= unmatched && app.seen.borrow().refused.is_empty();
            let listen =
                may_be_peers && join_all(silent.iter().map(|seed| listens(app, seed))).await.iter().all(|it| *it);
            self.probed = if listen { self.probed.saturating_add(1) } else { 0 };
            self.next_probe = Instant::now() + PROBE_PAUSE;
            if !listen && !std::mem::replace(&mut self.is_told, true) {
                let seeds = Vec::from_iter(silent.iter().map(|seed| seed.name.as_str())).join(", ");
                error!(seeds, "{ONLY_NEW}");
            }
        }
        self.probed > 1 && silent.len() <= unmatched
    }
}

/// Tells whether a node listens at a seed, and is not known to have another secret.
async fn listens(app: &App, seed: &Seed) -> bool {
    let strangers = app.gossip.undecryptable_sources();
    let probes = seed.addresses.iter().filter(|at| !strangers.contains(at)).map(|at| probe(*at));
    join_all(probes).await.contains(&Probe::Mesh)
}

/// The gossip fact of a node that does not know the rules of its mesh.
const NEW: &str = "new";
/// Its value while a seed is silent.
const WAITING: &str = "waiting";
/// Its value when all seeds have answered.
const ANSWERED: &str = "answered";
const ONLY_NEW: &str = "only new nodes answer, and these seeds may have the rules of the mesh. This node holds back its records \
    until you start them, or remove them from node.seeds";
/// How long after the start of a new forwarder deliveries wait for its terms, instead of being held.
const TERMS_WAIT: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_millis(50);
const PROBE_PAUSE: Duration = Duration::from_secs(5);
