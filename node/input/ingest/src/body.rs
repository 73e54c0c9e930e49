//! Checks that precede decoding: content encoding, content type, and errors that concern the whole body.

use std::io::{self, Read};

use bytes::Bytes;
use flate2::bufread::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use thiserror::Error;

use crate::json::JsonError;
use crate::limits::Limits;
use crate::wire::WireError;

/// Decompresses a body according to `Content-Encoding`: none, `identity`, `gzip`, `deflate` or `zlib` (with or without a
/// header, because clients send both), `zstd`, `lz4` (frames) or `snappy` (a block or frames).
///
/// Fails if the result exceeds [`Limits::body_bytes_max`], so a small body cannot fill the memory.
pub fn decompress(content_encoding: Option<&str>, body: Bytes, limits: &Limits) -> Result<Bytes, BodyError> {
    let encoding = content_encoding.unwrap_or_default().trim().to_ascii_lowercase();
    let read = match encoding.as_str() {
        "" | "identity" | "none" => return unchanged(body, limits),
        "snappy" | "x-snappy-framed" if body.starts_with(SNAPPY_FRAMES_MAGIC) => {
            read_all(snap::read::FrameDecoder::new(&body[..]), body.len(), limits)
        }
        "snappy" | "x-snappy-framed" => match decompress_snappy_block(&body, limits)? {
            Some(raw) => return Ok(raw.into()),
            // Some clients of Loki send this header with every body.
            None if body.first() == Some(&FIRST_FIELD_TAG) || str::from_utf8(&body).is_ok() => {
                return unchanged(body, limits);
            }
            None => Err(io::Error::other("it is damaged")),
        },
        "lz4" => read_lz4(&body, limits),
        "gzip" | "x-gzip" => read_all(MultiGzDecoder::new(&body[..]), body.len(), limits),
        "deflate" | "zlib" if has_zlib_header(&body) => read_all(ZlibDecoder::new(&body[..]), body.len(), limits),
        "deflate" | "zlib" => read_all(DeflateDecoder::new(&body[..]), body.len(), limits),
        "zstd" => {
            let malformed = |error: std::io::Error| BodyError::Malformed(format!("zstd: {error}"));
            let mut decoder = zstd::stream::read::Decoder::with_buffer(&body[..]).map_err(malformed)?;
            decoder.window_log_max(ZSTD_WINDOW_LOG_MAX).map_err(malformed)?;
            read_all(decoder, body.len(), limits)
        }
        _ => return Err(BodyError::UnknownEncoding(shortened(&encoding))),
    };
    match read {
        Ok(Some(bytes)) => Ok(bytes),
        Ok(None) => Err(BodyError::too_large(limits)),
        Err(error) => Err(BodyError::Malformed(format!("cannot decompress the body as {encoding}: {error}"))),
    }
}

fn unchanged(body: Bytes, limits: &Limits) -> Result<Bytes, BodyError> {
    if body.len() > limits.body_bytes_max { Err(BodyError::too_large(limits)) } else { Ok(body) }
}

/// Decompresses a block of snappy, which begins with its decompressed size. Returns `None` if the body is no such block.
pub(crate) fn decompress_snappy_block(body: &[u8], limits: &Limits) -> Result<Option<Vec<u8>>, BodyError> {
    match snap::raw::decompress_len(body) {
        Ok(claimed) if claimed > body.len().saturating_mul(SNAPPY_RATIO_MAX) => Ok(None),
        Ok(claimed) if claimed > limits.body_bytes_max => Err(BodyError::too_large(limits)),
        _ => Ok(snap::raw::Decoder::new().decompress_vec(body).ok()),
    }
}

/// Like [`read_all`]. The library's decoder ends after one frame, and reports a truncated frame only when it is finished.
fn read_lz4(mut body: &[u8], limits: &Limits) -> io::Result<Option<Bytes>> {
    let mut out = Vec::new();
    while !body.is_empty() {
        let mut decoder = lz4::Decoder::new(body)?;
        (&mut decoder).take((limits.body_bytes_max - out.len()) as u64 + 1).read_to_end(&mut out)?;
        if out.len() > limits.body_bytes_max {
            return Ok(None);
        }
        let (rest, outcome) = decoder.finish();
        outcome.map_err(|_| io::Error::other("a frame is incomplete"))?;
        body = rest;
    }
    Ok(Some(out.into()))
}

/// Decompresses the whole body. Returns `None` if the result exceeds the limit.
fn read_all(reader: impl Read, compressed_bytes: usize, limits: &Limits) -> std::io::Result<Option<Bytes>> {
    let guess = compressed_bytes.saturating_mul(4).min(limits.body_bytes_max);
    let mut out = Vec::with_capacity(guess);
    let bound = u64::try_from(limits.body_bytes_max).unwrap_or(u64::MAX).saturating_add(1);
    reader.take(bound).read_to_end(&mut out)?;
    Ok(if out.len() > limits.body_bytes_max { None } else { Some(out.into()) })
}

