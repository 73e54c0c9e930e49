//! Decodes the stored batches of a forwarder. They pass the same limits as any push, and get the labels of its credential.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_base::batch::Batch;
use logmesh_base::record::{Chunk, ChunkError, Labels};
use logmesh_base::segment::Window;
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::{TimeRange, Timestamp};
use logmesh_base::varint::take_str;

use crate::accepted::Accepted;
use crate::body::BodyError;
use crate::collector::{RecordCollector, StreamAt};
use crate::labels::SERVICE_NAME;
use crate::level::{DETECTED_LEVEL, Level};
use crate::limits::Limits;
use crate::metadata::Metadata;
use crate::moved::{self, MOVED_LABELS};

/// Returns the tenant of an uncompressed batch and the number of records that it claims to have, or why it is malformed.
pub fn describe(batch: &[u8]) -> Result<(&str, u64), BodyError> {
    read(batch).map(|batch| (batch.tenant, batch.chunks.iter().map(|chunk| u64::from(chunk.record_count())).sum()))
}

/// The records of a batch that break a limit.
#[derive(Debug, Default)]
pub struct Rejections {
    /// Their indexes, except for those that have expired.
    pub records: SeqSet,
    /// The indexes of those that are older than their retention.
    pub expired: SeqSet,
    /// Number of all records of the batch.
    pub of: u32,
}

/// Adds the records that their retention classes have rejected after [`decode`].
pub fn add_late(all: &mut [Rejections], accepted: &Accepted) {
    let mut first = 0;
    for rejections in all {
        let end = first + u64::from(rejections.of);
        let late = accepted.rejected.late.range(first..end).map(|number| (number - first) as u32);
        (rejections.expired, first) = (rejections.expired.union(&late.collect()), end);
    }
}

/// Decodes uncompressed batches. Every stream gets the labels `stamps`, which count for no limit. Another value of such a
/// label becomes the metadata `sent_NAME`. The mesh keeps no records from before `expired`.
pub fn decode(
    batches: &[Vec<u8>],
    stamps: &[(String, String)],
    limits: &Limits,
    now: Timestamp,
    expired: Timestamp,
) -> Result<(Accepted, Vec<Rejections>), BodyError> {
    // A batch contains several pushes.
    let limits = Limits {
        streams_max: PARTS_MAX,
        chunks_bytes_max: limits.chunks_bytes_max.min(CHUNKS_BYTES_MAX),
        ..limits.clone()
    };
    let collector = RecordCollector::new(&limits, now).numbered().expecting(batches.iter().map(Vec::len).sum());
    // The forwarder has already added `service_name`.
    let with_service = Limits { label_names_max: limits.label_names_max + 1, ..limits.clone() };
    let mut decoder = Decoder { collector, metadata: Metadata::new(&limits), stamps, with_service, expired };
    let mut all = Vec::new();
    for batch in batches {
        let mut rejections = Rejections::default();
        read(batch)?.chunks.iter().try_for_each(|chunk| decoder.add(chunk, &mut rejections))?;
        all.push(rejections);
    }
    Ok((decoder.collector.finish(), all))
}

/// Returns the times of the records of uncompressed batches: one range for each hour.
pub fn ranges(batches: &[Vec<u8>]) -> Vec<TimeRange> {
    let mut ranges = BTreeMap::new();
    for chunk in batches.iter().filter_map(|batch| read(batch).ok()).flat_map(|batch| batch.chunks) {
        for start in chunk.records().map_while(Result::ok).map(|record| record.timestamp) {
            let end = start.saturating_add(Duration::from_nanos(1));
            let range = ranges.entry(Window::of(start)).or_insert(TimeRange { start, end });
            *range = TimeRange { start: range.start.min(start), end: range.end.max(end) };
        }
    }
    ranges.into_values().collect()
}

