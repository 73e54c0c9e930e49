//! Reads length-prefixed messages from a stream. Memory grows with the bytes received, not with the announced length.

use std::io;

use bytes::{Bytes, BytesMut};
use futures::{AsyncRead, AsyncReadExt};

use crate::frame::LENGTH_BYTES;

/// A buffered stream. All reads are cancel safe: a dropped read continues with the next call.
pub(crate) struct Reader<S> {
    stream: S,
    buffer: Box<[u8]>,
    start: usize,
    end: usize,
    message: BytesMut,
    length: Option<usize>,
}

impl<S: AsyncRead + Unpin> Reader<S> {
    pub(crate) fn new(stream: S) -> Self {
        let buffer = vec![0; FIRST_BUFFER_BYTES].into_boxed_slice();
        Self { stream, buffer, start: 0, end: 0, message: BytesMut::new(), length: None }
    }

    pub(crate) fn stream_mut(&mut self) -> &mut S {
        &mut self.stream
    }

    /// Returns the stream, unless that would lose bytes that were read ahead.
    pub(crate) fn into_stream(self) -> Option<S> {
        (self.start == self.end && self.message.is_empty()).then_some(self.stream)
    }

    /// Waits until the next message begins.
    pub(crate) async fn wait_for_message(&mut self) -> io::Result<()> {
        self.fill(LENGTH_BYTES).await
    }

    pub(crate) async fn read_byte(&mut self) -> io::Result<u8> {
        self.fill(1).await?;
        Ok(self.message.split_to(1)[0])
    }

    /// Reads a message of at most `bytes_max` bytes. Returns `None` if it reads [`END`] instead of a length.
    pub(crate) async fn read_message(&mut self, bytes_max: usize) -> Result<Option<Bytes>, ReadError> {
        let length = match self.length {
            Some(length) => length,
            None => {
                self.fill(LENGTH_BYTES).await?;
                let length = self.message.split_to(LENGTH_BYTES);
                let length = u32::from_le_bytes(length[..].try_into().expect("four bytes were filled"));
                if length == END {
                    return Ok(None);
                }
                let length = usize::try_from(length).map_err(|_| ReadError::TooLong)?;
                if length > bytes_max {
                    return Err(ReadError::TooLong);
                }
                *self.length.insert(length)
            }
        };
        self.fill(length).await?;
        self.length = None;
        Ok(Some(std::mem::take(&mut self.message).freeze()))
    }

    /// Reads until `message` has `wanted` bytes. Leaves the bytes of the next message in the read buffer, so that each
    /// message has its own allocation.
    async fn fill(&mut self, wanted: usize) -> io::Result<()> {
        while self.message.len() < wanted {
            if self.start == self.end {
                if self.end == self.buffer.len() && self.end < BUFFER_BYTES {
                    self.buffer = vec![0; BUFFER_BYTES].into_boxed_slice();
                }
                self.start = 0;
                self.end = 0;
                self.end = self.stream.read(&mut self.buffer).await?;
                if self.end == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
            let missing = wanted - self.message.len();
            let taken = missing.min(self.end - self.start);
            if self.message.capacity() - self.message.len() < taken {
                self.message.reserve(missing.min(BUFFER_BYTES.max(self.message.len() * GROWTH)));
            }
            self.message.extend_from_slice(&self.buffer[self.start..self.start + taken]);
            self.start += taken;
        }
        Ok(())
    }
}

/// Why no message was read.
#[derive(Debug)]
pub(crate) enum ReadError {
    /// The stream failed or ended.
    Io,
    /// The announced length exceeds the limit.
    TooLong,
}

impl From<io::Error> for ReadError {
    fn from(_: io::Error) -> Self {
        Self::Io
    }
}

/// Sent instead of a length to mark the end of a complete response.
pub(crate) const END: u32 = u32::MAX;
/// Size of the read buffer until a read fills it. A node has streams to all members, and most carry only short messages.
const FIRST_BUFFER_BYTES: usize = 2 << 10;
/// Size of the read buffer after that: two yamux frames.
const BUFFER_BYTES: usize = 32 << 10;
/// Maximum bytes reserved for each received byte of a message. High, because the buffer is copied whenever it grows.
const GROWTH: usize = 64;

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::task::{Context, Poll};

    use futures::FutureExt;
    use proptest::collection::vec;
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::*;

    /// A stream that delivers its bytes in pieces, with a pause before each.
    struct Pieces {
        bytes: Vec<u8>,
        piece: usize,
        paused: bool,
    }

    impl AsyncRead for Pieces {
        fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, out: &mut [u8]) -> Poll<io::Result<usize>> {
            self.paused = !self.paused;
            if self.paused {
                return Poll::Pending;
            }
            let taken = self.piece.min(out.len()).min(self.bytes.len());
            out[..taken].copy_from_slice(&self.bytes[..taken]);
            self.bytes.drain(..taken);
            Poll::Ready(Ok(taken))
        }
    }

    proptest! {
        #[test]
        fn messages_survive_any_fragmentation_and_cancellation(
            messages in vec(vec(any::<u8>(), 0..200), 0..8), piece in 1_usize..70
        ) {
            let mut bytes = Vec::new();
            for message in &messages {
                bytes.extend_from_slice(&u32::try_from(message.len()).unwrap().to_le_bytes());
                bytes.extend_from_slice(message);
            }
            bytes.extend_from_slice(&END.to_le_bytes());
            let mut reader = Reader::new(Pieces { bytes, piece, paused: false });
            let mut read = Vec::new();
            loop {
                // Drops the read at each pause and starts it again, to test that it is cancel safe.
                match reader.read_message(200).now_or_never() {
                    None => {}
                    Some(message) => match message.unwrap() {
                        Some(message) => read.push(message.to_vec()),
                        None => break,
                    },
                }
            }
            prop_assert_eq!(read, messages);
        }
    }

    #[test]
    fn only_a_long_message_enlarges_the_buffer() {
        for (length, buffer_bytes) in [(100_u32, FIRST_BUFFER_BYTES), (100_000, BUFFER_BYTES)] {
            let message = Vec::from_iter((0..length).map(|at| (at % 251) as u8));
            let bytes = [&length.to_le_bytes()[..], &message].concat();
            let mut reader = Reader::new(&bytes[..]);
            assert_eq!(reader.read_message(message.len()).now_or_never().unwrap().unwrap().unwrap(), message);
            assert_eq!(reader.buffer.len(), buffer_bytes);
        }
    }

    #[test]
    fn an_announced_length_allocates_nothing_before_its_bytes_arrive() {
        let bytes = [&(32_u32 << 20).to_le_bytes()[..], &[7; 10]].concat();
        let mut reader = Reader::new(Pieces { bytes, piece: 100, paused: true });
        assert!(reader.read_message(32 << 20).now_or_never().is_none());
        assert!(reader.message.capacity() <= 2 * BUFFER_BYTES, "{}", reader.message.capacity());
        let bytes = 11_u32.to_le_bytes().to_vec();
        let mut reader = Reader::new(Pieces { bytes, piece: 100, paused: true });
        assert!(matches!(reader.read_message(10).now_or_never(), Some(Err(ReadError::TooLong))));
    }
}
