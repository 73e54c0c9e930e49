//! Reads text as programs and editors write it: encodings, byte order marks, line ends, colours, JSON exports and units.
//! Every file that people or other programs write passes through this crate, as `tests/tidy/reading.rs` checks.

mod encoding;
mod file;
mod objects;
mod split;
#[cfg(test)]
mod tests;
pub mod units;

use std::borrow::Cow;

pub use encoding_rs::{Encoding, UTF_8};

pub use self::encoding::{
    UNMARKED, decode_bytes, decode_line, describe_misencoded, is_text, lacks_mark, parse_encoding, unfinished_bytes,
};
pub use self::file::{FILE_BYTES_MAX, NotText, cause_near, decode, read_all, read_file, read_line};
pub use self::split::{Line, Lines, Splitter};

/// Decodes one message, which is UTF-8 unless it has a byte order mark.
pub fn message(bytes: &[u8]) -> Cow<'_, str> {
    let (encoding, mark_bytes) = Encoding::for_bom(bytes).unzip();
    decode_line(encoding, &bytes[mark_bytes.unwrap_or(0)..]).0
}

/// Returns a line without the control sequences of terminals, such as `ESC [ 31 m` (ECMA-48, section 5.4).
pub fn without_colours(mut line: &[u8]) -> Cow<'_, [u8]> {
    if memchr::memchr(ESCAPE, line).is_none() {
        return Cow::Borrowed(line);
    }
    let mut plain = Vec::with_capacity(line.len());
    while let Some(at) = memchr::memchr(ESCAPE, line) {
        plain.extend_from_slice(&line[..at]);
        line = &line[at + 1..];
        // `tput sgr0` writes `ESC ( B` before `ESC [ m`.
        if let [b'[' | b'(', sequence @ ..] = line {
            let parameters = sequence.iter().take_while(|byte| (0x20..0x40).contains(*byte)).count();
            line = sequence.get(parameters + 1..).unwrap_or_default();
        }
    }
    plain.extend_from_slice(line);
    Cow::Owned(plain)
}

const ESCAPE: u8 = 0x1b;
