//! Sorts the records of several batches by stream and time, for seals and for scans of the tail.

use std::collections::HashMap;

use logmesh_base::batch::Batch;
use logmesh_base::record::ChunkError;
use logmesh_base::varint::take_bytes;

/// The records of several batches, by tenant.
pub(crate) struct SortedRows<'a> {
    /// The tenants, in the order of their first batch.
    pub(crate) tenants: Vec<TenantRows<'a>>,
    /// The structure of each batch.
    pub(crate) shapes: Vec<Shape>,
}

/// How a batch is divided into chunks, which is needed to rebuild it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shape {
    /// The index of its tenant.
    pub(crate) tenant: u32,
    /// The number of records in each chunk.
    pub(crate) chunks: Vec<u32>,
}

/// A borrowed record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row<'a> {
    /// The index of its stream in [`TenantRows::streams`].
    pub(crate) stream: u32,
    pub(crate) timestamp: i64,
    pub(crate) metadata: &'a [u8],
    pub(crate) line: &'a [u8],
}

/// The records of one tenant.
pub(crate) struct TenantRows<'a> {
    pub(crate) tenant: &'a str,
    /// The canonical labels of the streams, sorted by service and then by these bytes.
    pub(crate) streams: Vec<&'a [u8]>,
    /// The records in order of arrival.
    pub(crate) rows: Vec<Row<'a>>,
    /// Indexes into `rows`, sorted by stream, then time, then arrival.
    pub(crate) order: Vec<u32>,
    /// The end of each stream in `order`.
    pub(crate) stream_ends: Vec<u32>,
}

impl<'a> SortedRows<'a> {
    /// Sorts the records of `batches`.
    pub(crate) fn from_batches(batches: &[Batch<'a>]) -> Result<Self, ChunkError> {
        let mut unsorted: Vec<UnsortedRows<'a>> = Vec::new();
        let mut shapes = Vec::with_capacity(batches.len());
        for batch in batches {
            let known = unsorted.iter().position(|other| other.tenant == batch.tenant);
            let at = known.unwrap_or_else(|| {
                // Most segments have one tenant. Growing the list would copy it several times.
                let count: u64 = if unsorted.is_empty() { batches.iter().map(Batch::record_count).sum() } else { 0 };
                let rows = Vec::with_capacity(count.min(RESERVED_ROWS_MAX) as usize);
                unsorted.push(UnsortedRows { rows, ..UnsortedRows::new(batch.tenant) });
                unsorted.len() - 1
            });
            let chunks = unsorted[at].add(batch)?;
            shapes.push(Shape { tenant: u32::try_from(at).expect("a segment has at most 65,536 batches"), chunks });
        }
        Ok(Self { tenants: unsorted.into_iter().map(UnsortedRows::sort).collect(), shapes })
    }
}

/// Collects the records of one tenant.
#[derive(Default)]
struct UnsortedRows<'a> {
    tenant: &'a str,
    stream_at: HashMap<&'a [u8], u32, foldhash::fast::RandomState>,
    streams: Vec<&'a [u8]>,
    /// The records. Those of a stream with equal timestamps must be in order of arrival.
    rows: Vec<Row<'a>>,
}

impl<'a> UnsortedRows<'a> {
    /// Returns no records.
    fn new(tenant: &'a str) -> Self {
        Self { tenant, ..Self::default() }
    }

    /// Returns the index of the stream with these canonical labels, and adds the stream if it is new.
    fn stream(&mut self, labels: &'a [u8]) -> u32 {
        *self.stream_at.entry(labels).or_insert_with(|| {
            self.streams.push(labels);
            u32::try_from(self.streams.len() - 1).expect("at most BATCH_BYTES_MAX")
        })
    }

    fn add(&mut self, batch: &Batch<'a>) -> Result<Vec<u32>, ChunkError> {
        let mut counts = Vec::with_capacity(batch.chunks.len());
        let mut places = Vec::new();
        for chunk in &batch.chunks {
            places.clear();
            places.extend(chunk.streams.iter().map(|labels| self.stream(labels)));
            for record in chunk.records() {
                let record = record?;
                self.rows.push(Row {
                    stream: places[record.stream as usize],
                    timestamp: record.timestamp.as_nanos(),
                    metadata: record.metadata,
                    line: record.line,
                });
            }
            counts.push(chunk.record_count());
        }
        Ok(counts)
    }

    /// Sorts the records.
    fn sort(mut self) -> TenantRows<'a> {
        let mut by_labels: Vec<u32> =
            (0..u32::try_from(self.streams.len()).expect("at most BATCH_BYTES_MAX each")).collect();
        by_labels.sort_by_cached_key(|at| stream_order(self.streams[*at as usize]));
        let mut rank = vec![0u32; self.streams.len()];
        for (place, at) in (0u32..).zip(&by_labels) {
            rank[*at as usize] = place;
        }
        let mut ends = vec![0u32; self.streams.len()];
        for row in &mut self.rows {
            row.stream = rank[row.stream as usize];
            ends[row.stream as usize] += 1;
        }
        let mut next = Vec::with_capacity(ends.len());
        let mut end = 0;
        for count in &mut ends {
            next.push(end);
            end += *count;
            *count = end;
        }
        let mut order = vec![0u32; self.rows.len()];
        for (at, row) in (0u32..).zip(&self.rows) {
            let place = &mut next[row.stream as usize];
            order[*place as usize] = at;
            *place += 1;
        }
        let mut start = 0;
        for end in &ends {
            let stream = &mut order[start..*end as usize];
            let time = |at: &u32| self.rows[*at as usize].timestamp;
            // Most streams arrive sorted, and checking is much cheaper than sorting.
            if !stream.is_sorted_by_key(time) {
                stream.sort_by_key(time);
            }
            start = *end as usize;
        }
        let streams = by_labels.iter().map(|at| self.streams[*at as usize]).collect();
        TenantRows { tenant: self.tenant, streams, rows: self.rows, order, stream_ends: ends }
    }
}

/// Returns the key by which streams are sorted. Those of a service have similar lines, which compress better in one block.
pub(crate) fn stream_order(labels: &[u8]) -> impl Ord {
    (service_of(labels), labels)
}

/// Returns the value of `service_name` in canonical labels.
pub(crate) fn service_of(labels: &[u8]) -> Option<&[u8]> {
    label_of(labels, "service_name")
}

/// Returns the value of a label in canonical labels.
pub(crate) fn label_of<'a>(mut labels: &'a [u8], wanted: &str) -> Option<&'a [u8]> {
    loop {
        let (name, value) = (take_bytes(&mut labels).ok()?, take_bytes(&mut labels).ok()?);
        if name == wanted.as_bytes() {
            return Some(value);
        }
    }
}

/// Maximum rows that are reserved before the counts of the batches are checked.
const RESERVED_ROWS_MAX: u64 = 1 << 18;
