//! The result of a poll: records, and the positions after them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use logmesh_base::codec;
use logmesh_base::time::{TimeRange, Timestamp};
use logmesh_ingest::records::Records;
use logmesh_ingest::{Accepted, BodyError, CutAt, Limits, PIECE, pieces};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tracing::warn;

use crate::settings::Settings;

/// Records and positions. Each of its [parts](Collected::into_parts) must be stored in one atomic write.
#[derive(Debug, Default)]
pub struct Collected {
    /// The positions that have changed, by key. An empty value removes its key. Every record changes a position.
    pub positions: Vec<(String, Vec<u8>)>,
    /// Whether the next poll should follow without a pause.
    pub has_more: bool,
    /// The namespace that is the tenant of a part. Empty for `collect.tenant`.
    pub namespace: String,
    /// The time of the lines of a part that will never be stored. Answers must learn of it before the part is stored.
    pub lost: Option<TimeRange>,
    pub(crate) records: Vec<Record>,
    bytes: usize,
    /// The parts of namespaces.
    pub(crate) parts: BTreeMap<String, Collected>,
}

#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) labels: Arc<Labels>,
    pub(crate) time: Timestamp,
    pub(crate) metadata: Labels,
    pub(crate) line: String,
    /// Whether this is only a part of the original.
    pub(crate) is_cut: bool,
}

pub(crate) type Labels = BTreeMap<String, String>;

impl Collected {
    /// Returns the approximate memory of the records.
    pub fn bytes(&self) -> usize {
        self.bytes + self.parts.values().map(Self::bytes).sum::<usize>()
    }

    /// Returns the records and the positions of each tenant.
    pub fn into_parts(mut self) -> impl Iterator<Item = Self> {
        std::mem::take(&mut self.parts).into_values().chain([self])
    }

    /// Returns the earliest and the latest time of a part.
    pub fn span(&self) -> Option<(Timestamp, Timestamp)> {
        let times = self.records.iter().map(|record| record.time);
        times.clone().min().zip(times.max())
    }

    /// Removes the records with these times from a part.
    pub fn remove(&mut self, times: &BTreeSet<Timestamp>) {
        self.records.retain(|record| !times.contains(&record.time));
    }

    /// Returns the number of records up to and including a time.
    pub fn count_until(&self, time: Timestamp) -> u64 {
        self.records.iter().filter(|record| record.time <= time).count() as u64
    }

    /// Encodes the records. No sender could correct a rejected record, so records are made to fit the limits: a long
    /// line becomes several records, surplus labels become metadata, and a time in the future becomes the present.
    pub fn encode(&self, limits: &Limits, now: Timestamp) -> Result<Accepted, BodyError> {
        // The size of a poll already bounds these three.
        let limits =
            Limits { streams_max: usize::MAX, windows_max: usize::MAX, chunks_bytes_max: usize::MAX, ..limits.clone() };
        let mut encoded = Records::new(&limits, now);
        let (latest, mut present) = (now.saturating_add(limits.future_max), now);
        for records in self.records.chunk_by(|one, next| one.labels == next.labels) {
            let stream = encoded.stream(&records[0].labels.iter().collect::<Vec<_>>());
            for record in records {
                let (metadata, mut own_time) = (record.marked_metadata(&limits), record.time);
                let time = if record.time > latest { &mut present } else { &mut own_time };
                let pieces = || pieces(&record.line, limits.line_bytes_max);
                let count = pieces().count();
                for (at, piece) in pieces().enumerate() {
                    let marked = (count > 1).then(|| CutAt::mark_piece(&metadata, at, count));
                    encoded.push(stream, *time, marked.as_ref().unwrap_or(&metadata), piece)?;
                    *time = time.saturating_add(Duration::from_nanos(1));
                }
            }
        }
        Ok(encoded.finish())
    }

    pub(crate) fn part(&mut self, namespace: &str) -> &mut Self {
        if namespace.is_empty() {
            return self;
        }
        let new = || Self { namespace: namespace.to_owned(), ..Self::default() };
        self.parts.entry(namespace.to_owned()).or_insert_with(new)
    }

    pub(crate) fn push(&mut self, record: Record) {
        let own_labels = record.labels.iter().filter(|_| Arc::strong_count(&record.labels) == 1);
        let pairs = record.metadata.iter().chain(own_labels).map(|(name, value)| name.len() + value.len());
        self.bytes += size_of::<Record>() + record.line.len() + pairs.sum::<usize>();
        self.records.push(record);
    }

    pub(crate) fn note_loss(&mut self, range: TimeRange) {
        let known = self.lost.unwrap_or(range);
        self.lost = Some(TimeRange { start: known.start.min(range.start), end: known.end.max(range.end) });
    }

    pub(crate) fn put_position(&mut self, key: String, position: &impl Serialize) {
        self.positions.push((key, codec::encode(POSITION_VERSION, position)));
    }
}

impl Record {
    /// Returns the metadata, after the mark of a record that is not whole. The encoder shortens what does not fit.
    fn marked_metadata(&self, limits: &Limits) -> Vec<(&str, &str)> {
        let pairs = self.metadata.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let bytes: usize = pairs.clone().map(|(name, value)| name.len() + value.len()).sum();
        let has_surplus = bytes > limits.metadata_bytes_max || self.metadata.len() > limits.metadata_entries_max;
        let is_cut = self.is_cut || has_surplus || self.line.len() > limits.line_bytes_max;
        is_cut.then_some(PIECE).into_iter().chain(pairs).collect()
    }
}

/// Limits the records of the node's own log, so that storing them cannot cause ever more of them. Counts by the time of
/// the records, so that a backlog is not mistaken for a flood.
pub(crate) struct OwnLimit {
    per_second: u32,
    second: i64,
    count: u32,
}

impl OwnLimit {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self { per_second: settings.own_lines_per_second, second: 0, count: 0 }
    }

    /// Counts a record, and returns whether it is within the limit.
    pub(crate) fn admits(&mut self, time: Timestamp) -> bool {
        let second = time.as_nanos() / 1_000_000_000;
        self.count = if second == self.second { self.count.saturating_add(1) } else { 1 };
        self.second = second;
        self.count <= self.per_second
    }
}

/// Decodes a stored position. Without it, the source is read again, because repeated lines are better than lost ones.
pub(crate) fn decode_position<T: DeserializeOwned>(key: &str, version: u8, bytes: &[u8]) -> Option<T> {
    let decoded = codec::decode(version, bytes);
    decoded.inspect_err(|error| warn!(key, %error, "position unreadable; its source is read again")).ok()
}

/// Returns the pairs whose values are not empty.
pub(crate) fn labels_of<const N: usize>(pairs: [(&str, &str); N]) -> Labels {
    pairs.into_iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| (name.into(), value.into())).collect()
}

/// The size of the records at which a poll ends. The rest waits for the next poll.
pub(crate) const POLL_BYTES: usize = 2 << 20;
/// The name of a node's process, container and image.
pub(crate) const OWN_NAME: &str = "logmesh";
/// The version of the positions of jobs and of the journal.
pub(crate) const POSITION_VERSION: u8 = 1;
