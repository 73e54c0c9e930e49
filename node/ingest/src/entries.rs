//! Shared by the protocols that have no streams of their own: syslog, GELF, Forward, Elasticsearch and CloudEvents.
//! Their decoders turn each message into an [`Entry`].

mod document;
#[cfg(test)]
mod tests;

use logmesh_protocol::time::Timestamp;

use crate::accepted::{Accepted, Doubts};
use crate::body::BodyError;
use crate::limits::Limits;
use crate::order::Order;
use crate::records::Records;
use crate::timestamps::Doubt;

/// The circumstances under which messages are decoded.
#[derive(Clone, Copy, Debug)]
pub struct Arrival<'a> {
    /// The limits of the tenant.
    pub limits: &'a Limits,
    /// The current time. Messages without a timestamp get it.
    pub now: Timestamp,
    /// The order of the tenant's earlier records.
    pub order: &'a Order,
}

/// A decoded message.
#[derive(Clone, Debug, Default)]
pub(crate) struct Entry {
    labels: Vec<(&'static str, String)>,
    pub(crate) nanos: Option<i64>,
    /// Why the time may be wrong or is missing.
    pub(crate) doubt: Option<Doubt>,
    pub(crate) metadata: Vec<(String, String)>,
    pub(crate) line: String,
    metadata_bytes: usize,
    /// Whether some fields did not fit into the metadata.
    pub(crate) overflows: bool,
}

impl Entry {
    /// Returns an entry with only a line.
    pub(crate) fn plain(line: impl Into<String>) -> Self {
        Self { line: line.into(), ..Self::default() }
    }

    /// Sets a label and returns true, unless the label exists or the value is empty or too long.
    pub(crate) fn try_label(&mut self, limits: &Limits, name: &'static str, value: &str) -> bool {
        let fits = (1..=limits.label_value_bytes_max).contains(&value.len())
            && self.labels.iter().all(|(other, _)| *other != name);
        if fits {
            self.labels.push((name, value.to_owned()));
        }
        fits
    }

    /// Sets a label. A value that cannot be the label becomes metadata.
    pub(crate) fn label(&mut self, limits: &Limits, name: &'static str, value: &str) {
        if !self.try_label(limits, name, value) {
            self.field(limits, name, value);
        }
    }

    /// Adds a field to the metadata unless its value is empty. Sets [`Entry::overflows`] if it does not fit.
    pub(crate) fn field(&mut self, limits: &Limits, name: &str, value: &str) {
        if value.is_empty() {
            return;
        }
        let bytes = self.metadata_bytes + NAME_PREFIX_BYTES + name.len() + value.len();
        let is_full = self.metadata.len() + MARKS_MAX >= limits.metadata_entries_max;
        if name.is_empty() || is_full || bytes + MARKS_BYTES_MAX > limits.metadata_bytes_max {
            self.overflows = true;
            return;
        }
        self.metadata_bytes = bytes;
        self.metadata.push((name.to_owned(), value.to_owned()));
    }

    /// Stores the whole message as the line, instead of its fields as metadata.
    pub(crate) fn keep_whole(&mut self, message: &str) {
        *self = Self {
            labels: std::mem::take(&mut self.labels),
            nanos: self.nanos,
            doubt: self.doubt,
            ..Self::plain(message)
        };
    }

    /// Adds the name of a syslog severity (RFC 5424, section 6.2.1), and the nearest level that queries know.
    pub(crate) fn severity(&mut self, limits: &Limits, number: u8) {
        let (severity, level) = SEVERITIES[usize::from(number % 8)];
        self.field(limits, "level", level);
        self.field(limits, "severity", severity);
    }
}

/// The entries of one push.
pub(crate) struct Entries<'a> {
    pub(crate) records: Records<'a>,
    arrival: Arrival<'a>,
    job: &'static str,
    count: i64,
    doubts: Doubts,
}

impl<'a> Entries<'a> {
    /// Starts a push whose streams have the label `job`.
    pub(crate) fn new(arrival: Arrival<'a>, job: &'static str) -> Self {
        Self { records: Records::new(arrival.limits, arrival.now), arrival, job, count: 0, doubts: Doubts::default() }
    }

    /// Accepts or rejects an entry.
    pub(crate) fn push(&mut self, mut entry: Entry) -> Result<(), BodyError> {
        entry.labels.push(("job", self.job.to_owned()));
        entry.labels.sort_unstable();
        let nanos = match entry.nanos {
            Some(nanos) => self.arrival.order.refine(&entry.labels, nanos),
            None => self.arrival.now.as_nanos().saturating_add(self.count),
        };
        self.count += 1;
        if let Some(doubt) = entry.doubt {
            self.doubts.add(doubt);
        }
        let stream = self.records.stream(&entry.labels);
        self.records.push(stream, Timestamp::from_nanos(nanos), &entry.metadata, &entry.line)
    }

    /// Adapts an entry to the limits and pushes it, for protocols that cannot report a rejection. Cuts a long line,
    /// replaces a timestamp outside the limits by the current time, and marks both in the metadata.
    pub(crate) fn push_adapted(&mut self, mut entry: Entry) -> Result<(), BodyError> {
        let Arrival { limits, now, .. } = self.arrival;
        if entry.line.len() > limits.line_bytes_max {
            let end = (0..=limits.line_bytes_max).rfind(|end| entry.line.is_char_boundary(*end));
            entry.line.truncate(end.unwrap_or(0));
            entry.metadata.push(("truncated".to_owned(), "true".to_owned()));
        }
        let timely =
            now.saturating_sub(limits.past_max).as_nanos().max(0)..now.saturating_add(limits.future_max).as_nanos();
        if let Some(nanos) = entry.nanos.take_if(|nanos| !timely.contains(nanos)) {
            let sent = jiff::Timestamp::from_nanosecond(nanos.into()).unwrap_or_default();
            entry.metadata.push(("original_timestamp".to_owned(), sent.to_string()));
        }
        self.push(entry)
    }

    pub(crate) fn finish(self) -> Accepted {
        Accepted { doubts: self.doubts, ..self.records.finish() }
    }
}

/// Metadata entries reserved for the marks of [`Entries::push_adapted`].
const MARKS_MAX: usize = 2;
/// Metadata bytes reserved for these marks.
const MARKS_BYTES_MAX: usize = 64;
/// Length of the prefix that a name gets if it begins with a digit.
const NAME_PREFIX_BYTES: usize = "key_".len();
const SEVERITIES: [(&str, &str); 8] = [
    ("emerg", "fatal"),
    ("alert", "critical"),
    ("crit", "critical"),
    ("err", "error"),
    ("warning", "warn"),
    ("notice", "info"),
    ("info", "info"),
    ("debug", "debug"),
];
