//! Tests of the index of a day: when it replaces those of its windows, and that it ends with their records.

use std::collections::BTreeSet;

use logmesh_base::segment::{Class, SegmentId, Window};
use logmesh_base::seq_set::SeqSet;

use super::counts::Ending;
use super::erasure::id_of;
use super::questions::{ALL, KINDS, Question, compare};
use super::window_index::{self, world};
use super::world::{ALWAYS, BatchRows, World, at, hour, segment};
use crate::damage::{Form, search};
use crate::keys::{Family, cover_key, index_bounds};
use crate::period::Period;
use crate::{Erasure, Settings, StreamRequest, TextRequest};

#[test]
fn the_index_of_a_day_replaces_those_of_its_windows_and_needs_no_header() {
    let world = world();
    store(&world, DAY.segment(0), 0..50);
    assert_eq!(indexes(&world), [Period::hour(DAY.segment(0).window)]);
    (1..4).for_each(|part| store(&world, DAY.segment(part), 25..75));
    assert_eq!(indexes(&world), [day()]);
    KINDS.iter().for_each(|question| compare(&world, &Question { seconds: DAY.seconds, hours: HOURS, ..*question }));
    let world = world.reopen().0;
    let db = world.store.db();
    db.rocks.delete_range_cf(db.family(Family::Extents), index_bounds(day()).1, vec![0xff]).unwrap();
    let counts = DAY.counts(&world);
    assert_eq!((counts.len(), counts.values().sum(), DAY.streams(&world).len()), (200, 200, 75));
    assert_eq!(Question { seconds: (3_600, 3_660), ..DAY }.streams(&world).len(), 5);
}

#[test]
fn a_day_that_outgrows_its_index_gets_one_for_each_window_again() {
    // The first day exceeds the memory of the builder, and the second its limit of stored bytes.
    for (streams, line_count) in [(50..120, 1), (0..1, 9_000)] {
        let world = World::with(Settings { index_bytes_max: 30_000, ..world().settings });
        (0..3).for_each(|part| store(&world, DAY.segment(part), 0..50));
        assert_eq!(indexes(&world), [day()]);
        let (last, line) = (DAY.segment(3), window_index::id_of);
        let time = last.window.start().as_nanos();
        let rows = streams.flat_map(|stream| (0..line_count).map(move |it| (stream, time, Vec::new(), line(it))));
        world.append(&last, 0, &[BatchRows { tenant: "default", chunks: vec![rows.collect()] }]);
        world.store.seal(&last, 0..1).unwrap();
        index(&world);
        assert_eq!(indexes(&world), DAY.segments().iter().map(|it| Period::hour(it.window)).collect::<Vec<_>>());
        compare(&world, &DAY);
    }
}

#[test]
fn a_day_gets_no_index_before_its_end_and_loses_it_with_its_last_windows() {
    let (world, future) = (world(), |hour: u32| SegmentId { window: Window(2_400_000 + hour), ..segment(0) });
    (0..2).for_each(|hour| store(&world, future(hour), 0..50));
    let db = world.store.db();
    assert_eq!(db.unindexed.lock().present, [0, 1].map(|hour| Period::hour(future(hour).window)).into());
    assert_eq!(db.unindexed.lock().due(|period| period.is_day).len(), 1);
    (0..3).for_each(|part| store(&world, DAY.segment(part), 0..50));
    for (part, left) in [(0, vec![day()]), (1, vec![Period::hour(DAY.segment(2).window)]), (2, vec![])] {
        world.drop_segment(&DAY.segment(part));
        assert_eq!(indexes(&world), []);
        index(&world);
        assert_eq!(indexes(&world), left);
    }
}

