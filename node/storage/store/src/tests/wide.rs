//! Scans of extents with many streams read no header, page or line without need.

use std::ops::ControlFlow;
use std::time::Duration;

use logmesh_base::record::Labels;
use logmesh_base::selection::Required;
use logmesh_base::time::Timestamp;

use super::world::{ALWAYS, BatchRows, World, at, hour, labels, segment};
use crate::{Reads, ScanRequest, Settings};

#[test]
fn a_search_of_all_streams_leaves_room_for_the_slices_of_one() {
    let world = filled(12, Settings { header_cache_bytes: 300_000, ..settings() });
    let (segments, app) = (Vec::from_iter((0..12).map(segment)), [Required::one_of("app", ["app-7"])]);
    let all = ScanRequest::new("default", ALWAYS, &segments);
    let reads = || {
        let one = ScanRequest { matches: &|it: &Labels| *it == labels(7), required: &app, ..all.clone() };
        let ((_, outcome), reads) = Reads::of(|| world.scan(&one));
        (outcome.rows_scanned, reads.count)
    };
    world.scan(&all);
    reads();
    assert_eq!(reads(), (12, 12), "one read for each block, and none for a slice");
}

#[test]
fn each_header_is_read_once_although_threads_plan_beyond_a_round() {
    let world = filled(40, Settings { header_cache_bytes: 0, ..settings() });
    let segments = Vec::from_iter((0..40).map(segment));
    let reads = |segments: &[_]| {
        let request = ScanRequest { matches: &|it| *it == labels(7), ..ScanRequest::new("default", ALWAYS, segments) };
        let view = world.store.db().view();
        (0..1_000).for_each(|_| view.delays.note(Duration::from_millis(2), 0));
        let caches = Default::default();
        Reads::of(|| crate::scan::scan(&view, &caches, &request, None, &mut |_| ControlFlow::Continue(()))).1.count
    };
    reads(&segments);
    let singly: u64 = segments.chunks(1).map(reads).sum();
    assert!(reads(&segments) <= singly, "{} reads instead of {singly}", reads(&segments));
}

#[test]
fn a_count_in_a_bin_that_the_index_lacks_fails() {
    let mut counts = Vec::new();
    let [skipped, impossible] =
        [2..6, 2..5].map(|unwanted| crate::window_index::take_counts(&[1, 7, 4, 9], &unwanted, &mut counts));
    assert_eq!((skipped, impossible, counts), (Some(()), None, vec![(1, 7)]));
}

#[test]
fn a_slow_disk_gives_neighbouring_pages_of_a_list_together() {
    let world = filled(30, Settings { index_cache_bytes: 0, ..settings() });
    let [(single, many), (joined, few)] = [0, 1_000].map(|slow_reads| {
        let view = world.store.db().view();
        (0..slow_reads).for_each(|_| view.delays.note(Duration::from_millis(2), 0));
        let (index, mut found) = (view.window_index(hour(), "default").unwrap(), Vec::new());
        let add = |at, counts: &[(u32, u32)]| {
            found.push((at, counts.to_vec()));
            Some(())
        };
        let (read, reads) = Reads::of(|| index.counts(&Vec::from_iter(0..256), usize::MAX..usize::MAX, add));
        (read.map(|()| found).unwrap(), reads.count)
    });
    assert!(single == joined && single.len() == 256 && few < many, "{few} of {many} reads");
}

#[test]
fn a_scan_ends_at_the_bound_of_its_caller_and_returns_all_rows_before() {
    let (world, segments) = (filled(4, settings()), [0, 1, 2, 3].map(segment));
    for (newest_first, second, needed) in [(true, 1_000, 1_001..1_024), (false, 20, 0..20)] {
        let bound = &|| Some(Timestamp::from_nanos(at(second)));
        let (pieces, outcome) =
            world.scan(&ScanRequest { newest_first, bound, ..ScanRequest::new("default", ALWAYS, &segments) });
        let mut times = Vec::from_iter(pieces.iter().flat_map(|it| &it.rows.timestamps).map(|it| it.as_nanos()));
        times.sort_unstable();
        assert_eq!(times, Vec::from_iter(needed.map(at)));
        assert!(outcome.blocks_read < 15, "{outcome:?}");
    }
}

#[test]
fn the_older_blocks_of_a_segment_are_not_read_although_the_next_has_new_rows() {
    let (world, segments) = (filled(15, settings()), [13, 14].map(segment));
    let bound = &|| Some(Timestamp::from_nanos(at(3_580)));
    let (pieces, outcome) =
        world.scan(&ScanRequest { newest_first: true, bound, ..ScanRequest::new("default", ALWAYS, &segments) });
    assert_eq!(pieces.iter().map(|it| it.rows.len()).sum::<usize>(), 19);
    assert!(outcome.blocks_read <= 3, "{outcome:?}");
}

fn settings() -> Settings {
    Settings { disk_reserve_bytes: 0, block_bytes: 2_000, block_cache_bytes: 0, ..Settings::default() }
}

/// Returns an indexed hour whose segments have one line of each of 256 streams, each at a second of its own if there are few.
fn filled(segments: u32, settings: Settings) -> World {
    let world = World::with(settings);
    for part in 0..segments {
        let second = |stream: u8| i64::from(256 * part + u32::from(stream)) % 3_600;
        let row = |stream| (stream, at(second(stream)), Vec::new(), format!("line {part} of the stream {stream}"));
        world.append(&segment(part), 0, &[BatchRows { tenant: "default", chunks: vec![(0..=255).map(row).collect()] }]);
        world.store.seal(&segment(part), 0..1).unwrap();
    }
    while world.store.summarize(Duration::ZERO).unwrap() || world.store.index(Duration::ZERO).unwrap() {}
    world.store.db().flush().unwrap();
    world
}
