//! Periods: the times that one [window index](crate::window_index) covers. Most streams live for many hours, so a day with few
//! records gets one index, which has the labels of each stream once.

use std::time::{SystemTime, UNIX_EPOCH};

use logmesh_base::segment::{SegmentId, Window};
use logmesh_base::time::Timestamp;

/// One window, or all windows of a day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Period {
    pub(crate) first: Window,
    pub(crate) is_day: bool,
}

impl Period {
    pub(crate) fn hour(window: Window) -> Self {
        Self { first: window, is_day: false }
    }

    pub(crate) fn day(window: Window) -> Self {
        Self { first: Window(window.day() * DAY_WINDOWS), is_day: true }
    }

    /// Divides segments by the period that `of` returns for their windows. Those of a period must be neighbours.
    pub(crate) fn divide(segments: &[SegmentId], of: fn(Window) -> Self) -> impl Iterator<Item = (Self, &[SegmentId])> {
        let parts = segments.chunk_by(move |one, other| of(one.window) == of(other.window));
        parts.map(move |same| (of(same[0].window), same))
    }

    pub(crate) fn windows(self) -> impl Iterator<Item = Window> {
        (self.first.0..=self.first.0.saturating_add(self.window_count() - 1)).map(Window)
    }

    pub(crate) fn window_count(self) -> u32 {
        if self.is_day { DAY_WINDOWS } else { 1 }
    }

    /// Returns the first timestamp after the period.
    pub(crate) fn end(self) -> Timestamp {
        Window(self.first.0.saturating_add(self.window_count())).start()
    }

    /// Whether the clock of this host has passed the end. A day waits for one more hour, in which its last window is sealed.
    pub(crate) fn has_ended(self) -> bool {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        now >= self.end().as_nanos() as u128 + u128::from(self.is_day) * Window::LENGTH.as_nanos()
    }
}

pub(crate) const DAY_WINDOWS: u32 = 24;
