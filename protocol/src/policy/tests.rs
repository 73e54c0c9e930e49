//! The laws and the limits of the table of policies.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, proptest};

use super::*;

fn at(nanos: i64) -> Timestamp {
    Timestamp::from_nanos(nanos)
}

fn table<'a>(rows: impl IntoIterator<Item = &'a PolicyRow>) -> PolicyTable {
    let mut table = PolicyTable::default();
    table.merge(rows.into_iter().cloned());
    table
}

fn put(table: &mut PolicyTable, value: &str, expires: Option<i64>, now: i64) {
    table.merge([table.put("0", value.to_owned(), expires.map(at), at(now)).unwrap()]);
}

fn rows() -> impl Strategy<Value = Vec<PolicyRow>> {
    let fields = (0..3_u8, 0..2_u64, 0..3_i64, option::of(0..3_u8), 0..3_i64);
    let row = fields.prop_map(|(key, generation, version, value, expires)| {
        let (key, value) = (key.to_string(), value.map(|value| value.to_string()));
        PolicyRow { key, generation, version: at(version), value, expires: at(expires) }
    });
    vec(row, 0..8)
}

proptest! {
    #[test]
    fn merge_is_commutative_associative_and_idempotent(a in rows(), b in rows(), c in rows()) {
        let all = || a.iter().chain(&b).chain(&c);
        prop_assert_eq!(table(all()), table(all().rev()));
        prop_assert_eq!(table(all()), table(a.iter().chain(table(b.iter().chain(&c)).rows())));
        prop_assert_eq!(table(all()), table(all().chain(all())));
    }

    #[test]
    fn digests_differ_if_rows_differ(a in rows(), b in rows()) {
        let (before, mut after) = (table(&a), table(&a));
        prop_assert_eq!(after.merge(b), before.rows().ne(after.rows()));
        let shard = shard_of("0");
        let is_equal = before.shard_rows(shard).eq(after.shard_rows(shard));
        prop_assert_eq!(is_equal, before.shard_digest(shard) == after.shard_digest(shard));
    }

    #[test]
    fn a_change_wins_against_all_that_its_node_has_seen(a in rows(), now: i64) {
        let mut table = table(&a);
        put(&mut table, "", None, now);
        prop_assert!(!table.merge(a));
        prop_assert_eq!(table.get("0"), Some(""));
    }

    #[test]
    fn no_clock_undoes_a_removal(a in rows(), clocks in vec(any::<i64>(), 0..4)) {
        let mut here = table(&a);
        put(&mut here, "token", None, 0);
        let mut away = here.clone();
        here.merge(here.remove("0"));
        clocks.into_iter().for_each(|now| put(&mut away, "changed", None, now));
        here.merge(away.rows().cloned());
        prop_assert_eq!(here.get("0"), None);
    }

    #[test]
    fn shards_are_read_as_they_were_written(a in rows()) {
        let written = table(&a);
        let read = (0..SHARDS).flat_map(|shard| PolicyTable::decode_shard(&written.encode_shard(shard)).unwrap());
        prop_assert_eq!(&table(&read.collect::<Vec<_>>()), &written);
    }
}

#[test]
fn a_prefix_selects_values_in_order() {
    let mut table: PolicyTable = ["a", "b/2", "b/1", "b/3", "c"].into_iter().map(|key| (key, "v")).collect();
    table.merge(table.remove("b/3"));
    assert_eq!(table.with_prefix("b/").collect::<Vec<_>>(), [("b/1", "v"), ("b/2", "v")]);
}

#[test]
fn a_tombstone_outlives_all_values_of_its_key() {
    let mut table = PolicyTable::default();
    put(&mut table, "long", Some(9), 0);
    put(&mut table, "short", Some(1), 0);
    table.merge(table.remove("0"));
    table.forget(at(9).saturating_add(TOMBSTONE_KEPT));
    assert_eq!(table.rows().count(), 1);
    table.forget(at(10).saturating_add(TOMBSTONE_KEPT));
    assert_eq!(table, PolicyTable::default());
    put(&mut table, "lasting", None, 0);
    table.forget(Timestamp::MAX);
    assert_eq!(table.get("0"), Some("lasting"));
}

#[test]
fn a_full_table_accepts_changes_and_removals() {
    let mut full: PolicyTable = (0..MERGED_FACTOR * ROWS_MAX).map(|key| (key.to_string(), "")).collect();
    assert_eq!(full.put("new", String::new(), None, at(0)), Err(PolicyLimit::Full));
    assert!(!full.merge([PolicyRow::new("new", "")]));
    assert!(full.merge([PolicyRow { value: None, ..PolicyRow::new("new", "") }]));
    put(&mut full, "changed", None, 0);
    full.merge(full.remove("1"));
    assert_eq!((full.get("0"), full.get("1")), (Some("changed"), None));
    let long = VALUE_BYTES_MAX + 1;
    assert_eq!(full.put("0", "x".repeat(long), None, at(0)), Err(PolicyLimit::Value(long)));
}

#[test]
fn the_bytes_of_version_one_do_not_change() {
    let table = table(&[PolicyRow { generation: 2, version: at(3), expires: at(4), ..PolicyRow::new("k", "v") }]);
    assert_eq!(table.encode_shard(shard_of("k")), b"\x01\x01\x01k\x02\x06\x01\x01v\x08");
    assert_eq!((shard_of("k"), table.digest as u32), (28, 1_345_742_728));
}
