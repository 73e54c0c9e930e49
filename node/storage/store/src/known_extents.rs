//! Remembers the extents of segments, and their times. Finding them in the database takes many times longer than counting
//! their entries or looking up an id, and a query for the last minute needs few of those of its hour.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;

use foldhash::fast::RandomState;
use logmesh_base::segment::SegmentId;
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::TimeRange;
use parking_lot::Mutex;

use crate::catalog::{Found, Listed, Times, UNUSED_MAX};
use crate::tail_run::TailEntry;

/// The extents of the segments that scans have read. Every write to a segment must go through [`KnownExtents::change`].
#[derive(Default)]
pub(crate) struct KnownExtents {
    /// The number of finished changes. A view reads it before it takes its snapshot, which therefore has these changes.
    version: AtomicU64,
    state: Mutex<State>,
}

/// The effect of a write on a segment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    /// Adds batches to the tail.
    Append,
    /// Stores records in another form or place. Can add some, but changes and removes none.
    Move,
    /// Can add, change or remove anything.
    Rewrite,
}

/// The undamaged extents of a segment.
pub(crate) struct Extents {
    /// The headers of those that may have records in the requested time range.
    pub(crate) headers: Vec<Arc<Listed>>,
    /// The batches of all of them.
    pub(crate) sealed: SeqSet,
    /// Whether the segment may have other batches.
    pub(crate) has_tail: bool,
    /// The first of these, without a gap.
    pub(crate) tail: KnownTail,
}

/// The ledger entries of consecutive unsealed batches. Reading those of many small pushes takes longer than searching them.
#[derive(Clone, Default)]
pub(crate) struct KnownTail {
    pub(crate) batches: Arc<[TailEntry]>,
    /// A view has all these batches if it has this write.
    pub(crate) last_write: u64,
}

#[derive(Default)]
struct State {
    known: HashMap<SegmentId, Known, RandomState>,
    changed: HashMap<SegmentId, Versions, RandomState>,
    /// Segments that `changed` lacks have not changed after this version.
    oldest: u64,
}

/// The versions with the last changes of a segment, or [`RUNNING`].
#[derive(Clone, Copy)]
struct Versions {
    any: u64,
    rewrite: u64,
}

struct Known {
    /// The segment was not rewritten after this version.
    since: u64,
    sealed: SeqSet,
    has_tail: bool,
    tail: KnownTail,
    /// The catalog owns the headers, and limits their memory.
    extents: Box<[(Times, Weak<Listed>)]>,
    used: Instant,
}

impl KnownExtents {
    /// Returns the version for a view.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::SeqCst)
    }

    /// Runs `write`, which changes `segments`. Changes of a segment must not overlap in time.
    pub(crate) fn change<T>(
        &self,
        change: Change,
        segments: impl Iterator<Item = SegmentId> + Clone,
        write: impl FnOnce() -> T,
    ) -> T {
        let mut state = self.state.lock();
        for segment in segments.clone() {
            match change {
                Change::Append => state.known.get_mut(&segment).into_iter().for_each(|known| known.has_tail = true),
                Change::Move | Change::Rewrite => _ = state.known.remove(&segment),
            }
            state.note(segment, change, RUNNING);
        }
        drop(state);
        let written = write();
        let mut state = self.state.lock();
        let version = self.version.fetch_add(1, Ordering::SeqCst) + 1;
        segments.for_each(|segment| state.note(segment, change, version));
        if state.changed.len() > CHANGED_MAX {
            state.changed.retain(|_, versions| versions.any == RUNNING);
            state.oldest = version;
        }
        written
    }

    /// Returns the extents of a segment in a view of this `version`, if they are known and the catalog has the headers
    /// for `range`.
    pub(crate) fn find(&self, version: u64, segment: &SegmentId, range: &TimeRange) -> Option<Extents> {
        let mut state = self.state.lock();
        let known = state.known.get_mut(segment).filter(|known| known.since <= version)?;
        let wanted = known.extents.iter().filter(|(times, _)| times.overlaps(range));
        let headers: Vec<_> = wanted.map(|(_, header)| header.upgrade()).collect::<Option<_>>()?;
        known.used = Instant::now();
        headers.iter().for_each(|listed| listed.touch());
        Some(Extents { headers, sealed: known.sealed.clone(), has_tail: known.has_tail, tail: known.tail.clone() })
    }

    /// Remembers all extents of a segment without damage, unless it was rewritten since `version`.
    pub(crate) fn remember(
        &self,
        version: u64,
        segment: &SegmentId,
        found: &[Found],
        (sealed, has_tail): (SeqSet, bool),
    ) {
        let extent = |found: &Found| (found.times, found.listed.as_ref().map_or_else(Weak::new, Arc::downgrade));
        let extents = found.iter().map(extent).collect();
        let state = &mut *self.state.lock();
        let Versions { any, rewrite: since } = state.versions(segment);
        if since <= version && (has_tail || !sealed.is_empty()) && state.known.len() < SEGMENTS_MAX {
            let (has_tail, tail) = (has_tail || any > version, KnownTail::default());
            state.known.insert(*segment, Known { since, sealed, has_tail, tail, extents, used: Instant::now() });
        }
    }

    /// Remembers the beginning of a known segment's tail, unless the segment was rewritten since `version`.
    pub(crate) fn remember_tail(&self, version: u64, segment: &SegmentId, tail: KnownTail) {
        if let Some(known) = self.state.lock().known.get_mut(segment).filter(|known| known.since <= version) {
            known.tail = tail;
        }
    }

    /// Returns whether no rewrite of a segment has begun since `version`.
    pub(crate) fn is_current(&self, version: u64, segment: &SegmentId) -> bool {
        self.state.lock().versions(segment).rewrite <= version
    }

    /// Forgets the segments that scans have not needed for some minutes.
    pub(crate) fn tidy(&self) {
        let now = Instant::now();
        self.state.lock().known.retain(|_, known| now.duration_since(known.used) < UNUSED_MAX);
    }
}

impl State {
    fn versions(&self, segment: &SegmentId) -> Versions {
        self.changed.get(segment).copied().unwrap_or(Versions { any: self.oldest, rewrite: self.oldest })
    }

    fn note(&mut self, segment: SegmentId, change: Change, version: u64) {
        let rewrite = if change == Change::Append { self.versions(&segment).rewrite } else { version };
        self.changed.insert(segment, Versions { any: version, rewrite });
    }
}

/// The version of a change that has not ended.
const RUNNING: u64 = u64::MAX;
/// Maximum remembered changes. Beyond it, all are forgotten, and running scans remember no further segments.
const CHANGED_MAX: usize = 1 << 10;
/// Maximum known segments. Scans find the others in the database. Enough for a year with three journals in each hour.
const SEGMENTS_MAX: usize = 1 << 15;
