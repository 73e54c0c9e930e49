//! Tests of the summaries of segments: a start finds the same with them as in the ledger, and reads little.

use std::time::Duration;

use logmesh_base::ledger::{Ledger, SegmentSummary};
use logmesh_base::seq_set::SeqSet;
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, proptest};

use super::world::{BatchRows, World, segment};
use crate::RecoveredSegment;
use crate::damage::{Target, flip};
use crate::directory::{DAMAGED, mark};
use crate::recover::read_ledger;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn a_start_finds_what_the_ledger_has(steps in vec((0..8, 0..2_u32), 10..40)) {
        let (mut world, mut next) = (World::new(), [0, 0]);
        for (step, part) in steps {
            let (id, next) = (segment(part), &mut next[part as usize]);
            match step {
                0 | 1 => {
                    world.append(&id, *next, &vec![BatchRows::plain(0, 0, 2); 2]);
                    *next += 2;
                }
                2 => drop(world.store.seal(&id, next.saturating_sub(2)..*next)),
                3 => world.drop_segment(&id),
                4 => {
                    let _ = flip(&world.store, Target::Tail(id, next.saturating_sub(1)), 20);
                    world.store.quarantine(&id, &SeqSet::from_range(0..*next)).unwrap();
                }
                5 | 6 => summarize(&world),
                _ => world = check(world).0,
            }
        }
        let world = check(world).0;
        summarize(&world);
        assert_eq!(check(world).1, 0);
    }
}

#[test]
fn a_start_reads_only_the_ledgers_of_changed_segments() {
    let world = World::new();
    for part in 0..20 {
        world.append(&segment(part), 0, &vec![BatchRows::plain(0, 0, 1); 1_200]);
        world.store.seal(&segment(part), 0..1_200).unwrap();
    }
    let start = |world: World| {
        world.store.db().flush().unwrap();
        let (before, world) = (read_by_this_thread(), world.reopen().0);
        (world, read_by_this_thread() - before)
    };
    let (world, without) = start(world);
    summarize(&world);
    world.append(&segment(3), 1_200, &[BatchRows::plain(0, 0, 1)]);
    let (world, with) = start(world);
    assert!(without > 960_000 && with < 300_000, "{without} bytes without summaries, {with} with them");
    assert_eq!(check(world).1, 1);
}

#[test]
fn summaries_end_with_an_older_format_or_with_a_salvage() {
    let world = World::new();
    let path = world.directory.path().join("store");
    world.append(&segment(0), 0, &[BatchRows::plain(0, 0, 1)]);
    summarize(&world);
    let (world, unsummarized) = check(world);
    assert_eq!(unsummarized, 0);

    // An older release takes a store whose format file is damaged.
    std::fs::write(path.join("FORMAT"), "logmesh store 6\n").unwrap();
    let world = check(world).0;
    world.append(&segment(1), 0, &[BatchRows::plain(0, 0, 1)]);
    let (world, unsummarized) = check(world);
    assert_eq!(unsummarized, 2);

    summarize(&world);
    mark(&path, DAMAGED).unwrap();
    assert_eq!(check(world).1, 2);
}

fn summarize(world: &World) {
    while world.store.summarize(Duration::ZERO).unwrap() {}
}

/// Reopens the store, and compares what it finds with its ledger. Also returns the number of segments without a summary.
fn check(world: World) -> (World, usize) {
    let (world, found) = world.reopen();
    let plain = found.segments.iter().map(|found| RecoveredSegment { summary: None, ..found.clone() });
    assert_eq!(Vec::from_iter(plain), read_ledger(&world.store.db().view()).unwrap());
    for found in found.segments.iter().filter(|found| found.summary.is_some()) {
        let ledger = Ledger::load(world.store.ledger(&found.segment).unwrap());
        let sealed_bytes = world.store.extents(&found.segment).unwrap().iter().map(|extent| extent.bytes).sum();
        assert_eq!(found.summary, Some(SegmentSummary { root: ledger.root(), totals: ledger.totals(), sealed_bytes }));
    }
    (world, found.segments.iter().filter(|found| found.summary.is_none()).count())
}

fn read_by_this_thread() -> u64 {
    let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
    counters.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap().parse().unwrap()
}
