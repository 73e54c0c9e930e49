//! Sealing and adoption: every batch can be rebuilt byte for byte, and a rejected extent changes nothing.

use std::ops::Range;
use std::sync::LazyLock;

use bytes::Bytes;
use logmesh_base::batch::Batch;
use logmesh_base::id::BatchId;
use logmesh_base::segment::ExtentId;
use logmesh_base::seq_set::SeqSet;
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, any, prop_assert, prop_assert_eq, proptest};

use super::world::{ALWAYS, BatchRows, World, batches, segment};
use crate::columns::Decoder;
use crate::extent::{Filed, Sealed};
use crate::header::Header;
use crate::keys::{Home, Place};
use crate::opened::Opened;
use crate::row_order::RowOrder;
use crate::{AdoptError, SealError, Settings, Verified};

fn canonical(batches: &[BatchRows]) -> Vec<Vec<u8>> {
    (0..).zip(batches).map(|(seq, batch)| batch.canonical(&segment(0), seq)).collect()
}

/// Returns the sealed form of `batches`, without a store.
fn sealed(batches: &[BatchRows]) -> Sealed {
    let canonical = canonical(batches);
    let decoded: Vec<Batch<'_>> = canonical.iter().map(|bytes| Batch::decode(bytes).unwrap()).collect();
    let id = ExtentId { segment: segment(0), from: 0, to: u32::try_from(batches.len()).unwrap() };
    let entry =
        |bytes: &Vec<u8>| crate::LedgerEntry { id: BatchId::of(bytes), size_bytes: 7, raw_bytes: bytes.len() as u32 };
    Sealed::encode(id, &decoded, &canonical.iter().map(entry).collect::<Vec<_>>(), 400).unwrap()
}

fn rebuilt(opened: Opened) -> Vec<Option<Vec<u8>>> {
    let mut out = Vec::new();
    opened.rebuild(&|_| true, &mut |_, batch| out.push(batch)).unwrap();
    let mut some = Vec::new();
    opened.rebuild_in(3, &|seq| seq % 4 > 0, &mut |seq, batch| some.push((seq, batch))).unwrap();
    assert_eq!(some, Vec::from_iter((0..).zip(out.clone()).filter(|(seq, _)| seq % 4 > 0)));
    out
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn batches_are_rebuilt_byte_for_byte(batches in batches()) {
        let expected: Vec<_> = canonical(&batches).into_iter().map(Some).collect();
        let bytes = sealed(&batches).to_bytes();
        prop_assert_eq!(rebuilt(Sealed::from_bytes(&bytes).unwrap().open().unwrap()), expected);
    }

    #[test]
    fn headers_round_trip(batches in batches()) {
        let sealed = sealed(&batches);
        let stored = sealed.header.encode(&mut crate::columns::Encoder::new().unwrap()).unwrap();
        prop_assert_eq!(Header::decode(&stored, &mut Decoder::new().unwrap()), Ok(sealed.header));
    }

    #[test]
    fn a_changed_extent_is_refused(
        batches in batches(),
        at: usize,
        bit in 0u8..8,
    ) {
        let mut bytes = sealed(&batches).to_bytes().to_vec();
        let at = at % bytes.len();
        bytes[at] ^= 1 << bit;
        prop_assert!(Sealed::from_bytes(&Bytes::from(bytes.clone())).is_err());
        bytes.truncate(at);
        prop_assert!(Sealed::from_bytes(&Bytes::from(bytes)).is_err());
    }

    #[test]
    fn a_damaged_row_order_never_panics(batches in batches(), at: usize, byte: u8, more in vec(any::<u8>(), 0..4)) {
        let sealed = sealed(&batches);
        let mut row_order = sealed.parts().next().unwrap().to_vec();
        let at = at % row_order.len();
        row_order.splice(at..at + 1, more.into_iter().chain([byte]));
        let _ = RowOrder::decode(&row_order, &sealed.header, &mut Decoder::new().unwrap());
    }

    #[test]
    fn random_bytes_are_not_a_header(raw in vec(any::<u8>(), 0..300), version in 1u8..6) {
        let mut stored = vec![0; 32 + 16];
        crate::columns::Encoder::new().unwrap().put_column(&mut stored, &raw).unwrap();
        let digest = *blake3::hash(&stored[32..]).as_bytes();
        stored[..32].copy_from_slice(&digest);
        stored.insert(0, version);
        prop_assert!(Header::decode(&stored, &mut Decoder::new().unwrap()).is_err());
    }

    #[test]
    fn random_bytes_are_not_an_extent(bytes in vec(any::<u8>(), 0..200)) {
        prop_assert!(Sealed::from_bytes(&Bytes::from(bytes.clone())).is_err());
        let id = ExtentId { segment: segment(0), from: 0, to: 1 };
        prop_assert!(Filed::decode(id, &bytes, &mut Decoder::new().unwrap()).is_err());
    }
}

