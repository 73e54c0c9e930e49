//! Splits the bytes of a TCP connection into messages. The work is linear in the bytes, however slowly they arrive.

use bytes::{Buf, Bytes, BytesMut};
use memchr::memchr2;
use thiserror::Error;

use crate::msgpack::Reader;

/// The way in which a protocol separates its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// A message ends with a line feed or a zero byte.
    Delimited,
    /// A message begins with its length, or is delimited (RFC 6587, section 3.4).
    Syslog,
    /// A message is one MessagePack value.
    MessagePack,
}

/// The progress within the first message of a connection's buffer.
#[derive(Debug)]
pub struct Framer {
    framing: Framing,
    bytes_max: usize,
    /// Number of bytes that are known to belong to the message.
    scanned: usize,
    /// Number of MessagePack values that are missing after these bytes.
    missing: u64,
}

/// Why the rest of a connection cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum FrameError {
    /// A message exceeds the limit.
    #[error("a message has more than listen.message_bytes_max ({0}) bytes; send smaller ones, or raise the setting")]
    TooLarge(usize),
    /// The last message is incomplete.
    #[error("the connection ended in the middle of a message")]
    Incomplete,
}

impl Framer {
    /// Returns a framer for messages of up to `bytes_max`.
    pub fn new(framing: Framing, bytes_max: usize) -> Self {
        Self { framing, bytes_max, scanned: 0, missing: 1 }
    }

    /// Removes the first message from `buffer` if it is complete. Between calls, the caller may only append to the
    /// buffer. `has_ended` says that no more bytes will follow.
    pub fn next(&mut self, buffer: &mut BytesMut, has_ended: bool) -> Result<Option<Bytes>, FrameError> {
        if self.framing != Framing::MessagePack {
            buffer.advance(buffer.iter().take_while(|byte| matches!(byte, b'\r' | b'\n' | 0)).count());
        }
        if buffer.is_empty() {
            return Ok(None);
        }
        let (start, end) = match (self.framing, octet_count(buffer)) {
            (Framing::Syslog, Some((start, length))) => (start, Some(start + length)),
            (Framing::Syslog | Framing::Delimited, _) => {
                (0, self.delimiter(buffer).or(has_ended.then_some(buffer.len())))
            }
            (Framing::MessagePack, _) => (0, self.value_end(buffer)),
        };
        if end.unwrap_or(buffer.len()) - start > self.bytes_max {
            return Err(FrameError::TooLarge(self.bytes_max));
        }
        let Some(end) = end.filter(|end| *end <= buffer.len()) else {
            return if has_ended { Err(FrameError::Incomplete) } else { Ok(None) };
        };
        (self.scanned, self.missing) = (0, 1);
        Ok(Some(buffer.split_to(end).freeze().slice(start..)))
    }

    fn delimiter(&mut self, buffer: &[u8]) -> Option<usize> {
        let from = std::mem::replace(&mut self.scanned, buffer.len());
        Some(from + memchr2(b'\n', 0, &buffer[from..])?)
    }

    fn value_end(&mut self, buffer: &[u8]) -> Option<usize> {
        let mut reader = Reader(&buffer[self.scanned..]);
        while self.missing > 0 {
            self.missing = (self.missing - 1).saturating_add(reader.token()?.children());
            self.scanned = buffer.len() - reader.0.len();
        }
        Some(self.scanned)
    }
}

/// Parses `LENGTH <`, and returns the start and the length of the message. Without the `<` of the priority, the number
/// is the beginning of a plain line.
fn octet_count(buffer: &[u8]) -> Option<(usize, usize)> {
    let digits = buffer.iter().take(COUNT_DIGITS_MAX).take_while(|byte| byte.is_ascii_digit()).count();
    let length = std::str::from_utf8(&buffer[..digits]).ok()?.parse().ok()?;
    (length > 0 && buffer[digits..].starts_with(b" <")).then_some((digits + 1, length))
}

const COUNT_DIGITS_MAX: usize = 9;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{any, prop_oneof, proptest};
    use proptest::sample::select;

    use super::*;

    fn split(framing: Framing, input: &[u8], piece_bytes: usize) -> Result<Vec<Bytes>, FrameError> {
        let (mut framer, mut buffer, mut messages) = (Framer::new(framing, 40), BytesMut::new(), Vec::new());
        for piece in input.chunks(piece_bytes).chain([&[][..]]) {
            buffer.extend_from_slice(piece);
            while let Some(message) = framer.next(&mut buffer, piece.is_empty())? {
                messages.push(message);
            }
        }
        Ok(messages)
    }

    #[test]
    fn syslog_may_change_its_framing_with_every_message() {
        let messages = split(Framing::Syslog, b"6 <1>a\nb4 <2>c\n<3>d\n\n12 apples\0last", 1).unwrap();
        assert_eq!(messages, ["<1>a\nb", "<2>c", "<3>d", "12 apples", "last"]);
    }

    #[test]
    fn large_and_incomplete_messages_are_errors() {
        assert_eq!(split(Framing::Syslog, b"41 <", 9), Err(FrameError::TooLarge(40)));
        assert_eq!(split(Framing::Delimited, &[b'a'; 41], 9), Err(FrameError::TooLarge(40)));
        assert_eq!(split(Framing::MessagePack, &[0xdd; 41], 9), Err(FrameError::TooLarge(40)));
        assert_eq!(split(Framing::Syslog, b"9 <1>", 9), Err(FrameError::Incomplete));
        assert_eq!(split(Framing::MessagePack, b"\x92\x01", 9), Err(FrameError::Incomplete));
    }

    proptest! {
        #[test]
        fn messages_do_not_depend_on_how_the_bytes_arrive(
            input in vec(prop_oneof![1 => any::<u8>(), 9 => select(&b"13  <<\n\0\x92\xa2"[..])], 0..99),
            piece_bytes in 1..9usize,
        ) {
            for framing in [Framing::Syslog, Framing::Delimited, Framing::MessagePack] {
                assert_eq!(split(framing, &input, piece_bytes), split(framing, &input, 99));
            }
        }
    }
}
