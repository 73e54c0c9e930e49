//! The header of an extent: the streams and times in each block, and the hashes of the row order and the blocks.
//!
//! A scan reads the header first, and then only the blocks that it needs. Format: version, digest, first and last
//! timestamp, then everything else in one column compressed with zstd. The digest is the hash of everything after it.
//! Because this includes the other hashes, the digest is enough to verify the whole extent.
//!
//! Headers of an old [`Layout`] are decoded to the same type. Each missing field gets a value with which queries skip nothing.

use std::ops::Range;

use bytes::Bytes;
use logmesh_base::segment::{ExtentId, SegmentId};
use logmesh_base::varint::{put_bytes, put_i64, put_u64, take_bytes, take_i64, take_str};
use logmesh_blocks::EncodedIndex;

use crate::columns::{Column, ColumnError, Decoder, Encoder, take_count, take_u32};
use crate::layout::{Layout, PART_BYTES_MAX};
use crate::sections::{Sections, Tag};
use crate::spans::Span;
use crate::tally::Tally;

/// The header of an extent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) id: ExtentId,
    pub(crate) layout: Layout,
    /// The time of the earliest record. Later than `last` if there are no records.
    pub(crate) first: i64,
    /// The time of the latest record.
    pub(crate) last: i64,
    pub(crate) row_order: Part,
    /// The index of all blocks, then their slices and their [counts](crate::counts). `None` in format 2.
    pub(crate) filters: Option<Part>,
    /// The hash of the ids of all batches. The node that sealed the extent has rebuilt batches with these ids from it.
    /// `None` in format 2.
    pub(crate) batch_ids: Option<[u8; 32]>,
    /// The size of each batch when compressed with LZ4, as recorded by the node that sealed the extent.
    pub(crate) sizes: Vec<u32>,
    pub(crate) tenants: Vec<TenantStreams>,
    /// The blocks, grouped by tenant and sorted by stream and time.
    pub(crate) blocks: Vec<BlockEntry>,
    pub(crate) sections: Sections,
}

/// A part of an extent: its row order, a block, or the filters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Part {
    pub(crate) stored_bytes: u32,
    pub(crate) hash: [u8; 32],
}

/// The streams of one tenant, sorted by their service and then by their encoded labels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TenantStreams {
    pub(crate) tenant: String,
    pub(crate) streams: Vec<Bytes>,
}

/// The contents of one block.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BlockEntry {
    pub(crate) part: Part,
    /// Total size of the uncompressed lines in bytes.
    pub(crate) lines_bytes: u32,
    pub(crate) tenant: u32,
    pub(crate) first: i64,
    pub(crate) last: i64,
    /// The index of the block's first stream in `TenantStreams::streams`. The streams of a block are consecutive.
    pub(crate) first_stream: u32,
    /// The number of rows of each stream in this block, beginning with `first_stream`.
    pub(crate) stream_rows: Vec<u32>,
    /// The times of each stream in this block.
    pub(crate) spans: Vec<Span>,
    /// The rows that may be the same entry as an earlier row of the block. They have its stream, time and line (see
    /// [`crate::twins`]). Unknown unless [`Header::is_searchable`].
    pub(crate) repeated: Vec<u32>,
    /// Whether each repeated row is known to have the same metadata as the row that it repeats.
    pub(crate) has_identical_repeats: bool,
    pub(crate) tally: Option<Tally>,
    pub(crate) sections: Sections,
}

impl Part {
    /// Returns the size and hash of `bytes`.
    pub(crate) fn of(bytes: &[u8]) -> Self {
        let stored_bytes = u32::try_from(bytes.len()).expect("parts are bounded");
        Self { stored_bytes, hash: *blake3::hash(bytes).as_bytes() }
    }

    /// Fails if the size or hash of `bytes` differs from this part.
    pub(crate) fn verify(&self, bytes: &[u8]) -> Result<(), ColumnError> {
        if *self == Self::of(bytes) { Ok(()) } else { Err(ColumnError::Hash) }
    }

    fn put(&self, out: &mut Vec<u8>) {
        put_u64(out, u64::from(self.stored_bytes));
        out.extend_from_slice(&self.hash);
    }

