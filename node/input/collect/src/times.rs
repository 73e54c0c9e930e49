//! Gives the records of one file or journal distinct times, because queries merge equal lines with equal times.

use std::time::Duration;

use logmesh_base::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The times given so far. This is part of a position, so that a restart does not give a time twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Times {
    /// The last timestamp that a record contained.
    written: i64,
    /// The earliest time after the last record.
    next: i64,
    /// Nanoseconds to add to a coarse timestamp. It continues from one second to the next, because the timestamps of
    /// several writers can alternate.
    order: i64,
}

impl Times {
    /// Returns the times of a new file. Files begin with different orders, because a rotation can divide a second.
    pub(crate) fn of_file(id: u64) -> Self {
        Self { order: (id % 499) as i64 * 1000, ..Self::default() }
    }

    /// Returns whether any record had a timestamp.
    pub(crate) fn has_timestamps(&self) -> bool {
        self.written != 0
    }

    /// Returns the time after the last record, or 1970 if there is none.
    pub(crate) fn last(&self) -> Timestamp {
        Timestamp::from_nanos(self.next)
    }

    /// Returns the time of a record with the timestamp `written` and a line of `bytes`.
    pub(crate) fn at(&mut self, written: Timestamp, bytes: usize) -> Timestamp {
        let written = written.as_nanos();
        let previous = std::mem::replace(&mut self.written, written);
        if written != previous && self.order >= COARSE_NANOS / 2 {
            self.order = 0;
        }
        if written % COARSE_NANOS == 0 && previous % COARSE_NANOS == 0 {
            self.next = written.saturating_add(self.order);
        } else if written != previous {
            self.next = written;
        }
        self.after(Timestamp::MIN, bytes)
    }

    /// Returns the time of a record without a timestamp: after the previous record, and not before `earliest`.
    pub(crate) fn after(&mut self, earliest: Timestamp, bytes: usize) -> Timestamp {
        let time = self.next.max(earliest.as_nanos());
        let step = i64::from(width(bytes));
        self.next = time.saturating_add(step);
        self.order = self.order.saturating_add(step);
        Timestamp::from_nanos(time)
    }
}

/// Returns the nanoseconds that a line of `bytes` takes. A long line may be cut into pieces, each of which needs a time.
pub(crate) fn width(bytes: usize) -> u32 {
    1 + (bytes / 1024) as u32
}

/// Returns the distance between two times. A clock that is set back therefore ends a wait instead of extending it.
pub(crate) fn between(one: Timestamp, other: Timestamp) -> Duration {
    Duration::from_nanos(one.as_nanos().abs_diff(other.as_nanos()))
}

/// Timestamps in whole milliseconds are coarse.
const COARSE_NANOS: i64 = 1_000_000;
