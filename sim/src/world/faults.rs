//! Injects faults.

use std::time::Duration;

use logmesh_protocol::mesh_settings::MeshSettings;
use logmesh_protocol::replica::{DiskState, Input};

use super::{World, node};
use crate::network::nanos;
use crate::spec::{DiskFailure, Fault};

impl World {
    /// Injects a fault now.
    pub fn inject(&mut self, fault: &Fault) {
        self.note(|| format!("{fault:?}"));
        match fault {
            Fault::Cut { from, to, both_ways } => {
                self.for_each_pair(from, to, |world, from, to| {
                    world.network.cut(from, to);
                    if *both_ways {
                        world.network.cut(to, from);
                    }
                });
            }
            Fault::Heal { from, to } => self.for_each_pair(from, to, |world, from, to| {
                world.network.restore(from, to);
                world.network.restore(to, from);
            }),
            Fault::Bucket { nodes, fault } => self.fail_bucket(nodes, *fault),
            Fault::HealAll => self.network.heal(),
            Fault::Flap { from, to, period, down } => {
                let now = self.nanos;
                self.for_each_pair(from, to, |world, from, to| {
                    world.network.flap((from, to), now, *period, *down);
                    world.network.flap((to, from), now, *period, *down);
                });
            }
            Fault::SlowLink { from, to, quality } => self.for_each_pair(from, to, |world, from, to| {
                world.network.change(from, to, *quality);
                world.network.change(to, from, *quality);
            }),
            Fault::Loss { lost_per_mille, duplicated_per_mille } => {
                self.network.loss_per_mille = u32::from(*lost_per_mille);
                self.network.duplicated_per_mille = u32::from(*duplicated_per_mille);
            }
            other => self.inject_node_fault(other),
        }
    }

    fn for_each_pair(
        &mut self,
        from: &[u16],
        to: &[u16],
        mut change: impl FnMut(&mut Self, logmesh_protocol::id::NodeId, logmesh_protocol::id::NodeId),
    ) {
        for (one, other) in from.iter().flat_map(|one| to.iter().map(move |other| (*one, *other))) {
            if one != other {
                change(self, node(one), node(other));
            }
        }
    }

    fn inject_node_fault(&mut self, fault: &Fault) {
        match *fault {
            Fault::Crash { node } if self.is_up(node) => self.crash(node),
            Fault::CrashAt { node, moment } => self.set_crash_point(node, moment),
            Fault::Start { node } | Fault::Join { node } if !self.is_up(node) => self.start(node),
            Fault::WipeDisk { node } => {
                if self.is_up(node) {
                    self.crash(node);
                }
                self.wipe(node);
            }
            Fault::LoseStore { node } => self.lose_store(node),
            Fault::AcceptLoss { node } => self.accept_loss(node),
            Fault::TakeImage { node } => self.take_image(node),
            Fault::SwapImage { node } => self.swap_image(node),
            Fault::CloneDisk { node, from } => self.clone_disk(from, node),
            Fault::FlipBits { node, batches } => (0..batches).for_each(|_| _ = self.corrupt(node)),
            Fault::Leave { node: index } => {
                self.removal_requested.insert(node(index));
                self.budgets.on_moved(self.nanos);
                self.send_input(index, Input::Leave);
            }
            Fault::Stop { node } => {
                self.stop_duties(node);
                self.send_input(node, Input::Stop);
            }
            Fault::Forget { node } => self.forget_at_any(node),
            Fault::Replace { node: index, lost } => {
                self.removal_requested.insert(node(lost));
                self.send_input(index, Input::Replace(node(lost)));
            }
            Fault::Delete { node } => self.delete(node),
            Fault::Policy { node, key, removes } => self.change_policy(node, key, removes),
            Fault::DefineClass { node, name, terms } => self.define_class(node, name, terms),
            Fault::Confirm { node, name } => self.confirm_class(node, name),
            Fault::CancelDeletion { node, number } => self.cancel_deletion(node, number),
            Fault::Erase { node, number } => _ = self.erase(node, number),
            Fault::Relocate { node, zone, weight } => {
                self.budgets.on_moved(self.nanos);
                let config = &mut self.host(node).config;
                (config.zone, config.weight) = (zone.to_owned(), weight);
            }
            Fault::Capacity { node, batches } => self.set_capacity(node, batches),
            Fault::SetCopies { copies } => self.set_copies(copies),
            Fault::Crash { .. } | Fault::Start { .. } | Fault::Join { .. } => {}
            ref other => self.inject_local_fault(other),
        }
    }

