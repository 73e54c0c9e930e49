//! Damaged database files: the store opens with everything that can still be read, and keeps the damaged files.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use logmesh_base::seq_set::SeqSet;

use super::world::{ALWAYS, BatchRows, World, segment};
use crate::keys::Family;
use crate::{DiskState, Recovered, Settings, Verified};

/// Returns a store with extents, a tail and a setting. Batches 0 to 7 are in two extents, 8 to 15 in the tail.
fn world(extent_file_bytes_min: usize) -> (World, Vec<BatchRows>) {
    let world = World::with(Settings { disk_reserve_bytes: 0, extent_file_bytes_min, ..Settings::default() });
    let batches: Vec<BatchRows> = (0..16).map(|nth| BatchRows::plain(nth as u8, nth * 50, 40)).collect();
    for (seq, batch) in (0..).zip(&batches) {
        world.append(&segment(0), seq, std::slice::from_ref(batch));
    }
    world.store.seal(&segment(0), 0..4).unwrap();
    world.store.seal(&segment(0), 4..8).unwrap();
    world.store.put_setting("kept", b"value").unwrap();
    for family in Family::ALL {
        world.store.db().rocks.flush_cf(world.store.db().family(family)).unwrap();
    }
    (world, batches)
}

/// Closes the store, damages it with `damage` and opens it. Returns the lost batches. All others must be undamaged.
fn check(extent_file_bytes_min: usize, damage: impl FnOnce(&World) -> Vec<PathBuf>) -> SeqSet {
    let (world, batches) = world(extent_file_bytes_min);
    let files = damage(&world);
    assert!(!files.is_empty(), "nothing to damage");
    let opened = world.reopen_after(|| files.iter().for_each(|file| spoil(file)));
    let (world, Recovered { segments, has_lost_data, .. }) = reopen_if_failed(opened);
    assert!(has_lost_data, "the node must not vouch for what it wrote");
    let store = world.directory.path().join("store");
    let kept =
        fs::read_dir(store).unwrap().any(|entry| entry.unwrap().file_name().to_string_lossy().starts_with("damaged-"));
    assert!(kept, "the damaged files are kept");
    let held = segments.first().map(|segment| segment.held.clone()).unwrap_or_default();
    let Verified { damaged, unreadable } = world.store.verify(&segment(0)).unwrap();
    assert!(unreadable.is_empty());
    let sound = held.difference(&damaged);
    let (rows, _) = world.rows("default", &[segment(0)], ALWAYS);
    for seq in sound.iter() {
        assert!(batches[seq as usize].texts().iter().all(|row| rows.contains(row)), "a row of batch {seq} is missing");
    }
    world.store.quarantine(&segment(0), &damaged).unwrap();
    world.store.forget_loss().unwrap();
    // Lost batches can be stored again, and the store stays undamaged.
    let lost = SeqSet::from_range(0..16).difference(&sound);
    let frames = lost.iter().map(|seq| batches[seq as usize].frame(&segment(0), seq)).collect();
    assert_eq!(world.commit(crate::Commit::Frames(frames)).unwrap().refused, []);
    world.store.seal(&segment(0), 0..16).unwrap();
    let (world, recovered) = world.reopen();
    assert!(!recovered.has_lost_data);
    assert_eq!(world.store.verify(&segment(0)).unwrap(), Verified::default());
    assert_eq!(world.rows("default", &[segment(0)], ALWAYS).0.len(), 16 * 40);
    lost
}

/// Reads everything. Reopens the store if it finds a damaged file, as a node does.
fn reopen_if_failed((world, recovered): (World, Recovered)) -> (World, Recovered) {
    world.store.verify(&segment(0)).unwrap();
    match world.store.disk().state {
        DiskState::Failed(_) => world.reopen(),
        _ => (world, recovered),
    }
}

/// Inverts one byte in the first quarter of a file.
fn spoil(path: &Path) {
    let file = File::options().read(true).write(true).open(path).unwrap();
    let at = file.metadata().unwrap().len() / 5;
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[!byte[0]], at).unwrap();
}

