//! Remembers the segments whose extents may be worth [coalescing](crate::coalesce).

use std::collections::BTreeMap;

use logmesh_base::segment::SegmentId;

/// The segments that have got an extent with many streams. At most one entry for each that is stored or was just dropped.
#[derive(Default)]
pub(crate) struct Scattered {
    /// Each with a number that changes with every such extent. The database has the same marks.
    pub(crate) marks: BTreeMap<SegmentId, u64>,
    /// The segment whose first extents were just coalesced. It need not become quiet again.
    pub(crate) begun: Option<SegmentId>,
}

impl Scattered {
    /// Whether the files of a segment will probably be replaced soon.
    pub(crate) fn is_next(&self, segment: &SegmentId) -> bool {
        self.marks.len() <= BACKLOG_MAX && self.marks.contains_key(segment)
    }
}

/// With more marks, coalescing is behind. Each segment has about twenty files.
const BACKLOG_MAX: usize = 16;
