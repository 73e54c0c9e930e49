//! Maps the rows of an extent, which are sorted by stream and time, back to their original batches. It stores
//!
//! - how each batch is divided into chunks,
//! - the stream of each record in order of arrival, run-length encoded, for each tenant, and
//! - the order of arrival for the few streams whose records did not arrive in time order.

use std::collections::BTreeMap;

use bytes::Bytes;
use logmesh_base::batch::{BATCH_BYTES_MAX, encode_written};
use logmesh_base::record::ChunkWriter;
use logmesh_base::time::Timestamp;
use logmesh_base::varint::{put_i64, put_u64, take_i64};

use crate::block::BlockRows;
use crate::columns::{Column, ColumnError, Decoder, Encoder, take_count, take_u32};
use crate::header::Header;
use crate::notes;
use crate::sort_rows::{Row, Shape, SortedRows, TenantRows};

/// The row order of an extent.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct RowOrder {
    shapes: Vec<Shape>,
    tenants: Vec<TenantRowOrder>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct TenantRowOrder {
    /// The order in which the records arrived, run-length encoded: a stream, and the number of consecutive records.
    runs: Vec<(u32, u32)>,
    /// For streams whose records did not arrive in time order: for each record in order of arrival, its position in the
    /// sorted stream.
    orders: BTreeMap<u32, Vec<u32>>,
}

impl RowOrder {
    /// Returns the row order of `sorted`.
    pub(crate) fn of(sorted: &SortedRows<'_>) -> Self {
        let tenants = sorted.tenants.iter().map(TenantRowOrder::of).collect();
        Self { shapes: sorted.shapes.clone(), tenants }
    }

    /// Returns the number of batches up to the last one of a tenant.
    pub(crate) fn batches_until_last(&self, tenant: usize) -> u32 {
        self.shapes.iter().rposition(|shape| shape.tenant as usize == tenant).map_or(0, |last| last as u32 + 1)
    }

    /// Returns the stored form.
    pub(crate) fn encode(&self, encoder: &mut Encoder) -> Result<Vec<u8>, ColumnError> {
        let (mut shapes, mut streams, mut lengths, mut orders) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        put_u64(&mut shapes, self.shapes.len() as u64);
        for shape in &self.shapes {
            put_u64(&mut shapes, u64::from(shape.tenant));
            put_u64(&mut shapes, shape.chunks.len() as u64);
            shape.chunks.iter().for_each(|count| put_u64(&mut shapes, u64::from(*count)));
        }
        put_u64(&mut shapes, self.tenants.len() as u64);
        for tenant in &self.tenants {
            put_u64(&mut shapes, tenant.runs.len() as u64);
            for (stream, length) in &tenant.runs {
                put_u64(&mut streams, u64::from(*stream));
                put_u64(&mut lengths, u64::from(*length));
            }
            put_u64(&mut orders, tenant.orders.len() as u64);
            for (stream, order) in &tenant.orders {
                put_u64(&mut orders, u64::from(*stream));
                put_u64(&mut orders, order.len() as u64);
                let mut expected = 0i64;
                for place in order {
                    put_i64(&mut orders, i64::from(*place) - expected);
                    expected = i64::from(*place) + 1;
                }
            }
        }
        let mut out = vec![VERSION];
        for column in [&shapes, &streams, &lengths, &orders] {
            encoder.put_column(&mut out, column)?;
        }
        Ok(out)
    }