struct Decoder<'a> {
    collector: RecordCollector<'a>,
    metadata: Metadata,
    stamps: &'a [(String, String)],
    with_service: Limits,
    expired: Timestamp,
}

/// A stream, and the metadata that its replaced labels become.
type Stream = (StreamAt, Vec<(String, String)>);

impl<'a> Decoder<'a> {
    fn add(&mut self, chunk: &Chunk<'a>, rejections: &mut Rejections) -> Result<(), BodyError> {
        let streams = chunk.streams.iter().map(|labels| self.stream(labels)).collect::<Result<Vec<_>, _>>()?;
        let mut last = None;
        for record in chunk.records() {
            let record = record.map_err(malformed)?;
            let (stream, replaced) = &streams[record.stream as usize];
            if last.replace((record.stream, record.metadata)) != Some((record.stream, record.metadata)) {
                self.read_metadata(record.metadata);
                replaced.iter().for_each(|(name, value)| self.metadata.put(name, value));
            }
            let line = str::from_utf8(record.line).map_err(malformed)?;
            let before = self.collector.rejected().count;
            self.collector.push(*stream, record.timestamp.as_nanos(), &self.metadata, line)?;
            if self.collector.rejected().count > before {
                let set =
                    if record.timestamp < self.expired { &mut rejections.expired } else { &mut rejections.records };
                set.insert(rejections.of);
            }
            rejections.of += 1;
        }
        Ok(())
    }

    fn stream(&mut self, bytes: &'a [u8]) -> Result<Stream, BodyError> {
        let sent = if bytes.len() <= LABELS_BYTES_MAX { Labels::from_bytes(bytes) } else { Err(ChunkError::Count) };
        let (sent, limits, stamps) = (sent.map_err(malformed)?, self.collector.limits(), self.stamps);
        let replaced = stamps.iter().filter_map(|(name, stamp)| {
            sent.value(name).filter(|value| value != stamp).map(|value| (format!("sent_{name}"), value.to_owned()))
        });
        let limits = if sent.value(SERVICE_NAME).is_some() { &self.with_service } else { limits };
        let read = || Ok(sent.iter().filter(|(name, _)| *name != MOVED_LABELS).map(owned).collect());
        let moved = sent.value(MOVED_LABELS).into_iter().flat_map(|names| names.split(','));
        let finish = |labels| stamp(&moved::mark(&labels, moved.collect::<Vec<_>>()), stamps);
        Ok((self.collector.stream_within(bytes, limits, read, finish), replaced.collect()))
    }

    /// Leaves out the level that the forwarder has added, because the collector adds it again.
    fn read_metadata(&mut self, mut input: &[u8]) {
        self.metadata.clear();
        while let (Ok(name), Ok(value)) = (take_str(&mut input), take_str(&mut input)) {
            let is_last_level = input.is_empty() && name == DETECTED_LEVEL && Level::named(value).is_some();
            let is_added = || self.collector.limits().detect_levels || self.metadata.detected_level().is_some();
            if !(is_last_level && is_added()) {
                self.metadata.put(name, value);
            }
        }
    }
}

fn stamp(labels: &Labels, stamps: &[(String, String)]) -> Labels {
    let kept = labels.iter().filter(|(name, _)| stamps.iter().all(|(stamped, _)| stamped != name));
    Labels::new(kept.map(owned).chain(stamps.iter().cloned()))
}

fn owned((name, value): (&str, &str)) -> (String, String) {
    (name.to_owned(), value.to_owned())
}

fn read(batch: &[u8]) -> Result<Batch<'_>, BodyError> {
    Batch::decode_within(batch, PARTS_MAX).map_err(malformed)
}

fn malformed(error: impl std::fmt::Display) -> BodyError {
    BodyError::Malformed(format!("malformed batch: {error}"))
}

