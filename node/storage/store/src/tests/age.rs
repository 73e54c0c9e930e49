//! Bounds the bytes that expiry, erasures and the upkeep of files read and write, so that none grows with the store.

use std::cell::RefCell;
use std::time::Duration;

use logmesh_base::id::DeletionId;
use logmesh_base::segment::{Class, SegmentId, Window};
use logmesh_base::seq_set::SeqSet;
use rocksdb::WaitForCompactOptions;

use super::world::{ALWAYS, BatchRows, World, at, segment};
use crate::keys::Family;
use crate::{Erasure, Settings};

#[test]
fn an_expiry_of_small_extents_rewrites_only_the_file_in_which_it_ends() {
    let (world, segments) = (world(Settings::default()), Vec::from_iter((0..100).map(|hour| in_hour(hour, 0))));
    segments[..99].iter().for_each(|segment| seal(&world, segment, 0, 300 << 10));
    world.store.db().compact(Family::SmallBlocks);
    // The tombstones share their flush with the newest extent.
    seal(&world, &segments[99], 0, 1 << 10);
    let (freed, written) = expire(&world, &segments[..32]);
    assert!(freed > 8 << 20 && written < 6 << 20, "freed {freed}, written {written}");
    assert!(segments[32..].iter().all(|segment| world.store.extents(segment).unwrap().len() == 1));
    assert_eq!(world.frames(&segments[32], 0..1).len(), 1);
}

#[test]
fn the_expiry_of_a_class_rewrites_no_other() {
    for (expiring, staying) in [(0, 7), (7, 0)] {
        let (world, of) = (world(Settings::default()), |class| [0, 1, 2].map(|hour| in_hour(hour, class)));
        for segment in of(0).iter().chain(&of(7)) {
            (0..2).for_each(|seq| seal(&world, segment, seq, 300 << 10));
        }
        (0..2).for_each(|seq| seal(&world, &in_hour(3, 7), seq, 100));
        (0..2).for_each(|_| world.store.tidy().unwrap());
        assert_eq!(files(&world), 3, "tiny extents get no file");
        world.store.db().flush().unwrap();
        let (freed, written) = expire(&world, &of(expiring));
        assert!(freed > 1_700 << 10 && written < 64 << 10, "freed {freed}, written {written}");
        assert!(of(staying).iter().all(|segment| world.frames(segment, 0..2).len() == 2));
    }
}

#[test]
fn a_full_extent_gets_a_file_however_well_it_compresses() {
    let world = world(Settings { extent_file_bytes_min: 16 << 10, ..Settings::default() });
    let rows = vec![(0, at(0), Vec::new(), "the same again ".repeat(20)); 1_000];
    world.append(&segment(0), 0, &[BatchRows { tenant: "default", chunks: vec![rows] }]);
    assert!(world.store.seal(&segment(0), 0..1).unwrap().bytes < 16 << 10 && files(&world) == 1);
}

#[test]
fn thousands_of_segments_share_their_fsyncs_and_tombstones() {
    let (world, all) = (world(Settings::default()), Vec::from_iter((0..3_000).map(segment)));
    let appends = all.iter().map(|segment| BatchRows::plain(0, 0, 1).append(segment, 0));
    world.commit(crate::Commit::Append(appends.collect())).unwrap();
    let (kept, dropped): (Vec<SegmentId>, _) = all.iter().partition(|segment| segment.part % 1_000 == 500);
    world.store.seal(&kept[0], 0..1).unwrap();
    let before = world.store.stats().fsyncs;
    let (_, written) = expire(&world, &dropped);
    let fsyncs = world.store.stats().fsyncs - before;
    assert!(fsyncs <= 12 && written < 16 << 10, "{fsyncs} fsyncs, {written} bytes");
    let (world, found) = world.reopen();
    assert_eq!(Vec::from_iter(found.segments.iter().map(|found| found.segment)), kept);
    assert_eq!(world.rows("default", &all, ALWAYS).0.len(), kept.len());
}

#[test]
fn after_a_start_neither_upkeep_nor_a_finished_erasure_reads_packs_headers_or_ledgers() {
    let world = world(Settings { extent_file_bytes_min: 0, ..Settings::default() });
    let segments = Vec::from_iter((0..30).map(|hour| in_hour(hour, 0)));
    for segment in &segments {
        world.append(segment, 0, &vec![BatchRows::plain(0, 0, 1); 400]);
        [0..200, 200..400].into_iter().for_each(|range| _ = world.store.seal(segment, range).unwrap());
        searches(&world, segment, 0..400, &[1]);
    }
    (0..2).for_each(|_| world.store.tidy().unwrap());
    world.store.shrink().unwrap();
    let (world, _) = world.reopen();
    let mut cache = world.store.db().block_cache.clone();
    [0, world.settings.block_cache_bytes].into_iter().for_each(|bytes| cache.set_capacity(bytes));
    let read = bytes_read(|| world.store.tidy().unwrap());
    assert!(files(&world) == 30 && read < 16 << 10, "{read} bytes");
    // Only a further listing would bring the files back.
    world.store.db().packing.lock().files.clear();
    // The witness may read RocksDB's file `CURRENT`, which has 16 bytes.
    let read = bytes_read(|| world.store.tidy().unwrap());
    assert!(read <= 16, "{read} bytes");
    assert!(world.store.db().packing.lock().files.is_empty());
    assert_eq!(world.store.stats().wal_bytes, 0);
    let read =
        bytes_read(|| segments.iter().for_each(|segment| assert_eq!(searches(&world, segment, 0..400, &[1]), [])));
    assert!(read < world.store.db().file_bytes(Family::Ledger) / 10, "{read} bytes");
}

