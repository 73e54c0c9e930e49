//! Divides a large message into small ones while its bytes arrive, so that its size does not matter for the memory. The
//! parts do not depend on how the bytes arrive.

use std::io::{self, Write};

use bytes::{Buf, Bytes, BytesMut};
use flate2::write::MultiGzDecoder;
use zstd::stream::{raw, zio};

use super::Message;
use crate::body::{BodyError, ZSTD_WINDOW_LOG_MAX};
use crate::framing::{Framer, Framing};
use crate::msgpack::{Reader, Token};
use crate::wire::text;

/// The progress within one large message.
pub struct Parts {
    /// The tag and the options, as far as they are known.
    message: Message,
    remaining: Remaining,
    /// Whether options follow the events.
    has_options: bool,
    /// See [`Parts::awaits_id`].
    awaits_id: bool,
    /// `None` until the first bytes show the compression.
    unpacker: Option<Unpacker>,
    unpacked: BytesMut,
    framer: Framer,
    /// The events of the next part.
    events: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Remaining {
    /// The number of events in an array.
    Events(u64),
    /// The size of packed events.
    Bytes(usize),
    Nothing,
}

enum Unpacker {
    Plain(Vec<u8>),
    Gzip(Box<MultiGzDecoder<Vec<u8>>>),
    Zstd(zio::Writer<Vec<u8>, raw::Decoder<'static>>),
}

impl Parts {
    /// Consumes the header of the first message in `input`, if it has a list of events and more than `whole_bytes_max`. An
    /// event may have `event_bytes_max`.
    pub fn begin(input: &mut BytesMut, whole_bytes_max: usize, event_bytes_max: usize) -> Option<Self> {
        let head = input.get(..whole_bytes_max)?;
        let mut reader = Reader(head);
        let (Token::Array(length @ 2..=3), Token::Bytes(tag)) = (reader.token()?, reader.token()?) else { return None };
        let remaining = match reader.bytes_length() {
            Some(bytes) => Remaining::Bytes(bytes as usize),
            None if let Token::Array(count) = reader.token()? => Remaining::Events(count),
            None => return None,
        };
        if Reader(head).values(1).is_some() {
            return None;
        }
        // The beginning stands for the id if the caller cannot wait for it.
        let id = (length == 3).then(|| format!("{:08x}", checksum(head)));
        let message = Message { tag: text(tag).into_owned(), id, ..Message::default() };
        input.advance(head.len() - reader.0.len());
        Some(Self::new(message, remaining, length == 3, event_bytes_max))
    }

    /// Returns the parts and their input for a message that has arrived, if it is compressed with gzip or zstd.
    pub fn of(message: &Message, event_bytes_max: usize) -> Option<(Self, BytesMut)> {
        message.compression.as_deref().filter(|name| ["gzip", "zstd"].contains(name))?;
        let remaining = Remaining::Bytes(message.events.len());
        Some((Self::new(message.clone(), remaining, false, event_bytes_max), BytesMut::from(&message.events[..])))
    }

    fn new(message: Message, remaining: Remaining, has_options: bool, event_bytes_max: usize) -> Self {
        let framer = Framer::new(Framing::MessagePack, event_bytes_max);
        let (awaits_id, unpacked, events) = (has_options, BytesMut::new(), Vec::new());
        Self { message, remaining, has_options, awaits_id, unpacker: None, unpacked, framer, events }
    }

