//! Decides which members count as departed because they have been away for too long. The decision is a pure function of
//! what a node and its peers have observed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{MEMBERS_MAX, MemberRow, MemberState, MemberTable};
use crate::id::NodeId;

/// Returns the members that have been away for at least `depart_after`. `away` lists, in order of ids, how long each
/// member has been away by this node's clock. Nodes tell each other their results in repair rounds, because
/// [`departures`] removes a member only if enough other members agree.
pub fn overdue(away: impl IntoIterator<Item = (NodeId, Duration)>, depart_after: Duration) -> Vec<NodeId> {
    away.into_iter().filter(|(_, away)| *away >= depart_after).map(|(node, _)| node).collect()
}

/// Returns the members that count as overdue early, so that new nodes can still join: as many as the table has beyond
/// [`MEMBERS_CROWDED`]. They have stopped cleanly or have weight 0, and have been away longest, and for `away_min` at least.
pub fn crowding(
    table: &MemberTable,
    away: impl IntoIterator<Item = (NodeId, Duration)>,
    away_min: Duration,
) -> Vec<NodeId> {
    let excess = table.members().count().saturating_sub(MEMBERS_CROWDED);
    if excess == 0 {
        return Vec::new();
    }
    let may_go = |node| table.row(node).is_some_and(|row| row.is_stopped() || row.weight == 0);
    let mut away: Vec<_> = away.into_iter().filter(|(node, away)| *away >= away_min && may_go(*node)).collect();
    away.sort_by_key(|(node, away)| (Reverse(*away), *node));
    away.into_iter().take(excess).map(|(node, _)| node).collect()
}

/// What a node has observed about absent members.
#[derive(Clone, Copy, Debug)]
pub struct Observed<'a> {
    /// The members that are [`overdue`] on this node.
    pub overdue: &'a [NodeId],
    /// For each of them, the number of members that agree and may vote, including this node.
    pub opinions: &'a BTreeMap<NodeId, usize>,
    /// The members that departed within the last `depart_after`.
    pub recent: &'a BTreeSet<NodeId>,
    /// By how many percent the data can grow on the running member that has the least room.
    pub room_percent: u32,
}

/// Returns the members that depart now. Only [`overdue`] members depart:
///
/// - A member of weight 0 departs at once, because it holds no copies for others. The other rules do not count it.
/// - A member that has stopped cleanly departs if the others have room for its share, and for the shares of those that
///   departed within the last `depart_after`. It has said itself that it is down, so no other member must agree.
/// - Any other member departs if at least half of the members agree, not counting those that have stopped cleanly. Within any
///   period of `depart_after`, at most a tenth of the members can depart this way, but at least one.
///
/// If the mesh has several zones, the last member of a zone stays if the zone had two or more members when the period
/// began.
///
/// Members are considered in order of their ids, so that nodes that decide at the same time reach the same decision.
/// Those that did not stop cleanly come first, because their data may lack copies.
pub fn departures(table: &MemberTable, observed: &Observed<'_>) -> Vec<NodeId> {
    let weighted = || table.rows().filter(|row| row.weight > 0);
    let then = || weighted().filter(|row| row.state.is_member() || observed.recent.contains(&row.node));
    let lost = then().filter(|row| row.state == MemberState::Departed).count();
    let mut quota = ((weighted().filter(|row| row.state.is_member()).count() + lost) / 10).max(1).saturating_sub(lost);
    let voters = table.members().filter(|row| row.may_vote()).count();
    let weight = |row: &MemberRow| u64::from(row.weight);
    let (weight_then, mut weight_now) = (then().map(weight).sum::<u64>(), table.members().map(weight).sum::<u64>());
    let mut zones = Zones::of(then());
    let mut overdue: Vec<_> = observed.overdue.iter().filter_map(|node| table.row(*node)).collect();
    overdue.sort_by_key(|row| row.is_stopped());
    let mut departing = Vec::new();
    for row in overdue.into_iter().filter(|row| row.state.is_member()) {
        if row.weight == 0 {
            departing.extend((row.is_stopped() || !planted!(KilledShortLivedStay)).then_some(row.node));
            continue;
        }
        let has_room = 100 * weight_then <= (weight_now - weight(row)) * (100 + u64::from(observed.room_percent));
        let is_free = row.is_stopped() && has_room && !planted!(StoppedStay);
        let is_agreed = observed.opinions.get(&row.node).is_some_and(|count| 2 * count >= voters);
        let is_within_quota = is_agreed && quota > 0 && !row.is_stopped();
        if (is_free || is_within_quota) && zones.remove(&row.zone) {
            quota -= usize::from(!is_free);
            weight_now -= weight(row);
            departing.push(row.node);
        }
    }
    departing
}

