//! Generates log entries in batches, and encodes them as pushes.

use std::collections::BTreeMap;

use logmesh_generate::{Generator, Kind, Stream};

use super::super::loki_push::{self, StreamBody};
use super::otlp;

/// The logs of some hosts, which take turns.
#[derive(Debug)]
pub(super) struct Batches {
    generators: Vec<Generator>,
    /// The time of the last entry.
    last_nanos: i64,
}

/// Entries that are sent together.
#[derive(Debug, Default)]
pub(super) struct Batch {
    /// The entries, each followed by a line break.
    pub(super) text: String,
    entries: Vec<Entry>,
}

/// The maximum size of a batch. The last entry can exceed the bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BatchLimit {
    pub(super) bytes: u64,
    pub(super) entries: u64,
}

#[derive(Debug)]
struct Entry {
    stream: Stream,
    nanos: i64,
    /// Where the entry ends in the text, without its line break.
    end: usize,
}

impl Batches {
    pub(super) fn new(generators: Vec<Generator>) -> Self {
        Self { generators, last_nanos: i64::MIN }
    }

    /// Generates the next entries. `time` returns the time for an entry after this number of bytes. No two entries get the
    /// same time, because equal entries would count as one.
    pub(super) fn next(&mut self, limit: BatchLimit, time: impl Fn(u64) -> i64) -> Batch {
        let mut batch = Batch::default();
        while batch.bytes() < limit.bytes && batch.len() < limit.entries {
            let nanos = time(batch.bytes()).max(self.last_nanos.saturating_add(1));
            let turn = batch.entries.len() % self.generators.len();
            let stream = self.generators[turn].next_entry(nanos, &mut batch.text);
            batch.entries.push(Entry { stream, nanos, end: batch.text.len() });
            batch.text.push('\n');
            self.last_nanos = nanos;
        }
        batch
    }
}

impl Batch {
    /// Returns the number of entries.
    pub(super) fn len(&self) -> u64 {
        self.entries.len() as u64
    }

    /// Returns the size of the entries with their line breaks.
    pub(super) fn bytes(&self) -> u64 {
        self.text.len() as u64
    }

    /// Returns the stream, the time in nanoseconds since 1970, and the text of each entry.
    pub(super) fn entries(&self) -> impl Iterator<Item = (Stream, i64, &str)> {
        let mut next = 0;
        self.entries.iter().map(move |Entry { stream, nanos, end }| {
            let start = std::mem::replace(&mut next, end + 1);
            (*stream, *nanos, &self.text[start..*end])
        })
    }

    /// Divides the entries among their hosts.
    pub(super) fn by_host(&self) -> Vec<Self> {
        let mut hosts: BTreeMap<u16, Self> = BTreeMap::new();
        for (stream, nanos, line) in self.entries() {
            let batch = hosts.entry(stream.host()).or_default();
            batch.entries.push(Entry { stream, nanos, end: batch.text.len() + line.len() });
            batch.text.extend([line, "\n"]);
        }
        hosts.into_values().collect()
    }

    /// Returns the body of a push, in the protocol for this kind of log.
    pub(super) fn encode(&self, kind: Kind) -> Vec<u8> {
        if kind == Kind::Otlp {
            return otlp::body(self.entries());
        }
        let mut streams: BTreeMap<Stream, StreamBody> = BTreeMap::new();
        for (stream, nanos, line) in self.entries() {
            let body = streams.entry(stream).or_insert_with(|| StreamBody::new(&labels(stream)));
            body.add(nanos, line.as_bytes());
        }
        loki_push::body(streams.values())
    }
}

/// Returns the labels with which a stream is pushed.
pub(super) fn labels(stream: Stream) -> Vec<(&'static str, String)> {
    let mut labels = stream.labels();
    labels.push(("job", "generate".to_owned()));
    labels
}