    /// Consumes `input` until a part is full. Returns `None` if more input is needed. Only the last part is acknowledged.
    pub fn next_part(&mut self, input: &mut BytesMut) -> Result<Option<Message>, BodyError> {
        while self.events.len() < PART_BYTES {
            match self.remaining {
                Remaining::Nothing => return Ok(None),
                Remaining::Events(0) => return self.last_part(input),
                Remaining::Events(count) => {
                    let Some(event) = self.framer.next(input, false).map_err(malformed)? else { return Ok(None) };
                    self.events.extend_from_slice(&event);
                    self.remaining = Remaining::Events(count - 1);
                }
                Remaining::Bytes(bytes) => match self.framer.next(&mut self.unpacked, false).map_err(malformed)? {
                    Some(event) => self.events.extend_from_slice(&event),
                    None if input.len() < bytes.min(ZSTD_MAGIC.len()) => return Ok(None),
                    None => {
                        self.unpack(input, bytes).map_err(|error| malformed(format!("cannot decompress: {error}")))?
                    }
                },
            }
        }
        Ok(Some(self.part(None)))
    }

    /// Returns whether the last part was returned.
    pub fn is_done(&self) -> bool {
        self.remaining == Remaining::Nothing
    }

    /// Returns whether the id of the message may follow. The caller must then hold back the events of each part for
    /// [`Parts::held_part`], or call [`Parts::forgo_id`].
    pub fn awaits_id(&self) -> bool {
        self.awaits_id
    }

    /// Lets the beginning of the message stand for its id.
    pub fn forgo_id(&mut self) {
        self.awaits_id = false;
    }

    /// Returns an earlier part again, with the id that the message has now.
    pub fn held_part(&self, events: Bytes, is_continued: bool) -> Message {
        Message { events, is_continued, compression: None, chunk: None, ..self.message.clone() }
    }

    /// Unpacks a small portion of the remaining `bytes`.
    fn unpack(&mut self, input: &mut BytesMut, bytes: usize) -> io::Result<()> {
        let unpacker = match &mut self.unpacker {
            Some(unpacker) => unpacker,
            unknown => unknown.insert(Unpacker::for_start(input)?),
        };
        let used = unpacker.write(&input[..bytes.min(input.len()).min(PORTION_BYTES)])?;
        input.advance(used);
        self.remaining = Remaining::Bytes(bytes - used);
        let output = unpacker.output();
        self.unpacked.extend_from_slice(output);
        output.clear();
        if bytes == 0 {
            self.events.extend_from_slice(&self.unpacked.split());
            self.framer.reset();
            self.remaining = Remaining::Events(0);
        }
        Ok(())
    }

    fn last_part(&mut self, input: &mut BytesMut) -> Result<Option<Message>, BodyError> {
        let mut chunk = self.message.chunk.take();
        if self.has_options {
            let Some(options) = self.framer.next(input, false).map_err(malformed)? else { return Ok(None) };
            let mut read = Message::default();
            read.read_options(&options, Reader(&options));
            chunk = read.chunk;
            if std::mem::take(&mut self.awaits_id) {
                (self.message.id, self.message.is_other_signal) = (read.id, read.is_other_signal);
            }
        }
        self.remaining = Remaining::Nothing;
        Ok(Some(self.part(chunk)))
    }

    fn part(&mut self, chunk: Option<Bytes>) -> Message {
        let events = std::mem::take(&mut self.events).into();
        let part = Message { chunk, ..self.held_part(events, self.message.is_continued) };
        self.message.is_continued = true;
        part
    }
}

impl Unpacker {
    /// The option that names the compression comes after the events. No event begins like a compressed stream.
    fn for_start(start: &[u8]) -> io::Result<Self> {
        if start.starts_with(ZSTD_MAGIC) {
            let mut decoder = raw::Decoder::new()?;
            decoder.set_parameter(raw::DParameter::WindowLogMax(ZSTD_WINDOW_LOG_MAX))?;
            return Ok(Self::Zstd(zio::Writer::new(Vec::new(), decoder)));
        }
        match start {
            [0x1f, 0x8b, ..] => Ok(Self::Gzip(Box::new(MultiGzDecoder::new(Vec::new())))),
            [] | [0x90..=0x9f | 0xdc | 0xdd, ..] => Ok(Self::Plain(Vec::new())),
            _ => Err(io::Error::other("the events are neither plain, gzip nor zstd")),
        }
    }

