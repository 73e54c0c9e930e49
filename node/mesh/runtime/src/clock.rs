//! The clocks of a node. Only this module reads them.

use std::time::{Instant as StdInstant, SystemTime, UNIX_EPOCH};

use logmesh_protocol::time::{Instant, Now, Timestamp};

/// The monotonic clock and the wall clock. Copies of a clock have the same start, so their instants can be compared.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    started: StdInstant,
}

impl Clock {
    /// Returns a clock whose monotonic time starts at zero now.
    pub fn start() -> Self {
        Self { started: StdInstant::now() }
    }

    /// Reads both clocks.
    pub fn now(&self) -> Now {
        Now { instant: self.instant(), timestamp: Self::timestamp() }
    }

    /// Reads the monotonic clock.
    pub(crate) fn instant(&self) -> Instant {
        Instant::from_nanos(u64::try_from(self.started.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    /// Converts `instant` for use with timers.
    pub fn to_std(self, instant: Instant) -> StdInstant {
        self.started + std::time::Duration::from_nanos(instant.as_nanos())
    }

    /// Reads the wall clock. Times before 1970 are returned as 1970.
    pub fn timestamp() -> Timestamp {
        let nanos = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos());
        Timestamp::from_nanos(i64::try_from(nanos).unwrap_or(i64::MAX))
    }
}

/// Formats a time as answers and messages show it.
pub fn rfc3339(timestamp: Timestamp) -> String {
    jiff::Timestamp::from_nanosecond(timestamp.as_nanos().into()).map(|time| time.to_string()).unwrap_or_default()
}
