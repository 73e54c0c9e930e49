//! Records, their labels, and chunks: the compact row format of records on their way from a request to the disk.
//!
//! A chunk contains the records of one request, or of a part of it, for one tenant and one window. Its bytes are
//! canonical: they depend only on the records and their order. Therefore a sealed block can reproduce a batch byte for
//! byte.

mod labels;

use std::collections::{BTreeMap, BTreeSet};

use thiserror::Error;

use crate::time::Timestamp;
use crate::varint::{VarintError, put_bytes, put_i64, put_u64, take_bytes, take_i64, take_str, take_u64};
pub use labels::Labels;

/// One log line that owns its data, for tests and code that rarely runs. Hot paths use [`RecordRef`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Its timestamp.
    pub timestamp: Timestamp,
    /// The labels of its stream.
    pub labels: Labels,
    /// Its structured metadata, in the original order.
    pub metadata: Vec<(String, String)>,
    /// The line.
    pub line: String,
}

/// One record of a chunk, borrowed from its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordRef<'a> {
    /// The index of the record's stream in the chunk's table of streams.
    pub stream: u32,
    /// Its timestamp.
    pub timestamp: Timestamp,
    /// The metadata as canonical bytes. [`RecordRef::metadata`] decodes them.
    pub metadata: &'a [u8],
    /// The line; always UTF-8.
    pub line: &'a [u8],
}

impl<'a> RecordRef<'a> {
    /// Returns the metadata in the original order.
    pub fn metadata(&self) -> Vec<(&'a str, &'a str)> {
        metadata_pairs(self.metadata)
    }
}

/// Decodes canonical metadata bytes (length-prefixed names and values). Stops at an invalid pair. The records of a
/// [`Chunk`] have no invalid pairs, because their metadata is checked first.
pub fn metadata_pairs(mut input: &[u8]) -> Vec<(&str, &str)> {
    let mut pairs = Vec::new();
    while !input.is_empty() {
        let (Ok(name), Ok(value)) = (take_str(&mut input), take_str(&mut input)) else { break };
        pairs.push((name, value));
    }
    pairs
}

/// The name of the metadata that contains the level of a record, such as `error`.
pub const DETECTED_LEVEL: &str = "detected_level";
/// The name of the metadata that tells the events of two Forward chunks apart. It divides series only if a query names it.
pub const CHUNK_ID: &str = "fluent_chunk";
/// The name of the metadata that says for how many records a sampled one stands.
pub const SAMPLE_RATE: &str = "logmesh_sample_rate";

/// Writes a chunk record by record.
///
/// Streams are in the order of their first records, so that each chunk has only one encoding.
#[derive(Debug, Default)]
pub struct ChunkWriter {
    streams: Vec<u8>,
    stream_at: BTreeMap<Vec<u8>, u32>,
    records: Vec<u8>,
    record_count: u32,
    last_timestamp: i64,
    lines_bytes: usize,
}

impl ChunkWriter {
    /// Returns an empty writer.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns an empty writer with memory for about `bytes` of records.
    pub fn with_capacity(bytes: usize) -> Self {
        Self { records: Vec::with_capacity(bytes), ..Self::default() }
    }

    /// Returns the index of the stream with these canonical label bytes ([`Labels::to_bytes`]). If the stream is new,
    /// adds it; the next record must then belong to it.
    pub fn stream(&mut self, labels: &[u8]) -> u32 {
        if let Some(at) = self.stream_at.get(labels) {
            return *at;
        }
        let at = u32::try_from(self.stream_at.len()).expect("a chunk is bounded");
        self.stream_at.insert(labels.to_vec(), at);
        put_bytes(&mut self.streams, labels);
        at
    }

    /// Appends a record. `metadata` is canonical metadata bytes (see [`put_metadata`]).
    #[inline]
    pub fn push(&mut self, stream: u32, timestamp: Timestamp, metadata: &[u8], line: &str) {
        self.push_bytes(stream, timestamp, metadata, line.as_bytes());
    }

    /// Appends a record whose line was not checked. If it is not UTF-8, readers reject the chunk.
    #[inline]
    pub fn push_bytes(&mut self, stream: u32, timestamp: Timestamp, metadata: &[u8], line: &[u8]) {
        debug_assert!((stream as usize) < self.stream_at.len());
        put_u64(&mut self.records, u64::from(stream));
        put_i64(&mut self.records, timestamp.as_nanos().wrapping_sub(self.last_timestamp));
        put_bytes(&mut self.records, metadata);
        put_bytes(&mut self.records, line);
        self.last_timestamp = timestamp.as_nanos();
        self.record_count += 1;
        self.lines_bytes += line.len();
    }

    /// Returns the number of records.
    pub fn record_count(&self) -> u32 {
        self.record_count
    }

    /// Returns the approximate length of the result of [`ChunkWriter::finish`].
    pub fn bytes_len(&self) -> usize {
        self.streams.len() + self.records.len() + 16
    }

