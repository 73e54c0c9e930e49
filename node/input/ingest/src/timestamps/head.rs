//! Finds the places near the beginning of a line where its timestamp can stand, by the words that may precede it.

use memchr::{memchr_iter, memmem};

use super::cursor::Cursor;
use super::layout::{self, Reading};
use super::{Layout, Lead};

/// A word of a line before which there are only words that programs write before a timestamp.
#[derive(Clone, Copy)]
pub(super) struct Spot {
    /// The position of the word.
    pub(super) word: usize,
    is_first: bool,
}

impl Spot {
    /// Parses the timestamp in this word, after any opening brackets or quotes.
    pub(super) fn read(self, line: &[u8]) -> Option<Reading<'_>> {
        let at = skip_ids(line, self.word + opening(&line[self.word..]));
        layout::read(line, at, self.is_first || is_number_before_date(&line[at..]))
    }

    /// Returns the kind of text before the timestamp in this word, which ends at `end`. A level after it marks a header.
    pub(super) fn lead(self, line: &[u8], end: usize) -> Lead {
        if self.word == 0 {
            return Lead::Nothing;
        }
        let next = line[end..].split(|byte| !byte.is_ascii_alphanumeric()).find(|word| !word.is_empty());
        if next.is_some_and(|word| word.len() > 1 && is_level(word)) {
            return Lead::Header;
        }
        if self.is_first {
            return Lead::Message;
        }
        let word = line[..self.word].trim_ascii_end().rsplit(u8::is_ascii_whitespace).next().unwrap_or_default();
        let name = word.strip_suffix(b":").unwrap_or(word);
        let is_letter = |byte: &u8| byte.is_ascii_alphabetic() || !byte.is_ascii();
        if !name.last().is_some_and(is_letter) || name[0].is_ascii_digit() || is_level(name) {
            return Lead::Header;
        }
        Lead::Word(name.iter().fold(0, |hash: u16, byte| hash.wrapping_mul(31) ^ u16::from(*byte)))
    }

    /// Returns whether the word begins with `key=`.
    pub(super) fn is_pair(self, line: &[u8]) -> bool {
        line[self.word..].iter().find(|byte| !byte.is_ascii_alphanumeric() && !b"_.@-".contains(byte)) == Some(&b'=')
    }
}

/// Returns the places where the timestamp of a line can stand. An indented line has only one.
pub(super) fn spots(line: &[u8]) -> impl Iterator<Item = Spot> {
    let (indent, mut last) = (spaces(line, 0), None::<Spot>);
    let all = std::iter::from_fn(move || {
        let word = match last {
            None => indent,
            Some(last) => skip_word(line, last).map(|end| end + spaces(line, end))?,
        };
        last = Some(Spot { word, is_first: last.is_none() });
        last
    });
    all.take(if indent > 0 { 1 } else { WORDS_MAX })
}

/// Removes the name that `docker compose logs` and pm2 write before each line: `web-1  | `.
pub(super) fn without_container(line: &[u8]) -> Option<&[u8]> {
    let end = end_of_word(line, 0);
    let bar = end + spaces(line, end);
    let is_bar = end > 0 && line[bar..].starts_with(b"| ");
    is_bar.then(|| &line[bar + 2..])
}

/// Returns the object in `info: message {"timestamp":"…"}`, the format `simple` of winston.
pub(super) fn fields_of_winston(line: &[u8]) -> Option<&[u8]> {
    if !line.ends_with(b"}") || !line[0].is_ascii_lowercase() {
        return None;
    }
    line[..end_of_word(line, 0)].strip_suffix(b":").filter(|level| is_level(level))?;
    let object = &line[memmem::find(line, b" {\"")? + 1..];
    memmem::find(object, b"\"timestamp\":\"").map(|_| object)
}

