//! Forgets members whose hosts are gone or replaced. It must never make answers complete while all copies of a record may be lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logmesh_kubernetes::{Api, ApiError};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::{Input, MemberState, MemberStatus};
use logmesh_runtime::announce::Seen;
use logmesh_runtime::facts::REPAIRING;
use logmesh_runtime::jobs::{Failure, Outcome};
use logmesh_runtime::mesh::Join;
use logmesh_runtime::recorder::{Level, OwnRecord, Recorder};
use logmesh_settings::config::check_node_name;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::{ASK_EVERY, Set, get_node};
use crate::app::SharedApp;
use crate::shell::facts;

/// The job. It runs on each member, so that each shows the problems. Only the first one that runs forgets.
pub(super) struct Watcher {
    app: SharedApp,
    api: Api,
    recorder: Recorder,
    /// The nodes that answers need and that do not run, each with the time when this job noticed that.
    away: BTreeMap<NodeId, Instant>,
    /// The members with a weight at the last look.
    holders: BTreeSet<NodeId>,
    /// The holders that were lost since all segments last had their copies. At most one for each row of the member table.
    lost: BTreeSet<NodeId>,
    /// The time of the last loss, until this node's segments have their copies again.
    repairing_since: Option<Instant>,
    next_question: Instant,
}

/// The numbers that decide whether members may be forgotten.
#[derive(Clone, Copy)]
struct Census {
    running: usize,
    /// Members that are away, and whose hosts may exist.
    unexplained: usize,
    /// Holders that are away, or were lost and whose copies may still be missing.
    missing: usize,
    copies: usize,
}

impl Watcher {
    pub(super) fn new(app: SharedApp, api: Api, recorder: Recorder) -> Self {
        let (away, holders, lost) = Default::default();
        Self { app, api, recorder, away, holders, lost, repairing_since: None, next_question: Instant::now() }
    }

    pub(super) async fn run(&mut self) -> Outcome {
        self.app.join.clone().wait_for(|join| matches!(join, Join::Joined(_))).await?;
        loop {
            let members =
                self.app.mesh.ask(|replica, _| replica.members()).await.ok_or_else(Failure::no_state_machine)?;
            let seen = self.app.seen.borrow().clone();
            self.observe(&members, &seen);
            self.follow_repair(&seen).await;
            let stretch = (self.holders.len() as u32 / MEMBERS_PER_PAUSE).max(1);
            if self.overdue().next().is_none() {
                self.app.lifecycle.report(JOB, Vec::new());
            } else if Instant::now() >= self.next_question {
                self.next_question = Instant::now() + ASK_EVERY * stretch;
                self.app.lifecycle.report(JOB, self.judge(&members, &seen).await);
            }
            sleep(LOOK_EVERY).await;
        }
    }

    fn observe(&mut self, members: &[MemberStatus], seen: &Seen) {
        let is_needed = |member: &&MemberStatus| member.state.is_member() || member.given_up;
        let away = members.iter().filter(is_needed).filter(|it| !it.live && !seen.refused.contains_key(&it.node));
        self.away = away.map(|it| (it.node, self.away.get(&it.node).copied().unwrap_or_else(Instant::now))).collect();
        let departed = members.iter().filter(|it| it.state == MemberState::Departed && !it.given_up).map(|it| it.node);
        let departed = BTreeSet::from_iter(departed);
        self.lost.retain(|node| departed.contains(node));
        for node in self.holders.intersection(&departed) {
            self.lost.insert(*node);
            self.repairing_since = Some(Instant::now());
        }
        self.holders = members.iter().filter(is_needed).filter(|it| it.weight > 0).map(|it| it.node).collect();
    }

    /// Stops counting lost members once all members are up, and have all copies of their segments.
    async fn follow_repair(&mut self, seen: &Seen) {
        if self.repairing_since.is_none() {
            let is_repairing = |node| seen.facts.get(node).is_some_and(|facts| facts.contains_key(REPAIRING));
            if self.away.is_empty() && !self.holders.iter().any(is_repairing) {
                self.lost.clear();
            }
        } else if self.repairing_since.is_some_and(|since| since.elapsed() >= ASK_EVERY) {
            let lacks = self.app.mesh.ask(|replica, _| replica.under_copied().next().is_some()).await;
            self.repairing_since = (lacks != Some(false)).then(Instant::now);
        }
        facts::set(&self.app, REPAIRING, self.repairing_since.map(|_| "1".to_owned()));
    }

    fn overdue(&self) -> impl Iterator<Item = NodeId> {
        self.away.iter().filter(|(_, since)| since.elapsed() >= AWAY_MIN).map(|(node, _)| *node)
    }