    fn take(input: &mut &[u8]) -> Result<Self, ColumnError> {
        let stored_bytes = take_u32(input)?;
        if stored_bytes > PART_BYTES_MAX {
            return Err(ColumnError::TooLarge);
        }
        Ok(Self { stored_bytes, hash: *take_array(input)? })
    }
}

impl BlockEntry {
    /// Returns the number of rows in the block.
    pub(crate) fn row_count(&self) -> usize {
        self.stream_rows.iter().map(|rows| *rows as usize).sum()
    }

    /// Returns the positions of its streams among those of the tenant.
    pub(crate) fn streams(&self) -> Range<usize> {
        let first = self.first_stream as usize;
        first..first + self.stream_rows.len()
    }

    /// Returns the rows of each stream.
    pub(crate) fn stream_ranges(&self) -> impl Iterator<Item = Range<usize>> {
        let mut end = 0;
        self.stream_rows.iter().map(move |rows| {
            end += *rows as usize;
            end - *rows as usize..end
        })
    }

    /// Returns the index of each stream's first row.
    pub(crate) fn stream_starts(&self) -> Vec<u32> {
        self.stream_ranges().map(|rows| rows.start as u32).collect()
    }

    /// Returns the times of a stream.
    pub(crate) fn span(&self, stream: usize) -> Span {
        self.spans[stream]
    }

    fn put(&self, out: &mut Vec<u8>) {
        self.part.put(out);
        // In format 5, this was the size of the block's filter.
        put_u64(out, 0);
        put_u64(out, u64::from(self.lines_bytes));
        put_u64(out, u64::from(self.tenant));
        put_i64(out, self.first);
        put_i64(out, self.last.wrapping_sub(self.first));
        put_u64(out, u64::from(self.first_stream));
        put_u64(out, self.stream_rows.len() as u64);
        self.stream_rows.iter().for_each(|rows| put_u64(out, u64::from(*rows)));
        self.spans.iter().for_each(|span| span.put(out, self.first));
        put_u64(out, self.repeated.len() as u64);
        self.repeated.iter().for_each(|row| put_u64(out, u64::from(*row)));
        Tally::put(self.tally.as_ref(), out);
        put_u64(out, u64::from(self.has_identical_repeats));
        self.sections.put(out);
    }

    fn take(input: &mut &[u8], layout: Layout) -> Result<Self, ColumnError> {
        let part = Part::take(input)?;
        if layout != Layout::Two {
            take_u32(input)?;
        }
        let (lines_bytes, tenant) = (take_u32(input)?, take_u32(input)?);
        let first = take_i64(input)?;
        let last = first.wrapping_add(take_i64(input)?);
        let first_stream = take_u32(input)?;
        let count = take_count(input)?;
        let mut stream_rows = Vec::with_capacity(count);
        let mut rows = 0u32;
        for _ in 0..count {
            let more = take_u32(input)?;
            rows = rows
                .checked_add(more)
                .filter(|rows| more > 0 && *rows <= BLOCK_ROWS_MAX)
                .ok_or(ColumnError::TooLarge)?;
            stream_rows.push(more);
        }
        let mut entry = Self { part, lines_bytes, tenant, first, last, first_stream, stream_rows, ..Self::default() };
        if layout == Layout::Two {
            entry.spans = vec![Span::unknown(first, last); count];
        } else {
            entry.spans = (0..count).map(|_| Span::take(input, first)).collect::<Result<_, _>>()?;
            entry.repeated = (0..take_count(input)?).map(|_| take_u32(input)).collect::<Result<_, _>>()?;
            entry.tally = Tally::take(input, count)?;
        }
        if !layout.is_old() {
            (entry.has_identical_repeats, entry.sections) = (take_u32(input)? == 1, Sections::take(input)?);
        }
        let fits = rows > 0 && entry.repeated.is_sorted() && entry.repeated.last().is_none_or(|last| *last < rows);
        if fits { Ok(entry) } else { Err(ColumnError::Index) }
    }
}

