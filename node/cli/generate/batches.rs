//! Generates log entries in batches, and encodes them as pushes.

use std::collections::BTreeMap;

use logmesh_generate::{Generator, Stream};

use super::super::loki_push::{self, StreamBody};

/// The logs of one host.
#[derive(Debug)]
pub(super) struct Batches {
    generator: Generator,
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
    pub(super) fn new(generator: Generator) -> Self {
        Self { generator, last_nanos: i64::MIN }
    }

    /// Generates the next entries. `time` returns the time for an entry after this number of bytes. No two entries get the
    /// same time, because equal entries would count as one.
    pub(super) fn next(&mut self, limit: BatchLimit, time: impl Fn(u64) -> i64) -> Batch {
        let mut batch = Batch::default();
        while batch.bytes() < limit.bytes && batch.len() < limit.entries {
            let nanos = time(batch.bytes()).max(self.last_nanos.saturating_add(1));
            let stream = self.generator.next_entry(nanos, &mut batch.text);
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

    /// Returns the body of a push.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut streams: BTreeMap<Stream, StreamBody> = BTreeMap::new();
        let mut start = 0;
        for Entry { stream, nanos, end } in &self.entries {
            let body = streams.entry(*stream).or_insert_with(|| {
                let mut labels = stream.labels();
                labels.push(("job", "generate".to_owned()));
                StreamBody::new(&labels)
            });
            body.add(*nanos, &self.text.as_bytes()[start..*end]);
            start = end + 1;
        }
        loki_push::body(streams.values())
    }
}