/// Reads `[17/Dec/2026:11:51:57 +0000]` and `[Thu Dec 17 11:51:57 2026]`, which may follow any text.
pub(super) fn in_brackets(line: &[u8]) -> Option<Reading<'_>> {
    memchr_iter(b'[', line).find_map(|at| {
        let reading = layout::read(line, at + 1, false)?;
        let before = line[..at].trim_ascii_end().rsplit(|byte| *byte == b' ').next()?;
        (matches!(reading.layout, Layout::AccessLog | Layout::Ctime) && !introduces_date(before)).then_some(reading)
    })
}

/// Returns whether a line whose time ends at `end` has the W3C's extended format, which is always in UTC. IIS and
/// CloudFront write it: the time, at most three fields, an address, a method and many more fields.
pub(super) fn is_w3c(line: &[u8], end: usize) -> bool {
    if end != "2026-12-17 11:51:57".len() {
        return line.starts_with(b"#Date: ");
    }
    let mut fields = line[end..].split(|byte| matches!(byte, b' ' | b'\t')).skip(1);
    let is_address = |field: &[u8]| {
        let address = field.split(|byte| *byte == b'%').next().unwrap_or(field);
        (address.first().is_some_and(u8::is_ascii_digit) || address.contains(&b':'))
            && std::str::from_utf8(address).is_ok_and(|address| address.parse::<std::net::IpAddr>().is_ok())
    };
    fields.by_ref().take(4).any(is_address)
        && fields.next().is_some_and(|method| method.len() >= 3 && method.iter().all(u8::is_ascii_uppercase))
        && fields.filter(|field| !field.starts_with(b"HTTP/")).nth(W3C_FIELDS_MIN - 1).is_some()
}

/// Returns whether a word announces a date of the message, as `until` and `Expires:` do.
pub(super) fn introduces_date(word: &[u8]) -> bool {
    let word = word.strip_suffix(b":").unwrap_or(word);
    word.first().is_some_and(u8::is_ascii_alphabetic)
        && INTRODUCTIONS.iter().any(|known| known.as_bytes().eq_ignore_ascii_case(word))
}

/// Returns whether a word is a level, or a letter that may stand for one.
pub(super) fn is_level(word: &[u8]) -> bool {
    word.len() == 1 || LEVELS.iter().any(|known| known.as_bytes().eq_ignore_ascii_case(word))
}

/// Returns the end of a word or a bracketed text, if it may precede a timestamp.
fn skip_word(line: &[u8], Spot { word: at, is_first }: Spot) -> Option<usize> {
    let end = end_of_word(line, at);
    if introduces_date(&line[at..end]) {
        return None;
    }
    // The first word can be the name of a program: `update-alternatives 2026-12-17 11:51:57: run with …`
    let is_program = is_first && line.get(end + 1).is_some_and(u8::is_ascii_digit);
    skip_column(line, at)
        .or_else(|| skip_known_word(line, at, end))
        .or_else(|| (is_program || is_logger(line, at, end)).then_some(end))
}

/// Returns whether a word is the name in `shop - INFO - TIME` or `INFO - shop - TIME`, as is usual in Python.
fn is_logger(line: &[u8], at: usize, end: usize) -> bool {
    let Some(rest) = line[end..].strip_prefix(b" - ") else { return false };
    is_level(&rest[..end_of_word(rest, 0)]) || line[..at].strip_suffix(b" - ").is_some_and(is_level)
}

/// Skips a level or a number that no space follows: `INFO[`, `INFO:` or `17,`.
fn skip_column(line: &[u8], at: usize) -> Option<usize> {
    let end = at + line[at..].iter().take_while(|byte| byte.is_ascii_alphanumeric()).count();
    let [separator, b'0'..=b'9' | b'"', ..] = line[end..] else { return None };
    let is_number = line[at..end].iter().all(u8::is_ascii_digit);
    match separator {
        b',' | b';' | b'|' if is_number => Some(end + 1),
        b',' | b';' | b'|' | b':' | b'[' if !is_number && is_level(&line[at..end]) => {
            Some(end + usize::from(separator != b'['))
        }
        _ => None,
    }
}