impl Header {
    /// Returns the stored form.
    pub(crate) fn encode(&self, encoder: &mut Encoder) -> Result<Vec<u8>, ColumnError> {
        assert_eq!(self.layout, Layout::Present, "old headers are only copied");
        let mut raw = self.id.segment.to_bytes().to_vec();
        put_u64(&mut raw, u64::from(self.id.from));
        put_u64(&mut raw, u64::from(self.id.to));
        self.row_order.put(&mut raw);
        self.filters.iter().for_each(|filters| filters.put(&mut raw));
        raw.extend(self.batch_ids.iter().flatten());
        self.sizes.iter().for_each(|size| put_u64(&mut raw, u64::from(*size)));
        put_u64(&mut raw, self.tenants.len() as u64);
        for tenant in &self.tenants {
            put_bytes(&mut raw, tenant.tenant.as_bytes());
            put_u64(&mut raw, tenant.streams.len() as u64);
            tenant.streams.iter().for_each(|labels| put_bytes(&mut raw, labels));
        }
        put_u64(&mut raw, self.blocks.len() as u64);
        self.blocks.iter().for_each(|block| block.put(&mut raw));
        self.sections.put(&mut raw);
        let mut out = vec![self.layout as u8];
        out.extend_from_slice(&[0; 32]);
        out.extend_from_slice(&self.first.to_be_bytes());
        out.extend_from_slice(&self.last.to_be_bytes());
        encoder.put_column(&mut out, &raw)?;
        let digest = blake3::hash(&out[33..]);
        out[1..33].copy_from_slice(digest.as_bytes());
        Ok(out)
    }

    /// Decodes the stored form. Verifies its digest and checks that its contents are consistent.
    pub(crate) fn decode(stored: &[u8], decoder: &mut Decoder) -> Result<Self, ColumnError> {
        let outline = Outline::read(stored)?;
        let mut column = &stored[OUTLINE_BYTES..];
        let raw = Bytes::from(decoder.expand(&Column::take(&mut column)?, HEADER_RAW_BYTES_MAX)?);
        let input = &mut &raw[..];
        let segment = SegmentId::from_bytes(take_array(input)?);
        let id = ExtentId { segment, from: take_u32(input)?, to: take_u32(input)? };
        let row_order = Part::take(input)?;
        let layout = Layout::of(stored)?;
        let (filters, batch_ids) = match layout {
            Layout::Two => (None, None),
            Layout::Five | Layout::Present => (Some(Part::take(input)?), Some(*take_array(input)?)),
        };
        let batch_count = id.to.checked_sub(id.from).ok_or(ColumnError::Index)? as usize;
        if batch_count == 0 || batch_count > input.len() {
            return Err(ColumnError::Length);
        }
        let sizes = (0..batch_count).map(|_| take_u32(input)).collect::<Result<_, _>>()?;
        let tenants = (0..take_count(input)?).map(|_| take_tenant(&raw, input)).collect::<Result<_, _>>()?;
        let blocks = (0..take_count(input)?).map(|_| BlockEntry::take(input, layout)).collect::<Result<_, _>>()?;
        let sections = if layout.is_old() { Sections::default() } else { Sections::take(input)? };
        if !input.is_empty() || !column.is_empty() {
            return Err(ColumnError::Length);
        }
        let Outline { first, last, .. } = outline;
        let header = Self { id, layout, first, last, row_order, filters, batch_ids, sizes, tenants, blocks, sections };
        header.check()?;
        Ok(header)
    }

    /// Whether the blocks have the format of `logmesh-blocks`. Otherwise, only their batches can be read.
    pub(crate) fn is_searchable(&self) -> bool {
        self.layout != Layout::Two
    }

    /// Whether this is a [partial](crate::partial) header.
    pub(crate) fn is_partial(&self) -> bool {
        self.row_order.stored_bytes == 0
    }

    /// Returns all parts in the order of their indexes: the row order, the blocks and the filters.
    pub(crate) fn parts(&self) -> impl Iterator<Item = &Part> {
        std::iter::once(&self.row_order).chain(self.blocks.iter().map(|block| &block.part)).chain(&self.filters)
    }

    /// Returns the part with this index, which must exist.
    pub(crate) fn part(&self, at: usize) -> &Part {
        self.parts().nth(at).expect("the caller knows the number of parts")
    }

    /// Returns the number of rows of each stream in all blocks, by tenant.
    pub(crate) fn stream_totals(&self) -> Vec<Vec<u32>> {
        let mut totals: Vec<Vec<u32>> = self.tenants.iter().map(|tenant| vec![0; tenant.streams.len()]).collect();
        for block in &self.blocks {
            for (stream, rows) in (block.first_stream as usize..).zip(&block.stream_rows) {
                totals[block.tenant as usize][stream] += rows;
            }
        }
        totals
    }

