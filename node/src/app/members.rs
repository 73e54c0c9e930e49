//! The members and their disks, as this node sees them.

use std::collections::BTreeMap;

use logmesh_api::rules::Drops;
use logmesh_api::status::{Disk, DiskState, Member, MemberState, Usage};
use logmesh_protocol::placement;
use logmesh_protocol::replica::{self, Input, MemberStatus};
use logmesh_runtime::facts;
use logmesh_runtime::mesh::NodeState;
use tokio::time::timeout;

use super::App;

impl App {
    /// Returns the members, this node first, or `None` if the state machine has stopped.
    pub(crate) async fn members(&self) -> Option<Vec<Member>> {
        let (mut members, now) = self.mesh.ask(|replica, now| (replica.members(), now)).await?;
        members.sort_by_key(|member| (member.node != self.node, member.node));
        let seen = self.seen.borrow().clone();
        let shed = placement::shed_by(&self.policies.table());
        let (empty, unnamed) = (BTreeMap::new(), String::new());
        let rows = members.iter().map(|member| {
            let own = member.node == self.node;
            let facts = seen.facts.get(&member.node).map_or(&empty, |facts| facts.as_ref());
            let fact = |name: &str| facts.get(name).cloned().unwrap_or_default();
            let address = seen.addresses.get(&member.node).map(ToString::to_string).unwrap_or_default();
            Member {
                node: member.node.to_string(),
                name: if own { &self.config.own.name } else { seen.names.get(&member.node).unwrap_or(&unnamed) }
                    .clone(),
                state: if seen.refused.contains_key(&member.node) {
                    MemberState::Refused
                } else {
                    member_state(member)
                },
                own,
                address: if own { self.gossip.local_addr().to_string() } else { address },
                zone: member.zone.clone(),
                weight: member.weight.into(),
                shed_percent: shed.get(&member.node).copied().map_or(0, placement::percent),
                version: if own { env!("CARGO_PKG_VERSION").to_owned() } else { fact("version") },
                since_seconds: member.since.map(|since| now.instant.since(since).as_secs_f64()),
                clean: member.clean,
                given_up: member.given_up,
                owed_batches: member.owed_batches,
                owed_bytes: member.owed_bytes,
                disk: match own {
                    true => self.disk().state,
                    false => peer_disk(fact("disk"), &fact("full"), member.live),
                },
                has_lost_records: seen.view.peers.get(&member.node).is_some_and(|it| it.live && it.said.damaged),
                drops_nearly_all: match own {
                    true => self.intake.drops().1.iter().any(Drops::is_nearly_all),
                    false => member.live && facts.contains_key(facts::DROPS_NEARLY_ALL),
                },
                usage: if own { *self.usage.borrow() } else { Usage::parse(&fact(Usage::FACT)) },
            }
        });
        Some(rows.collect())
    }

    /// Begins to leave the mesh. Returns false if no other member can take the data, and `None` if the state machine has
    /// stopped.
    pub(crate) async fn leave(&self) -> Option<bool> {
        let (own, places) = (self.node, self.mesh.ask(|replica, _| replica.members_table().placed()).await?);
        if !places.iter().any(|place| place.node != own && place.weight > 0) {
            return Some(false);
        }
        // The state machine would not hand over the held records.
        if let Some(held) = self.intake.held().filter(|held| *held.has_records.borrow())
            && (!held.informed.is_cancelled()
                || timeout(self.config.own.stop_timeout, held.released.cancelled()).await.is_err())
        {
            return Some(false);
        }
        self.state.send_if_modified(|state| {
            let running = *state == NodeState::Running;
            if running {
                *state = NodeState::Leaving;
            }
            running
        });
        self.mesh.tell(Input::Leave).await;
        Some(true)
    }

    /// Returns the state of this node's disk.
    pub(crate) fn disk(&self) -> Disk {
        let disk = self.store.disk();
        let (state, error) = match &disk.state {
            logmesh_store::DiskState::Writable => (DiskState::Writable, None),
            logmesh_store::DiskState::Full => (DiskState::Full, None),
            logmesh_store::DiskState::Failed(error) => (DiskState::Failed, Some(error.to_string())),
        };
        Disk { free_bytes: disk.free_bytes, reserve_bytes: disk.reserve_bytes, state, error }
    }
}

fn member_state(member: &MemberStatus) -> MemberState {
    match (member.state, member.live) {
        (replica::MemberState::Departed | replica::MemberState::Left, _) => MemberState::Departed,
        (replica::MemberState::Leaving, true) => MemberState::Leaving,
        (replica::MemberState::Joined, true) => MemberState::Live,
        (replica::MemberState::Joined | replica::MemberState::Leaving, false) => MemberState::Away,
    }
}

/// Returns the state of a peer's disk from its gossip facts `disk` and `full`. A node whose disk is writable sets
/// neither of them, so their absence says nothing about a node that does not answer.
fn peer_disk(state: String, full: &str, is_live: bool) -> DiskState {
    match (state.as_str(), full) {
        ("", "") if is_live => DiskState::Writable,
        ("", "") => DiskState::Unknown,
        ("", _) => DiskState::Full,
        _ => state.into(),
    }
}
