//! Tests that a search for an id reads the stripes of a window or an object, instead of the index of each extent.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use logmesh_base::condition::Condition;
use logmesh_base::segment::{SegmentId, Window};
use logmesh_base::seq_set::SeqSet;

use super::coalescing::settle;
use super::erasure::erase;
use super::foreign::rows;
use super::window_index::id_of;
use super::world::{ALWAYS, BatchRows, World, hour, segment};
use crate::keys::{Family, IndexPage, index_bounds, index_key};
use crate::object::{Builder, Object};
use crate::period::Period;
use crate::{Foreign, Located, ObjectReader, ScanRequest, Settings, Store};

#[test]
fn the_stripes_of_a_window_stand_for_the_indexes_of_its_extents() {
    let world = filled(segment(0)).reopen().0;
    assert!(stripe_count(&world, hour()) > 8);
    let db = world.store.db();
    for filed in world.store.extents(&segment(0)).unwrap().iter().map(|extent| db.view().extent(&extent.id).unwrap()) {
        let first = filed.place.key((filed.header.blocks.len() + 1) * filed.header.layout.pieces_max());
        db.rocks.delete_range_cf(db.family(filed.place.family()), first, filed.place.bounds().1).unwrap();
    }
    let found = Vec::from_iter((0..LINES).step_by(997).map(|number| search(&world.store, number)));
    assert!(found.iter().all(|(lines, blocks)| *lines == 1 && *blocks <= 2), "{found:?}");
    assert_eq!(search(&world.store, LINES), (0, 0));
}

#[test]
fn stripes_can_be_lost_or_damaged_and_end_with_an_erasure() {
    let (world, window) = (filled(segment(0)), hour());
    let (db, family) = (world.store.db(), world.store.db().family(Family::Extents));
    for (number, key) in (0..stripe_count(&world, window)).map(|it| (it, index_key(window, IndexPage::Ids(it)))) {
        let mut stripe = db.rocks.get_cf(family, &key).unwrap().unwrap();
        stripe.iter_mut().skip(9).step_by(97).for_each(|byte| *byte ^= 1);
        if number % 2 == 0 { db.rocks.put_cf(family, key, stripe) } else { db.rocks.delete_cf(family, key) }.unwrap();
    }
    (0..LINES).step_by(4_999).for_each(|number| assert_eq!(search(&world.store, number), (1, 1)));
    erase(&world, &id_of(7));
    assert!(!db.view().has_keys(Family::Extents, &index_bounds(window)));
    settle(&world);
    assert!(stripe_count(&world, window) > 0);
    assert_eq!([7, 8].map(|number| search(&world.store, number)), [(0, 0), (1, 1)]);
}

#[test]
fn stripes_wait_for_the_end_of_their_window() {
    let window = Period::hour(Window(2_000_000));
    let world = filled(SegmentId { window: window.first, ..segment(0) });
    assert_eq!((world.store.index(Duration::ZERO), stripe_count(&world, window)), (Ok(false), 0));
    let mut unindexed = world.store.db().unindexed.lock();
    assert_eq!([false, true].map(|has_ended| unindexed.due(|it| has_ended && !it.is_day).len()), [0, 1]);
}