#[test]
fn a_listing_has_no_labels_of_the_windows_and_classes_that_are_left_out() {
    let world = world();
    let other_class = SegmentId { part: Class(1).part(0).unwrap(), ..DAY.segment(3) };
    let segments = [DAY.segment(0), DAY.segment(1), other_class, DAY.segment(3)];
    (0..).zip(segments).for_each(|(at, segment)| store(&world, segment, 10 * at..10 * at + 10));
    let list = |segments: &[SegmentId], hiding| {
        let (streams, mut apps) = (StreamRequest { tenant: "default", range: ALWAYS, required: &[] }, BTreeSet::new());
        let request = TextRequest { streams, name: Some("app"), decide: &|_| Some(true), hiding };
        let rest = world.store.label_texts(request, segments, &mut |app| _ = apps.insert(app.to_owned()));
        (apps.len(), rest.len())
    };
    assert_eq!(list(&segments, None), (40, 0));
    assert_eq!(list(&segments[1..], None), (30, 0));
    assert_eq!(list(&segments[..3], None), (0, 3));
    assert_eq!(list(&segments, Some(&Ending(b'a'))), (0, 4));
}

#[test]
fn the_purge_of_one_window_removes_its_labels_from_the_index_of_the_day() {
    let (world, erased) = (world(), DAY.segment(2));
    let db = world.store.db();
    db.rocks.set_options_cf(db.family(Family::Extents), &[("disable_auto_compactions", "true")]).unwrap();
    let forms = || BTreeSet::from_iter(search(world.directory.path(), "app-222").into_iter().map(|(form, _)| form));
    // No file has keys of both windows, so a compaction of the erased one does not reach the index.
    for (segment, streams) in [(DAY.segment(0), 0..50), (erased, 200..250)] {
        write(&world, segment, streams);
        while world.store.summarize(std::time::Duration::ZERO).unwrap() {}
        db.flush().unwrap();
    }
    index(&world);
    db.flush().unwrap();
    assert_eq!(indexes(&world), [day()]);
    world.drop_segment(&DAY.segment(0));
    db.flush().unwrap();
    assert!(indexes(&world).is_empty() && forms().contains(&Form::WindowIndex));
    let id = id_of("all");
    let erasure = Erasure { ids: &[id], may_cover: &|_, _| true, covers: &|_, _, _| Some(id), blanks: &|_, _| None };
    world.store.erase(&erased, &SeqSet::from_range(0..1), &erasure).unwrap();
    world.store.purge(&[(id, erased.window..=erased.window)]).unwrap();
    // The block of the dropped window stays without a header until RocksDB compacts it.
    assert_eq!(&forms() - &BTreeSet::from([Form::Orphan]), BTreeSet::new());
}

/// Indexes twice, because the windows of a day that has lost its index wait for the next step.
fn index(world: &World) {
    (0..2).for_each(|_| window_index::index(world));
}

/// Stores and indexes a segment with one line of each stream.
fn store(world: &World, segment: SegmentId, streams: std::ops::Range<u8>) {
    write(world, segment, streams);
    index(world);
}

fn write(world: &World, segment: SegmentId, streams: std::ops::Range<u8>) {
    let start = segment.window.start().as_nanos() - at(0);
    let rows = streams.map(|stream| (stream, start + at(14 * i64::from(stream) + 1), Vec::new(), "a".to_owned()));
    world.append(&segment, 0, &[BatchRows { tenant: "default", chunks: vec![rows.collect()] }]);
    world.store.seal(&segment, 0..1).unwrap();
}

/// Returns the periods of the day of which the store has a cover or pages.
fn indexes(world: &World) -> Vec<Period> {
    let view = world.store.db().view();
    let has_cover = |period: &Period| view.value(Family::Settings, &cover_key(*period)).unwrap().is_some();
    let has_pages = |period: &Period| {
        let (start, end) = index_bounds(*period);
        view.range(Family::Extents, &start, &end).count() > 1
    };
    day().windows().map(Period::hour).chain([day()]).filter(|period| has_cover(period) || has_pages(period)).collect()
}

fn day() -> Period {
    Period::day(hour().first)
}

const HOURS: [u32; 4] = [1, 4, 7, 23];
const DAY: Question = Question { seconds: (0, 86_400), hours: HOURS, ..ALL };
