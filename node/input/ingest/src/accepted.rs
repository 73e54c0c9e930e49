//! The result of decoding a request: the accepted records, encoded in chunks and grouped by window, and the reasons for
//! rejecting others.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use logmesh_base::record::{CHUNK_ID, RecordRef, put_metadata};
use logmesh_base::segment::Window;
use logmesh_base::time::Timestamp;

use crate::adapted::Adapted;
use crate::metadata::ORIGINAL_TIMESTAMP;
use crate::order::{GivenTime, Order};
use crate::timestamps::Doubt;

/// The result of decoding a body.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Accepted {
    /// The accepted records, sorted by window. Each window appears once and is not empty.
    pub groups: Vec<Group>,
    /// Number of accepted records.
    pub record_count: u64,
    /// The accepted records that were changed to fit the limits.
    pub adapted: Adapted,
    /// Total bytes of the accepted lines.
    pub lines_bytes: u64,
    /// The rejected records.
    pub rejected: Rejected,
    /// The records whose times may be wrong.
    pub doubts: Doubts,
    /// Why records may have been misread, for the sender.
    pub warning: Option<String>,
    /// The place in the request of each record of each group, if the protocol answers for each record.
    pub numbers: BTreeMap<Window, VecDeque<u64>>,
    /// Whether a record that is too old gets the time of its arrival, because its sender would not learn of a rejection.
    pub restamps: bool,
    /// Whether [`Accepted::fit`] splits a long line into several records, instead of cutting out its middle.
    pub splits: bool,
    /// The times that only this node knows, of the records with an id.
    pub given: Vec<GivenTime>,
}

impl Accepted {
    /// Removes the [numbers](Accepted::numbers) of the first records of a window.
    pub fn take_numbers(&mut self, window: Window, count: u32) -> Vec<u64> {
        let numbers = self.numbers.get_mut(&window);
        numbers.map(|numbers| numbers.drain(..numbers.len().min(count as usize)).collect()).unwrap_or_default()
    }

    /// Adapts or rejects a decoded record that is too old for its retention class. Returns its new time and metadata, if it
    /// is adapted.
    pub fn on_too_old(
        &mut self,
        record: &RecordRef<'_>,
        number: Option<u64>,
        sentence: &str,
        now: Timestamp,
    ) -> Option<(Timestamp, Vec<u8>)> {
        if !self.restamps {
            self.rejected.add_old(record.timestamp, sentence);
            self.rejected.late.extend(number);
            self.record_count -= 1;
            self.lines_bytes -= record.line.len() as u64;
            return None;
        }
        let (arrival, mut metadata) = (now.saturating_add(Duration::from_nanos(self.adapted.count)), Vec::new());
        self.adapted.count += 1;
        self.adapted.explain(Some("mesh.retention"), || format!("a timestamp is {sentence}"));
        if record.metadata().iter().all(|(name, _)| *name != ORIGINAL_TIMESTAMP) {
            let sent = jiff::Timestamp::from_nanosecond(record.timestamp.as_nanos().into()).unwrap_or_default();
            put_metadata(&mut metadata, ORIGINAL_TIMESTAMP, &sent.to_string());
        }
        metadata.extend_from_slice(record.metadata);
        Some((arrival, metadata))
    }

    /// Returns the time that an adapted event with the id of its chunk has got before, unless that is before `oldest`.
    /// Otherwise returns `arrival`.
    pub fn first_arrival(
        &mut self,
        order: &Order,
        record: &RecordRef<'_>,
        arrival: Timestamp,
        oldest: Timestamp,
    ) -> Timestamp {
        let Some((_, id)) = record.metadata().into_iter().find(|(name, _)| *name == CHUNK_ID) else { return arrival };
        let (identity, content) = ((id, record.timestamp.as_nanos()), (record.metadata, record.line));
        let time = order.first_time(&identity, content, arrival.as_nanos(), oldest.as_nanos());
        self.given.push(time);
        Timestamp::from_nanos(time.nanos)
    }
}

/// The number of records with each doubt about their time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Doubts(BTreeMap<Doubt, u64>);

