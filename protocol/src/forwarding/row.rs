//! The latest facts about one forwarder. Members exchange these rows. The later version wins, but a loss or a copy that
//! either version shows stays until an operator gives it up.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::lineage::Sighting;
use super::message::{DATED_AHEAD, Report, Resend, fit_problems};
use crate::segment::Window;
use crate::time::{TimeRange, Timestamp};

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
    /// Orders the versions of the row. It is the time of the last contact, but never goes back.
    contact: Timestamp,
    /// The time of the last contact, if that is earlier.
    #[serde(skip_serializing_if = "is_default")]
    heard: Option<Timestamp>,
    caught_up: Option<Timestamp>,
    #[serde(skip_serializing_if = "is_default")]
    oldest_unsent: Option<Timestamp>,
    #[serde(skip_serializing_if = "is_default")]
    is_held_up: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub unsent_bytes: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub lost_batches: u64,
    /// Number of refused records that it has not kept. Only rows that began under release 0.2.0 count any.
    #[serde(skip_serializing_if = "is_default")]
    pub refused_records: u64,
    pub retention_seconds: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub problems: BTreeMap<String, String>,
    /// Whether it has sent everything, and has stopped cleanly.
    #[serde(skip_serializing_if = "is_default")]
    pub has_stopped: bool,
    /// Whether another host has taken over its name, or its host was deleted, since its last report.
    #[serde(skip_serializing_if = "is_default")]
    pub is_replaced: bool,
    /// The id of the forwarder whose name it has taken over.
    #[serde(skip_serializing_if = "is_default")]
    pub replaces: Option<String>,
    /// The latest order to send again that it has taken, or that does not concern it.
    #[serde(skip_serializing_if = "is_default")]
    pub resent: Option<Timestamp>,
    sighting: Option<Sighting>,
    #[serde(skip_serializing_if = "is_default")]
    findings: Findings,
    /// A day of UTC, and the bytes that it has sent on that day.
    volume: (u32, u64),
    /// The records and the bytes per second at the last contact.
    #[serde(skip_serializing_if = "is_default")]
    rates: [f64; 2],
}

/// The facts that no later report takes back. Each has the version of the row that has shown it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Findings {
    /// The time in which records may be lost.
    gap: Option<(Timestamp, TimeRange)>,
    cloned: Option<Timestamp>,
    /// The last version from a store that was replaced by an empty one.
    emptied: Option<Timestamp>,
    /// An operator has given up the findings up to this version.
    discarded: Option<Timestamp>,
    /// The order to send again whose records an operator has given up.
    waived: Option<Timestamp>,
}

/// The facts besides its row that decide whether a forwarder is missed.
#[derive(Clone, Copy, Debug)]
pub struct Watch {
    /// The time.
    pub now: Timestamp,
    /// The longest silence or lag of a live forwarder.
    pub patience: Duration,
    /// Whether its host ends when it stops.
    pub is_short_lived: bool,
    /// The latest loss of the mesh.
    pub resend: Option<Resend>,
}

/// Whether the logs of a forwarder arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// They do.
    Live,
    /// It reports, but some of its logs do not arrive.
    Late,
    /// It does not report.
    Silent,
    /// It has sent everything and has stopped, a moment ago or for good.
    Stopped,
}

/// The records of a forwarder that answers may lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lack {
    /// The time up to which they lack none, if there is one.
    pub included_until: Option<Timestamp>,
    /// The time from which they lack none again.
    pub end: Timestamp,
    /// The main reason.
    pub cause: Cause,
}

/// Why answers may lack the records of a forwarder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Several hosts have its credential, so no report covers all of them.
    Cloned,
    /// It has not reported since this time.
    Silent(Timestamp),
    /// It has not sent them yet.
    Late,
    /// The mesh has lost them, and it has not begun to send them again.
    Restored,
    /// It no longer has them.
    Lost,
}

