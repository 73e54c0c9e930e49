//! Splits the bytes of a TCP connection into messages. The work is linear in the bytes, however slowly they arrive.

use bytes::{Buf, Bytes, BytesMut};
use memchr::{memchr, memchr3};
use thiserror::Error;

use crate::msgpack::Reader;
use crate::text::{Encoding, decode_line, lacks_mark};

/// The way in which a protocol separates its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// A message ends with a line feed or a zero byte.
    Delimited,
    /// A message begins with its length, or is delimited (RFC 6587, section 3.4). A carriage return also ends it if a
    /// priority follows. The connection may be in UTF-16 with a byte order mark, as PowerShell writes files.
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
    stream: Stream,
}

/// The findings about a connection as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stream {
    /// The encoding is not known yet.
    New,
    /// No message has ended yet, other than with a carriage return.
    Undelimited,
    Delimited,
    Utf16(&'static Encoding),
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
    /// The zero bytes would end a message after each letter.
    #[error("the connection looks like UTF-16 without a byte order mark; send UTF-8")]
    Unmarked,
}

impl Framer {
    /// Returns a framer for messages of up to `bytes_max`.
    pub fn new(framing: Framing, bytes_max: usize) -> Self {
        let stream = if framing == Framing::Syslog { Stream::New } else { Stream::Delimited };
        Self { framing, bytes_max, scanned: 0, missing: 1, stream }
    }

    /// Forgets the progress within the first message, because the caller has consumed its bytes.
    pub fn reset(&mut self) {
        (self.scanned, self.missing) = (0, 1);
    }

    /// Removes the first message from `buffer` if it is complete. Between calls, the caller may only append to the
    /// buffer. `has_ended` says that no more bytes will follow.
    pub fn next(&mut self, buffer: &mut BytesMut, has_ended: bool) -> Result<Option<Bytes>, FrameError> {
        if self.stream == Stream::New {
            let head = &buffer[..buffer.len().min(UTF16_HEAD_BYTES)];
            let may_be_utf16 = head.len() < 2 || head.iter().any(|byte| matches!(byte, 0 | 0xff));
            if head.len() < UTF16_HEAD_BYTES && may_be_utf16 && !has_ended {
                return Ok(None);
            }
            if head.iter().take(2).any(|byte| *byte == 0) && lacks_mark(head) {
                return Err(FrameError::Unmarked);
            }
            let marked = Encoding::for_bom(head).filter(|(encoding, _)| *encoding != encoding_rs::UTF_8);
            self.stream = marked.map_or(Stream::Undelimited, |(encoding, _)| Stream::Utf16(encoding));
        }
        if let Stream::Utf16(encoding) = self.stream {
            return self.next_utf16(encoding, buffer, has_ended);
        }
        if self.framing != Framing::MessagePack {
            buffer.advance(buffer.iter().take_while(|byte| matches!(byte, b'\r' | b'\n' | 0)).count());
        }
        if buffer.is_empty() {
            return Ok(None);
        }
        let (start, end) = match (self.framing, octet_count(buffer)) {
            (Framing::Syslog, Some((start, length))) => (start, Some(start + length)),
            (Framing::Syslog | Framing::Delimited, _) => {
                (0, self.delimiter(buffer).or_else(|| has_ended.then(|| self.last_end(buffer))))
            }
            (Framing::MessagePack, _) => (0, self.value_end(buffer)),
        };
        if end.unwrap_or(buffer.len()) - start > self.bytes_max {
            return Err(FrameError::TooLarge(self.bytes_max));
        }
        let Some(end) = end.filter(|end| *end <= buffer.len()) else {
            return if has_ended { Err(FrameError::Incomplete) } else { Ok(None) };
        };
        self.reset();
        if buffer.get(end) != Some(&b'\r') {
            self.stream = Stream::Delimited;
        }
        Ok(Some(buffer.split_to(end).freeze().slice(start..)))
    }

    fn delimiter(&mut self, buffer: &[u8]) -> Option<usize> {
        while let Some(length) = memchr3(b'\n', 0, b'\r', &buffer[self.scanned..]) {
            self.scanned += length;
            match (self.framing, &buffer[self.scanned..]) {
                (_, [b'\n' | 0, ..]) | (Framing::Syslog, [_, b'<', b'0'..=b'9', ..]) => return Some(self.scanned),
                (Framing::Syslog, [_] | [_, b'<']) => return None,
                _ => self.scanned += 1,
            }
        }
        self.scanned = buffer.len();
        None
    }

    /// Returns the end of a message that the connection has left without a delimiter.
    fn last_end(&self, buffer: &[u8]) -> usize {
        memchr(b'\r', buffer).filter(|_| self.stream == Stream::Undelimited).unwrap_or(buffer.len())
    }

    /// Removes the first line of UTF-16 that is not empty, and returns it as UTF-8.
    fn next_utf16(
        &mut self,
        encoding: &'static Encoding,
        buffer: &mut BytesMut,
        has_ended: bool,
    ) -> Result<Option<Bytes>, FrameError> {
        let line_feed = if encoding == encoding_rs::UTF_16LE { b"\n\0" } else { b"\0\n" };
        while !buffer.is_empty() {
            let units = buffer[self.scanned..].as_chunks::<2>().0.iter().position(|unit| unit == line_feed);
            let end = units.map(|units| self.scanned + 2 * units + 2).or(has_ended.then_some(buffer.len()));
            if end.unwrap_or(buffer.len()) > self.bytes_max {
                return Err(FrameError::TooLarge(self.bytes_max));
            }
            self.scanned = if end.is_some() { 0 } else { buffer.len() & !1 };
            let Some(line) = end.map(|end| buffer.split_to(end)) else { break };
            let (line, _) = decode_line(Some(encoding), &line);
            let line = line.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
            if !line.is_empty() {
                return Ok(Some(Bytes::copy_from_slice(line.as_bytes())));
            }
        }
        Ok(None)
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
/// Number of bytes at the beginning of a connection that show whether it is in UTF-16.
const UTF16_HEAD_BYTES: usize = 5;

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
    fn syslog_may_have_any_line_end_and_be_utf16() {
        let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<_>>();
        for (input, expected) in [
            (b"<1>a\r<2>b\r".to_vec(), ["<1>a", "<2>b"]),
            (b"one\rtwo".to_vec(), ["one", "two"]),
            (b"<1>9%\r10%\n<2>b\r<c".to_vec(), ["<1>9%\r10%", "<2>b\r<c"]),
            (utf16("\u{feff}<1>é\r\n\r\n<2>b", u16::to_le_bytes), ["<1>é", "<2>b"]),
            (utf16("\u{feff}<1>é\n<2>b\n", u16::to_be_bytes), ["<1>é", "<2>b"]),
        ] {
            assert_eq!(split(Framing::Syslog, &input, 1).unwrap(), expected);
        }
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            assert_eq!(split(Framing::Syslog, &utf16("<1>a\n", order), 1), Err(FrameError::Unmarked));
        }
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
            input in vec(prop_oneof![1 => any::<u8>(), 9 => select(&b"13  <<\n\r\0\x92\xa2"[..])], 0..99),
            piece_bytes in 1..9usize,
        ) {
            for framing in [Framing::Syslog, Framing::Delimited, Framing::MessagePack] {
                assert_eq!(split(framing, &input, piece_bytes), split(framing, &input, 99));
            }
        }
    }
}
