//! Checks that the store behaves like the simulator's disk. Both run the steps in `sim/src/disk/conformance.txt`.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use logmesh_base::segment::ExtentId;
use logmesh_base::seq_set::SeqSet;

use super::world::{BatchRows, World, segment};
use crate::damage::{Target, flip};
use crate::{Commit, CommitError, Committed, FreeSpace, Settings};

const CASES: &str = include_str!("../../../../../sim/src/disk/conformance.txt");

#[test]
fn the_store_matches_the_simulated_disk() {
    let mut count = 0;
    let (mut case, mut disk) = ("", Disk::new());
    for line in CASES.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some(name) = line.strip_prefix("case ") {
            (case, disk) = (name, Disk::new());
            continue;
        }
        let (step, expected) = line.split_once(" -> ").unwrap();
        let (verb, argument) = step.split_once(' ').unwrap_or((step, ""));
        let found;
        (disk, found) = disk.perform(verb, argument);
        assert_eq!(found, expected, "{case}: {step}");
        count += 1;
    }
    assert!(count > 60, "{count} steps");
}

struct Disk {
    world: World,
    free_bytes: Arc<AtomicU64>,
}

impl Disk {
    fn new() -> Self {
        let free_bytes = Arc::new(AtomicU64::new(SPACE));
        let free = free_bytes.clone();
        let world = World::with(Settings {
            disk_reserve_bytes: SPACE / 2,
            free_space: FreeSpace::From(Arc::new(move || free.load(Ordering::Relaxed))),
            extent_file_bytes_min: 0,
            // Each batch has its own stream and slightly more than 500 bytes, so it fills exactly one block.
            block_bytes: 500,
            ..Settings::default()
        });
        Self { world, free_bytes }
    }

    fn perform(mut self, verb: &str, argument: &str) -> (Self, String) {
        if verb == "restart" {
            let (world, recovered) = self.world.reopen();
            self.world = world;
            let held = recovered.segments.first().map(|found| found.held.clone()).unwrap_or_default();
            return (self, shown(&held));
        }
        let found = self.step(verb, argument);
        (self, found)
    }

    fn step(&self, verb: &str, argument: &str) -> String {
        let (store, range) = (&self.world.store, range(argument));
        let seqs = SeqSet::from_range(range.clone());
        let extent = ExtentId { segment: segment(0), from: range.start, to: range.end };
        match verb {
            "append" => {
                let appends = range.map(|seq| batch(seq).append(&segment(0), seq));
                stored(self.world.commit(Commit::Append(appends.collect())))
            }
            "store" => {
                let frames = range.map(|seq| batch(seq).frame(&segment(0), seq));
                stored(self.world.commit(Commit::Frames(frames.collect())))
            }
            "adopt" => {
                let peer = World::new();
                peer.append(&segment(0), range.start, &range.clone().map(batch).collect::<Vec<_>>());
                peer.store.seal(&segment(0), range).unwrap();
                let adopted = store.adopt(&extent, &peer.store.extent_bytes(&extent).unwrap());
                adopted.map_or("refused".to_owned(), |stored| shown(&stored.iter().map(|batch| batch.seq).collect()))
            }
            "seal" => done(store.seal(&segment(0), range).is_ok()),
            "send" => done(store.extent_bytes(&extent).is_ok()),
            "held" => shown(&self.held().intersection(&seqs)),
            "read" => {
                let read = store.frames(&segment(0), &seqs, usize::MAX).unwrap();
                let sound = shown(&read.frames.iter().map(|frame| frame.seq).collect());
                if read.damaged.is_empty() { sound } else { format!("{sound} damaged {}", shown(&read.damaged)) }
            }
            "verify" => shown(&store.verify(&segment(0)).unwrap().damaged),
            "quarantine" => shown(&store.quarantine(&segment(0), &seqs).unwrap()),
            "flip" => {
                let seq = argument.parse().unwrap();
                done(flip(store, self.target(seq), 30).is_ok())
            }
            "drop" => {
                store.begin_drop(&segment(0));
                done(store.drop_segment(&segment(0)).is_ok())
            }
            "fill" | "empty" => {
                self.free_bytes.store(if verb == "fill" { SPACE / 4 } else { SPACE }, Ordering::Relaxed);
                done(true)
            }
            "persist" => done(store.put_setting("test", argument.as_bytes()).is_ok()),
            "remember" => {
                let kept = store.setting("test").unwrap();
                kept.map_or("none".to_owned(), |bytes| String::from_utf8(bytes).unwrap())
            }
            other => panic!("unknown step {other}"),
        }
    }

    fn held(&self) -> SeqSet {
        self.world.store.ledger(&segment(0)).unwrap().iter().map(|(seq, _)| *seq).collect()
    }

    /// Returns where the batch is stored.
    fn target(&self, seq: u32) -> Target {
        let extents = self.world.store.extents(&segment(0)).unwrap();
        match extents.iter().find(|extent| (extent.id.from..extent.id.to).contains(&seq)) {
            Some(extent) => Target::Block(extent.id, (seq - extent.id.from) as usize),
            None => Target::Tail(segment(0), seq),
        }
    }
}

fn stored(outcome: Result<Committed, CommitError>) -> String {
    match outcome {
        Ok(committed) => shown(&committed.stored.iter().map(|stored| stored.seq).collect()),
        Err(CommitError::DiskFull) => "full".to_owned(),
        Err(_) => "refused".to_owned(),
    }
}

fn batch(seq: u32) -> BatchRows {
    BatchRows::plain(u8::try_from(seq).unwrap(), i64::from(seq) * 50, 13)
}

fn done(is_done: bool) -> String {
    if is_done { "done" } else { "refused" }.to_owned()
}

fn shown(seqs: &SeqSet) -> String {
    let ranges: Vec<String> = seqs.ranges().map(|range| format!("{}..{}", range.start, range.end)).collect();
    if ranges.is_empty() { "none".to_owned() } else { ranges.join(" ") }
}

fn range(text: &str) -> Range<u32> {
    let read = |text: &str| text.parse().ok();
    text.split_once("..").and_then(|(from, to)| Some(read(from)?..read(to)?)).unwrap_or(0..0)
}

/// The size of the disk.
const SPACE: u64 = 1 << 40;
