//! Tests that old extents become present ones with the same batches, and that nothing else changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use logmesh_base::seq_set::SeqSet;

use super::erasure::erase;
use super::old::{OLD, check_answers, frozen, frozen_object, planted, sample};
use super::window_index::index;
use super::world::{ALWAYS, World, hour, segment};
use crate::damage::{Target, flip, plant, search};
use crate::layout::Layout;
use crate::{AdoptError, Append, Commit, FreeSpace, Packaged, Settings, Verified};

#[test]
fn answers_are_the_same_before_during_and_after_the_conversion() {
    for (layout, extent_file_bytes_min) in OLD.into_iter().zip([0, usize::MAX]) {
        let world = planted(layout, Settings { extent_file_bytes_min, ..Settings::default() });
        let read = || (world.store.ledger(&segment(0)), world.frames(&segment(0), 0..6), all_rows(&world));
        let before = read();
        assert_eq!((layouts(&world), waiting(&world)), (vec![layout; 2], 1));
        std::thread::scope(|scope| {
            let converting = scope.spawn(|| convert(&world));
            while !converting.is_finished() {
                assert!(read() == before);
            }
        });
        assert!(read() == before);
        let world = world.reopen().0;
        assert_eq!((layouts(&world), waiting(&world)), (vec![Layout::Present; 2], 0), "a start examines nothing again");
        check_answers(&world);
        for old in &frozen(layout)[..2] {
            plant(&world.store, old).unwrap();
            check_answers(&world);
            world.store.seal(&segment(0), old.id.from..old.id.to).unwrap();
        }
    }
}

#[test]
fn a_full_disk_postpones_the_conversion_and_no_answer() {
    for layout in OLD {
        let free = Arc::new(AtomicU64::new(0));
        let (mut world, read) = (planted(layout, Settings::default()), free.clone());
        world.settings.free_space = FreeSpace::From(Arc::new(move || read.load(Ordering::Relaxed)));
        world.settings.disk_reserve_bytes = 1 << 20;
        std::fs::write(world.directory.path().join("store/FORMAT"), "logmesh store 5\n").unwrap();
        let world = world.reopen().0;
        assert_eq!((convert(&world), waiting(&world)), (0, 1));
        check_answers(&world);
        free.store(1 << 30, Ordering::Relaxed);
        assert_eq!((convert(&world), waiting(&world)), (2, 0));
    }
}

#[test]
fn a_damaged_extent_is_reported_and_repaired_while_the_others_are_converted() {
    for layout in OLD {
        let (world, old) = (planted(layout, Settings::default()), frozen(layout).remove(0));
        flip(&world.store, Target::Block(old.id, 0), 30).unwrap();
        assert_eq!((convert(&world), waiting(&world), layouts(&world)), (1, 1, vec![layout, Layout::Present]));
        let world = world.reopen().0;
        let damaged = world.store.verify(&segment(0)).unwrap().damaged;
        assert!(waiting(&world) == 1 && !damaged.is_empty());
        assert_eq!(world.rows("default", &[segment(0)], ALWAYS).1.damaged, [(segment(0), damaged.clone())]);
        assert_eq!(world.store.quarantine(&segment(0), &damaged), Ok(damaged));
        // A peer still has the old extent.
        world.store.adopt(&old.id, &old.bytes).unwrap();
        assert_eq!((convert(&world), waiting(&world), layouts(&world)), (0, 0, vec![Layout::Present; 2]));
        check_answers(&world);
    }
}

#[test]
fn an_old_extent_from_a_peer_is_converted_whatever_the_store_has_of_it() {
    for (layout, known) in OLD.into_iter().flat_map(|layout| [(layout, 1), (layout, 6)]) {
        let world = World::new();
        world.append(&segment(0), 0, &sample()[..known]);
        for old in &frozen(layout)[..2] {
            let stored = world.store.adopt(&old.id, &old.bytes).unwrap();
            assert_eq!(Vec::from_iter(stored.iter().map(|stored| stored.entry)), old.ledger);
        }
        assert_eq!(
            (layouts(&world), world.store.verify(&segment(0))),
            (vec![Layout::Present; 2], Ok(Verified::default()))
        );
    }
}

#[test]
fn an_old_extent_does_not_replace_batches_that_know_when_they_were_accepted() {
    let (world, old) = (World::new(), frozen(Layout::Five).remove(0));
    let append = Append { accepted: Some(ALWAYS.start), ..sample()[0].append(&segment(0), 0) };
    world.commit(Commit::Append(vec![append])).unwrap();
    assert_eq!(world.store.adopt(&old.id, &old.bytes), Err(AdoptError::LacksTimes));
}