impl Doubts {
    /// Counts a record.
    pub fn add(&mut self, doubt: Doubt) {
        *self.0.entry(doubt).or_default() += 1;
    }

    /// Returns each doubt with its number of records.
    pub fn iter(&self) -> impl Iterator<Item = (Doubt, u64)> {
        self.0.iter().map(|(doubt, count)| (*doubt, *count))
    }
}

/// The records of one window.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// The hour that contains the timestamps of the records.
    pub window: Window,
    /// The encoded records, in the order of the request.
    pub chunks: Vec<Bytes>,
    /// Number of records in the chunks.
    pub record_count: u64,
}

/// The rejected records of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rejected {
    /// Number of rejected records.
    pub count: u64,
    /// Messages about the first rejected records, at most [`Rejected::SENTENCES_MAX`]. Each contains the stream and the
    /// reason. Records of the same stream with the same reason share one message.
    pub first: Vec<String>,
    /// Summary of the records whose timestamps are outside the time limits.
    pub untimely: Untimely,
    /// The names of the limits that records exceeded.
    pub limits: BTreeSet<&'static str>,
    /// Explanations that the caller adds to the messages.
    pub notes: Vec<String>,
    /// The [numbers](Accepted::numbers) of the records that were rejected after decoding.
    pub late: BTreeSet<u64>,
}

/// Records that were rejected because of their timestamps. If the node's clock is wrong, they may have been rejected by
/// mistake.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Untimely {
    /// The latest timestamp of the records that are too old.
    pub latest_old: Option<Timestamp>,
    /// Whether any record is too far in the future.
    pub has_future: bool,
}

impl Untimely {
    /// Returns whether some of these records might have been accepted if the node's clock were correct. `certain` is a
    /// time that has certainly passed, whatever the clock says. A record that is more than `past_max` older than this
    /// time is too old in any case.
    pub fn may_be_timely(&self, certain: Timestamp, past_max: Duration) -> bool {
        self.has_future || self.latest_old.is_some_and(|latest| latest >= certain.saturating_sub(past_max))
    }
}

impl Rejected {
    /// Maximum number of messages, which bounds the response to a client that sends only invalid records.
    pub const SENTENCES_MAX: usize = 10;

    /// Returns whether no record was rejected.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the text before the reasons in the message, which states the number of rejected records.
    pub fn heading(&self) -> String {
        let records = if self.count == 1 { "record was" } else { "records were" };
        format!("{} {records} rejected, all others were kept: ", self.count)
    }

    /// Counts a decoded record that is too old to be stored.
    fn add_old(&mut self, timestamp: Timestamp, sentence: &str) {
        self.untimely.latest_old = self.untimely.latest_old.max(Some(timestamp));
        match self.first.iter().any(|known| known == sentence) {
            true => self.count += 1,
            false => self.add(|| sentence.to_owned()),
        }
    }

    pub(crate) fn add(&mut self, sentence: impl FnOnce() -> String) {
        if self.first.len() < Self::SENTENCES_MAX {
            self.first.push(sentence());
        }
        self.count += 1;
    }
}

impl fmt::Display for Rejected {
    /// Writes the number of rejected records and the reasons for the first ones.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.heading(), self.first.join("; "))?;
        self.notes.iter().try_for_each(|note| write!(f, " {note}"))?;
        if self.first.len() == Self::SENTENCES_MAX { f.write_str("; there may be further reasons") } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_records_too_old_by_any_clock_are_certainly_untimely() {
        let day = Duration::from_secs(86_400);
        let certain = Timestamp::from_nanos(0).saturating_add(100 * day);
        let old = |days| Untimely { latest_old: Some(certain.saturating_sub(days * day)), has_future: false };
        for (untimely, expected) in [
            (old(8), false),
            (old(7), true),
            (Untimely { has_future: true, ..old(8) }, true),
            (Untimely::default(), false),
        ] {
            assert_eq!(untimely.may_be_timely(certain, 7 * day), expected, "{untimely:?}");
        }
    }
}
