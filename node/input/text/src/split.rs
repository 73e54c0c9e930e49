//! Splits the bytes of a file, a pipe or a request into decoded lines.

use std::borrow::Cow;
use std::ops::Range;

use encoding_rs::{Encoding, UTF_8, UTF_16LE};
use memchr::{memchr, memchr2};

use super::encoding::{decode_line, is_utf16, lacks_mark, zeros};
use super::objects::{self, Next};

/// Splits one source into lines. It needs only the first bytes of the source to continue after any line.
///
/// A line ends with LF or CRLF. CR alone ends a line only while the source has shown no LF, because progress bars write
/// CR within their lines. In a JSON export, each object is a line.
#[derive(Clone, Debug, Default)]
pub struct Splitter {
    /// The encoding that the user has named.
    named: Option<&'static Encoding>,
    /// The encoding of the source. `None` is UTF-8.
    encoding: Option<&'static Encoding>,
    is_unmarked: bool,
    line_bytes_max: usize,
    /// Whether the beginning of the source has been seen.
    has_head: bool,
    /// The byte that ends a line, once it is known.
    line_end: Option<u8>,
    /// Whether the source is a JSON export. `None` if its first bytes leave that open.
    is_export: Option<bool>,
    finds_exports: bool,
    /// Number of characters of an export that are known not to be JSON.
    text_ahead: usize,
}

/// A line of a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line<'b> {
    /// The text without marks and line end. It is empty for a blank line, for a hole of zero bytes, and for the
    /// punctuation of a JSON export.
    pub text: Cow<'b, str>,
    /// The bytes from which the text was decoded.
    pub bytes: &'b [u8],
    /// Number of bytes that the line takes in the source.
    pub length: usize,
    /// Whether the line is too long, so that the next one is its continuation.
    pub is_unfinished: bool,
    /// Whether the line is not valid in the encoding of its source, and may be misread.
    pub is_misencoded: bool,
}

/// The lines in some bytes of a source.
#[derive(Debug)]
pub struct Lines<'s, 'b> {
    splitter: &'s mut Splitter,
    bytes: &'b [u8],
    /// One byte for each unit of the encoding.
    units: Cow<'b, [u8]>,
    unit_bytes: usize,
    /// The index of the next unit.
    at: usize,
    is_final: bool,
}

impl Line<'_> {
    /// Returns whether the line has only white space. Such a line is no record.
    #[inline]
    pub fn is_blank(&self) -> bool {
        self.text.trim_ascii_start().is_empty()
    }
}

impl Splitter {
    /// Returns a splitter for a source in `encoding`, or in UTF-8 without one. A byte order mark overrides it.
    /// A line that has no end within `line_bytes_max` is cut.
    pub fn new(encoding: Option<&'static Encoding>, line_bytes_max: usize) -> Self {
        Self { named: encoding, encoding, line_bytes_max, finds_exports: true, ..Self::default() }
    }

    /// Splits a JSON export like other text.
    pub fn without_exports(self) -> Self {
        Self { finds_exports: false, ..self }
    }

    /// Returns whether the source [`lacks_mark`] and a named encoding. It then has no lines, and the caller must say why.
    pub fn is_unmarked(&self) -> bool {
        self.is_unmarked
    }

    /// Notes the first bytes of the source. This is necessary only if reading does not begin with them.
    pub fn set_head(&mut self, head: &[u8]) {
        if zeros(head) < head.len() {
            self.detect(head);
            self.has_head = self.is_export.is_some();
            let units = self.units(head, false);
            self.find_line_end(&units, false);
        }
    }

    /// Returns the number of bytes of a unit of the encoding. Lines begin at multiples of it.
    pub fn unit_bytes(&self) -> usize {
        if self.encoding.is_some_and(is_utf16) { 2 } else { 1 }
    }

    /// Returns whether the source is a JSON export.
    pub fn is_export(&self) -> bool {
        self.is_export == Some(true)
    }

    /// Returns the whole lines in `bytes`, which must begin after the last line that was taken. With `is_final`, the
    /// last line needs no end.
    pub fn lines<'s, 'b>(&'s mut self, bytes: &'b [u8], is_final: bool) -> Lines<'s, 'b> {
        if !self.has_head {
            self.detect(bytes);
        }
        let units = self.units(bytes, is_final);
        self.find_line_end(&units, is_final);
        Lines { unit_bytes: self.unit_bytes(), splitter: self, bytes, units, at: 0, is_final }
    }

    fn detect(&mut self, head: &[u8]) {
        let head = &head[zeros(head) & !1..];
        let head = &head[..head.len().min(HEAD_BYTES_MAX)];
        let marked = Encoding::for_bom(head).map(|(encoding, _)| encoding);
        self.encoding = marked.or(self.named).filter(|encoding| *encoding != UTF_8);
        self.is_unmarked = self.named.is_none() && lacks_mark(head);
        let units = self.units(head, false);
        self.is_export = if self.finds_exports { objects::is_export(&units[padding(&units)..]) } else { Some(false) };
    }

