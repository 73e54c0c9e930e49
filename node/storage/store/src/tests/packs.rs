//! Packs: merging files changes no data, and every file is deleted with its last extent.

use std::ops::ControlFlow;

use super::world::{ALWAYS, BatchRows, World, at, segment};
use crate::damage::{Target, flip};
use crate::keys::{Family, Pack};
use crate::{ScanRequest, Settings, Verified};
use logmesh_base::segment::{Class, ExtentId, SegmentId};
use std::time::Duration;

/// Returns a store with three segments of four extents each, every extent in a file of its own.
fn world() -> (World, Vec<SegmentId>) {
    let world = World::with(Settings {
        disk_reserve_bytes: 0,
        extent_file_bytes_min: 0,
        block_bytes: 400,
        pack_after: Duration::ZERO,
        ..Settings::default()
    });
    let segments: Vec<SegmentId> = (0..3).map(segment).collect();
    for segment in &segments {
        let batches: Vec<BatchRows> = (0..8).map(|nth| BatchRows::plain(nth as u8 % 3, nth * 20, 20)).collect();
        world.append(segment, 0, &batches);
        for from in [0, 2, 4, 6] {
            world.store.seal(segment, from..from + 2).unwrap();
        }
    }
    (world, segments)
}

fn files(world: &World) -> usize {
    let files = world.store.db().rocks.live_files().unwrap();
    files.iter().filter(|file| file.column_family_name == Family::Blocks.name()).count()
}

fn extent(segment: SegmentId, from: u32) -> ExtentId {
    ExtentId { segment, from, to: from + 2 }
}

#[test]
fn a_pack_has_the_data_of_all_its_files() {
    let (world, segments) = world();
    let contents = |world: &World| {
        let frames: Vec<_> = segments.iter().map(|segment| world.frames(segment, 0..8)).collect();
        (frames, world.rows("default", &segments, ALWAYS).0)
    };
    let before = contents(&world);
    assert_eq!(files(&world), 12);
    world.store.tidy().unwrap();
    assert_eq!((files(&world), contents(&world) == before), (1, true));
    let (world, _) = world.reopen();
    assert_eq!((files(&world), contents(&world) == before), (1, true));
    // New extents are merged with the pack while it is small.
    world.append(&segments[0], 8, &[BatchRows::plain(1, 500, 20)]);
    world.store.seal(&segments[0], 8..9).unwrap();
    world.store.tidy().unwrap();
    assert_eq!((files(&world), world.frames(&segments[0], 0..9).len()), (1, 9));
    assert_eq!(world.store.verify(&segments[0]).unwrap(), Verified::default());
}

#[test]
fn a_pack_is_deleted_with_its_last_extent() {
    let (world, segments) = world();
    world.store.tidy().unwrap();
    // Sealing again moves the batches of a segment to a new file.
    world.store.seal(&segments[1], 0..8).unwrap();
    assert_eq!(files(&world), 2);
    world.drop_segment(&segments[0]);
    assert_eq!((files(&world), world.rows("default", &segments, ALWAYS).0.len()), (2, 320));
    world.drop_segment(&segments[2]);
    assert_eq!((files(&world), world.rows("default", &segments, ALWAYS).0.len()), (1, 160));
}

#[test]
fn dropped_extents_do_not_stay_on_the_disk() {
    for (family, extent_file_bytes_min, is_restarted) in
        [(Family::Blocks, 0, false), (Family::Blocks, 0, true), (Family::SmallBlocks, 64 << 20, false)]
    {
        let settings = Settings { disk_reserve_bytes: 0, pack_after: Duration::ZERO, ..Settings::default() };
        let mut world = World::with(Settings { extent_file_bytes_min, ..settings });
        let segments: Vec<SegmentId> = (0..20).map(segment).collect();
        for (nth, segment) in (0_i64..).zip(&segments) {
            let row = |row: i64| (0, at(row), Vec::new(), blake3::hash(&(nth << 32 | row).to_le_bytes()).to_string());
            world.append(segment, 0, &[BatchRows { tenant: "default", chunks: vec![(0..2_500).map(row).collect()] }]);
            world.store.seal(segment, 0..1).unwrap();
        }
        world.store.db().rocks.flush_cf(world.store.db().family(family)).unwrap();
        let tidied_bytes = |world: &World| -> usize {
            world.store.tidy().unwrap();
            let files = world.store.db().rocks.live_files().unwrap();
            files.iter().filter(|file| file.column_family_name == family.name()).map(|file| file.size).sum()
        };
        let (before, kept) = (tidied_bytes(&world), world.frames(&segments[7], 0..1));
        world.drop_segment(&segments[0]);
        assert!(tidied_bytes(&world) >= before, "a twentieth is not worth a copy");
        segments.iter().filter(|segment| **segment != segments[7]).for_each(|segment| world.drop_segment(segment));
        if is_restarted {
            world = world.reopen().0;
        }
        let after = tidied_bytes(&world);
        assert!(after < before / 15, "{after} of {before} bytes remain in {}", family.name());
        assert!(world.frames(&segments[7], 0..1) == kept);
    }
}

