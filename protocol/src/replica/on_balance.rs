//! Moves data away from this node if it accepts more than its share, or if it is short of disk or of a budget.
//!
//! Both only change the placement: a [release](crate::member::MemberRow::has_released) through the member table, and
//! [shedding](super::shedding) through a policy, which spreads even if the disk is full. Repair and handover move the data.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Replica;
use super::expiry::is_past_elsewhere;
use super::interface::DiskState;
use super::progress::Remaining;
use super::shedding::{Pressure, ROOM_PERCENT, SHORT_PERCENT, Shedding};
use crate::member::{MemberRow, MemberState};
use crate::placement;
use crate::segment::SegmentId;
use crate::time::Instant;

/// The measurements and timers of this module.
#[derive(Debug, Default)]
pub(super) struct Balance {
    /// From the last [`Input::Space`](super::Input::Space).
    disk_percent: u32,
    /// The fullest budget at the last tick.
    budget_percent: u32,
    /// Since when this node has had a reason to release its segments.
    burdened_since: Option<Instant>,
    shedding: Shedding,
    /// The digest of the policies that placement reflects.
    policies: [u8; 16],
}

/// How full a node is, in percent. Values are rounded down to multiples of five, and to zero below one half, so that they
/// rarely change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fill {
    /// The records in relation to what the disk can hold of them.
    pub disk: u8,
    /// The fullest budget of a retention class.
    pub budget: u8,
}

/// How this node takes part in placement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BalanceStatus {
    /// Whether the node keeps its own segments only if placement chooses it.
    pub has_released: bool,
    /// The percentage of its share that the node has shed.
    pub shed_percent: u8,
    /// Size of the segments that the node has without being their holder, unless they have expired for the holders.
    pub moving_bytes: u64,
    /// The batches that this node hands over, and that their holders have not confirmed yet.
    pub handover: Remaining,
    /// Whether the disk is short, and the node cannot move more data to others.
    pub is_stuck: bool,
}

/// Sizes of this node's segments.
#[derive(Default)]
struct Held {
    own_segments: u64,
    own_raw_bytes: u64,
    others_raw_bytes: u64,
}

impl Replica {
    /// Returns how this node takes part in placement.
    pub fn balance_status(&self) -> BalanceStatus {
        let pressure = self.pressure();
        let has_others = self.members.places().len() > 1;
        BalanceStatus {
            has_released: self.members.mine().has_released(),
            shed_percent: placement::percent(pressure.shed),
            moving_bytes: self.surplus_and_all_bytes().0,
            handover: self.handover.progress.remaining(self.context.now.instant),
            is_stuck: has_others && self.placed_disk_percent() >= SHORT_PERCENT && !pressure.must_shed(),
        }
    }

    pub(super) fn on_space(&mut self, stored_bytes: u64, free_bytes: u64) {
        let capacity = u128::from(stored_bytes) + u128::from(free_bytes);
        self.balance.disk_percent = (100 * u128::from(stored_bytes)).checked_div(capacity).unwrap_or(100) as u32;
    }

    /// Returns the fill to announce.
    pub(super) fn fill(&self) -> Fill {
        let round = |percent: u32| if percent < 50 { 0 } else { (percent.min(100) / 5 * 5) as u8 };
        Fill { disk: round(self.balance.disk_percent), budget: round(self.balance.budget_percent) }
    }

    /// Applies the shedding of all members to the placement.
    pub(super) fn follow_shedding(&mut self) {
        let policies = self.policies.table();
        if std::mem::replace(&mut self.balance.policies, policies.digest()) != policies.digest() {
            let change = self.members.set_shed(placement::shed_by(policies));
            self.on_table_changed(change);
        }
    }

    pub(super) fn tick_balance(&mut self) {
        self.balance.budget_percent = self.budget_percent();
        let pressure = self.pressure();
        let is_burdened = self.is_burdened();
        let since = &mut self.balance.burdened_since;
        *since = since.or(Some(self.context.now.instant)).filter(|_| is_burdened);
        let patience = self.context.config.seal_after.min(BURDENED_MAX);
        let must_release = since.is_some_and(|since| self.context.ago(since) >= patience) || pressure.shed > 0;
        if must_release && !self.members.mine().has_released() && self.may_move() {
            self.release();
        }
        let Some(pause) = self.context.config.shed_pause else { return };
        let shed = self.balance.shedding.tick(&self.context, pause, pressure);
        if shed != pressure.shed && !planted!(NeverSheds) {
            let row = placement::shedding(self.policies.table(), self.context.id, shed, self.context.certain());
            self.policies.change(&mut self.context, &self.members, row.as_slice());
        }
    }