#[test]
fn an_id_takes_three_requests_for_an_object_that_lacks_it() {
    let world = filled(segment(0));
    let extents = world.store.extents_for_object(&segment(0), &SeqSet::from_range(0..8), u64::MAX).unwrap().extents;
    let [plain, indexed] = [false, true].map(|is_indexing| {
        let mut builder = Builder::new().indexing(is_indexing);
        extents.iter().for_each(|extent| builder.add(extent).unwrap());
        let object = builder.finish().unwrap();
        Object::verify(object.name(), object.bytes().clone()).unwrap()
    });
    assert_eq!(Vec::from_iter(indexed.extents().flatten()), extents);
    let open = |object: &Object, bytes: Bytes| {
        let located =
            object.footer().entries().iter().map(|it| Located { object: 0, entry: it.clone(), seqs: it.id.seqs() });
        let requests = Arc::<AtomicU64>::default();
        (world.store.scanning(Foreign::new(Box::new(Counted(bytes, requests.clone())), located)), requests)
    };
    let ask = |object: &Object, number| {
        let (store, requests) = open(object, object.bytes().clone());
        (search(&store, number).0, requests.load(Ordering::Relaxed))
    };
    assert_eq!([ask(&indexed, LINES), ask(&plain, LINES)], [(0, 3), (0, 2 + 2 * 8)]);
    (0..LINES).step_by(1_999).for_each(|number| assert_eq!(ask(&indexed, number).0, 1));

    let either = Condition::any([Condition::Text(id_of(LINES).into()), Condition::StreamLabel("zone".into(), None)]);
    let (segments, store) = ([segment(0)], open(&indexed, indexed.bytes().clone()).0);
    let request = ScanRequest { condition: Some(&either), ..ScanRequest::new("default", ALWAYS, &segments) };
    assert_eq!(rows(&store, request).0.len(), LINES as usize);

    let [first, .., last] = indexed.footer().entries() else { panic!("there are eight") };
    for (from, step) in [(first.header.end, usize::MAX), (last.header.end + 40, 50), (last.header.end + 9_000, 50)] {
        let mut bytes = indexed.bytes().to_vec();
        bytes.iter_mut().skip(from as usize).step_by(step).for_each(|byte| *byte ^= 1);
        assert_eq!(search(&open(&indexed, bytes.into()).0, 30_000).0, 1, "changed from {from} on");
    }

    let (id, line) = ("03".repeat(16).parse().unwrap(), format!("{} ended", id_of(7)));
    let erased = indexed.erase(&|_| true, &|_, _, it| it.line.ends_with(line.as_bytes()).then_some(id), &|_, _| None);
    let erased = erased.unwrap().unwrap();
    assert_eq!((ask(&erased, 7), ask(&erased, 8).0), ((0, 3), 1));
}

struct Counted(Bytes, Arc<AtomicU64>);

impl ObjectReader for Counted {
    fn read(&self, _object: u32, range: Range<u64>) -> Option<Bytes> {
        self.1.fetch_add(1, Ordering::Relaxed);
        Some(self.0.slice(range.start as usize..range.end as usize))
    }
}

/// Returns an indexed store with eight extents of one block each.
fn filled(id: SegmentId) -> World {
    let sizes = Settings { index_bytes_max: 100_000, coalesced_bytes_max: 0, ..Settings::default() };
    let world = World::with(Settings { disk_reserve_bytes: 0, index_streams_min: 1, ..sizes });
    let row = |n| (0, id.window.start().as_nanos() + i64::from(n), Vec::new(), format!("trace {} ended", id_of(n)));
    let borders = [0, 3_000, 8_000, 12_000, 15_500, 24_000, 29_000, 36_000, LINES];
    for (seq, pair) in (0..).zip(borders.windows(2)) {
        world.append(&id, seq, &[BatchRows { tenant: "default", chunks: vec![(pair[0]..pair[1]).map(row).collect()] }]);
        world.store.seal(&id, seq..seq + 1).unwrap();
    }
    settle(&world);
    world
}

/// Returns the number of lines with an id, and that of the blocks that were read.
fn search(store: &Store, number: u32) -> (usize, u64) {
    let (id, segments) = (id_of(number), [segment(0)]);
    let condition = Condition::Text(id.clone().into());
    let (found, outcome) =
        rows(store, ScanRequest { condition: Some(&condition), ..ScanRequest::new("default", ALWAYS, &segments) });
    assert_eq!((outcome.damaged, outcome.unreadable), (Vec::new(), Vec::new()));
    (found.iter().filter(|line| line.contains(&id)).count(), outcome.blocks_read)
}

fn stripe_count(world: &World, window: Period) -> u32 {
    world.store.db().view().window_index(window, "default").unwrap().stripes().map_or(0, |stripes| stripes.count())
}

const LINES: u32 = 40_000;