fn tables(world: &World, family: Family) -> Vec<PathBuf> {
    let files = world.store.db().rocks.live_files().unwrap();
    let files = files.into_iter().filter(|file| file.column_family_name == family.name());
    files.map(|file| database(world).join(file.name.trim_start_matches('/'))).collect()
}

fn database(world: &World) -> PathBuf {
    world.directory.path().join("store/rocksdb")
}

fn named(world: &World, start: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(database(world)).unwrap().map(|entry| entry.unwrap().path());
    entries.filter(|path| path.file_name().unwrap().to_string_lossy().starts_with(start)).collect()
}

#[test]
fn a_damaged_ledger_is_rebuilt_from_the_data() {
    for files in [0, usize::MAX] {
        assert_eq!(check(files, |world| tables(world, Family::Ledger)), SeqSet::new());
    }
}

#[test]
fn damage_loses_only_the_batches_in_the_same_block() {
    // RocksDB stores small entries in blocks of 16 KiB. A single damaged block can therefore affect the whole tail, or
    // the headers of both extents.
    assert!(SeqSet::from_range(8..16).is_superset(&check(0, |world| tables(world, Family::Tail))));
    assert!(SeqSet::from_range(0..8).is_superset(&check(0, |world| tables(world, Family::Extents))));
    assert!(SeqSet::from_range(0..8).is_superset(&check(usize::MAX, |world| tables(world, Family::SmallBlocks))));
}

#[test]
fn a_damaged_manifest_loses_nothing() {
    for files in [0, usize::MAX] {
        assert_eq!(check(files, |world| named(world, "MANIFEST")), SeqSet::new());
    }
}

#[test]
fn a_damaged_current_file_loses_nothing() {
    assert_eq!(check(0, |world| named(world, "CURRENT")), SeqSet::new());
}

#[test]
fn missing_files_lose_only_their_own_records() {
    for (family, lost) in
        [(Family::Ledger, 0..0), (Family::Tail, 8..16), (Family::Extents, 0..8), (Family::Settings, 0..0)]
    {
        let (world, _) = world(0);
        let files = tables(&world, family);
        let (world, recovered) = world.reopen_after(|| files.iter().for_each(|file| fs::remove_file(file).unwrap()));
        let held = recovered.segments.first().map(|segment| segment.held.clone()).unwrap_or_default();
        let damaged = world.store.verify(&segment(0)).unwrap().damaged;
        assert_eq!(SeqSet::from_range(0..16).difference(&held).union(&damaged), SeqSet::from_range(lost), "{family:?}");
    }
}

#[test]
fn a_missing_current_file_loses_nothing() {
    let (world, _) = world(0);
    let current = database(&world).join("CURRENT");
    let (world, recovered) = world.reopen_after(|| fs::remove_file(&current).unwrap());
    assert!(recovered.has_lost_data);
    assert_eq!(recovered.segments[0].held, SeqSet::from_range(0..16));
    assert_eq!(world.store.setting("kept").unwrap().as_deref(), Some(&b"value"[..]));
    assert_eq!(world.store.verify(&segment(0)).unwrap(), Verified::default());
}

