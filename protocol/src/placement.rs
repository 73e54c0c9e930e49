//! Which nodes should hold a segment: its origin, unless that has released its segments, and then others by weighted
//! rendezvous hashing, spread over zones.
//!
//! The same members give the same order on every platform, because the computation uses only integers and no state or
//! clock. Liveness has no influence: a member that is away keeps its place.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::id::NodeId;
use crate::member::MemberTable;
use crate::policy::{PolicyRow, PolicyTable};
use crate::segment::SegmentId;
use crate::time::Timestamp;

/// A member that takes part in placement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The member.
    pub node: NodeId,
    /// The id that is hashed for placement: the member's own, or the `place_key` of the node that it has replaced.
    pub place_key: NodeId,
    /// The departed nodes that the member has replaced, in order; usually none.
    pub replaced: Vec<NodeId>,
    /// Its failure domain.
    pub zone: String,
    /// The member's share of the data, relative to other members. A member with weight 0 holds only what it accepts
    /// itself.
    pub weight: u8,
    /// Those of `node` and `replaced` that [have released](crate::member::MemberRow::has_released) their segments.
    pub released: Vec<NodeId>,
    /// The member is the last choice for this many of every [`SHARES`] segments, because it is short of space.
    pub shed: u8,
}

impl Place {
    /// Returns a member that has replaced, released and shed nothing.
    pub fn new(node: NodeId, zone: String, weight: u8) -> Self {
        Self { node, place_key: node, replaced: Vec::new(), zone, weight, released: Vec::new(), shed: 0 }
    }
}

/// The [`Place::shed`] of each member that sheds.
pub type Shed = BTreeMap<NodeId, u8>;

/// Returns the members that take part in placement, in order of their nodes.
pub fn places(table: &MemberTable, shed: &Shed) -> Vec<Place> {
    let mut places = table.placed();
    places.iter_mut().for_each(|place| place.shed = shed.get(&place.node).copied().unwrap_or(0));
    places
}

/// Reads what the members shed. Ignores malformed rows.
pub fn shed_by(policies: &PolicyTable) -> Shed {
    let read = |(key, value): (&str, &str)| Some((key[SHED_PREFIX.len()..].parse().ok()?, value.parse().ok()?));
    policies.with_prefix(SHED_PREFIX).filter_map(read).filter(|(_, shed)| *shed < SHARES).collect()
}

/// Converts a [`Place::shed`] to percent.
pub fn percent(shed: u8) -> u8 {
    (u32::from(shed) * 100 / u32::from(SHARES)) as u8
}

/// Returns the row that sets what `node` sheds, or none if the table is full.
pub(crate) fn shedding(policies: &PolicyTable, node: NodeId, shed: u8, now: Timestamp) -> Option<PolicyRow> {
    policies.put(&format!("{SHED_PREFIX}{node}"), shed.to_string(), None, now).ok()
}

/// Returns the nodes that may hold `segment`, in order of preference. The first is the origin, or the member that has
/// taken over its place. Then follow the members with the highest score of each further zone, and then all other
/// members, both groups in order of their scores. Members with weight 0 are left out unless they are the origin. The
/// order of `members` has no influence.
///
/// An origin that has released its segments is placed by its score like the others, or last if its weight is 0. Members
/// that shed the segment follow those that do not.
///
/// Costs one hash for each member and each eight units of its weight, so keep the result if there are many members.
pub fn order(segment: &SegmentId, members: &[Place]) -> Vec<NodeId> {
    let origin = first(segment.origin(), members);
    let first = origin.filter(|place| !place.released.contains(&segment.origin()));
    let last = origin.filter(|place| first.is_none() && place.weight == 0);
    let seed = *blake3::keyed_hash(PLACE_KEY, &segment.to_bytes()).as_bytes();
    let mut rest: Vec<_> = members
        .iter()
        .filter(|place| place.weight > 0 && Some(place.node) != first.map(|first| first.node))
        .map(|place| (sheds(&seed, place), Reverse(score(&seed, place)), place.place_key, place.node, &place.zone))
        .collect();
    rest.sort_unstable();
    let mut used: BTreeSet<&str> = first.iter().map(|place| place.zone.as_str()).collect();
    let (spread, others): (Vec<_>, Vec<_>) =
        rest.into_iter().partition(|(sheds, .., zone)| !sheds && used.insert(zone));
    let others = spread.into_iter().chain(others).map(|(.., node, _)| node);
    first.map(|place| place.node).into_iter().chain(others).chain(last.map(|place| place.node)).collect()
}

