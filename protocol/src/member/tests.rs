//! Tests of the member table.

use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_assert, prop_assert_eq, prop_oneof, proptest};

use super::*;

fn node(number: u16) -> NodeId {
    let mut key = [0; 32];
    key[..2].copy_from_slice(&number.to_be_bytes());
    NodeId::from_bytes(key)
}

fn boot(number: u8) -> Boot {
    Boot::from_bytes([number; 16])
}

fn row(number: u16, incarnation: u64, zone: &str) -> MemberRow {
    MemberRow::joining(node(number), incarnation, boot(1), zone.into(), 1)
}

/// Corrects the row and merges it into the table.
fn uphold(table: &mut MemberTable, mine: &mut MemberRow, start: u8) -> bool {
    table.uphold(mine, boot(start));
    !table.merge([mine.clone()]).is_empty()
}

fn table(rows: impl IntoIterator<Item = MemberRow>) -> MemberTable {
    let mut table = MemberTable::new();
    table.merge(rows);
    table
}

fn state() -> impl Strategy<Value = MemberState> {
    use MemberState::{Departed, Joined, Leaving, Left};
    prop_oneof![Just(Joined), Just(Leaving), Just(Left), Just(Departed)]
}

fn rows() -> impl Strategy<Value = Vec<MemberRow>> {
    let row = (0u16..4, 0u64..3, state(), ("[ab]?", any::<bool>()), (0u8..3, vec(0u8..12, 0..6)));
    let row = row.prop_map(|(number, incarnation, state, (zone, clean), (disk, disks))| MemberRow {
        state,
        disk: boot(disk).into(),
        mark: clean.then_some(Mark::Stopped([1; 16])),
        disks: disks.into_iter().map(|disk| boot(disk).into()).collect(),
        ..self::row(number, incarnation, &zone)
    });
    vec(row, 0..12)
}

proptest! {
    #[test]
    fn merge_is_commutative_associative_and_idempotent(a in rows(), b in rows(), c in rows()) {
        let merged = |parts: &[&[MemberRow]]| table(parts.iter().flat_map(|rows| rows.to_vec()));
        prop_assert_eq!(merged(&[&a, &b, &c]), merged(&[&c, &b, &a]));
        let mut nested = table(a.clone());
        nested.merge(merged(&[&b, &c]).rows().cloned());
        prop_assert_eq!(&nested, &merged(&[&a, &b, &c]));
        prop_assert!(nested.merge(a).is_empty());
    }

    #[test]
    fn merge_returns_the_changed_nodes_and_changes_the_digest(a in rows(), b in rows()) {
        let before = table(a);
        let mut after = before.clone();
        let changed = after.merge(b);
        for number in 0..4 {
            prop_assert_eq!(before.row(node(number)) != after.row(node(number)), changed.contains(&node(number)));
        }
        prop_assert_eq!(before.digest() == after.digest(), changed.is_empty());
    }

    #[test]
    fn decode_is_the_inverse_of_encode(rows in rows()) {
        prop_assert_eq!(MemberTable::decode(table(rows.clone()).encode()), Ok(table(rows)));
    }

    #[test]
    fn noise_never_panics(bytes: Vec<u8>) {
        let _ = MemberTable::decode(&[&[VERSION], &bytes[..]].concat());
    }

    #[test]
    fn a_running_node_corrects_its_row(rows in rows(), mut mine in rows().prop_map(|rows| rows.into_iter().next()), start in 0u8..20) {
        let Some(mine) = &mut mine else { return Ok(()) };
        *mine = MemberRow { state: MemberState::Joined, mark: None, disks: vec![mine.disk], ..mine.clone() };
        let mut table = table(rows);
        let (before, forgotten) = (mine.clone(), table.row(mine.node).is_some_and(|row| {
            let said = MemberRow { state: row.state, disks: row.disks.clone(), ..mine.clone() };
            let is_newer = row.incarnation > mine.incarnation || row.incarnation == mine.incarnation && said != *row;
            is_newer || row.disks.iter().any(|disk| *disk != mine.disk)
        }));
        let known = table.row(mine.node).map_or(0, |row| row.incarnation);
        uphold(&mut table, mine, start);
        prop_assert_eq!(table.row(mine.node), Some(&*mine));
        prop_assert_eq!(mine.disk, if forgotten { disk_after_loss(boot(start), known) } else { before.disk });
        prop_assert_eq!((mine.state, &mine.zone, mine.weight), (before.state, &before.zone, before.weight));
        prop_assert!(!uphold(&mut table, mine, start));
    }
}