    /// Returns the total length of the lines, without labels and metadata. Users consider this the size of their logs.
    pub fn lines_bytes(&self) -> usize {
        self.lines_bytes
    }

    /// Returns the canonical bytes of the chunk.
    pub fn finish(self) -> Vec<u8> {
        self.into_parts().concat()
    }

    /// Returns the canonical bytes of the chunk in two parts, without copying the records.
    pub(crate) fn into_parts(self) -> [Vec<u8>; 2] {
        let mut out = Vec::with_capacity(self.bytes_len() - self.records.len());
        put_u64(&mut out, self.stream_at.len() as u64);
        out.extend_from_slice(&self.streams);
        put_u64(&mut out, u64::from(self.record_count));
        [out, self.records]
    }
}

/// Appends a pair to canonical metadata bytes.
#[inline]
pub fn put_metadata(out: &mut Vec<u8>, name: &str, value: &str) {
    put_bytes(out, name.as_bytes());
    put_bytes(out, value.as_bytes());
}

/// A chunk whose table of streams is decoded. [`Chunk::records`] decodes its records one by one.
#[derive(Clone, Debug)]
pub struct Chunk<'a> {
    /// The canonical label bytes of each stream, in the order of their first records.
    pub streams: Vec<&'a [u8]>,
    record_count: u32,
    records: &'a [u8],
}

impl<'a> Chunk<'a> {
    /// Decodes the table of streams.
    pub fn decode(mut input: &'a [u8]) -> Result<Self, ChunkError> {
        let stream_count = take_u64(&mut input)?;
        // Every stream takes at least one byte, for its length, so a greater count is invalid.
        if stream_count > input.len() as u64 {
            return Err(ChunkError::Bytes(VarintError::Truncated));
        }
        let mut streams = Vec::with_capacity(stream_count as usize);
        for _ in 0..stream_count {
            streams.push(take_bytes(&mut input)?);
        }
        if !are_distinct(&streams) {
            return Err(ChunkError::Stream);
        }
        let record_count = u32::try_from(take_u64(&mut input)?).map_err(|_| ChunkError::Count)?;
        Ok(Self { streams, record_count, records: input })
    }

    /// Returns the number of records that the chunk claims to have.
    pub fn record_count(&self) -> u32 {
        self.record_count
    }

    /// Iterates over the records and stops after an error. Also returns an error if the number of records is wrong, or
    /// if streams are unused or not in the order of their first records.
    pub fn records(&self) -> Records<'a> {
        Records {
            input: self.records,
            left: self.record_count,
            streams_seen: 0,
            stream_count: u32::try_from(self.streams.len()).unwrap_or(u32::MAX),
            last_timestamp: 0,
            last_metadata: &[],
        }
    }
}

fn are_distinct(streams: &[&[u8]]) -> bool {
    streams.is_sorted_by(|one, other| one < other) || BTreeSet::from_iter(streams).len() == streams.len()
}

/// The records of a chunk, in order.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    input: &'a [u8],
    left: u32,
    streams_seen: u32,
    stream_count: u32,
    last_timestamp: i64,
    /// Metadata that is known to be valid. Consecutive records often have the same.
    last_metadata: &'a [u8],
}

impl<'a> Records<'a> {
    #[inline]
    fn take_record(&mut self) -> Result<RecordRef<'a>, ChunkError> {
        let stream = u32::try_from(take_u64(&mut self.input)?).map_err(|_| ChunkError::Stream)?;
        if stream > self.streams_seen || stream >= self.stream_count {
            return Err(ChunkError::Stream);
        }
        self.streams_seen = self.streams_seen.max(stream + 1);
        self.last_timestamp = self.last_timestamp.wrapping_add(take_i64(&mut self.input)?);
        let metadata = take_bytes(&mut self.input)?;
        if metadata != self.last_metadata {
            let mut rest = metadata;
            while !rest.is_empty() {
                take_text(&mut rest)?;
                take_text(&mut rest)?;
            }
            self.last_metadata = metadata;
        }
        let line = take_text(&mut self.input)?;
        let timestamp = Timestamp::from_nanos(self.last_timestamp);
        Ok(RecordRef { stream, timestamp, metadata, line })
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<RecordRef<'a>, ChunkError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.left == 0 {
            let whole = self.input.is_empty() && self.streams_seen == self.stream_count;
            self.input = &[];
            self.streams_seen = self.stream_count;
            return if whole { None } else { Some(Err(ChunkError::Count)) };
        }
        let record = self.take_record();
        if record.is_err() {
            (self.left, self.input, self.streams_seen) = (0, &[], self.stream_count);
        } else {
            self.left -= 1;
        }
        Some(record)
    }
}

/// Takes length-prefixed UTF-8 text as bytes. Faster than [`take_str`], because most text is ASCII.
#[inline(always)]
fn take_text<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], VarintError> {
    let text = take_bytes(input)?;
    if is_utf8(text) { Ok(text) } else { Err(VarintError::NotUtf8) }
}