/// Returns the nodes that should hold `segment`: the first `copies` nodes of its [`order`].
pub fn holders(segment: &SegmentId, members: &[Place], copies: u8) -> Vec<NodeId> {
    let mut order = order(segment, members);
    order.truncate(usize::from(copies));
    order
}

/// Returns the origin, or the member that has taken over its place.
fn first(origin: NodeId, members: &[Place]) -> Option<&Place> {
    let rank = |place: &&Place| match place {
        place if place.node == origin => Some(0),
        place if place.place_key == origin => Some(1),
        place if place.replaced.contains(&origin) => Some(2),
        _ => None,
    };
    let ranked = members.iter().filter_map(|place| Some((rank(&place)?, place.node, place)));
    ranked.min_by_key(|(rank, node, _)| (*rank, *node)).map(|(_, _, place)| place)
}

/// Returns the maximum of `weight` hashes of the segment and the member. A greater weight only adds hashes, so it moves
/// segments to this member, and none between other members.
fn score(seed: &[u8; 32], place: &Place) -> u64 {
    let mut hasher = blake3::Hasher::new_keyed(seed);
    hasher.update(place.place_key.as_bytes());
    let mut output = hasher.finalize_xof();
    let mut best = 0;
    let mut block = [0; 64];
    for from in (0..usize::from(place.weight)).step_by(8) {
        output.fill(&mut block);
        let hashes = block.as_chunks().0.iter().map(|hash| u64::from_le_bytes(*hash));
        best = hashes.take(usize::from(place.weight) - from).fold(best, u64::max);
    }
    best
}

/// Tells whether a member sheds a segment. Shedding more only adds segments.
fn sheds(seed: &[u8; 32], place: &Place) -> bool {
    let hash = || blake3::Hasher::new_keyed(seed).update(place.place_key.as_bytes()).update(b"shed").finalize();
    place.shed > 0 && hash().as_bytes()[0] % SHARES < place.shed
}