    /// Consumes some bytes, which yield at most the buffer of the library. No bytes mean the end.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let used = match self {
            Self::Gzip(decoder) if bytes.is_empty() => decoder.try_finish().map(|()| 0),
            Self::Zstd(decoder) if bytes.is_empty() => decoder.finish().map(|()| 0),
            Self::Plain(output) => output.write(bytes),
            Self::Gzip(decoder) => decoder.write(bytes),
            Self::Zstd(decoder) => decoder.write(bytes),
        }?;
        if used == 0 && !bytes.is_empty() { Err(io::ErrorKind::InvalidData.into()) } else { Ok(used) }
    }

    fn output(&mut self) -> &mut Vec<u8> {
        match self {
            Self::Plain(output) => output,
            Self::Gzip(decoder) => decoder.get_mut(),
            Self::Zstd(decoder) => decoder.writer_mut(),
        }
    }
}

fn checksum(bytes: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(bytes);
    crc.sum()
}

fn malformed(error: impl ToString) -> BodyError {
    BodyError::Malformed(error.to_string())
}

/// The size of the events at which a part is full.
const PART_BYTES: usize = 1 << 20;
/// Maximum input of one step.
const PORTION_BYTES: usize = 64 << 10;
const ZSTD_MAGIC: &[u8] = b"\x28\xb5\x2f\xfd";

#[cfg(test)]
mod tests {
    use rmp::encode::{write_array_len, write_bin};

    use super::*;
    use crate::sample::gzip;

    /// Returns the parts of a message that arrives in portions, and the bytes after it.
    fn parts_of(frame: &[u8], portion_bytes: usize) -> Result<(Vec<Message>, BytesMut), BodyError> {
        let (mut input, mut found) = (BytesMut::from(&frame[..40]), Vec::new());
        let mut parts = Parts::begin(&mut input, 40, 2000).unwrap();
        for portion in frame[40..].chunks(portion_bytes) {
            input.extend_from_slice(portion);
            while let Some(part) = parts.next_part(&mut input)? {
                found.push(part);
            }
        }
        assert!(parts.is_done());
        Ok((found, input))
    }

    fn packed(events: &[u8]) -> Vec<u8> {
        let mut frame = b"\x93\xa1t".to_vec();
        write_bin(&mut frame, events).unwrap();
        [&frame, END].concat()
    }

    #[test]
    fn each_form_gives_the_same_small_parts_however_it_arrives() {
        let event = |at: usize| [&b"\x92\0\x81\xa3log\xda\x03\xe8"[..], format!("{at:1000}").as_bytes()].concat();
        let (events, mut array) = (Vec::from_iter((0..3000).flat_map(event)), b"\x93\xa1t".to_vec());
        write_array_len(&mut array, 3000).unwrap();
        let members = [gzip(&events[..999]), gzip(&events[999..])].concat();
        let zstd = zstd::encode_all(&events[..], 1).unwrap();
        for frame in [[&array, &events, END].concat(), packed(&events), packed(&members), packed(&zstd)] {
            for portion_bytes in [7, 1 << 30] {
                let (parts, rest) = parts_of(&frame, portion_bytes).unwrap();
                let shown =
                    parts.iter().map(|part| (part.events.len() / 1010, part.is_continued, part.chunk.is_some()));
                assert_eq!(Vec::from_iter(shown), [(1039, false, false), (1039, true, false), (922, true, true)]);
                assert!(parts.iter().flat_map(|part| &part.events[..]).eq(&events) && rest == "next");
                assert_eq!(parts[2].id.as_deref(), Some("id"));
            }
        }
        for damaged in [&members[..members.len() - 9], &zstd[..zstd.len() - 9], &[0xdd; 3000], &[b'x'; 99]] {
            assert!(parts_of(&packed(damaged), 99).is_err());
        }
    }

    const END: &[u8] = b"\x81\xa5chunk\xa2idnext";
}
