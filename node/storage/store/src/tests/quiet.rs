//! Scans remember extents and unsealed batches until they change, and a clean stop leaves no waste.

use std::sync::Arc;

use logmesh_base::segment::ExtentId;
use logmesh_base::selection::Required;
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::{TimeRange, Timestamp};

use super::world::{ALWAYS, BatchRows, World, at, labels, segment, texts};
use crate::damage::{Target, flip};
use crate::db::View;
use crate::keys::Family;
use crate::{ScanRequest, StreamRequest};

/// Returns a store with one sealed batch of five lines, which a scan has read.
fn scanned() -> World {
    let world = World::new();
    world.append(&segment(0), 0, &[BatchRows::plain(1, 0, 5)]);
    world.store.seal(&segment(0), 0..1).unwrap();
    assert_eq!((lines(&world), is_known(&world)), (5, true));
    world
}

fn lines(world: &World) -> usize {
    world.rows("default", &[segment(0)], ALWAYS).0.len()
}

fn is_known(world: &World) -> bool {
    world.store.db().view().sealed_contents(&segment(0), &ALWAYS).is_some()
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
    world.append(&segment(0), 1, &[BatchRows::plain(2, 10, 3)]);
    world.store.seal(&segment(0), 1..2).unwrap();
    assert_eq!((old.contents(&segment(0), &ALWAYS).unwrap().headers.len(), lines(&world)), (1, 8));
    assert!(old.sealed_contents(&segment(0), &ALWAYS).is_none());

    world.store.seal(&segment(0), 0..2).unwrap();
    let old = world.store.db().view();
    world.append(&segment(0), 2, &[BatchRows::plain(2, 20, 1)]);
    assert_eq!((old.contents(&segment(0), &ALWAYS).unwrap().tail.len(), lines(&world)), (0, 9));
}

#[test]
fn a_growing_segment_is_known_without_the_headers_of_other_times() {
    let world = World::new();
    for seq in 0..20 {
        world.append(&segment(0), seq, &[BatchRows::plain(1, 10 * i64::from(seq), 5)]);
        world.store.seal(&segment(0), seq..seq + 1).unwrap();
    }
    let newest = TimeRange { start: Timestamp::from_nanos(at(180)), end: Timestamp::MAX };
    let known_extents = &world.store.db().known_extents;
    let known = |range| Some(known_extents.find(known_extents.version(), &segment(0), &range)?.headers.len());
    assert_eq!(world.rows("default", &[segment(0)], newest).0.len(), 10);
    world.append(&segment(0), 20, &[BatchRows::plain(1, 200, 3)]);
    assert_eq!((known(newest), known(ALWAYS)), (Some(2), None));
    assert_eq!(world.rows("default", &[segment(0)], newest).0.len(), 13);
    assert_eq!((lines(&world), known(ALWAYS), known(newest)), (103, Some(20), Some(2)));
}

#[test]
fn unsealed_batches_are_decoded_once_until_their_segment_is_rewritten() {
    let world = World::new();
    world.append(&segment(0), 0, &[BatchRows::plain(1, 0, 5), BatchRows::plain(1, 10, 5)]);
    let second = |view: &View<'_>| {
        let last = *view.contents(&segment(0), &ALWAYS).unwrap().tail.last().unwrap();
        view.tail_run(&segment(0), &[last], &mut |_, error| panic!("{error}"))
    };
    let old = world.store.db().view();
    let first_read = second(&old);
    assert!(Arc::ptr_eq(&first_read, &second(&world.store.db().view())));
    world.store.seal(&segment(0), 0..1).unwrap();
    // The old view must not keep what it reads, because the rewrite could have erased records.
    let reads = [first_read, second(&old), second(&world.store.db().view())];
    assert!(reads.iter().all(|read| Arc::strong_count(read) == 1 + usize::from(Arc::ptr_eq(read, &reads[2]))));
    assert!(!Arc::ptr_eq(&reads[1], &reads[2]));
}

#[test]
fn required_labels_find_their_streams_in_the_tail_and_in_extents() {
    let world = World::new();
    let rows = (0..9).flat_map(|row| (0..6).map(move |stream| (stream, at(row / 2), Vec::new(), format!("{row}"))));
    world.append(&segment(0), 0, &[BatchRows { tenant: "default", chunks: vec![rows.collect()] }]);
    for is_sealed in [false, true] {
        if is_sealed {
            world.store.seal(&segment(0), 0..1).unwrap();
        }
        for wanted in (0..6).map(labels) {
            let (required, segments) =
                (&Vec::from_iter(wanted.iter().map(|(name, value)| Required::one_of(name, [value]))), [segment(0)]);
            let all =
                ScanRequest { matches: &|labels| *labels == wanted, ..ScanRequest::new("default", ALWAYS, &segments) };
            let found = |request: &ScanRequest<'_>| Vec::from_iter(world.scan(request).0.iter().flat_map(texts));
            assert_eq!((found(&ScanRequest { required, ..all.clone() }), 9), (found(&all), found(&all).len()));
            let request = StreamRequest { tenant: "default", range: ALWAYS, required };
            let spans = world.store.spans_of_batches(request, (&segment(0), &SeqSet::from_range(0..1)));
            let spans = Vec::from_iter(spans.unwrap());
            let expected = (Arc::new(wanted.clone()), (Timestamp::from_nanos(at(0)), Timestamp::from_nanos(at(4))));
            assert!(spans.contains(&expected) && (is_sealed || spans.len() < 6), "{spans:?}");
        }
    }
}

#[test]
fn a_clean_stop_leaves_no_sealed_batches_behind() {
    let world = World::new();
    let line = |row: i64| blake3::hash(&row.to_le_bytes()).to_string();
    let rows = (0..5_000).map(|row| (1, at(0) + row, Vec::new(), line(row)));
    world.append(&segment(0), 0, &[BatchRows { tenant: "default", chunks: vec![rows.collect()] }]);
    // Opening writes the batch to a file.
    let (world, _) = world.reopen();
    let db = world.store.db();
    assert!(db.file_bytes(Family::Tail) > 256 << 10);
    world.store.seal(&segment(0), 0..1).unwrap();
    world.store.shrink().unwrap();
    assert_eq!((db.file_bytes(Family::Tail), db.log_bytes(), lines(&world)), (0, 0, 5_000));
}
