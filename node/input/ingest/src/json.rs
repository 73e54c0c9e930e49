//! A pull parser for JSON (RFC 8259). It borrows from the body and needs neither a tree nor recursion.
//!
//! The caller reads the values that it needs. The parser skips all other values by counting brackets, without further
//! checks. This crate does not use serde_json, which rejects some input that log shippers send: raw control characters
//! in strings, invalid UTF-8 and lone surrogates.

use std::borrow::Cow;

use memchr::{memchr, memchr2};
use thiserror::Error;

use crate::wire::text;

/// A position in a JSON text. Copies can be used to read the same part again.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Json<'a> {
    input: &'a [u8],
    /// The whole input as text, or `None` if it is not valid UTF-8. Checking it once is cheaper than checking each
    /// string.
    text: Option<&'a str>,
    at: usize,
}

impl<'a> Json<'a> {
    pub(crate) fn new(input: &'a [u8]) -> Self {
        let text = std::str::from_utf8(input).ok();
        // Skip a byte order mark, as RFC 8259, section 8.1 allows.
        Self { input, text, at: if input.starts_with(b"\xef\xbb\xbf") { 3 } else { 0 } }
    }

    /// Skips white space and returns the next byte without consuming it.
    #[inline]
    pub(crate) fn peek(&mut self) -> Option<u8> {
        while let Some(byte) = self.input.get(self.at) {
            if !matches!(byte, b' ' | b'\n' | b'\r' | b'\t') {
                return Some(*byte);
            }
            self.at += 1;
        }
        None
    }

    /// Consumes `byte`, which must come next.
    #[inline]
    pub(crate) fn take(&mut self, byte: u8, wanted: &'static str) -> Result<(), JsonError> {
        if self.peek() != Some(byte) {
            return Err(self.error(wanted));
        }
        self.at += 1;
        Ok(())
    }

    /// Checks that the input ends here.
    pub(crate) fn end(&mut self) -> Result<(), JsonError> {
        if self.peek().is_none() { Ok(()) } else { Err(self.error("the end")) }
    }

    /// Moves to the next element of an array, whose `[` the caller has consumed. At the end, consumes the `]` and
    /// returns false.
    pub(crate) fn next_element(&mut self, first: &mut bool) -> Result<bool, JsonError> {
        self.step(first, b']', "\",\" or \"]\"")
    }

    /// Like [`Json::next_element`], for an array or an object that ends with `close`.
    pub(crate) fn next_element_until(&mut self, first: &mut bool, close: u8) -> Result<bool, JsonError> {
        self.step(first, close, "a comma or a bracket")
    }

