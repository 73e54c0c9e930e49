//! Checks the level of the mesh: it never falls, never rises early, and reaches all nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_protocol::id::NodeId;
use logmesh_protocol::level::{Level, Levels};
use logmesh_protocol::replica::{Output, Persistent, Recovered, Replica, risen_level};

use super::World;
use crate::host::{DiskTask, Host};
use crate::network::{Packet, nanos};

/// The upgrades and rises so far.
#[derive(Default)]
pub(super) struct Seen {
    /// When each host first ran this release. Zero if it was no member then, so that no rise had to wait for it.
    upgraded_at: BTreeMap<NodeId, u64>,
    /// The hosts that have been at the present level, each with the time at which it got that disk.
    risen: BTreeMap<NodeId, u64>,
    has_risen: bool,
}

impl World {
    /// Tells whether a release would be refused, because it is too old or a host has risen beyond it.
    pub fn refuses(&self, release: Levels) -> bool {
        !release.contains(if self.levels.has_risen { Level::PRESENT } else { Level::PREVIOUS })
    }

    /// Waits until all hosts are at the present level. They must run this release.
    pub fn await_rise(&mut self) -> Result<(), String> {
        let end = self.nanos + nanos(self.spec.config.rise_after + RISE_SLACK);
        while let Some(id) = self.below_present_level() {
            if self.nanos > end {
                return Err(format!("the level rises: {id:?} stays at the previous one"));
            }
            self.run_for(Duration::from_secs(1));
        }
        Ok(())
    }

    fn below_present_level(&self) -> Option<NodeId> {
        let mut running = self.hosts.values().filter_map(|host| host.replica.as_ref());
        running.find(|replica| replica.level() != Level::PRESENT).map(Replica::id)
    }

    /// Prepares the start of a host. The initial members count as an old mesh, and later hosts have seeds.
    pub(super) fn prepare_level(&mut self, id: NodeId, is_founding: bool) {
        let is_uniform = self.spec.nodes.iter().all(|node| !node.is_founder || node.release == Levels::KNOWN);
        let is_member = |replica: &Replica| replica.members_table().is_member(id);
        let is_awaited = self.hosts.values().filter_map(|host| host.replica.as_ref()).all(is_member);
        let (has_seeds, host) = (self.hosts.len() > 1, &mut self.hosts[&id]);
        let found = Recovered { state: host.disk.state.clone(), ..Recovered::default() };
        host.config.seeks_mesh =
            !is_founding && has_seeds && (found.is_new() || Recovered::has_been_alone(&found.state));
        if host.config.seeks_mesh {
            self.levels.risen.remove(&id);
        }
        if is_founding && is_uniform {
            (host.disk.level, self.levels.has_risen) = (risen_level().into(), true);
        }
        if host.config.levels == Levels::KNOWN {
            self.levels.upgraded_at.entry(id).or_insert(if is_awaited { self.nanos } else { 0 });
        }
        self.levels.has_risen |= host.disk.level == risen_level();
    }

    /// Tells whether a packet reaches the state machine. Hosts without a common level do not connect. A host that has just
    /// gone back to the previous release cannot read what was sent to this one.
    pub(super) fn connects(&self, from: NodeId, to: NodeId, packet: &Packet) -> bool {
        let levels = |host: &Host| host.replica.as_ref().map_or(host.release, Replica::levels);
        let (sender, receiver) = (&self.hosts[&from], &self.hosts[&to]);
        let is_readable = match packet {
            Packet::Message(bytes) => receiver.release.contains(Level::of_message(bytes)) && !is_ancient(bytes),
            Packet::Batches(_) | Packet::Extent(_) => true,
        };
        is_readable && levels(sender).with(levels(receiver)).is_ok()
    }

    /// Checks that all members of the first host that saves the present level have run this release for long enough.
    pub(super) fn check_rise(&mut self, id: NodeId, work: &DiskTask) {
        let DiskTask::Output(Output::Persist { what: Persistent::Level, bytes }) = work else { return };
        let is_first = !self.levels.has_risen && *bytes == risen_level();
        let Some(replica) = self.hosts[&id].replica.as_ref().filter(|_| is_first) else { return };
        self.levels.has_risen = true;
        // A countdown can begin one tick early, and clocks drift.
        let least = nanos(self.spec.config.rise_after.saturating_sub(Duration::from_secs(2))) / 100 * 99;
        let is_early = |node: &NodeId| self.levels.upgraded_at.get(node).is_none_or(|at| self.nanos - at < least);
        // A member that joins with this release does not begin the countdown again.
        let is_upgraded = |node: &NodeId| {
            let spec = self.spec.nodes.get(usize::from(super::slot_of(*node)));
            spec.is_some_and(|spec| spec.is_founder && spec.release != Levels::KNOWN)
        };
        let early = replica.members_table().members().map(|row| row.node).filter(is_upgraded).find(is_early);
        self.oracle.broken.extend(early.map(|node| format!("the level never rises early: {id:?} ignores {node:?}")));
    }

    /// Checks that no host that runs this release goes back to the previous level, unless it has got another disk or has
    /// never met another host.
    pub(super) fn check_levels(&mut self) {
        for host in self.hosts.values().filter(|host| host.release == Levels::KNOWN) {
            match host.replica.as_ref().map(Replica::level) {
                Some(Level::PRESENT) => _ = self.levels.risen.insert(host.id, host.replaced_at),
                Some(_) if self.levels.risen.get(&host.id) == Some(&host.replaced_at) => {
                    self.oracle.broken.push(format!("the level never falls: {:?} is at the previous one", host.id));
                }
                Some(_) | None => {}
            }
        }
    }
}

/// Tells whether a message has a level that this release no longer decodes.
fn is_ancient(bytes: &[u8]) -> bool {
    bytes.first() != Some(&Level::of_message(bytes).number())
}

/// Time for gossip and writes around a rise.
const RISE_SLACK: Duration = Duration::from_secs(30);
