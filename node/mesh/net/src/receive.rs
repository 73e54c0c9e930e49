//! Receives frames from members. If the caller does not take them fast enough, this node stops reading from all
//! members.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{AsyncWriteExt, StreamExt};
use libp2p::Stream;
use libp2p_stream::IncomingStreams;
use logmesh_base::id::NodeId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;

use crate::frame::{Frame, LENGTH_BYTES};
use crate::net::Peers;
use crate::peer::{ACCEPTED, Peer};
use crate::peer_id::node_of;
use crate::reader::{ReadError, Reader};
use crate::settings::Settings;

/// The receiving end of all frames. Frames of one member arrive in order.
pub struct Frames {
    received: mpsc::Receiver<Received>,
}

impl Frames {
    /// Returns the next frame and its sender, or `None` after [`Net`](crate::Net) has stopped. Cancel safe.
    pub async fn recv(&mut self) -> Option<(NodeId, Frame)> {
        self.received.recv().await.map(|received| (received.from, received.frame))
    }
}

/// A received frame with its share of `receive_queue_bytes_max`.
struct Received {
    from: NodeId,
    frame: Frame,
    _permit: OwnedSemaphorePermit,
}

/// Reads frames from the streams of members and passes them to [`Frames`].
#[derive(Clone)]
pub(crate) struct Receiver {
    received: mpsc::Sender<Received>,
    available: Arc<Semaphore>,
    capacity: u32,
    frame_bytes_max: usize,
}

impl Receiver {
    pub(crate) fn new(settings: &Settings) -> (Self, Frames) {
        let (sender, receiver) = mpsc::channel(WAITING_FRAMES_MAX);
        let capacity = u32::try_from(settings.receive_queue_bytes_max).unwrap_or(u32::MAX).max(1);
        let available = Arc::new(Semaphore::new(capacity as usize));
        let frame_bytes_max = settings.frame_bytes_max;
        (Self { received: sender, available, capacity, frame_bytes_max }, Frames { received: receiver })
    }

    /// Accepts streams of frames. A peer sends on one stream at a time, so a new stream replaces its previous one.
    pub(crate) async fn accept(self, mut streams: IncomingStreams, peers: Arc<Peers>) {
        let mut readers: BTreeMap<NodeId, AbortOnDropHandle<()>> = BTreeMap::new();
        while let Some((peer, stream)) = streams.next().await {
            readers.retain(|_, reader| !reader.is_finished());
            let peer = node_of(&peer).and_then(|node| peers.get(node));
            let Some(peer) = peer else { continue };
            readers.remove(&peer.node);
            let reader = tokio::spawn(self.clone().read_frames(peer.clone(), stream));
            readers.insert(peer.node, AbortOnDropHandle::new(reader));
        }
    }

    async fn read_frames(self, peer: Arc<Peer>, mut stream: Stream) {
        if stream.write_all(&[ACCEPTED]).await.is_err() || stream.flush().await.is_err() {
            return;
        }
        let mut reader = Reader::new(stream);
        loop {
            let bytes = match reader.read_message(self.frame_bytes_max).await {
                Ok(Some(bytes)) => bytes,
                Err(ReadError::Io) => return,
                Ok(None) | Err(ReadError::TooLong) => return cut_off(&peer),
            };
            let wire_bytes = bytes.len() + LENGTH_BYTES;
            let Ok(frame) = Frame::decode(bytes) else { return cut_off(&peer) };
            peer.counts.frames_in.add(1);
            peer.counts.bytes_in.add(wire_bytes);
            let permits = u32::try_from(wire_bytes).unwrap_or(u32::MAX).min(self.capacity);
            let Ok(permits) = self.available.clone().acquire_many_owned(permits).await else { return };
            if self.received.send(Received { from: peer.node, frame, _permit: permits }).await.is_err() {
                return;
            }
        }
    }
}

fn cut_off(peer: &Peer) {
    peer.counts.malformed.add(1);
    debug!(peer = ?peer.node, "malformed frame, stream closed");
}

/// Maximum frames that wait for the caller, whatever their size.
const WAITING_FRAMES_MAX: usize = 1_024;