/// Returns whether the body has a zlib header (RFC 1950, section 2.2): the low four bits of the first byte are 8
/// (deflate), and the first two bytes as a big-endian number are a multiple of 31.
pub(crate) fn has_zlib_header(body: &[u8]) -> bool {
    matches!(body, [method, flags, ..] if method & 15 == 8 && u16::from_be_bytes([*method, *flags]).is_multiple_of(31))
}

/// The format of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// `application/json`.
    Json,
    /// `application/x-protobuf` and its synonyms. Also the default if the request has no content type.
    Protobuf,
}

impl Form {
    /// Returns the format for a `Content-Type` header.
    pub fn of(content_type: Option<&str>) -> Result<Self, BodyError> {
        let essence =
            content_type.unwrap_or_default().split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        match essence.as_str() {
            "application/json" | "text/json" => Ok(Self::Json),
            ""
            | "application/x-protobuf"
            | "application/protobuf"
            | "application/vnd.google.protobuf"
            | "application/x-google-protobuf"
            | "application/octet-stream" => Ok(Self::Protobuf),
            _ => Err(BodyError::UnknownContentType(shortened(&essence))),
        }
    }
}

/// Why a whole body was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BodyError {
    /// The body cannot be decoded.
    #[error("{0}")]
    Malformed(String),
    /// The body, or its decoded records, exceed a limit.
    #[error("the request has more than {limit} bytes of {what}; send it in smaller requests, or raise {setting}")]
    TooLarge {
        /// What exceeds the limit.
        what: &'static str,
        /// The limit in bytes.
        limit: usize,
        /// The setting that contains the limit.
        setting: &'static str,
    },
    /// The content encoding is not supported.
    #[error("unknown Content-Encoding {0:?}; use gzip, deflate, zstd, snappy, lz4, or none")]
    UnknownEncoding(String),
    /// The content type is not supported.
    #[error("unknown Content-Type {0:?}; use application/json or application/x-protobuf")]
    UnknownContentType(String),
    /// The push has no streams.
    #[error("the push contains no streams; send at least one with its entries")]
    NoStreams,
}

impl BodyError {
    /// Returns the HTTP status of the response. It is always a 4xx, so Loki's clients do not retry.
    pub fn status(&self) -> u16 {
        match self {
            Self::Malformed(_) => 400,
            Self::TooLarge { .. } => 413,
            Self::UnknownEncoding(_) | Self::UnknownContentType(_) => 415,
            Self::NoStreams => 422,
        }
    }

    pub(crate) fn too_large(limits: &Limits) -> Self {
        Self::TooLarge { what: "decompressed body", limit: limits.body_bytes_max, setting: "limits.body_bytes_max" }
    }
}

impl From<JsonError> for BodyError {
    fn from(error: JsonError) -> Self {
        Self::Malformed(format!("malformed JSON {error}"))
    }
}

impl From<WireError> for BodyError {
    fn from(error: WireError) -> Self {
        Self::Malformed(format!("malformed protobuf: {error}; send JSON with Content-Type: application/json"))
    }
}

