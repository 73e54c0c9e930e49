//! Reads and changes decoded records. It works on chunks, so no protocol can bypass it.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use logmesh_ingest::moved::{MOVED_LABELS, as_sent};
use logmesh_ingest::{Accepted, BodyError, Limits};
use logmesh_protocol::record::{Chunk, ChunkWriter, Labels};
use logmesh_runtime::limits::Arrival;

use crate::rules::Content;

/// A change of records.
pub(super) trait Edit {
    /// The result of [`Edit::stream`] that the records of the stream need.
    type Stream;

    /// Returns the new labels of a stream.
    fn stream(&self, labels: Labels) -> (Labels, Self::Stream);

    /// Like [`Edit::stream`], for the records of a stream that were `sent` with further labels.
    fn stream_as_sent(&self, labels: Labels, _sent: &Labels) -> (Labels, Self::Stream) {
        self.stream(labels)
    }

    /// Returns the new content of a record, or `None` to drop it.
    fn record<'r>(&mut self, stream: &Self::Stream, content: Content<'r>) -> Option<Content<'r>>;
}

/// Applies `edit` to all records. Fails if they grow beyond `limits.chunks_bytes_max`.
pub(super) fn rewrite(accepted: &mut Accepted, limits: &Limits, edit: &mut impl Edit) -> Result<(), BodyError> {
    let mut output = Output { limits, chunks: Vec::new(), records: 0, lines_bytes: 0, chunks_bytes: 0 };
    for group in &mut accepted.groups {
        let records_before = output.records;
        let mut unnumbered = VecDeque::new();
        let numbers = accepted.numbers.get_mut(&group.window).unwrap_or(&mut unnumbered);
        group.chunks.drain(..).try_for_each(|chunk| output.add(&chunk, numbers, edit))?;
        (group.chunks, group.record_count) = (std::mem::take(&mut output.chunks), output.records - records_before);
    }
    accepted.groups.retain(|group| group.record_count > 0);
    (accepted.record_count, accepted.lines_bytes) = (output.records, output.lines_bytes);
    Ok(())
}

/// The new chunks of one group, and the totals of all groups.
struct Output<'a> {
    limits: &'a Limits,
    chunks: Vec<Bytes>,
    records: u64,
    lines_bytes: u64,
    chunks_bytes: usize,
}

impl Output<'_> {
    /// Moves the `numbers` of the records that stay from the front to the back.
    fn add(&mut self, bytes: &[u8], numbers: &mut VecDeque<u64>, edit: &mut impl Edit) -> Result<(), BodyError> {
        let chunk = Chunk::decode(bytes).expect(VALID);
        let stored = Vec::from_iter(chunk.streams.iter().map(|labels| Labels::from_bytes(labels).expect(VALID)));
        let is_marked = Vec::from_iter(stored.iter().map(|labels| labels.value(MOVED_LABELS).is_some()));
        let streams = stored.iter().map(|labels| edit.stream(labels.clone()));
        let mut streams: Vec<_> = streams.map(|(labels, stream)| (labels.to_bytes(), stream, None)).collect();
        let mut writer = ChunkWriter::with_capacity(bytes.len());
        for record in chunk.records().map(|record| record.expect(VALID)) {
            let (at, number) = (record.stream as usize, numbers.pop_front());
            if let Some(sent) = is_marked[at].then(|| as_sent(&stored[at], record.metadata)).flatten()
                && streams[at].2.as_ref() != Some(&sent)
            {
                let (labels, stream) = edit.stream_as_sent(stored[at].clone(), &sent);
                streams[at] = (labels.to_bytes(), stream, Some(sent));
            }
            let (labels, stream, _) = &streams[at];
            let line = str::from_utf8(record.line).expect(VALID).into();
            let sent = Content { timestamp: record.timestamp, metadata: record.metadata.into(), line };
            let Some(Content { metadata, line, .. }) = edit.record(stream, sent) else { continue };
            numbers.extend(number);
            if writer.bytes_len() + labels.len() + metadata.len() + line.len() > self.limits.chunk_bytes_max {
                self.close(std::mem::take(&mut writer))?;
            }
            let at = writer.stream(labels);
            writer.push(at, record.timestamp, &metadata, &line);
        }
        self.close(writer)
    }

    fn close(&mut self, writer: ChunkWriter) -> Result<(), BodyError> {
        if writer.record_count() == 0 {
            return Ok(());
        }
        self.records += u64::from(writer.record_count());
        self.lines_bytes += writer.lines_bytes() as u64;
        self.chunks_bytes += writer.bytes_len();
        self.chunks.push(writer.finish().into());
        self.limits.check_chunks(self.chunks_bytes)
    }
}

/// Returns the size of each stream, in the order of the chunks.
pub(super) fn arrivals(accepted: &Accepted) -> Vec<Arrival> {
    let (mut arrivals, mut indexes) = (Vec::new(), HashMap::new());
    for chunk in accepted.groups.iter().flat_map(|group| &group.chunks) {
        let chunk = Chunk::decode(chunk).expect(VALID);
        let mut add = |labels| {
            arrivals.push(Arrival { labels: Labels::from_bytes(labels).expect(VALID), bytes: 0, records: 0 });
            arrivals.len() - 1
        };
        let streams: Vec<usize> =
            chunk.streams.iter().map(|labels| *indexes.entry(*labels).or_insert_with(|| add(labels))).collect();
        for record in chunk.records().map(|record| record.expect(VALID)) {
            let arrival = &mut arrivals[streams[record.stream as usize]];
            arrival.bytes += (record.line.len() + record.metadata.len()) as u64;
            arrival.records += 1;
        }
    }
    arrivals
}

const VALID: &str = "decoders write valid chunks";
