//! Reads the streams in which a label of a selector has become metadata, so that each record decides whether it matches.
//!
//! A scan leaves these *open* streams out, because it shortens metadata and combines rows. Only if it has met one, a second scan
//! reads them, and rebuilds only the lines whose metadata matches.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};

use logmesh_logql::{StreamMatcher, selected, unselected};
use logmesh_protocol::record::Labels;
use logmesh_protocol::rows::{Counting, LineText, Needs, Picking, Rows, Shorten};
use logmesh_protocol::time::{TimeRange, Timestamp};

use super::{ReadStats, Receiver, RowRequest, Run};

impl Run<'_> {
    /// Passes the wanted rows of a tenant to `receiver`, and adds the cost to `read`.
    pub(super) fn scan_all_streams(
        &self,
        tenant: &str,
        wanted: &RowRequest<'_>,
        receiver: &mut Receiver<'_, '_>,
        read: &mut ReadStats,
    ) -> Result<(), String> {
        let has_open = AtomicBool::new(false);
        let is_closed = |labels: &Labels| {
            let is_open = is_open(wanted.selectors, labels);
            if is_open {
                has_open.store(true, Ordering::Relaxed);
            }
            !is_open && (wanted.accepts)(labels)
        };
        self.account(read, self.scan_tenant(tenant, &RowRequest { accepts: &is_closed, ..*wanted }, receiver)?)?;
        if has_open.into_inner() { self.scan_open(tenant, wanted, receiver, read) } else { Ok(()) }
    }

    /// Returns which of these open streams, with the label of their tenant, have a matching record that is not deleted.
    pub(super) fn with_matches(
        &self,
        (tenant, range): (&str, TimeRange),
        selectors: &[StreamMatcher],
        streams: &BTreeSet<Labels>,
        read: &mut ReadStats,
    ) -> Result<BTreeSet<Labels>, String> {
        let (accepts, mut found) = (&|labels: &Labels| streams.contains(labels), BTreeSet::new());
        let wanted = RowRequest { accepts, lines: LineText::Lengths, ..RowRequest::new(range, selectors) };
        let mut add = |rows: &Rows, _| {
            found.extend(rows.streams.iter().filter_map(|stream| streams.get(&*stream.labels)));
            Ok(if found.len() == streams.len() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        };
        self.scan_open(tenant, &wanted, &mut Receiver::Ordered(&mut add), read)?;
        Ok(found.into_iter().cloned().collect())
    }

    fn scan_open(
        &self,
        tenant: &str,
        wanted: &RowRequest<'_>,
        receiver: &mut Receiver<'_, '_>,
        read: &mut ReadStats,
    ) -> Result<(), String> {
        let RowRequest { selectors, counting, .. } = *wanted;
        let by_record = &ByRecord { selectors, counting };
        let request = &RowRequest {
            accepts: &|labels| is_open(selectors, labels) && (wanted.accepts)(labels),
            lines: if matches!(wanted.lines, LineText::Lengths) { wanted.lines } else { LineText::Picked(by_record) },
            counting: counting.map(|_| by_record as &dyn Counting),
            ..*wanted
        };
        let scanned = match receiver {
            Receiver::Ordered(sink) => {
                let sink = &mut |rows: &Rows, rest| sink(&selected(selectors, rows), rest);
                self.scan_tenant(tenant, request, &mut Receiver::Ordered(sink))
            }
            Receiver::Unordered(sink, _) => {
                let sink = &|rows: &Rows| sink(&selected(selectors, rows));
                self.scan_tenant(tenant, request, &mut Receiver::Unordered(sink, &|_| true))
            }
        };
        self.account(read, scanned?)
    }
}

/// Returns whether a stream is open for any of these selectors.
pub(super) fn is_open(selectors: &[StreamMatcher], labels: &Labels) -> bool {
    selectors.iter().any(|selector| selector.is_open(labels))
}

/// Requests each matching entry as a row of its own, with its whole metadata.
struct ByRecord<'a> {
    selectors: &'a [StreamMatcher],
    /// How the query counts the entries of other streams.
    counting: Option<&'a dyn Counting>,
}

impl Picking for ByRecord<'_> {
    fn limit(&self) -> Option<usize> {
        None
    }

    fn needs(&self) -> Option<Needs> {
        Some(Needs::Metadata)
    }

    fn shorten(&self) -> Option<&dyn Shorten> {
        None
    }

    fn captured(&self) -> Option<(&str, &str)> {
        None
    }

    fn passing(&self, rows: &Rows) -> Vec<u32> {
        let others = unselected(self.selectors, rows);
        (0..rows.len()).filter(|row| !others.contains(row)).map(|row| row as u32).collect()
    }
}

impl Counting for ByRecord<'_> {
    fn alike_until(&self, _time: Timestamp) -> Option<Timestamp> {
        None
    }

    fn needs_any(&self, first: Timestamp, last: Timestamp) -> bool {
        self.counting.is_none_or(|counting| counting.needs_any(first, last))
    }

    fn is_settled(&self, _labels: &Labels) -> bool {
        false
    }

    fn reads_metadata(&self, _metadata: &[u8]) -> bool {
        true
    }

    fn needs_lengths(&self) -> bool {
        true
    }
}