    /// Decodes the stored form and checks it against `header`, so that all its indexes are valid.
    pub(crate) fn decode(stored: &[u8], header: &Header, decoder: &mut Decoder) -> Result<Self, ColumnError> {
        let Some((&VERSION, mut input)) = stored.split_first() else { return Err(ColumnError::Version) };
        let mut take = || decoder.expand(&Column::take(&mut input)?, COLUMN_RAW_BYTES_MAX);
        let (shapes, streams, lengths, orders) = (take()?, take()?, take()?, take()?);
        let (shapes, columns) = (&mut &shapes[..], &mut [&streams[..], &lengths[..], &orders[..]]);
        let count = take_count(shapes)?;
        let batches = (0..count).map(|_| take_shape(shapes)).collect::<Result<Vec<_>, _>>()?;
        // Each tenant has at least one byte in `shapes`. A wrong count is therefore rejected before memory is
        // allocated.
        let tenant_count = take_u32(shapes)? as usize;
        if tenant_count > shapes.len() {
            return Err(ColumnError::Length);
        }
        let tenants =
            (0..tenant_count).map(|_| TenantRowOrder::take(shapes, columns)).collect::<Result<Vec<_>, _>>()?;
        let empty = input.is_empty() && shapes.is_empty() && columns.iter().all(|column| column.is_empty());
        let row_order = Self { shapes: batches, tenants };
        if empty { row_order.check(header).map(|()| row_order) } else { Err(ColumnError::Length) }
    }

    /// Checks the row order against the counts of `header`.
    fn check(&self, header: &Header) -> Result<(), ColumnError> {
        if self.shapes.len() != header.sizes.len() || self.tenants.len() != header.tenants.len() {
            return Err(ColumnError::Index);
        }
        let mut records = vec![0u64; self.tenants.len()];
        for shape in &self.shapes {
            let total = records.get_mut(shape.tenant as usize).ok_or(ColumnError::Index)?;
            *total += shape.chunks.iter().map(|count| u64::from(*count)).sum::<u64>();
        }
        for ((tenant, totals), records) in self.tenants.iter().zip(header.stream_totals()).zip(records) {
            let mut seen = vec![0u64; totals.len()];
            for (stream, length) in &tenant.runs {
                *seen.get_mut(*stream as usize).ok_or(ColumnError::Index)? += u64::from(*length);
            }
            let fits = seen.iter().zip(&totals).all(|(seen, total)| *seen == u64::from(*total));
            if !fits || seen.iter().sum::<u64>() != records {
                return Err(ColumnError::Index);
            }
            for (stream, order) in &tenant.orders {
                if totals.get(*stream as usize).is_none_or(|total| *total as usize != order.len()) {
                    return Err(ColumnError::Index);
                }
            }
        }
        Ok(())
    }

    /// Returns the index of the batch of each row in the blocks of a tenant.
    pub(crate) fn batches_of(&self, header: &Header, tenant: u32) -> Vec<u32> {
        let (order, mut end) = (&self.tenants[tenant as usize], 0);
        let start_of = |rows: &u32| {
            end += *rows as usize;
            end - *rows as usize
        };
        let starts = Vec::from_iter(header.stream_totals()[tenant as usize].iter().map(start_of));
        let (mut batches, mut next, mut runs, mut run) = (vec![0; end], starts.clone(), order.runs.iter(), (0, 0));
        for (batch, shape) in (0..).zip(&self.shapes).filter(|(_, shape)| shape.tenant == tenant) {
            for _ in 0..shape.chunks.iter().map(|count| *count as usize).sum::<usize>() {
                while run.1 == 0 {
                    run = *runs.next().expect("decoding has compared the runs with the batches");
                }
                let next = &mut next[run.0 as usize];
                batches[*next] = batch;
                (*next, run.1) = (*next + 1, run.1 - 1);
            }
        }
        for (stream, places) in &order.orders {
            let rows = &mut batches[starts[*stream as usize]..][..places.len()];
            places.iter().zip(rows.to_vec()).for_each(|(place, batch)| rows[*place as usize] = batch);
        }
        batches
    }

    /// Rebuilds the batches that `wanted` selects by index, with their notes, and passes them to `sink` in order.
    /// Passes `None` for a batch that needs a missing block.
    pub(crate) fn rebuild(
        &self,
        header: &Header,
        blocks: &[Option<BlockRows>],
        wanted: &dyn Fn(usize) -> bool,
        sink: &mut dyn FnMut(usize, Option<Vec<u8>>),
    ) -> Result<(), ColumnError> {
        let mut threads: Vec<Thread<'_>> =
            (0..self.tenants.len()).map(|tenant| Thread::new(self, header, blocks, tenant)).collect();
        for (place, (shape, notes)) in self.shapes.iter().zip(notes::decode(header)?).enumerate() {
            let thread = &mut threads[shape.tenant as usize];
            if !wanted(place) {
                shape.chunks.iter().for_each(|count| thread.skip(*count));
                continue;
            }
            let seq = header.id.from + u32::try_from(place).expect("places are seqs");
            let tenant = &header.tenants[shape.tenant as usize];
            let chunks = thread.take_chunks(&shape.chunks, &tenant.streams)?;
            sink(place, chunks.map(|chunks| encode_written(&notes, &header.id.segment, seq, &tenant.tenant, chunks)));
        }
        Ok(())
    }
}

