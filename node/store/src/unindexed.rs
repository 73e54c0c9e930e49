//! Remembers which windows may have a [window index](crate::window_index), and which may need a new one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use logmesh_base::segment::{SegmentId, Window};

/// The state of the window indexes. At most one entry for each window that is stored or was just dropped.
#[derive(Default)]
pub(crate) struct Unindexed {
    /// The windows whose index may lack segments, with the time from which they count as quiet. `None` if that was before the
    /// start. After a failed build, it is in the future.
    pub(crate) waiting: BTreeMap<Window, Option<Instant>>,
    /// The windows whose index gets its ids when they have ended and are not paused.
    pub(crate) postponed: BTreeSet<Window>,
    /// The windows whose ids were just written, with the end of their pause.
    pub(crate) paused: BTreeMap<Window, Instant>,
    /// Scans look for an index only in these windows.
    pub(crate) present: BTreeSet<Window>,
    /// The segments of the index that is being built, unless one of them has changed since.
    pub(crate) building: Option<Vec<SegmentId>>,
}

impl Unindexed {
    /// Returns the state after a start, with the windows that have summaries.
    pub(crate) fn recovered(present: BTreeSet<Window>) -> Self {
        Self { waiting: present.iter().map(|window| (*window, None)).collect(), present, ..Self::default() }
    }

    /// Returns the waiting windows. Those that are no longer postponed begin to wait.
    pub(crate) fn due(&mut self, has_ended: impl Fn(Window) -> bool) -> BTreeMap<Window, Option<Instant>> {
        self.paused.retain(|_, until| Instant::now() < *until);
        let ended = self.postponed.extract_if(.., |window| has_ended(*window) && !self.paused.contains_key(window));
        self.waiting.extend(ended.map(|window| (window, Some(Instant::now()))));
        self.waiting.clone()
    }

    /// Notes that a window has got a summary, or has lost its index.
    pub(crate) fn note(&mut self, window: Window) {
        self.waiting.insert(window, Some(Instant::now()));
    }
}
