//! Tests of coalescing: it keeps all batches, gives way to other changes, and lets scans do without the header.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Barrier};
use std::thread;
use std::time::Duration;

use logmesh_base::condition::Condition;
use logmesh_base::segment::ExtentId;
use logmesh_base::selection::Required;
use logmesh_base::seq_set::SeqSet;

use super::erasure::{erase, id_of};
use super::world::{ALWAYS, BatchRows, World, at, segment, texts};
use crate::coalesce::prepare;
use crate::damage::{Target, flip, search};
use crate::keys::{Family, extent_key};
use crate::{FreeSpace, Priority, ScanRequest, SealError, Settings, Verified};

#[test]
fn extents_are_coalesced_within_the_limit_also_after_a_restart() {
    let world = filled(200);
    let (frames, rows) = (world.frames(&segment(0), 0..7), all_rows(&world));
    assert_eq!(world.store.coalesce(), Ok(None), "the segment is not quiet");
    let world = world.reopen().0;
    assert_eq!(settle(&world), [3, 6, 7]);
    let world = world.reopen().0;
    assert_eq!((world.frames(&segment(0), 0..7), all_rows(&world)), (frames, rows));
    assert_eq!(
        (world.store.verify(&segment(0)), world.store.stats().uncoalesced_segments),
        (Ok(Verified::default()), 0)
    );
}

#[test]
fn few_streams_a_tail_a_full_disk_and_damage_keep_the_extents() {
    let [with_tail, mut full, damaged] = [(); 3].map(|()| filled(200));
    with_tail.append(&segment(0), 7, &[BatchRows::plain(0, 0, 1)]);
    full.store.summarize(Duration::ZERO).unwrap();
    (full.settings.free_space, full.settings.disk_reserve_bytes) = (FreeSpace::From(Arc::new(|| 0)), 1);
    flip(&damaged.store, Target::Block(damaged.store.extents(&segment(0)).unwrap()[1].id, 0), 30).unwrap();
    let few = filled(9);
    for (world, waiting) in [(few, 0), (with_tail, 1), (full.reopen().0, 1), (damaged, 0)] {
        assert_eq!((settle(&world).len(), world.store.stats().uncoalesced_segments), (7, waiting));
    }
}

#[test]
fn a_backlog_of_many_streams_is_coalesced_by_its_first_seal() {
    let world = with_backlog(filled(200), 200);
    let (frames, rows) = (world.frames(&segment(0), 0..14), all_rows(&world));
    assert_eq!([(7, 14), (10, 12), (11, 14)].map(|(from, reach)| seal_from(&world, from, reach)), [10, 11, 14]);
    let world = world.reopen().0;
    assert_eq!((world.frames(&segment(0), 0..14), all_rows(&world)), (frames, rows));
    assert_eq!(settle(&world), [3, 6, 7, 10, 11, 14]);
}

#[test]
fn few_streams_and_too_little_memory_keep_a_seal_small() {
    let mut busy = with_backlog(filled(200), 200);
    busy.settings.coalesced_at_once = 0;
    let short_lines = filled(200);
    for seq in 7..14 {
        let rows = (0..1_000).map(|row| (0, at(row), Vec::new(), String::new()));
        short_lines.append(&segment(0), seq, &[BatchRows { tenant: "default", chunks: vec![rows.collect()] }]);
    }
    let few = filled(9);
    let worlds = [with_backlog(few, 200), busy.reopen().0, short_lines];
    assert_eq!(worlds.map(|world| seal_from(&world, 7, 14)), [8; 3]);
}

#[test]
fn erased_and_dropped_records_do_not_return() {
    let changes: [fn(&World); 2] = [|world| _ = erase(world, "of batch 1"), |world| world.drop_segment(&segment(0))];
    for (change, count) in changes.into_iter().zip([1_200, 0]) {
        let world = filled(200);
        let (write, sealed) = prepare(&world.store.db().view(), &segment(0)).unwrap().unwrap();
        change(&world);
        assert_eq!(write.write(world.store.db(), &sealed), Err(SealError::Changed));
        settle(&world);
        assert_eq!((all_rows(&world).len(), world.store.stats().uncoalesced_segments), (count, 0));
    }
}

