//! The batch: an immutable sequence of records of one tenant in one segment. It is the unit of durability and
//! replication.
//!
//! Canonical bytes: version, segment (56 bytes), seq, tenant, number of chunks, and each chunk prefixed with its
//! length. They include the segment and the number, so the id of a batch also proves where the batch belongs.

use std::ops::Deref;

use bytes::Bytes;
use thiserror::Error;

use crate::id::BatchId;
use crate::record::{Chunk, ChunkError, ChunkWriter};
use crate::segment::SegmentId;
use crate::varint::{VarintError, put_bytes, put_u64, take_bytes, take_str, take_u64};

/// Returns the canonical bytes of the batch `seq` of `segment`, made of `chunks` (each from a [`ChunkWriter`]).
pub fn encode(segment: &SegmentId, seq: u32, tenant: &str, chunks: &[Bytes]) -> Vec<u8> {
    join(segment, seq, tenant, &Vec::from_iter(chunks.iter().map(|chunk| [&chunk[..], &[]])))
}

/// Returns the same bytes as [`encode`] for the finished chunks, but copies the records only once.
pub fn encode_written(segment: &SegmentId, seq: u32, tenant: &str, chunks: Vec<ChunkWriter>) -> Vec<u8> {
    join(segment, seq, tenant, &Vec::from_iter(chunks.into_iter().map(ChunkWriter::into_parts)))
}

/// Returns the canonical bytes of a batch whose chunks have two parts each.
fn join(segment: &SegmentId, seq: u32, tenant: &str, chunks: &[[impl Deref<Target = [u8]>; 2]]) -> Vec<u8> {
    let bytes: usize = chunks.iter().map(|[head, rest]| head.len() + rest.len() + 5).sum();
    let mut out = Vec::with_capacity(1 + SegmentId::BYTES + 16 + tenant.len() + bytes);
    out.push(VERSION);
    out.extend_from_slice(&segment.to_bytes());
    put_u64(&mut out, u64::from(seq));
    put_bytes(&mut out, tenant.as_bytes());
    put_u64(&mut out, chunks.len() as u64);
    for [head, rest] in chunks {
        put_u64(&mut out, (head.len() + rest.len()) as u64);
        out.extend_from_slice(head);
        out.extend_from_slice(rest);
    }
    out
}

/// A batch that borrows its canonical bytes.
#[derive(Clone, Debug)]
pub struct Batch<'a> {
    /// The segment.
    pub segment: SegmentId,
    /// The number within the segment.
    pub seq: u32,
    /// The tenant of all its records.
    pub tenant: &'a str,
    /// The chunks, one for each request, in order.
    pub chunks: Vec<Chunk<'a>>,
}

impl<'a> Batch<'a> {
    /// Decodes canonical bytes. The records themselves are checked when they are read.
    pub fn decode(mut input: &'a [u8]) -> Result<Self, BatchError> {
        let (version, rest) = input.split_first().ok_or(VarintError::Truncated)?;
        if *version != VERSION {
            return Err(BatchError::Version(*version));
        }
        let (segment, rest) = rest.split_first_chunk::<{ SegmentId::BYTES }>().ok_or(VarintError::Truncated)?;
        input = rest;
        let segment = SegmentId::from_bytes(segment);
        let seq = u32::try_from(take_u64(&mut input)?).map_err(|_| VarintError::TooLong)?;
        let tenant = take_str(&mut input)?;
        let chunk_count = take_u64(&mut input)?;
        if chunk_count > input.len() as u64 {
            return Err(VarintError::Truncated.into());
        }
        let mut chunks = Vec::with_capacity(chunk_count as usize);
        for _ in 0..chunk_count {
            chunks.push(Chunk::decode(take_bytes(&mut input)?)?);
        }
        if !input.is_empty() {
            return Err(BatchError::Trailing);
        }
        Ok(Self { segment, seq, tenant, chunks })
    }

    /// Returns how many records the batch has.
    pub fn record_count(&self) -> u64 {
        self.chunks.iter().map(|chunk| u64::from(chunk.record_count())).sum()
    }
}

/// A batch as it is stored in the tail and sent to peers: its segment, its number, its id, and its canonical bytes
/// compressed with lz4.
///
/// The body is the uncompressed length (u32, little endian) and an LZ4 block. A node that reads a frame from a peer or
/// a disk checks that the content matches the id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchFrame {
    /// The segment.
    pub segment: SegmentId,
    /// The number within the segment.
    pub seq: u32,
    /// The hash of the canonical bytes.
    pub id: BatchId,
    /// The canonical bytes under lz4.
    pub body: Bytes,
}

/// Bytes that are not a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum BatchError {
    /// The first byte names an unknown version.
    #[error("unknown batch version {0}")]
    Version(u8),
    /// A value is invalid.
    #[error("invalid value")]
    Bytes(#[from] VarintError),
    /// A chunk is invalid.
    #[error("invalid chunk")]
    Chunk(#[from] ChunkError),
    /// Bytes follow the last chunk.
    #[error("bytes follow the last chunk")]
    Trailing,
}

/// Maximum canonical bytes of a batch. Larger appends are split into several batches. A body that claims a greater
/// length is rejected before memory is allocated.
pub const BATCH_BYTES_MAX: usize = 8 << 20;

const VERSION: u8 = 1;

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;
    use crate::id::{Boot, JournalId, NodeId};
    use crate::record::{ChunkWriter, Labels};
    use crate::segment::Window;
    use crate::time::Timestamp;

    fn segment() -> SegmentId {
        let journal = JournalId { node: NodeId::from_bytes([1; 32]), boot: Boot::from_bytes([2; 16]) };
        SegmentId { window: Window(3), journal, part: 4 }
    }

    fn chunk(line: &str) -> Bytes {
        let mut writer = ChunkWriter::new();
        let stream = writer.stream(&Labels::new([("app".into(), "web".into())]).to_bytes());
        writer.push(stream, Timestamp::from_nanos(5), &[], line);
        writer.finish().into()
    }

    #[test]
    fn the_bytes_of_version_one_do_not_change() {
        let bytes = encode(&segment(), 6, "default", &[chunk("hello")]);
        assert_eq!(BatchId::of(&bytes).to_string(), "c24bd80e159746c009b2a9abebbcb311424889a589ba2ddf423385053428a5b0");
    }

    #[test]
    fn the_place_is_part_of_the_id() {
        let id = |seq| BatchId::of(&encode(&segment(), seq, "default", &[chunk("hello")]));
        assert_ne!(id(0), id(1));
    }

    proptest! {
        #[test]
        fn what_is_encoded_is_decoded(seq: u32, tenant in "[a-z]{0,8}", lines in proptest::collection::vec(".{0,9}", 0..4)) {
            let chunks: Vec<Bytes> = lines.iter().map(|line| chunk(line)).collect();
            let bytes = encode(&segment(), seq, &tenant, &chunks);
            let batch = Batch::decode(&bytes).unwrap();
            prop_assert_eq!((batch.segment, batch.seq, batch.tenant), (segment(), seq, tenant.as_str()));
            prop_assert_eq!(batch.record_count(), lines.len() as u64);
        }

        #[test]
        fn noise_never_panics(bytes: Vec<u8>) {
            let _ = Batch::decode(&[&[VERSION], &bytes[..]].concat());
        }
    }
}