#[test]
fn a_running_node_returns_after_it_was_removed() {
    let mut mine = row(1, 5, "a");
    let mut table = table([mine.clone(), row(2, 1, "a")]);
    assert!(table.depart(node(1)) && !table.depart(node(1)));
    assert!(uphold(&mut table, &mut mine, 9));
    assert_eq!(mine, row(1, 6, "a"));
    assert!(table.is_member(node(1)));
}

#[test]
fn forgetting_a_node_wins_against_giving_it_up() {
    let mut given_up = table([row(1, 5, "a"), row(2, 1, "a")]);
    assert!(given_up.give_up(node(1)) && given_up.row(node(1)).unwrap().is_given_up());
    let mut forgotten = given_up.clone();
    assert!(forgotten.depart(node(1)) && !forgotten.depart(node(1)) && !forgotten.give_up(node(1)));
    given_up.merge(forgotten.rows().cloned());
    assert!(!given_up.row(node(1)).unwrap().is_expected());
    let mut mine = row(1, 5, "a");
    uphold(&mut given_up, &mut mine, 9);
    assert_eq!(mine, row(1, 6, "a"), "the node returns with its disk");
}

#[test]
fn a_lost_or_restored_disk_does_not_vouch_for_earlier_starts() {
    for mut mine in [MemberRow::joining(node(1), 1, boot(3), String::new(), 1), row(1, 4, "")] {
        let mut table = table([row(1, 5, "")]);
        let losses = table.losses();
        uphold(&mut table, &mut mine, 3);
        assert_eq!((mine.disk, mine.incarnation, mine.vouches_for(boot(2))), (boot(3).into(), 6, false));
        assert_ne!(table.losses(), losses);
    }
}

#[test]
fn a_lost_disk_does_not_vouch_for_earlier_starts_after_the_clock_was_put_back() {
    let started = |seconds: i64| Boot::new(Timestamp::from_nanos(seconds * 1_000_000_000 + 7), 1);
    let table = table([MemberRow::joining(node(1), 9_000, started(9_000), String::new(), 1)]);
    let mut mine = MemberRow::joining(node(1), 5_000, started(5_000), String::new(), 1);
    table.uphold(&mut mine, started(5_000));
    assert!(!mine.vouches_for(started(9_000)));
    assert!(mine.vouches_for(started(9_002)));
}

/// After the loss, the node starts with a clock that is behind, stops before it meets another node, and starts again
/// with a correct clock.
#[test]
fn a_lost_disk_is_noticed_at_the_second_start_too() {
    let started = |seconds: i64| Boot::new(Timestamp::from_nanos(seconds * 1_000_000_000), 1);
    let mut table = table([MemberRow::joining(node(1), 9_000, started(9_000), String::new(), 1)]);
    let restarted = MemberRow::joining(node(1), 5_000, started(5_000), String::new(), 1);
    let mut mine = MemberRow { incarnation: 9_100, ..restarted };
    table.merge([mine.clone()]);
    table.uphold(&mut mine, started(9_100));
    assert!(!mine.vouches_for(started(9_000)));
}

