//! Tests of the window index: answers are the same with and without it, and it spares the headers.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

use logmesh_base::condition::Condition;
use logmesh_base::format::DiskFormat;
use logmesh_base::record::{DETECTED_LEVEL, Labels};
use logmesh_base::rows::{Counting, LineText};
use logmesh_base::segment::{Class, ExtentId, SegmentId};
use logmesh_base::selection::{Known, Required};
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::{TimeRange, Timestamp};
use parking_lot::Mutex;
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, Strategy, any, prop_oneof, proptest};

use super::coalescing::settle;
use super::counts::Ending;
use super::erasure::erase;
use super::world::{ALWAYS, BatchRows, RowOf, World, at, segment, texts};
use crate::db::View;
use crate::directory::{DAMAGED, mark};
use crate::keys::{Family, IndexPage, cover_key, extent_key, index_bounds, index_key};
use crate::pieces::StoredPart;
use crate::window_index::ROLLUPS;
use crate::{Hiding, NewsRequest, Precision, Reads, ScanRequest, Settings, StreamRequest, TextRequest};

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn answers_are_the_same_without_the_index(steps in vec((0..12, 0..4_u32, batch(), vec(question(), 6)), 4..14)) {
        let (world, mut next, mut last) = (world(), [0; 4], BatchRows::plain(0, 0, 1));
        for (step, part, batch, questions) in steps {
            let (id, seq) = (segment(part), next[part as usize]);
            // A client sends its last batch again.
            last = if step % 3 == 0 { last } else { batch };
            world.append(&id, seq, &[last.clone()]);
            next[part as usize] += 1;
            match step {
                0 => {}
                1 => world.drop_segment(&id),
                2 => drop(world.store.seal(&id, 0..seq + 1)),
                _ => drop(world.store.seal(&id, seq..seq + 1).unwrap()),
            }
            if step == 4 {
                erase(&world, "b");
            }
            for questions in questions.chunks(3) {
                questions.iter().for_each(|question| compare(&world, question));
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
        let (world, mut seen, mut expected) = (with(settings, DiskFormat::Seven), BTreeSet::new(), BTreeSet::new());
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
    let index = view.window_index(segment(0).window, "default").unwrap();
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
        let world = with(Settings { index_bytes_max, block_bytes: 1 << 20, ..world().settings }, DiskFormat::Seven);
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
    let (db, window) = (world.store.db(), segment(0).window);
    let family = db.family(Family::Extents);
    db.rocks.delete_range_cf(family, Vec::new(), index_bounds(window).0).unwrap();
    db.rocks.delete_cf(family, index_key(window, IndexPage::Counts(0, 0))).unwrap();
    let sum = |with_bytes| Question { by_app: false, with_bytes, ..ALL }.counts(&world).values().sum::<u64>();
    assert_eq!([false, true].map(sum), [1_200, 1_200 * (1 + 32)]);
}

#[test]
fn a_block_on_a_slow_disk_takes_few_reads() {
    let world = with(Settings { block_bytes: 4 << 20, ..world().settings }, DiskFormat::Seven);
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
    let world = with(Settings { block_bytes: 4 << 20, ..world().settings }, DiskFormat::Seven);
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
    let (db, window) = (world.store.db(), segment(0).window);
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
    let (world, _) = filled(with(
        Settings { extent_file_bytes_min: 1, pack_after: Duration::ZERO, ..world().settings },
        DiskFormat::Seven,
    ));
    let check = |expected: [bool; 4]| {
        let cover = world.store.db().view().window_index(segment(0).window, "default").unwrap().cover;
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
    let (db, window) = (world.store.db(), segment(0).window);
    db.unindexed.lock().building = Some(ALL.segments());
    let pages = crate::index_builder::build(&db.view(), window, &db.view().sealed_in(window).unwrap()).unwrap();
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
    let keys = pages.map(|page| (Family::Extents, index_key(segment(0).window, page)));
    for (family, key) in keys.into_iter().chain([(Family::Settings, cover_key(segment(0).window))]) {
        let (world, _) = filled(world());
        world.store.db().rocks.delete_cf(world.store.db().family(family), key).unwrap();
        KINDS.iter().for_each(|question| compare(&world, question));
    }
    let (world, _) = filled(with(Settings { index_bytes_max: 30_000, ..world().settings }, DiskFormat::Seven));
    let covered = world.store.db().view().window_index(segment(0).window, "default").unwrap().cover.segments.len();
    assert!((1..4).contains(&covered), "{covered}");
    compare(&world, &ALL);
}

#[test]
fn an_index_waits_for_format_seven_and_then_covers_older_extents() {
    for format in [DiskFormat::Two, DiskFormat::Five, DiskFormat::Six] {
        let (world, _) = filled(with(world().settings, format));
        assert!(!has_index(&world));
        world.store.raise_format(DiskFormat::Seven).unwrap();
        index(&world);
        assert!(world.store.db().view().window_index(segment(0).window, "default").is_some());
        KINDS.iter().for_each(|question| compare(&world, question));
    }
}

#[derive(Clone, Debug)]
struct Question {
    stream: Option<u8>,
    seconds: (i64, i64),
    step: i64,
    by_level: bool,
    by_app: bool,
    /// Whether to add the sizes of the lines to their number.
    with_bytes: bool,
    is_hiding: bool,
    /// The part of a segment that is left out, and of one that is read from its second batch on.
    without: (u32, u32),
}

const ALL: Question = Question {
    stream: None,
    seconds: (0, 3_600),
    step: 7_200,
    by_level: false,
    by_app: true,
    with_bytes: false,
    is_hiding: false,
    without: (9, 9),
};
const KINDS: [Question; 3] =
    [ALL, Question { stream: Some(7), ..ALL }, Question { by_app: false, with_bytes: true, ..ALL }];

impl Counting for Question {
    fn alike_until(&self, time: Timestamp) -> Option<Timestamp> {
        let step = self.step as u64 * 1_000_000_000;
        Some(Timestamp::from_nanos((time.as_nanos() as u64).next_multiple_of(step) as i64))
    }

    fn is_settled(&self, _labels: &Labels) -> bool {
        !self.by_level
    }

    fn reads_metadata(&self, metadata: &[u8]) -> bool {
        self.by_level && !metadata.is_empty()
    }

    fn needs_lengths(&self) -> bool {
        self.with_bytes
    }
}

impl Question {
    fn segments(&self) -> Vec<SegmentId> {
        (0..4).filter(|part| *part != self.without.0).map(segment).collect()
    }

    fn ask<T>(&self, ask: impl FnOnce(ScanRequest<'_>) -> T) -> T {
        let [start, end] = [self.seconds.0, self.seconds.1].map(|second| Timestamp::from_nanos(at(second)));
        let app = self.stream.map(|stream| format!("app-{stream}"));
        ask(ScanRequest {
            matches: &|labels| app.is_none() || labels.value("app") == app.as_deref(),
            required: &Vec::from_iter(app.iter().flat_map(|app| {
                [
                    Required::one_of("zone", ["a"]),
                    Required { is_prefix: self.with_bytes, ..Required::one_of("app", [app, "App-11"]) },
                ]
            })),
            needs_label: &|name| name == "zone" || self.by_app || app.is_some(),
            only: Some(&[(segment(self.without.1), SeqSet::from_range(1..99))].into()),
            hiding: self.is_hiding.then_some(&Ending(b'a') as &dyn Hiding),
            ..ScanRequest::new("default", TimeRange { start, end }, &self.segments())
        })
    }

    fn counts(&self, world: &World) -> BTreeMap<String, u64> {
        let counts = Mutex::new(BTreeMap::new());
        let add = |rows: logmesh_base::rows::Rows| {
            for (stream, row) in rows.streams.iter().flat_map(|it| it.rows.clone().map(move |row| (it, row))) {
                let level = self.by_level.then(|| rows.metadata_of(row));
                let name = Vec::from_iter(stream.labels.iter().filter(|(name, _)| self.by_app || *name == "zone"));
                let key = format!("{name:?} {:?} {level:?}", self.alike_until(rows.timestamps[row]));
                *counts.lock().entry(key).or_default() +=
                    rows.count_of(row) + u64::from(self.with_bytes) * rows.line_len(row) as u64;
            }
            ControlFlow::Continue(())
        };
        self.ask(|all| {
            world
                .store
                .scan_unordered(&ScanRequest { lines: LineText::Lengths, counting: Some(self), ..all }, &add)
                .unwrap()
        });
        counts.into_inner()
    }

    /// Returns the lines, and the batches that the scan has missed.
    fn lines(&self, world: &World) -> Vec<String> {
        let (pieces, outcome) = self.ask(|request| world.scan(&ScanRequest { newest_first: self.by_level, ..request }));
        for (at, piece) in pieces.iter().enumerate() {
            let mut later = pieces[at + 1..].iter().flat_map(|later| &later.rows.timestamps);
            assert!(
                later.all(|time| if self.by_level { *time <= piece.rest } else { *time >= piece.rest }),
                "{self:?}"
            );
        }
        let mut lines =
            Vec::from_iter(pieces.iter().flat_map(texts).chain(outcome.damaged.iter().map(|it| format!("{it:?}"))));
        lines.sort();
        lines
    }

    /// Checks that each entry of a batch that is not known has a footprint.
    fn check_footprints(&self, world: &World) {
        self.ask(|request @ ScanRequest { tenant, range, required, segments, only, .. }| {
            let news = world.store.news(NewsRequest {
                streams: StreamRequest { tenant, range, required },
                select: &number,
                segments,
                only: only.unwrap(),
                known: &[(segments[0], SeqSet::from_range(0..99))].into(),
                known_range: ALWAYS,
                precision: if self.by_level { Precision::Pushes } else { Precision::Streams },
                footprints_max: 1_000,
                is_cancelled: &|| false,
            });
            for rows in world.scan(&ScanRequest { segments: &segments[1..], ..request }).0.iter().map(|it| &it.rows) {
                for (stream, row) in rows.streams.iter().flat_map(|it| it.rows.clone().map(move |row| (it, row))) {
                    let mut own =
                        news.footprints.iter().flatten().filter(|it| Some(it.stream) == number(&stream.labels));
                    assert!(own.any(|it| (it.first..=it.last).contains(&rows.timestamps[row].as_nanos())), "{self:?}");
                }
            }
        });
    }

    fn streams(&self, world: &World) -> BTreeSet<String> {
        self.ask(|ScanRequest { tenant, range, required, segments, matches, .. }| {
            let (request, mut apps) = (StreamRequest { tenant, range, required }, BTreeSet::new());
            let mut rest = segments.to_vec();
            if required.is_empty() && self.by_level && segments == ALL.segments() {
                let request =
                    TextRequest { streams: request, name: Some("app"), decide: &|_| Some(true), hiding: None };
                rest = world.store.label_texts(request, segments, &mut |app| _ = apps.insert(app.to_owned()));
            }
            let add =
                &mut |labels: &Labels| apps.extend(labels.value("app").filter(|_| matches(labels)).map(str::to_owned));
            world.store.streams(request, &rest, add);
            apps
        })
    }
}

fn compare(world: &World, question: &Question) {
    question.check_footprints(world);
    // A listing can have streams that are only near its range.
    let whole = Question { seconds: ALL.seconds, ..question.clone() };
    let answer = || (question.counts(world), question.lines(world), whole.streams(world));
    let (with, listed) = (answer(), question.streams(world));
    let present = std::mem::take(&mut world.store.db().unindexed.lock().present);
    assert_eq!(with, answer(), "{question:?}");
    assert!(
        with.0.keys().all(|key| !question.by_app || listed.iter().any(|app| key.contains(app))),
        "{question:?}: {listed:?}"
    );
    world.store.db().unindexed.lock().present = present;
}

fn question() -> impl Strategy<Value = Question> {
    let seconds = prop_oneof![(0..1_i64, 3_600..3_601_i64), (0..300_i64, 300..700_i64)];
    let step = proptest::sample::select(vec![30, 45, 120, 7_200]);
    (0..24_u8, seconds, step, any::<[bool; 3]>(), 0..6, (0..12_u32, 0..12_u32)).prop_map(
        |(stream, seconds, step, [by_level, by_app, with_bytes], hiding, without)| Question {
            stream: (stream < 12).then_some(stream),
            seconds,
            step,
            by_level,
            by_app,
            with_bytes,
            is_hiding: hiding == 0,
            without,
        },
    )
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

fn world() -> World {
    with(
        Settings { disk_reserve_bytes: 0, block_bytes: 300, index_streams_min: 1, ..Settings::default() },
        DiskFormat::Seven,
    )
}

fn with(settings: Settings, format: DiskFormat) -> World {
    let world = World::with(settings);
    world.store.raise_format(format).unwrap();
    world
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
    let index = view.window_index(segment(0).window, "default").unwrap();
    let read = index.streams(&index.candidates(&[]).unwrap(), |_, stream| {
        let number = number(&Labels::from_bytes(stream.labels).unwrap())?;
        found.extend((0..120).filter(|half| stream.shared >> half & 1 == 1).map(|half| (number, half)));
        Some(())
    });
    read.map(|()| found).unwrap()
}

fn number(labels: &Labels) -> Option<u64> {
    labels.value("app")?.strip_prefix("app-")?.parse().ok()
}

pub(super) fn id_of(stream: u32) -> String {
    blake3::hash(&stream.to_le_bytes()).to_hex()[..32].to_owned()
}

fn index(world: &World) {
    while world.store.summarize(Duration::ZERO).unwrap() || world.store.index(Duration::ZERO).unwrap() {}
}

fn has_index(world: &World) -> bool {
    let (view, window) = (world.store.db().view(), segment(0).window);
    view.has_keys(Family::Extents, &index_bounds(window))
        || view.value(Family::Settings, &cover_key(window)).unwrap().is_some()
}
