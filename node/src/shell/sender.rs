//! Sends envelopes to other members, and counts them by kind.

use std::sync::Arc;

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