/// A store that all generated test cases share, because opening one takes longer than the rest of a case.
static SHARED: LazyLock<World> = LazyLock::new(World::new);

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn sealing_preserves_frames_and_rows(batches in batches(), part in 1000u32.., cut in 0usize..9) {
        let (world, segment) = (&*SHARED, segment(part));
        world.drop_segment(&segment);
        world.append(&segment, 0, &batches);
        let count = u32::try_from(batches.len()).unwrap();
        let (ids, rows) = (world.frames(&segment, 0..count), world.rows("default", &[segment], ALWAYS).0);
        let cut = u32::try_from(cut % batches.len()).unwrap();
        world.store.seal(&segment, cut..count).unwrap();
        let expected: Vec<String> = {
            let ours = batches.iter().filter(|batch| batch.tenant == "default");
            let mut texts: Vec<String> = ours.flat_map(BatchRows::texts).collect();
            texts.sort();
            texts
        };
        prop_assert_eq!(&rows, &expected);
        prop_assert_eq!(world.rows("default", &[segment], ALWAYS).0, expected);
        prop_assert_eq!(world.frames(&segment, 0..count), ids);
        // Seal again, this time including sealed batches.
        world.store.seal(&segment, 0..count).unwrap();
        prop_assert_eq!(world.frames(&segment, 0..count).len(), batches.len());
        prop_assert_eq!(world.rows("default", &[segment], ALWAYS).0, rows);
        prop_assert_eq!(world.store.verify(&segment).unwrap(), Verified::default());
    }
}

fn plain(count: i64) -> Vec<BatchRows> {
    (0..count).map(|nth| BatchRows::plain((nth % 3) as u8, nth * 20, 20)).collect()
}

fn extent(from: u32, to: u32) -> ExtentId {
    ExtentId { segment: segment(0), from, to }
}

#[test]
fn an_adopted_extent_replaces_the_tail_and_smaller_extents_and_adds_what_was_missing() {
    for extent_file_bytes_min in [0, usize::MAX] {
        let settings =
            Settings { disk_reserve_bytes: 0, extent_file_bytes_min, block_bytes: 400, ..Settings::default() };
        let (origin, holder) = (World::with(settings.clone()), World::with(settings));
        origin.append(&segment(0), 0, &plain(8));
        origin.store.seal(&segment(0), 1..7).unwrap();
        let bytes = origin.store.extent_bytes(&extent(1, 7)).unwrap();
        // The holder has some batches in the tail and some in other extents, and lacks batch 4.
        holder.append(&segment(0), 0, &plain(4));
        holder.store.seal(&segment(0), 1..3).unwrap();
        holder.append(&segment(0), 5, &plain(8)[5..]);
        let stored = holder.store.adopt(&extent(1, 7), &bytes).unwrap();
        assert_eq!(stored.iter().map(|stored| stored.seq).collect::<Vec<_>>(), [1, 2, 3, 4, 5, 6]);
        assert_eq!(holder.store.extents(&segment(0)), origin.store.extents(&segment(0)));
        assert_eq!(holder.store.ledger(&segment(0)), origin.store.ledger(&segment(0)));
        let (holder, recovered) = holder.reopen();
        assert_eq!(recovered.segments[0].extents, vec![Range { start: 1, end: 7 }]);
        assert_eq!(holder.frames(&segment(0), 0..8), origin.frames(&segment(0), 0..8));
        let rows = |world: &World| world.rows("default", &[segment(0)], ALWAYS).0;
        assert_eq!(rows(&holder).len(), 160);
        assert_eq!(rows(&holder), rows(&origin));
        // Adopt the extent again, then a part of it. The holder already has all these batches.
        assert_eq!(holder.store.adopt(&extent(1, 7), &bytes).unwrap().len(), 6);
        assert_eq!(holder.store.adopt(&extent(2, 4), &Bytes::new()).unwrap().len(), 2);
    }
}

