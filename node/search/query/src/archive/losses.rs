//! The hours of which this node has found that the archive lacks batches, for `logmesh status`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use logmesh_protocol::archive::Hour;
use logmesh_store::object::window_prefix;
use parking_lot::Mutex;

/// The hours, each with the time of the last look at it. At most [`HOURS_MAX`].
#[derive(Default)]
pub struct Losses(Mutex<BTreeMap<Hour, Instant>>);

impl Losses {
    /// Notes whether the objects of an hour have fewer batches than the register.
    pub fn note(&self, hour: Hour, is_short: bool) {
        let mut hours = self.0.lock();
        hours.remove(&hour);
        if is_short && hours.len() < HOURS_MAX {
            hours.insert(hour, Instant::now());
        }
    }

    /// Returns a sentence for operators, if there is a loss.
    pub fn problem(&self) -> Option<String> {
        let mut hours = self.0.lock();
        hours.retain(|_, seen| seen.elapsed() < SHOWN_FOR);
        let first = hours.keys().next().map(|hour| window_prefix(hour.class, hour.window))?;
        let others = if hours.len() > 1 { " and in other hours" } else { "" };
        Some(format!(
            "the archive lacks objects in {first}{others}; `logmesh backup verify` lists them. Put them back from a copy"
        ))
    }
}

/// Maximum number of hours that are remembered.
const HOURS_MAX: usize = 1_024;
/// How long a loss is shown after a query or an upload has last met it. Nothing else notices that objects are back.
const SHOWN_FOR: Duration = Duration::from_hours(1);
