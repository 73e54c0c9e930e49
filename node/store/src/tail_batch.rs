//! An unsealed batch whose records are sorted by stream, so that a reader of a few streams need not look at the others.

use std::ops::Range;
use std::sync::OnceLock;

use logmesh_base::batch::Batch;
use logmesh_base::varint::take_bytes;

use crate::catalog::Times;
use crate::label_index::LabelIndex;
use crate::sort_rows::{Row, SortedRows};

/// A verified and decoded batch.
pub(crate) struct TailBatch {
    canonical: Vec<u8>,
    tenant: Box<str>,
    /// The canonical labels of each stream, and the end of its rows.
    streams: Box<[(Place, u32)]>,
    /// The timestamp, the metadata and the line of each record, sorted by stream, then time, then arrival.
    rows: Box<[(i64, Place, Place)]>,
    index: OnceLock<LabelIndex>,
    /// The size of all lines.
    pub(crate) lines_bytes: u64,
}

/// The records of one stream in a [`TailBatch`]. There is at least one.
pub(crate) struct TailStream<'a> {
    /// The canonical labels.
    pub(crate) labels: &'a [u8],
    canonical: &'a [u8],
    rows: &'a [(i64, Place, Place)],
}

/// A range of the canonical bytes.
type Place = Range<u32>;

impl TailBatch {
    /// Decodes the canonical bytes of a batch. Returns `None` if they are malformed.
    pub(crate) fn decode(canonical: Vec<u8>) -> Option<Self> {
        let batch = [Batch::decode(&canonical).ok()?];
        let sorted = SortedRows::from_batches(&batch).ok()?.tenants.pop()?;
        let place = |bytes: &[u8]| {
            let start = bytes.first().map_or(0, |first| std::ptr::from_ref(first).addr() - canonical.as_ptr().addr());
            start as u32..(start + bytes.len()) as u32
        };
        let rows = sorted.order.iter().map(|at| &sorted.rows[*at as usize]);
        let rows = rows.map(|row| (row.timestamp, place(row.metadata), place(row.line))).collect();
        let streams = sorted.streams.iter().map(|labels| place(labels)).zip(sorted.stream_ends).collect();
        let (tenant, lines_bytes) = (sorted.tenant.into(), sorted.rows.iter().map(|row| row.line.len() as u64).sum());
        Some(Self { canonical, tenant, streams, rows, index: OnceLock::new(), lines_bytes })
    }

    /// Returns the tenant of all records.
    pub(crate) fn tenant(&self) -> &str {
        &self.tenant
    }

    /// Returns the streams of `tenant` that have the `required` labels, and possibly others.
    pub(crate) fn candidates(
        &self,
        tenant: &str,
        required: &[(&str, &str)],
    ) -> impl Iterator<Item = TailStream<'_>> + use<'_> {
        let count = if tenant == self.tenant() { self.streams.len() as u32 } else { 0 };
        let uses_index = !required.is_empty() && count >= INDEXED_STREAMS_MIN;
        let found = uses_index.then(|| self.index.get_or_init(|| self.build_index()).find(required.iter())).flatten();
        let all = if found.is_some() { 0..0 } else { 0..count };
        all.chain(found.into_iter().flatten()).map(|at| self.stream(at as usize)).filter(|it| !it.rows.is_empty())
    }

    /// Returns the approximate size in memory, with the index.
    pub(crate) fn size_bytes(&self) -> usize {
        size_of::<Self>() + self.canonical.len() + size_of_val(&*self.rows) + self.streams.len() * STREAM_BYTES
    }

    fn stream(&self, at: usize) -> TailStream<'_> {
        let (start, (labels, end)) = (at.checked_sub(1).map_or(0, |before| self.streams[before].1), &self.streams[at]);
        let canonical = &self.canonical[..];
        TailStream { labels: bytes_at(canonical, labels), canonical, rows: &self.rows[start as usize..*end as usize] }
    }

    fn build_index(&self) -> LabelIndex {
        LabelIndex::new(self.streams.iter().map(|(labels, _)| {
            let mut rest = bytes_at(&self.canonical, labels);
            std::iter::from_fn(move || take_bytes(&mut rest).ok().zip(take_bytes(&mut rest).ok()))
        }))
    }
}

impl<'a> TailStream<'a> {
    /// Returns the first and the last timestamp.
    pub(crate) fn times(&self) -> Times {
        Times { first: self.rows[0].0, last: self.rows[self.rows.len() - 1].0 }
    }

    /// Returns the records, with `stream` as the index of their stream.
    pub(crate) fn rows(&self, stream: u32) -> impl Iterator<Item = Row<'a>> + use<'a> {
        let canonical = self.canonical;
        self.rows.iter().map(move |(timestamp, metadata, line)| Row {
            stream,
            timestamp: *timestamp,
            metadata: bytes_at(canonical, metadata),
            line: bytes_at(canonical, line),
        })
    }
}

fn bytes_at<'a>(canonical: &'a [u8], place: &Place) -> &'a [u8] {
    &canonical[place.start as usize..place.end as usize]
}

/// Fewer streams are not worth an index. A guess.
const INDEXED_STREAMS_MIN: u32 = 4;
/// Estimated memory for each stream in the list and in the index.
const STREAM_BYTES: usize = 64;
