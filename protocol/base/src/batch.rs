//! The batch: an immutable sequence of records of one tenant in one segment. It is the unit of durability and
//! replication.
//!
//! Canonical bytes: version, segment (56 bytes), seq, tenant, number of chunks, and each chunk prefixed with its
//! length. They include the segment and the number, so the id of a batch also proves where the batch belongs.
//! On disks and in frames, [`Notes`] may precede these bytes.

mod erase;
mod notes;

use std::ops::Deref;

use bytes::Bytes;
use thiserror::Error;

pub use self::erase::{Covers, erase};
pub use self::notes::{ERASURES_MAX, Erased, Notes, id_of};
use crate::id::BatchId;
use crate::record::{Chunk, ChunkError, ChunkWriter};
use crate::segment::SegmentId;
use crate::varint::{VarintError, put_bytes, put_u64, take_bytes, take_str, take_u64};

/// Returns the canonical bytes of the batch `seq` of `segment`, made of `chunks` (each from a [`ChunkWriter`]).
pub fn encode(segment: &SegmentId, seq: u32, tenant: &str, chunks: &[Bytes]) -> Vec<u8> {
    encode_with(&Notes::default(), segment, seq, tenant, chunks)
}

/// Returns the result of [`encode`], preceded by the notes.
pub fn encode_with(notes: &Notes, segment: &SegmentId, seq: u32, tenant: &str, chunks: &[Bytes]) -> Vec<u8> {
    join(notes, segment, seq, tenant, &Vec::from_iter(chunks.iter().map(|chunk| [&chunk[..], &[]])))
}

/// Returns the same bytes as [`encode_with`] for the finished chunks, but copies the records only once.
pub fn encode_written(notes: &Notes, segment: &SegmentId, seq: u32, tenant: &str, chunks: Vec<ChunkWriter>) -> Vec<u8> {
    join(notes, segment, seq, tenant, &Vec::from_iter(chunks.into_iter().map(ChunkWriter::into_parts)))
}

/// Returns the notes and the canonical bytes of a batch whose chunks have two parts each.
fn join(
    notes: &Notes,
    segment: &SegmentId,
    seq: u32,
    tenant: &str,
    chunks: &[[impl Deref<Target = [u8]>; 2]],
) -> Vec<u8> {
    let bytes: usize = chunks.iter().map(|[head, rest]| head.len() + rest.len() + 5).sum();
    let mut out = notes.prefix();
    out.reserve_exact(1 + SegmentId::BYTES + 16 + tenant.len() + bytes);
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
    /// The notes.
    pub notes: Notes,
}

impl<'a> Batch<'a> {
    /// Decodes a stored batch. The records themselves are checked when they are read.
    pub fn decode(stored: &'a [u8]) -> Result<Self, BatchError> {
        Self::decode_within(stored, usize::MAX)
    }

    /// Decodes a batch that has at most `parts_max` chunks and streams together. Each takes far more memory than bytes.
    pub fn decode_within(stored: &'a [u8], parts_max: usize) -> Result<Self, BatchError> {
        let (notes, mut input) = Notes::split(stored)?;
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
        let mut parts_left = (parts_max as u64).checked_sub(chunk_count).ok_or(BatchError::Parts)?;
        let mut chunks = Vec::with_capacity(chunk_count as usize);
        for _ in 0..chunk_count {
            let chunk = take_bytes(&mut input)?;
            parts_left = parts_left.checked_sub(take_u64(&mut &chunk[..])?).ok_or(BatchError::Parts)?;
            chunks.push(Chunk::decode(chunk)?);
        }
        if !input.is_empty() {
            return Err(BatchError::Trailing);
        }
        Ok(Self { segment, seq, tenant, chunks, notes })
    }

    /// Returns how many records the batch has.
    pub fn record_count(&self) -> u64 {
        self.chunks.iter().map(|chunk| u64::from(chunk.record_count())).sum()
    }
}

