//! Tests of scans that use headers: tallies, value counts, and the directory of streams.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use logmesh_base::record::{DETECTED_LEVEL, Labels, metadata_pairs};
use logmesh_base::rows::{Counting, LineText};
use logmesh_base::segment::ExtentId;
use logmesh_base::selection::Required;
use logmesh_base::time::Timestamp;

use super::old::frozen;
use super::one_field::OneField;
use super::world::{ALWAYS, BatchRows, World, at, segment};
use crate::counts::CountsPlace;
use crate::damage::{Target, flip, plant};
use crate::layout::Layout;
use crate::{ScanRequest, Scanned, Settings};

/// A query that counts entries by level and minute.
struct Histogram;

impl Counting for Histogram {
    fn alike_until(&self, time: Timestamp) -> Option<Timestamp> {
        Some(Timestamp::from_nanos(at(60 * minute(time))))
    }

    fn is_settled(&self, _labels: &Labels) -> bool {
        false
    }

    fn reads_metadata(&self, metadata: &[u8]) -> bool {
        metadata_pairs(metadata).iter().any(|(name, _)| *name == DETECTED_LEVEL)
    }

    fn needs_lengths(&self) -> bool {
        false
    }
}

#[test]
fn a_histogram_of_levels_reads_no_blocks() {
    check_levels(&with_copies(&[Some(0), Some(0)]), 0, 1, false);
    check_levels(&with_copies(&[Some(0), Some(100), None, Some(100)]), 0, 3, false);
}

/// Its headers do not say whether repeated lines have the same metadata.
#[test]
fn a_histogram_of_levels_in_format_5_counts_copies_with_metadata_once() {
    let world = World::new();
    frozen(Layout::Five)[2..].iter().for_each(|extent| plant(&world.store, extent).unwrap());
    // The copies of the segments are [Some(0)], [None, None], and those of the test above.
    for (part, distinct, is_readable) in [(1, 1, false), (2, 1, false), (3, 1, true), (4, 3, true)] {
        check_levels(&world, part, distinct, is_readable);
    }
}

/// Returns a store with `copies` of a batch in one extent. The copies differ in their first trace id.
fn with_copies(copies: &[Option<usize>]) -> World {
    let world = searchable(Settings::default());
    let copy = |first_id: &Option<usize>| {
        let mut batch = BatchRows::plain(0, 1, 90);
        for (row, (_, _, metadata, _)) in batch.chunks[0].iter_mut().enumerate() {
            let level = if row % 10 == 0 { "error" } else { "info" };
            metadata.push((DETECTED_LEVEL.into(), level.into()));
            metadata.extend(first_id.map(|first| ("trace_id".into(), (first + row).to_string())));
        }
        batch
    };
    world.append(&segment(0), 0, &Vec::from_iter(copies.iter().map(copy)));
    world.store.seal(&segment(0), 0..copies.len() as u32).unwrap();
    world
}

/// Counts the entries of a segment by level and minute. `distinct` of its copies must count.
fn check_levels(world: &World, part: u32, distinct: u64, is_readable: bool) {
    let (segments, mut counts) = ([segment(part)], BTreeMap::new());
    if !is_readable {
        flip(&world.store, Target::Block(world.store.extents(&segments[0]).unwrap()[0].id, 0), 20).unwrap();
    }
    let (pieces, _) = world.scan(&ScanRequest {
        lines: LineText::Lengths,
        counting: Some(&Histogram),
        metadata_key: key_without_level,
        ..ScanRequest::new("default", ALWAYS, &segments)
    });
    for Scanned { rows, .. } in &pieces {
        for (row, time) in rows.timestamps.iter().enumerate() {
            *counts.entry((minute(*time), metadata_pairs(rows.metadata_of(row))[0].1)).or_insert(0) +=
                rows.count_of(row);
        }
    }
    let once = [((1, "error"), 6), ((1, "info"), 54), ((2, "error"), 3), ((2, "info"), 27)];
    assert_eq!(counts, once.map(|(bar, count)| (bar, distinct * count)).into());
}

/// Returns a number that identifies the trace id.
fn key_without_level(metadata: &[u8]) -> u64 {
    let trace_id = metadata_pairs(metadata).into_iter().find(|(name, _)| *name != DETECTED_LEVEL);
    trace_id.map_or(0, |(_, id)| id.parse::<u64>().unwrap() + 1)
}

#[test]
fn a_count_by_field_reads_no_blocks() {
    let (world, extent) = with_statuses();
    flip(&world.store, Target::Block(extent, 0), 20).unwrap();
    check_statuses(&world);
}

#[test]
fn a_count_by_field_reads_the_blocks_if_the_value_counts_are_damaged() {
    let (world, extent) = with_statuses();
    let header = world.store.db().view().extent(&extent).unwrap().header;
    let counts = CountsPlace::of(&header, 0).unwrap().bytes;
    assert!(!counts.is_empty());
    for at in counts {
        flip(&world.store, Target::Filters(extent), at).unwrap();
        check_statuses(&world);
        flip(&world.store, Target::Filters(extent), at).unwrap();
    }
}

#[test]
fn a_count_by_field_counts_entries_in_two_extents_once() {
    let (world, _) = with_statuses();
    world.append(&segment(0), 2, &[statuses()]);
    world.store.seal(&segment(0), 2..3).unwrap();
    check_statuses(&world);
}

#[test]
fn repeated_entries_count_once_even_if_no_header_fits_into_the_cache() {
    let world = searchable(Settings { header_cache_bytes: 0, ..Settings::default() });
    for part in 0..2 {
        world.append(&segment(part), 0, &[BatchRows::plain(0, 0, 50), BatchRows::plain(1 + part as u8, 0, 5)]);
        world.store.seal(&segment(part), 0..2).unwrap();
    }
    assert_eq!(total(histogram(&world)), 60);
}

