//! Tests that no file has the bytes of erased records after a purge, and that the store repeats no finished work.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use logmesh_base::id::DeletionId;
use logmesh_base::record::{ChunkWriter, Labels, RecordRef};
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::Timestamp;

use super::restores::packaged;
use super::world::{ALWAYS, World, at, segment};
use crate::damage::{Form, Target, flip, search};
use crate::{Append, Commit, Erased, Erasure, PurgeError, Settings};

#[test]
fn the_log_the_tail_small_extents_and_headers_are_purged() {
    let world = World::new();
    write(&world, 0, 0, MARKER);
    world.store.seal(&segment(0), 0..1).unwrap();
    write(&world, 0, 1, MARKER);
    world.store.db().flush().unwrap();
    write(&world, 0, 2, MARKER);
    check(&world, &[Form::LoggedBatch, Form::Batch, Form::Header, Form::Block], 3);
}

#[test]
fn packs_and_the_files_of_extents_are_purged_also_of_dropped_segments() {
    let world = packed();
    write(&world, 2, 0, MARKER);
    world.store.seal(&segment(2), 0..1).unwrap();
    world.drop_segment(&segment(1));
    check(&world, &[Form::Block, Form::PackedBlock], 2);
}

#[test]
fn the_quarantine_and_a_salvaged_database_are_purged() {
    let world = World::new();
    (0..2).for_each(|seq| write(&world, 0, seq, MARKER));
    world.store.db().flush().unwrap();
    let path = world.directory.path().join("store");
    let (world, _) = world.reopen_after(|| crate::directory::mark(&path, crate::directory::DAMAGED).unwrap());
    flip(&world.store, Target::Tail(segment(0), 0), 12).unwrap();
    world.store.quarantine(&segment(0), &SeqSet::from_range(0..1)).unwrap();
    let found = search(&path, MARKER);
    assert!(found.iter().any(|(_, file)| file.to_str().unwrap().contains("damaged-")), "{found:?}");
    check(&world, &[Form::Quarantined], 1);
}

#[test]
fn a_purge_that_a_crash_has_prevented_follows_after_the_start() {
    let world = packed();
    erase_all(&world);
    purge(&world).unwrap();
    write(&world, 0, 1, MARKER);
    world.store.db().flush().unwrap();
    world.store.seal(&segment(0), 1..2).unwrap();
    assert!(erase(&world, 0, &Cell::new(0)).has_changed);
    let (world, _) = world.reopen();
    assert!(!erase(&world, 0, &Cell::new(0)).has_changed);
    assert_ne!(forms(&world), BTreeSet::new());
    purge(&world).unwrap();
    assert_eq!(forms(&world), BTreeSet::new());
}

#[test]
fn late_records_that_are_dropped_before_their_check_are_purged() {
    let world = World::new();
    purge(&world).unwrap();
    write(&world, 0, 0, MARKER);
    world.drop_segment(&segment(0));
    check(&world, &[Form::LoggedBatch], 0);
}

#[test]
fn a_start_repeats_nothing_and_extents_without_such_records_stay() {
    let world = packed();
    write(&world, 2, 0, "harmless");
    let harmless = world.store.seal(&segment(2), 0..1).unwrap();
    let place = world.store.db().view().extent(&harmless.id).unwrap().place;
    erase_all(&world);
    purge(&world).unwrap();
    assert_eq!(world.store.db().view().extent(&harmless.id).unwrap().place, place);
    let ((world, _), reads) = (world.reopen(), Cell::new(0));
    (0..3).for_each(|part| _ = erase(&world, part, &reads));
    purge(&world).unwrap();
    assert_eq!((reads.get(), world.store.stats().fsyncs), (0, 0));
    write(&world, 2, 1, MARKER);
    world.store.seal(&segment(2), 1..2).unwrap();
    assert!(erase(&world, 2, &reads).has_changed, "a new extent is checked");
}

#[test]
fn a_restored_extent_is_checked_although_its_segment_was_clean() {
    let (source, world) = (World::new(), World::new());
    for (seq, word) in [(0, "harmless"), (1, MARKER)] {
        write(&source, 0, seq, word);
        source.store.seal(&segment(0), seq..seq + 1).unwrap();
        world.store.restore(&packaged(&source, seq..seq + 1), &[]).unwrap();
        assert_eq!(erase(&world, 0, &Cell::new(0)).has_changed, word == MARKER);
    }
}