impl TenantRowOrder {
    fn of(tenant: &TenantRows<'_>) -> Self {
        let mut runs: Vec<(u32, u32)> = Vec::new();
        for row in &tenant.rows {
            match runs.last_mut() {
                Some((stream, length)) if *stream == row.stream => *length += 1,
                _ => runs.push((row.stream, 1)),
            }
        }
        let (mut orders, mut start) = (BTreeMap::new(), 0);
        for (stream, end) in (0u32..).zip(&tenant.stream_ends) {
            let sorted = &tenant.order[start..*end as usize];
            start = *end as usize;
            if sorted.is_sorted() {
                continue;
            }
            let mut by_arrival: Vec<u32> = (0..u32::try_from(sorted.len()).expect("rows are bounded")).collect();
            by_arrival.sort_unstable_by_key(|place| sorted[*place as usize]);
            orders.insert(stream, by_arrival);
        }
        Self { runs, orders }
    }

    fn take(shapes: &mut &[u8], [streams, lengths, orders]: &mut [&[u8]; 3]) -> Result<Self, ColumnError> {
        let run_count = take_u32(shapes)? as usize;
        if run_count > streams.len() {
            return Err(ColumnError::Length);
        }
        let mut row_order = Self { runs: Vec::with_capacity(run_count), orders: BTreeMap::new() };
        for _ in 0..run_count {
            row_order.runs.push((take_u32(streams)?, take_u32(lengths)?));
        }
        for _ in 0..take_count(orders)? {
            let stream = take_u32(orders)?;
            let order = take_order(orders)?;
            if row_order.orders.insert(stream, order).is_some() {
                return Err(ColumnError::Index);
            }
        }
        Ok(row_order)
    }
}

/// Decodes a permutation of the numbers from 0 to n - 1. Fails if a number occurs twice.
fn take_order(input: &mut &[u8]) -> Result<Vec<u32>, ColumnError> {
    let count = take_count(input)?;
    let (mut order, mut seen, mut expected) = (Vec::with_capacity(count), vec![false; count], 0i64);
    for _ in 0..count {
        let place = expected.wrapping_add(take_i64(input)?);
        let place = u32::try_from(place).map_err(|_| ColumnError::Index)?;
        let seen = seen.get_mut(place as usize).ok_or(ColumnError::Index)?;
        if std::mem::replace(seen, true) {
            return Err(ColumnError::Index);
        }
        order.push(place);
        expected = i64::from(place) + 1;
    }
    Ok(order)
}

fn take_shape(input: &mut &[u8]) -> Result<Shape, ColumnError> {
    let tenant = take_u32(input)?;
    let count = take_count(input)?;
    let chunks = (0..count).map(|_| take_u32(input)).collect::<Result<_, _>>()?;
    Ok(Shape { tenant, chunks })
}

/// The progress of rebuilding the batches of one tenant.
struct Thread<'a> {
    row_order: &'a TenantRowOrder,
    /// The rows, sorted by stream and time. `None` for the rows of a missing block.
    rows: Vec<Option<Row<'a>>>,
    /// The index of each stream's first row in `rows`.
    starts: Vec<usize>,
    /// The number of records taken from each stream.
    taken: Vec<usize>,
    run: usize,
    run_taken: u32,
    /// For each stream: the last chunk that contains it, and its index in that chunk.
    local: Vec<(u32, u32)>,
    chunk: u32,
}

