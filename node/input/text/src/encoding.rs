//! Recognises the encoding of text that does not name one.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE, WINDOWS_1252};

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

/// Returns the cause for a warning about lines that are not valid in the named encoding, or in UTF-8 without one.
pub fn describe_misencoded(named: Option<&'static Encoding>) -> String {
    match named {
        Some(encoding) => format!("the encoding is not {}", encoding.name()),
        None => "the encoding is not UTF-8 throughout, so Latin-1 (Windows-1252) or UTF-16 is assumed".to_owned(),
    }
}

/// Returns whether a file that begins with `head` is text. Text has zero bytes only in UTF-16, singly, or as a hole that a
/// truncation or a crash has left.
pub fn is_text(head: &[u8]) -> bool {
    let text = &head[zeros(head)..];
    let Some(hole) = memchr::memchr(0, text).filter(|_| utf16_of(head).is_none()) else { return true };
    // A program in C may write the zero that ends its string. Archives pad their first name with many.
    let is_stray = zeros(&text[hole..]) == 1 && text.contains(&b'\n');
    let is_printable = |byte: &u8| *byte >= b' ' || b"\0\x07\x08\t\n\x0c\r\x1b".contains(byte);
    (is_stray || text[..hole].contains(&b'\n')) && text.iter().all(is_printable)
}

/// Returns the byte order of text in UTF-16, from its mark or from the zero bytes of its ASCII characters.
pub fn utf16_of(head: &[u8]) -> Option<&'static Encoding> {
    let text = &head[zeros(head) & !1..];
    if let Some((encoding, _)) = Encoding::for_bom(text) {
        return is_utf16(encoding).then_some(encoding);
    }
    let units = text.as_chunks::<2>().0.iter().take(SAMPLE_UNITS);
    let is_common = |zero: usize| {
        let is_ascii =
            |unit: &&[u8; 2]| unit[zero] == 0 && matches!(unit[1 - zero], b'\t' | b'\n' | b'\r' | b' '..=b'~');
        let ascii = units.clone().filter(is_ascii).count();
        // Even a log in Chinese has times, spaces and line ends in ASCII.
        (ascii >= 2 && ascii == units.len()) || (ascii >= 4 && 5 * ascii >= units.len())
    };
    if is_common(1) { Some(UTF_16LE) } else { is_common(0).then_some(UTF_16BE) }
}

/// Decodes text that has the byte order mark of UTF-32.
pub(super) fn utf32(bytes: &[u8]) -> Option<String> {
    let (mark, units) = bytes.as_chunks::<4>().0.split_first()?;
    let number = [u32::from_le_bytes, u32::from_be_bytes].into_iter().find(|number| number(*mark) == 0xfeff)?;
    units.iter().map(|unit| char::from_u32(number(*unit))).collect()
}

/// Returns the number of bytes at the end of a text that are the beginning of a character in UTF-8.
pub fn unfinished_bytes(bytes: &[u8]) -> usize {
    let is_unfinished = |tail: &[u8]| str::from_utf8(tail).is_err_and(|error| error.error_len().is_none());
    (1..=bytes.len().min(3)).find(|length| is_unfinished(&bytes[bytes.len() - length..])).unwrap_or(0)
}

/// Returns whether the first line is UTF-8, whatever the later ones are. In UTF-16, a line feed is next to a zero byte.
pub(super) fn begins_with_utf8(head: &[u8]) -> bool {
    let Some(end) = memchr::memchr(b'\n', head) else { return false };
    let is_printable = |byte: &u8| *byte >= b' ' || b"\r\t\x1b".contains(byte);
    end >= 3
        && head.get(end + 1).is_some_and(|next| *next != 0)
        && head[..end].iter().all(is_printable)
        && str::from_utf8(&head[..end]).is_ok()
}

pub(super) fn is_utf16(encoding: &'static Encoding) -> bool {
    encoding == UTF_16LE || encoding == UTF_16BE
}

/// Decodes UTF-8 or, if the bytes are not meant as UTF-8, Windows-1252, which includes Latin-1. Also returns whether they
/// were not UTF-8. Each line is judged alone, because several programs can write to one file.
#[inline]
pub fn guess(bytes: &[u8]) -> (Cow<'_, str>, bool) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (Cow::Borrowed(text), false),
        Err(_) if is_damaged_utf8(bytes) => (String::from_utf8_lossy(bytes), true),
        Err(_) => (WINDOWS_1252.decode_without_bom_handling(bytes).0, true),
    }
}

/// Decodes a line in UTF-16 within a source in another encoding, as PowerShell appends it. The line has lost the zero
/// bytes at both ends. Returns `None` for other lines.
#[inline]
pub(super) fn stray_utf16(line: &[u8]) -> Option<String> {
    let text = match line {
        [0xff, 0xfe, text @ ..] | [0xfe, 0xff, 0, text @ ..] => text,
        [_, 0, _, 0, ..] => line,
        _ => return None,
    };
    let padded = [text, &[0][..text.len() % 2]].concat();
    Some(UTF_16LE.decode_without_bom_handling(&padded).0.into_owned())
}

/// Decodes a line of a source in UTF-16 to which a program has appended lines with one byte for each character. Returns
/// `None` for other lines.
pub(super) fn stray_bytes(line: &[u8]) -> Option<String> {
    let ends_text = |at: usize| {
        let text = line[..at].rsplit(|byte| *byte < b' ' && !b"\r\t\x1b".contains(byte)).next().unwrap_or_default();
        // The bytes of Chinese and Japanese in UTF-16 are often printable, but hardly ever a word or a time.
        let is_word = |bytes: &[u8]| b" \"".contains(&bytes[0]) && bytes[1..].iter().all(u8::is_ascii_alphabetic);
        let is_time = |bytes: &[u8]| matches!(bytes, [b'0'..=b'2', b'0'..=b'9', b':', b'0'..=b'5', b'0'..=b'9']);
        let is_readable = text.windows(5).any(|bytes| is_word(bytes) || is_time(bytes));
        text.len() >= STRAY_BYTES_MIN && str::from_utf8(text).is_ok() && is_readable
    };
    memchr::memchr_iter(b'\n', line).any(ends_text).then(|| {
        let bytes: Vec<u8> = line.iter().copied().filter(|byte| !matches!(byte, 0 | b'\r')).collect();
        guess(bytes.trim_ascii_end()).0.into_owned()
    })
}

/// Returns whether bytes are mostly UTF-8, end within a character of UTF-8, or are no text in Windows-1252 either.
fn is_damaged_utf8(bytes: &[u8]) -> bool {
    let (mut valid, mut invalid) = (0, 0);
    for chunk in bytes.utf8_chunks() {
        valid += chunk.valid().chars().filter(|character| !character.is_ascii()).count();
        invalid += usize::from(!chunk.invalid().is_empty());
        if matches!(chunk.invalid(), [0x81 | 0x8d | 0x8f | 0x90 | 0x9d | 0xff]) {
            return true;
        }
    }
    valid >= invalid || (invalid == 1 && matches!(bytes, [.., 0xc2 | 0xc3] | [.., 0xe2, 0x80..=0x82]))
}

/// Returns the number of zero bytes at the beginning.
pub(super) fn zeros(bytes: &[u8]) -> usize {
    bytes.iter().take_while(|byte| **byte == 0).count()
}

pub(super) const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";
/// Minimum printable bytes before a line feed that are taken for text in another encoding than UTF-16.
const STRAY_BYTES_MIN: usize = 12;
/// Number of units of two bytes by which UTF-16 is recognised.
const SAMPLE_UNITS: usize = 512;