#[test]
fn an_extent_that_differs_or_overlaps_changes_nothing() {
    let (origin, holder) = (World::new(), World::new());
    origin.append(&segment(0), 0, &plain(6));
    origin.store.seal(&segment(0), 0..4).unwrap();
    let bytes = origin.store.extent_bytes(&extent(0, 4)).unwrap();
    let mut other = plain(6);
    other[2] = BatchRows::plain(9, 0, 1);
    holder.append(&segment(0), 0, &other);
    let before = holder.store.ledger(&segment(0));
    let differs = AdoptError::Differs([2].into_iter().collect::<SeqSet>());
    assert_eq!(holder.store.adopt(&extent(0, 4), &bytes), Err(differs));
    holder.store.seal(&segment(0), 3..5).unwrap();
    assert_eq!(holder.store.adopt(&extent(0, 4), &bytes), Err(AdoptError::Overlaps));
    assert_eq!(holder.store.adopt(&extent(0, 3), &bytes), Err(AdoptError::Malformed));
    assert_eq!(holder.store.ledger(&segment(0)), before);
    assert_eq!(holder.frames(&segment(0), 0..6).len(), 6);
}

#[test]
fn only_complete_ranges_are_sealed() {
    let world = World::new();
    world.append(&segment(0), 0, &plain(3));
    world.append(&segment(0), 4, &plain(2));
    for range in [0..4, 3..4, 2..2, 9..12] {
        assert_eq!(world.store.seal(&segment(0), range), Err(SealError::Incomplete));
    }
    world.store.seal(&segment(0), 0..2).unwrap();
    assert_eq!(world.store.seal(&segment(0), 1..3), Err(SealError::Incomplete));
    assert_eq!(world.store.extents(&segment(0)).unwrap().len(), 1);
}

#[test]
fn dropping_a_segment_keeps_its_neighbours() {
    let world = World::with(Settings { disk_reserve_bytes: 0, extent_file_bytes_min: 0, ..Settings::default() });
    for part in 0..3 {
        world.append(&segment(part), 0, &plain(4));
        world.store.seal(&segment(part), 0..3).unwrap();
    }
    world.drop_segment(&segment(1));
    let files = world.store.db().rocks.live_files().unwrap();
    assert_eq!(files.iter().filter(|file| file.column_family_name == "blocks").count(), 2);
    let (world, recovered) = world.reopen();
    let left: Vec<_> = recovered.segments.iter().map(|found| found.segment).collect();
    assert_eq!(left, [segment(0), segment(2)]);
    assert_eq!(world.rows("default", &[segment(0), segment(1), segment(2)], ALWAYS).0.len(), 160);
}

#[test]
fn files_without_a_header_are_deleted_after_the_next_start() {
    let settings = Settings { disk_reserve_bytes: 0, extent_file_bytes_min: 0, ..Settings::default() };
    let world = World::with(Settings { pack_after: std::time::Duration::ZERO, ..settings });
    world.append(&segment(0), 0, &plain(4));
    world.store.seal(&segment(0), 0..2).unwrap();
    let db = world.store.db();
    // Create files like those that a crash during a seal leaves behind. One contains unsealed batches, the other
    // contains batches that are already sealed.
    for id in [extent(2, 4), extent(0, 2)] {
        let place = Place { id, generation: db.next_generation(), home: Home::File };
        db.ingest(&[(place.key(0), b"row_order"), (place.key(1), b"block")]).unwrap();
    }
    let files = |world: &World| {
        let files = world.store.db().rocks.live_files().unwrap();
        files.iter().filter(|file| file.column_family_name == "blocks").count()
    };
    assert_eq!(files(&world), 3);
    let (world, _) = world.reopen();
    world.store.tidy().unwrap();
    assert_eq!(files(&world), 1);
    assert_eq!(world.frames(&segment(0), 0..4).len(), 4);
}

#[test]
fn a_scan_can_read_a_segment_that_is_dropped_meanwhile() {
    let world = World::with(Settings {
        disk_reserve_bytes: 0,
        extent_file_bytes_min: 0,
        block_bytes: 400,
        ..Settings::default()
    });
    world.append(&segment(0), 0, &plain(6));
    world.store.seal(&segment(0), 0..6).unwrap();
    let mut rows = 0;
    let request = crate::ScanRequest { segments: &[segment(0)], ..crate::ScanRequest::new("default", ALWAYS, &[]) };
    let outcome = world.store.scan(&request, &mut |scanned| {
        if rows == 0 {
            world.drop_segment(&segment(0));
        }
        rows += scanned.rows.len();
        std::ops::ControlFlow::Continue(())
    });
    assert_eq!((rows, outcome.unwrap().damaged), (120, Vec::new()));
    assert!(world.store.db().rocks.live_files().unwrap().iter().all(|file| file.column_family_name != "blocks"));
}
