//! Turns bytes into text. A byte order mark decides the encoding, or else its name, or else it is UTF-8.

use std::borrow::Cow;
use std::fmt::Write;

use encoding_rs::{DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// Returns the encoding with a name from the WHATWG Encoding Standard, or `None` for `auto` and the empty name.
pub fn parse_encoding(name: &str) -> Result<Option<&'static Encoding>, String> {
    if name.is_empty() || name == "auto" {
        return Ok(None);
    }
    let find = |name: &str| Encoding::for_label_no_replacement(name.as_bytes());
    // Python and iconv also write `latin-1`, `utf_8` and `utf-16-le`.
    let found =
        [name, &name.replace('_', "-"), &name.replace('-', ""), &name.replace("16-", "16")].into_iter().find_map(find);
    found.map(Some).ok_or_else(|| format!("{name:?} is not an encoding such as utf-8, utf-16le, latin1 or shift_jis"))
}

/// Returns the cause for a warning about lines that are not valid in their encoding.
pub fn describe_misencoded(named: Option<&'static Encoding>) -> String {
    format!(r"the encoding is not {} throughout, so invalid bytes are kept as \xNN", named.unwrap_or(UTF_8).name())
}

/// Decodes bytes in `encoding`, or in UTF-8 without one. Writes invalid bytes as `\xNN`, and returns whether there are any.
#[inline]
pub fn decode_bytes<'b>(encoding: Option<&'static Encoding>, bytes: &'b [u8]) -> (Cow<'b, str>, bool) {
    let valid = match encoding {
        Some(encoding) => encoding.decode_without_bom_handling_and_without_replacement(bytes),
        None => str::from_utf8(bytes).ok().map(Cow::Borrowed),
    };
    valid.map_or_else(|| (escaped(encoding.unwrap_or(UTF_8), bytes).into(), true), |text| (text, false))
}

#[cold]
fn escaped(encoding: &'static Encoding, bytes: &[u8]) -> String {
    let (mut decoder, mut buffer) = (encoding.new_decoder_without_bom_handling(), [0; 1024]);
    let (mut text, mut at) = (String::new(), 0);
    loop {
        let (result, read, written) = decoder.decode_to_utf8_without_replacement(&bytes[at..], &mut buffer, true);
        text.push_str(str::from_utf8(&buffer[..written]).expect("a decoder writes whole characters"));
        at += read;
        match result {
            DecoderResult::InputEmpty => return text,
            DecoderResult::OutputFull => {}
            DecoderResult::Malformed(length, after) => {
                let end = at.saturating_sub(after.into());
                bytes[end.saturating_sub(length.into())..end].iter().for_each(|byte| _ = write!(text, r"\x{byte:02x}"));
            }
        }
    }
}

/// Like [`decode_bytes`], for a line that another program may have appended. UTF-16 that is read as bytes, and bytes that
/// are read as UTF-16, would be valid, but would hide their secrets from redaction. Such a line counts as invalid, and is kept
/// as its bytes without the zeros.
#[inline]
pub fn decode_line<'b>(encoding: Option<&'static Encoding>, line: &'b [u8]) -> (Cow<'b, str>, bool) {
    let is_foreign = match encoding {
        Some(encoding) if is_utf16(encoding) => has_line_of_bytes(line),
        _ => memchr::memchr_iter(0, line).any(|at| matches!(line[at..], [0, 1..=255, 0, ..])),
    };
    if !is_foreign {
        return decode_bytes(encoding, line);
    }
    (escaped(UTF_8, Vec::from_iter(line.iter().copied().filter(|byte| *byte != 0)).trim_ascii_end()).into(), true)
}

/// Returns whether a line in UTF-16 contains a whole line in UTF-8.
fn has_line_of_bytes(line: &[u8]) -> bool {
    memchr::memchr_iter(b'\n', line).any(|end| {
        let text = line[..end].rsplit(|byte| *byte < b' ' && !b"\r\t\x1b".contains(byte)).next().unwrap_or_default();
        // The bytes of Japanese in UTF-16 are often printable, but hardly ever these signs.
        text.len() >= LINE_BYTES_MIN && str::from_utf8(text).is_ok() && text.iter().any(|byte| b" =:".contains(byte))
    })
}

/// Returns whether a source has zero bytes between its letters from its first line on, as UTF-16 without a byte order mark does.
/// Redaction could not read such a source, so it is refused until its encoding is named.
pub fn lacks_mark(head: &[u8]) -> bool {
    let text = head.iter().position(|byte| *byte > b' ').map_or(&[][..], |start| &head[start..]);
    let line_bytes = memchr::memchr(b'\n', text).map_or(text.len(), |end| text.len().min(end + 2));
    let has_letters = || text.windows(4).any(|bytes| matches!(bytes, [b' '..=b'~', 0, 1..=255, 0]));
    Encoding::for_bom(text).is_none() && text[..line_bytes].contains(&0) && has_letters()
}

/// Returns whether a file that begins with `head` is text. Text has zero bytes only in UTF-16, singly, or as a hole that a
/// truncation or a crash has left.
pub fn is_text(head: &[u8]) -> bool {
    let text = &head[zeros(head)..];
    let Some(hole) = memchr::memchr(0, text).filter(|_| Encoding::for_bom(text).is_none()) else { return true };
    // A program in C may write the zero that ends its string. Archives pad their first name with many.
    let is_stray = zeros(&text[hole..]) == 1 && text.contains(&b'\n');
    let is_printable = |byte: &u8| *byte >= b' ' || b"\0\x07\x08\t\n\x0c\r\x1b".contains(byte);
    (is_stray || text[..hole].contains(&b'\n')) && text.iter().all(is_printable)
}

/// Returns the number of bytes at the end of a text that are the beginning of a character in UTF-8.
pub fn unfinished_bytes(bytes: &[u8]) -> usize {
    let is_unfinished = |tail: &[u8]| str::from_utf8(tail).is_err_and(|error| error.error_len().is_none());
    (1..=bytes.len().min(3)).find(|length| is_unfinished(&bytes[bytes.len() - length..])).unwrap_or(0)
}

pub(super) fn is_utf16(encoding: &'static Encoding) -> bool {
    encoding == UTF_16LE || encoding == UTF_16BE
}

/// Returns the number of zero bytes at the beginning.
pub(super) fn zeros(bytes: &[u8]) -> usize {
    bytes.iter().take_while(|byte| **byte == 0).count()
}

/// Why a source that [`lacks_mark`] is refused. The caller adds the name of its setting.
pub const UNMARKED: &str = "it looks like UTF-16 without a byte order mark; name its encoding, such as utf-16le,";
/// Minimum printable bytes before a line feed that are not taken for UTF-16.
const LINE_BYTES_MIN: usize = 10;
