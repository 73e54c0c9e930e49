//! The alerts about the mesh itself, which need a receiver but no rule.
//!
//! They are a built-in group, so one node evaluates them and each is reported once. A node gossips the [`Troubles`] that
//! only it can know. `shell/watchdog.rs` does both, and nothing while no receiver takes these alerts.

mod checks;
mod copies;
mod disk;
mod unmatched;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use logmesh_protocol::segment::SegmentId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

pub use self::checks::{CHECKS, Facts, Token, UNMATCHED, holders, is_away, rules};
use self::copies::Copies;
pub use self::disk::DiskSample;
use self::disk::DiskTrend;
pub use self::unmatched::{RuleName, Unmatched, watched};

/// Follows the measurements of this node over time. The job and `/metrics` both add some.
pub struct Trends {
    started: Instant,
    state: Mutex<(DiskTrend, Copies<SegmentId>)>,
}

/// The problems of one node: a sentence for each [`Trouble`], by its name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Troubles(pub BTreeMap<String, String>);

/// A problem that only the node with it can know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// The archive has a problem.
    Archive,
    /// Segments have too few copies.
    Copies,
    /// Others learn of a full disk only after it has refused records.
    Disk,
    /// The disk will soon be full.
    DiskFilling,
    /// Collection has a problem.
    Collection,
    /// A certificate expires.
    Certificate,
    /// A background job fails.
    Job,
    /// A rule fails.
    Rule,
}

impl Trends {
    /// Returns trends without measurements. `watch_after` is the setting `alerts.watch_after`.
    pub fn new(watch_after: Duration) -> Self {
        Self { started: Instant::now(), state: Mutex::new((DiskTrend::new(watch_after), Copies::new())) }
    }

    /// Returns the time since the start of the node.
    pub fn age(&self) -> Duration {
        self.started.elapsed()
    }

    /// Adds a measurement of the disk. Returns the time until it is full, if that is soon.
    pub fn add_disk(&self, sample: DiskSample) -> Option<Duration> {
        self.state.lock().0.add(self.started.elapsed(), sample)
    }

    /// Adds the segments that lack copies now. Returns the number of those whose copies repair does not restore.
    pub fn add_under_copied(&self, segments: Vec<SegmentId>, patience: Duration) -> usize {
        self.state.lock().1.add(self.started.elapsed(), segments, patience)
    }
}

impl Troubles {
    /// The name of the gossip fact, whose value is JSON. A node without troubles does not set it.
    pub const FACT: &str = "troubles";

    /// Sets a trouble if there are sentences about it.
    pub fn set(&mut self, trouble: Trouble, sentences: impl IntoIterator<Item = String>) {
        let mut text = sentences.into_iter().collect::<Vec<_>>().join(". ");
        text.truncate(text.floor_char_boundary(TROUBLE_BYTES_MAX));
        if !text.is_empty() {
            self.0.insert(trouble.name().to_owned(), text);
        }
    }

    /// Returns the gossip fact.
    pub fn encode(&self) -> Option<String> {
        serde_json::to_string(self).ok().filter(|_| !self.0.is_empty())
    }

    /// Reads the gossip fact.
    pub fn decode(fact: &str) -> Self {
        serde_json::from_str(fact).unwrap_or_default()
    }

    fn text(&self, trouble: Trouble) -> Option<&str> {
        self.0.get(trouble.name()).map(String::as_str)
    }
}

impl Trouble {
    fn name(self) -> &'static str {
        match self {
            Self::Archive => "archive",
            Self::Copies => "copies",
            Self::Disk => "disk",
            Self::DiskFilling => "disk_filling",
            Self::Collection => "collection",
            Self::Certificate => "certificate",
            Self::Job => "job",
            Self::Rule => "rule",
        }
    }
}

/// Returns the time between two measurements, and between two evaluations.
pub fn interval(watch_after: Duration) -> Duration {
    Duration::from_secs((watch_after.as_secs() / 10).clamp(1, 30))
}

/// Maximum size of the sentences about one trouble. The rest is cut off.
const TROUBLE_BYTES_MAX: usize = 400;
