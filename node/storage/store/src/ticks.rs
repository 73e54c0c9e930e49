//! Ticks: the equal parts of a [period](crate::period), by which its index knows the times of a stream.

use logmesh_base::segment::Window;

use crate::catalog::Times;
use crate::period::{DAY_WINDOWS, Period};
use crate::tally::HALF_MINUTE;

/// A set of the [`TICKS`] of a period, with a bit for each. A tick lasts 30 seconds, or 12 minutes in a day.
pub(crate) type Ticks = u128;

impl Period {
    pub(crate) fn times(self) -> Times {
        Times { first: self.first.start().as_nanos(), last: self.end().as_nanos() - 1 }
    }

    /// Returns the ticks that overlap with `times`.
    pub(crate) fn ticks(self, times: Times) -> Ticks {
        let tick_nanos = HALF_MINUTE * i64::from(self.window_count());
        let tick = |time: i64| time.saturating_sub(self.first.start().as_nanos()).div_euclid(tick_nanos);
        let (first, last) = (tick(times.first).max(0), tick(times.last).min(i64::from(TICKS) - 1));
        if first > last { 0 } else { (2 << last) - (1 << first) }
    }

    /// Returns the tick with a half minute of one of its windows.
    pub(crate) fn tick_of(self, window: Window, half_minute: u32) -> Ticks {
        1 << (((window.0 - self.first.0) * TICKS + half_minute) / self.window_count())
    }

    /// Returns the half minutes of one of its windows that lie within `ticks`.
    pub(crate) fn half_minutes(self, ticks: Ticks, window: Window) -> Ticks {
        if !self.is_day || ticks == 0 {
            return ticks;
        }
        (0..TICKS).filter(|at| ticks & self.tick_of(window, *at) != 0).fold(0, |all, at| all | 1 << at)
    }
}

/// A whole period.
pub(crate) const ALL_TICKS: Ticks = (1 << TICKS) - 1;
const TICKS: u32 = (Window::LENGTH.as_nanos() as i64 / HALF_MINUTE) as u32;
const _: () = assert!(TICKS.is_multiple_of(DAY_WINDOWS), "no tick reaches into two windows");
