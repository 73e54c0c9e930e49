//! Tests of the window index: answers are the same with and without it, and it spares the headers.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

use logmesh_base::condition::Condition;
use logmesh_base::record::{DETECTED_LEVEL, Labels};
use logmesh_base::segment::{Class, ExtentId, SegmentId};
use logmesh_base::selection::{Known, Required};
use logmesh_base::seq_set::SeqSet;
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, Strategy, proptest};

use super::coalescing::settle;
use super::counts::Ending;
use super::erasure::{erase, erase_in};
use super::questions::{ALL, KINDS, Question, compare, number, question};
use super::world::{ALWAYS, BatchRows, RowOf, World, at, hour, segment, texts};
use crate::db::View;
use crate::directory::{DAMAGED, mark};
use crate::keys::{Family, IndexPage, cover_key, extent_key, index_bounds, index_key};
use crate::pieces::StoredPart;
use crate::window_index::ROLLUPS;
use crate::{Reads, ScanRequest, Settings, StreamRequest, TextRequest};

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn answers_are_the_same_without_the_index(
        hours in proptest::sample::select(vec![[0; 4], [1, 1, 2, 23], [0, 5, 23, 24]]),
        steps in vec((0..12, 0..4_u32, batch(), vec(question(), 6)), 4..14),
    ) {
        let (world, mut next, mut last) = (world(), [0; 4], BatchRows::plain(0, 0, 1));
        for (step, part, batch, questions) in steps {
            let (id, seq) = (Question { hours, ..ALL }.segment(part), next[part as usize]);
            // A client sends its last batch again.
            last = if step % 3 == 0 { last } else { batch };
            let mut shifted = last.clone();
            shifted.chunks.iter_mut().flatten().for_each(|row| row.1 += id.window.start().as_nanos() - at(0));
            world.append(&id, seq, &[shifted]);
            next[part as usize] += 1;
            match step {
                0 => {}
                1 => world.drop_segment(&id),
                2 => drop(world.store.seal(&id, 0..seq + 1)),
                _ => drop(world.store.seal(&id, seq..seq + 1).unwrap()),
            }
            if step == 4 {
                erase_in(&world, &Question { hours, ..ALL }.segment(0), "b");
            }
            for questions in questions.chunks(3) {
                questions.iter().for_each(|question| compare(&world, &question.within(hours)));
                if step % 2 == 0 { index(&world) } else { drop(settle(&world)) }
            }
        }
    }

    #[test]
    fn an_index_marks_exactly_the_half_minutes_with_equal_entries(
        pushes in vec(proptest::collection::btree_set((0..3_u8, 0..3_600_i64, "[a-h]{1,2}"), 300..900), 2..5),
    ) {
        // This memory needs several passes.
        let settings = Settings { index_bytes_max: 40_000, block_bytes: 1 << 20, ..world().settings };
        let (world, mut seen, mut expected) = (World::with(settings), BTreeSet::new(), BTreeSet::new());
        for (part, rows) in (0..).zip(pushes) {
            expected.extend(rows.intersection(&seen).map(|(stream, second, _)| (u64::from(*stream), second / 30)));
            seen.extend(rows.clone());
            store(&world, part, rows.into_iter().map(|(stream, second, line)| (stream, at(second), Vec::new(), line)));
        }
        index(&world);
        assert_eq!(repeats(&world), expected);
    }
}