#[test]
fn a_scan_reads_files_that_are_merged_or_dropped_meanwhile() {
    let (world, segments) = world();
    let mut rows = 0;
    let request = ScanRequest::new("default", ALWAYS, &segments);
    let outcome = world.store.scan(&request, &mut |scanned| {
        if rows == 0 {
            world.store.tidy().unwrap();
            world.drop_segment(&segments[0]);
        }
        rows += scanned.rows.len();
        ControlFlow::Continue(())
    });
    assert_eq!((rows, outcome.unwrap().damaged), (480, Vec::new()));
    assert_eq!((files(&world), world.rows("default", &segments, ALWAYS).0.len()), (1, 320));
}

#[test]
fn damaged_extents_keep_their_files() {
    let (world, segments) = world();
    flip(&world.store, Target::Block(extent(segments[1], 2), 0), 9).unwrap();
    world.store.db().rocks.flush_cf(world.store.db().family(Family::Blocks)).unwrap();
    world.store.tidy().unwrap();
    let damaged = |world: &World| world.store.verify(&segments[1]).unwrap().damaged;
    assert!(!damaged(&world).is_empty());
    let (world, _) = world.reopen();
    assert_eq!(world.rows("default", &[segments[0], segments[2]], ALWAYS).0.len(), 320);
    let removed = world.store.quarantine(&segments[1], &damaged(&world)).unwrap();
    assert!((1..=2).contains(&removed.len()));
    assert_eq!(world.store.verify(&segments[1]).unwrap(), Verified::default());
}

#[test]
fn unused_packs_are_deleted_after_the_next_start() {
    let (world, segments) = world();
    let pack = Pack { window: segments[0].window, number: world.store.db().next_generation() };
    let ids = crate::keys::extent_key(&extent(segments[0], 0));
    world.store.db().ingest(&[(pack.key().to_vec(), &ids)]).unwrap();
    assert_eq!(files(&world), 13);
    let settings = Settings { pack_bytes: 0, ..world.settings.clone() };
    let (world, _) = World { settings, ..world }.reopen();
    world.store.tidy().unwrap();
    assert_eq!((files(&world), world.rows("default", &segments, ALWAYS).0.len()), (12, 480));
}

#[test]
fn an_idle_store_deletes_its_write_ahead_log_and_dropped_tails() {
    let world = World::new();
    // Lines that cannot be compressed.
    let line = |row: i64| (0..8).map(|part: i64| blake3::hash(&(row * 8 + part).to_le_bytes()).to_string()).collect();
    let batch = |nth: i64| BatchRows {
        tenant: "default",
        chunks: vec![(0..1_000).map(|row| (1, at(row), Vec::new(), line(nth * 1_000 + row))).collect()],
    };
    world.append(&segment(0), 0, &(0..40).map(batch).collect::<Vec<_>>());
    let before = world.store.db().log_bytes();
    assert!(before > 16 << 20, "the log has only {before} bytes");
    // The first call only notes what was written.
    world.store.tidy().unwrap();
    assert_eq!(world.store.db().log_bytes(), before);
    world.store.tidy().unwrap();
    assert!(world.store.db().log_bytes() < 1 << 20);
    assert!(world.store.db().file_bytes(Family::Tail) > 16 << 20);
    world.drop_segment(&segment(0));
    world.store.tidy().unwrap();
    assert_eq!(world.store.db().file_bytes(Family::Tail), 0);
}

#[test]
fn each_retention_class_has_its_own_packs() {
    let (world, segments) = world();
    let classed = segment(Class(7).part(0).unwrap());
    for seq in 0..3 {
        world.append(&classed, seq, &[BatchRows::plain(1, 500, 20)]);
        world.store.seal(&classed, seq..seq + 1).unwrap();
        world.store.tidy().unwrap();
        assert_eq!(files(&world), 2);
    }
    segments.iter().for_each(|segment| world.drop_segment(segment));
    assert_eq!(files(&world), 1);
    world.drop_segment(&classed);
    assert_eq!(files(&world), 0);
}

#[test]
fn a_new_file_is_read_from_memory() {
    let bytes_from_disk = || {
        let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        counters.lines().find_map(|line| line.strip_prefix("read_bytes: ")).unwrap().parse::<u64>().unwrap()
    };
    let world = World::with(Settings { disk_reserve_bytes: 0, ..Settings::default() });
    let row = |nth: u32| (0, at(0), Vec::new(), blake3::hash(&nth.to_le_bytes()).to_string());
    world.append(&segment(0), 0, &[BatchRows { tenant: "default", chunks: vec![(0..60_000).map(row).collect()] }]);
    let extent = world.store.seal(&segment(0), 0..1).unwrap();
    let before = bytes_from_disk();
    world.store.extent_bytes(&extent.id).unwrap();
    let read = bytes_from_disk() - before;
    assert!(files(&world) == 1 && read < extent.bytes / 2, "{read} of {} bytes came from the disk", extent.bytes);
}
