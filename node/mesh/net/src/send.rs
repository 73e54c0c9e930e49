//! Writes the send queue of one member to a stream. Each member has its own task, so a slow member does not delay the
//! others.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::Stream;
use tracing::debug;

use crate::frame::Frame;
use crate::peer::{FRAMES, Peer};

/// Sends the queued frames of `peer` until the task is aborted.
pub(crate) async fn send_frames(peer: Arc<Peer>) {
    loop {
        peer.queue.wait_for_work().await;
        pause(&peer).await;
        match peer.open(FRAMES, &[]).await {
            Ok(mut reader) => {
                let timed_out = peer.connection_timed_out();
                tokio::select! {
                    error = write_queue(&peer, reader.stream_mut()) => debug!(peer = ?peer.node, %error, "frame stream closed"),
                    () = timed_out => debug!(peer = ?peer.node, "peer does not respond"),
                }
            }
            Err(error) => {
                let lost = peer.queue.back_off();
                peer.counts.frames_lost.add(lost);
                debug!(peer = ?peer.node, ?error, lost, "cannot connect to peer");
            }
        }
    }
}

/// Waits until the next attempt to connect is due, or until the peer connects to this node.
async fn pause(peer: &Peer) {
    let Some(until) = peer.queue.away_until() else { return };
    let mut link = peer.link.subscribe();
    let before = link.borrow_and_update().wakeups;
    let _ =
        tokio::time::timeout_at(until.max(Instant::now()).into(), link.wait_for(|link| link.wakeups != before)).await;
}

/// Writes frames until the stream fails.
async fn write_queue(peer: &Peer, stream: &mut Stream) -> io::Error {
    let (mut pending, mut waiting) = (Vec::new(), None);
    loop {
        let frame = match peer.queue.pop() {
            Some(frame) => frame,
            None => {
                if let Err(error) = write_pending(stream, &mut pending).await {
                    return error;
                }
                // Written frames may still be on their way, so one more ping follows them.
                peer.note_use();
                waiting = None;
                let mut nothing = [0; 1];
                tokio::select! {
                    frame = peer.queue.next() => frame,
                    // The peer never writes to this stream, so any result means that it has closed.
                    _ = stream.read(&mut nothing) => return io::ErrorKind::ConnectionReset.into(),
                }
            }
        };
        waiting.get_or_insert_with(|| peer.begin_waiting());
        if let Err(error) = write_frame(stream, &frame, &mut pending).await {
            peer.counts.frames_lost.add(1);
            return error;
        }
        peer.counts.frames_out.add(1);
        peer.counts.bytes_out.add(frame.wire_bytes());
    }
}

/// Writes a frame. Copies short parts to `pending`, which is written later, and writes long bodies directly.
async fn write_frame(stream: &mut Stream, frame: &Frame, pending: &mut Vec<u8>) -> io::Result<()> {
    frame.encode_beginning(pending);
    for body in &frame.bodies {
        if body.len() < COPIED_BYTES {
            pending.extend_from_slice(body);
        } else {
            stream.write_all(pending).await?;
            pending.clear();
            stream.write_all(body).await?;
        }
        write_if_full(stream, pending).await?;
    }
    write_if_full(stream, pending).await
}

async fn write_if_full(stream: &mut Stream, pending: &mut Vec<u8>) -> io::Result<()> {
    if pending.len() >= PENDING_BYTES {
        stream.write_all(pending).await?;
        pending.clear();
    }
    Ok(())
}

async fn write_pending(stream: &mut Stream, pending: &mut Vec<u8>) -> io::Result<()> {
    stream.write_all(pending).await?;
    // Frees the memory after an unusually long head.
    pending.clear();
    pending.shrink_to(PENDING_BYTES);
    stream.flush().await
}

/// Size at which pending bytes are written: four yamux frames.
const PENDING_BYTES: usize = 64 << 10;
/// Bodies with fewer bytes than this are copied to the pending bytes: half a yamux frame.
const COPIED_BYTES: usize = 8 << 10;