/// A batch as it is stored in the tail and sent to peers: its segment, its number, its id, and its notes and
/// canonical bytes compressed with lz4.
///
/// The body is the uncompressed length (u32, little endian) and an LZ4 block. A node that reads a frame from a peer or
/// a disk checks that the content matches the id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchFrame {
    /// The segment.
    pub segment: SegmentId,
    /// The number within the segment.
    pub seq: u32,
    /// The id, see [`id_of`].
    pub id: BatchId,
    /// The notes and the canonical bytes under lz4.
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
    /// The batch has more chunks and streams than its reader allows.
    #[error("too many chunks or streams")]
    Parts,
    /// Bytes follow the last chunk.
    #[error("bytes follow the last chunk")]
    Trailing,
    /// The notes are invalid or do not match their checksum.
    #[error("invalid notes")]
    Notes,
}

/// Maximum size of a batch with its notes. Larger appends are split into several batches. A body that claims a greater
/// length is rejected before memory is allocated.
pub const BATCH_BYTES_MAX: usize = 8 << 20;

const VERSION: u8 = 1;

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;
    use crate::id::{Boot, DeletionId, JournalId, NodeId};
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

    fn accepted() -> Notes {
        Notes { accepted: Some(Timestamp::from_nanos(1_700_000_000_000_000_007)), erased: None }
    }

    /// Erases the lines that contain `letter`.
    fn without(stored: &[u8], letter: u8) -> Vec<u8> {
        let erased = erase(stored, &|_, _, record| {
            record.line.contains(&letter).then_some(DeletionId::from_bytes([letter; 16]))
        });
        erased.unwrap().unwrap_or_else(|| stored.to_vec())
    }

    #[test]
    fn the_bytes_of_notes_do_not_change() {
        let plain = encode(&segment(), 6, "default", &[chunk("a"), chunk("b")]);
        let stored = without(&encode_with(&accepted(), &segment(), 6, "default", &[chunk("a"), chunk("b")]), b'a');
        let remaining = encode(&segment(), 6, "default", &[chunk("b")]);
        let mut expected = vec![2, 3];
        crate::varint::put_i64(&mut expected, 1_700_000_000_000_000_007);
        expected.extend([*BatchId::of(&plain).as_bytes(), *BatchId::of(&remaining).as_bytes()].as_flattened());
        expected.extend([&[1][..], &[b'a'; 16]].concat());
        let checksum = BatchId::of(&expected);
        assert_eq!(stored, [&expected[..], &checksum.as_bytes()[..8], &remaining].concat());
    }

    #[test]
    fn notes_keep_the_id_and_every_flipped_bit_changes_it() {
        let chunks = [chunk("a"), chunk("b")];
        let id = Some(BatchId::of(&encode(&segment(), 6, "default", &chunks)));
        let whole = encode_with(&accepted(), &segment(), 6, "default", &chunks);
        let (erased, empty) = (without(&whole, b'a'), without(&without(&whole, b'a'), b'b'));
        for (mut stored, records) in [(whole, 2), (erased, 1), (empty, 0)] {
            let batch = Batch::decode(&stored).unwrap();
            assert_eq!(
                (id_of(&stored), batch.record_count(), batch.notes.accepted),
                (id, records, accepted().accepted)
            );
            for bit in 0..8 * stored.len() {
                stored[bit / 8] ^= 1 << (bit % 8);
                assert_ne!(id_of(&stored), id, "bit {bit}");
                stored[bit / 8] ^= 1 << (bit % 8);
            }
        }
    }

    proptest! {
        #[test]
        fn erasures_commute_and_are_idempotent(lines in proptest::collection::vec("[abc]{0,2}", 0..6)) {
            let stored = encode(&segment(), 6, "default", &Vec::from_iter(lines.iter().map(|line| chunk(line))));
            let (one, other) = (without(&without(&stored, b'a'), b'b'), without(&without(&stored, b'b'), b'a'));
            prop_assert_eq!(Notes::split(&one).unwrap().1, Notes::split(&other).unwrap().1);
            let kept = lines.iter().filter(|line| !line.contains(['a', 'b'])).map(|line| chunk(line));
            prop_assert_eq!(Notes::split(&one).unwrap().1, &encode(&segment(), 6, "default", &Vec::from_iter(kept))[..]);
            prop_assert_eq!(without(&one, b'a'), one);
        }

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
            let _ = Batch::decode(&[&[2, 3], &bytes[..]].concat());
        }
    }
}