#[test]
fn entries_that_differ_only_in_metadata_all_count() {
    let of = |user: &str| {
        let mut batch = statuses();
        batch.chunks[0]
            .iter_mut()
            .for_each(|row| row.2.extend((!user.is_empty()).then(|| ("user".into(), user.into()))));
        batch
    };
    let batches = ["a", "b", "a", "", "b"].map(of);
    let world = searchable(Settings::default());
    for (part, extents) in (0..).zip([&[][..], &[(0, 5)], &[(0, 3)], &[(0, 1), (1, 4), (4, 5)]]) {
        let segments = [segment(part)];
        world.append(&segments[0], 0, &batches);
        extents.iter().for_each(|(from, to)| _ = world.store.seal(&segments[0], *from..*to).unwrap());
        let shorten = OneField::new("none");
        for lines in [LineText::Lengths, LineText::Excerpts(&shorten), LineText::Lines] {
            let all = ScanRequest::new("default", ALWAYS, &segments);
            let (pieces, _) = world.scan(&ScanRequest { lines, counting: Some(&Histogram), ..all });
            assert_eq!(total(pieces), 3_000, "extents {extents:?}");
        }
    }
}

#[test]
fn copies_with_different_levels_count_once_without_reading_blocks() {
    let of = |level: &str| {
        let mut batch = statuses();
        batch.chunks[0].iter_mut().for_each(|row| row.2.push((DETECTED_LEVEL.into(), level.into())));
        batch
    };
    let (world, segments) = (searchable(Settings::default()), [segment(0)]);
    world.append(&segment(0), 0, &[of("info"), of("error")]);
    let extent = world.store.seal(&segment(0), 0..2).unwrap();
    assert_eq!(total(histogram(&world)), 2_000, "by default, all metadata counts");
    flip(&world.store, Target::Block(extent.id, 0), 20).unwrap();
    let all = ScanRequest::new("default", ALWAYS, &segments);
    let request =
        ScanRequest { lines: LineText::Lengths, counting: Some(&Histogram), metadata_key: key_without_level, ..all };
    assert_eq!(total(world.scan(&request).0), 1_000);
}

#[test]
fn only_streams_with_the_required_labels_are_tested() {
    let (world, segments) = (World::new(), [segment(0)]);
    world.append(&segment(0), 0, &(0..100).map(|stream| BatchRows::plain(stream, 0, 1)).collect::<Vec<_>>());
    world.store.seal(&segment(0), 0..100).unwrap();
    let tested = AtomicUsize::new(0);
    let matches = &|labels: &Labels| {
        tested.fetch_add(1, Ordering::Relaxed);
        labels.value("app") == Some("app-42")
    };
    let required = &[Required::one_of("zone", ["a"]), Required::one_of("app", ["App-42", "none"])];
    let (pieces, _) = world.scan(&ScanRequest { matches, required, ..ScanRequest::new("default", ALWAYS, &segments) });
    assert_eq!((pieces.len(), tested.into_inner()), (1, 1));
}

/// Returns 1,000 lines of one second.
fn statuses() -> BatchRows {
    let mut batch = BatchRows::plain(0, 1, 1_000);
    for (row, (_, time, _, line)) in (0..).zip(&mut batch.chunks[0]) {
        *time = at(1) + row;
        *line = if row == 1 {
            "a rare line".into()
        } else {
            format!("status={} row={row}", if row % 10 == 0 { 500 } else { 200 })
        };
    }
    batch
}

/// Returns a store with an extent that contains [`statuses`] twice. Each scan reads the value counts again.
fn with_statuses() -> (World, ExtentId) {
    let world = searchable(Settings { header_cache_bytes: 0, ..Settings::default() });
    world.append(&segment(0), 0, &[statuses(), statuses()]);
    let extent = world.store.seal(&segment(0), 0..2).unwrap();
    (world, extent.id)
}

/// Counts the lines of [`with_statuses`] by their first field.
fn check_statuses(world: &World) {
    let shorten = OneField::new("status");
    let (segments, lines, mut counts) = ([segment(0)], LineText::Excerpts(&shorten), BTreeMap::new());
    let (pieces, _) = world.scan(&ScanRequest {
        lines,
        counting: Some(&Histogram),
        ..ScanRequest::new("default", ALWAYS, &segments)
    });
    for Scanned { rows, .. } in &pieces {
        let excerpts = rows.excerpts.as_ref().unwrap();
        for (row, at) in excerpts.at.iter().enumerate() {
            *counts.entry(str::from_utf8(excerpts.get(*at as usize)).unwrap()).or_insert(0) += rows.count_of(row);
        }
    }
    assert_eq!(counts, [("status=200", 899), ("status=500", 100), ("a rare line", 1)].into());
}

fn total(pieces: Vec<Scanned>) -> u64 {
    pieces.iter().flat_map(|Scanned { rows, .. }| (0..rows.len()).map(|row| rows.count_of(row))).sum()
}

fn searchable(settings: Settings) -> World {
    World::with(Settings { disk_reserve_bytes: 0, ..settings })
}

fn histogram(world: &World) -> Vec<Scanned> {
    let segments = [segment(0), segment(1)];
    let all = ScanRequest::new("default", ALWAYS, &segments);
    world.scan(&ScanRequest { lines: LineText::Lengths, counting: Some(&Histogram), ..all }).0
}

/// Returns the number of minutes from the start of the window to the first full minute at or after `time`.
fn minute(time: Timestamp) -> i64 {
    (time.as_nanos() - at(0) - 1).div_euclid(at(60) - at(0)) + 1
}
