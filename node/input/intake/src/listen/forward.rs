//! Stores the Forward messages of one connection, and decides when to acknowledge them.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::BytesMut;
use logmesh_ingest::forward::{self, Bounds, Parts, Pieces};
use parking_lot::Mutex;
use tracing::warn;

use super::sink::Batch;
use super::{Loss, Message, Sink, Spool};
use crate::intake::{IntakeError, run_blocking};

/// The state between the messages of a connection: the long lines whose last piece has not arrived.
pub(super) struct Session<'a> {
    sink: &'a Sink,
    pieces: Pieces,
    /// The part of [`Sink::pieces_bytes`] that belongs to this connection.
    counted_bytes: usize,
    /// The parts of a large message that wait for its id.
    spool: Option<Spool>,
}

/// The outcome of [`Session::store_parts`].
pub(super) enum Streamed {
    /// The message needs more input. `has_part` says whether a part was completed.
    Open {
        parts: Box<Parts>,
        has_part: bool,
    },
    Stored,
    /// The loss is counted, and the message is not acknowledged.
    Failed,
}

impl<'a> Session<'a> {
    pub(super) fn new(sink: &'a Sink) -> Self {
        Self { sink, pieces: Pieces::default(), counted_bytes: 0, spool: None }
    }

    /// Stores messages, and returns the acknowledgements of all messages that have become durable.
    pub(super) async fn store(&mut self, frames: Vec<Message>) -> Vec<u8> {
        let (bytes_max, mut response) = (self.whole_bytes_max(), Vec::new());
        let (groups, errors) = run_blocking(move || group(&frames, bytes_max)).await.unwrap_or_default();
        errors.iter().for_each(|error| self.sink.on_loss(Loss::Malformed, 1, error));
        for (messages, bytes) in groups {
            match (bytes >= bytes_max).then(|| Parts::of(&messages[0], self.sink.settings.message_bytes_max)).flatten()
            {
                Some((parts, mut input)) => _ = self.store_parts(Box::new(parts), &mut input).await,
                None => _ = self.deliver(messages, bytes, self.pieces_bytes_max()).await,
            }
            response.extend(self.take_acknowledgements());
        }
        response
    }

    /// Consumes the header of the first message in `input`, if that message must be stored in parts.
    pub(super) fn begin_parts(&self, input: &mut BytesMut) -> Option<Box<Parts>> {
        Parts::begin(input, self.whole_bytes_max(), self.sink.settings.message_bytes_max).map(Box::new)
    }

    /// Stores the parts of a large message that `input` completes.
    pub(super) async fn store_parts(&mut self, mut parts: Box<Parts>, input: &mut BytesMut) -> Streamed {
        let mut has_part = false;
        while !parts.is_done() {
            let mut bytes = std::mem::take(input);
            let Ok(next) = run_blocking(move || (parts.next_part(&mut bytes), parts, bytes)).await else {
                self.sink.on_loss(Loss::Malformed, 1, IntakeError::Bug);
                return Streamed::Failed;
            };
            let part;
            (part, parts, *input) = next;
            let Ok(part) = part.inspect_err(|error| self.sink.on_loss(Loss::Malformed, 1, error)) else {
                // The id will never be read, however often the message is sent.
                self.store_held(&parts).await;
                return Streamed::Failed;
            };
            let Some(part) = part else { return Streamed::Open { parts, has_part } };
            has_part = true;
            if parts.awaits_id() {
                let Err(error) = self.hold(&part).await else { continue };
                warn!(endpoint = %self.sink.endpoint, %error, "cannot hold a chunk until its id arrives; its beginning stands for the id");
                parts.forgo_id();
            }
            // The acknowledgement also covers the pieces in earlier parts, so none may wait.
            let (bytes, pieces_bytes_max) =
                (part.unpacked_bytes(0), if parts.is_done() { 0 } else { self.pieces_bytes_max() });
            if !self.store_held(&parts).await || !self.deliver(vec![part], bytes, pieces_bytes_max).await {
                return Streamed::Failed;
            }
        }
        Streamed::Stored
    }

    /// Removes the acknowledgements of the messages that are durable.
    pub(super) fn take_acknowledgements(&mut self) -> Vec<u8> {
        let response = self.pieces.take_acknowledgements();
        self.count(self.pieces.bytes());
        response
    }

    /// Returns the time for [`Session::store_due`].
    pub(super) fn due(&self) -> Option<Instant> {
        self.pieces.due()
    }

    /// Stores the lines that have waited too long for their next piece, and returns acknowledgements.
    pub(super) async fn store_due(&mut self) -> Vec<u8> {
        self.deliver(Vec::new(), 0, self.pieces_bytes_max()).await;
        self.take_acknowledgements()
    }

    /// Stores all unfinished lines, and returns acknowledgements.
    pub(super) async fn finish(&mut self) -> Vec<u8> {
        if self.due().is_some() {
            self.deliver(Vec::new(), 0, 0).await;
        }
        self.take_acknowledgements()
    }