#[test]
fn each_extent_is_searched_once_for_each_erasure() {
    let (world, segment) = (world(Settings::default()), &segment(0));
    let is_marked = || world.store.db().view().checked_for(segment).is_some();
    seal(&world, segment, 0, 100);
    assert_eq!(searches(&world, segment, 0..9, &[1]), [(0, 1)]);
    (1..3).for_each(|seq| seal(&world, segment, seq, 100));
    assert_eq!((searches(&world, segment, 1..2, &[1]), is_marked()), (vec![(1, 1)], false));
    assert_eq!((searches(&world, segment, 2..3, &[1]), is_marked()), (vec![(2, 1)], true));
    let before = world.store.db().view();
    world.store.seal(segment, 1..3).unwrap();
    assert!(before.checked_for(segment).is_some() && !is_marked());
    assert_eq!(searches(&world, segment, 0..9, &[1, 2]), [(0, 2), (1, 1), (1, 2)]);
    assert_eq!((searches(&world, segment, 0..9, &[2]), is_marked()), (vec![], true), "one is forgotten");
}

#[test]
fn a_purge_of_one_hour_rewrites_only_its_files() {
    let (world, segments) = (world(Settings::default()), Vec::from_iter((0..50).map(|hour| in_hour(hour, 0))));
    segments.iter().for_each(|segment| seal(&world, segment, 0, 300 << 10));
    world.store.db().flush().unwrap();
    world.store.db().compact(Family::SmallBlocks);
    [0, 49].into_iter().for_each(|hour| seal(&world, &segments[hour], 1, 100));
    let before = world.store.stats().table_bytes;
    world.store.purge(&[(DeletionId::from_bytes([1; 16]), segments[0].window..=segments[0].window)]).unwrap();
    let written = world.store.stats().table_bytes - before;
    assert!(written < 12 << 20, "{written} bytes");
}

fn world(settings: Settings) -> World {
    World::with(Settings { disk_reserve_bytes: 0, pack_after: Duration::ZERO, ..settings })
}

fn in_hour(hour: u32, class: u8) -> SegmentId {
    SegmentId { window: Window(segment(0).window.0 + hour), ..segment(Class(class).part(0).unwrap()) }
}

/// Seals a batch that takes about this size.
fn seal(world: &World, segment: &SegmentId, seq: u32, bytes: usize) {
    let mut noise = vec![0; bytes * 2];
    blake3::Hasher::new().finalize_xof().fill(&mut noise);
    let line =
        |noise: &[u8]| noise.iter().map(|byte| char::from(b"0123456789abcdef"[usize::from(byte % 16)])).collect();
    let rows = noise.chunks(4_096).map(|noise| (0, segment.window.start().as_nanos(), Vec::new(), line(noise)));
    world.append(segment, seq, &[BatchRows { tenant: "default", chunks: vec![rows.collect()] }]);
    world.store.seal(segment, seq..seq + 1).unwrap();
}

/// Drops segments as a node does. Returns the bytes of extents that this frees, and all bytes that it writes.
fn expire(world: &World, segments: &[SegmentId]) -> (u64, u64) {
    let measure = || {
        let db = world.store.db();
        db.rocks.wait_for_compact(&WaitForCompactOptions::default()).unwrap();
        (
            db.file_bytes(Family::Blocks) + db.file_bytes(Family::SmallBlocks),
            db.stats().table_bytes + db.stats().wal_bytes,
        )
    };
    let before = measure();
    segments.iter().for_each(|segment| world.store.begin_drop(segment));
    segments.iter().for_each(|segment| world.store.drop_segment(segment).unwrap());
    world.store.tidy().unwrap();
    let after = measure();
    (before.0.saturating_sub(after.0), after.1 - before.1)
}

/// Checks batches for erasures that cover nothing. Returns the first batch and the erasure of each search.
fn searches(world: &World, segment: &SegmentId, seqs: std::ops::Range<u32>, erasures: &[u8]) -> Vec<(u32, u8)> {
    let (ids, all) =
        (Vec::from_iter(erasures.iter().map(|id| DeletionId::from_bytes([*id; 16]))), RefCell::new(Vec::new()));
    let may_cover = |seqs: &SeqSet, ids: &[DeletionId]| {
        all.borrow_mut().extend(ids.iter().map(|id| (seqs.iter().next().unwrap(), id.as_bytes()[0])));
        false
    };
    let erasure = Erasure { ids: &ids, may_cover: &may_cover, covers: &|_, _, _| None, blanks: &|_, _| None };
    world.store.erase(segment, &SeqSet::from_range(seqs), &erasure).unwrap();
    all.into_inner()
}

fn files(world: &World) -> usize {
    let db = world.store.db();
    db.rocks.get_column_family_metadata_cf(db.family(Family::Blocks)).file_count
}

/// Returns the bytes that `work` reads on this thread.
fn bytes_read(work: impl FnOnce()) -> u64 {
    let counters = || std::fs::read_to_string("/proc/thread-self/io").unwrap();
    let read = |text: &str| text.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap().parse::<u64>().unwrap();
    let (before, (), after) = (counters(), work(), counters());
    read(&after) - read(&before) - before.len() as u64
}
