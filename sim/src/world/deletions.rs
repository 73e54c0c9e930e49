//! Creates and cancels delete requests, and checks that no node forgets them.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_protocol::deletion::{Deletion, DeletionId};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::member::MemberState;
use logmesh_protocol::replica::{Input, Replica};

use super::{World, node};
use crate::host::Host;
use crate::network::nanos;

impl World {
    /// Sends a new delete request to a host, if it is running. The request covers the last ten minutes.
    pub(super) fn delete(&mut self, index: u16) {
        let now = self.hosts[&node(index)].now(self.nanos).timestamp;
        let number = self.deletions.len();
        let row = Deletion {
            tenant: "default".into(),
            query: format!("{{n=\"{number}\"}}"),
            start: now.saturating_sub(DELETED),
            end: now,
            created: now,
            node: node(index),
            is_cancelled: false,
        };
        if self.is_up(index) {
            self.deletions.push(row.id());
            self.send_deletion(index, row);
        }
    }

    /// Cancels a delete request on a host, if the host knows it.
    pub(super) fn cancel_deletion(&mut self, index: u16, number: u16) {
        let count = self.deletions.len();
        let Some(id) = self.deletions.get(usize::from(number) % count.max(1)).copied() else { return };
        let Some(row) = self.known_deletion(index, id) else { return };
        self.send_deletion(index, Deletion { is_cancelled: true, ..row });
    }

    fn known_deletion(&self, index: u16, id: DeletionId) -> Option<Deletion> {
        self.hosts[&node(index)].replica.as_ref()?.deletions().row(id).cloned()
    }

    pub(super) fn send_deletion(&mut self, index: u16, row: Deletion) {
        self.oracle.deletions.ask(&row, self.nanos);
        self.send_input(index, Input::Delete(row));
    }

    /// Returns when a host has last seen each of its live peers come back. Empty if there are no delete requests.
    pub(super) fn returns_to(&self, host: &Host) -> BTreeMap<NodeId, u64> {
        let members = host.replica.iter().filter(|_| !self.oracle.deletions.is_empty()).flat_map(Replica::members);
        let time = |since| self.nanos.saturating_sub(nanos(host.now(self.nanos).instant.since(since)));
        let peers = members.filter(|member| member.live && member.node != host.id);
        peers.filter_map(|member| Some((member.node, time(member.since?)))).collect()
    }

    /// Checks that no host has forgotten or invented a delete request, or restored a cancelled one.
    pub(super) fn check_deletions(&mut self) {
        if self.oracle.deletions.is_empty() {
            return;
        }
        let latest = self.latest();
        for index in self.indices() {
            let host = &self.hosts[&node(index)];
            let broken = self.oracle.deletions.check(index, host, self.nanos, latest);
            self.oracle.broken.extend(broken);
        }
    }

    /// Checks that all members know all delete requests. Only valid after convergence.
    pub fn check_deletions_converged(&mut self) {
        self.check_deletions();
        let latest = self.latest();
        for host in self.hosts.values() {
            let table = host.replica.as_ref().map(|replica| replica.members_table());
            let state = table.and_then(|table| Some(table.row(host.id)?.state));
            if state.is_some_and(MemberState::is_member) {
                let broken = self.oracle.deletions.check_converged(host, latest);
                self.oracle.broken.extend(broken);
            }
        }
    }
}

/// Length of the time range that a delete request covers.
const DELETED: Duration = Duration::from_secs(600);
