//! The part of a node in the search for entries that several nodes have received.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use logmesh_logql::Repeated;
use logmesh_protocol::record::Labels;
use logmesh_protocol::rows::{Counting, LineText};
use logmesh_protocol::time::{TimeRange, Timestamp};

use super::{EachEntry, ReadStats, RowRequest, Run, Sink};
use crate::compared::{HASHES_MAX, Slot, SlotQuery, Slots, Wanted};
use crate::wire::{Outcome, Scanned};

impl Run<'_> {
    /// Counts, hashes or returns the entries of the streams that other nodes have, too.
    pub(super) fn slots(&self, query: &SlotQuery) -> Result<Scanned, String> {
        let scan = query.part.scan().map_err(|error| error.to_string())?;
        let is_shared = |labels: &Labels| query.streams.binary_search(&Repeated::hash_of_stream(labels)).is_ok();
        let wanted = RowRequest {
            accepts: &is_shared,
            tests: &scan.line_tests(self.cancelled),
            condition: Some(scan.condition()),
            counting: Some(&EachEntry),
            ..RowRequest::new(query.part.range(), query.part.selectors())
        };
        match &query.wanted {
            Wanted::Counts => self
                .count_slots(query, &RowRequest { lines: LineText::Lengths, counting: Some(&query.slots), ..wanted }),
            Wanted::Hashes => self.hash_slots(query, &wanted),
            Wanted::Entries(listed) => {
                let mut runner = self.runner(&scan)?;
                let read = self.shared_rows(query, &wanted, &mut |rows, _| {
                    let hashes = Repeated::hashes(query.seed, rows).into_iter().enumerate();
                    let others = hashes.filter(|(_, hash)| listed.binary_search(hash).is_err()).map(|(row, _)| row);
                    let others: BTreeSet<usize> = others.collect();
                    if others.len() < rows.len() {
                        _ = runner.add_rows(&rows.without(&others)).map_err(|error| error.to_string())?;
                    }
                    Ok(ControlFlow::Continue(()))
                })?;
                Ok(read.with(Outcome::Partial(runner.finish().map_err(|error| error.to_string())?)))
            }
        }
    }

    /// Passes the wanted rows within the ranges of `query` to `sink`.
    fn shared_rows(
        &self,
        query: &SlotQuery,
        wanted: &RowRequest<'_>,
        sink: &mut Sink<'_>,
    ) -> Result<ReadStats, String> {
        let mut read = ReadStats::default();
        for shared in &query.ranges {
            let range =
                TimeRange { start: shared.start.max(wanted.range.start), end: shared.end.min(wanted.range.end) };
            if range.start < range.end {
                read.add(self.rows(&RowRequest { range, ..*wanted }, sink)?);
            }
        }
        Ok(read)
    }

    fn count_slots(&self, query: &SlotQuery, wanted: &RowRequest<'_>) -> Result<Scanned, String> {
        let mut counts: BTreeMap<i64, u64> = BTreeMap::new();
        let read = self.shared_rows(query, wanted, &mut |rows, _| {
            for (row, time) in rows.timestamps.iter().enumerate() {
                *counts.entry(query.slots.of(*time)).or_default() += rows.count_of(row);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        let slots = counts.into_iter().map(|(number, count)| Slot { number, count, hashes: Vec::new() });
        Ok(read.with(Outcome::Slots(slots.collect())))
    }

    /// Returns the hashes in pieces, so that each fits into a message.
    fn hash_slots(&self, query: &SlotQuery, wanted: &RowRequest<'_>) -> Result<Scanned, String> {
        let (mut pieces, mut total) = (Vec::new(), 0);
        let read = self.shared_rows(query, wanted, &mut |rows, _| {
            total += rows.len() as u64;
            pieces.push(Slot { number: 0, count: rows.len() as u64, hashes: Repeated::hashes(query.seed, rows) });
            if total > HASHES_MAX {
                Err("too many entries to compare".to_owned())
            } else {
                Ok(ControlFlow::Continue(()))
            }
        })?;
        Ok(read.with(Outcome::Slots(pieces)))
    }
}

impl Counting for Slots {
    fn alike_until(&self, time: Timestamp) -> Option<Timestamp> {
        Some(self.end_of(self.of(time)))
    }

    fn is_settled(&self, _labels: &Labels) -> bool {
        true
    }

    fn reads_metadata(&self, _metadata: &[u8]) -> bool {
        false
    }

    fn needs_lengths(&self) -> bool {
        false
    }
}