    /// Checks that the blocks contain each stream of each tenant, in order, and no other streams.
    fn check(&self) -> Result<(), ColumnError> {
        let (mut tenant, mut next_stream, mut rows) = (0usize, 0usize, 0u32);
        for block in &self.blocks {
            while tenant < block.tenant as usize && self.streams_of(tenant) == Some(next_stream) {
                (tenant, next_stream) = (tenant + 1, 0);
            }
            let first = block.first_stream as usize;
            let continues = first == next_stream || first + 1 == next_stream;
            next_stream = first + block.stream_rows.len();
            let within = self.streams_of(tenant).is_some_and(|streams| next_stream <= streams);
            if tenant != block.tenant as usize || !continues || !within {
                return Err(ColumnError::Index);
            }
            let more = u32::try_from(block.row_count()).map_err(|_| ColumnError::TooLarge)?;
            rows = rows.checked_add(more).ok_or(ColumnError::TooLarge)?;
        }
        while self.streams_of(tenant) == Some(next_stream) {
            (tenant, next_stream) = (tenant + 1, 0);
        }
        if tenant == self.tenants.len() { Ok(()) } else { Err(ColumnError::Index) }
    }

    fn streams_of(&self, tenant: usize) -> Option<usize> {
        self.tenants.get(tenant).map(|tenant| tenant.streams.len())
    }
}

/// The size of the head of an index.
#[derive(Clone, Copy)]
pub(crate) struct IndexSize {
    pub(crate) head_bytes: usize,
}

impl IndexSize {
    /// Returns the section of the header for an index. Release 0.3.0 also needs its whole size.
    pub(crate) fn encode(index: &EncodedIndex) -> Vec<u8> {
        let mut out = Vec::new();
        [index.head_bytes, index.bytes.len()].into_iter().for_each(|size| put_u64(&mut out, size as u64));
        out
    }

    /// Returns the size of the index of an extent, or `None` if it has none.
    pub(crate) fn of(header: &Header) -> Option<Self> {
        let input = &mut header.sections.get(Tag::Index)?;
        Some(Self { head_bytes: take_u32(input).ok()? as usize })
    }
}

/// The part of a header that can be read without decompression.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Outline {
    pub(crate) digest: [u8; 32],
    pub(crate) first: i64,
    pub(crate) last: i64,
}

impl Outline {
    /// Decodes the outline and verifies the digest.
    pub(crate) fn read(stored: &[u8]) -> Result<Self, ColumnError> {
        Layout::of(stored)?;
        let mut input = &stored[1..];
        let digest = *take_array(&mut input)?;
        if blake3::hash(input) != digest {
            return Err(ColumnError::Hash);
        }
        let first = i64::from_be_bytes(*take_array(&mut input)?);
        Ok(Self { digest, first, last: i64::from_be_bytes(*take_array(&mut input)?) })
    }
}

fn take_tenant(raw: &Bytes, input: &mut &[u8]) -> Result<TenantStreams, ColumnError> {
    let tenant = take_str(input)?.to_owned();
    let count = take_count(input)?;
    let streams = (0..count).map(|_| Ok(raw.slice_ref(take_bytes(input)?))).collect::<Result<_, ColumnError>>()?;
    Ok(TenantStreams { tenant, streams })
}

/// Takes `N` bytes.
pub(crate) fn take_array<'a, const N: usize>(input: &mut &'a [u8]) -> Result<&'a [u8; N], ColumnError> {
    let (array, rest) = input.split_first_chunk::<N>().ok_or(ColumnError::Length)?;
    *input = rest;
    Ok(array)
}

/// Size of the outline: version, digest, two timestamps.
const OUTLINE_BYTES: usize = 1 + 32 + 8 + 8;

/// Maximum decompressed size of a header. A header consists mostly of labels, which are copied from the batches. All
/// batches of an extent together have at most 64 MiB (`EXTENT_RAW_BYTES_MAX`).
const HEADER_RAW_BYTES_MAX: usize = 80 << 20;

/// Maximum rows in a block. A block has at most 12 MiB, and each row counts as at least 16 bytes (`ROW_BYTES` in
/// `extent.rs`), so the actual number is always lower.
const BLOCK_ROWS_MAX: u32 = 1 << 20;