#[test]
fn counts_listings_and_searches_need_no_other_headers() {
    let (world, extents) = filled(world());
    let world = world.reopen().0;
    let db = world.store.db();
    extents[..7].iter().for_each(|id| db.rocks.delete_cf(db.family(Family::Extents), extent_key(id)).unwrap());
    let counts = Question { step: 60, by_level: true, ..ALL }.counts(&world);
    assert_eq!((counts.len(), counts.values().sum()), (200, 600));
    assert_eq!(Question { stream: Some(199), ..ALL }.lines(&world).len(), 3);
    assert_eq!(ALL.streams(&world).len(), 200);
    let (segments, mut names) = (ALL.segments(), Vec::new());
    let request = StreamRequest { tenant: "default", range: ALWAYS, required: &[] };
    let request = TextRequest { streams: request, name: None, decide: &|_| Some(true), hiding: None };
    assert_eq!(world.store.label_texts(request, &segments[1..], &mut |name| names.push(name.to_owned())), []);
    assert_eq!(names, ["app", "zone"]);
    let pending = TextRequest { hiding: Some(&Ending(b'a')), ..request };
    assert_eq!(world.store.label_texts(pending, &segments, &mut |name| panic!("{name}")), segments);
    assert_eq!(world.store.batches(&segments, &ALWAYS).unwrap()[0], SeqSet::from_range(0..2));
    let latest = ScanRequest { newest_first: true, ..ScanRequest::new("default", ALWAYS, &segments) };
    assert_eq!(world.store.scan(&latest, &mut |_| ControlFlow::Break(())).unwrap().damaged.len(), 1, "one segment");
    let id = Condition::Text(format!(" {} ", id_of(199)).into());
    let (found, outcome) =
        world.scan(&ScanRequest { condition: Some(&id), ..ScanRequest::new("default", ALWAYS, &segments) });
    assert_eq!(found.iter().flat_map(texts).filter(|line| line.contains(&id_of(199))).count(), 3);
    assert_eq!(outcome.damaged, []);
}

#[test]
fn a_repeated_question_reads_no_index_again() {
    let (mut world, _) = filled(world());
    world.store.db().flush().unwrap();
    world.settings.block_cache_bytes = 0;
    let world = world.reopen().0;
    for stream in [None, Some(7), Some(222)] {
        let [(first, _), (second, reads)] = [(); 2].map(|()| Reads::of(|| Question { stream, ..ALL }.counts(&world)));
        assert_eq!((first.values().sum::<u64>() > 0, reads.count), (stream != Some(222), 0), "{stream:?}");
        assert_eq!(first, second);
    }
}

#[test]
fn an_index_that_lacks_a_stream_hides_neither_its_new_lines_nor_missing_batches() {
    let (world, _) = filled(world());
    let app = [Required::one_of("app", ["app-222"])];
    let scan = |only: &BTreeMap<SegmentId, SeqSet>| {
        let (matches, segments) = (|labels: &Labels| labels.value("app") == Some("app-222"), ALL.segments());
        let all = ScanRequest::new("default", ALWAYS, &segments);
        let (found, outcome) = world.scan(&ScanRequest { matches: &matches, required: &app, only: Some(only), ..all });
        (found.len(), outcome.damaged)
    };
    assert_eq!(scan(&BTreeMap::new()), (0, vec![]));
    assert_eq!(
        scan(&[(segment(1), SeqSet::from_range(0..3))].into()),
        (0, vec![(segment(1), SeqSet::from_range(2..3))])
    );
    world.append(&segment(0), 2, &[BatchRows::plain(222, 0, 1)]);
    assert_eq!(scan(&BTreeMap::new()), (1, vec![]));
}

#[test]
fn postings_find_several_values_in_any_case_and_beginnings() {
    let (world, _) = filled(world());
    let view = world.store.db().view();
    let index = view.window_index(hour(), "default").unwrap();
    for (texts, is_prefix, count) in
        [(&["APP-7", "app-8", "x"][..], false, 2), (&["App-12"], true, 11), (&["ap"], true, 200)]
    {
        assert_eq!(index.candidates(&[Required { is_prefix, ..Required::one_of("app", texts) }]).unwrap().len(), count);
    }
    assert_eq!(["app", "pod"].map(|name| index.own.known(name)), [Known::Present, Known::Value("")]);
}