    /// Returns one byte for each unit, so that UTF-16 is searched like UTF-8. A byte order mark becomes a zero, and other
    /// characters beyond ASCII become a first or a following byte of UTF-8.
    fn units<'b>(&self, bytes: &'b [u8], is_final: bool) -> Cow<'b, [u8]> {
        if self.unit_bytes() == 1 {
            return Cow::Borrowed(bytes);
        }
        let number = if self.encoding == Some(UTF_16LE) { u16::from_le_bytes } else { u16::from_be_bytes };
        let (pairs, half) = bytes.as_chunks::<2>();
        let units = pairs.iter().map(|pair| match number(*pair) {
            ascii @ 0..0x80 => ascii as u8,
            0xfeff => 0,
            0xdc00..0xe000 => 0x80,
            _ => 0xc0,
        });
        units.chain((is_final && !half.is_empty()).then_some(0xc0)).collect()
    }

    fn find_line_end(&mut self, units: &[u8], is_final: bool) {
        if self.line_end == Some(b'\n') || memchr(b'\n', units).is_some() {
            self.line_end = Some(b'\n');
        } else if let Some(at) = memchr(b'\r', units) {
            // A CR at the end may be the first half of CRLF. A progress bar usually writes CR before its text.
            let is_progress = at == 0 && !units.ends_with(b"\r") && units.len() < HEAD_BYTES_MAX;
            if is_final || (at + 1 < units.len() && !is_progress) {
                self.line_end = Some(b'\r');
            }
        }
    }
}

impl<'b> Iterator for Lines<'_, 'b> {
    type Item = Line<'b>;

    #[inline]
    fn next(&mut self) -> Option<Line<'b>> {
        let rest = self.units.get(self.at..).filter(|rest| !rest.is_empty() && !self.splitter.is_unmarked)?;
        let is_full = rest.len() * self.unit_bytes >= self.splitter.line_bytes_max;
        let is_all = self.is_final || is_full;
        if let bytes @ [0, 0, ..] = &self.bytes[self.at * self.unit_bytes..] {
            // An even length keeps the alignment of UTF-16 that is not recognised yet.
            let hole = zeros(bytes);
            return (hole < bytes.len() || is_all).then(|| self.skip((hole & !1) / self.unit_bytes));
        }
        if self.splitter.is_export.is_none() && !self.splitter.has_head && !is_all {
            return None;
        }
        if self.splitter.is_export == Some(true) && self.splitter.text_ahead == 0 {
            let skipped = padding(rest);
            match objects::next(&rest[skipped..], is_all) {
                Next::Object { start, end, length } => {
                    return Some(self.take_object(skipped + start..skipped + end, skipped + length));
                }
                Next::Gap(length) => return Some(self.take(0..0, skipped + length)),
                Next::Text(length) => self.splitter.text_ahead = length,
                Next::Unfinished => return None,
            }
        }
        match memchr(self.splitter.line_end.unwrap_or(b'\n'), rest) {
            Some(end) => Some(self.take(0..end, end + 1)),
            None if is_full => {
                // Cut before the first byte of a character.
                let last = rest.iter().rev().take(4).position(|byte| byte & 0xc0 != 0x80);
                let end = (rest.len() - last.map_or(0, |at| at + 1)).max(1);
                Some(Line { is_unfinished: true, ..self.take(0..end, end) })
            }
            None => {
                let end = rest.len();
                self.is_final.then(|| self.take(0..end, end))
            }
        }
    }
}

impl<'b> Lines<'_, 'b> {
    /// Consumes `length` units, and returns those in the range `text` as a line.
    #[inline]
    fn take(&mut self, text: Range<usize>, length: usize) -> Line<'b> {
        let units = &self.units[self.at..][..text.end];
        let start = text.start + padding(&units[text.start..]);
        let end = text.end - units[start..].iter().rev().take_while(|byte| matches!(byte, b'\r' | 0)).count();
        let offset = |units: usize| ((self.at + units) * self.unit_bytes).min(self.bytes.len());
        let (bytes, taken) = (&self.bytes[offset(start)..offset(end)], offset(length) - offset(0));
        let (text, is_misencoded) = decode_line(self.splitter.encoding, bytes);
        self.splitter.has_head = true;
        Line { text, bytes, length: taken, is_misencoded, ..self.skip(length) }
    }

    /// Consumes `length` units without reading them.
    #[inline]
    fn skip(&mut self, length: usize) -> Line<'b> {
        self.splitter.text_ahead = self.splitter.text_ahead.saturating_sub(length);
        self.at += length;
        Line {
            text: Cow::Borrowed(""),
            bytes: &[],
            length: length * self.unit_bytes,
            is_unfinished: false,
            is_misencoded: false,
        }
    }

    fn take_object(&mut self, text: Range<usize>, length: usize) -> Line<'b> {
        let line = self.take(text, length);
        match memchr2(b'\n', b'\r', line.text.as_bytes()) {
            Some(_) => Line { text: objects::compact(&line.text).into(), ..line },
            None => line,
        }
    }
}

/// Returns the length of the zeros and the byte order mark before a line. A program that keeps its offset after a
/// truncation leaves a hole of zeros, and files that were concatenated have a mark each.
#[inline]
fn padding(units: &[u8]) -> usize {
    let hole = zeros(units);
    hole + if units[hole..].starts_with(UTF8_MARK) { UTF8_MARK.len() } else { 0 }
}

const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";
/// Maximum bytes at the beginning of a source that decide how it is read.
const HEAD_BYTES_MAX: usize = 8 << 10;
