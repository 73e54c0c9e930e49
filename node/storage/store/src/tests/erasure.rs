//! Tests that the store holds, verifies, seals and exchanges batches from which records were erased.

use logmesh_base::batch::{BatchFrame, Notes};
use logmesh_base::id::{BatchId, DeletionId};
use logmesh_base::segment::SegmentId;
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::Timestamp;
use proptest::prelude::{ProptestConfig, prop_assert_eq, proptest};

use super::notes::times;
use super::world::{ALWAYS, BatchRows, World, at, batches, segment};
use crate::batch::{pack, unpack_unknown};
use crate::damage::{Target, flip};
use crate::{Append, Commit, Erasure, InvalidBatch, RefusalReason, Verified};

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn erased_batches_keep_their_ids_and_their_other_records(mut batches in batches(), sealed in 0u32..9) {
        let world = World::new();
        let count = batches.len() as u32;
        world.append(&segment(0), 0, &batches);
        if sealed > 0 {
            world.store.seal(&segment(0), 0..sealed.min(count)).unwrap();
        }
        let before = ids(&world);
        prop_assert_eq!(erase(&world, "a"), SeqSet::new());
        batches.iter_mut().flat_map(|batch| &mut batch.chunks).for_each(|rows| rows.retain(|row| !row.3.contains('a')));
        let mut expected: Vec<_> = batches.iter().filter(|batch| batch.tenant == "default").flat_map(BatchRows::texts).collect();
        expected.sort();
        let (holder, adopter) = (World::new(), World::new());
        holder.commit(Commit::Frames(world.frames(&segment(0), 0..count))).unwrap();
        let extent = world.store.seal(&segment(0), 0..count).unwrap().id;
        adopter.store.adopt(&extent, &world.store.extent_bytes(&extent).unwrap()).unwrap();
        for copy in [world.reopen().0, holder, adopter] {
            prop_assert_eq!(&copy.rows("default", &[segment(0)], ALWAYS).0, &expected);
            prop_assert_eq!((ids(&copy), copy.store.verify(&segment(0))), (before.clone(), Ok(Verified::default())));
        }
    }
}

#[test]
fn copies_with_different_erasures_become_equal_when_each_applies_the_other() {
    let (one, other) = (filled(), filled());
    other.store.seal(&segment(0), 0..2).unwrap();
    for (world, words) in [(&one, ["line 0", "line 1"]), (&other, ["line 1", "line 0"])] {
        words.into_iter().for_each(|word| _ = erase(world, word));
    }
    let frames = one.frames(&segment(0), 0..2);
    assert_eq!(frames, other.frames(&segment(0), 0..2));
    let erased = Notes::split(&unpack_unknown(&frames[0].body).unwrap()).unwrap().0.erased.unwrap();
    assert_eq!(erased.by, ["line 0", "line 1"].map(id_of).into());
    assert_eq!(times(&one, ALWAYS), [(at(2), Some(ACCEPTED)), (at(3), Some(ACCEPTED))]);
}

#[test]
fn an_extent_without_records_names_no_streams() {
    let world = filled();
    let (before, extent) = (ids(&world), world.store.seal(&segment(0), 0..2).unwrap().id);
    erase(&world, "line");
    let header = world.store.db().view().extent(&extent).unwrap().header;
    assert_eq!((header.blocks.len(), header.tenants[0].streams.len(), ids(&world)), (0, 0, before));
    assert_eq!(world.store.verify(&segment(0)), Ok(Verified::default()));
}

#[test]
fn a_damaged_erased_batch_is_found_and_replaced_by_any_copy() {
    let (world, peer) = (filled(), filled());
    erase(&world, "line 0");
    flip(&world.store, Target::Tail(segment(0), 0), 60).unwrap();
    let first = SeqSet::from_range(0..1);
    assert_eq!(
        (erase(&world, "line 1"), world.store.verify(&segment(0)).unwrap().damaged),
        (first.clone(), first.clone())
    );
    assert_eq!(world.store.quarantine(&segment(0), &first), Ok(first));
    world.commit(Commit::Frames(peer.frames(&segment(0), 0..1))).unwrap();
    assert_eq!((ids(&world), times(&world, ALWAYS).len()), (ids(&peer), 4));
}

#[test]
fn an_erased_batch_with_other_bytes_is_refused() {
    let world = filled();
    erase(&world, "line 0");
    let frame = world.frames(&segment(0), 0..1).remove(0);
    let mut bytes = unpack_unknown(&frame.body).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    let committed = World::new().commit(Commit::Frames(vec![BatchFrame { body: pack(&bytes), ..frame }])).unwrap();
    assert_eq!(committed.refused[0].reason, RefusalReason::InvalidBatch(InvalidBatch::WrongId));
}

#[test]
fn the_ids_of_erased_batches_survive_the_loss_of_the_ledger() {
    let world = filled();
    world.store.seal(&segment(0), 0..1).unwrap();
    let (before, db) = (ids(&world), world.store.db());
    erase(&world, "line");
    db.rocks.delete_range_cf(db.family(crate::keys::Family::Ledger), [0], [0xff]).unwrap();
    assert_eq!((crate::rebuild_ledger::rebuild_ledger(db), ids(&world)), (Ok(2), before));
}

/// Returns a store with two batches of two lines each.
fn filled() -> World {
    let world = World::new();
    let append = |seq| Append {
        accepted: Some(ACCEPTED),
        ..BatchRows::plain(0, 2 * i64::from(seq), 2).append(&segment(0), seq)
    };
    world.commit(Commit::Append(vec![append(0), append(1)])).unwrap();
    world
}

/// Erases the lines that contain `word`, and returns the damaged batches.
pub(super) fn erase(world: &World, word: &str) -> SeqSet {
    erase_in(world, &segment(0), word)
}

pub(super) fn erase_in(world: &World, segment: &SegmentId, word: &str) -> SeqSet {
    let covers = |line: &[u8]| str::from_utf8(line).unwrap().contains(word).then(|| id_of(word));
    let ids = &[id_of(word)];
    let erasure =
        Erasure { ids, may_cover: &|_, _| true, covers: &|_, _, record| covers(record.line), blanks: &|_, _| None };
    world.store.erase(segment, &SeqSet::from_range(0..100), &erasure).unwrap().damaged
}

pub(super) fn id_of(word: &str) -> DeletionId {
    BatchId::of(word.as_bytes()).to_string()[..32].parse().unwrap()
}

fn ids(world: &World) -> Vec<(u32, BatchId)> {
    world.store.ledger(&segment(0)).unwrap().into_iter().map(|(seq, entry)| (seq, entry.id)).collect()
}

const ACCEPTED: Timestamp = Timestamp::from_nanos(7);