#[test]
fn each_lost_part_of_the_write_ahead_log_is_noticed_with_its_batches() {
    let zero = |log: &Path| File::options().write(true).open(log).unwrap().write_all_at(&[0; 512], 0).unwrap();
    let shorten = |log: &Path| {
        File::options().write(true).open(log).unwrap().set_len(log.metadata().unwrap().len() - 1).unwrap();
    };
    for (number, damage) in [zero, shorten, |log: &Path| fs::remove_file(log).unwrap()].into_iter().enumerate() {
        // The flush of one family begins a second file, and the others still need the first.
        for (file, lost) in [(0, 16), (1, 17)] {
            let (world, _) = world(0);
            world.store.put_setting("other", b"value").unwrap();
            world.append(&segment(0), 16, &[BatchRows::plain(16, 800, 40)]);
            world.store.db().rocks.flush_cf(world.store.db().family(Family::Settings)).unwrap();
            world.append(&segment(0), 17, &[BatchRows::plain(17, 850, 40)]);
            let logs = crate::directory::witness::logs(&world.directory.path().join("store"));
            let (world, recovered) = world.reopen_after(|| damage(&logs[logs.len() - 2 + file]));
            let expected = [(segment(0), SeqSet::from_range(lost..lost + 1))].into();
            assert!(recovered.has_lost_data && recovered.lost == expected, "{number} {file}: {recovered:?}");
            let (world, recovered) = world.reopen();
            assert_eq!(recovered.lost, expected, "it is not saved yet");
            world.store.forget_loss().unwrap();
            assert!(!world.reopen().1.has_lost_data);
        }
    }
}

#[test]
fn a_dropped_segment_is_not_lost() {
    let (world, _) = world(0);
    world.append(&segment(1), 0, &[BatchRows::plain(0, 0, 0)]);
    world.store.begin_drop(&segment(0));
    world.store.drop_segment(&segment(0)).unwrap();
    world.append(&segment(2), 5, &[BatchRows::plain(0, 0, 0)]);
    let database = database(&world);
    let (_, recovered) = world.reopen_after(|| fs::remove_dir_all(database).unwrap());
    assert_eq!(recovered.lost, [(segment(1), SeqSet::from_range(0..1)), (segment(2), SeqSet::from_range(5..6))].into());
}

#[test]
fn vital_settings_survive_with_their_latest_values() {
    let spoil_copy = |path: PathBuf| spoil(&path);
    for damage_copy_before in [|_| (), spoil_copy, |path| fs::remove_file(path).unwrap()] as [fn(PathBuf); 3] {
        let world = World::with(Settings { disk_reserve_bytes: 0, vital_prefixes: &["vital"], ..Settings::default() });
        let put = |world: &World, settings: &[(&str, &str)]| {
            settings.iter().for_each(|(key, value)| world.store.put_setting(key, value.as_bytes()).unwrap());
            world.store.db().rocks.flush_cf(world.store.db().family(Family::Settings)).unwrap();
        };
        put(&world, &[("vital-changed", "old"), ("vital-removed", "old")]);
        let older = tables(&world, Family::Settings);
        put(&world, &[("vital-changed", "new"), ("vital-removed", ""), ("vital-added", "new"), ("other", "new")]);
        // A start without damage to the database renews the copies.
        let copy = world.directory.path().join("store/settings/vital-added");
        let (world, _) = world.reopen_after(|| damage_copy_before(copy));
        let newer: Vec<_> = tables(&world, Family::Settings).into_iter().filter(|file| !older.contains(file)).collect();
        let (world, recovered) = world.reopen_after(|| newer.iter().for_each(|file| fs::remove_file(file).unwrap()));
        assert!(recovered.has_lost_data);
        let expected = ["vital-added", "vital-changed"].map(|key| (key.to_owned(), b"new".to_vec()));
        assert_eq!(world.store.settings("").unwrap(), expected.into());
    }
}

#[test]
fn a_salvage_does_not_undo_the_settings_of_a_release_without_copies() {
    let with = |world: World, vital_prefixes| {
        let settings = Settings { vital_prefixes, ..world.settings.clone() };
        World { settings, ..world }
    };
    let world = World::with(Settings { disk_reserve_bytes: 0, vital_prefixes: &["vital"], ..Settings::default() });
    world.store.put_setting("vital", b"old").unwrap();
    let (world, _) = with(world, &[]).reopen();
    world.store.put_setting("vital", b"new").unwrap();
    let current = database(&world).join("CURRENT");
    let (world, recovered) = with(world, &["vital"]).reopen_after(|| fs::remove_file(current).unwrap());
    assert!(recovered.has_lost_data);
    assert_eq!(world.store.setting("vital").unwrap().as_deref(), Some(&b"new"[..]));
}