/// Whether bytes are UTF-8. Faster than the standard library for short lines in ASCII.
#[inline(always)]
pub fn is_utf8(text: &[u8]) -> bool {
    is_ascii(text) || std::str::from_utf8(text).is_ok()
}

/// Whether all bytes are ASCII. Faster for short lines than the standard library, which checks the last bytes one by one.
#[inline]
fn is_ascii(text: &[u8]) -> bool {
    let Some(last) = text.last_chunk() else { return text.is_ascii() };
    let bits =
        text.as_chunks().0.iter().fold(u128::from_ne_bytes(*last), |bits, more| bits | u128::from_ne_bytes(*more));
    bits & u128::from_ne_bytes([0x80; 16]) == 0
}

/// Bytes that are not the canonical encoding of a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ChunkError {
    /// A value is invalid.
    #[error("invalid value")]
    Bytes(#[from] VarintError),
    /// Label names are not in strictly ascending order, or a value is empty.
    #[error("labels are not in canonical order")]
    LabelsUnsorted,
    /// A record refers to a stream that is not in the table, or the streams are repeated or not in the order of their
    /// first records.
    #[error("a stream is repeated, or a record refers to one out of order")]
    Stream,
    /// The counts contradict the content.
    #[error("the counts contradict the content")]
    Count,
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, proptest};

    use super::*;

    type Row = (u8, i64, Vec<(String, String)>, String);

    fn write(rows: &[Row]) -> Vec<u8> {
        let mut writer = ChunkWriter::new();
        for (stream, timestamp, metadata, line) in rows {
            let labels = Labels::new([("s".to_owned(), stream.to_string())]).to_bytes();
            let mut pairs = Vec::new();
            metadata.iter().for_each(|(name, value)| put_metadata(&mut pairs, name, value));
            let stream = writer.stream(&labels);
            writer.push(stream, Timestamp::from_nanos(*timestamp), &pairs, line);
        }
        writer.finish()
    }

    fn read(bytes: &[u8]) -> Result<Vec<Row>, ChunkError> {
        let chunk = Chunk::decode(bytes)?;
        let mut rows = Vec::new();
        for record in chunk.records() {
            let record = record?;
            let labels = Labels::from_bytes(chunk.streams[record.stream as usize])?;
            let stream = labels.value("s").and_then(|value| value.parse().ok()).ok_or(ChunkError::Stream)?;
            let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
            let metadata = record.metadata().into_iter().map(owned).collect();
            let line = String::from_utf8(record.line.to_vec()).expect("lines are UTF-8");
            rows.push((stream, record.timestamp.as_nanos(), metadata, line));
        }
        Ok(rows)
    }

    fn rows() -> impl Strategy<Value = Vec<Row>> {
        vec((0u8..4, any::<i64>(), vec((".{0,4}", ".{0,4}"), 0..3), ".{0,12}"), 0..12)
    }

    #[test]
    fn a_byte_outside_ascii_is_found_at_any_place() {
        for (len, place) in (0..70).flat_map(|len| (0..=len).map(move |place| (len, place))) {
            let text: Vec<u8> = (0..len).map(|at| if at == place { 0x80 } else { 0x7f }).collect();
            assert_eq!(is_ascii(&text), place == len);
        }
    }

    #[test]
    fn a_table_with_a_stream_twice_is_invalid() {
        let mut bytes = write(&[2, 1, 3].map(|stream| (stream, 0, Vec::new(), String::new())));
        let at = bytes.iter().position(|byte| *byte == b'3').unwrap();
        bytes[at] = b'2';
        assert_eq!(read(&bytes), Err(ChunkError::Stream));
    }

    proptest! {
        #[test]
        fn what_is_written_is_read(rows in rows()) {
            prop_assert_eq!(read(&write(&rows)), Ok(rows));
        }

        #[test]
        fn changed_bytes_read_as_their_own_spelling_or_not_at_all(rows in rows(), at: usize, byte: u8) {
            let mut bytes = write(&rows);
            let at = at % bytes.len();
            bytes[at] = byte;
            if let Ok(rows) = read(&bytes) {
                prop_assert_eq!(write(&rows), bytes);
            }
        }

        #[test]
        fn noise_never_panics(bytes: Vec<u8>) {
            if let Ok(chunk) = Chunk::decode(&bytes) {
                prop_assert!(chunk.records().count() <= bytes.len() + 1);
            }
        }

        #[test]
        fn labels_read_what_they_write(pairs in vec(("[a-c]{1,2}", ".{0,3}"), 0..5)) {
            let labels = Labels::new(pairs);
            prop_assert_eq!(Labels::from_bytes(&labels.to_bytes()), Ok(labels));
        }
    }

    #[test]
    fn labels_print_as_a_selector() {
        let labels = Labels::new([("b".into(), "x\"y".into()), ("a".into(), "1".into()), ("c".into(), String::new())]);
        assert_eq!(labels.to_string(), r#"{a="1", b="x\"y"}"#);
    }
}