#[test]
fn a_purge_waits_for_the_seal_of_a_backlog() {
    let (mut world, gate) = (with_backlog(filled(200), 200), Arc::new(Barrier::new(2)));
    // A seal asks for the free space when it has read its batches.
    let (stops, was_stopped) = (gate.clone(), AtomicBool::new(false));
    world.settings.free_space = FreeSpace::From(Arc::new(move || {
        if thread::current().name() == Some("backlog") && !was_stopped.swap(true, Ordering::SeqCst) {
            (0..2).for_each(|_| _ = stops.wait());
        }
        u64::MAX
    }));
    let (world, word) = (world.reopen().0, "of batch 8");
    let purge = || world.store.purge(&[(id_of(word), segment(0).window..=segment(0).window)]).unwrap();
    thread::scope(|scope| {
        let builder = thread::Builder::new().name("backlog".to_owned());
        let sealing = builder.spawn_scoped(scope, || seal_from(&world, 7, 14)).unwrap();
        gate.wait();
        erase(&world, word);
        let purging = scope.spawn(purge);
        thread::sleep(Duration::from_secs(1));
        let has_waited = !purging.is_finished();
        gate.wait();
        assert_eq!((sealing.join().unwrap(), has_waited), (10, true));
    });
    // The node checks each new extent in this way.
    erase(&world, word);
    purge();
    assert_eq!(all_rows(&world).len(), 13 * 200);
    assert_eq!(search(world.directory.path(), word), [].into());
}

#[test]
fn a_stream_is_read_from_slices_or_else_from_the_header() {
    for lacks_header in [true, false] {
        let world = filled(200);
        settle(&world);
        let (db, id) = (world.store.db(), world.store.extents(&segment(0)).unwrap()[0].id);
        let filed = db.view().extent(&id).unwrap();
        let filters = filed.place.key((filed.header.blocks.len() + 1) * filed.header.layout.pieces_max());
        let (family, key) =
            if lacks_header { (Family::Extents, extent_key(&id).to_vec()) } else { (filed.place.family(), filters) };
        db.rocks.delete_cf(db.family(family), key).unwrap();
        for app in (0..200).map(|stream| format!("app-{stream}")) {
            let (found, outcome) = world.scan(&ScanRequest {
                matches: &|labels| labels.value("app") == Some(&app),
                required: &[Required::one_of("app", [&app])],
                only: Some(&[(segment(0), SeqSet::from_range(0..5))].into()),
                ..ScanRequest::new("default", ALWAYS, &[segment(0)])
            });
            assert_eq!((found.iter().flat_map(texts).count(), outcome.damaged), (5, Vec::new()), "{app}");
            let filter = Condition::StreamLabel("app".to_owned(), Some(app.to_uppercase()));
            let (found, outcome) = world
                .scan(&ScanRequest { condition: Some(&filter), ..ScanRequest::new("default", ALWAYS, &[segment(0)]) });
            let own = found.iter().flat_map(texts).filter(|line| line.contains(&format!("{app:?}")));
            assert_eq!((own.count(), outcome.damaged), (7, Vec::new()), "{app}");
        }
    }
}

/// Returns a store with seven extents, each with a line of each stream. Three of 200 streams fit into one.
fn filled(streams: u8) -> World {
    let sizes = Settings { block_bytes: 2_000, coalesced_bytes_max: 80_000, ..Settings::default() };
    let world = World::with(Settings { disk_reserve_bytes: 0, index_streams_min: 10, ..sizes });
    for seq in 0..7 {
        append(&world, seq, streams);
        world.store.seal(&segment(0), seq..seq + 1).unwrap();
    }
    world
}

/// Adds seven unsealed batches.
fn with_backlog(world: World, streams: u8) -> World {
    (7..14).for_each(|seq| append(&world, seq, streams));
    world
}

fn append(world: &World, seq: u32, streams: u8) {
    let row = |stream| (stream, at(i64::from(seq)), Vec::new(), format!("line {stream} of batch {seq:x}"));
    world.append(&segment(0), seq, &[BatchRows { tenant: "default", chunks: vec![(0..streams).map(row).collect()] }]);
}

/// Orders the seal of one batch, and returns the end of its extent.
fn seal_from(world: &World, from: u32, reach: u32) -> u32 {
    world.store.seal_at(Priority::Normal, ExtentId { segment: segment(0), from, to: from + 1 }, reach).unwrap().id.to
}

/// Does all background work, and returns the end of each extent of the first segment.
pub(super) fn settle(World { store, .. }: &World) -> Vec<u32> {
    while store.coalesce().unwrap().is_some()
        || store.summarize(Duration::ZERO).unwrap()
        || store.index(Duration::ZERO).unwrap()
    {}
    store.extents(&segment(0)).unwrap().iter().map(|extent| extent.id.to).collect()
}

fn all_rows(world: &World) -> Vec<String> {
    world.rows("default", &[segment(0)], ALWAYS).0
}