/// Maximum chunks and streams of a batch, and maximum streams of a request.
const PARTS_MAX: usize = 65_536;
/// Maximum size of the labels of a stream. The default limits allow a tenth.
const LABELS_BYTES_MAX: usize = 512 << 10;
/// Maximum size of the decoded records of a request.
pub const CHUNKS_BYTES_MAX: usize = 32 << 20;

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use logmesh_base::batch::encode;
    use logmesh_base::record::metadata_pairs;
    use logmesh_base::segment::SegmentId;
    use proptest::prelude::proptest;

    use super::*;
    use crate::records::Records;

    const NOW: Timestamp = Timestamp::from_nanos(1_800_000_000_000_000_000);

    fn stored(labels: &[(&str, &str)], metadata: &[(&str, &str)], line: &str) -> Vec<Bytes> {
        let limits = Limits::default();
        let mut records = Records::new(&limits, NOW);
        let stream = records.stream(labels);
        records.push(stream, NOW, metadata, line).unwrap();
        records.finish().groups.remove(0).chunks
    }

    fn batch(chunks: &[Bytes]) -> Vec<u8> {
        encode(&SegmentId::from_bytes(&[0; SegmentId::BYTES]), 0, "t", chunks)
    }

    fn forwarded(chunks: &[Bytes], stamps: &[(&str, &str)]) -> Vec<Bytes> {
        let stamps = Vec::from_iter(stamps.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        decode(&[batch(chunks)], &stamps, &Limits::default(), NOW, NOW).unwrap().0.groups.remove(0).chunks
    }

    #[test]
    fn without_stamps_records_arrive_as_they_were_stored() {
        let names = Vec::from_iter((0..16).map(|at| format!("l{at}")));
        let many = Vec::from_iter(names.iter().map(|name| (name.as_str(), "v")));
        let long = "x".repeat(1_100_000);
        for labels in [&[("app", "a")][..], &[("level", "warn")], &[("detected_level", "info")], &many[1..], &many] {
            for metadata in
                [&[][..], &[("detected_level", "debug")], &[("detected_level", "loud")], &[("a", "b"), ("a", "c")]]
            {
                for line in ["plain", "ERROR it fails", &long] {
                    let chunks = stored(labels, metadata, line);
                    assert!(forwarded(&chunks, &[]) == chunks, "{labels:?} {metadata:?} {line:.20}");
                }
            }
        }
    }

    #[test]
    fn another_value_of_a_stamped_label_becomes_metadata() {
        let sent = stored(&[("app", "a"), ("host", "db"), ("env", "prod"), ("via", "x")], &[], "line");
        let chunks = forwarded(&sent, &[("host", "web"), ("env", "prod"), ("via", ""), ("id", "1")]);
        let chunk = Chunk::decode(&chunks[0]).unwrap();
        let labels = Labels::from_bytes(chunk.streams[0]).unwrap().to_string();
        assert_eq!(labels, r#"{app="a", env="prod", host="web", id="1", service_name="a"}"#);
        let mut metadata = metadata_pairs(chunk.records().next().unwrap().unwrap().metadata);
        metadata.retain(|(name, _)| *name != DETECTED_LEVEL);
        assert_eq!(metadata, [("sent_host", "db"), ("sent_via", "x")]);
    }

    #[test]
    fn a_batch_of_too_many_parts_is_refused() {
        let empty = Bytes::from_static(&[0, 0]);
        assert!(describe(&batch(&vec![empty.clone(); PARTS_MAX])).is_ok());
        assert!(describe(&batch(&vec![empty; PARTS_MAX + 1])).is_err());
    }

    proptest! {
        #[test]
        fn changed_bytes_cause_no_panic(at: usize, byte: u8) {
            let mut bytes = batch(&stored(&[("host", "a")], &[("k", "v")], "line"));
            let at = at % bytes.len();
            bytes[at] = byte;
            let _ = decode(&[bytes], &[("host".to_owned(), "b".to_owned())], &Limits::default(), NOW, NOW);
        }
    }
}
