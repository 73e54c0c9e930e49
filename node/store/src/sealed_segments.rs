//! Remembers the headers of sealed segments. Finding them in the database takes many times longer than counting their entries
//! or looking up an id.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use foldhash::fast::RandomState;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;
use parking_lot::Mutex;

use crate::catalog::Listed;
use crate::db::View;

/// The segments without a tail that scans have read. Every write to a segment must go through
/// [`SealedSegments::change`].
#[derive(Default)]
pub(crate) struct SealedSegments {
    /// The number of finished changes. A view reads it before it takes its snapshot, which therefore has these changes.
    version: AtomicU64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    known: HashMap<SegmentId, Known, RandomState>,
    /// The version with the last change of each segment, or [`RUNNING`].
    changed: HashMap<SegmentId, u64, RandomState>,
    /// Segments that `changed` lacks have not changed after this version.
    oldest: u64,
}

struct Known {
    /// The segment has not changed after this version.
    since: u64,
    held: SeqSet,
    /// The catalog owns the headers, and limits their memory.
    headers: Box<[Weak<Listed>]>,
}

impl SealedSegments {
    /// Returns the version for a view.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::SeqCst)
    }

    /// Runs `write`, which changes the batches or the extents of `segments`. Changes of a segment must not overlap in time.
    pub(crate) fn change<T>(&self, segments: impl Iterator<Item = SegmentId> + Clone, write: impl FnOnce() -> T) -> T {
        let mut state = self.state.lock();
        for segment in segments.clone() {
            state.known.remove(&segment);
            state.changed.insert(segment, RUNNING);
        }
        drop(state);
        let written = write();
        let mut state = self.state.lock();
        let version = self.version.fetch_add(1, Ordering::SeqCst) + 1;
        state.changed.extend(segments.map(|segment| (segment, version)));
        if state.changed.len() > CHANGED_MAX {
            state.changed.retain(|_, version| *version == RUNNING);
            state.oldest = version;
        }
        written
    }

    /// Forgets the segments whose headers the catalog has freed.
    pub(crate) fn tidy(&self) {
        self.state.lock().known.retain(|_, known| known.headers.iter().all(|header| header.strong_count() > 0));
    }
}

impl View<'_> {
    /// Returns the headers of a segment, if it is known to have no other batches. With `only`, returns those with these
    /// batches, which must be whole extents.
    pub(crate) fn sealed_segment(&self, segment: &SegmentId, only: Option<&SeqSet>) -> Option<Vec<Arc<Listed>>> {
        let state = self.db.sealed_segments.state.lock();
        let known = state.known.get(segment)?;
        if known.since > self.version || only.is_some_and(|only| !known.held.is_superset(only)) {
            return None;
        }
        let part = only.filter(|only| **only != known.held);
        let mut headers: Vec<_> = known.headers.iter().map(Weak::upgrade).collect::<Option<_>>()?;
        drop(state);
        if let Some(part) = part {
            headers.retain(|listed| part.is_superset(&listed.filed.header.id.seqs()));
            if batches_of(&headers) != *part {
                return None;
            }
        }
        headers.iter().for_each(|listed| listed.touch());
        Some(headers)
    }

    /// Remembers that a segment consists of these undamaged extents, unless it has changed since the snapshot.
    pub(crate) fn note_whole_segment(&self, segment: &SegmentId, headers: &[Arc<Listed>]) {
        let (held, headers) = (batches_of(headers), headers.iter().map(Arc::downgrade).collect());
        let state = &mut *self.db.sealed_segments.state.lock();
        let since = state.changed.get(segment).copied().unwrap_or(state.oldest);
        if since <= self.version && !held.is_empty() && state.known.len() < SEGMENTS_MAX {
            state.known.insert(*segment, Known { since, held, headers });
        }
    }
}

fn batches_of(headers: &[Arc<Listed>]) -> SeqSet {
    headers.iter().fold(SeqSet::new(), |held, listed| held.union(&listed.filed.header.id.seqs()))
}

/// The version of a change that has not ended.
const RUNNING: u64 = u64::MAX;
/// Maximum remembered changes. Beyond it, all are forgotten, and running scans remember no further segments.
const CHANGED_MAX: usize = 1 << 10;
/// Maximum known segments. Scans find the others in the database. Enough for a year with three journals in each hour.
const SEGMENTS_MAX: usize = 1 << 15;
