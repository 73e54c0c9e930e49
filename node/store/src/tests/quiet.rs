//! Stores with little data: scans remember sealed segments until they change, and a clean stop leaves no waste.

use logmesh_protocol::segment::ExtentId;
use logmesh_protocol::seq_set::SeqSet;

use super::world::{ALWAYS, BatchRows, World, segment};
use crate::damage::{Target, flip};
use crate::keys::Family;

/// Returns a store with one sealed batch of five lines, which a scan has read.
fn scanned() -> World {
    let world = World::searchable();
    world.append(&segment(0), 0, &[BatchRows::plain(1, 0, 5)]);
    world.store.seal(&segment(0), 0..1).unwrap();
    assert_eq!((lines(&world), is_known(&world)), (5, true));
    world
}

fn lines(world: &World) -> usize {
    world.rows("default", &[segment(0)], ALWAYS).0.len()
}

fn is_known(world: &World) -> bool {
    world.store.db().view().sealed_segment(&segment(0), None).is_some()
}

#[test]
fn scans_see_each_change_of_a_known_segment() {
    let world = scanned();
    world.append(&segment(0), 1, &[BatchRows::plain(2, 10, 3)]);
    assert_eq!((lines(&world), lines(&world), is_known(&world)), (8, 8, false));
    for range in [1..2, 0..2] {
        world.store.seal(&segment(0), range).unwrap();
        assert_eq!((lines(&world), lines(&world), is_known(&world)), (8, 8, true));
    }
    world.drop_segment(&segment(0));
    assert_eq!(lines(&world), 0);
}

#[test]
fn damaged_batches_of_a_known_segment_are_gone_after_their_removal() {
    let world = scanned();
    flip(&world.store, Target::RowOrder(ExtentId { segment: segment(0), from: 0, to: 1 }), 0).unwrap();
    assert_eq!((lines(&world), is_known(&world)), (5, true));
    world.store.quarantine(&segment(0), &SeqSet::from_range(0..1)).unwrap();
    assert_eq!(world.rows("default", &[segment(0)], ALWAYS), Default::default());
}

#[test]
fn a_view_shares_nothing_about_a_segment_that_has_changed_since() {
    let world = scanned();
    let old = world.store.db().view();
    let headers = old.sealed_segment(&segment(0), None).unwrap();
    assert!(old.sealed_segment(&segment(0), Some(&SeqSet::from_range(0..2))).is_none());
    world.append(&segment(0), 1, &[BatchRows::plain(2, 10, 3)]);
    old.note_whole_segment(&segment(0), &headers);
    assert_eq!(lines(&world), 8);
    world.store.seal(&segment(0), 0..2).unwrap();
    assert_eq!((lines(&world), is_known(&world)), (8, true));
    assert!(old.sealed_segment(&segment(0), None).is_none());
}

#[test]
fn a_large_segment_is_known_and_so_are_its_whole_extents() {
    let world = World::searchable();
    for from in (0..40).step_by(2) {
        let batches = [from, from + 1].map(|seq| BatchRows::plain(1, 10 * i64::from(seq), 5));
        world.append(&segment(0), from, &batches);
        world.store.seal(&segment(0), from..from + 2).unwrap();
    }
    assert_eq!((lines(&world), is_known(&world), lines(&world)), (200, true, 200));
    let view = world.store.db().view();
    let extents = |batches| {
        let headers = view.sealed_segment(&segment(0), Some(&SeqSet::from_range(batches)))?;
        Some(Vec::from_iter(headers.iter().map(|listed| listed.filed.header.id.from)))
    };
    assert_eq!([2..6, 2..5, 3..6, 38..42].map(extents), [Some(vec![2, 4]), None, None, None]);
}

#[test]
fn a_clean_stop_leaves_no_sealed_batches_behind() {
    let world = World::searchable();
    let line = |row: i64| blake3::hash(&row.to_le_bytes()).to_string();
    let rows = (0..5_000).map(|row| (1, super::world::at(0) + row, Vec::new(), line(row)));
    world.append(&segment(0), 0, &[BatchRows { tenant: "default", chunks: vec![rows.collect()] }]);
    // Opening writes the batch to a file.
    let (world, _) = world.reopen();
    let db = world.store.db();
    assert!(db.file_bytes(Family::Tail) > 256 << 10);
    world.store.seal(&segment(0), 0..1).unwrap();
    world.store.shrink().unwrap();
    assert_eq!((db.file_bytes(Family::Tail), db.log_bytes(), lines(&world)), (0, 0, 5_000));
}
