//! Shows the tenant label to the parts of a query that run inside the store.

use logmesh_protocol::record::Labels;
use logmesh_protocol::rows::{Counting, LineText, Needs, Picking, Rows, Shorten};
use logmesh_protocol::time::Timestamp;
use logmesh_store::ScanRequest;

use super::Tagger;

impl Tagger<'_> {
    /// Calls `scan` with a request whose filters and counts see tagged streams.
    pub(crate) fn around<T>(&self, request: ScanRequest<'_>, scan: impl FnOnce(&ScanRequest<'_>) -> T) -> T {
        if self.tenant.is_none() {
            return scan(&request);
        }
        let tag = |inner| TaggedPicking { tagger: self, inner };
        let picking = if let LineText::Picked(inner) = request.lines { Some(tag(inner)) } else { None };
        let counting =
            request.counting.map(|inner| TaggedCounting { tagger: self, inner, picking: inner.picking().map(tag) });
        scan(&ScanRequest {
            lines: picking.as_ref().map_or(request.lines, |picking| LineText::Picked(picking)),
            counting: counting.as_ref().map(|counting| counting as &dyn Counting),
            ..request
        })
    }
}

struct TaggedPicking<'a> {
    tagger: &'a Tagger<'a>,
    inner: &'a dyn Picking,
}

struct TaggedCounting<'a> {
    tagger: &'a Tagger<'a>,
    inner: &'a dyn Counting,
    picking: Option<TaggedPicking<'a>>,
}

impl Picking for TaggedPicking<'_> {
    fn limit(&self) -> Option<usize> {
        self.inner.limit()
    }

    fn needs(&self) -> Option<Needs> {
        self.inner.needs()
    }

    fn shorten(&self) -> Option<&dyn Shorten> {
        self.inner.shorten()
    }

    fn captured(&self) -> Option<(&str, &str)> {
        self.inner.captured().filter(|(name, _)| !self.tagger.needs_label(name))
    }

    fn passing(&self, rows: &Rows) -> Vec<u32> {
        let mut rows = rows.clone();
        self.tagger.tag(&mut rows);
        self.inner.passing(&rows)
    }
}

impl Counting for TaggedCounting<'_> {
    fn alike_until(&self, time: Timestamp) -> Option<Timestamp> {
        self.inner.alike_until(time)
    }

    fn needs_any(&self, first: Timestamp, last: Timestamp) -> bool {
        self.inner.needs_any(first, last)
    }

    fn is_settled(&self, labels: &Labels) -> bool {
        self.tagger.with(labels, |tagged| self.inner.is_settled(tagged))
    }

    fn reads_metadata(&self, metadata: &[u8]) -> bool {
        self.inner.reads_metadata(metadata)
    }

    fn needs_lengths(&self) -> bool {
        self.inner.needs_lengths()
    }

    fn needs_ends(&self) -> bool {
        self.inner.needs_ends()
    }

    fn shorten(&self) -> Option<&dyn Shorten> {
        self.inner.shorten()
    }

    fn picking(&self) -> Option<&dyn Picking> {
        Some(self.picking.as_ref()?)
    }
}
