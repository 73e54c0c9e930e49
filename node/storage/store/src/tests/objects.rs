//! Tests the format and the names of objects.

use bytes::Bytes;
use logmesh_base::id::{DeletionId, NodeId};
use logmesh_base::segment::{Class, ExtentId, SegmentId, Window};
use logmesh_base::seq_set::SeqSet;
use proptest::prelude::{ProptestConfig, prop_assert_eq, proptest};

use super::world::{BatchRows, World, batches, segment};
use crate::damage::{Target, flip};
use crate::layout::Layout;
use crate::object::{Builder, ExtentCopy, Footer, Name, Object, ObjectError};

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn an_object_returns_the_requested_batches(batches in batches(), sealed in 0u32..9, mask: u16) {
        let world = World::new();
        let count = batches.len() as u32;
        world.append(&segment(0), 0, &batches);
        if sealed > 0 {
            world.store.seal(&segment(0), 0..sealed.min(count)).unwrap();
            let (view, id) = (world.store.db().view(), ExtentId { segment: segment(0), from: 0, to: sealed.min(count) });
            prop_assert_eq!(view.extent_bytes(&id).unwrap(), view.sealed(&id).unwrap().to_bytes());
        }
        for seqs in [SeqSet::from_range(0..20), (0..count).filter(|seq| mask >> seq & 1 == 1 || *seq == 0).collect()] {
            let extents = world.store.extents_for_object(&segment(0), &seqs, u64::MAX).unwrap().extents;
            let object = object_of(&extents);
            let object = Object::verify(&Name::parse(&object.name().to_string()).unwrap(), object.bytes().clone()).unwrap();
            prop_assert_eq!(&object.extents().collect::<Result<Vec<_>, _>>().unwrap(), &extents);
            let found: Vec<_> = extents.iter().flat_map(|extent| extent.batches().unwrap()).collect();
            let wanted = (0..count).zip(&batches).filter(|(seq, _)| seqs.contains(*seq));
            prop_assert_eq!(found, Vec::from_iter(wanted.map(|(seq, batch)| batch.canonical(&segment(0), seq))));
        }
    }
}

#[test]
fn the_bytes_of_an_object_are_pinned() {
    let bytes = Bytes::from_static(include_bytes!("object-1.bin"));
    let object = Object::verify(&Name::parse(PINNED).unwrap(), bytes).unwrap();
    let extents: Vec<_> = object.extents().map(Result::unwrap).collect();
    assert_eq!(object_of(&extents).bytes(), object.bytes());
    let formats: Vec<_> = extents.iter().map(|extent| extent.open().unwrap().header.layout).collect();
    assert_eq!(formats, [Layout::Two, Layout::Five, Layout::Present]);
    for (part, extent) in (0..).zip(&extents) {
        assert_eq!(extent.batches().unwrap(), [BatchRows::plain(0, 0, 3).canonical(&segment(part), 0)]);
    }
}

#[test]
fn every_changed_or_cut_object_is_refused() {
    let object = object_of(&[plain(segment(0)), plain(segment(1))]);
    let (name, all) = (object.name(), object.bytes());
    let footer_at = all.len() - Footer::length(all).unwrap();
    for at in 0..all.len() {
        assert_eq!(Object::verify(name, all.slice(..at)).err(), Some(ObjectError::Cut), "cut at {at}");
        let mut changed = all.to_vec();
        changed[at] ^= 0x81;
        assert_eq!(Footer::decode(name, &changed[footer_at..], all.len() as u64).is_err(), at >= footer_at);
        assert!(Object::verify(name, changed.into()).is_err(), "changed at {at}");
    }
    assert_eq!(Footer::decode(name, all, all.len() as u64 + 1), Err(ObjectError::Damaged));
    assert_eq!(Object::verify(&Name { class: Class(1), ..*name }, all.clone()).err(), Some(ObjectError::Misnamed));
}

#[test]
fn a_wrong_footer_with_a_right_hash_yields_no_wrong_extent() {
    let extents = [plain(segment(0)), plain(segment(1))];
    let all = object_of(&extents).bytes().to_vec();
    let entries = all.len() - Footer::length(&all).unwrap()..all.len() - Footer::TRAILER_BYTES;
    for (at, byte) in entries.clone().flat_map(|at| [0, 0x7f, 0xff].map(|byte| (at, byte))) {
        let mut changed = all.clone();
        changed[at] = byte;
        let hash = blake3::hash(&changed[entries.clone()]);
        changed[entries.end + 4..][..32].copy_from_slice(hash.as_bytes());
        let Ok(object) = Object::decode(changed.into()) else { continue };
        assert!(object.extents().flatten().all(|extent| extents.contains(&extent)));
    }
}