#[test]
fn a_cleanly_stopped_node_stays_clean_until_something_is_lost() {
    let mut mine = row(1, 1, "");
    let mut table = table([mine.clone(), row(2, 1, ""), row(3, 1, "")]);
    mine.mark = Some(table.stop_mark());
    uphold(&mut table, &mut mine, 1);
    assert!(table.is_clean(node(1)) && !table.is_clean(node(2)));
    table.merge([MemberRow { state: MemberState::Left, ..row(3, 2, "") }]);
    assert!(table.is_clean(node(1)));
    let mut departed = table.clone();
    departed.depart(node(2));
    assert!(!departed.is_clean(node(1)));
    // Node 2 returns, accepts new data, and departs again with this data.
    departed.merge([row(2, 2, "")]);
    assert!(departed.is_clean(node(1)));
    mine.mark = Some({
        let mut once = departed.clone();
        once.depart(node(2));
        once.stop_mark()
    });
    mine.incarnation += 1;
    uphold(&mut departed, &mut mine, 1);
    departed.merge([row(2, 3, "")]);
    departed.depart(node(2));
    assert!(!departed.is_clean(node(1)));
    table.merge([MemberRow { disk: boot(2).into(), ..row(2, 2, "") }]);
    assert!(!table.is_clean(node(1)));
}

#[test]
fn a_replacement_takes_the_place_of_all_its_predecessors() {
    let mut table = table([row(1, 1, "")]);
    for (new, old) in [(2, 1), (3, 2)] {
        let mut mine = row(new, 1, "");
        table.replace(&mut mine, node(old));
        uphold(&mut table, &mut mine, 1);
    }
    let placed = table.placed();
    assert_eq!(placed.len(), 1);
    assert_eq!((placed[0].node, placed[0].place_key), (node(3), node(1)));
    assert_eq!(placed[0].replaced, [node(1), node(2)]);
}

#[test]
fn only_joined_members_have_a_place() {
    use MemberState::{Departed, Joined, Leaving, Left};
    let states = [Joined, Leaving, Left, Departed];
    let table = table((0..).zip(states).map(|(number, state)| MemberRow { state, ..row(number, 1, "") }));
    assert_eq!(table.placed().iter().map(|place| place.node).collect::<Vec<_>>(), [node(0)]);
    assert_eq!(table.members().map(|row| row.node).collect::<Vec<_>>(), [node(0), node(1)]);
}

#[test]
fn the_table_has_limits() {
    let count = |table: &MemberTable| (table.members().count(), table.rows().count());
    let full = MEMBERS_MAX as u16;
    let mut table = table((0..full + 5).map(|number| row(number, 1, "")));
    assert_eq!(count(&table), (MEMBERS_MAX, MEMBERS_MAX));
    assert_eq!(table.merge([row(0, 2, "")]), [node(0)]);
    // The table keeps the rows of `DEPARTED_MAX` departed nodes. Here, 99 more depart, so the 99 rows with the
    // lowest incarnations are removed.
    let departed = |number| MemberRow { state: MemberState::Departed, ..row(number, u64::from(number) + 10, "") };
    table.merge((1..DEPARTED_MAX as u16 + 100).map(departed));
    assert_eq!(count(&table), (1, 1 + DEPARTED_MAX));
    assert!(table.row(node(99)).is_none() && table.row(node(100)).is_some());
    assert!(table.merge([row(30_000, INCARNATION_MAX + 1, ""), row(30_001, 1, &"z".repeat(65))]).is_empty());
}

#[test]
fn short_lived_hosts_neither_displace_other_former_members_nor_are_displaced_at_once() {
    let handed_over = |number| MemberRow {
        state: MemberState::Left,
        mark: Some(Mark::HandedOver),
        ..row(number, u64::from(number) + 10, "")
    };
    let mut table = table((0..5_000).map(handed_over));
    assert_eq!(table.rows().count(), DEPARTED_MAX);
    table.merge([MemberRow { state: MemberState::Left, ..row(9_000, 1, "") }]);
    assert!(table.row(node(9_000)).is_some() && table.rows().count() == DEPARTED_MAX);
    table.merge((10_000..15_000).map(|number| MemberRow { state: MemberState::Departed, ..row(number, 1, "") }));
    assert!(table.row(node(4_999)).is_some() && table.rows().count() == DEPARTED_MAX + HANDED_OVER_MIN);
}

#[test]
fn the_bytes_of_version_one_do_not_change() {
    assert_eq!(
        crate::id::BatchId::of(table([row(1, 2, "a")]).encode()).to_string(),
        "163130212e978ac70f915150f6bba6f1b28db3baa5ec45452e8fc9d2fecf825a"
    );
}
