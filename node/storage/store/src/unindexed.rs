//! Remembers which periods may have a [window index](crate::window_index), and which windows may need a new one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use logmesh_base::segment::{SegmentId, Window};

use crate::period::Period;

/// The state of the window indexes. At most one entry for each window that is stored or was just dropped.
#[derive(Default)]
pub(crate) struct Unindexed {
    /// The windows whose index may lack segments, with the time from which they count as quiet. `None` if that was before the
    /// start. After a failed build, it is in the future.
    pub(crate) waiting: BTreeMap<Window, Option<Instant>>,
    /// The periods that wait again when they have ended and are not paused. A window then gets its ids, and a day its index.
    pub(crate) postponed: BTreeSet<Period>,
    /// The windows whose ids were just written, with the end of their pause.
    pub(crate) paused: BTreeMap<Period, Instant>,
    /// Scans look for an index only in these periods, and prefer a day to its windows.
    pub(crate) present: BTreeSet<Period>,
    /// The segments of the index that is being built, unless one of them has changed since.
    pub(crate) building: Option<Vec<SegmentId>>,
}

impl Unindexed {
    /// Returns the state after a start, with the windows that have summaries, and the days that have an index.
    pub(crate) fn recovered(windows: &BTreeSet<Window>, days: Vec<Period>) -> Self {
        let present = windows.iter().copied().map(Period::hour).chain(days).collect();
        Self { waiting: windows.iter().map(|window| (*window, None)).collect(), present, ..Self::default() }
    }

    /// Returns the waiting windows. Those that are no longer postponed begin to wait.
    pub(crate) fn due(&mut self, has_ended: impl Fn(Period) -> bool) -> BTreeMap<Window, Option<Instant>> {
        self.paused.retain(|_, until| Instant::now() < *until);
        let ended = self.postponed.extract_if(.., |period| has_ended(*period) && !self.paused.contains_key(period));
        self.waiting.extend(ended.map(|period| (period.first, Some(Instant::now()))));
        self.waiting.clone()
    }

    /// Notes that a window has got a summary, or has lost its index.
    pub(crate) fn note(&mut self, window: Window) {
        self.waiting.insert(window, Some(Instant::now()));
    }

    /// Notes that a period has no index. The windows of a day that had one need their own again.
    pub(crate) fn note_absent(&mut self, period: Period) {
        if self.present.remove(&period) && period.is_day {
            period.windows().for_each(|window| self.note(window));
        }
    }
}