/// The unit of [`Place::shed`]. A member keeps at least one share.
pub const SHARES: u8 = 32;
/// The start of the policy with the [`Place::shed`] of a member.
pub const SHED_PREFIX: &str = "placement/shed/";
const PLACE_KEY: &[u8; 32] = b"logmesh placement, version 1....";

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, proptest};
    use proptest::sample::Index;

    use super::*;
    use crate::id::{Boot, JournalId};
    use crate::segment::Window;

    fn node(number: u16) -> NodeId {
        let mut key = [0; 32];
        key[..2].copy_from_slice(&number.to_be_bytes());
        NodeId::from_bytes(key)
    }

    fn segment(origin: u16, number: u32) -> SegmentId {
        let journal = JournalId { node: node(origin), boot: Boot::from_bytes([1; 16]) };
        SegmentId { window: Window(number), journal, part: 0 }
    }

    fn place(number: u16, zone: u16, weight: u8) -> Place {
        Place::new(node(number), format!("zone-{zone}"), weight)
    }

    fn places(count: u16, zones: u16) -> Vec<Place> {
        (0..count).map(|number| place(number, number % zones, 1)).collect()
    }

    fn members() -> impl Strategy<Value = Vec<Place>> {
        let member = |(number, (zone, weight))| place(number as u16, zone, weight);
        vec((0u16..4, 0u8..4), 1..12).prop_map(move |of| of.into_iter().enumerate().map(member).collect())
    }

    /// Returns how many of `segments` segments each member holds. The members take turns as the origin.
    fn shares(members: &[Place], segments: u32, copies: u8) -> BTreeMap<NodeId, u32> {
        let mut shares = BTreeMap::new();
        for number in 0..segments {
            let segment = segment((number % members.len() as u32) as u16, number);
            holders(&segment, members, copies).into_iter().for_each(|node| *shares.entry(node).or_default() += 1);
        }
        shares
    }

    fn max_over_mean(shares: &BTreeMap<NodeId, u32>) -> f64 {
        let max = f64::from(*shares.values().max().unwrap());
        max * shares.len() as f64 / f64::from(shares.values().sum::<u32>())
    }

    proptest! {
        #[test]
        fn equal_members_in_any_order_give_equal_orders(members in members(), by: Index, origin in 0u16..14, window: u32) {
            let mut turned = members.clone();
            turned.rotate_left(by.index(members.len()));
            turned.reverse();
            prop_assert_eq!(order(&segment(origin, window), &members), order(&segment(origin, window), &turned));
        }

        #[test]
        fn the_origin_is_first_and_all_that_weigh_follow_once(members in members(), origin in 0u16..14, window: u32) {
            let order = order(&segment(origin, window), &members);
            let may_hold = |place: &&Place| place.weight > 0 || place.node == node(origin);
            let expected: BTreeSet<NodeId> = members.iter().filter(may_hold).map(|place| place.node).collect();
            prop_assert_eq!(order.len(), expected.len());
            prop_assert!(usize::from(origin) >= members.len() || order[0] == node(origin));
            prop_assert_eq!(order.into_iter().collect::<BTreeSet<_>>(), expected);
        }

        #[test]
        fn whoever_leaves_is_followed_by_one_and_whoever_joins_takes_only_for_itself(
            members in members(), gone: Index, origin in 0u16..14, window: u32, copies in 1u8..6
        ) {
            let mut fewer = members.clone();
            let gone = fewer.remove(gone.index(members.len())).node;
            let holders = |of: &[Place]| holders(&segment(origin, window), of, copies).into_iter().collect::<BTreeSet<_>>();
            let (with, without) = (holders(&members), holders(&fewer));
            // These checks also cover a member that joins: the mesh then changes from `fewer` to `members`.
            prop_assert!(with.difference(&without).all(|node| *node == gone));
            prop_assert!(without.difference(&with).count() <= usize::from(with.contains(&gone)));
        }

        #[test]
        fn holders_lie_in_as_many_zones_as_there_are(members in members(), origin in 0u16..14, window: u32, copies in 1u8..6) {
            let zone_of = |node: &NodeId| &members.iter().find(|place| place.node == *node).unwrap().zone;
            let zones = |nodes: &[NodeId]| nodes.iter().map(zone_of).collect::<BTreeSet<_>>().len();
            let order = order(&segment(origin, window), &members);
            let within = order.len().min(usize::from(copies));
            prop_assert_eq!(zones(&order[..within]), zones(&order).min(within));
        }

        #[test]
        fn a_greater_weight_only_draws(members in members(), by: Index, origin in 0u16..14, window: u32, more in any::<u8>()) {
            let mut heavier = members.clone();
            let heavy = &mut heavier[by.index(members.len())];
            heavy.weight = heavy.weight.saturating_add(more);
            let heavy = heavy.node;
            let holders = |of: &[Place]| holders(&segment(origin, window), of, 3).into_iter().collect::<BTreeSet<_>>();
            prop_assert!(holders(&heavier).difference(&holders(&members)).all(|node| *node == heavy));
        }

        #[test]
        fn a_release_moves_only_the_copy_of_the_origin(members in members(), origin: Index, window: u32, copies in 1u8..6) {
            let (mut released, origin) = (members.clone(), origin.index(members.len()));
            released[origin].released = vec![node(origin as u16)];
            let holders = |of: &[Place]| holders(&segment(origin as u16, window), of, copies).into_iter().collect::<BTreeSet<_>>();
            let (before, after) = (holders(&members), holders(&released));
            prop_assert_eq!(before.len(), after.len());
            prop_assert!(before.difference(&after).all(|gone| *gone == node(origin as u16)));
        }

        #[test]
        fn shedding_moves_only_the_copies_of_its_member(members in members(), by: Index, window: u32, shed in 0..SHARES) {
            let (mut short, at) = (members.clone(), by.index(members.len()));
            short[at].shed = shed;
            let holders = |of: &[Place]| holders(&segment(99, window), of, 3).into_iter().collect::<BTreeSet<_>>();
            let (before, after) = (holders(&members), holders(&short));
            prop_assert_eq!(before.len(), after.len());
            prop_assert!(before.difference(&after).all(|gone| *gone == members[at].node));
        }

        #[test]
        fn a_replacement_moves_nothing_else(count in 2u16..9, zones in 1u16..4, lost: Index, origin: Index, window: u32) {
            let (lost, origin) = (lost.index(usize::from(count)) as u16, origin.index(usize::from(count)) as u16);
            let before = places(count, zones);
            let mut after = before.clone();
            after[usize::from(lost)].node = node(99);
            let renamed = |order: Vec<NodeId>| order.into_iter().map(|of| if of == node(lost) { node(99) } else { of }).collect::<Vec<_>>();
            prop_assert_eq!(renamed(order(&segment(origin, window), &before)), order(&segment(origin, window), &after));
            // Node 99, the replacement, is lost too and replaced by node 100. Node 100 also takes over the segments
            // that node 99 wrote.
            after[usize::from(lost)].replaced = vec![node(99), node(lost)];
            after[usize::from(lost)].node = node(100);
            prop_assert_eq!(order(&segment(99, window), &after)[0], node(100));
        }
    }

    #[test]
    fn the_orders_of_version_one_do_not_change() {
        let order: Vec<u8> = order(&segment(3, 7), &places(10, 3)).iter().map(|node| node.as_bytes()[1]).collect();
        assert_eq!(order, [3, 8, 4, 9, 5, 2, 6, 0, 7, 1]);
    }

    #[test]
    fn the_orders_after_releases_and_shedding_do_not_change() {
        let mut members = places(10, 3);
        members[3].released = vec![node(3)];
        members[4..].iter_mut().for_each(|place| place.shed = SHARES / 2);
        let order: Vec<u8> = order(&segment(3, 7), &members).iter().map(|node| node.as_bytes()[1]).collect();
        assert_eq!(order, [8, 9, 4, 2, 0, 3, 7, 1, 5, 6]);
    }

    #[test]
    fn shares_are_even() {
        for (nodes, zones, max) in [(5, 1, 1.005), (30, 3, 1.02)] {
            let ratio = max_over_mean(&shares(&places(nodes, zones), 120_000, 3));
            println!("{nodes} nodes in {zones} zones: max/mean {ratio:.4}");
            assert!(ratio < max, "{nodes} nodes in {zones} zones: max/mean {ratio}");
        }
    }

    #[test]
    fn shares_follow_weights() {
        // An origin holds its segments whatever its weight. Here, the origin is not a member, so only the weights
        // decide.
        let members: Vec<_> = (0..6).map(|number| place(number, 0, [1, 2, 4][usize::from(number % 3)])).collect();
        let mut shares = BTreeMap::<NodeId, f64>::new();
        for number in 0..42_000 {
            *shares.entry(holders(&segment(99, number), &members, 1)[0]).or_default() += 1.0;
        }
        for place in &members {
            let expected = 3_000.0 * f64::from(place.weight);
            let share = shares[&place.node] / expected;
            assert!((0.95..1.05).contains(&share), "weight {}: {share} of its share", place.weight);
        }
    }
}
