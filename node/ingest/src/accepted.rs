//! The result of decoding a request: the accepted records, encoded in chunks and grouped by window, and the reasons for
//! rejecting others.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use logmesh_base::segment::Window;
use logmesh_base::time::Timestamp;

use crate::adapted::Adapted;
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
    pub fn add_old(&mut self, timestamp: Timestamp, sentence: &str) {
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
