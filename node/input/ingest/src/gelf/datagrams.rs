//! Joins and decompresses the datagrams of GELF over UDP.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::compression;
use crate::body::decompress;
use crate::limits::Limits;

/// The messages of one socket whose chunks have not all arrived.
#[derive(Debug)]
pub struct Datagrams {
    partial: BTreeMap<MessageId, Partial>,
    deadlines: BTreeSet<(Instant, MessageId)>,
    bytes: usize,
    limits: Limits,
    /// Number of messages that were dropped because chunks were missing. The caller may reset it.
    pub incomplete: u64,
}

type MessageId = (IpAddr, [u8; 8]);

#[derive(Debug)]
struct Partial {
    deadline: Instant,
    count: u8,
    chunks: BTreeMap<u8, Vec<u8>>,
}

impl Default for Datagrams {
    fn default() -> Self {
        let limits = Limits { body_bytes_max: MESSAGE_BYTES_MAX, ..Limits::default() };
        Self { partial: BTreeMap::new(), deadlines: BTreeSet::new(), bytes: 0, limits, incomplete: 0 }
    }
}

impl Datagrams {
    /// Returns the message that a datagram completes, or the reason why it is invalid.
    pub fn receive(&mut self, now: Instant, sender: IpAddr, datagram: &[u8]) -> Result<Option<Bytes>, &'static str> {
        self.expire(now);
        let message = match datagram.strip_prefix(CHUNK_MAGIC) {
            Some(chunk) => self.join(now, sender, chunk)?,
            None => Some(datagram.to_vec()),
        };
        let Some(message) = message else { return Ok(None) };
        let message = decompress(compression(&message), message.into(), &self.limits);
        // The copy has no spare capacity, so its length tells a queue how much memory it holds.
        message
            .map(|message| Some(Bytes::copy_from_slice(&message)))
            .map_err(|_| "a message cannot be decompressed, or has more than 1 MiB")
    }

    /// Drops the messages that are overdue, and the oldest ones beyond the memory limit.
    pub fn expire(&mut self, now: Instant) {
        while let Some(&(deadline, id)) = self.deadlines.first()
            && (deadline <= now || self.bytes > PARTIAL_BYTES_MAX)
        {
            self.remove(id);
            self.incomplete += 1;
        }
    }

    fn join(&mut self, now: Instant, sender: IpAddr, chunk: &[u8]) -> Result<Option<Vec<u8>>, &'static str> {
        let Some((id, [number, count @ 1..=CHUNKS_MAX, content @ ..])) = chunk.split_first_chunk() else {
            return Err("a chunk has an invalid header");
        };
        let id = (sender, *id);
        if number >= count || self.partial.get(&id).is_some_and(|partial| partial.count != *count) {
            return Err("a chunk has an invalid number");
        }
        let new = Partial { deadline: now + CHUNKS_TIMEOUT, count: *count, chunks: BTreeMap::new() };
        let partial = self.partial.entry(id).or_insert(new);
        self.deadlines.insert((partial.deadline, id));
        partial.chunks.entry(*number).or_insert_with(|| {
            self.bytes += content.len() + CHUNK_OVERHEAD_BYTES;
            content.to_vec()
        });
        let is_complete = partial.chunks.len() == usize::from(*count);
        Ok(is_complete.then(|| self.remove(id).concat()))
    }

    /// Forgets a message and returns its chunks in order.
    fn remove(&mut self, id: MessageId) -> Vec<Vec<u8>> {
        let partial = self.partial.remove(&id).expect("callers name only known messages");
        self.deadlines.remove(&(partial.deadline, id));
        self.bytes -= partial.chunks.values().map(|chunk| chunk.len() + CHUNK_OVERHEAD_BYTES).sum::<usize>();
        partial.chunks.into_values().collect()
    }
}

const CHUNK_MAGIC: &[u8] = &[0x1e, 0x0f];
/// Maximum chunks of a message, from the specification.
const CHUNKS_MAX: u8 = 128;
/// All chunks of a message must arrive within this time, from the specification.
const CHUNKS_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum bytes of a decompressed message: 128 chunks of the usual maximum of 8 KiB. Larger messages are dropped.
const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// Maximum memory of all incomplete messages. At the limit, the oldest one is dropped.
const PARTIAL_BYTES_MAX: usize = 16 << 20;
/// Estimated memory of a chunk besides its content.
const CHUNK_OVERHEAD_BYTES: usize = 512;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{any, proptest};

    use super::*;
    use crate::sample::{SENDER, gzip};

    fn chunk(id: u64, number: u8, count: u8, content: &[u8]) -> Vec<u8> {
        [CHUNK_MAGIC, &id.to_be_bytes(), &[number, count], content].concat()
    }

    #[test]
    fn chunks_may_be_reordered_and_repeated() {
        let (mut datagrams, now, packed) = (Datagrams::default(), Instant::now(), gzip(b"{}"));
        let (first, second) = (chunk(1, 0, 2, &packed[..9]), chunk(1, 1, 2, &packed[9..]));
        assert_eq!(datagrams.receive(now, SENDER, &second), Ok(None));
        assert_eq!(datagrams.receive(now, SENDER, &second), Ok(None));
        assert_eq!(datagrams.receive(now, [10, 0, 0, 2].into(), &first), Ok(None));
        assert_eq!(datagrams.receive(now, SENDER, &first), Ok(Some("{}".into())));
    }

    #[test]
    fn memory_is_bounded_and_every_drop_is_counted() {
        let (mut datagrams, now) = (Datagrams::default(), Instant::now());
        for id in 0..1000 {
            datagrams.receive(now, SENDER, &chunk(id, 0, 2, &[0; 60_000])).unwrap();
            assert!(datagrams.bytes < PARTIAL_BYTES_MAX + 65_536);
        }
        datagrams.expire(now + CHUNKS_TIMEOUT);
        assert_eq!((datagrams.incomplete, datagrams.bytes), (1000, 0));
        assert!(datagrams.receive(now, SENDER, &gzip(&vec![0; MESSAGE_BYTES_MAX + 1])).is_err());
    }

    proptest! {
        #[test]
        fn no_chunks_cause_a_panic_or_a_leak(chunks in vec((0..3u64, 0..4u8, 0..4u8, vec(any::<u8>(), 0..9)), 0..30)) {
            let (mut datagrams, now) = (Datagrams::default(), Instant::now());
            for (id, number, count, content) in chunks {
                _ = datagrams.receive(now, SENDER, &chunk(id, number, count, &content));
                _ = datagrams.receive(now, SENDER, &[CHUNK_MAGIC, &content].concat());
            }
            datagrams.expire(now + CHUNKS_TIMEOUT);
            assert_eq!((datagrams.partial.len(), datagrams.bytes), (0, 0));
        }
    }
}