impl<'a> Thread<'a> {
    fn new(row_order: &'a RowOrder, header: &'a Header, blocks: &'a [Option<BlockRows>], tenant: usize) -> Self {
        let stream_count = header.tenants[tenant].streams.len();
        let of_tenant = || header.blocks.iter().zip(blocks).filter(|(entry, _)| entry.tenant as usize == tenant);
        let mut rows = Vec::with_capacity(of_tenant().map(|(entry, _)| entry.row_count()).sum());
        let mut starts = vec![usize::MAX; stream_count];
        for (entry, block) in of_tenant() {
            let mut at = 0;
            for (stream, count) in (entry.first_stream..).zip(&entry.stream_rows) {
                let start = &mut starts[stream as usize];
                *start = (*start).min(rows.len());
                let range = at..at + *count as usize;
                at = range.end;
                match block {
                    Some(block) => rows.extend(range.map(|at| Some(block.row(at, stream)))),
                    None => rows.extend(range.map(|_| None)),
                }
            }
        }
        Self {
            row_order: &row_order.tenants[tenant],
            rows,
            starts,
            taken: vec![0; stream_count],
            run: 0,
            run_taken: 0,
            local: vec![(0, 0); stream_count],
            chunk: 0,
        }
    }

    /// Takes up to `limit` records from the current run of records of one stream. Returns the stream and the number of
    /// records taken.
    fn take_run(&mut self, limit: u32) -> (u32, u32) {
        let (stream, length) = self.row_order.runs[self.run];
        let count = limit.min(length - self.run_taken);
        self.run_taken += count;
        if self.run_taken == length {
            (self.run, self.run_taken) = (self.run + 1, 0);
        }
        (stream, count)
    }

    fn skip(&mut self, mut count: u32) {
        while count > 0 {
            let (stream, taken) = self.take_run(count);
            self.taken[stream as usize] += taken as usize;
            count -= taken;
        }
    }

    /// Takes the records of a batch and returns its chunks, or `None` if a row is missing. In both cases, the next call
    /// continues with the next batch.
    fn take_chunks(&mut self, counts: &[u32], streams: &[Bytes]) -> Result<Option<Vec<ChunkWriter>>, ColumnError> {
        let (mut chunks, mut whole, mut bytes) = (Vec::with_capacity(counts.len()), true, 0);
        for count in counts {
            let mut writer = ChunkWriter::with_capacity((*count as usize * RECORD_BYTES).min(BATCH_BYTES_MAX));
            self.chunk += 1;
            let mut left = *count;
            while left > 0 {
                let (stream, taken) = self.take_run(left);
                left -= taken;
                for _ in 0..taken {
                    whole = self.take_record(stream as usize, streams, &mut writer) && whole;
                    if bytes + writer.bytes_len() > BATCH_BYTES_MAX + BATCH_SLACK_BYTES {
                        return Err(ColumnError::TooLarge);
                    }
                }
            }
            bytes += writer.bytes_len();
            chunks.push(writer);
        }
        Ok(whole.then_some(chunks))
    }

    /// Appends the next record of `stream` to `out`. Returns false if the record is missing.
    fn take_record(&mut self, stream: usize, streams: &[Bytes], out: &mut ChunkWriter) -> bool {
        let nth = self.taken[stream];
        self.taken[stream] += 1;
        let order = if self.row_order.orders.is_empty() { None } else { self.row_order.orders.get(&(stream as u32)) };
        let place = order.map_or(nth, |order| order[nth] as usize);
        let Some(row) = self.rows[self.starts[stream] + place] else { return false };
        let (used_in, local) = &mut self.local[stream];
        if *used_in != self.chunk {
            (*used_in, *local) = (self.chunk, out.stream(&streams[stream]));
        }
        out.push_bytes(*local, Timestamp::from_nanos(row.timestamp), row.metadata, row.line);
        true
    }
}

const VERSION: u8 = 1;

/// Memory that is reserved for each record of a chunk. Most records are smaller.
const RECORD_BYTES: usize = 320;

/// Maximum decompressed size of a column. An extent of 64 MiB has at most 16 Mi records, which usually need two bytes
/// each.
const COLUMN_RAW_BYTES_MAX: usize = 64 << 20;

/// Maximum by which [`ChunkWriter::bytes_len`] may exceed the actual size.
const BATCH_SLACK_BYTES: usize = 1 << 20;
