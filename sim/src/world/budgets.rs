//! Checks that neither a single node nor moved copies make a disk budget evict.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logmesh_protocol::id::NodeId;
use logmesh_protocol::member::MemberRow;
use logmesh_protocol::placement::{self, Place};
use logmesh_protocol::segment::{Class, SegmentId, Window};

use super::{World, node};
use crate::network::nanos;
use crate::spec::Spec;

/// The placement with which the simulation began. It decides what counts against budgets until the notice period of the
/// first change is over.
pub(super) struct Shares {
    founders: Vec<Place>,
    copies: u8,
    moved_at: Option<u64>,
    /// Classes that an operator has confirmed after a change.
    confirmed: BTreeSet<Class>,
    /// Hosts that may not know this placement.
    unaware: BTreeSet<NodeId>,
}

impl Shares {
    pub(super) fn of(spec: &Spec) -> Self {
        let founders = (0..).map(node).zip(&spec.nodes).filter(|(_, founder)| founder.is_founder);
        let founders = founders.map(|(node, founder)| {
            let (zone, weight) = (spec.links.zone(founder.zone), founder.weight);
            Place::new(node, zone, weight)
        });
        let (confirmed, unaware) = Default::default();
        Self { founders: founders.collect(), copies: spec.config.copies, moved_at: None, confirmed, unaware }
    }

    /// Notes a change that can give nodes more copies.
    pub(super) fn on_moved(&mut self, now: u64) {
        self.moved_at.get_or_insert(now);
    }

    pub(super) fn on_confirmed(&mut self, class: Class) {
        self.confirmed.extend(self.moved_at.map(|_| class));
    }

    pub(super) fn on_share_unknown(&mut self, node: NodeId) {
        self.unaware.insert(node);
    }

    fn may_contain(&self, node: NodeId, segment: &SegmentId) -> bool {
        let is_known =
            !self.unaware.contains(&node) && self.founders.iter().any(|place| place.node == segment.origin());
        !is_known || placement::holders(segment, &self.founders, self.copies).contains(&node)
    }
}

impl World {
    /// Notes if a host knows of a member that sheds or has released its segments. Call it at each announcement of the host.
    pub(super) fn note_moves(&mut self, id: NodeId) {
        let Some(replica) = self.hosts[&id].replica.as_ref().filter(|_| self.budgets.moved_at.is_none()) else {
            return;
        };
        let sheds = placement::shed_by(replica.policies()).values().any(|shed| *shed > 0);
        if sheds || replica.members_table().rows().any(MemberRow::has_released) {
            self.budgets.on_moved(self.nanos.saturating_sub(nanos(ANNOUNCEMENT_DELAY)));
        }
    }

    /// Returns the number of batches that must exceed the budget if the host `by` evicts the window `last` of a class: those
    /// that both it and another host have stored, or those that it has accepted itself.
    pub(super) fn batches_to_evict(&self, by: NodeId, class: Class, last: Window) -> u64 {
        // Clocks drift by less than one percent.
        let notice = nanos(self.spec.config.shorter_retention_after) / 100 * 99;
        let is_over = self.budgets.moved_at.is_some_and(|at| self.nanos >= at + notice)
            || self.budgets.confirmed.contains(&class);
        let (mut stored, mut accepted) = (BTreeMap::<NodeId, u64>::new(), 0);
        let copies = self.oracle.copies_ever().filter(|(id, _)| id.class() == class && id.window >= last);
        for (segment, host) in copies.filter(|(id, host)| is_over || self.budgets.may_contain(*host, id)) {
            *stored.entry(host).or_default() += 1;
            accepted += u64::from(host == by && segment.origin() == by);
        }
        let own = stored.remove(&by).unwrap_or(0);
        let places = self.hosts[&by].replica.iter().flat_map(|replica| replica.members_table().placed());
        let is_alone = places.filter(|place| place.weight > 0).all(|place| place.node == by);
        let other = if is_alone { own } else { stored.into_values().max().unwrap_or(0) };
        own.min(other).max(accepted)
    }
}

/// Maximum time from a change of a host's tables until it announces them.
const ANNOUNCEMENT_DELAY: Duration = Duration::from_secs(1);
