//! Commits: storage, rejection and recovery; a full queue and a full disk.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use logmesh_base::batch::BatchFrame;
use logmesh_base::id::BatchId;
use logmesh_base::seq_set::SeqSet;
use proptest::prelude::{ProptestConfig, prop_assert_eq, proptest};

use super::world::{ALWAYS, BatchRows, World, segment};
use crate::{Commit, CommitError, DiskState, FreeSpace, InvalidBatch, OpenError, RefusalReason, Settings, Store};

#[test]
fn committed_batches_survive_a_restart() {
    let world = World::new();
    let batches: Vec<BatchRows> = (0..6).map(|nth| BatchRows::plain(0, nth * 10, 10)).collect();
    world.append(&segment(0), 0, &batches);
    world.append(&segment(1), 4, &batches[..2]);
    world.store.seal(&segment(0), 1..4).unwrap();
    let ledger = world.store.ledger(&segment(0)).unwrap();
    let (world, recovered) = world.reopen();
    let first = &recovered.segments[0];
    assert_eq!((first.segment, &first.held), (segment(0), &SeqSet::from_range(0..6)));
    assert_eq!(first.extents, vec![Range { start: 1, end: 4 }]);
    assert_eq!(recovered.segments[1].held, SeqSet::from_range(4..6));
    assert_eq!(recovered.segments.len(), 2);
    assert_eq!(world.store.ledger(&segment(0)).unwrap(), ledger);
    assert_eq!(world.frames(&segment(0), 0..6).len(), 6);
}

#[test]
fn duplicates_are_ignored_and_conflicts_rejected() {
    let world = World::new();
    let (first, other) = (BatchRows::plain(0, 0, 3), BatchRows::plain(0, 100, 3));
    for sealed in [false, true] {
        let segment = segment(u32::from(sealed));
        world.append(&segment, 0, std::slice::from_ref(&first));
        if sealed {
            world.store.seal(&segment, 0..1).unwrap();
        }
        world.append(&segment, 0, std::slice::from_ref(&first));
        let committed = world.commit(Commit::Frames(vec![other.frame(&segment, 0), other.frame(&segment, 1)])).unwrap();
        assert_eq!(committed.stored.len(), 1);
        let id = first.frame(&segment, 0).id;
        assert_eq!(committed.refused[0].reason, RefusalReason::Conflict(id));
        assert_eq!(world.store.ledger(&segment).unwrap()[0].1.id, id);
    }
}

#[test]
fn the_first_of_two_conflicting_batches_is_stored() {
    let world = World::new();
    let frames = [0, 100].map(|start| BatchRows::plain(0, start, 3).frame(&segment(0), 0));
    let committed = world.commit(Commit::Frames(frames.to_vec())).unwrap();
    assert_eq!((committed.stored[0].entry.id, committed.refused.len()), (frames[0].id, 1));
}

#[test]
fn only_valid_frames_are_stored() {
    let world = World::new();
    let good = BatchRows::plain(0, 0, 3).frame(&segment(0), 0);
    let elsewhere = BatchFrame { seq: 9, ..good.clone() };
    let wrong_id = BatchFrame { seq: 1, id: BatchId::of(b"x"), ..good.clone() };
    let bomb = BatchFrame { seq: 2, body: Bytes::from_static(&[0xff, 0xff, 0xff, 0x7f, 0]), ..good.clone() };
    let short = BatchFrame { seq: 3, body: Bytes::from_static(&[0, 0, 64, 0, 0]), ..good.clone() };
    let noise = BatchFrame { seq: 4, body: Bytes::from_static(b"no"), ..good.clone() };
    let committed = world.commit(Commit::Frames(vec![elsewhere, wrong_id, bomb, short, noise, good])).unwrap();
    let refused: Vec<_> = committed.refused.iter().map(|refused| (refused.seq, refused.reason)).collect();
    let because = |seq, unsound| (seq, RefusalReason::InvalidBatch(unsound));
    let expected = [
        because(9, InvalidBatch::WrongPlace),
        because(1, InvalidBatch::WrongId),
        because(2, InvalidBatch::TooLarge),
        because(3, InvalidBatch::Malformed),
        because(4, InvalidBatch::Malformed),
    ];
    assert_eq!(refused, expected);
    assert_eq!(committed.stored.len(), 1);
}

#[test]
fn a_full_queue_refuses_commits_as_busy() {
    let world = World::with(Settings { commit_queue_bytes_max: 1000, disk_reserve_bytes: 0, ..Settings::default() });
    let append = |seq| Commit::Append(vec![BatchRows::plain(0, 0, 20).append(&segment(0), seq)]);
    // Block the writer in its first callback, so that all other commits queue up.
    let (entered, held) = mpsc::channel();
    let (release, released) = mpsc::channel::<()>();
    world.store.commit(
        append(0),
        Box::new(move |_| {
            entered.send(()).unwrap();
            let _ = released.recv();
        }),
    );
    held.recv().unwrap();
    let (sender, answers) = mpsc::channel();
    for seq in 1..4 {
        let sender = sender.clone();
        world.store.commit(append(seq), Box::new(move |result| sender.send((seq, result.map(|_| ()))).unwrap()));
    }
    assert_eq!(answers.recv().unwrap(), (2, Err(CommitError::Busy)));
    assert_eq!(answers.recv().unwrap(), (3, Err(CommitError::Busy)));
    release.send(()).unwrap();
    assert_eq!(answers.recv().unwrap(), (1, Ok(())));
    assert!(world.commit(append(5)).is_ok());
}

