//! Remembers the segments that have no current [summary](crate::summaries), and whether the disk says so.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use logmesh_base::segment::SegmentId;

/// The segments without a current summary. At most one entry for each segment that is stored or was just dropped.
#[derive(Default)]
pub(crate) struct Unsummarized {
    segments: BTreeMap<SegmentId, Entry>,
    changes: u64,
    pub(crate) list: List,
}

/// Whether the disk has a summary or a placeholder for every segment, so that a start relies on these.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum List {
    #[default]
    Absent,
    /// A write of the list has begun. It may be durable even if it has failed.
    Begun,
    Complete,
}

struct Entry {
    /// The number of its last change.
    change: u64,
    /// None if it has not changed since the start.
    changed_at: Option<Instant>,
    has_placeholder: bool,
}

impl Unsummarized {
    /// Returns the state after a start.
    pub(crate) fn recovered(list: List, segments: impl IntoIterator<Item = SegmentId>) -> Self {
        let entry = |id| (id, Entry { change: 0, changed_at: None, has_placeholder: false });
        Self { segments: segments.into_iter().map(entry).collect(), changes: 0, list }
    }

    /// Notes that a segment is about to change. Returns whether the same write must store its placeholder.
    pub(crate) fn note_change(&mut self, id: SegmentId) -> bool {
        self.changes += 1;
        let has_placeholder = self.list != List::Absent;
        let entry = Entry { change: self.changes, changed_at: Some(Instant::now()), has_placeholder };
        !self.segments.insert(id, entry).is_some_and(|before| before.has_placeholder) && has_placeholder
    }

    /// Notes that the disk may lack the placeholder of a segment: its write has failed, or a summary is being written.
    pub(crate) fn doubt_placeholder(&mut self, id: &SegmentId) {
        self.segments.entry(*id).and_modify(|entry| entry.has_placeholder = false);
    }

    /// Lets a segment wait as if it had changed.
    pub(crate) fn postpone(&mut self, id: &SegmentId) {
        self.segments.entry(*id).and_modify(|entry| entry.changed_at = Some(Instant::now()));
    }

    /// Returns the segments that have not changed for `quiet`, each with the number of its last change.
    pub(crate) fn quiet_for(&self, quiet: Duration) -> impl Iterator<Item = (SegmentId, u64)> {
        let now = Instant::now();
        let is_quiet = move |entry: &Entry| entry.changed_at.is_none_or(|at| now.duration_since(at) >= quiet);
        self.segments.iter().filter(move |(_, entry)| is_quiet(entry)).map(|(id, entry)| (*id, entry.change))
    }

    pub(crate) fn last_change(&self, id: &SegmentId) -> Option<u64> {
        self.segments.get(id).map(|entry| entry.change)
    }

    pub(crate) fn remove(&mut self, id: &SegmentId) {
        self.segments.remove(id);
    }

    pub(crate) fn len(&self) -> usize {
        self.segments.len()
    }
}
