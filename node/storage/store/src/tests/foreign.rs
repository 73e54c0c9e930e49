//! Tests that scans read the extents of objects like those of the database.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use logmesh_base::condition::Condition;
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::{TimeRange, Timestamp};
use proptest::prelude::{ProptestConfig, prop_assert_eq, proptest};

use super::objects::object_of;
use super::world::{ALWAYS, BatchRows, World, at, batches, segment, texts};
use crate::object::Object;
use crate::{Foreign, Located, ObjectReader, ScanOutcome, ScanRequest, Store, StreamRequest};

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn objects_that_overlap_give_the_rows_of_the_database(
        batches in batches(), cut in 1u32..9, overlap in 0u32..3, start in 0i64..1800,
    ) {
        let world = World::new();
        let (count, cut) = (batches.len() as u32, cut.min(batches.len() as u32));
        world.append(&segment(0), 0, &batches);
        let mut objects = vec![(object(&world, 0..cut), 0..cut)];
        objects.extend((cut < count).then(|| (object(&world, cut.saturating_sub(overlap)..count), cut..count)));
        let (reader, foreign) = (World::new(), foreign(&objects, |_| {}).0);
        let store = reader.store.scanning(foreign);
        let part = TimeRange { start: Timestamp::from_nanos(at(start)), end: Timestamp::from_nanos(at(start + 900)) };
        for (tenant, range) in [("default", ALWAYS), ("other", ALWAYS), ("default", part)] {
            let (found, outcome) = rows(&store, ScanRequest::new(tenant, range, &[segment(0)]));
            prop_assert_eq!(found, world.rows(tenant, &[segment(0)], range).0);
            prop_assert_eq!((outcome.damaged, outcome.unreadable), (Vec::new(), Vec::new()));
        }
        prop_assert_eq!(streams(&store), streams(&world.store));
    }
}

#[test]
fn a_changed_byte_gives_the_right_rows_or_is_reported() {
    let world = World::new();
    world.append(&segment(0), 0, &[BatchRows::plain(0, 0, 20), BatchRows::plain(1, 0, 20)]);
    let (whole, expected) = (object(&world, 0..2), world.rows("default", &[segment(0)], ALWAYS).0);
    let (reader, mut reported) = (World::with(crate::Settings { foreign_header_cache_bytes: 0, ..world.settings }), 0);
    for at in (0..whole.bytes().len()).step_by(7) {
        let store = reader.store.scanning(foreign(&[(whole.clone(), 0..2)], |bytes| bytes[at] ^= 4).0);
        let (found, outcome) = rows(&store, ScanRequest::new("default", ALWAYS, &[segment(0)]));
        assert!(found == expected || !outcome.damaged.is_empty(), "changed at {at}");
        assert!(found.iter().all(|row| expected.contains(row)));
        reported += outcome.damaged.len();
    }
    assert!(reported > 0);
    let store = reader.store.scanning(foreign(&[(whole, 0..2)], Vec::clear).0);
    let outcome = rows(&store, ScanRequest::new("default", ALWAYS, &[segment(0)])).1;
    assert_eq!(outcome.damaged, [(segment(0), SeqSet::from_range(0..2))]);
}

#[test]
fn a_search_for_an_absent_id_reads_no_block() {
    let world = World::with(crate::Settings { disk_reserve_bytes: 0, ..crate::Settings::default() });
    let id = |n: i64| blake3::hash(&n.to_be_bytes()).to_hex()[..32].to_owned();
    let line = |n| (0, at(n % 3600), Vec::new(), format!("request {} was served to the client in time", id(n)));
    world.append(&segment(0), 0, &[BatchRows { tenant: "default", chunks: vec![(0..8000).map(line).collect()] }]);
    let whole = object(&world, 0..1);
    let search = |n| {
        let (foreign, bytes_read) = foreign(&[(whole.clone(), 0..1)], |_| {});
        let (condition, segments) = (Condition::Text(id(n).into()), [segment(0)]);
        let request = ScanRequest { condition: Some(&condition), ..ScanRequest::new("default", ALWAYS, &segments) };
        (rows(&world.store.scanning(foreign), request).1.blocks_read, bytes_read.load(Ordering::Relaxed))
    };
    let (absent, present) = (search(-1), search(5));
    assert_eq!((absent.0, present.0), (0, 1));
    assert!(absent.1 < whole.bytes().len() as u64 / 30, "{} of {} bytes", absent.1, whole.bytes().len());
}

struct InMemory(Vec<Bytes>, Arc<AtomicU64>);

impl ObjectReader for InMemory {
    fn read(&self, object: u32, range: Range<u64>) -> Option<Bytes> {
        self.1.fetch_add(range.end - range.start, Ordering::Relaxed);
        self.0[object as usize].get(range.start as usize..range.end as usize).map(Bytes::copy_from_slice)
    }
}

fn object(world: &World, seqs: Range<u32>) -> Object {
    object_of(&world.store.extents_for_object(&segment(0), &SeqSet::from_range(seqs), u64::MAX).unwrap().extents)
}

/// Returns a source with these batches of each object after `change`, and the number of bytes that are read from it.
fn foreign(objects: &[(Object, Range<u32>)], change: impl Fn(&mut Vec<u8>)) -> (Foreign, Arc<AtomicU64>) {
    let (mut files, mut extents, bytes_read) = (Vec::new(), Vec::new(), Arc::<AtomicU64>::default());
    for (object, (whole, seqs)) in (0..).zip(objects) {
        let mut bytes = whole.bytes().to_vec();
        change(&mut bytes);
        files.push(bytes.into());
        let seqs = SeqSet::from_range(seqs.clone());
        extents.push(Located { object, entry: whole.footer().entries()[0].clone(), seqs });
    }
    (Foreign::new(Box::new(InMemory(files, bytes_read.clone())), extents), bytes_read)
}

pub(super) fn rows(store: &Store, request: ScanRequest<'_>) -> (Vec<String>, ScanOutcome) {
    let mut rows = Vec::new();
    let outcome = store.scan(&request, &mut |scanned| {
        rows.extend(texts(&scanned));
        ControlFlow::Continue(())
    });
    rows.sort();
    (rows, outcome.unwrap())
}

fn streams(store: &Store) -> Vec<String> {
    let (request, mut streams) = (StreamRequest { tenant: "default", range: ALWAYS, required: &[] }, Vec::new());
    store.streams(request, &[segment(0)], &mut |labels| streams.push(labels.to_string()));
    streams.sort();
    streams
}
