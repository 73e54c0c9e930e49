//! Reads the batches of one request from the store.

use bytes::Bytes;
use logmesh_api::forwarding::BATCHES_MAX;
use logmesh_protocol::batch::{Batch, encode_written};
use logmesh_protocol::forwarding::{Batches, Outbox, Sent};
use logmesh_protocol::record::ChunkWriter;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_store::{ReadError, Store, pack, unpack_unknown};

/// The batches of a request.
#[derive(Default)]
pub(super) struct Request {
    pub(super) sent: Vec<Sent>,
    pub(super) bodies: Vec<Bytes>,
    pub(super) bytes: usize,
    unpacked_bytes: usize,
    /// Whether further batches did not fit.
    pub(super) is_full: bool,
    /// The batches that are lost.
    pub(super) damaged: Batches,
    /// The batches that cannot be read now.
    pub(super) unread: Batches,
}

impl Request {
    /// Reads the first of the due batches: at least one, and as many as fit into `bytes_max` and the other limits.
    pub(super) fn read(store: &Store, outbox: &Outbox, bytes_max: usize) -> Self {
        let due = outbox.due();
        let mut request = Self { is_full: due.len() > SEGMENTS_MAX, ..Self::default() };
        for (segment, seqs) in due.iter().take(SEGMENTS_MAX) {
            let Ok((chosen, has_rest)) = request.choose(store, segment, seqs, bytes_max) else {
                add(&mut request.unread, *segment, seqs);
                continue;
            };
            let read = store.frames(segment, &chosen, usize::MAX).unwrap_or_default();
            let found: SeqSet = read.frames.iter().map(|frame| frame.seq).collect();
            add(&mut request.unread, *segment, &chosen.difference(&found).difference(&read.damaged));
            add(&mut request.damaged, *segment, &read.damaged);
            for frame in read.frames {
                let mut sent = outbox.to_send(frame.segment, frame.seq);
                let part = sent.records.as_ref().and_then(|records| part_of(&frame.body, records));
                sent.records.take_if(|_| part.is_none());
                request.sent.push(sent);
                request.bodies.push(part.unwrap_or(frame.body));
            }
            if has_rest {
                request.is_full = true;
                break;
            }
        }
        request
    }

    /// Returns the batches whose indexes `select` accepts.
    pub(super) fn batches(&self, select: impl Fn(u32) -> bool) -> Batches {
        let mut batches = Batches::new();
        for (_, sent) in (0..).zip(&self.sent).filter(|(at, _)| select(*at)) {
            batches.entry(sent.segment).or_default().insert(sent.seq);
        }
        batches
    }

    /// Counts the first of `seqs` that still fit. Returns them, and whether others are left.
    fn choose(
        &mut self,
        store: &Store,
        segment: &SegmentId,
        seqs: &SeqSet,
        bytes_max: usize,
    ) -> Result<(SeqSet, bool), ReadError> {
        let mut count = self.sent.len();
        for range in seqs.ranges() {
            let end = range.end.min(range.start.saturating_add(BATCHES_MAX as u32 + 1));
            for (seq, entry) in store.ledger_within(segment, range.start..end)? {
                let (bytes, unpacked) =
                    (self.bytes + entry.size_bytes as usize, self.unpacked_bytes + entry.raw_bytes as usize);
                if count == BATCHES_MAX || (count > 0 && (bytes > bytes_max || unpacked > UNPACKED_BYTES_MAX)) {
                    return Ok((seqs.intersection(&SeqSet::from_range(0..seq)), true));
                }
                (self.bytes, self.unpacked_bytes, count) = (bytes, unpacked, count + 1);
            }
        }
        Ok((seqs.clone(), false))
    }
}

/// Returns a compressed batch with only these records. `None` if an erasure has changed their indexes.
fn part_of(body: &[u8], records: &SeqSet) -> Option<Bytes> {
    let whole = unpack_unknown(body).ok()?;
    let batch = Batch::decode(&whole).ok().filter(|batch| batch.notes.erased.is_none())?;
    let all = batch.chunks.iter().flat_map(|chunk| chunk.records().map(move |record| (chunk, record)));
    let mut writer = ChunkWriter::new();
    for (_, (chunk, record)) in (0..).zip(all).filter(|(at, _)| records.contains(*at)) {
        let record = record.ok()?;
        let stream = writer.stream(chunk.streams[record.stream as usize]);
        writer.push_bytes(stream, record.timestamp, record.metadata, record.line);
    }
    Some(pack(&encode_written(&batch.notes, &batch.segment, batch.seq, batch.tenant, vec![writer])))
}

fn add(batches: &mut Batches, segment: SegmentId, seqs: &SeqSet) {
    if !seqs.is_empty() {
        let known = batches.entry(segment).or_default();
        *known = known.union(seqs);
    }
}

/// Maximum size of the batches of a request, unless it has only one. Proxies often refuse more than 1 MiB.
pub(super) const BYTES_MAX: usize = 900 << 10;
/// The same before compression. After a lost answer, a second member can get these records, too. They are fewer than the
/// 100,000 duplicates that a query can subtract.
const UNPACKED_BYTES_MAX: usize = 2 << 20;
/// Maximum segments of a request. Members limit the hours of a push.
const SEGMENTS_MAX: usize = 64;
