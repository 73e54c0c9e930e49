//! Watches whether this node has reached its mesh. If it has not, finds out why, for `/ready`, `logmesh status` and the
//! log.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use logmesh_access::lost::find_lost;
use logmesh_api::members::NamedMember;
use logmesh_gossip::{Gossip, Seed};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::Input;
use logmesh_runtime::announce::Seen;
use logmesh_runtime::jobs::{Failure, Outcome};
use logmesh_runtime::mesh::{Join, Mesh};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, info, warn};

use super::probe::{PROBE_TIMEOUT, Probe, probe};
use crate::app::App;

/// The job that keeps a [`Join`] up to date.
pub(super) struct JoinWatcher {
    node: NodeId,
    /// The name or id of the lost node that this one should replace. Empty if there is none.
    replace: String,
    /// Whether this node has seeds, has seen other nodes, or has no saved state. A node that has lost its disk learns of
    /// its mesh only when the other nodes call it.
    expects_others: bool,
    /// Whether this node is a forwarder, which no other node can reach.
    is_isolated: bool,
    gossip: Arc<Gossip>,
    mesh: Mesh,
    seen: watch::Receiver<Arc<Seen>>,
    join: watch::Sender<Join>,
}

impl JoinWatcher {
    pub(super) fn of(app: &App, expects_others: bool, join: watch::Sender<Join>) -> Self {
        let (gossip, mesh, seen) = (app.gossip.clone(), app.mesh.clone(), app.seen.clone());
        let (replace, is_isolated) = (app.config.replace.clone(), app.config.is_forwarder());
        Self { node: app.node, replace, expects_others, is_isolated, gossip, mesh, seen, join }
    }

    /// Runs as long as the node. A restart does not repeat a search that has ended.
    pub(super) async fn run(&self) -> Outcome {
        if self.is_isolated {
            self.join.send_replace(Join::Joined(None));
            return std::future::pending().await;
        }
        if *self.join.borrow() == Join::Looking {
            let join = self.search().await.ok_or_else(Failure::no_state_machine)?;
            if timeout(POLICY_WAIT, self.until_policies_known()).await.is_err() {
                warn!("the tokens, limits and rules of other nodes have not arrived yet; starting with the known ones");
            }
            self.join.send_replace(join);
        }
        let mut silent_since = None;
        let mut must_replace = !self.replace.is_empty();
        loop {
            if must_replace && self.has_met().await {
                must_replace = false;
                self.replace_lost().await;
            }
            sleep(CHECK_EVERY).await;
            if !must_replace && self.join.borrow().cause().is_none() && self.hears_a_peer() {
                silent_since = None;
                self.seen.clone().wait_for(|seen| !has_live_peer(seen)).await?;
            }
            if self.hears_a_peer() {
                silent_since = None;
                if self.join.borrow().cause().is_some() && self.has_met().await {
                    info!("reached the mesh");
                    self.join.send_replace(Join::Joined(None));
                }
                continue;
            }
            // The name of a seed can appear later, and lead to this node alone, as that of a Service in Kubernetes does.
            if self.join.borrow().cause().is_some() && self.gossip.other_seeds().is_empty() {
                info!("no other node is known");
                self.join.send_replace(Join::Joined(None));
            }
            let since = *silent_since.get_or_insert_with(Instant::now);
            if since.elapsed() >= DIAGNOSE_AFTER {
                silent_since = Some(Instant::now());
                self.diagnose_again().await;
            }
        }
    }

    /// Takes over the segments of the lost node that `replace` names, unless this node has already done so.
    async fn replace_lost(&self) {
        let (node, seen) = (self.node, self.seen.borrow().clone());
        let found = self.mesh.ask(move |replica, _| {
            let table = replica.members_table();
            let others = table.rows().filter(|row| row.is_expected() && row.node != node).map(|row| {
                let is_running = seen.view.peers.get(&row.node).is_some_and(|peer| peer.live);
                NamedMember::new(row.node, seen.names.get(&row.node), is_running)
            });
            (others.collect::<Vec<_>>(), table.row(node).is_some_and(|row| row.place_key != node))
        });
        // A later node can have the name of the replaced one.
        let Some((members, false)) = found.await else { return };
        match find_lost(&self.replace, &members) {
            Ok(lost) => {
                info!(lost = lost.node, "taking over the place of a lost node");
                self.mesh.tell(Input::Replace(lost.node.parse().expect("it is a printed id"))).await;
            }
            Err(error) => {
                error!(%error, "this node joined, but replaces no other node; correct --replace and restart it")
            }
        }
    }

