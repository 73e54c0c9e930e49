//! The latest facts about one forwarder. Members exchange these rows, and the one with the later contact wins.

use std::time::Duration;

use logmesh_api::forwarding::Report;
use logmesh_api::hosts::HostState;
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::{TimeRange, Timestamp};
use serde::{Deserialize, Serialize};

use super::key::{CLUSTER_KEY, Claims};

/// One forwarder. The times of contacts come from the clocks of members.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Row {
    pub id: String,
    pub key: String,
    pub host: String,
    pub version: String,
    /// The first contact.
    pub since: Timestamp,
    pub contact: Timestamp,
    caught_up: Option<Timestamp>,
    oldest_unsent: Option<Timestamp>,
    pub unsent_bytes: u64,
    pub lost_batches: u64,
    pub refused_records: u64,
    pub retention_seconds: u64,
    /// Whether it has sent everything, and has stopped cleanly.
    pub has_stopped: bool,
    /// Whether another forwarder has taken over its name, or its host was deleted, since its last report.
    pub is_replaced: bool,
    /// The id of the forwarder whose name it has taken over.
    pub replaces: Option<String>,
    /// A day of UTC, and the bytes that it has sent on that day.
    volume: (u32, u64),
    /// The records and the bytes per second at the time of `contact`.
    rates: [f64; 2],
}

impl Row {
    /// Returns the row of a forwarder that has not reported yet.
    pub(crate) fn new(Claims { id, key, host, .. }: &Claims, now: Timestamp) -> Self {
        Self { id: id.clone(), key: key.clone(), host: host.clone(), since: now, contact: now, ..Self::default() }
    }

    /// Notes a contact. The row then wins against its earlier versions, whatever the clock says.
    pub(crate) fn touch(&mut self, now: Timestamp) {
        self.rates = self.rates(now);
        self.contact = now.max(self.contact.saturating_add(Duration::from_nanos(1)));
    }

    /// Applies a report, whose values the forwarder can choose freely.
    pub fn apply(&mut self, report: &Report, now: Timestamp) {
        let plausible = |time: Timestamp| time.clamp(Timestamp::default(), now.max(Timestamp::default()));
        let is_plain = |letter: &char| letter.is_ascii_alphanumeric() || ".-+".contains(*letter);
        self.version = report.version.chars().filter(is_plain).take(VERSION_CHARS_MAX).collect();
        self.caught_up = report.caught_up.map(plausible).or(self.caught_up);
        self.oldest_unsent = report.oldest_unsent.map(plausible);
        (self.unsent_bytes, self.lost_batches) = (report.unsent_bytes, report.lost_batches);
        (self.retention_seconds, self.has_stopped, self.is_replaced) =
            (report.retention_seconds, report.has_stopped, false);
    }

    /// Notes that the forwarder runs and has records to send, although its report may be refused.
    pub fn resume(&mut self) {
        (self.has_stopped, self.is_replaced) = (false, false);
    }

    /// Counts decoded records.
    pub fn count(&mut self, records: u64, bytes: u64, now: Timestamp) {
        self.volume = (Window::of(now).day(), self.bytes_today(now).saturating_add(bytes));
        for (rate, amount) in self.rates.iter_mut().zip([records, bytes]) {
            *rate += amount as f64 / RATE_SECONDS;
        }
    }

    /// Takes another version of the row. Returns whether this one has changed.
    pub(crate) fn merge(&mut self, other: Self) -> bool {
        let (volume, refused_records) =
            (self.volume.max(other.volume), self.refused_records.max(other.refused_records));
        let has_changed =
            other.contact > self.contact || (volume, refused_records) != (self.volume, self.refused_records);
        if other.contact > self.contact {
            *self = other;
        }
        (self.volume, self.refused_records) = (volume, refused_records);
        has_changed
    }

    /// Returns the state. `patience` is the longest silence or lag of a live forwarder.
    pub fn state(&self, now: Timestamp, patience: Duration) -> HostState {
        match () {
            // The pods of a host go on writing when that of its forwarder stops, and the successor can fail.
            () if self.has_stopped && self.key != CLUSTER_KEY => HostState::Stopped,
            () if between(self.contact, now) > patience => HostState::Silent,
            () if between(self.caught_up.unwrap_or(self.since), self.contact) > patience => HostState::Late,
            () => HostState::Live,
        }
    }

    /// Returns the name that it has asked for.
    pub fn wanted_name(&self) -> &str {
        self.host.split(CLASH_MARK).next().unwrap_or_default()
    }

    /// Returns the time up to which its logs have arrived, or `None` if it has never caught up.
    pub fn included_until(&self) -> Option<Timestamp> {
        self.caught_up.map(|caught_up| caught_up.min(self.oldest_unsent.unwrap_or(caught_up)))
    }

    /// Returns the bytes that it has sent on the present day of UTC.
    pub(crate) fn bytes_today(&self, now: Timestamp) -> u64 {
        if self.volume.0 == Window::of(now).day() { self.volume.1 } else { 0 }
    }

    /// Returns the moving averages of records and bytes per second.
    pub fn rates(&self, now: Timestamp) -> [f64; 2] {
        let decay = (-between(self.contact, now).as_secs_f64() / RATE_SECONDS).exp();
        self.rates.map(|rate| rate * decay)
    }

    /// Returns the facts whose change must be saved at once, because a lost one could make answers seem complete.
    pub(crate) fn standing(&self) -> (bool, bool) {
        (self.has_stopped, self.is_replaced)
    }
}

/// Returns the time from `start` to `end`, or zero.
pub fn between(start: Timestamp, end: Timestamp) -> Duration {
    Duration::from_nanos(TimeRange { start, end }.nanos())
}

/// Precedes the id in the name of a forwarder that has asked for a name in use.
pub const CLASH_MARK: char = '~';
/// The time constant of the rates.
const RATE_SECONDS: f64 = 30.0;
const VERSION_CHARS_MAX: usize = 32;
