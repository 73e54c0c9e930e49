//! Tests that every copy of a batch knows when it was accepted.

use std::ops::ControlFlow;

use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::{TimeRange, Timestamp};

use super::world::{ALWAYS, BatchRows, World, at, segment};
use crate::damage::{Target, flip};
use crate::{Append, Commit, ScanRequest, Settings};

#[test]
fn the_time_of_acceptance_survives_sealing_and_packing() {
    let world = World::with(Settings { disk_reserve_bytes: 0, extent_file_bytes_min: 0, ..Settings::default() });
    let world = fill(world).reopen().0;
    assert_eq!(times(&world, ALWAYS), expected());
    let frames = world.frames(&segment(0), 0..4);
    for range in [0..1, 1..3, 0..4] {
        world.store.seal(&segment(0), range).unwrap();
        assert_eq!((times(&world, ALWAYS), world.frames(&segment(0), 0..4)), (expected(), frames.clone()));
    }
    let db = world.store.db();
    db.list_files(&mut db.packing.lock()).unwrap();
    let files: Vec<_> = db.packing.lock().files.values().map(|(file, _)| *file).collect();
    assert_eq!(db.merge(segment(0).window, &files), Ok(1));
    let world = world.reopen().0;
    assert_eq!(times(&world, ALWAYS), expected());
    let range = TimeRange { start: Timestamp::from_nanos(at(3)), end: Timestamp::from_nanos(at(5)) };
    assert_eq!(times(&world, range), expected()[3..5]);
}

#[test]
fn peers_get_the_times_with_batches_and_with_extents() {
    let (origin, holder, adopter) = (fill(World::new()), World::new(), World::new());
    let frames = origin.frames(&segment(0), 0..4);
    holder.commit(Commit::Frames(frames)).unwrap();
    let extent = origin.store.seal(&segment(0), 0..4).unwrap().id;
    adopter.store.adopt(&extent, &origin.store.extent_bytes(&extent).unwrap()).unwrap();
    for peer in [holder, adopter] {
        assert_eq!(times(&peer, ALWAYS), expected());
    }
}

#[test]
fn the_sound_batches_of_a_damaged_extent_keep_their_times() {
    let world = World::with(Settings { disk_reserve_bytes: 0, block_bytes: 1, ..Settings::default() });
    let world = fill(world);
    let (frames, extent) = (world.frames(&segment(0), 0..4), world.store.seal(&segment(0), 0..4).unwrap().id);
    flip(&world.store, Target::Block(extent, 0), 20).unwrap();
    assert_eq!(world.store.quarantine(&segment(0), &extent.seqs()), Ok(SeqSet::from_range(0..1)));
    world.commit(Commit::Frames(frames[..1].to_vec())).unwrap();
    assert_eq!(times(&world, ALWAYS), expected());
}

/// Returns a batch with two rows. The rows of all batches have different times, and neighbours have different streams.
fn batch(seq: u32) -> BatchRows {
    BatchRows::plain(seq as u8 % 2, 2 * i64::from(seq), 2)
}

/// Returns when a batch was accepted. The clock is set back once, and one time is unknown.
fn accepted(seq: u32) -> Option<Timestamp> {
    [Some(at(900) + 1), Some(at(700)), None, Some(at(901))][seq as usize].map(Timestamp::from_nanos)
}

fn fill(world: World) -> World {
    let appends = (0..4).map(|seq| Append { accepted: accepted(seq), ..batch(seq).append(&segment(0), seq) });
    world.commit(Commit::Append(appends.collect())).unwrap();
    world
}

fn expected() -> Vec<(i64, Option<Timestamp>)> {
    (0..8).map(|row| (at(row.into()), accepted(row / 2))).collect()
}

/// Returns the timestamp of each row, and when it was accepted.
pub(super) fn times(world: &World, range: TimeRange) -> Vec<(i64, Option<Timestamp>)> {
    let mut times = Vec::new();
    let (segments, marks) = ([segment(0)], Default::default());
    let wanted = crate::Unread { batches: [(segment(0), SeqSet::from_range(0..u32::MAX))].into(), marks };
    let page =
        world.store.scan_accepted(&ScanRequest::new("default", range, &segments), &wanted, &mut |rows, accepted, _| {
            times.extend(rows.timestamps.iter().map(|time| time.as_nanos()).zip(accepted.iter().copied()));
            ControlFlow::Continue(())
        });
    assert_eq!(page.outcome.damaged, []);
    times.sort_unstable();
    times
}