impl MemberRow {
    /// Returns whether the node's opinion counts for departures: it is a member, holds copies, and has not stopped.
    pub(crate) fn may_vote(&self) -> bool {
        self.state.is_member() && self.weight > 0 && !self.is_stopped()
    }
}

/// The number of members in each zone: now, and when the period began.
struct Zones<'a>(BTreeMap<&'a str, (usize, usize)>);

impl<'a> Zones<'a> {
    /// `rows` are the members at the beginning of the period.
    fn of(rows: impl Iterator<Item = &'a MemberRow>) -> Self {
        let mut zones: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
        for row in rows {
            let (now, then) = zones.entry(&row.zone).or_default();
            *now += usize::from(row.state.is_member());
            *then += 1;
        }
        Self(zones)
    }

    /// Removes a member of `zone`, unless it must stay. Returns whether it was removed.
    fn remove(&mut self, zone: &str) -> bool {
        let is_only = self.0.len() < 2;
        let counts = self.0.get_mut(zone).filter(|(now, then)| is_only || *now > 1 || *then == 1);
        counts.map(|(now, _)| *now -= 1).is_some()
    }
}

/// Number of members beyond which some depart early. Gossip cannot carry this many running nodes.
pub const MEMBERS_CROWDED: usize = MEMBERS_MAX * 3 / 4;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{any, prop_assert, proptest};

    use super::*;
    use crate::id::Boot;
    use crate::member::Mark;

    const DAY: Duration = Duration::from_secs(86_400);

    fn node(number: u16) -> NodeId {
        let mut key = [0; 32];
        key[..2].copy_from_slice(&number.to_be_bytes());
        NodeId::from_bytes(key)
    }

    fn table<'a>(zones: impl IntoIterator<Item = &'a str>) -> MemberTable {
        let row = |(number, zone): (u16, &str)| {
            MemberRow::joining(node(number), 1, Boot::from_bytes([1; 16]), zone.into(), 1)
        };
        let mut table = MemberTable::new();
        table.merge((0..).zip(zones).map(row));
        table
    }

    proptest! {
        #[test]
        fn departures_never_exceed_their_limits(
            zones in vec(0u8..4, 1..40), away in vec(any::<bool>(), 40), votes in vec(0usize..40, 40), past in vec(0u8..12, 40)
        ) {
            let mut table = table(zones.iter().map(|zone| ["a", "b", "c", "d"][usize::from(*zone)]));
            let recent: BTreeSet<NodeId> = (0..zones.len() as u16).filter(|number| past[usize::from(*number)] == 0).map(node).collect();
            recent.iter().for_each(|node| _ = table.depart(*node));
            let away = (0..40).filter(|number| away[usize::from(*number)]).map(|number| (node(number), DAY));
            let overdue = overdue(away, DAY);
            let opinions = (0..40).map(|number| (node(number), votes[usize::from(number)])).collect();
            let count = table.members().count();
            let observed = Observed { overdue: &overdue, opinions: &opinions, recent: &recent, room_percent: 0 };
            let departing = departures(&table, &observed);
            prop_assert!(departing.is_empty() || departing.len() + recent.len() <= (zones.len() / 10).max(1));
            for node in &departing {
                prop_assert!(overdue.contains(node) && 2 * opinions[node] >= count && table.is_member(*node));
                let zone = &table.row(*node).unwrap().zone;
                let gone = |row: &MemberRow| departing.contains(&row.node) || recent.contains(&row.node);
                let zone_rows: Vec<_> = table.rows().filter(|row| row.zone == *zone).collect();
                let lone = zone_rows.len() == 1;
                let one_zone = table.rows().all(|row| row.zone == *zone);
                prop_assert!(lone || one_zone || !zone_rows.into_iter().all(gone));
            }
        }
    }

    /// Checks which members depart. `zones` has the zone of each member. `away` lists the absent members, each with the
    /// number of days since it went away. `opinions` is the number of members that consider an absent member departed.
    fn check(zones: &[&str], away: &[(u16, u32)], opinions: usize, recent: &[u16], departing: &[u16]) {
        let mut table = table(zones.iter().copied());
        recent.iter().for_each(|number| assert!(table.depart(node(*number))));
        let away: BTreeMap<_, _> = away.iter().map(|(number, days)| (node(*number), DAY * *days)).collect();
        let overdue = overdue(away, DAY);
        let opinions = (0..zones.len() as u16).map(|number| (node(number), opinions)).collect();
        let recent = recent.iter().map(|number| node(*number)).collect();
        let found =
            departures(&table, &Observed { overdue: &overdue, opinions: &opinions, recent: &recent, room_percent: 0 });
        assert_eq!(found, departing.iter().map(|number| node(*number)).collect::<Vec<_>>());
    }

    /// Returns the members that depart. Those from `first_stopped` on have stopped cleanly. Two members agree on `overdue`.
    fn departing(zones: &[&str], first_stopped: usize, overdue: &[u16], room_percent: u32) -> Vec<u16> {
        let mut table = table(zones.iter().copied());
        let stop = |row: &MemberRow| MemberRow { mark: Some(Mark::Stopped([1; 16])), ..row.clone() };
        table.merge(table.rows().skip(first_stopped).map(stop).collect::<Vec<_>>());
        let nodes: Vec<NodeId> = overdue.iter().copied().map(node).collect();
        let (opinions, recent) = (&nodes.iter().map(|node| (*node, 2)).collect(), &BTreeSet::new());
        let found = departures(&table, &Observed { overdue: &nodes, opinions, recent, room_percent });
        overdue.iter().copied().filter(|number| found.contains(&node(*number))).collect()
    }

    #[test]
    fn stopped_members_need_room_but_no_quota_and_have_no_vote() {
        assert_eq!(departing(&[""; 6], 2, &[2, 3, 4, 5], 200), [2, 3, 4, 5]);
        assert_eq!(departing(&[""; 6], 2, &[2, 3, 4, 5], 50), [2, 3]);
        assert_eq!(departing(&["a", "a", "b", "b", "b"], 2, &[2, 3, 4], u32::MAX), [2, 3]);
        assert_eq!(departing(&[""; 9], 3, &[2], 0), [2]);
        assert!(departing(&[""; 9], 5, &[2], 0).is_empty());
    }

    #[test]
    fn members_of_weight_0_need_no_quota_have_no_vote_and_do_not_stand_for_a_zone() {
        let mut table = table(["a", "a", "b", "b", "b", "b", "b", "b"]);
        let light = |row: &MemberRow| MemberRow { weight: 0, incarnation: 2, ..row.clone() };
        table.merge(table.rows().skip(4).map(light).collect::<Vec<_>>());
        let departing = |table: &MemberTable, overdue: &[NodeId]| {
            let (opinions, recent) = (&overdue.iter().map(|node| (*node, 2)).collect(), &BTreeSet::new());
            departures(table, &Observed { overdue, opinions, recent, room_percent: u32::MAX })
        };
        let overdue = [3, 4, 5, 6, 7].map(node);
        assert_eq!(departing(&table, &overdue), overdue);
        let stop =
            |number| MemberRow { mark: Some(Mark::Stopped([1; 16])), ..table.row(node(number)).unwrap().clone() };
        table.merge([stop(2), stop(3)]);
        assert_eq!(departing(&table, &[node(2), node(3)]), [node(2)]);
    }

    #[test]
    fn stopped_members_depart_early_before_the_table_is_full() {
        let away = || (0..40).map(|number| (node(number), Duration::from_secs(number.into())));
        let early = |members, away_min| {
            let mut table = table(vec![""; members]);
            let stop = |row: &MemberRow| MemberRow { mark: Some(Mark::Stopped([1; 16])), ..row.clone() };
            table.merge(table.rows().take(38).map(stop).collect::<Vec<_>>());
            crowding(&table, away(), Duration::from_secs(away_min))
        };
        assert_eq!(early(MEMBERS_CROWDED, 30), []);
        assert_eq!(early(MEMBERS_CROWDED + 2, 30), [node(37), node(36)]);
        assert_eq!(early(MEMBERS_CROWDED + 2, 37), [node(37)]);
    }

    #[test]
    fn departures_follow_the_rules() {
        let (three, ten, twenty) = (&[""; 3][..], &[""; 10][..], &[""; 20][..]);
        check(three, &[(1, 1)], 2, &[], &[1]);
        check(three, &[(1, 0)], 2, &[], &[]);
        check(three, &[(1, 1)], 1, &[], &[]);
        check(&[""; 2], &[(1, 1)], 1, &[], &[1]);
        // In one period, at most a tenth of the members depart, or one member of a small mesh.
        check(three, &[(1, 1), (2, 1)], 2, &[], &[1]);
        check(ten, &[(1, 1)], 9, &[2], &[]);
        check(twenty, &[(3, 2), (1, 1), (2, 3)], 10, &[], &[1, 2]);
        check(twenty, &[(3, 2), (1, 1), (2, 3)], 10, &[9], &[1]);
        // A whole zone never departs in one period, unless it has a single member.
        let racks = &["a", "a", "b", "b", "c"].repeat(4)[..];
        check(&[&["d", "d"], racks].concat(), &[(0, 1), (1, 1)], 22, &[], &[0]);
        check(&[&["d", "d"], racks].concat(), &[(1, 1)], 22, &[0], &[]);
        check(&["a", "b", "c"], &[(1, 1)], 2, &[], &[1]);
    }
}