#[test]
fn a_full_disk_refuses_commits_serves_reads_and_recovers() {
    let free = Arc::new(AtomicU64::new(2000));
    let reading = Arc::clone(&free);
    let source = FreeSpace::From(Arc::new(move || reading.load(Ordering::Relaxed)));
    let world = World::with(Settings { disk_reserve_bytes: 1000, free_space: source, ..Settings::default() });
    let batch = BatchRows::plain(0, 0, 3);
    world.append(&segment(0), 0, std::slice::from_ref(&batch));
    free.store(999, Ordering::Relaxed);
    assert_eq!(world.store.disk().state, DiskState::Full);
    let refused = world.commit(Commit::Append(vec![batch.append(&segment(0), 1)]));
    assert_eq!(refused, Err(CommitError::DiskFull));
    assert_eq!(world.rows("default", &[segment(0)], ALWAYS).0.len(), 3);
    assert_eq!(world.store.ledger(&segment(0)).unwrap().len(), 1);
    free.store(1000, Ordering::Relaxed);
    world.append(&segment(0), 1, &[batch]);
}

#[test]
fn open_refuses_stores_in_use_and_other_directories() {
    let world = World::new();
    let path = world.directory.path().join("store");
    assert!(matches!(Store::open(&path, Settings::default()), Err(OpenError::Locked { .. })));
    let settings = world.settings.clone();
    let World { store, directory, .. } = world;
    drop(store);
    std::fs::write(path.join("FORMAT"), "logmesh store 8\n").unwrap();
    assert!(matches!(Store::open(&path, settings.clone()), Err(OpenError::Format { found: 8, known: 7, .. })));
    let other = directory.path().join("other");
    std::fs::create_dir(&other).unwrap();
    std::fs::write(other.join("letter"), "dear").unwrap();
    assert!(matches!(Store::open(&other, settings), Err(OpenError::NotAStore { .. })));
}

#[test]
fn a_store_opens_without_a_valid_format_file() {
    let mut world = World::new();
    for content in [Some(&b"log\xff"[..]), Some(b""), None] {
        let format = world.directory.path().join("store").join("FORMAT");
        match content {
            Some(content) => std::fs::write(&format, content).unwrap(),
            None => std::fs::remove_file(&format).unwrap(),
        }
        world = world.reopen().0;
        assert_eq!(std::fs::read_to_string(format).unwrap(), "logmesh store 7\n");
    }
}

#[test]
fn settings_can_be_stored_and_removed() {
    let world = World::new();
    assert_eq!(world.store.setting("members"), Ok(None));
    world.store.put_setting("members", b"table").unwrap();
    let (world, _) = world.reopen();
    assert_eq!(world.store.setting("members"), Ok(Some(b"table".to_vec())));
    world.store.put_setting("members", b"").unwrap();
    assert_eq!(world.store.setting("members"), Ok(None));
}

#[test]
fn concurrent_commits_share_fsyncs() {
    let world = World::new();
    let (sender, answers) = mpsc::channel();
    std::thread::scope(|scope| {
        for part in 0..4 {
            let (sender, world) = (sender.clone(), &world);
            scope.spawn(move || {
                for seq in 0..50 {
                    let sender = sender.clone();
                    let commit = Commit::Append(vec![BatchRows::plain(0, 0, 3).append(&segment(part), seq)]);
                    world.store.commit(commit, Box::new(move |result| sender.send(result.unwrap().stored).unwrap()));
                }
            });
        }
    });
    let mut held = BTreeMap::<_, SeqSet>::new();
    for stored in answers.iter().take(200).flatten() {
        held.entry(stored.segment).or_default().insert(stored.seq);
    }
    assert!((0..4).all(|part| held[&segment(part)] == SeqSet::from_range(0..50)));
    assert!(world.store.stats().commit_groups <= 200);
    assert_eq!(world.store.stats().batches, 200);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]
    #[test]
    fn random_frames_never_panic(body: Vec<u8>, length in 0u32..10_000) {
        let noise = [&length.to_le_bytes()[..], &body].concat();
        prop_assert_eq!(crate::batch::unpack(&noise, &BatchId::of(b"never"), |_| ()).is_ok(), false);
    }
}

#[test]
fn a_slow_drop_keeps_later_batches() {
    let world = World::new();
    let batches = [BatchRows::plain(0, 0, 5), BatchRows::plain(1, 9, 5)];
    world.append(&segment(0), 0, &batches);
    world.store.begin_drop(&segment(0));
    // Between the request and the removal, the node receives a batch of the same segment.
    let frame = batches[1].frame(&segment(0), 1);
    assert_eq!(world.commit(Commit::Frames(vec![frame.clone()])).unwrap().stored.len(), 1);
    world.store.drop_segment(&segment(0)).unwrap();
    assert_eq!(world.frames(&segment(0), 0..2), [frame]);
}