    /// Tells whether this node is about to shed segments because of a budget, so that it must not evict any yet.
    pub(super) fn sheds_for_budget(&self) -> bool {
        let movable_percent = self.movable_budget_percent(self.budget_percent());
        Pressure { movable_percent, ..self.pressure() }.must_shed()
    }

    fn release(&mut self) {
        self.change_mine(MemberRow::release);
        self.members.tell_all_when_published();
    }

    /// Tells whether this node holds more of its own segments than it would after a release. If all members accept the same,
    /// each holds `copies - 1` times as much for others as for itself. Small segments weigh less, because each costs a row in
    /// every survey after a release.
    fn is_burdened(&self) -> bool {
        let (config, mine) = (&self.context.config, self.members.mine());
        if mine.has_released() || !self.members.has_others() {
            return false;
        }
        let held = self.held();
        let share = held.others_raw_bytes / u64::from(config.copies.saturating_sub(1).max(1));
        let slack = 2 * config.spread_bytes + held.own_segments * (config.spread_bytes / 64);
        held.own_segments > 0 && (mine.weight == 0 || held.own_raw_bytes > share + share / 2 + slack)
    }

    fn held(&self) -> Held {
        let mut held = Held::default();
        for (_, placed) in self.facts().placed() {
            held.own_segments += placed.own_segments;
            held.own_raw_bytes += placed.own_raw_bytes;
            held.others_raw_bytes += placed.others_raw_bytes;
        }
        held
    }

    /// Tells whether this node knows its state well enough to change the placement.
    fn may_move(&self) -> bool {
        self.stop.is_none()
            && self.members.mine().state == MemberState::Joined
            && self.members.is_mine_published()
            && self.segments.is_loaded()
    }

    fn pressure(&self) -> Pressure {
        let (disk, budget) = (self.placed_disk_percent(), self.balance.budget_percent);
        let movable_disk = if disk >= SHORT_PERCENT && self.can_shed(|fill| fill.disk) { disk } else { 0 };
        Pressure {
            shed: self.members.shed_of(self.context.id),
            percent: self.disk_percent().max(budget),
            movable_percent: movable_disk.max(self.movable_budget_percent(budget)),
        }
    }

    fn movable_budget_percent(&self, percent: u32) -> u32 {
        if percent >= SHORT_PERCENT && self.can_shed(|fill| fill.disk.max(fill.budget)) { percent } else { 0 }
    }

    /// Tells whether most other members have room, and enough of them for all copies of a segment.
    fn can_shed(&self, percent: impl Fn(Fill) -> u8) -> bool {
        let (members, me) = (&self.members, self.context.id);
        let others = || members.places().iter().filter(|place| place.node != me && place.weight > 0);
        let able = others().filter_map(|place| members.peer(place.node)).filter(|peer| peer.is_able());
        let roomy = able.filter(|peer| u32::from(percent(peer.said.fill)) < ROOM_PERCENT).count();
        let has_room = roomy >= usize::from(self.context.config.copies) && 2 * roomy > others().count();
        has_room && self.context.config.shed_pause.is_some() && self.may_move()
    }

    /// A quota can end before the free space does.
    fn disk_percent(&self) -> u32 {
        if self.disk.state() == DiskState::Full { 100 } else { self.balance.disk_percent }
    }

    /// Returns how full a short disk will be without surplus copies.
    fn placed_disk_percent(&self) -> u32 {
        let percent = self.disk_percent();
        if percent < SHORT_PERCENT {
            return percent;
        }
        let (surplus, all) = self.surplus_and_all_bytes();
        (u64::from(percent) * (all - surplus) / all.max(1)) as u32
    }

    /// Returns the size of the copies that will move to their holders, and that of all segments. Holders refuse a segment
    /// that has expired for them, so it stays here for as long as this node doubts its clock.
    fn surplus_and_all_bytes(&self) -> (u64, u64) {
        let (facts, context) = (self.facts(), &self.context);
        let moves =
            |id: &SegmentId| !facts.is_holder(id, context.id) && !is_past_elsewhere(context, id.class(), id.window);
        let moving = self.surplus().into_iter().filter(moves).filter_map(|id| self.segments.find(&id));
        (moving.map(|segment| segment.disk_bytes()).sum(), self.stored_bytes())
    }
}

/// Maximum time for which a node is burdened before it releases its segments. Copies for others can arrive meanwhile.
const BURDENED_MAX: Duration = Duration::from_secs(30);
