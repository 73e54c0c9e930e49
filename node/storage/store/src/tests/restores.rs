//! Tests how a store takes the extents of an object.

use bytes::Bytes;
use logmesh_base::seq_set::SeqSet;

use super::world::{BatchRows, World, segment};
use crate::object::Builder;
use crate::{Packaged, Restored, Settings};

#[test]
fn a_restore_keeps_every_batch_once_also_after_a_restart() {
    for extent_file_bytes_min in [0, usize::MAX] {
        let source = source();
        let target = World::with(Settings { disk_reserve_bytes: 0, extent_file_bytes_min, ..Settings::default() });
        let restore = |seqs| summary(&target.store.restore(&packaged(&source, seqs), &[]).unwrap());
        assert_eq!(restore(0..2), (1, vec![], 0));
        assert_eq!(restore(0..2), (1, vec![], 0), "a repetition reports the extent again");
        assert_eq!(restore(1..4), (1, vec![1], 0), "the first of these extents overlaps");
        assert_eq!(restore(3..6), (0, vec![3, 4, 5], 0));
        target.store.tidy().unwrap();
        let (target, _) = target.reopen();
        assert_eq!(target.frames(&segment(0), 0..9), source.frames(&segment(0), 0..9));
        assert!(target.store.verify(&segment(0)).unwrap().damaged.is_empty());
    }
}

#[test]
fn a_selection_of_tenants_leaves_room_for_the_others() {
    let (source, target) = (source(), World::new());
    let restore = |tenants: &[String]| summary(&target.store.restore(&packaged(&source, 0..4), tenants).unwrap());
    assert_eq!(restore(&["unknown".to_owned()]), (0, vec![], 0));
    assert_eq!(restore(&["other".to_owned()]), (0, vec![1, 3], 0));
    assert_eq!(target.store.ledger(&segment(0)).unwrap().len(), 2);
    restore(&[]);
    assert_eq!(target.frames(&segment(0), 0..9), source.frames(&segment(0), 0..4));
}

#[test]
fn a_damaged_extent_is_named_and_the_others_are_stored() {
    for part in 0..3 {
        let (mut extents, target) = (packaged(&source(), 0..4), World::new());
        let mut changed = extents[0].bytes[part].to_vec();
        changed[9] ^= 1;
        extents[0].bytes[part] = Bytes::from(changed);
        assert_eq!(summary(&target.store.restore(&extents, &[]).unwrap()), (1, vec![], 1), "{part}");
        assert_eq!(target.store.ledger(&segment(0)).unwrap().len(), 2);
    }
}

/// Returns a store with the extents 0..2 and 2..4, and two more batches. Two tenants take turns.
fn source() -> World {
    let world = World::new();
    world.append(&segment(0), 0, &Vec::from_iter((0..6).map(rows)));
    for range in [0..2, 2..4] {
        world.store.seal(&segment(0), range).unwrap();
    }
    world
}

fn rows(seq: usize) -> BatchRows {
    BatchRows { tenant: ["default", "other"][seq % 2], ..BatchRows::plain(0, 0, 3) }
}

pub(super) fn packaged(source: &World, seqs: std::ops::Range<u32>) -> Vec<Packaged> {
    let mut builder = Builder::new();
    let gathered = source.store.extents_for_object(&segment(0), &SeqSet::from_range(seqs), u64::MAX).unwrap();
    gathered.extents.iter().for_each(|extent| builder.add(extent).unwrap());
    let object = builder.finish().unwrap();
    object.footer().entries().iter().map(|entry| Packaged::of(object.bytes(), entry)).collect()
}

/// Returns the number of whole extents, the other batches, and the number of damaged extents.
fn summary(restored: &Restored) -> (usize, Vec<u32>, usize) {
    (restored.extents.len(), restored.batches.iter().map(|stored| stored.seq).collect(), restored.damaged.len())
}
