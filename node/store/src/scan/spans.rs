//! Tells when each stream of a segment has records, without reading sealed lines.

use std::collections::HashMap;
use std::sync::Arc;

use foldhash::fast::RandomState;
use logmesh_protocol::batch::Batch;
use logmesh_protocol::record::Labels;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::time::{TimeRange, Timestamp};

use crate::db::{ReadError, View};
use crate::ledger::Held;
use crate::store::Store;

/// For each stream, two times between which all its records are, inclusively.
type Spans = HashMap<Arc<Labels>, (Timestamp, Timestamp), RandomState>;

impl Store {
    /// Returns each stream of `tenant` that may have records in `range` in a segment, with two times between which they are,
    /// inclusively. Leaves out damaged batches, which a scan reports.
    pub fn spans(
        &self,
        tenant: &str,
        range: TimeRange,
        segment: &SegmentId,
    ) -> Result<impl Iterator<Item = (Arc<Labels>, (Timestamp, Timestamp))> + use<>, ReadError> {
        let (view, mut spans) = (self.db().view(), Spans::default());
        for (id, value) in view.filed(segment)? {
            let listed = match view.db.catalog.find(id, &value, &range) {
                Ok(Some(listed)) => listed,
                Ok(None) | Err(ReadError::Damaged) => continue,
                Err(error) => return Err(error),
            };
            let tenant = listed.tenant(tenant);
            for block in listed.filed.header.blocks.iter().filter(|block| Some(block.tenant as usize) == tenant) {
                let span = (Timestamp::from_nanos(block.first), Timestamp::from_nanos(block.last));
                listed.streams(block).iter().for_each(|labels| widen(&mut spans, labels.clone(), span));
            }
        }
        add_tail(&view, tenant, segment, &mut spans)?;
        Ok(spans.into_iter().filter(move |(_, (first, last))| range.overlaps(*first, *last)))
    }
}

fn add_tail(view: &View<'_>, tenant: &str, segment: &SegmentId, spans: &mut Spans) -> Result<(), ReadError> {
    for held in view.held(segment)? {
        let Held::Batch(seq, entry) = held else { continue };
        let canonical = view.tail_canonical(segment, seq, &entry)?;
        let batch = canonical.as_deref().and_then(|bytes| Batch::decode(bytes).ok());
        for chunk in batch.iter().filter(|batch| batch.tenant == tenant).flat_map(|batch| &batch.chunks) {
            let mut times = vec![(Timestamp::MAX, Timestamp::MIN); chunk.streams.len()];
            for record in chunk.records().map_while(Result::ok) {
                if let Some((first, last)) = times.get_mut(record.stream as usize) {
                    (*first, *last) = (record.timestamp.min(*first), record.timestamp.max(*last));
                }
            }
            for (bytes, span) in chunk.streams.iter().zip(times).filter(|(_, (first, last))| first <= last) {
                Labels::from_bytes(bytes).into_iter().for_each(|labels| widen(spans, Arc::new(labels), span));
            }
        }
    }
    Ok(())
}

fn widen(spans: &mut Spans, labels: Arc<Labels>, (first, last): (Timestamp, Timestamp)) {
    let span = spans.entry(labels).or_insert((first, last));
    *span = (span.0.min(first), span.1.max(last));
}