    /// Consumes the next key of an object, whose `{` the caller has consumed. At the end, consumes the `}` and returns
    /// `None`.
    #[inline]
    pub(crate) fn next_key(&mut self, first: &mut bool) -> Result<Option<Cow<'a, str>>, JsonError> {
        if !self.step(first, b'}', "\",\" or \"}\"")? {
            return Ok(None);
        }
        let key = self.string("a key")?;
        self.take(b':', "\":\"")?;
        Ok(Some(key))
    }

    #[inline]
    fn step(&mut self, first: &mut bool, close: u8, wanted: &'static str) -> Result<bool, JsonError> {
        match self.peek() {
            Some(byte) if byte == close => {
                self.at += 1;
                Ok(false)
            }
            Some(b',') if !*first => {
                self.at += 1;
                if self.peek() == Some(close) { Err(self.error("a value")) } else { Ok(true) }
            }
            Some(_) if std::mem::take(first) => Ok(true),
            _ => Err(self.error(wanted)),
        }
    }

    /// Consumes `null` if it comes next, and returns whether it did.
    pub(crate) fn take_null(&mut self) -> Result<bool, JsonError> {
        if self.peek() != Some(b'n') {
            return Ok(false);
        }
        if self.bare()? == b"null" { Ok(true) } else { Err(self.error("null")) }
    }

    #[inline]
    pub(crate) fn string(&mut self, wanted: &'static str) -> Result<Cow<'a, str>, JsonError> {
        if let Some(plain) = self.plain() {
            return Ok(Cow::Borrowed(plain));
        }
        // A string with one escape is often a log line with many escapes, so reserve enough memory at once.
        let mut out = String::with_capacity(ESCAPED_BYTES);
        self.take(b'"', wanted)?;
        self.unescape(&mut out)?;
        Ok(Cow::Owned(out))
    }

    /// Consumes a string. If it contains escapes, it is decoded into `scratch`, which avoids an allocation per string.
    #[inline]
    pub(crate) fn string_in<'s>(&mut self, scratch: &'s mut String, wanted: &'static str) -> Result<&'s str, JsonError>
    where
        'a: 's,
    {
        if let Some(plain) = self.plain() {
            return Ok(plain);
        }
        scratch.clear();
        self.take(b'"', wanted)?;
        self.unescape(scratch)?;
        Ok(scratch)
    }

    /// Consumes and returns a string if it has no escapes and the input is valid UTF-8. Otherwise, consumes nothing.
    /// Returning a `Result` instead of an `Option` made OTLP decoding a quarter slower.
    #[inline]
    fn plain(&mut self) -> Option<&'a str> {
        if self.peek() != Some(b'"') {
            return None;
        }
        let start = self.at + 1;
        let end = start + quote_or_escape(self.input.get(start..)?)?;
        if self.input[end] != b'"' {
            return None;
        }
        let plain = self.text?.get(start..end)?;
        self.at = end + 1;
        Some(plain)
    }

    /// Decodes the rest of a string after its opening quote, and appends it to `out`.
    fn unescape(&mut self, out: &mut String) -> Result<(), JsonError> {
        let mut start = self.at;
        loop {
            let rest = &self.input[self.at..];
            let end = self.at + quote_or_escape(rest).ok_or_else(|| self.error("the end of a string"))?;
            // Quotes and backslashes are never part of a multi-byte character, so each piece between them can be
            // decoded separately.
            out.push_str(&self.piece(start, end));
            self.at = end + 1;
            if self.input[end] == b'"' {
                return Ok(());
            }
            // JSON within a string has a quote every few bytes. It becomes the beginning of the next piece.
            if self.input.get(self.at) == Some(&b'"') {
                (start, self.at) = (self.at, self.at + 1);
                continue;
            }
            self.escape(out)?;
            start = self.at;
        }
    }

    fn piece(&self, start: usize, end: usize) -> Cow<'a, str> {
        match self.text.and_then(|text| text.get(start..end)) {
            Some(piece) => Cow::Borrowed(piece),
            None => text(&self.input[start..end]),
        }
    }

    fn escape(&mut self, out: &mut String) -> Result<(), JsonError> {
        let letter = self.input.get(self.at).copied();
        let character = match letter {
            Some(byte @ (b'"' | b'\\' | b'/')) => char::from(byte),
            Some(b'n') => '\n',
            Some(b't') => '\t',
            Some(b'r') => '\r',
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(b'u') => return self.escape_code(out),
            _ => return Err(self.error("an escape")),
        };
        self.at += 1;
        out.push(character);
        Ok(())
    }

    /// Decodes `uXXXX`, or a surrogate pair of two such escapes. A lone surrogate becomes U+FFFD.
    fn escape_code(&mut self, out: &mut String) -> Result<(), JsonError> {
        let mut code = self.code_unit(self.at + 1)?;
        self.at += 5;
        if (0xd800..0xdc00).contains(&code) && self.input[self.at..].starts_with(b"\\u") {
            let low = self.code_unit(self.at + 2)?;
            if (0xdc00..0xe000).contains(&low) {
                self.at += 6;
                code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
            }
        }
        out.push(char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER));
        Ok(())
    }

    fn code_unit(&self, at: usize) -> Result<u32, JsonError> {
        let digits = self.input.get(at..at + 4).ok_or_else(|| self.error("four hex digits"))?;
        digits.iter().try_fold(0, |code, digit| {
            let digit = char::from(*digit).to_digit(16).ok_or_else(|| self.error("four hex digits"))?;
            Ok(code << 4 | digit)
        })
    }

    /// Consumes a number, `true`, `false`, `null` or a word such as Python's `NaN`, and returns its text. The caller must
    /// validate it.
    pub(crate) fn bare(&mut self) -> Result<&'a [u8], JsonError> {
        self.peek();
        let rest = &self.input[self.at..];
        let length =
            rest.iter().take_while(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' | b'+' | b'-' | b'.'));
        let length = length.count();
        if length == 0 {
            return Err(self.error("a value"));
        }
        self.at += length;
        Ok(&rest[..length])
    }

    /// Skips one value of any kind and depth without recursion.
    pub(crate) fn skip_value(&mut self) -> Result<(), JsonError> {
        let mut depth = 0usize;
        loop {
            match self.peek() {
                Some(b'{' | b'[') => {
                    depth += 1;
                    self.at += 1;
                }
                Some(b'}' | b']') if depth > 0 => {
                    depth -= 1;
                    self.at += 1;
                }
                Some(b',' | b':') if depth > 0 => self.at += 1,
                Some(b'"') => self.skip_string()?,
                _ => {
                    self.bare()?;
                }
            }
            if depth == 0 {
                return Ok(());
            }
        }
    }

    /// Consumes a value of any kind and returns it as it is written.
    pub(crate) fn raw_value(&mut self) -> Result<&'a [u8], JsonError> {
        self.peek();
        let start = *self;
        self.skip_value()?;
        Ok(start.until(self))
    }

    /// Consumes a value. Returns strings unquoted, null as empty, and anything else verbatim.
    pub(crate) fn value_as_text(&mut self) -> Result<Cow<'a, str>, JsonError> {
        if self.peek() == Some(b'"') {
            return self.string("a value");
        }
        Ok(if self.take_null()? { Cow::Borrowed("") } else { text(self.raw_value()?) })
    }

    /// Like [`Json::value_as_text`], but decodes into `scratch`.
    #[inline]
    pub(crate) fn value_in<'s>(&mut self, scratch: &'s mut String) -> Result<&'s str, JsonError>
    where
        'a: 's,
    {
        if self.peek() == Some(b'"') {
            return self.string_in(scratch, "a value");
        }
        *scratch = self.value_as_text()?.into_owned();
        Ok(scratch)
    }

    fn skip_string(&mut self) -> Result<(), JsonError> {
        self.at += 1;
        loop {
            let rest = &self.input[self.at..];
            let end = memchr(b'"', rest).ok_or_else(|| self.error("the end of a string"))?;
            let backslashes = rest[..end].iter().rev().take_while(|byte| **byte == b'\\').count();
            self.at += end + 1;
            if backslashes % 2 == 0 {
                return Ok(());
            }
        }
    }

    /// Returns the bytes from this position to that of `later`, a copy of this parser that has read further.
    pub(crate) fn until(&self, later: &Json<'a>) -> &'a [u8] {
        self.input.get(self.at..later.at).unwrap_or_default()
    }

    /// Returns the error that `wanted` was expected here.
    pub(crate) fn error(&self, wanted: &'static str) -> JsonError {
        JsonError { at: self.at, wanted }
    }
}

