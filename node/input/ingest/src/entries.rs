//! Shared by the protocols that have no streams of their own: syslog, GELF, Forward, Elasticsearch and CloudEvents.
//! Their decoders turn each message into an [`Entry`].

mod document;
#[cfg(test)]
mod tests;

use logmesh_base::time::Timestamp;
use serde::Serialize;

pub(crate) use self::document::label_of;
use crate::accepted::{Accepted, Doubts, Rejected};
use crate::body::BodyError;
use crate::collector::{RecordCollector, Restamp};
use crate::labels::is_name;
use crate::limits::Limits;
use crate::metadata::{Metadata, SURPLUS_ENTRIES_MAX};
use crate::order::{GivenTime, Order};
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

impl Arrival<'_> {
    fn is_timely(&self, nanos: i64) -> bool {
        let Self { limits, now, .. } = self;
        (now.saturating_sub(limits.past_max)..=now.saturating_add(limits.future_max))
            .contains(&Timestamp::from_nanos(nanos))
    }
}

/// A decoded message.
#[derive(Clone, Debug, Default)]
pub(crate) struct Entry {
    labels: Vec<(&'static str, String)>,
    pub(crate) nanos: Option<i64>,
    /// The id that the sender repeats when it sends the entry again.
    pub(crate) id: Option<Id>,
    /// Why the time may be wrong or is missing.
    pub(crate) doubt: Option<Doubt>,
    /// The fields of a document.
    sent: Vec<SentField>,
    /// The fields of the protocol. They keep their names if a document has the same.
    pub(crate) metadata: Vec<(String, String)>,
    pub(crate) line: String,
    metadata_bytes: usize,
    /// Whether the fields would have to be cut or joined to fit into the metadata.
    pub(crate) overflows: bool,
}

/// Tells an entry from an equal one, and stays the same when it is sent again.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Id {
    pub(crate) name: String,
    /// The place among the entries that share the name.
    pub(crate) index: u64,
    /// Whether the time and the metadata already tell the entry from others, so that all nodes store it alike.
    pub(crate) is_stored: bool,
}

impl Id {
    /// Returns an id that the metadata of its entry has.
    pub(crate) fn stored(name: &str) -> Self {
        Self { name: name.to_owned(), index: 0, is_stored: true }
    }
}

#[derive(Clone, Debug)]
struct SentField {
    name: String,
    /// The keys that lead to the field, if they differ from its name.
    path: Option<String>,
    value: String,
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

    /// Adds a field of the protocol to the metadata unless its value is empty. Sets [`Entry::overflows`] if it does not
    /// fit.
    pub(crate) fn field(&mut self, limits: &Limits, name: &str, value: &str) {
        if self.count_field(limits, name, value) {
            self.metadata.push((name.to_owned(), value.to_owned()));
        }
    }

    /// Like [`Entry::field`], for a field that a document has at `path`.
    fn sent_field(&mut self, limits: &Limits, name: &str, path: &str, value: &str) {
        if self.count_field(limits, name, value) {
            let path = (path != name).then(|| path.to_owned());
            self.sent.push(SentField { name: name.to_owned(), path, value: value.to_owned() });
        }
    }

    /// Returns whether the field should be kept.
    fn count_field(&mut self, limits: &Limits, name: &str, value: &str) -> bool {
        if value.is_empty() {
            return false;
        }
        let count = self.sent.len() + self.metadata.len();
        self.metadata_bytes += NAME_PREFIX_BYTES + name.len() + value.len();
        self.overflows |= name.is_empty()
            || count + MARKS_MAX >= limits.metadata_entries_max
            || self.metadata_bytes + MARKS_BYTES_MAX > limits.metadata_bytes_max;
        count < limits.metadata_entries_max + SURPLUS_ENTRIES_MAX
    }

