//! Tells hosts how full their disks are. Checks that short nodes move data and do not take it back too early, and that
//! holders share a search.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_protocol::id::NodeId;
use logmesh_protocol::member::{MemberRow, MemberState};
use logmesh_protocol::placement::{self, Place, SHARES};
use logmesh_protocol::query::{Peers, Query, Step};
use logmesh_protocol::replica::{Input, Replica};
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::time::{TimeRange, Timestamp};

use super::{ScheduledEvent, World, node};

/// The disks that have a size.
#[derive(Default)]
pub(super) struct Capacities {
    batches: BTreeMap<u16, u64>,
    /// For each host, the part that it shed at the last measurement, and the percentage that it was told then.
    last: BTreeMap<u16, (u8, u64)>,
}

impl World {
    pub(super) fn set_capacity(&mut self, index: u16, batches: u32) {
        let is_first = self.capacities.batches.is_empty();
        self.capacities.batches.insert(index, u64::from(batches));
        if is_first {
            self.measure_disks();
        }
    }

    /// Returns how full the disk of a host is, or 0 if it has no size. It accepts batches beyond 100 %.
    pub fn disk_percent(&self, index: u16) -> u64 {
        let stored = || self.hosts[&node(index)].disk.ids().count() as u64;
        self.capacities.batches.get(&index).map_or(0, |batches| 100 * stored() / batches)
    }

    /// Tells the hosts how full their disks are. Each batch counts as one byte.
    pub(super) fn measure_disks(&mut self) {
        self.schedule(MEASURE_EVERY, ScheduledEvent::MeasureDisks);
        for (index, batches) in self.capacities.batches.clone() {
            let (host, percent) = (&self.hosts[&node(index)], self.disk_percent(index));
            let Some(replica) = &host.replica else {
                self.capacities.last.remove(&index);
                continue;
            };
            let (shed, stored_bytes) =
                (place_of(replica).map_or(0, |place| place.shed), host.disk.ids().count() as u64);
            let last = self.capacities.last.insert(index, (shed, percent));
            // A restart can lose the latest policies.
            let is_placed = place_of(replica).is_some() && host.starts == 1;
            if is_placed && last.is_some_and(|(before, was)| shed < before && was.min(percent) > CALM_PERCENT) {
                self.oracle
                    .broken
                    .push(format!("data does not move back and forth: {:?} is {percent} % full", host.id));
            }
            self.send_input(index, Input::Space { stored_bytes, free_bytes: batches.saturating_sub(stored_bytes) });
        }
    }

    /// Describes a node that is short of disk and keeps its data although all others have room.
    pub fn unmoved(&self) -> Option<String> {
        // A node with a clock in doubt keeps expired batches, which no other node takes.
        let is_short = |index: &u16| {
            let stored = self.hosts[&node(*index)].disk.ids().filter(|(id, ..)| !self.oracle.is_expired(id));
            self.capacities.batches.get(index).is_some_and(|most| 100 * stored.count() as u64 / most >= SHORT_PERCENT)
        };
        let short = self.indices().find(is_short)?;
        let replica = self.hosts[&node(short)].replica.as_ref().filter(|it| it.row().state == MemberState::Joined)?;
        let has_room = |place: &Place| {
            let host = &self.hosts[&place.node];
            host.replica.is_some() && host.announced.fill.disk == 0
        };
        let mut others = replica.members_table().placed();
        others.retain(|place| place.node != replica.id() && place.weight > 0);
        let can_move = others.len() >= usize::from(self.spec.config.copies) && others.iter().all(has_room);
        let keeps = place_of(replica)?.shed < SHARES - 1 && self.capacities.last.contains_key(&short);
        (can_move && keeps).then(|| format!("{:?} is short of disk, and the others have room", replica.id()))
    }

    /// Returns the segments that each node would scan in place of their origins, if all running hosts answered.
    pub fn assigned(&self, index: u16) -> BTreeMap<NodeId, Vec<SegmentId>> {
        let (host, range) = (&self.hosts[&node(index)], TimeRange { start: Timestamp::MIN, end: Timestamp::MAX });
        let Some(replica) = &host.replica else { return BTreeMap::new() };
        let (mut query, mut step) =
            Query::new(range, self.spec.config.copies, Peers::of(replica, host.now(self.nanos)));
        while let Step::Survey { nodes, except } = step {
            for other in nodes.iter().filter_map(|node| self.hosts[node].replica.as_ref()) {
                query.on_survey(
                    other.id(),
                    other.members_table().rows().cloned().collect(),
                    other.survey(&range, &except),
                );
            }
            step = query.next_step();
        }
        let Step::Scan(orders) = step else { unreachable!("scans follow the surveys") };
        orders.into_iter().map(|(node, order)| (node, order.assigned.into_iter().map(|(id, _)| id).collect())).collect()
    }

    /// Checks an idle mesh: no node could pass on each of its segments of a released origin and window to a holder that
    /// scans at least two fewer.
    pub fn check_sharing(&self) -> Result<(), String> {
        let Some(index) = self.indices().find(|index| self.is_up(*index)) else { return Ok(()) };
        let replica = self.hosts[&node(index)].replica.as_ref().expect("the host is up");
        let has_released =
            |id: &SegmentId| replica.members_table().row(id.origin()).is_some_and(MemberRow::has_released);
        let mut groups: BTreeMap<_, BTreeMap<NodeId, Vec<SegmentId>>> = BTreeMap::new();
        for (node, segments) in self.assigned(index) {
            for id in segments.into_iter().filter(has_released) {
                groups.entry((id.window, id.origin())).or_default().entry(node).or_default().push(id);
            }
        }
        let places = places_of(replica);
        for scans in groups.values() {
            let count = |node: &NodeId| scans.get(node).map_or(0, Vec::len);
            for (node, segments) in scans {
                let can_pass = |id: &SegmentId| {
                    let is_equal = |other: &NodeId| self.hosts[other].disk.held(*id) == self.hosts[node].disk.held(*id);
                    let holders = placement::holders(id, &places, self.spec.config.copies);
                    holders.iter().all(is_equal) && holders.iter().any(|other| count(other) + 2 <= segments.len())
                };
                // Expiring segments count as load, but some holders may have deleted them.
                if segments.iter().all(|id| !self.is_expiring(id) && can_pass(id)) {
                    return Err(format!("holders share a search: {node:?} scans {segments:?}"));
                }
            }
        }
        Ok(())
    }
}

/// Returns the members as a node places segments on them.
pub(super) fn places_of(replica: &Replica) -> Vec<Place> {
    placement::places(replica.members_table(), &placement::shed_by(replica.policies()))
}

fn place_of(replica: &Replica) -> Option<Place> {
    places_of(replica).into_iter().find(|place| place.node == replica.id())
}

const MEASURE_EVERY: Duration = Duration::from_secs(1);
/// A node that is this full must move data.
const SHORT_PERCENT: u64 = 90;
/// A node that is fuller must not take segments back.
const CALM_PERCENT: u64 = 70;