    /// Waits until a live peer has the same member table as this node, or until the time for the search is over.
    /// Returns `None` if the state machine has stopped.
    async fn search(&self) -> Option<Join> {
        if !self.expects_others && !self.knows_others().await? {
            info!("this node has always been alone");
            return Some(Join::Joined(None));
        }
        // During this wait, gossip resolves the addresses of the seeds. `other_seeds` can then leave out a seed that is
        // this node itself.
        if timeout(LOOK_AROUND, self.until_met()).await.is_ok() {
            info!("reached the mesh");
            return Some(Join::Joined(None));
        }
        if self.gossip.other_seeds().is_empty() {
            info!("no other node is known");
            return Some(Join::Joined(None));
        }
        let give_up = async {
            sleep(JOIN_WAIT - LOOK_AROUND - 2 * PROBE_TIMEOUT).await;
            self.diagnose().await
        };
        let diagnosis = tokio::select! {
            () = self.until_met() => {
                info!("reached the mesh");
                return Some(Join::Joined(None));
            }
            diagnosis = give_up => diagnosis,
        };
        let knows_others = self.knows_others().await?;
        let cause = &diagnosis.cause;
        error!(cause, "no other node answers; still trying. This node takes pushes, but its answers are incomplete");
        Some(diagnosis.join(knows_others))
    }

    /// Tells whether this node was ever in contact with others. Returns `None` if the state machine has stopped.
    async fn knows_others(&self) -> Option<bool> {
        self.mesh.ask(|replica, _| replica.members_table().rows().count() > 1).await
    }

    async fn until_met(&self) {
        while !self.has_met().await {
            sleep(MEET_AGAIN).await;
        }
    }

    /// Waits until a live peer has the same policies, or until no live peer has any.
    async fn until_policies_known(&self) {
        while let Some(own) = self.mesh.ask(|replica, _| replica.policies().digest()).await {
            let seen = self.seen.borrow().clone();
            let digests = || seen.view.peers.values().filter(|peer| peer.live).map(|peer| peer.said.policies);
            if digests().all(|digest| digest == [0; 16]) || (own != [0; 16] && digests().any(|digest| digest == own)) {
                return;
            }
            sleep(MEET_AGAIN).await;
        }
    }

    /// Tells whether a live peer has the same member table. Until then, this node may not know all members.
    async fn has_met(&self) -> bool {
        let Some(own) = self.mesh.ask(|replica, _| replica.members_table().digest()).await else { return false };
        self.seen.borrow().view.peers.values().any(|peer| peer.live && peer.said.members == own)
    }

    fn hears_a_peer(&self) -> bool {
        has_live_peer(&self.seen.borrow())
    }

    async fn diagnose_again(&self) {
        if self.gossip.other_seeds().is_empty() {
            return;
        }
        let diagnosis = self.diagnose().await;
        let is_new = self.join.borrow().cause() != Some(&diagnosis.cause);
        if is_new {
            warn!(cause = diagnosis.cause, "no other node answers");
        }
        let Some(knows_others) = self.knows_others().await else { return };
        self.join.send_if_modified(|join| {
            *join = diagnosis.join(knows_others);
            is_new
        });
    }

    /// Returns why no other node answers.
    async fn diagnose(&self) -> Diagnosis {
        // Usually, all nodes are refused for the same reason.
        let reasons: BTreeSet<String> = self.seen.borrow().refused.values().map(ToString::to_string).collect();
        if !reasons.is_empty() {
            let cause = reasons.into_iter().take(SEEDS_TOLD_MAX).collect::<Vec<_>>().join("; ");
            return Diagnosis { cause: format!("this node refuses the others: {cause}"), is_refused: true };
        }
        let (seeds, sources) = (self.gossip.other_seeds(), self.gossip.undecryptable_sources());
        let has_other_secret = |seed: &Seed| seed.addresses.first().is_some_and(|address| sources.contains(address));
        let seeds: Vec<(&Seed, bool)> = seeds.iter().map(|seed| (seed, has_other_secret(seed))).collect();
        let told =
            seeds.iter().take(SEEDS_TOLD_MAX).map(|(seed, other_secret)| self.diagnose_seed(seed, *other_secret));
        Diagnosis {
            cause: join_all(told).await.join("; "),
            is_refused: seeds.iter().any(|(_, has_other_secret)| *has_other_secret),
        }
    }

    async fn diagnose_seed(&self, seed: &Seed, has_other_secret: bool) -> String {
        let Some(address) = seed.addresses.first() else {
            let error = seed.error.as_deref().unwrap_or("the lookup has not ended");
            return format!("the seed {} cannot be looked up ({error})", seed.name);
        };
        let mut sentence = format!("the seed {}", seed.name);
        if seed.name != address.to_string() {
            let _ = write!(sentence, " ({address})");
        }
        let probe = probe(*address).await;
        let heard = match has_other_secret {
            true => Heard::OtherSecret,
            false if self.hears_a_peer() => Heard::Peers,
            false => Heard::Nothing,
        };
        sentence + &explain(&probe, heard)
    }
}