    /// Injects a fault that affects only the clocks, the disk or the speed of one node.
    fn inject_local_fault(&mut self, fault: &Fault) {
        let now = self.nanos;
        match *fault {
            Fault::SlowNode { node, by } => {
                self.host(node).slowness = nanos(by);
                self.exempt(node, by * 8);
            }
            Fault::Pause { node, time } => {
                // The events that an earlier pause has delayed wait for its end.
                self.hosts.pause(node, self.hosts.paused_until(node).max(now + nanos(time)));
                self.exempt(node, time);
            }
            Fault::SlowDisk { node, quality } => {
                let before = self.host(node).quality;
                self.host(node).quality = quality;
                self.exempt(node, 10 * before.fsync.p99.max(quality.fsync.p99));
            }
            Fault::StallDisk { node, time } => {
                self.host(node).stalled_until = now + nanos(time);
                self.exempt(node, time);
            }
            Fault::FullDisk { node, is_full } => {
                self.host(node).disk.is_full = is_full;
                self.exempt(node, Duration::ZERO);
            }
            Fault::FailDisk { node, failure } => {
                let disk = &mut self.host(node).disk;
                disk.fails_reads |= matches!(failure, DiskFailure::Reads | DiskFailure::Descriptors);
                disk.is_read_only |= matches!(failure, DiskFailure::Writes | DiskFailure::Descriptors);
                disk.has_failed |= failure == DiskFailure::Fsync;
                self.exempt(node, Duration::ZERO);
            }
            Fault::RestoreDisk { node } => {
                self.host(node).disk.clear_faults();
                self.exempt(node, Duration::ZERO);
                if self.host(node).disk.check_writable().is_ok() {
                    self.send_input(node, Input::Disk(DiskState::Writable));
                }
            }
            Fault::SlowDrops { node, by } => self.host(node).drop_slowness = nanos(by),
            Fault::Skew { node, nanos } => {
                self.host(node).clock.set_skew(now, nanos);
                // Pending appends have timestamps from before the clock change. According to the changed clock, they
                // may have expired, so the node may refuse them.
                self.exempt(node, Duration::ZERO);
            }
            Fault::Drift { node, per_million } => self.host(node).clock.set_drift(now, per_million),
            Fault::InstallRelease { node, release } => self.host(node).config.levels = release,
            ref other => unreachable!("{other:?} was dealt with before"),
        }
    }

    /// Allows a node to answer late or to refuse writes for `time`.
    fn exempt(&mut self, index: u16, time: Duration) {
        let until = self.nanos + nanos(time);
        let host = self.host(index);
        host.exempt_until = host.exempt_until.max(until);
    }

    fn set_copies(&mut self, copies: u8) {
        self.budgets.on_moved(self.nanos);
        self.spec.config.copies = copies;
        for index in self.indices() {
            self.host(index).config.copies = copies;
            self.send_input(index, Input::Configure(MeshSettings::configured(&self.spec.config)));
        }
    }

    fn forget_at_any(&mut self, index: u16) {
        let up = self.indices().find(|other| *other != index && self.is_up(*other));
        // `logmesh forget` is only for nodes that are down.
        if let Some(other) = up.filter(|_| !self.is_up(index)) {
            self.removal_requested.insert(node(index));
            self.send_input(other, Input::Forget(node(index)));
        }
    }
}
