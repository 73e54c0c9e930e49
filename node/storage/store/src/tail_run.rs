//! The records of several batches as columns, sorted by stream and time. A search of a run takes the same time however its
//! records were batched.

use std::ops::Range;
use std::sync::OnceLock;

use logmesh_base::batch::Batch;
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::record::ChunkError;
use logmesh_base::selection::Required;
use logmesh_base::varint::pairs;

use crate::block::BlockRows;
use crate::label_index::LabelIndex;
use crate::sort_rows::{SortedRows, TenantRows};

/// The number and the ledger entry of an unsealed batch.
pub(crate) type TailEntry = (u32, LedgerEntry);

/// The records of verified batches.
pub(crate) struct TailRun(Vec<TenantRun>);

/// The records of one tenant in a [`TailRun`].
pub(crate) struct TenantRun {
    tenant: Box<str>,
    /// The canonical labels of each stream, and the end of its rows.
    streams: Vec<(Box<[u8]>, u32)>,
    /// Sorted by stream, then time, then arrival.
    pub(crate) rows: BlockRows,
    /// The batch of each row.
    pub(crate) seqs: Vec<u32>,
    /// The keys by which counts recognise the rows as repeated.
    pub(crate) keys: OnceLock<Vec<u64>>,
    index: OnceLock<LabelIndex>,
}

impl TailRun {
    /// Copies the records of these batches.
    pub(crate) fn new(batches: &[Batch<'_>]) -> Result<Self, ChunkError> {
        let SortedRows { tenants, shapes } = SortedRows::from_batches(batches)?;
        let mut seqs = vec![Vec::new(); tenants.len()];
        for (batch, shape) in batches.iter().zip(shapes) {
            seqs[shape.tenant as usize].extend(std::iter::repeat_n(batch.seq, batch.record_count() as usize));
        }
        Ok(Self(tenants.iter().zip(seqs).map(|(sorted, seqs)| TenantRun::new(sorted, &seqs)).collect()))
    }

    /// Returns the records of a tenant.
    pub(crate) fn of(&self, tenant: &str) -> Option<&TenantRun> {
        self.0.iter().find(|run| *run.tenant == *tenant)
    }

    /// Returns the approximate size in memory, with the indexes.
    pub(crate) fn size_bytes(&self) -> usize {
        let of_tenant = |TenantRun { streams, rows, .. }: &TenantRun| {
            let metadata = rows.metadata.iter().map(|pairs| pairs.len() + ENTRY_BYTES);
            let listed: usize = streams.iter().map(|(labels, _)| labels.len() + ENTRY_BYTES).chain(metadata).sum();
            size_of::<TenantRun>() + listed + rows.lines.len() + rows.timestamps.len() * ROW_BYTES
        };
        self.0.iter().map(of_tenant).sum()
    }
}

impl TenantRun {
    /// `seqs` has the batch of each row in order of arrival.
    fn new(sorted: &TenantRows<'_>, seqs: &[u32]) -> Self {
        let seqs = sorted.order.iter().map(|at| seqs[*at as usize]).collect();
        let rows = BlockRows::copy(sorted.order.iter().map(|at| sorted.rows[*at as usize]));
        let streams = sorted.streams.iter().map(|labels| Box::from(*labels)).zip(sorted.stream_ends.iter().copied());
        Self {
            tenant: sorted.tenant.into(),
            streams: streams.collect(),
            rows,
            seqs,
            keys: OnceLock::new(),
            index: OnceLock::new(),
        }
    }

    /// Returns the canonical labels and the rows of the streams that have the `required` labels, and possibly of others.
    /// Each has at least one row.
    pub(crate) fn candidates(&self, required: &[Required]) -> impl Iterator<Item = (&[u8], Range<usize>)> + use<'_> {
        let count = self.streams.len() as u32;
        let uses_index = required.iter().any(|label| !label.is_prefix) && count >= INDEXED_STREAMS_MIN;
        let found = uses_index.then(|| self.index.get_or_init(|| self.build_index()).find(required.iter())).flatten();
        let all = if found.is_some() { 0..0 } else { 0..count };
        all.chain(found.into_iter().flatten()).map(|at| self.stream(at as usize)).filter(|(_, rows)| !rows.is_empty())
    }

    fn stream(&self, at: usize) -> (&[u8], Range<usize>) {
        let (start, (labels, end)) = (at.checked_sub(1).map_or(0, |before| self.streams[before].1), &self.streams[at]);
        (labels, start as usize..*end as usize)
    }

    fn build_index(&self) -> LabelIndex {
        LabelIndex::new(self.streams.iter().map(|(labels, _)| pairs(labels)))
    }
}

/// Fewer streams are not worth an index. A guess.
const INDEXED_STREAMS_MIN: u32 = 4;
/// Estimated memory for each stream and each distinct metadata, without their text.
const ENTRY_BYTES: usize = 80;
/// Memory for each row, without its line.
const ROW_BYTES: usize = 28;