#[test]
fn a_listing_has_no_labels_of_a_class_that_is_left_out() {
    let (world, _) = filled(world());
    store(&world, Class(1).part(0).unwrap(), [(222, at(1), Vec::new(), String::new())].into_iter());
    index(&world);
    assert_eq!(Question { by_level: true, ..ALL }.streams(&world).len(), 200);
}

#[test]
fn entries_beyond_the_memory_of_a_comparison_stay_marked() {
    for (index_bytes_max, expected) in [(20_000, vec![(0, 1)]), (200_000, vec![])] {
        let world = World::with(Settings { index_bytes_max, block_bytes: 1 << 20, ..world().settings });
        (0..2)
            .for_each(|part| store(&world, part, (0..900).map(|row| (0, at(40), Vec::new(), format!("{part} {row}")))));
        index(&world);
        assert_eq!(Vec::from_iter(repeats(&world)), expected);
    }
}

#[test]
fn interleaved_pushes_are_counted_and_weighed_from_the_rollups() {
    let world = world();
    for part in 0..3 {
        let row = |number: u32| ((number % 40) as u8, at(i64::from(3 * number + part)), Vec::new(), id_of(number));
        store(&world, part, (0..400).map(row));
    }
    index(&world);
    let (db, window) = (world.store.db(), hour());
    let family = db.family(Family::Extents);
    db.rocks.delete_range_cf(family, Vec::new(), index_bounds(window).0).unwrap();
    db.rocks.delete_cf(family, index_key(window, IndexPage::Counts(0, 0))).unwrap();
    let sum = |with_bytes| Question { by_app: false, with_bytes, ..ALL }.counts(&world).values().sum::<u64>();
    assert_eq!([false, true].map(sum), [1_200, 1_200 * (1 + 32)]);
}

#[test]
fn a_block_on_a_slow_disk_takes_few_reads() {
    let world = World::with(Settings { block_bytes: 4 << 20, ..world().settings });
    store(&world, 0, (0..40_000).map(|number| (0, at(1), Vec::new(), id_of(number))));
    let view = world.store.db().view();
    let filed = view.extent(&ExtentId { segment: segment(0), from: 0, to: 1 }).unwrap();
    let [(single, many), (joined, few)] = [None, Some(1)].map(|waited| {
        let part = StoredPart::new(&view, &filed, 1);
        part.waited.set(waited);
        Reads::of(|| part.whole().unwrap())
    });
    assert!(single == joined && many.count > 20 && few.count * 5 < many.count, "{few:?}, {many:?}");
    assert!([few, many].iter().all(|reads| reads.bytes.abs_diff(single.len() as u64) < 20_000), "{few:?}, {many:?}");
}

#[test]
fn the_lines_of_a_small_block_on_a_slow_disk_take_one_further_read() {
    let world = World::with(Settings { block_bytes: 4 << 20, ..world().settings });
    let line = |number: u32| Vec::from_iter((0..6).map(|key| format!("k{key}={}", id_of(6 * number + key)))).join(" ");
    store(&world, 0, (0..2_000).map(|number| (0, at(1), Vec::new(), line(number))));
    world.store.db().flush().unwrap();
    let view = world.store.db().view();
    let filed = view.extent(&ExtentId { segment: segment(0), from: 0, to: 1 }).unwrap();
    let [(one, many), (other, few)] = [None, Some(1)].map(|waited| {
        let part = StoredPart::new(&view, &filed, 1);
        let block = crate::searchable::open(&part, &filed.header.blocks[0]).unwrap();
        part.waited.set(waited);
        Reads::of(|| block.lines(&logmesh_blocks::RowSet::Some(vec![7])).unwrap())
    });
    assert!(one == other && many.count > 6 && few.count <= 2, "{few:?}, {many:?}");
}