fn has_live_peer(seen: &Seen) -> bool {
    seen.view.peers.values().any(|peer| peer.live)
}

/// Why no other node answers.
struct Diagnosis {
    cause: String,
    /// Whether others run, but do not work with this node.
    is_refused: bool,
}

impl Diagnosis {
    /// Returns the resulting state of this node. `knows_others` tells whether it was ever in contact with others.
    fn join(&self, knows_others: bool) -> Join {
        let cause = self.cause.clone();
        match knows_others {
            _ if self.is_refused => Join::Refused(cause),
            true => Join::Joined(Some(cause)),
            false => Join::Unanswered(cause),
        }
    }
}

/// The gossip that has arrived while this node waits for a seed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Heard {
    Nothing,
    /// Datagrams of the seed that this node cannot decrypt.
    OtherSecret,
    /// Heartbeats of other nodes, so the secret is right and UDP passes.
    Peers,
}

/// Says why a seed has not brought this node into the mesh, and what to do.
fn explain(probe: &Probe, heard: Heard) -> String {
    match probe {
        Probe::Mesh | Probe::Silent if heard == Heard::Peers => {
            " runs and gossip arrives, but the lists of members still differ: the mesh is busy, or many nodes are joining; wait"
                .to_owned()
        }
        Probe::Mesh | Probe::Silent if heard == Heard::OtherSecret => {
            " has another mesh secret: restart that node if it has just invited this one, or copy the secret file of a node of \
             the mesh. Without such a file, only nodes of the same Unix user meet, and only from 0.4.0 on"
                .to_owned()
        }
        Probe::Mesh => {
            " runs but does not answer: either its mesh secret is another one, or a firewall blocks UDP between the two nodes"
                .to_owned()
        }
        Probe::Http => " is an HTTP port: a seed is the mesh address of a node (its --mesh, port 7946 by default)".to_owned(),
        Probe::Other => " is not a Logmesh node: check the port (7946 by default)".to_owned(),
        Probe::Silent => {
            " accepts connections but does not answer: it is overloaded, or it is another program; check the port (7946 by default)"
                .to_owned()
        }
        Probe::Closed => " refuses connections: start that node, or correct the port (7946 by default)".to_owned(),
        Probe::Unreachable(error) => {
            format!(" cannot be reached ({error}): check the address, the route and the firewalls, for TCP and UDP")
        }
    }
}

/// How long a node without seeds looks for the nodes that it knew before its restart.
const LOOK_AROUND: Duration = Duration::from_secs(1);
const MEET_AGAIN: Duration = Duration::from_millis(50);
/// How long a node looks for its seeds before it answers queries without them.
pub(super) const JOIN_WAIT: Duration = Duration::from_secs(10);
/// Maximum time for the policies to arrive after the search. A guess; they usually arrive together with the members.
const POLICY_WAIT: Duration = Duration::from_secs(10);
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// Time without contact to any peer after which the seeds are probed. The probes are repeated at the same interval.
const DIAGNOSE_AFTER: Duration = Duration::from_secs(15);
/// Maximum seeds named in one message.
const SEEDS_TOLD_MAX: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_that_should_have_met_others_is_unready() {
        let cause = || "the seed a:1 refuses connections".to_owned();
        assert!(Join::Looking.unready().is_some());
        assert_eq!(Join::Joined(None).unready(), None);
        assert_eq!(Join::Joined(Some(cause())).unready(), None, "a partition does not make a node unready");
        assert!(Join::Unanswered(cause()).unready().unwrap().contains(&cause()));
        let refused = Diagnosis { cause: cause(), is_refused: true };
        assert!(refused.join(true).unready().unwrap().contains(&cause()));
    }

    #[test]
    fn a_wrong_secret_is_named_when_it_is_certain() {
        assert!(explain(&Probe::Mesh, Heard::OtherSecret).contains("has another mesh secret"));
        assert!(explain(&Probe::Mesh, Heard::Nothing).contains("firewall"));
    }

    #[test]
    fn a_busy_mesh_is_not_taken_for_a_wrong_secret_or_port() {
        for probe in [Probe::Mesh, Probe::Silent] {
            let told = explain(&probe, Heard::Peers);
            assert!(told.contains("busy") && !told.contains("secret") && !told.contains("port"), "{told}");
        }
        assert!(explain(&Probe::Silent, Heard::Nothing).contains("overloaded"));
    }
}