#[test]
fn a_builder_refuses_other_hours_and_classes_and_wrong_ledgers() {
    let mut builder = Builder::new();
    builder.add(&plain(segment(0))).unwrap();
    for other in [SegmentId { window: Window(1), ..segment(0) }, segment(Class(1).part(0).unwrap())] {
        assert_eq!((builder.fits(&plain(other)), builder.add(&plain(other))), (false, Err(ObjectError::Mixed)));
    }
    let wrong = ExtentCopy { ledger: plain(segment(2)).ledger, ..plain(segment(1)) };
    assert_eq!(builder.add(&wrong), Err(ObjectError::Damaged));
    let mut other = segment(0);
    other.journal.node = NodeId::from_bytes([9; 32]);
    builder.add(&plain(other)).unwrap();
    assert!(builder.finish().unwrap().name().to_string().starts_with("v1/0/2024-10-04/00/mesh-"));
}

#[test]
fn a_name_has_one_spelling() {
    assert_eq!(Name::parse(PINNED).unwrap().window, segment(0).window);
    let changes =
        [("v1/", "v2/"), ("/0/", "/00/"), ("/0/", "/256/"), ("/00/", "/24/"), ("/00/", "/0/"), ("2024", "1969")];
    for (from, to) in changes {
        assert_eq!(Name::parse(&PINNED.replacen(from, to, 1)), None, "{to}");
    }
    assert_eq!(
        [format!("{PINNED}/x"), format!("{PINNED}#1"), "v1/state/x".into()].map(|it| Name::parse(&it)),
        [None; 3]
    );
}

#[test]
fn an_erased_object_keeps_its_ids_and_its_other_records() {
    let object = object_of(&[plain(segment(0)), plain(segment(1))]);
    let erase = |object: &Object| {
        let id: DeletionId = "03".repeat(16).parse().unwrap();
        object.erase(&|_| true, &|_, _, record| record.line.starts_with(b"line 1").then_some(id), &|_, _| None).unwrap()
    };
    let erased = erase(&object).unwrap();
    for (before, after) in object.extents().flatten().zip(erased.extents().flatten()) {
        assert_eq!((before.ledger[0].id, after.summary().unwrap().records), (after.ledger[0].id, 2));
    }
    assert_eq!((erased.footer().entries().len(), erase(&erased).is_none()), (2, true));
}

#[test]
fn gathering_reports_damage_and_ends_at_its_limit() {
    let world = World::new();
    world.append(&segment(0), 0, &[0, 10, 20].map(|start| BatchRows::plain(0, start, 3)));
    (0..2).for_each(|seq| _ = world.store.seal(&segment(0), seq..seq + 1).unwrap());
    let gather = |bytes_max| world.store.extents_for_object(&segment(0), &SeqSet::from_range(0..3), bytes_max).unwrap();
    assert_eq!((gather(1).extents.len(), gather(1).rest), (1, SeqSet::from_range(1..3)));
    flip(&world.store, Target::Tail(segment(0), 2), 20).unwrap();
    assert_eq!((gather(u64::MAX).extents.len(), gather(u64::MAX).damaged), (2, SeqSet::from_range(2..3)));
    flip(&world.store, Target::Block(ExtentId { segment: segment(0), from: 1, to: 2 }, 0), 20).unwrap();
    assert_eq!((gather(u64::MAX).extents.len(), gather(u64::MAX).damaged), (1, SeqSet::from_range(1..3)));
}

pub(super) fn object_of(extents: &[ExtentCopy]) -> Object {
    let mut builder = Builder::new();
    extents.iter().for_each(|extent| builder.add(extent).unwrap());
    builder.finish().unwrap()
}

fn plain(segment: SegmentId) -> ExtentCopy {
    ExtentCopy::seal(segment, 0, vec![BatchRows::plain(0, 0, 3).canonical(&segment, 0)]).unwrap()
}

/// The name of `object-1.bin`, which has an extent of each released format.
const PINNED: &str = "v1/0/2024-10-04/00/12D3KooW9tHTtS3inCZiYykw4u5G4frbjVFqhkmJX12gSNCVeH3e-9b35398383671241bd1127b99fbe85ac5d280e58dbe8d41b67f2aa035ea95b22";