fn skip_known_word(line: &[u8], at: usize, end: usize) -> Option<usize> {
    let close = match line.get(at)? {
        b'[' => Some(b']'),
        b'(' => Some(b')'),
        b'<' => Some(b'>'),
        _ => None,
    };
    if let Some(close) = close {
        let length = line[at..].iter().take(GROUP_BYTES_MAX).position(|byte| *byte == close)?;
        return Some(at + length + 1);
    }
    let word = &line[at..end];
    if let Some(equals) = word.windows(2).position(|pair| pair == b"=\"") {
        let value = at + equals + 2;
        return Some(value + line[value..].iter().position(|byte| *byte == b'"')? + 1);
    }
    let bare = word.trim_ascii_end();
    let is_label = bare.last().is_some_and(|last| b":,|;".contains(last)) || bare.contains(&b'=');
    let is_number = bare.first().is_some_and(|first| first.is_ascii_digit() || *first == b'#');
    let is_mark = bare.iter().all(u8::is_ascii_punctuation);
    let is_known = is_label || is_number || is_mark || is_level(bare);
    (is_known && !bare.is_empty()).then_some(end)
}

/// Returns the length of the marks before a timestamp: a bracket, a quote, WebLogic's `####<` or Cisco's `*`.
fn opening(word: &[u8]) -> usize {
    match word {
        [b'#', b'#', b'#', b'#', b'<', ..] => 5,
        [b'[' | b'(' | b'"' | b'\'' | b'<' | b'*' | b'|', ..] => 1,
        _ => 0,
    }
}

/// Skips the ids of the process and the thread in `12:20261217:115157` (Zabbix) and `12:34:1217/115157` (Chromium).
fn skip_ids(line: &[u8], at: usize) -> usize {
    let mut cursor = Cursor { text: line, at };
    for ids in 0..=2 {
        let digits = cursor.digits();
        match (digits, cursor.peek(digits)) {
            (8, b':') | (4, b'/') if ids > 0 => return cursor.at,
            (1.., b':') => cursor.at += digits + 1,
            _ => break,
        }
    }
    at
}

/// Returns whether a text begins like `1797508317 2026.12.17`, where the date shows that the number is a time.
fn is_number_before_date(text: &[u8]) -> bool {
    matches!(text.get(10..), Some([b' ', b'2', b'0', _, _, b'.', _, _, b'.', ..]))
}

fn spaces(line: &[u8], at: usize) -> usize {
    line[at..].iter().take_while(|byte| matches!(byte, b' ' | b'\t')).count()
}

fn end_of_word(line: &[u8], at: usize) -> usize {
    at + line[at..].iter().take_while(|byte| !matches!(byte, b' ' | b'\t')).count()
}

const LEVELS: [&str; 29] = [
    "trace",
    "debug",
    "info",
    "notice",
    "warn",
    "warning",
    "error",
    "err",
    "critical",
    "crit",
    "fatal",
    "alert",
    "emerg",
    "panic",
    "severe",
    "config",
    "fine",
    "finer",
    "finest",
    "log",
    "verbose",
    "information",
    "inf",
    "wrn",
    "dbg",
    "trac",
    "debu",
    "erro",
    "fata",
];
const INTRODUCTIONS: [&str; 29] = [
    "after",
    "at",
    "before",
    "between",
    "built",
    "by",
    "compiled",
    "created",
    "deadline",
    "due",
    "expiration",
    "expired",
    "expires",
    "expiry",
    "for",
    "from",
    "is",
    "last-modified",
    "modified",
    "next",
    "of",
    "on",
    "released",
    "scheduled",
    "since",
    "to",
    "until",
    "updated",
    "was",
];
const WORDS_MAX: usize = 16;
/// Maximum length in bytes of a text in brackets that may precede a timestamp, such as the name of a thread.
const GROUP_BYTES_MAX: usize = 100;
/// Minimum number of fields after the method in the W3C's format. IIS writes at least ten by default.
const W3C_FIELDS_MIN: usize = 8;
