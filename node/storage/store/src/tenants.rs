//! Lists the tenants of stored records without reading sealed lines.

use std::collections::BTreeSet;

use logmesh_base::batch::Batch;
use logmesh_base::segment::SegmentId;
use logmesh_base::time::TimeRange;

use crate::db::View;
use crate::error::ReadError;
use crate::store::Store;

impl Store {
    /// Returns the tenants that may have records in `range`. Skips data that cannot be read; a scan reports it.
    pub fn tenants(&self, range: TimeRange, segments: &[SegmentId]) -> BTreeSet<String> {
        let (view, mut tenants) = (self.db().view(), BTreeSet::new());
        for segment in segments.iter().filter(|segment| segment.window.overlaps(&range)) {
            if let Err(error) = add_tenants(&view, segment, &range, &mut tenants) {
                tracing::debug!(%segment, %error, "cannot list the tenants of a segment");
            }
        }
        tenants
    }

    /// Like [`Store::tenants`], but fails if any data of the segment cannot be read.
    pub fn all_tenants(&self, range: TimeRange, segment: &SegmentId) -> Result<BTreeSet<String>, ReadError> {
        let mut tenants = BTreeSet::new();
        add_tenants(&self.db().view(), segment, &range, &mut tenants).map(|()| tenants)
    }
}

fn add_tenants(
    view: &View<'_>,
    segment: &SegmentId,
    range: &TimeRange,
    tenants: &mut BTreeSet<String>,
) -> Result<(), ReadError> {
    let contents = view.contents(segment, range)?;
    let mut is_whole = contents.damaged.is_empty();
    for listed in &contents.headers {
        tenants.extend(listed.filed.header.tenants.iter().map(|streams| streams.tenant.clone()));
    }
    for (seq, entry) in &contents.tail {
        let canonical = view.tail_canonical(segment, *seq, entry)?;
        match canonical.as_deref().map(Batch::decode) {
            Some(Ok(batch)) => _ = tenants.insert(batch.tenant.to_owned()),
            Some(Err(_)) | None => is_whole = false,
        }
    }
    if is_whole { Ok(()) } else { Err(ReadError::Damaged) }
}