    /// Appends a part to the spool.
    async fn hold(&mut self, part: &forward::Message) -> io::Result<()> {
        let (spool, config, events) = (self.spool.take(), self.sink.config.clone(), part.events().clone());
        let push = move || {
            spool.map_or_else(|| Spool::new(&config), Ok).map(|mut spool| (spool.push(&config, &events), spool))
        };
        let (outcome, spool) = run_blocking(push).await.expect("a spool does not panic")?;
        self.spool = Some(spool);
        outcome
    }

    /// Stores the parts in the spool. Returns whether all are stored.
    async fn store_held(&mut self, parts: &Parts) -> bool {
        let (mut spool, mut is_continued) = (self.spool.take(), false);
        while let Some(mut held) = spool.take() {
            let (events, held) = run_blocking(move || (held.pop(), held)).await.expect("a spool does not panic");
            let Ok(events) = events.inspect_err(|error| self.sink.on_loss(Loss::Incomplete, 1, error)) else {
                return false;
            };
            let Some(events) = events else { break };
            let (bytes, part) = (events.len(), parts.held_part(events, is_continued));
            if !self.deliver(vec![part], bytes, self.pieces_bytes_max()).await {
                return false;
            }
            (spool, is_continued) = (Some(held), true);
        }
        true
    }

    /// Returns whether the messages are stored.
    async fn deliver(&mut self, messages: Vec<forward::Message>, bytes: usize, pieces_bytes_max: usize) -> bool {
        let is_acknowledged =
            self.pieces.owes_acknowledgements() || messages.iter().any(forward::Message::is_acknowledged);
        let batch = Batch { count: messages.len().max(1), bytes, is_acknowledged };
        let bounds =
            Bounds { message_bytes_max: self.sink.settings.message_bytes_max, pieces_bytes_max, now: Instant::now() };
        let (before, after, has_messages) =
            (self.pieces.clone(), Arc::<Mutex<Pieces>>::default(), !messages.is_empty());
        let decoded = after.clone();
        let is_stored = self.sink.deliver(batch, move |arrival| {
            // Each attempt starts from the same state.
            let mut pieces = decoded.lock();
            pieces.clone_from(&before);
            forward::decode(arrival, &messages, &mut pieces, bounds)
        });
        let is_stored = is_stored.await;
        if is_stored {
            self.pieces = std::mem::take(&mut *after.lock());
        } else if !has_messages {
            // The sink has counted these lines as lost. Their messages are never acknowledged.
            self.pieces = Pieces::default();
        }
        self.count(self.pieces.bytes());
        is_stored
    }

    fn whole_bytes_max(&self) -> usize {
        self.sink.settings.message_bytes_max.min(WHOLE_BYTES_MAX)
    }

    fn pieces_bytes_max(&self) -> usize {
        let others = self.sink.pieces_bytes.load(Ordering::Relaxed).saturating_sub(self.counted_bytes);
        ENDPOINT_PIECES_BYTES_MAX.saturating_sub(others).min(CONNECTION_PIECES_BYTES_MAX)
    }

    fn count(&mut self, bytes: usize) {
        self.sink.pieces_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.sink.pieces_bytes.fetch_sub(std::mem::replace(&mut self.counted_bytes, bytes), Ordering::Relaxed);
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        self.count(0);
    }
}

/// Parses Forward messages. Returns groups with their decompressed size, and the errors. A group has less than
/// `bytes_max` or a single message, so a message that cannot be decompressed fails alone.
fn group(frames: &[Message], bytes_max: usize) -> (Vec<(Vec<forward::Message>, usize)>, Vec<String>) {
    let (mut groups, mut errors) = (Vec::<(Vec<_>, usize)>::new(), Vec::new());
    for frame in frames {
        let parsed = forward::Message::parse(&frame.bytes).map(|message| (message.unpacked_bytes(bytes_max), message));
        match (parsed, groups.last_mut()) {
            (Ok((bytes, message)), Some((group, total))) if *total + bytes < bytes_max => {
                group.push(message);
                *total += bytes;
            }
            (Ok((bytes, message)), _) => groups.push((vec![message], bytes)),
            (Err(error), _) => errors.push(format!("{}: {error}", frame.sender)),
        }
    }
    (groups, errors)
}

/// Maximum size of a list of events that is stored at once. A larger one is stored in parts. Fluent Bit sends about 2 MB.
const WHOLE_BYTES_MAX: usize = 4 << 20;
/// Maximum memory of the unfinished lines of an endpoint. Beyond it, pieces are stored without waiting for the next.
const ENDPOINT_PIECES_BYTES_MAX: usize = 32 << 20;
/// The same for one connection.
const CONNECTION_PIECES_BYTES_MAX: usize = 2 << 20;
