//! The bounded send queue of one peer, with the backoff between attempts to connect.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::StdRng;
use thiserror::Error;
use tokio::sync::Notify;

use crate::frame::Frame;

/// The frames queued for one peer.
pub(crate) struct Queue {
    state: Mutex<State>,
    work: Notify,
    random: Mutex<StdRng>,
    bytes_max: usize,
    backoff_max: Duration,
}

#[derive(Default)]
struct State {
    frames: VecDeque<Frame>,
    bytes: usize,
    away: Option<Away>,
    /// Whether the caller tried to send a frame while the peer was away. If so, this node tries to connect again.
    wanted: bool,
}

/// When to retry after a failed attempt to connect.
#[derive(Clone, Copy)]
struct Away {
    until: Instant,
    pause: Duration,
}

impl Queue {
    pub(crate) fn new(bytes_max: usize, backoff_max: Duration) -> Self {
        let random = Mutex::new(rand::make_rng());
        Self { state: Mutex::default(), work: Notify::new(), random, bytes_max, backoff_max }
    }

    /// Appends `frame`, unless the queue is full or the peer is away. An empty queue accepts a frame of any length.
    pub(crate) fn push(&self, frame: Frame) -> Result<(), SendError> {
        let mut state = self.state.lock();
        if state.away.is_some() {
            state.wanted = true;
            self.work.notify_one();
            return Err(SendError::Away);
        }
        let bytes = cost(&frame);
        if !state.frames.is_empty() && state.bytes + bytes > self.bytes_max {
            return Err(SendError::Full);
        }
        state.bytes += bytes;
        state.frames.push_back(frame);
        self.work.notify_one();
        Ok(())
    }

    /// Removes and returns the oldest frame.
    pub(crate) fn pop(&self) -> Option<Frame> {
        let mut state = self.state.lock();
        let frame = state.frames.pop_front()?;
        state.bytes -= cost(&frame);
        Some(frame)
    }

    /// Waits for a frame and removes it. Cancel safe.
    pub(crate) async fn next(&self) -> Frame {
        loop {
            if let Some(frame) = self.pop() {
                return frame;
            }
            self.work.notified().await;
        }
    }

    /// Waits until there is a reason to connect: a frame is queued, or was refused because the peer was away.
    pub(crate) async fn wait_for_work(&self) {
        loop {
            if self.has_work() {
                return;
            }
            self.work.notified().await;
        }
    }

    fn has_work(&self) -> bool {
        let state = self.state.lock();
        state.wanted || !state.frames.is_empty()
    }

    /// Returns the time of the next attempt to connect, or `None` if the last attempt did not fail.
    pub(crate) fn away_until(&self) -> Option<Instant> {
        self.state.lock().away.map(|away| away.until)
    }

    /// Ends the backoff. Call this when the peer has been reached, is known to be up, or has a new address.
    pub(crate) fn reset_backoff(&self) {
        let mut state = self.state.lock();
        (state.away, state.wanted) = (None, false);
    }

    /// Records a failed attempt to connect. Discards all frames and returns their number.
    pub(crate) fn back_off(&self) -> usize {
        let mut state = self.state.lock();
        let first = self.backoff_max / FIRST_PAUSE_PART;
        let pause = state.away.map_or(first, |away| (away.pause * 2).min(self.backoff_max));
        // Jitter, so that nodes that lost the same peer do not reconnect at the same moment.
        let jittered = pause.mul_f64(self.random.lock().random_range(0.5..=1.0));
        let lost = std::mem::take(&mut state.frames).len();
        *state = State { away: Some(Away { until: Instant::now() + jittered, pause }), ..State::default() };
        lost
    }

    pub(crate) fn bytes(&self) -> usize {
        self.state.lock().bytes
    }
}

/// Why a frame was not queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum SendError {
    /// The frame would exceed `send_queue_bytes_max`, because the peer receives more slowly than this node sends.
    #[error("the send queue of the peer is full")]
    Full,
    /// The node is not a member, or it is this node itself.
    #[error("not a member")]
    NotMember,
    /// The last attempt to connect to the peer failed. The next attempt follows soon.
    #[error("the peer is away")]
    Away,
    /// The frame is longer than `frame_bytes_max`.
    #[error("the frame is too long")]
    TooLong,
}

/// Returns the memory that a queued frame needs. Includes the overhead, which matters for many short frames.
fn cost(frame: &Frame) -> usize {
    frame.wire_bytes() + FRAME_COST + frame.bodies.len() * BODY_COST
}

const FRAME_COST: usize = 64;
const BODY_COST: usize = 32;
/// The first pause after a failed attempt to connect is `backoff_max` divided by this number.
const FIRST_PAUSE_PART: u32 = 50;

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn frame(bytes: usize) -> Frame {
        Frame { head: vec![0; bytes].into(), bodies: Vec::new() }
    }

    fn queue() -> Queue {
        Queue::new(1_000, Duration::from_secs(5))
    }

    #[test]
    fn frames_leave_in_order_and_free_their_bytes() {
        let queue = queue();
        for bytes in [1, 2, 3] {
            queue.push(frame(bytes)).unwrap();
        }
        for bytes in [1, 2, 3] {
            assert_eq!(queue.next().now_or_never().unwrap().head.len(), bytes);
        }
        assert_eq!((queue.pop(), queue.bytes()), (None, 0));
    }

    #[test]
    fn a_full_queue_refuses_frames_until_one_leaves() {
        let queue = queue();
        queue.push(frame(5_000)).expect("an empty queue accepts any frame");
        assert_eq!(queue.push(frame(1)), Err(SendError::Full));
        queue.pop();
        for _ in 0..1_000 {
            let _ = queue.push(frame(0));
        }
        assert!(queue.bytes() <= 1_000, "empty frames count too");
        queue.pop();
        queue.push(frame(0)).unwrap();
    }

    #[test]
    fn frames_to_an_absent_peer_are_refused_and_pauses_grow() {
        let queue = queue();
        queue.push(frame(1)).unwrap();
        assert_eq!(queue.back_off(), 1);
        assert!(queue.wait_for_work().now_or_never().is_none(), "there is no reason to connect");
        assert_eq!(queue.push(frame(1)), Err(SendError::Away));
        assert!(queue.wait_for_work().now_or_never().is_some());
        for _ in 0..20 {
            queue.back_off();
        }
        let pause = queue.away_until().unwrap() - Instant::now();
        assert!(pause > Duration::from_secs(2) && pause <= Duration::from_secs(5), "{pause:?}");
        queue.reset_backoff();
        assert_eq!(queue.away_until(), None);
        queue.push(frame(1)).unwrap();
    }
}