/// Returns the position of the first quote or backslash in `rest`. Most keys and pieces between escapes are so short
/// that comparing eight bytes at a time is faster than a call of `memchr`.
#[inline]
fn quote_or_escape(rest: &[u8]) -> Option<usize> {
    for at in (0..SHORT_BYTES).step_by(8) {
        let Some(word) = rest.get(at..).and_then(|rest| rest.first_chunk()) else { break };
        let word = u64::from_le_bytes(*word);
        let found = zero_bytes(word ^ QUOTES) | zero_bytes(word ^ BACKSLASHES);
        if found != 0 {
            return Some(at + found.trailing_zeros() as usize / 8);
        }
    }
    memchr2(b'"', b'\\', rest)
}

/// Sets the high bit of the lowest zero byte of `word`. The bits above it are undefined (Hacker's Delight, section
/// 6-1).
fn zero_bytes(word: u64) -> u64 {
    word.wrapping_sub(0x0101_0101_0101_0101) & !word & 0x8080_8080_8080_8080
}

const QUOTES: u64 = u64::from_le_bytes([b'"'; 8]);
const BACKSLASHES: u64 = u64::from_le_bytes([b'\\'; 8]);

/// Initial capacity for a string with escapes.
const ESCAPED_BYTES: usize = 256;

/// Longer strings are searched with `memchr`.
const SHORT_BYTES: usize = 32;

/// The input is not the expected JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("at byte {at}: expected {wanted}")]
pub(crate) struct JsonError {
    at: usize,
    wanted: &'static str,
}

