//! Footprints say where the entries of a stream may be. Batches whose footprints do not overlap have no equal entries.
//!
//! A header has only the first and last time of each stream, and these times overlap between nodes behind a load balancer. A seal
//! therefore keeps a finer summary in memory. Scans are correct without it.

use std::collections::VecDeque;
use std::collections::hash_map::{Entry, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use foldhash::fast::RandomState;
use logmesh_base::batch::Batch;
use logmesh_base::record::DETECTED_LEVEL;
use logmesh_base::segment::ExtentId;
use logmesh_base::varint::pairs;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

/// Times at which a stream may have entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Footprint {
    /// A hash of the stream.
    pub stream: u64,
    /// The first time, in nanoseconds.
    pub first: i64,
    /// The last time.
    pub last: i64,
    /// Unless this is 0, both times are equal, and the footprint covers only the entries with this hash.
    pub hash: u32,
}

/// How many entries a footprint stands for, as far as the store knows them without reading a block.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Precision {
    /// All of a stream.
    #[default]
    Streams,
    /// Those of a stream in one push.
    Pushes,
    /// One.
    Entries,
}

/// The summaries of the extents that this store has sealed last.
#[derive(Default)]
pub(crate) struct Summaries(Mutex<State>);

/// The footprints of an extent, each with the number of its batch, sorted by [`Summary::stream`].
pub(crate) struct Summary(Box<[(Footprint, u32)]>);

#[derive(Default)]
struct State {
    summaries: HashMap<ExtentId, Arc<Summary>, RandomState>,
    /// The keys of `summaries`, the oldest first.
    sealed: VecDeque<(Instant, ExtentId)>,
    bytes: usize,
    /// When a scan last asked for [`Precision::Entries`].
    entries_wanted: Option<Instant>,
}

impl Footprint {
    /// Returns the footprint of all entries from `first` to `last`.
    pub fn of_times(stream: u64, first: i64, last: i64) -> Self {
        Self { stream, first, last, hash: 0 }
    }

    /// Returns the footprint of one entry. Equal entries have equal footprints, whatever the order of their metadata, and
    /// whatever level a node has detected. Nodes compare the hash, so it must never change.
    pub fn of_entry(stream: u64, time: i64, metadata: &[u8], line: &[u8]) -> Self {
        let sent = pairs(metadata).filter(|(name, _)| !name.starts_with(DETECTED_LEVEL.as_bytes()));
        let hashes = sent.map(|(name, value)| XxHash3_64::oneshot_with_seed(XxHash3_64::oneshot(name), value));
        let hash = hashes.fold(XxHash3_64::oneshot(line), u64::wrapping_add);
        Self { stream, first: time, last: time, hash: (hash as u32).max(1) }
    }

    /// Includes the entries of another footprint of the stream.
    pub fn widen(&mut self, other: Self) {
        if *self != other {
            *self = Self::of_times(self.stream, self.first.min(other.first), self.last.max(other.last));
        }
    }
}

impl Summaries {
    /// Returns the summary of batches that are about to be sealed, or `None` if one is malformed.
    pub(crate) fn summarise(&self, batches: &[Vec<u8>]) -> Option<Summary> {
        let wants_entries = self.0.lock().entries_wanted.is_some_and(|wanted| wanted.elapsed() < AGE_MAX);
        Summary::of(batches, wants_entries)
    }

    /// Keeps a summary. Beyond [`BYTES_MAX`], it replaces the oldest ones.
    pub(crate) fn keep(&self, id: ExtentId, summary: Summary) {
        let state = &mut *self.0.lock();
        state.bytes += summary.size_bytes();
        match state.summaries.entry(id) {
            Entry::Occupied(mut known) => state.bytes -= known.insert(Arc::new(summary)).size_bytes(),
            Entry::Vacant(new) => {
                new.insert(Arc::new(summary));
                state.sealed.push_back((Instant::now(), id));
            }
        }
        state.trim();
    }

    /// Returns the summary of an extent, if it is still known.
    pub(crate) fn find(&self, id: &ExtentId) -> Option<Arc<Summary>> {
        self.0.lock().summaries.get(id).cloned()
    }

