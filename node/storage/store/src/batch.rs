//! Compression and validation of batches, as peers send them and as the tail stores them.

pub(crate) mod blank;

use std::collections::BTreeSet;

use bytes::Bytes;
use logmesh_base::batch::{BATCH_BYTES_MAX, Batch, BatchError, BatchFrame, Notes, encode_with, id_of};
use logmesh_base::id::BatchId;
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::record::{ChunkError, Labels};
use logmesh_base::segment::SegmentId;
use logmesh_base::time::Timestamp;
use lz4::block::{CompressionMode, compress_bound, compress_to_buffer, decompress_to_buffer};
use parking_lot::Mutex;
use thiserror::Error;

/// A new batch.
#[derive(Clone, Debug)]
pub struct Append {
    /// The segment.
    pub segment: SegmentId,
    /// The sequence number within the segment. The caller must never use a number twice.
    pub seq: u32,
    /// The tenant of all records.
    pub tenant: String,
    /// The chunks, each from a [`ChunkWriter`](logmesh_base::record::ChunkWriter).
    pub chunks: Vec<Bytes>,
    /// When the node accepted the records.
    pub accepted: Option<Timestamp>,
}

/// A validated batch, hashed and compressed, ready to be written.
#[derive(Clone, Debug)]
pub(crate) struct Packed {
    pub(crate) segment: SegmentId,
    pub(crate) seq: u32,
    pub(crate) entry: LedgerEntry,
    pub(crate) body: Bytes,
    /// The earliest and the latest timestamp of its records.
    pub(crate) times: (i64, i64),
}

impl Packed {
    /// Encodes, hashes and compresses new records.
    pub(crate) fn from_append(append: &Append) -> Result<Self, InvalidBatch> {
        let bytes: usize = append.chunks.iter().map(Bytes::len).sum();
        if bytes > BATCH_BYTES_MAX {
            return Err(InvalidBatch::TooLarge);
        }
        let notes = Notes { accepted: append.accepted, erased: None };
        let canonical = encode_with(&notes, &append.segment, append.seq, &append.tenant, &append.chunks);
        Self::from_canonical(append.segment, append.seq, &canonical)
    }

    /// Hashes and compresses canonical bytes.
    pub(crate) fn from_canonical(segment: SegmentId, seq: u32, canonical: &[u8]) -> Result<Self, InvalidBatch> {
        if canonical.len() > BATCH_BYTES_MAX {
            return Err(InvalidBatch::TooLarge);
        }
        let body = pack(canonical);
        let entry = entry_of(id_of(canonical).ok_or(InvalidBatch::WrongId)?, &body, canonical);
        let times = Batch::decode(canonical).ok().and_then(|batch| times_of(&batch).ok()).unwrap_or(ALL_TIMES);
        Ok(Self { segment, seq, entry, body, times })
    }

    /// Validates a batch from a peer. Its hash, segment and number must match, and it must be in canonical form,
    /// because only such a batch can be sealed and later rebuilt byte for byte.
    pub(crate) fn from_frame(frame: &BatchFrame) -> Result<Self, InvalidBatch> {
        let BatchFrame { segment, seq, id, ref body } = *frame;
        unpack(body, &id, |canonical| {
            let (entry, times) = (entry_of(id, body, canonical), times_of(&check_streams(&segment, seq, canonical)?)?);
            Ok(Self { segment, seq, entry, body: body.clone(), times })
        })?
    }
}

/// Compresses canonical bytes of at most [`BATCH_BYTES_MAX`] bytes to the body of a [`BatchFrame`].
pub fn pack(canonical: &[u8]) -> Bytes {
    let bound = compress_bound(canonical.len()).expect("lz4 compresses up to 2 GB") + LENGTH_BYTES;
    with_scratch(bound, |body| {
        let len = compress_to_buffer(canonical, Some(LZ4_MODE), true, body).expect("the buffer is large enough");
        Bytes::copy_from_slice(&body[..len])
    })
}

/// Decompresses `body` and passes the canonical bytes to `read` if their id is `id`.
pub(crate) fn unpack<T>(body: &[u8], id: &BatchId, read: impl FnOnce(&[u8]) -> T) -> Result<T, InvalidBatch> {
    with_scratch(unpacked_len(body)?, |canonical| {
        decompress(body, canonical)?;
        if id_of(canonical) == Some(*id) { Ok(read(canonical)) } else { Err(InvalidBatch::WrongId) }
    })
}

/// Decompresses `body` and returns the canonical bytes of a batch whose id is unknown.
pub fn unpack_unknown(body: &[u8]) -> Result<Vec<u8>, InvalidBatch> {
    let mut canonical = vec![0; unpacked_len(body)?];
    decompress(body, &mut canonical).map(|()| canonical)
}

