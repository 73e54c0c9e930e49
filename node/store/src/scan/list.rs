//! Lists streams without reading sealed lines.

use std::collections::HashSet;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use foldhash::fast::RandomState;
use logmesh_protocol::batch::Batch;
use logmesh_protocol::record::Labels;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::time::{TimeRange, Timestamp};

use crate::catalog::{ByStream, Listed, address};
use crate::db::{Db, ReadError, View};
use crate::ledger::Held;
use crate::scan::outcome::{Findings, ScanOutcome};
use crate::scan::plan::ordered;

/// Passes the streams of `tenant` that may have records in `range` to `sink`, each once. In the returned outcome, only
/// `damaged` and `unreadable` are set.
pub(crate) fn streams(
    db: &Db,
    tenant: &str,
    range: TimeRange,
    segments: &[SegmentId],
    sink: &mut dyn FnMut(&Labels),
) -> Result<ScanOutcome, ReadError> {
    let view = &db.view();
    let (seen, addresses, findings) = Default::default();
    let mut listing = Listing { view, tenant, range, sink, seen, addresses, findings };
    for segment in &ordered(segments, &range, false) {
        if let Some(headers) = view.sealed_segment(segment, None) {
            headers.iter().for_each(|listed| listing.add_extent(listed));
        } else if let Err(error) = listing.add_extents(segment).and_then(|()| listing.add_tail(segment)) {
            tracing::warn!(%segment, %error, "cannot list the streams of a segment");
            // Reports a single batch, because the number of missing batches is unknown without the ledger.
            listing.findings.unreadable.add_range(segment, 0..1);
        }
    }
    Ok(listing.findings.finish())
}

/// Lists streams, segment by segment.
struct Listing<'a> {
    view: &'a View<'a>,
    tenant: &'a str,
    range: TimeRange,
    sink: &'a mut dyn FnMut(&Labels),
    seen: HashSet<Arc<Labels>, RandomState>,
    /// The labels from headers that were seen. Finding them by their address is faster.
    addresses: ByStream<Arc<Labels>>,
    findings: Findings,
}

impl Listing<'_> {
    fn add_extents(&mut self, segment: &SegmentId) -> Result<(), ReadError> {
        for (id, value) in self.view.filed(segment)? {
            match self.view.db.catalog.find(id, &value, &self.range) {
                Ok(listed) => listed.iter().for_each(|listed| self.add_extent(listed)),
                Err(ReadError::Damaged) => self.findings.damaged.add_range(segment, id.from..id.to),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn add_extent(&mut self, listed: &Listed) {
        let tenant = listed.tenant(self.tenant);
        for block in listed.filed.header.blocks.iter().filter(|block| Some(block.tenant as usize) == tenant) {
            if self.range.overlaps(Timestamp::from_nanos(block.first), Timestamp::from_nanos(block.last)) {
                for labels in listed.streams(block) {
                    if let Entry::Vacant(entry) = self.addresses.entry(address(labels)) {
                        entry.insert(labels.clone());
                        self.add(labels);
                    }
                }
            }
        }
    }

    fn add_tail(&mut self, segment: &SegmentId) -> Result<(), ReadError> {
        for held in self.view.held(segment)? {
            let Held::Batch(seq, entry) = held else { continue };
            let Ok(canonical) = self.view.tail_canonical(segment, seq, &entry) else {
                self.findings.unreadable.add_range(segment, seq..seq + 1);
                continue;
            };
            match canonical.as_deref().map(Batch::decode) {
                Some(Ok(batch)) if batch.tenant == self.tenant => {
                    let streams = batch.chunks.iter().flat_map(|chunk| &chunk.streams);
                    streams
                        .flat_map(|labels| Labels::from_bytes(labels))
                        .for_each(|labels| self.add(&Arc::new(labels)));
                }
                Some(Ok(_)) => {}
                Some(Err(_)) | None => self.findings.damaged.add_range(segment, seq..seq + 1),
            }
        }
        Ok(())
    }

    fn add(&mut self, labels: &Arc<Labels>) {
        if self.seen.insert(labels.clone()) {
            (self.sink)(labels);
        }
    }
}