#[test]
fn a_scan_keeps_the_index_of_its_snapshot_while_others_use_the_next() {
    let (world, _) = filled(world());
    let (db, window) = (world.store.db(), hour());
    let streams = |view: &View<'_>| view.window_index(window, "default").unwrap().candidates(&[]).unwrap().len();
    let before = db.view();
    assert_eq!(streams(&before), 200);
    store(&world, 4, [(222, at(1), Vec::new(), String::new())].into_iter());
    assert_eq!(streams(&db.view()), 200);
    index(&world);
    assert_eq!([&before, &db.view(), &before].map(streams), [200, 201, 200]);
}

#[test]
fn an_index_serves_the_other_segments_while_one_grows_or_moves() {
    let (world, _) =
        filled(World::with(Settings { extent_file_bytes_min: 1, pack_after: Duration::ZERO, ..world().settings }));
    let check = |expected: [bool; 4]| {
        let cover = world.store.db().view().window_index(hour(), "default").unwrap().cover;
        assert_eq!([0, 1, 2, 3].map(|part| cover.has(&segment(part))), expected);
        KINDS.iter().for_each(|question| compare(&world, question));
    };
    world.append(&segment(0), 2, &[BatchRows::plain(7, 0, 1)]);
    check([false, true, true, true]);
    world.store.seal(&segment(0), 0..3).unwrap();
    world.store.seal(&segment(2), 0..2).unwrap();
    check([false, true, false, true]);
    index(&world);
    check([true; 4]);
    world.store.db().scattered.lock().marks.clear();
    assert!(world.store.db().pack().unwrap() > 0);
    check([false; 4]);
    index(&world);
    check([true; 4]);
}

#[test]
fn an_index_ends_with_a_removal_of_records_and_with_a_salvage() {
    let (world, _) = filled(world());
    world.append(&segment(0), 2, &[BatchRows::plain(0, 0, 1)]);
    erase(&world, &id_of(1));
    assert!(!has_index(&world), "a stale segment has lost records");
    index(&world);
    mark(&world.directory.path().join("store"), DAMAGED).unwrap();
    let world = world.reopen().0;
    assert!(!has_index(&world));
    index(&world);
    assert!(has_index(&world));
    world.drop_segment(&segment(1));
    assert!(!has_index(&world));
}

#[test]
fn an_index_is_not_written_if_a_segment_changes_while_it_is_built() {
    let (world, _) = filled(world());
    let (db, window) = (world.store.db(), hour());
    db.unindexed.lock().building = Some(ALL.segments());
    let pages = crate::index_builder::build(&db.view(), window, &db.view().sealed_in(window.first).unwrap()).unwrap();
    world.drop_segment(&segment(1));
    assert_eq!((db.write_index(window, pages), has_index(&world)), (Ok(false), false));
}

#[test]
fn a_window_waits_for_its_index_while_a_header_cannot_be_read() {
    let (world, extents) = filled(world());
    world.drop_segment(&segment(1));
    let world = world.reopen().0;
    let (db, key) = (world.store.db(), extent_key(&extents[0]));
    let family = db.family(Family::Extents);
    let header = db.rocks.get_cf(family, key).unwrap().unwrap();
    db.rocks.delete_cf(family, key).unwrap();
    index(&world);
    assert_eq!((has_index(&world), db.unindexed.lock().waiting.len()), (false, 1));
    db.rocks.put_cf(family, key, header).unwrap();
    index(&world);
    assert_eq!((has_index(&world), db.unindexed.lock().waiting.len()), (true, 0));
}

#[test]
fn answers_are_right_without_any_one_page_and_beyond_the_memory_of_an_index() {
    use IndexPage::{Bins, Counts, Postings, Sizes, Slices, Streams};
    let pages = [Slices(0), Bins(0), Counts(0, 1), Streams(0, 1), Postings(0, 0), Postings(0, 1), Sizes(ROLLUPS, 0)];
    let keys = pages.map(|page| (Family::Extents, index_key(hour(), page)));
    for (family, key) in keys.into_iter().chain([(Family::Settings, cover_key(hour()))]) {
        let (world, _) = filled(world());
        world.store.db().rocks.delete_cf(world.store.db().family(family), key).unwrap();
        KINDS.iter().for_each(|question| compare(&world, question));
    }
    let (world, _) = filled(World::with(Settings { index_bytes_max: 30_000, ..world().settings }));
    let covered = world.store.db().view().window_index(hour(), "default").unwrap().cover.segments.len();
    assert!((1..4).contains(&covered), "{covered}");
    compare(&world, &ALL);
}

