//! Reads text as programs and editors write it: encodings, byte order marks, line ends, colours and JSON exports.
//! Every file that people or other programs write passes through this crate, as `tests/tidy/reading.rs` checks.

mod encoding;
mod file;
mod objects;
mod split;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

pub use encoding_rs::Encoding;

pub use self::encoding::{describe_misencoded, guess, is_text, parse_encoding, unfinished_bytes, utf16_of};
pub use self::file::{FILE_BYTES_MAX, cause_near, read_all, read_file, read_line};
pub use self::split::{Line, Lines, Splitter};

/// Decodes a whole file, such as a configuration. Removes its byte order mark, and those of files that were appended to it. In
/// a file without line feeds, carriage returns become line feeds.
pub fn decode(bytes: &[u8]) -> String {
    let text = encoding::utf32(bytes).map_or_else(|| message(bytes), Cow::Owned);
    let text = text.trim_start_matches('\u{feff}').replace("\n\u{feff}", "\n");
    if text.contains('\n') { text } else { text.replace('\r', "\n") }
}

/// Decodes a line of a source in `encoding`, which is detected if it is `None`. Also returns whether it is not valid.
#[inline]
pub fn decode_line<'b>(encoding: Option<&'static Encoding>, bytes: &'b [u8]) -> (Cow<'b, str>, bool) {
    encoding.map_or_else(|| guess(bytes), |encoding| encoding.decode_without_bom_handling(bytes))
}

/// Decodes one message in UTF-8, UTF-16 or Windows-1252, and removes its byte order mark.
pub fn message(bytes: &[u8]) -> Cow<'_, str> {
    let may_be_utf16 = bytes.iter().take(2).any(|byte| matches!(byte, 0 | 0xff));
    match may_be_utf16.then(|| utf16_of(bytes)).flatten() {
        Some(encoding) => encoding.decode_with_bom_removal(bytes).0,
        None => guess(bytes.strip_prefix(encoding::UTF8_MARK).unwrap_or(bytes)).0,
    }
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
