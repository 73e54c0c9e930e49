//! Tests that the pages of an export return the rows of exactly the wanted batches, each with the time of its batch.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use logmesh_base::seq_set::SeqSet;
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, any, prop_assert, prop_assert_eq, proptest};

use super::world::{ALWAYS, BatchRows, World, at, segment};
use crate::damage::{Target, flip};
use crate::{Append, Commit, Page, ScanRequest, Settings, Unread};

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn pages_return_each_wanted_row_whenever_its_batch_is_sealed(
        batches in vec((any::<bool>(), 0..4, vec((0u8..3, 0i64..6), 1..12)), 2..8),
        (rows_max, sealed_after) in (1usize..9, 0usize..4),
    ) {
        let (world, mut wanted, mut expected) = (World::new(), SeqSet::new(), Vec::new());
        for (seq, (is_wanted, tenant, rows)) in (0..).zip(&batches) {
            let row = |(nth, (stream, time)): (usize, &(u8, i64))| (*stream, at(*time), Vec::new(), format!("{seq} {nth:40}"));
            let batch = BatchRows { tenant: if *tenant == 0 { "other" } else { "default" }, chunks: vec![rows.iter().enumerate().map(row).collect()] };
            append(&world, seq, &batch);
            if *is_wanted {
                wanted.insert(seq);
                expected.extend(batch.chunks[0].iter().filter(|_| *tenant != 0).map(|row| (row.3.clone(), i64::from(seq))));
            }
        }
        let (mut unread, mut found) = (Unread { batches: [(segment(0), wanted)].into(), ..Unread::default() }, Vec::new());
        for pages in 0.. {
            if pages == sealed_after {
                world.store.seal(&segment(0), 0..batches.len() as u32 - 1).unwrap();
            }
            unread = page(&world, None, &unread, rows_max, &mut found).unread;
            prop_assert!(pages < 200);
            if unread.batches.is_empty() {
                break;
            }
        }
        // Only a batch that is sealed between two pages returns rows again.
        prop_assert!(sealed_after > 0 || found.len() == expected.len());
        prop_assert_eq!(BTreeSet::from_iter(found), BTreeSet::from_iter(expected));
    }
}

#[test]
fn a_damaged_block_affects_only_its_batches() {
    let world = World::with(Settings { disk_reserve_bytes: 0, block_bytes: 1, ..Settings::default() });
    (0..2).for_each(|seq| append(&world, seq, &BatchRows::plain(seq as u8, 0, 1)));
    let extent = world.store.seal(&segment(0), 0..2).unwrap().id;
    flip(&world.store, Target::Block(extent, 0), 20).unwrap();
    let batches = |seqs| vec![(segment(0), SeqSet::from_range(seqs))];
    let wanted = Unread { batches: batches(0..99).into_iter().collect(), ..Unread::default() };
    for (only, damaged) in [(None, batches(0..1)), (Some(1..2), Vec::new()), (Some(1..3), batches(2..3))] {
        let mut rows = Vec::new();
        let Page { found, outcome, .. } = page(&world, only.map(SeqSet::from_range), &wanted, 9, &mut rows);
        assert_eq!((Vec::from_iter(found), outcome.damaged, rows.len()), (batches(1..2), damaged, 1));
    }
}

/// Stores a batch whose accepted time is its number.
fn append(world: &World, seq: u32, batch: &BatchRows) {
    let accepted = Some(logmesh_base::time::Timestamp::from_nanos(seq.into()));
    world.commit(Commit::Append(vec![Append { accepted, ..batch.append(&segment(0), seq) }])).unwrap();
}

/// Adds up to `rows_max` lines to `found`, each with its accepted time.
fn page(world: &World, only: Option<SeqSet>, wanted: &Unread, rows_max: usize, found: &mut Vec<(String, i64)>) -> Page {
    let (segments, only, end) = ([segment(0)], only.map(|only| [(segment(0), only)].into()), found.len() + rows_max);
    let request = ScanRequest { only: only.as_ref(), ..ScanRequest::new("default", ALWAYS, &segments) };
    world.store.scan_accepted(&request, wanted, &mut |rows, accepted, first| {
        for (row, accepted) in accepted.iter().enumerate().skip(first) {
            found.push((String::from_utf8(rows.line(row).to_vec()).unwrap(), accepted.unwrap().as_nanos()));
            if found.len() == end {
                return ControlFlow::Break(row + 1);
            }
        }
        ControlFlow::Continue(())
    })
}
