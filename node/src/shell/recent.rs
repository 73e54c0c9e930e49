//! A cache of this node's latest batches, so that sending them to peers does not read the store.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use logmesh_protocol::batch::BatchFrame;
use logmesh_protocol::id::BatchId;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_store::Stored;
use parking_lot::Mutex;

/// The bodies of the latest batches, up to [`RECENT_BYTES_MAX`] in total and for [`AGE_MAX`]. The oldest are dropped first.
#[derive(Debug, Default)]
pub(super) struct Recent(Mutex<Kept>);

#[derive(Debug, Default)]
struct Kept {
    bodies: BTreeMap<(SegmentId, u32), (BatchId, Bytes)>,
    order: VecDeque<(Instant, (SegmentId, u32))>,
    bytes: usize,
}

impl Recent {
    /// Adds a batch.
    pub(super) fn keep(&self, stored: &Stored) {
        let Some(body) = &stored.body else { return };
        let mut kept = self.0.lock();
        let place = (stored.segment, stored.seq);
        kept.bytes += body.len();
        kept.order.push_back((Instant::now(), place));
        kept.bodies.insert(place, (stored.entry.id, body.clone()));
        while kept.bytes > RECENT_BYTES_MAX && kept.forget_oldest() {}
    }

    /// Drops the batches that have been kept for [`AGE_MAX`].
    pub(super) fn forget_old(&self, now: Instant) {
        let mut kept = self.0.lock();
        while kept.order.front().is_some_and(|(at, _)| now.duration_since(*at) >= AGE_MAX) {
            kept.forget_oldest();
        }
    }

    /// Returns the frames of all `seqs`, or `None` if the cache lacks one of them.
    pub(super) fn frames(&self, segment: &SegmentId, seqs: &SeqSet) -> Option<Vec<BatchFrame>> {
        let kept = self.0.lock();
        let frame = |seq| {
            let (id, body) = kept.bodies.get(&(*segment, seq))?;
            Some(BatchFrame { segment: *segment, seq, id: *id, body: body.clone() })
        };
        seqs.iter().map(frame).collect()
    }
}

impl Kept {
    /// Returns false if there is no batch.
    fn forget_oldest(&mut self) -> bool {
        let Some((_, oldest)) = self.order.pop_front() else { return false };
        self.bytes -= self.bodies.remove(&oldest).map_or(0, |(_, body)| body.len());
        true
    }
}

/// How long a batch is kept. Peers that are up get it within milliseconds.
const AGE_MAX: Duration = Duration::from_secs(3);
/// Maximum total size of the bodies. Twice the bytes that can be sent to a peer without its confirmation
/// (`push_window_bytes` in [`logmesh_protocol::config::Config`]).
const RECENT_BYTES_MAX: usize = 16 << 20;