    /// Removes the field that a document has under exactly this key, if `read` accepts its value.
    pub(crate) fn take_sent<T>(&mut self, key: &str, read: impl Fn(&str) -> Option<T>) -> Option<T> {
        let mut fields = self.sent.iter().enumerate().filter(|(_, field)| field.name == key && field.path.is_none());
        let (at, value) = fields.find_map(|(at, field)| Some((at, read(&field.value)?)))?;
        self.sent.remove(at);
        Some(value)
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
    collector: RecordCollector<'a>,
    metadata: Metadata,
    arrival: Arrival<'a>,
    job: &'static str,
    doubts: Doubts,
    given: Vec<GivenTime>,
}

impl<'a> Entries<'a> {
    /// Starts a push whose streams have the label `job`. Records outside the time limits get the current time.
    pub(crate) fn new(arrival: Arrival<'a>, job: &'static str) -> Self {
        let collector = RecordCollector::new(arrival.limits, arrival.now).restamping(Restamp::Always);
        let metadata = Metadata::new(arrival.limits);
        Self { collector, metadata, arrival, job, doubts: Doubts::default(), given: Vec::new() }
    }

    /// Sets which records get the current time.
    pub(crate) fn restamping(self, restamp: Restamp) -> Self {
        Self { collector: self.collector.restamping(restamp), ..self }
    }

    /// Makes the result have [`Accepted::numbers`].
    pub(crate) fn numbered(self) -> Self {
        Self { collector: self.collector.numbered(), ..self }
    }

    /// Adapts an entry to the limits and pushes it.
    pub(crate) fn push_adapted(&mut self, mut entry: Entry) -> Result<(), BodyError> {
        entry.labels.push(("job", self.job.to_owned()));
        entry.labels.sort_unstable();
        let nanos = self.time_of(&entry);
        if let Some(doubt) = entry.doubt {
            self.doubts.add(doubt);
        }
        let pairs = || Ok(entry.labels.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect());
        let stream = self.collector.stream_of(format!("{:?}", entry.labels).into_bytes(), pairs);
        self.metadata.clear();
        for SentField { name, path, value } in &entry.sent {
            match path {
                Some(path) => self.metadata.put_as(name, path, value),
                None => self.metadata.put(name, value),
            }
        }
        for (name, value) in &entry.metadata {
            if is_name(name) { self.metadata.put_own(name, value) } else { self.metadata.put(name, value) }
        }
        self.collector.push(stream, nanos, &self.metadata, &entry.line)
    }

    /// Returns a time that keeps an entry apart from equal ones. An entry that is sent again with its id gets the same time.
    fn time_of(&mut self, entry: &Entry) -> i64 {
        let Arrival { limits, now, order } = self.arrival;
        self.collector.set_first_arrival(None);
        let (arrival, refined) = (self.collector.time_of_arrival(), |nanos| order.refine(&entry.labels, nanos));
        let Some(id) = &entry.id else { return entry.nanos.map_or(arrival, refined) };
        let oldest = now.saturating_sub(limits.past_max).as_nanos();
        let mut first = |nanos| {
            // With `keeps_whole`, rules may yet remove a part of the content.
            let content = (&entry.labels, &entry.line);
            let identity = (id, entry.nanos, entry.line.len(), (!limits.keeps_whole).then_some(content));
            let time = order.first_time(&identity, content, nanos, oldest);
            self.given.push(time);
            time.nanos
        };
        match entry.nanos {
            None => first(arrival),
            Some(nanos) if !self.arrival.is_timely(nanos) => {
                self.collector.set_first_arrival(Some(first(arrival)));
                nanos
            }
            Some(nanos) if id.is_stored || nanos % 1000 != 0 => nanos,
            Some(nanos) => first(refined(nanos)),
        }
    }

    /// Returns the records that were rejected so far.
    pub(crate) fn rejected(&mut self) -> &mut Rejected {
        self.collector.rejected()
    }

    pub(crate) fn finish(self) -> Accepted {
        Accepted { doubts: self.doubts, given: self.given, ..self.collector.finish() }
    }
}

/// Metadata entries reserved for the marks of an adapted record.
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