    /// Makes the summaries of the next minutes have a footprint for each entry.
    pub(crate) fn want_entries(&self) {
        self.0.lock().entries_wanted = Some(Instant::now());
    }

    /// Frees old summaries.
    pub(crate) fn tidy(&self) {
        self.0.lock().trim();
    }
}

impl State {
    fn trim(&mut self) {
        while let Some((sealed, id)) = self.sealed.front()
            && (self.bytes > BYTES_MAX || sealed.elapsed() > AGE_MAX)
        {
            self.bytes -= self.summaries.remove(id).map_or(0, |summary| summary.size_bytes());
            self.sealed.pop_front();
        }
    }
}

impl Summary {
    /// Returns the hash by which summaries name the stream with these canonical labels.
    pub(crate) fn stream(tenant: &str, labels: &[u8]) -> u64 {
        XxHash3_64::oneshot_with_seed(XxHash3_64::oneshot(tenant.as_bytes()), labels)
    }

    /// Returns the footprints of a stream.
    pub(crate) fn of_stream(&self, stream: u64) -> impl Iterator<Item = &(Footprint, u32)> {
        let rest = &self.0[self.0.partition_point(|(footprint, _)| footprint.stream < stream)..];
        rest.iter().take_while(move |(footprint, _)| footprint.stream == stream)
    }

    fn of(batches: &[Vec<u8>], wants_entries: bool) -> Option<Self> {
        let (mut all, mut streams) = (Vec::<(Footprint, u32)>::new(), Vec::new());
        for batch in batches {
            let batch = Batch::decode(batch).ok()?;
            for chunk in &batch.chunks {
                // The hash of each stream, and the index of its footprint.
                streams.clear();
                streams.extend(chunk.streams.iter().map(|labels| (Self::stream(batch.tenant, labels), None::<usize>)));
                for record in chunk.records() {
                    let record = record.ok()?;
                    let ((stream, at), time) = (&mut streams[record.stream as usize], record.timestamp.as_nanos());
                    if let Some(at) = at.filter(|_| !wants_entries) {
                        all[at].0.widen(Footprint::of_times(*stream, time, time));
                    } else {
                        *at = Some(all.len());
                        all.push((Footprint::of_entry(*stream, time, record.metadata, record.line), batch.seq));
                    }
                }
            }
        }
        all.sort_by_key(|(footprint, _)| footprint.stream);
        Some(Self(all.into()))
    }

    fn size_bytes(&self) -> usize {
        SUMMARY_BYTES + size_of_val(&*self.0)
    }
}

/// Maximum size of all summaries. It is enough for 400,000 footprints.
const BYTES_MAX: usize = 16 << 20;
/// Estimated memory for a summary without its footprints.
const SUMMARY_BYTES: usize = 256;
/// Summaries are freed after this time, and [`Summaries::want_entries`] applies for as long.
const AGE_MAX: Duration = Duration::from_secs(900);

#[cfg(test)]
mod tests {
    use logmesh_base::record::put_metadata;

    use super::*;

    /// Returns the hash of a line with metadata such as `a=1 b=2`.
    fn hash(line: &str, pairs: &str) -> u32 {
        let mut metadata = Vec::new();
        for (name, value) in pairs.split_whitespace().map(|pair| pair.split_once('=').unwrap()) {
            put_metadata(&mut metadata, name, value);
        }
        Footprint::of_entry(0, 0, &metadata, line.as_bytes()).hash
    }

    #[test]
    fn the_hash_ignores_only_the_order_of_metadata_and_detected_levels() {
        let usual = hash("x", "a=1 b=2");
        assert_eq!([hash("x", "b=2 a=1"), hash("x", "a=1 detected_level=info b=2")], [usual; 2]);
        assert!(![hash("y", "a=1 b=2"), hash("x", "a=2 b=1"), hash("x", "a=1")].contains(&usual));
    }

    #[test]
    fn the_hash_does_not_change() {
        assert_eq!(hash("x", "a=1 b=2"), 2_366_235_892);
    }
}