#[test]
fn a_restore_converts_old_extents_and_names_damaged_ones() {
    for layout in OLD {
        let (object, world) = (frozen_object(layout), World::new());
        let extents = Vec::from_iter(object.footer().entries()[..2].iter().map(|it| Packaged::of(object.bytes(), it)));
        for part in 0..3 {
            let (mut changed, mut bytes) = (extents[0].clone(), extents[0].bytes[part].to_vec());
            bytes[9] ^= 1;
            changed.bytes[part] = bytes.into();
            assert_eq!(world.store.restore(&[changed], &[]).unwrap().damaged, [extents[0].id], "{layout:?} {part}");
        }
        assert_eq!(world.store.restore(&extents, &[]).unwrap().extents.len(), 2);
        assert_eq!(layouts(&world), [Layout::Present; 2]);
        check_answers(&world);
    }
}

#[test]
fn erased_and_dropped_records_do_not_return_from_a_concurrent_conversion() {
    for (layout, drops) in OLD.into_iter().flat_map(|layout| [(layout, false), (layout, true)]) {
        let world = planted(layout, Settings { extent_file_bytes_min: 0, ..Settings::default() });
        let kept = Vec::from_iter(all_rows(&world).into_iter().filter(|row| !drops && !row.contains("of two")));
        std::thread::scope(|scope| {
            scope.spawn(|| convert(&world));
            if drops { world.drop_segment(&segment(0)) } else { assert_eq!(erase(&world, "of two"), SeqSet::new()) }
        });
        assert_eq!((all_rows(&world), convert(&world), waiting(&world)), (kept, 0, 0));
        let window = segment(0).window;
        world.store.purge(&[(super::erasure::id_of("of two"), window..=window)]).unwrap();
        assert_eq!(search(world.directory.path(), "of two"), [].into());
    }
}

#[test]
fn packs_summaries_and_indexes_follow_the_conversion() {
    for layout in OLD {
        let small = Settings { extent_file_bytes_min: 0, pack_after: Duration::ZERO, ..Settings::default() };
        let world = planted(layout, Settings { index_streams_min: 1, coalesced_bytes_max: 0, ..small });
        let is_indexed = || {
            let view = world.store.db().view();
            view.window_index(hour(), "default").is_some_and(|index| index.cover.has(&segment(0)))
        };
        assert_eq!(world.store.db().pack(), Ok(2));
        index(&world);
        assert_eq!(is_indexed(), layout == Layout::Five);
        check_answers(&world);
        assert_eq!((convert(&world), is_indexed()), (2, false));
        (0..2).for_each(|_| world.store.tidy().unwrap());
        index(&world);
        assert!(is_indexed());
        check_answers(&world);
        let (world, recovered) = world.reopen();
        let bytes = world.store.extents(&segment(0)).unwrap().iter().map(|extent| extent.bytes).sum();
        assert_eq!(recovered.segments[0].summary.as_ref().map(|summary| summary.sealed_bytes), Some(bytes));
        let files = world.store.db().rocks.live_files().unwrap();
        assert_eq!(files.iter().filter(|file| file.column_family_name == "blocks").count(), 1, "the old pack is gone");
    }
}

#[test]
fn the_scrub_finds_an_old_extent_that_was_stored_after_the_conversion() {
    let world = planted(Layout::Five, Settings::default());
    convert(&world);
    plant(&world.store, &frozen(Layout::Five)[0]).unwrap();
    assert_eq!((convert(&world), world.store.verify(&segment(0))), (0, Ok(Verified::default())));
    assert_eq!((convert(&world), layouts(&world)), (1, vec![Layout::Present; 2]));
}

/// Converts all extents that are due, and returns their number.
fn convert(world: &World) -> usize {
    std::iter::from_fn(|| world.store.convert().unwrap()).flatten().count()
}

fn waiting(world: &World) -> u64 {
    world.store.stats().unconverted_segments
}

fn layouts(world: &World) -> Vec<Layout> {
    let (view, extents) = (world.store.db().view(), world.store.extents(&segment(0)).unwrap());
    extents.iter().map(|extent| view.extent(&extent.id).unwrap().header.layout).collect()
}

fn all_rows(world: &World) -> Vec<String> {
    world.rows("default", &[segment(0)], ALWAYS).0
}
