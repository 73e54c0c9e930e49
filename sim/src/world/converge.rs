//! Checks whether the mesh has converged: all nodes have the same member table, and all holders of each segment have
//! the same batches.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logmesh_protocol::archive::Hour;
use logmesh_protocol::deletion::Deletion;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::Replica;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::time::Timestamp;

use super::World;
use crate::host::Host;

impl World {
    /// Runs the simulation until the mesh has converged or the time `most` has passed. Returns the time that
    /// convergence took, or the reason why the mesh has not converged.
    pub fn converge_within(&mut self, most: Duration) -> Result<Duration, String> {
        let begin = self.nanos;
        loop {
            let why = self.divergence();
            let passed = Duration::from_nanos(self.nanos - begin);
            match why {
                None => return Ok(passed),
                Some(why) if passed >= most => return Err(format!("not converged after {passed:?}: {why}")),
                Some(_) => self.run_for(Duration::from_millis(500)),
            }
        }
    }

    /// Returns why the mesh has not converged, or `None` if it has.
    pub fn divergence(&self) -> Option<String> {
        let running: Vec<_> = self.hosts.values().filter_map(|host| Some((host.id, host.replica.as_ref()?))).collect();
        let (_, first) = running.first()?;
        if running.iter().any(|(_, replica)| replica.members_table().digest() != first.members_table().digest()) {
            return Some("member tables differ".into());
        }
        let mut members = running.iter().filter(|(node, _)| first.members_table().is_member(*node));
        // Delete requests whose data has expired are ignored, because a node that doubts its clock keeps them longer.
        let (config, latest) = (&self.spec.config, self.latest());
        let is_over = |row: &Deletion| row.expires(config.retention, config.clock_skew_max) <= latest;
        let holding = |replica: &Replica| -> Vec<_> {
            let rows = replica.deletions().rows().filter(|row| !is_over(row));
            rows.map(|row| (row.id(), row.is_cancelled)).collect()
        };
        let deleted = members.next().map(|(_, replica)| holding(replica));
        if members.any(|(_, replica)| Some(holding(replica)) != deleted) {
            return Some("deletion tables differ".into());
        }
        if running.iter().any(|(_, replica)| replica.policies().digest() != first.policies().digest()) {
            return Some("policy tables differ".into());
        }
        if running.iter().any(|(_, replica)| replica.level() != first.level()) {
            return Some("levels differ".into());
        }
        // Segments that are about to expire may differ, because nodes do not compare them.
        let lives = |segment: &SegmentId| !self.is_expiring(segment);
        let mut found: BTreeMap<SegmentId, BTreeMap<NodeId, _>> = BTreeMap::new();
        let mut holders: BTreeMap<SegmentId, BTreeSet<NodeId>> = BTreeMap::new();
        for (node, replica) in &running {
            for (segment, seqs) in replica.quarantined().into_iter().filter(|(segment, _)| lives(segment)) {
                // Batches without an intact copy on any disk remain quarantined, because no node can repair them.
                if seqs.iter().any(|seq| self.hosts.values().any(|host| host.disk.has_intact(segment, seq))) {
                    return Some(format!("{node:?} has not repaired {seqs:?} of {segment:?}"));
                }
            }
            let held = replica.segments().into_iter().filter(|status| !status.held.is_empty());
            for status in held.filter(|status| lives(&status.segment)) {
                holders.entry(status.segment).or_default().extend(status.holders);
                found.entry(status.segment).or_default().insert(*node, (status.held, status.root));
            }
        }
        // If all members are leaving, segments have no holders.
        for (segment, found) in found.into_iter().filter(|(segment, _)| !holders[segment].is_empty()) {
            let mut kept: BTreeSet<_> = holders[&segment].iter().map(|holder| found.get(holder)).collect();
            if kept.len() > 1 || kept.pop_first().flatten().is_none_or(|(_, root)| root.is_none()) {
                return Some(format!("{segment:?}: holders {:?}, held {found:?}", holders[&segment]));
            }
        }
        None
    }

    /// Describes a batch that is corrupt on one disk and intact on another. Returns `None` if there is none.
    pub fn corrupted(&self) -> Option<String> {
        let running = self.hosts.values().filter(|host| host.replica.is_some());
        let corrupt = running.flat_map(|host| host.disk.corrupted().map(|position| (host.id, position)));
        let is_elsewhere = |(segment, seq)| self.hosts.values().any(|host| host.disk.has_intact(segment, seq));
        let mut corrupt = corrupt.filter(|(_, position)| is_elsewhere(*position));
        corrupt.next().map(|(id, position)| format!("{position:?} is still corrupt on the disk of {id:?}"))
    }

    /// Returns the number of segments on each running node.
    pub fn segment_counts(&self) -> impl Iterator<Item = usize> {
        self.hosts.values().filter_map(|host| Some(host.replica.as_ref()?.segments().len()))
    }

    /// Checks the contents of all disks.
    pub fn check(&mut self) {
        self.expire();
        self.oracle.check_disks(&self.hosts);
    }

    /// Marks segments as expired when their retention has passed. Hosts with wrong clocks are ignored.
    pub(super) fn expire(&mut self) {
        for (class, first) in self.first_kept(self.latest()) {
            self.oracle.expire(class, first);
        }
    }

    /// Returns whether a segment is so close to its expiry that a node may already have deleted it, or whether nodes offload it.
    pub fn is_expiring(&self, segment: &SegmentId) -> bool {
        let config = &self.spec.config;
        let soon = self.latest().saturating_add(config.clock_skew_max);
        let is_gone = self.oracle.is_expired(segment) || self.bucket.is_offloading(Hour::of(segment));
        segment.is_expired(soon, self.retention(segment.class())) || is_gone
    }

    /// Returns the latest time on any host's clock. Clocks with a larger error than `clock_skew_max` are ignored.
    pub(super) fn latest(&self) -> Timestamp {
        let truth = self.hosts.values().next().map_or(Timestamp::MIN, |host| host.clock.correct_time(self.nanos));
        let right = self.hosts.values().filter(|host| self.has_right_clock(host));
        right.map(|host| host.now(self.nanos).timestamp).fold(truth, Timestamp::max)
    }

    /// Returns whether the error of a host's wall clock is within `clock_skew_max`.
    pub(super) fn has_right_clock(&self, host: &Host) -> bool {
        Duration::from_nanos(host.clock.skew(self.nanos).unsigned_abs()) <= self.spec.config.clock_skew_max
    }
}
