//! Changes what disks contain: erases and corrupts them, and replaces them by images.

use std::collections::BTreeMap;

use logmesh_protocol::replica::{Input, Recovered};
use rand::RngExt;

use super::{World, node};
use crate::disk::Disk;
use crate::oracle::{BatchPosition, CopyState};

impl World {
    /// Erases a host's disk, and accepts the loss. The host must be down, and keeps its identity.
    pub fn wipe(&mut self, index: u16) {
        self.replace_disk(index, Disk::default(), CopyState::Wiped);
        self.oracle.on_given_up(node(index));
    }

    /// Crashes a host, and erases its disk. It notices that at its next start, as `node/src/shell/open.rs` does.
    pub(super) fn lose_store(&mut self, index: u16) {
        if self.is_up(index) {
            self.crash(index);
        }
        let is_unknown = self.host(index).starts > 0 && self.stopped.get(&node(index)) != Some(&true);
        let mut disk = Disk::default();
        disk.state = Recovered::state_after_loss(&[], BTreeMap::new(), is_unknown).into();
        self.replace_disk(index, disk, CopyState::Wiped);
    }

    pub(super) fn accept_loss(&mut self, index: u16) {
        if self.is_up(index) {
            self.oracle.on_given_up(node(index));
            self.send_input(index, Input::AcceptLoss);
        }
    }

    /// Makes an image of a host's disk, which has what a crash would leave.
    pub(super) fn take_image(&mut self, index: u16) {
        let host = self.host(index);
        host.image = Some(host.disk.image());
    }

    /// Crashes a host, and exchanges its disk with its image.
    pub(super) fn swap_image(&mut self, index: u16) {
        let Some(image) = self.host(index).image.take() else { return };
        if self.is_up(index) {
            self.crash(index);
        }
        self.take_image(index);
        self.replace_disk(index, image, CopyState::RolledBack);
        // Excuse: "A node has started from an old copy of its disk. No node has other copies"
        self.oracle.on_given_up(node(index));
        self.oracle.on_rolled_back(node(index), self.hosts[&node(index)].started_at);
    }

    /// Gives a host that has never started a copy of another one's disk.
    pub(super) fn clone_disk(&mut self, from: u16, to: u16) {
        if self.host(to).starts == 0 {
            let image = self.host(from).disk.image();
            self.replace_disk(to, image, CopyState::Wiped);
        }
    }

    /// Tells whether each running host whose disk was replaced knows the takers of all stops that it has heard of.
    pub(super) fn are_takers_known(&self) -> bool {
        let mut replaced =
            self.hosts.values().filter(|host| host.replaced_at > 0).filter_map(|host| host.replica.as_ref());
        replaced.all(|it| it.members_table().rows().all(|row| !row.relies_on_takers() || it.knows_takers(row)))
    }

    fn replace_disk(&mut self, index: u16, disk: Disk, lost: CopyState) {
        assert!(!self.is_up(index), "the host must be down");
        self.oracle.on_disk_replaced(self.nanos, (node(index), &disk), lost);
        (self.host(index).disk, self.disk_replaced_at) = (disk, self.nanos);
        self.host(index).replaced_at = self.nanos;
        self.oracle.deletions.wiped(index);
        self.policies.on_wiped(index);
        self.wipe_duties(index);
    }

    /// Corrupts a random batch on a host's disk. Chooses only among batches that are intact on another disk, because
    /// nodes need an intact copy to repair a batch.
    pub fn corrupt(&mut self, index: u16) -> Option<BatchPosition> {
        let is_elsewhere = |position: &BatchPosition| {
            let mut others = self.hosts.values().filter(|host| host.id != node(index));
            others.any(|host| host.disk.has_intact(position.0, position.1))
        };
        let positions = self.hosts[&node(index)].disk.ids().map(|(segment, seq, _)| (segment, seq));
        let positions: Vec<BatchPosition> = positions.filter(is_elsewhere).collect();
        let position = *positions.get(self.random.faults.random_range(0..positions.len().max(1)))?;
        self.host(index).disk.corrupt(position.0, position.1);
        self.oracle.change(self.nanos, (node(index), position), CopyState::Damaged);
        self.note(|| format!("corrupt {:?} {position:?}", node(index)));
        Some(position)
    }
}