/// Appends `text` as a quoted JSON string.
pub(crate) fn put_json_string(out: &mut String, text: &str) {
    out.push_str(&serde_json::to_string(text).expect("every string can be converted to JSON"));
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{Just, Strategy, any, prop_assert, prop_assert_eq, prop_oneof, proptest};

    use super::*;

    fn check(input: &str, wanted: Option<&str>) {
        let mut json = Json::new(input.as_bytes());
        let read = json.string("a string").and_then(|text| json.end().map(|()| text));
        assert_eq!(read.ok().as_deref(), wanted, "{input}");
    }

    #[test]
    fn strings_are_decoded_as_in_the_rfc() {
        check(r#" "plain" "#, Some("plain"));
        check(r#""""#, Some(""));
        check(r#""\"\\\/\b\f\n\r\t""#, Some("\"\\/\u{8}\u{c}\n\r\t"));
        check(r#""a\u00e9\ud83d\ude00b""#, Some("aé😀b"));
        check(r#""\ud800x\udc00""#, Some("\u{fffd}x\u{fffd}"));
        check(r#""\ud800\u0041""#, Some("\u{fffd}A"));
        for bad in [r#"""#, r#""\"#, r#""\x""#, r#""\u12""#, r#""\u12g4""#, "plain", r#""a" b"#, "", r#""\ud800\u"#] {
            check(bad, None);
        }
    }

    #[test]
    fn invalid_utf8_is_replaced() {
        assert_eq!(Json::new(b"\"a\xffb\"").string("").unwrap(), r"a\xffb");
        assert_eq!(Json::new(b"\"a\xff\\nb\"").string("").unwrap(), "a\\xff\nb");
    }

    #[test]
    fn deeply_nested_values_do_not_overflow_the_stack() {
        let deep = ["[".repeat(1_000_000), "]".repeat(1_000_000)].concat();
        let mut json = Json::new(deep.as_bytes());
        assert_eq!(json.skip_value(), Ok(()));
        assert_eq!(json.end(), Ok(()));
        assert!(Json::new(&deep.as_bytes()[..1_000_001]).skip_value().is_err());
    }

    #[test]
    fn commas_are_allowed_only_between_elements() {
        for (input, wanted) in [("[]", Some(0)), ("[1]", Some(1)), ("[1, 2]", Some(2)), ("[1,]", None), ("[,1]", None)]
        {
            let mut json = Json::new(input.as_bytes());
            let (mut first, mut count) = (true, 0);
            let mut read = || {
                json.take(b'[', "")?;
                while json.next_element(&mut first)? {
                    json.skip_value()?;
                    count += 1;
                }
                Ok::<_, JsonError>(count)
            };
            assert_eq!(read().ok(), wanted, "{input}");
        }
    }

    fn value() -> impl Strategy<Value = serde_json::Value> {
        let leaf = prop_oneof![
            Just(serde_json::Value::Null),
            any::<bool>().prop_map(Into::into),
            any::<i64>().prop_map(Into::into),
            any::<String>().prop_map(Into::into),
        ];
        leaf.prop_recursive(3, 12, 4, |inner| {
            prop_oneof![
                proptest::collection::vec(inner.clone(), 0..4).prop_map(Into::into),
                proptest::collection::hash_map(".{0,3}", inner, 0..4)
                    .prop_map(|map| serde_json::Value::Object(map.into_iter().collect())),
            ]
        })
    }

    proptest! {
        #[test]
        fn strings_survive_a_round_trip(written: String) {
            let mut out = String::new();
            put_json_string(&mut out, &written);
            prop_assert_eq!(serde_json::from_str::<String>(&out).unwrap(), written.clone());
            prop_assert_eq!(Json::new(out.as_bytes()).string("").unwrap(), written.clone());
            let mut scratch = String::from("left over");
            prop_assert_eq!(Json::new(out.as_bytes()).string_in(&mut scratch, "").unwrap(), written);
        }

        #[test]
        fn skipping_consumes_exactly_one_value(value in value()) {
            let text = value.to_string();
            let mut json = Json::new(text.as_bytes());
            prop_assert_eq!(json.skip_value(), Ok(()));
            prop_assert_eq!(json.end(), Ok(()));
        }

        #[test]
        fn random_bytes_never_panic(bytes in "[\\[\\]{}\",:\\\\u0-9a ]{0,24}") {
            let _ = Json::new(bytes.as_bytes()).skip_value();
            if let Ok(text) = Json::new(bytes.as_bytes()).string("") {
                prop_assert!(text.len() <= bytes.len() * 3);
            }
        }
    }
}
