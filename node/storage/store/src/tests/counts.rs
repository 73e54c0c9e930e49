//! Tests that counts come from headers although blocks overlap or have deleted rows, and that they stay exact.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use logmesh_base::id::DeletionId;
use logmesh_base::record::Labels;
use logmesh_base::rows::{Counting, LineText, Rows};
use logmesh_base::segment::ExtentId;
use logmesh_base::time::{TimeRange, Timestamp};
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, prop_assert_eq, proptest};

use super::world::{ALWAYS, BatchRows, World, at, segment};
use crate::damage::{Target, flip};
use crate::{Hiding, Needed, Probe, ScanDetails, ScanRequest, Scanned};

/// A query that counts all entries.
struct Total;

impl Counting for Total {
    fn alike_until(&self, _time: Timestamp) -> Option<Timestamp> {
        Some(Timestamp::MAX)
    }

    fn is_settled(&self, _labels: &Labels) -> bool {
        true
    }

    fn reads_metadata(&self, _metadata: &[u8]) -> bool {
        false
    }

    fn needs_lengths(&self) -> bool {
        false
    }
}

/// Deletes the lines that end with this byte.
pub(super) struct Ending(pub(super) u8);

impl Hiding for Ending {
    fn without(&self, _erased: &[DeletionId]) -> Arc<dyn Hiding> {
        Arc::new(Self(self.0))
    }

    fn may_hide_in(&self, _: &[Arc<Labels>], _: (Timestamp, Timestamp), _: &dyn Fn(&Probe) -> bool) -> bool {
        true
    }

    fn version(&self, _first: Timestamp, _last: Timestamp) -> Option<u64> {
        Some(self.0.into())
    }

    fn may_hide(&self, _labels: &Labels, _first: Timestamp, _last: Timestamp) -> Option<Needed> {
        Some(Needed::Lines)
    }

    fn hidden(&self, rows: &Rows) -> BTreeSet<usize> {
        (0..rows.len()).filter(|row| rows.line(*row).ends_with(&[self.0])).collect()
    }
}

/// Returns a batch of one stream with these seconds and lines.
fn batch(stream: u8, rows: &[(i64, String)]) -> BatchRows {
    let mut batch = BatchRows::plain(stream, 0, rows.len() as _);
    for ((_, time, _, line), (second, text)) in batch.chunks[0].iter_mut().zip(rows) {
        (*time, *line) = (at(*second), text.clone());
    }
    batch
}

/// Seals three extents with the same stream, times and lengths of lines.
fn overlapping() -> (World, Vec<ExtentId>) {
    let world = World::new();
    let seal = |client: u32| {
        let rows: Vec<_> = (0..100).map(|row| (row, format!("client {client} row {row}"))).collect();
        world.append(&segment(0), client, &[batch(0, &rows)]);
        world.store.seal(&segment(0), client..client + 1).unwrap().id
    };
    let extents = (0..3).map(seal).collect();
    (world, extents)
}

fn total(world: &World, range: TimeRange, hiding: Option<&dyn Hiding>) -> u64 {
    let segments = [segment(0)];
    let all = ScanRequest::new("default", range, &segments);
    let (pieces, _) = world.scan(&ScanRequest { lines: LineText::Lengths, counting: Some(&Total), hiding, ..all });
    pieces.iter().flat_map(|Scanned { rows, .. }| (0..rows.len()).map(|row| rows.count_of(row))).sum()
}

#[test]
fn overlapping_blocks_with_deleted_rows_are_read_only_once() {
    let (world, extents) = overlapping();
    assert_eq!([None, Some(&Ending(b'7') as &dyn Hiding)].map(|hiding| total(&world, ALWAYS, hiding)), [300, 270]);
    extents.into_iter().for_each(|extent| flip(&world.store, Target::Block(extent, 0), 20).unwrap());
    assert_eq!([None, Some(&Ending(b'7') as &dyn Hiding)].map(|hiding| total(&world, ALWAYS, hiding)), [300, 270]);
}

#[test]
fn blocks_that_overlap_with_the_tail_are_counted_from_their_headers_unless_an_entry_is_equal() {
    let world = World::new();
    let rows =
        |client: &str, seconds: &[i64]| Vec::from_iter(seconds.iter().map(|second| (*second, client.to_owned())));
    world.append(&segment(0), 0, &[batch(0, &rows("a", &[2, 4, 6]))]);
    world.store.seal(&segment(0), 0..1).unwrap();
    for (seq, (client, seconds, expected)) in
        (1..).zip([("a", [1, 5], (5, 0)), ("b", [4, 6], (7, 0)), ("a", [4, 7], (8, 1))])
    {
        world.append(&segment(0), seq, &[batch(0, &rows(client, &seconds))]);
        let (segments, blocks_read) = ([segment(0)], AtomicU64::new(0));
        let explain = &|details: ScanDetails| blocks_read.store(details.blocks_read, Ordering::Relaxed);
        let all = ScanRequest::new("default", ALWAYS, &segments);
        world.scan(&ScanRequest { lines: LineText::Lengths, counting: Some(&Total), explain, ..all });
        assert_eq!((total(&world, ALWAYS, None), blocks_read.into_inner()), expected, "{client} {seconds:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn counts_stay_exact_while_extents_arrive(
        steps in vec((0u8..2, vec((0i64..8, "[ab]{1,2}[xyz]"), 1..12), 0u8..4, 0i64..8, b'w'..=b'y'), 1..9),
    ) {
        let (world, mut entries) = (World::new(), BTreeSet::new());
        for (seq, (stream, rows, seals, from, ending)) in (0..).zip(steps) {
            world.append(&segment(0), seq, &[batch(stream, &rows)]);
            if seals > 0 {
                world.store.seal(&segment(0), seq..seq + 1).unwrap();
            }
            entries.extend(rows.into_iter().map(|(second, line)| (stream, second, line)));
            for from in [from, 0] {
                let range = TimeRange { start: Timestamp::from_nanos(at(from)), ..ALWAYS };
                let visible = entries.iter().filter(|(_, second, line)| *second >= from && !line.ends_with(ending as char));
                prop_assert_eq!(total(&world, range, Some(&Ending(ending))), visible.count() as u64);
            }
        }
    }
}