#[test]
fn a_purge_waits_for_older_reads() {
    let world = packed();
    let view = world.store.db().view();
    erase_all(&world);
    std::thread::scope(|scope| {
        let purging = scope.spawn(|| purge(&world));
        std::thread::sleep(Duration::from_millis(200));
        assert!(view.verify(&segment(0)).unwrap().damaged.is_empty() && !purging.is_finished());
        drop(view);
        assert_eq!(purging.join().unwrap(), Ok(()));
    });
    assert_eq!(forms(&world), BTreeSet::new());
}

#[test]
fn a_damaged_neighbour_in_a_pack_is_reported_until_it_is_quarantined() {
    let world = packed();
    let neighbour = world.store.extents(&segment(1)).unwrap()[0].id;
    erase(&world, 0, &Cell::new(0));
    flip(&world.store, Target::Block(neighbour, 0), 30).unwrap();
    assert_eq!(purge(&world), Err(PurgeError::Damaged(segment(1), neighbour.seqs())));
    world.store.quarantine(&segment(1), &neighbour.seqs()).unwrap();
    check(&world, &[], 1);
}

/// Checks that the marker is in these forms, that nothing has it after an erasure, and that the other lines of this number
/// of batches stay.
fn check(world: &World, before: &[Form], batches: usize) {
    // A compaction can replace a file while it is searched.
    let found: BTreeSet<Form> = (0..3).flat_map(|_| forms(world)).collect();
    assert!(before.iter().all(|form| found.contains(form)), "{found:?}");
    erase_all(world);
    purge(world).unwrap();
    assert_eq!(search(world.directory.path(), MARKER), BTreeSet::new());
    assert_eq!(world.rows("default", &[0, 1, 2].map(segment), ALWAYS).0.len(), batches);
    assert_eq!(search(world.directory.path(), KEPT).is_empty(), batches == 0);
}

/// Returns a store with a pack of two segments.
fn packed() -> World {
    let small = Settings { extent_file_bytes_min: 0, pack_after: Duration::ZERO, ..Settings::default() };
    let world = World::with(Settings { disk_reserve_bytes: 0, ..small });
    for part in 0..2 {
        write(&world, part, 0, MARKER);
        world.store.seal(&segment(part), 0..1).unwrap();
    }
    assert_eq!(world.store.db().pack(), Ok(2));
    world
}

/// Writes a batch with `word` in a line and in its labels, and another line.
fn write(world: &World, part: u32, seq: u32, word: &str) {
    let mut chunk = ChunkWriter::new();
    for word in [word, KEPT] {
        let stream = chunk.stream(&Labels::new([("user".to_owned(), word.to_owned())]).to_bytes());
        let line = format!("login of {word} in batch {seq} of part {part} has failed");
        chunk.push_bytes(stream, Timestamp::from_nanos(at(1)), &[], line.as_bytes());
    }
    let (tenant, chunks) = ("default".to_owned(), vec![Bytes::from(chunk.finish())]);
    world.commit(Commit::Append(vec![Append { segment: segment(part), seq, tenant, chunks, accepted: None }])).unwrap();
}

fn erase_all(world: &World) {
    (0..3).for_each(|part| assert_eq!(erase(world, part, &Cell::new(0)).damaged, SeqSet::new()));
}

/// Erases the marked lines of a segment, and counts the extents that the store asks about.
fn erase(world: &World, part: u32, reads: &Cell<u32>) -> Erased {
    let may_cover = |_: &SeqSet, _: &[DeletionId]| reads.replace(reads.get() + 1) < u32::MAX;
    let covers =
        |_: &str, _: &[u8], record: &RecordRef<'_>| str::from_utf8(record.line).unwrap().contains(MARKER).then(id);
    let erasure = Erasure { ids: &[id()], may_cover: &may_cover, covers: &covers, blanks: &|_, _| None };
    world.store.erase(&segment(part), &SeqSet::from_range(0..100), &erasure).unwrap()
}

fn purge(world: &World) -> Result<(), PurgeError> {
    world.store.purge(&[(id(), segment(0).window..=segment(0).window)])
}

fn forms(world: &World) -> BTreeSet<Form> {
    search(world.directory.path(), MARKER).into_iter().map(|(form, _)| form).collect()
}

fn id() -> DeletionId {
    "1".repeat(32).parse().unwrap()
}

const MARKER: &str = "hunter2-Zq7xK";
const KEPT: &str = "someone-else";
