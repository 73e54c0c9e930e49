//! The records of 30 days: writes them into stores, and says how many each hour has.
//!
//! The full size has 50,400 segments, 100,800 extents, 10,080,000 batches of one record, and 504,000 streams.

use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use logmesh_base::batch::{Notes, encode_written};
use logmesh_base::id::{Boot, JournalId, NodeId};
use logmesh_base::record::{ChunkWriter, DETECTED_LEVEL, Labels, put_metadata};
use logmesh_base::segment::{ExtentId, SegmentId, Window};
use logmesh_store::Store;
use logmesh_store::damage::Forged;
use serde::{Deserialize, Serialize};

use crate::harness::now_nanos;

/// The expected records of the month. Hours count from its start.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Month {
    first_window: u32,
    segments: u32,
    pub(super) expired_hours: u32,
    /// Whether the lines of [`LEAVER`] are gone.
    pub(super) is_erased: bool,
}

impl Month {
    /// Returns a month that has ended with the last full hour.
    pub(super) fn new(percent: u32) -> Self {
        let first_window = (now_nanos() / 3_600_000_000_000) as u32 - HOURS;
        Self { first_window, segments: SEGMENTS * percent / 100, expired_hours: 0, is_erased: false }
    }

    /// Returns the Unix time at which an hour begins.
    pub(super) fn second_of(&self, hour: u32) -> u64 {
        u64::from(self.first_window + hour) * 3_600
    }

    /// Returns the number of records that queries should find.
    pub(super) fn records(&self, hours: Range<u32>) -> u64 {
        self.numbers(hours).map(|number| u64::from(BATCHES) - u64::from(self.is_erased && has_leaver(number))).sum()
    }

    /// Returns the number of segments that have not expired.
    pub(super) fn segments(&self) -> u64 {
        self.numbers(0..HOURS).len() as u64
    }

    /// Returns the number of their batches.
    pub(super) fn batches(&self) -> u64 {
        self.segments() * u64::from(BATCHES)
    }

    /// Writes all segments into each store. The origins take turns, and have restarted once a week.
    pub(super) fn write(&self, origins: &[NodeId], stores: &[Store]) {
        let next = AtomicU32::new(0);
        let work = || {
            while let hour @ ..HOURS = next.fetch_add(1, Ordering::Relaxed) {
                let window = Window(self.first_window + hour);
                let boot = Boot::new(Window(window.0 - hour % (7 * 24)).start(), 0);
                let extents = Vec::from_iter(self.numbers(hour..hour + 1).flat_map(|number| {
                    let journal = JournalId { node: origins[number as usize % origins.len()], boot };
                    seal(SegmentId { window, journal, part: number })
                }));
                stores.iter().for_each(|store| Forged::write(store, &extents).unwrap());
            }
        };
        let threads = std::thread::available_parallelism().unwrap().get();
        std::thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));
    }

    /// Returns the numbers of the segments in these hours that have not expired.
    fn numbers(&self, hours: Range<u32>) -> Range<u32> {
        let first = |hour: u32| hour.max(self.expired_hours) * self.segments / HOURS;
        first(hours.start)..first(hours.end)
    }
}

fn seal(segment: SegmentId) -> [Forged; 2] {
    let streams = Vec::from_iter((0..STREAMS).map(|stream| {
        let (app, pod) = (format!("app{stream}"), format!("app{stream}-{:05}", segment.part));
        let pairs = [("job", "aged"), ("app", &app), ("service_name", &app), ("pod", &pod)];
        Labels::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned()))).to_bytes()
    }));
    let mut metadata = Vec::new();
    put_metadata(&mut metadata, DETECTED_LEVEL, "info");
    let batch = |seq: u32| {
        // The records are at the end of their hour. So none expires within 48 minutes after the hour before.
        let time = segment.window.end().saturating_sub(Duration::from_millis(100) * (BATCHES - seq));
        let user = if seq == 0 && has_leaver(segment.part) { LEAVER } else { ["ann", "bob", "eve"][seq as usize % 3] };
        let mut chunk = ChunkWriter::new();
        let stream = chunk.stream(&streams[(seq % STREAMS) as usize]);
        chunk.push(stream, time, &metadata, &format!("level=info user={user} took={}ms", (segment.part + seq) % 97));
        encode_written(&Notes { accepted: Some(time), erased: None }, &segment, seq, "default", vec![chunk])
    };
    [(0, BATCHES / 2), (BATCHES / 2, BATCHES)]
        .map(|(from, to)| Forged::seal(ExtentId { segment, from, to }, &Vec::from_iter((from..to).map(batch))))
}

fn has_leaver(segment: u32) -> bool {
    segment.is_multiple_of(100)
}

pub(super) const HOURS: u32 = 30 * 24;
/// Matches all streams of the month.
pub(super) const SELECTOR: &str = r#"{job="aged"}"#;
/// A user with one line in every hundredth segment.
pub(super) const LEAVER: &str = "quirin";
const SEGMENTS: u32 = 70 * HOURS;
/// Batches of a segment.
const BATCHES: u32 = 200;
/// Streams of a segment. No other segment has them.
const STREAMS: u32 = 10;