/// Returns the beginning of a client's text, short enough for an error message.
pub(crate) fn shortened(text: &str) -> String {
    match text.char_indices().nth(SHOWN_CHARACTERS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// The first byte of a push in protobuf, in Loki's format and in OTLP: field 1, a message.
pub(crate) const FIRST_FIELD_TAG: u8 = 1 << 3 | 2;

/// The first bytes of snappy's framing format.
pub const SNAPPY_FRAMES_MAGIC: &[u8] = b"\xff\x06\0\0sNaPpY";

/// Maximum ratio of decompressed to compressed bytes. Snappy stays below it, because it expands three bytes to at most
/// 64. Without this check, a body of ten bytes could make the decoder allocate `body_bytes_max`.
const SNAPPY_RATIO_MAX: usize = 32;

/// Maximum characters of a client's text in an error message.
const SHOWN_CHARACTERS_MAX: usize = 200;

/// Base-2 logarithm of the maximum zstd window: 8 MiB, the limit of RFC 9659. The decoder allocates the window size
/// that a frame requests.
pub(crate) const ZSTD_WINDOW_LOG_MAX: u32 = 23;

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::{DeflateEncoder, GzEncoder, ZlibEncoder};
    use proptest::prelude::{prop_assert, proptest};

    use super::*;

    fn encoded(encoding: &str, raw: &[u8]) -> Bytes {
        let bytes = match encoding {
            "gzip" => {
                let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
                encoder.write_all(raw).unwrap();
                encoder.finish().unwrap()
            }
            "zlib" => {
                let mut encoder = ZlibEncoder::new(Vec::new(), Compression::fast());
                encoder.write_all(raw).unwrap();
                encoder.finish().unwrap()
            }
            "deflate" => {
                let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
                encoder.write_all(raw).unwrap();
                encoder.finish().unwrap()
            }
            "zstd" => zstd::encode_all(raw, 1).unwrap(),
            "snappy" => snap::raw::Encoder::new().compress_vec(raw).unwrap(),
            "snappy frames" => {
                let mut encoder = snap::write::FrameEncoder::new(Vec::new());
                encoder.write_all(raw).unwrap();
                encoder.into_inner().unwrap()
            }
            "lz4" => {
                let mut encoder = lz4::EncoderBuilder::new().build(Vec::new()).unwrap();
                encoder.write_all(raw).unwrap();
                encoder.finish().0
            }
            _ => raw.to_vec(),
        };
        bytes.into()
    }

    const ENCODINGS: [(&str, Option<&str>); 12] = [
        ("none", None),
        ("none", Some("identity")),
        ("none", Some("snappy")),
        ("gzip", Some("GZIP")),
        ("zlib", Some("deflate")),
        ("deflate", Some("deflate")),
        ("zstd", Some("zstd")),
        ("zlib", Some("zlib")),
        ("snappy", Some("snappy")),
        ("snappy frames", Some("snappy")),
        ("snappy frames", Some("x-snappy-framed")),
        ("lz4", Some("lz4")),
    ];

    #[test]
    fn every_encoding_is_decompressed_up_to_the_limit() {
        let limits = Limits { body_bytes_max: 1000, ..Limits::default() };
        for (how, header) in ENCODINGS {
            for (length, fits) in [(0, true), (1000, true), (1001, false), (1 << 20, false)] {
                let raw = vec![b'x'; length];
                let read = decompress(header, encoded(how, &raw), &limits);
                let wanted = if fits { Ok(Bytes::from(raw)) } else { Err(BodyError::too_large(&limits)) };
                assert_eq!(read, wanted, "{how} {length}");
            }
        }
    }

    #[test]
    fn concatenated_frames_form_one_body() {
        for encoding in ["gzip", "lz4", "zstd"] {
            let body = [encoded(encoding, b"ab"), encoded(encoding, b"cd")].concat();
            assert_eq!(decompress(Some(encoding), body.into(), &Limits::default()), Ok(Bytes::from_static(b"abcd")));
        }
    }

    #[test]
    fn invalid_compressed_bodies_have_the_right_status() {
        let status = |encoding, body: &'static [u8]| {
            decompress(Some(encoding), Bytes::from_static(body), &Limits::default()).unwrap_err().status()
        };
        assert_eq!(status("br", b""), 415);
        assert_eq!(status("gzip", b"not gzip"), 400);
        assert_eq!(status("deflate", b"\x78\x9cnot zlib"), 400);
        assert_eq!(status("zstd", b"not zstd"), 400);
        assert_eq!(status("snappy", b"\x09\xff"), 400);
        assert_eq!(status("lz4", b"\x04\x22\x4d\x18\x60\x40\x82\x09\0\0\x80cut"), 400);
        // A frame that requests a window of 2 GiB.
        assert_eq!(status("zstd", b"\x28\xb5\x2f\xfd\x00\xa8\x01\x00\x00"), 400);
    }

    #[test]
    fn content_types_select_the_format() {
        assert_eq!(Form::of(Some("application/json; charset=utf-8")), Ok(Form::Json));
        assert_eq!(Form::of(Some("Application/X-Protobuf")), Ok(Form::Protobuf));
        assert_eq!(Form::of(Some("application/octet-stream")), Ok(Form::Protobuf));
        assert_eq!(Form::of(None), Ok(Form::Protobuf));
        assert_eq!(Form::of(Some("text/html")).unwrap_err().status(), 415);
    }

    proptest! {
        #[test]
        fn corrupt_bodies_neither_panic_nor_exceed_the_limit(raw: Vec<u8>, at: usize, byte: u8, cut: usize) {
            let limits = Limits { body_bytes_max: 64, ..Limits::default() };
            for (how, header) in ENCODINGS {
                let mut bytes = encoded(how, &raw).to_vec();
                if !bytes.is_empty() {
                    let at = at % bytes.len();
                    bytes[at] = byte;
                    bytes.truncate(1 + cut % bytes.len());
                }
                if let Ok(read) = decompress(header, bytes.into(), &limits) {
                    prop_assert!(read.len() <= 64);
                }
            }
        }
    }
}