/// Returns the length of the canonical bytes that `body` claims to have.
pub fn unpacked_len(body: &[u8]) -> Result<usize, InvalidBatch> {
    let (length, packed) = body.split_first_chunk::<LENGTH_BYTES>().ok_or(InvalidBatch::Malformed)?;
    let length = u32::from_le_bytes(*length) as usize;
    if length > BATCH_BYTES_MAX {
        return Err(InvalidBatch::TooLarge);
    }
    // Prevents a small body from causing a large allocation. LZ4 expands a byte to at most 255 bytes (specification of
    // the block format), so a larger claimed length is wrong.
    if length > packed.len().saturating_mul(255) { Err(InvalidBatch::Malformed) } else { Ok(length) }
}

/// Fills `canonical`, which has the length from [`unpacked_len`].
fn decompress(body: &[u8], canonical: &mut [u8]) -> Result<(), InvalidBatch> {
    match decompress_to_buffer(body, None, canonical) {
        Ok(len) if len == canonical.len() => Ok(()),
        Ok(_) | Err(_) => Err(InvalidBatch::Malformed),
    }
}

/// Passes a buffer of `len` bytes with arbitrary contents to `work`. Reuses buffers, because clearing new memory for each
/// batch takes half as long as decompressing the batch.
fn with_scratch<T>(len: usize, work: impl FnOnce(&mut [u8]) -> T) -> T {
    let mut scratch = SCRATCH.lock().pop().unwrap_or_default();
    if scratch.len() < len {
        scratch = vec![0; len.next_multiple_of(SCRATCH_STEP_BYTES)];
    }
    let result = work(&mut scratch[..len]);
    let mut unused = SCRATCH.lock();
    if scratch.len() <= SCRATCH_BYTES_MAX && unused.len() < SCRATCH_BUFFERS_MAX {
        unused.push(scratch);
    }
    result
}

/// Checks that `canonical` is batch `seq` of `segment` and that all its records can be decoded.
pub(crate) fn check(segment: &SegmentId, seq: u32, canonical: &[u8]) -> Result<(), InvalidBatch> {
    Ok(times_of(&check_streams(segment, seq, canonical)?).map(drop)?)
}

/// Decodes all records, and returns their earliest and latest timestamp.
pub(crate) fn times_of(batch: &Batch<'_>) -> Result<(i64, i64), ChunkError> {
    batch.chunks.iter().flat_map(|chunk| chunk.records()).try_fold((i64::MAX, i64::MIN), |(first, last), record| {
        record.map(|record| (first.min(record.timestamp.as_nanos()), last.max(record.timestamp.as_nanos())))
    })
}

/// Checks that `canonical` is batch `seq` of `segment`. Decodes everything except the records.
pub(crate) fn check_streams<'a>(segment: &SegmentId, seq: u32, canonical: &'a [u8]) -> Result<Batch<'a>, InvalidBatch> {
    let batch = Batch::decode(canonical)?;
    if batch.segment != *segment || batch.seq != seq {
        return Err(InvalidBatch::WrongPlace);
    }
    for chunk in &batch.chunks {
        let distinct: BTreeSet<&[u8]> = chunk.streams.iter().copied().collect();
        if distinct.len() != chunk.streams.len() {
            return Err(InvalidBatch::Malformed);
        }
        for labels in distinct {
            Labels::from_bytes(labels)?;
        }
    }
    Ok(batch)
}

fn entry_of(id: BatchId, body: &[u8], canonical: &[u8]) -> LedgerEntry {
    let bytes = |length: usize| u32::try_from(length).expect("at most BATCH_BYTES_MAX");
    LedgerEntry { id, size_bytes: bytes(body.len()), raw_bytes: bytes(canonical.len()) }
}

/// Why a batch is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum InvalidBatch {
    /// The canonical bytes exceed [`BATCH_BYTES_MAX`].
    #[error("more than {BATCH_BYTES_MAX} canonical bytes")]
    TooLarge,
    /// The hash of the bytes is not the id.
    #[error("hash mismatch")]
    WrongId,
    /// The batch is from another segment or has another sequence number.
    #[error("wrong segment or sequence number")]
    WrongPlace,
    /// The bytes cannot be decoded or are not in canonical form.
    #[error("malformed batch")]
    Malformed,
}

impl From<BatchError> for InvalidBatch {
    fn from(_: BatchError) -> Self {
        Self::Malformed
    }
}

impl From<ChunkError> for InvalidBatch {
    fn from(_: ChunkError) -> Self {
        Self::Malformed
    }
}

/// The buffers of [`with_scratch`] that are not in use.
static SCRATCH: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());

/// The times of a batch whose records cannot be decoded.
const ALL_TIMES: (i64, i64) = (i64::MIN, i64::MAX);
/// Maximum number of unused buffers. Further ones are freed.
const SCRATCH_BUFFERS_MAX: usize = 2;
/// Maximum size of an unused buffer. Larger ones are freed.
const SCRATCH_BYTES_MAX: usize = 4 << 20;
/// A buffer grows in these steps, so that batches of similar sizes fit into the same one.
const SCRATCH_STEP_BYTES: usize = 64 << 10;
/// Size of the length with which a body begins.
const LENGTH_BYTES: usize = 4;
/// Takes up to 15 % less time than the default, for 2 to 4 % more bytes until the batch is sealed (measured).
const LZ4_MODE: CompressionMode = CompressionMode::FAST(3);