    /// Forgets the members that are gone, if that is safe. Returns the problems.
    async fn judge(&self, members: &[MemberStatus], seen: &Seen) -> Vec<String> {
        let running = members.iter().filter(|member| member.live && member.state == MemberState::Joined);
        let running = Vec::from_iter(running.map(|member| member.node));
        let (gone, failure) = self.find_gone(&running, seen).await;
        let census = Census {
            running: members.iter().filter(|member| member.live && member.state.is_member()).count(),
            unexplained: self.away.len() - gone.len(),
            missing: self.lost.len() + self.away.keys().filter(|node| self.holders.contains(node)).count(),
            copies: self.app.settings.current().copies.into(),
        };
        let is_on = self.app.config.kubernetes.forget_hosts;
        let obstacle = if is_on { census.obstacle() } else { Some("kubernetes.forget_hosts is off".to_owned()) };
        let mut problems =
            Vec::from_iter(failure.map(|error| format!("cannot tell whether absent members are gone: {error}")));
        for (node, why) in gone {
            let (name, id) = (seen.name(node).map_or("", String::as_str), node.short());
            if let Some(obstacle) = &obstacle {
                problems.push(format!(
                    "{name} ({id}) is not forgotten although {why}, because {obstacle}. Start it again with its data, or \
                     accept the loss of records that only it has with `logmesh forget {id}`"
                ));
            } else if running.first() == Some(&self.app.node) && self.is_view_unchanged(seen) {
                let line = format!("{name} ({id}) was forgotten, because {why}");
                warn!("{line}");
                self.app.mesh.tell(Input::Forget(node)).await;
                self.recorder.record(OwnRecord::new(Level::Warn, "forgotten", line).with("member", name));
            }
        }
        problems
    }

    /// Tells whether the same nodes are up as before the questions to the API server, which can take long.
    fn is_view_unchanged(&self, before: &Seen) -> bool {
        let live =
            |seen: &Seen| Vec::from_iter(seen.view.peers.iter().filter(|(_, it)| it.live).map(|(node, _)| *node));
        live(before) == live(&self.app.seen.borrow())
    }

    /// Returns the members that are gone, each with the reason, and the failure that has ended the search.
    async fn find_gone(&self, running: &[NodeId], seen: &Seen) -> (Vec<(NodeId, &'static str)>, Option<ApiError>) {
        let (mut gone, mut failure) = (Vec::new(), None);
        for node in self.overdue().collect::<Vec<_>>() {
            let Some(name) = seen.name(node).filter(|name| check_node_name(name).is_ok()) else { continue };
            if running.iter().any(|other| seen.name(*other) == Some(name)) {
                gone.push((node, "another member has taken its name"));
            } else if failure.is_none() {
                match self.ask_about(name).await {
                    Ok(why) => gone.extend(why.map(|why| (node, why))),
                    Err(error) => failure = Some(error),
                }
            }
        }
        (gone, failure)
    }

    /// Returns why the member `name` will not return, or `None` if it may.
    async fn ask_about(&self, name: &str) -> Result<Option<&'static str>, ApiError> {
        let set = &self.app.config.kubernetes.stateful_set;
        if !set.is_empty() {
            return Ok(Set::read(&self.api, set).await?.excludes(name).then_some("its StatefulSet was scaled down"));
        }
        match get_node(&self.api, name).await {
            // This proves nothing unless members have the names of their hosts.
            Err(ApiError::NotFound(_)) => {
                get_node(&self.api, &self.app.config.own.name).await.map(|_| Some("its host was deleted"))
            }
            found => found.map(|_| None),
        }
    }
}

impl Census {
    fn obstacle(self) -> Option<String> {
        let Self { running, unexplained, missing, copies } = self;
        if missing >= copies {
            return Some(format!(
                "{missing} of the members are away or were lost together, and mesh.copies is {copies}"
            ));
        }
        (running <= unexplained).then(|| "this node reaches no majority of the remaining members".to_owned())
    }
}

pub(super) const JOB: &str = "gone-hosts";
/// Time for which a member must be away before it is examined. Gossip finds all nodes that run within this time.
const AWAY_MIN: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The pause between questions is one [`ASK_EVERY`] for this number of members, because each of them asks.
const MEMBERS_PER_PAUSE: u32 = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_forgets_and_only_while_a_copy_remains() {
        for (running, unexplained, missing, copies, may) in
            [(2, 0, 1, 3, true), (1, 0, 2, 3, true), (1, 1, 2, 3, false), (9, 0, 3, 3, false), (2, 0, 1, 1, false)]
        {
            assert_eq!(
                Census { running, unexplained, missing, copies }.obstacle().is_none(),
                may,
                "{running} {missing}"
            );
        }
    }
}