impl Row {
    /// Returns the row of a forwarder that has not reported yet.
    pub fn new(id: &str, key: &str, host: &str, now: Timestamp) -> Self {
        Self { id: id.into(), key: key.into(), host: host.into(), since: now, contact: now, ..Self::default() }
    }

    /// Returns the time of the last contact.
    pub fn heard(&self) -> Timestamp {
        self.heard.unwrap_or(self.contact)
    }

    /// Notes a contact. The row then wins against its earlier versions, whatever the clock says.
    pub fn touch(&mut self, now: Timestamp) {
        self.rates = self.rates(now);
        self.contact = now.max(self.contact.saturating_add(Duration::from_nanos(1)));
        (self.heard, self.since) = ((now < self.contact).then_some(now), self.since.min(now));
    }

    /// Makes this version win against `other`.
    pub(super) fn supersede(&mut self, other: &Self) {
        if self.contact <= other.contact {
            let heard = self.heard();
            self.contact = other.contact;
            self.touch(heard);
        }
    }

    /// Applies a report that has begun to arrive at `now`. The forwarder can choose its values freely.
    pub fn apply(&mut self, report: &Report, now: Timestamp) {
        let plausible = |time: Timestamp| time.clamp(Timestamp::default(), now.max(Timestamp::default()));
        let is_plain = |letter: &char| letter.is_ascii_alphanumeric() || ".-+".contains(*letter);
        self.version = report.version.chars().filter(is_plain).take(VERSION_CHARS_MAX).collect();
        let ahead = between(now, report.clock);
        self.caught_up = report.caught_up.map(|time| time.saturating_sub(ahead)).or(self.caught_up).map(plausible);
        self.oldest_unsent = report.oldest_unsent.map(plausible);
        if let Some(lost) = report.lost.filter(|_| report.lost_batches > self.lost_batches) {
            let latest = now.saturating_add(ahead + DATED_AHEAD);
            self.note_loss(TimeRange { start: plausible(lost.start), end: lost.end.min(latest) });
        }
        (self.unsent_bytes, self.lost_batches) = (report.unsent_bytes, report.lost_batches);
        (self.is_held_up, self.problems) = (report.is_held_up, fit_problems(&report.problems));
        (self.retention_seconds, self.resent) = (report.retention_seconds, report.resent.or(self.resent));
        (self.has_stopped, self.is_replaced) = (report.has_stopped, false);
        if let Some(lineage) = report.lineage {
            self.sighting = Some(Sighting { lineage, clocks: [report.clock, now], contact: self.contact });
        }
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

    /// Notes that records of this time will never arrive.
    pub fn note_loss(&mut self, range: TimeRange) {
        self.findings.merge(Findings { gap: Some((self.contact, range)), ..Findings::default() });
    }

    /// Takes the name of another forwarder, together with the losses that it is known to leave.
    pub fn succeed(&mut self, other: &Self, resend: Option<Resend>) {
        other.abandoned(resend, self.heard()).inspect(|range| self.note_loss(*range));
        self.replaces = Some(other.id.clone());
    }

    /// Returns the time of the records that are known to be lost if it never reports again. Its host has run `until` then.
    pub(super) fn abandoned(&self, resend: Option<Resend>, until: Timestamp) -> Option<TimeRange> {
        let clock = self.clocks().map_or(until, |[own, _]| own.max(until));
        let held =
            TimeRange { start: self.included_until().unwrap_or_default(), end: clock.saturating_add(DATED_AHEAD) };
        let has_backlog =
            self.unsent_bytes > 0 && between(self.caught_up.unwrap_or(self.since), self.heard()) > BACKLOG_MIN;
        let is_given_up = self.findings.discarded >= Some(self.sighting.map_or(self.contact, |it| it.contact));
        let held = ((self.is_held_up || has_backlog) && !is_given_up).then_some(held);
        let unsent = resend.filter(|order| self.owes(order));
        let unsent = unsent.map(|order| TimeRange { start: Timestamp::default(), end: order.until() });
        [self.findings.gap.map(|(_, range)| range), held, unsent]
            .into_iter()
            .flatten()
            .reduce(|all, it| hull(all, Some(it)))
    }

    /// Tells whether it has neither taken this order, nor been released from it.
    fn owes(&self, order: &Resend) -> bool {
        ![self.resent, self.findings.waived].contains(&Some(order.at))
    }

    pub(super) fn discard(&mut self, resend: Option<Resend>) {
        let waived = resend.filter(|order| order.is_agreed).map(|order| order.at);
        self.findings.merge(Findings { discarded: Some(self.contact), waived, ..Findings::default() });
    }

    /// Identifies the latest call of [`Row::discard`].
    pub(super) fn discarded(&self) -> Option<Timestamp> {
        self.findings.discarded
    }

    /// Takes another version of the row. Returns whether this one has changed.
    pub(super) fn merge(&mut self, mut other: Self) -> bool {
        let before = (self.volume, self.refused_records, self.findings);
        // A row that release 0.2.0 has saved lacks the fields that it did not know.
        let is_later = (other.contact, other.sighting.is_some()) > (self.contact, self.sighting.is_some());
        if is_later {
            std::mem::swap(self, &mut other);
        }
        // A clock that was ahead must not suspend the daily limit.
        let tomorrow = Window::of(self.heard().saturating_add(Duration::from_mins(1))).day();
        self.volume = [self.volume, other.volume].into_iter().filter(|it| it.0 <= tomorrow).max().unwrap_or_default();
        self.refused_records = self.refused_records.max(other.refused_records);
        self.since = self.since.min(other.since);
        self.replaces = self.replaces.take().or(other.replaces.take());
        self.findings.merge(other.findings);
        self.compare_stores(&other);
        is_later || before != (self.volume, self.refused_records, self.findings)
    }

    fn compare_stores(&mut self, earlier: &Self) {
        let Some((own, its)) = self.sighting.zip(earlier.sighting) else { return };
        let (mut found, version) = (Findings::default(), own.contact.min(its.contact));
        found.cloned = (own.contradicts(&its) && !planted!(CloneUnnoticed)).then_some(version);
        if own.lineage.root != its.lineage.root && self.findings.emptied < Some(version) {
            let end = own.clocks[0].max(self.heard()).saturating_add(DATED_AHEAD);
            let range = TimeRange { start: earlier.included_until().unwrap_or_default(), end };
            (found.emptied, found.gap) = (Some(version), (!earlier.has_stopped).then_some((self.contact, range)));
        }
        self.findings.merge(found);
    }

    /// Returns the state.
    pub fn state(&self, &Watch { now, patience, is_short_lived, .. }: &Watch) -> State {
        let (is_silent, is_cloned) = (between(self.heard(), now) > patience, self.findings.cloned.is_some());
        let is_behind = between(self.caught_up.unwrap_or(self.since), self.heard()) > patience;
        match () {
            // Other hosts may go on writing.
            () if self.has_stopped && !is_cloned && (is_short_lived || !is_silent) => State::Stopped,
            () if is_silent => State::Silent,
            () if is_behind || is_cloned || self.is_held_up || between(now, self.heard()) > patience => State::Late,
            () => State::Live,
        }
    }

    /// Returns each reason why answers may lack records, besides the short time since the last report.
    pub fn lacks(&self, watch: &Watch) -> impl Iterator<Item = Lack> + use<> {
        let lack = |included_until, end, cause| Lack { included_until, end, cause };
        let delay = match self.state(watch) {
            State::Silent => Some(Cause::Silent(self.heard())),
            State::Late => Some(Cause::Late),
            State::Live | State::Stopped => None,
        };
        let all = [
            self.findings.cloned.map(|_| lack(None, Timestamp::MAX, Cause::Cloned)),
            delay.map(|cause| lack(self.included_until(), Timestamp::MAX, cause)),
            watch
                .resend
                .filter(|it| it.is_agreed && self.owes(it))
                .map(|order| lack(None, order.until(), Cause::Restored)),
            self.findings.gap.map(|(_, it)| Lack::lost(it)),
        ];
        all.into_iter().flatten()
    }

    /// Returns the time after which further records are expected soon. `None` if it is late, silent or has ended.
    pub fn awaited_from(&self, watch: &Watch) -> Option<Timestamp> {
        match self.state(watch) {
            State::Stopped if watch.is_short_lived || planted!(StoppedUnmissed) => None,
            State::Live | State::Stopped => Some(self.included_until().unwrap_or(Timestamp::MIN)),
            State::Late | State::Silent => None,
        }
    }

    /// Returns the clock of the forwarder and that of its member at its last report.
    pub fn clocks(&self) -> Option<[Timestamp; 2]> {
        self.sighting.map(|sighting| sighting.clocks)
    }

    /// Returns the name that it has asked for.
    pub fn wanted_name(&self) -> &str {
        self.host.split(CLASH_MARK).next().unwrap_or_default()
    }

    /// Returns the time up to which its logs have arrived, or `None` if any may be missing.
    pub fn included_until(&self) -> Option<Timestamp> {
        let caught_up = self.caught_up.filter(|_| !self.oldest_unsent.as_ref().is_some_and(is_default))?;
        Some(caught_up.min(self.oldest_unsent.unwrap_or(caught_up)))
    }

    /// Returns the bytes that it has sent on the present day of UTC.
    pub fn bytes_today(&self, now: Timestamp) -> u64 {
        if self.volume.0 == Window::of(now).day() { self.volume.1 } else { 0 }
    }

    /// Returns the moving averages of records and bytes per second.
    pub fn rates(&self, now: Timestamp) -> [f64; 2] {
        let decay = (-between(self.heard(), now).as_secs_f64() / RATE_SECONDS).exp();
        self.rates.map(|rate| rate * decay)
    }

    /// Returns the facts whose change must be saved at once, because a lost one could make answers seem complete.
    pub(super) fn standing(&self) -> ([bool; 4], Findings) {
        let flags = [self.has_stopped, self.is_replaced, self.is_held_up, self.findings.cloned.is_some()];
        (flags, Findings { cloned: None, ..self.findings })
    }
}

impl Lack {
    pub(super) fn lost(TimeRange { start, end }: TimeRange) -> Self {
        Self { included_until: Some(start).filter(|time| !is_default(time)), end, cause: Cause::Lost }
    }
}

impl Findings {
    fn merge(&mut self, other: Self) {
        let discarded = self.discarded.max(other.discarded);
        let gaps = [self.gap, other.gap].into_iter().flatten().filter(|(version, _)| Some(*version) > discarded);
        *self = Self {
            gap: gaps.reduce(|one, other| (one.0.max(other.0), hull(one.1, Some(other.1)))),
            cloned: self.cloned.max(other.cloned).filter(|version| Some(*version) > discarded),
            emptied: self.emptied.max(other.emptied),
            discarded,
            waived: self.waived.max(other.waived),
        };
    }
}

/// Returns the time from `start` to `end`, or zero.
pub fn between(start: Timestamp, end: Timestamp) -> Duration {
    Duration::from_nanos(TimeRange { start, end }.nanos())
}

/// Returns the shortest range that contains both.
pub(super) fn hull(one: TimeRange, other: Option<TimeRange>) -> TimeRange {
    other.map_or(one, |other| TimeRange { start: one.start.min(other.start), end: one.end.max(other.end) })
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Precedes the id in the name of a forwarder that has asked for a name in use.
pub const CLASH_MARK: char = '~';
/// The lag from which unsent records are more than those of the last request.
const BACKLOG_MIN: Duration = Duration::from_mins(1);
/// The time constant of the rates.
const RATE_SECONDS: f64 = 30.0;
const VERSION_CHARS_MAX: usize = 32;
