//! Tests of marks: their bytes, their order, and the answers that they excuse.

use proptest::prelude::{Strategy, any, prop_assert_eq, proptest};
use proptest::sample::select;

use super::*;
use crate::codec;
use crate::id::Boot;
use crate::time::Timestamp;

fn row(number: u8) -> MemberRow {
    MemberRow::joining(NodeId::from_bytes([number; 32]), 1, Boot::from_bytes([1; 16]), String::new(), 1)
}

fn hours(first: u32, last: u32) -> TimeRange {
    TimeRange { start: Window(first).start(), end: Window(last).end() }
}

/// Returns the bytes of a known mark, of which any number at the end are replaced by random ones.
fn bytes() -> impl Strategy<Value = [u8; 16]> {
    let known = select(KNOWN.map(|(_, bytes)| *bytes).to_vec());
    (known, any::<[u8; 16]>(), 0..24usize)
        .prop_map(|(known, noise, kept)| std::array::from_fn(|at| if at < kept { known[at] } else { noise[at] }))
}

const KNOWN: [(Mark, &[u8; 16]); 7] = [
    (Mark::GivenUp, b"given up        "),
    (Mark::Forgotten, b"given up, forgot"),
    (Mark::HandedOver, b"handed over     "),
    (Mark::Reserve(*b"0123456789ab"), b"kept0123456789ab"),
    (
        Mark::Unsent { losses: *b"012345", first: Window(0x01_0203), last: WINDOW_MAX },
        b"owes012345\x01\x02\x03\xff\xff\xff",
    ),
    (Mark::Retired, b"retired         "),
    (Mark::Stopped(*b"some future mark"), b"some future mark"),
];

#[test]
fn the_bytes_and_the_order_of_marks_do_not_change() {
    for (mark, bytes) in KNOWN {
        assert_eq!(codec::encode(1, &mark), [&[1], &bytes[..]].concat());
        // Equality compares the bytes, so it cannot tell whether the variant is right.
        assert_eq!(format!("{:?}", Mark::from(*bytes)), format!("{mark:?}"));
    }
    assert!(KNOWN.is_sorted_by(|(one, _), (next, _)| one < next));
}

proptest! {
    #[test]
    fn all_bytes_survive_decoding(bytes in bytes()) {
        let encoded = codec::encode(1, &Some(bytes));
        prop_assert_eq!(codec::encode(1, &codec::decode::<Option<Mark>>(1, &encoded).unwrap()), encoded);
    }

    #[test]
    fn the_greater_bytes_win_a_merge(one in bytes(), other in bytes()) {
        prop_assert_eq!(Mark::from(one).cmp(&other.into()), one.cmp(&other));
        let mut table = MemberTable::new();
        table.merge([one, other].map(|bytes| MemberRow { mark: Some(bytes.into()), ..row(1) }));
        prop_assert_eq!(table.row(row(1).node).unwrap().mark.map(<[u8; 16]>::from), Some(one.max(other)));
    }
}

#[test]
fn the_marks_of_a_stop_have_the_first_bytes_of_the_losses() {
    let table = MemberTable::new();
    let (losses, bytes) = (table.losses(), <[u8; 16]>::from);
    assert_eq!(bytes(table.stop_mark()), losses);
    assert_eq!(bytes(table.stop_mark().in_reserve())[..], [b"kept", &losses[..12]].concat());
    let unsent = table.unsent_mark(&(Window(5)..=Window(1 << 24)));
    assert_eq!(bytes(unsent)[..], [b"owes", &losses[..6], &[0, 0, 5, 255, 255, 255]].concat());
}

#[test]
fn a_node_with_unsent_records_is_excused_for_other_hours_until_something_is_lost() {
    let (mut table, node) = (MemberTable::new(), row(1).node);
    table.merge([row(1), row(2)]);
    assert!(!table.is_excused(node, &hours(1, 2)), "it may be cut off");
    table.merge([MemberRow { mark: Some(table.unsent_mark(&(Window(500_005)..=Window(500_007)))), ..row(1) }]);
    assert!(!table.is_clean(node) && !table.row(node).unwrap().is_stopped());
    for (first, last, is_excused) in
        [(0, 4, true), (0, 5, false), (6, 6, false), (7, 9, false), (8, 9, true), (0, 9, false)]
    {
        assert_eq!(table.is_excused(node, &hours(500_000 + first, 500_000 + last)), is_excused, "{first} {last}");
    }
    assert!(!table.is_excused(node, &TimeRange { start: Timestamp::MIN, end: Timestamp::MAX }));
    table.depart(row(2).node);
    assert!(!table.is_excused(node, &hours(1, 2)));
    assert!(table.give_up(node) && table.row(node).unwrap().is_given_up());
}

#[test]
fn a_loss_makes_a_node_in_reserve_count_until_it_is_forgotten() {
    let (mut table, node) = (MemberTable::new(), row(1).node);
    let losses = table.losses();
    table.merge([MemberRow { mark: Some(table.stop_mark()), ..row(1) }, row(2)]);
    assert!(table.give_up(node) && !table.is_member(node) && table.losses() == losses);
    assert!(table.is_clean(node) && !table.counts_as_given_up(node));
    table.depart(row(2).node);
    assert!(table.counts_as_given_up(node));
    let (mut forgotten, losses) = (table.clone(), table.losses());
    assert!(forgotten.depart(node) && !forgotten.depart(node));
    table.merge(forgotten.rows().cloned());
    assert!(!table.row(node).unwrap().is_expected() && table.losses() == losses);
}