fn batch() -> impl Strategy<Value = BatchRows> {
    (0..5, 0..40_i64, vec((0..12_u8, 0..9_i64, 0..200_u8, "[ab]"), 1..30)).prop_map(|(tenant, start, mut rows)| {
        // Enough streams for slices.
        rows.extend((12..150).filter(|_| start % 2 == 0).map(|stream| (stream, 0, 0, "c".to_owned())));
        let row = |(stream, second, kind, line): (u8, i64, u8, String)| {
            let name = if kind == 1 { "user" } else { DETECTED_LEVEL };
            let metadata = (kind % 3 > 0).then(|| (name.to_owned(), (kind % 3).to_string()));
            (stream, at(15 * start + 5 * second), Vec::from_iter(metadata), line)
        };
        BatchRows {
            tenant: if tenant == 0 { "another" } else { "default" },
            chunks: vec![rows.into_iter().map(row).collect()],
        }
    })
}

pub(super) fn world() -> World {
    World::with(Settings { disk_reserve_bytes: 0, block_bytes: 300, index_streams_min: 1, ..Settings::default() })
}

/// Stores and indexes four segments of two extents, each with three lines of 25 streams of its own.
fn filled(world: World) -> (World, Vec<ExtentId>) {
    let row = |number: u32| -> RowOf {
        let (stream, level) = (number / 3, vec![(DETECTED_LEVEL.to_owned(), "info".to_owned())]);
        (stream as u8, at(i64::from(number) + 1), level, format!("trace {} ended", id_of(stream)))
    };
    let seal = |extent: u32| {
        let (id, seq, rows) = (segment(extent / 2), extent % 2, (75 * extent..75 * (extent + 1)).map(row).collect());
        world.append(&id, seq, &[BatchRows { tenant: "default", chunks: vec![rows] }]);
        world.store.seal(&id, seq..seq + 1).unwrap().id
    };
    let extents = (0..8).map(seal).collect();
    index(&world);
    (world, extents)
}

/// Stores a segment of one extent.
fn store(world: &World, part: u32, rows: impl Iterator<Item = RowOf>) {
    world.append(&segment(part), 0, &[BatchRows { tenant: "default", chunks: vec![rows.collect()] }]);
    world.store.seal(&segment(part), 0..1).unwrap();
}

/// Returns the streams and half minutes in which the index expects equal entries.
fn repeats(world: &World) -> BTreeSet<(u64, i64)> {
    let (view, mut found) = (world.store.db().view(), BTreeSet::new());
    let index = view.window_index(hour(), "default").unwrap();
    let read = index.streams(&index.candidates(&[]).unwrap(), |_, stream| {
        let number = number(&Labels::from_bytes(stream.labels).unwrap())?;
        found.extend((0..120).filter(|half| stream.shared >> half & 1 == 1).map(|half| (number, half)));
        Some(())
    });
    read.map(|()| found).unwrap()
}

pub(super) fn id_of(stream: u32) -> String {
    blake3::hash(&stream.to_le_bytes()).to_hex()[..32].to_owned()
}

pub(super) fn index(world: &World) {
    while world.store.summarize(Duration::ZERO).unwrap() || world.store.index(Duration::ZERO).unwrap() {}
}

fn has_index(world: &World) -> bool {
    let (view, window) = (world.store.db().view(), hour());
    view.has_keys(Family::Extents, &index_bounds(window))
        || view.value(Family::Settings, &cover_key(window)).unwrap().is_some()
}
