//! Sends envelopes to other members, and counts them by kind.

use std::sync::Arc;
use std::time::{Duration, Instant};

use logmesh_net::{Frame, Net};
use logmesh_protocol::envelope::Envelope;
use logmesh_protocol::id::NodeId;
use logmesh_runtime::metrics::{FrameKind, Metrics};

/// Sends envelopes. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Sender {
    net: Arc<Net>,
    metrics: Arc<Metrics>,
}

impl Sender {
    /// Returns a sender that uses `net`.
    pub(crate) fn new(net: Arc<Net>, metrics: Arc<Metrics>) -> Self {
        Self { net, metrics }
    }

    /// Waits until little is queued for a member, so that repair leaves room for pushes. Gives up after [`ROOM_WAIT_MAX`].
    pub(crate) async fn wait_for_room(&self, to: NodeId) {
        let began = Instant::now();
        while self.net.queued_bytes(to) > REPAIR_QUEUE_BYTES && began.elapsed() < ROOM_WAIT_MAX {
            tokio::time::sleep(ROOM_PAUSE).await;
        }
    }

    /// Queues an envelope for a member. Returns false if the queue is full or there is no connection; the state machine
    /// then retries.
    pub(crate) fn send(&self, to: NodeId, envelope: Envelope) -> bool {
        let kind = match &envelope {
            Envelope::Message(_) | Envelope::Duties(_) => FrameKind::Message,
            Envelope::Batches(_) => FrameKind::Batches,
            Envelope::Extent(..) => FrameKind::Extent,
        };
        let (head, bodies) = envelope.encode();
        let frame = Frame { head, bodies };
        let bytes = frame.wire_bytes();
        let sent = self.net.try_send(to, frame).is_ok();
        if sent {
            self.metrics.on_frame(kind, bytes);
        }
        sent
    }
}

/// Repair sends more to a member while at most this much is queued for it.
const REPAIR_QUEUE_BYTES: usize = 2 << 20;
/// Shorter than the time after which the member asks another one.
const ROOM_WAIT_MAX: Duration = Duration::from_secs(5);
const ROOM_PAUSE: Duration = Duration::from_millis(5);
