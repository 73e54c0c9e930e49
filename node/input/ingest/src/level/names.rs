//! The names and numbers that loggers give their levels, and the names of the fields that hold them.

use super::Level;
use super::bytes::{each, first_eight, split_while, split_word};

/// The name of a field that holds a level. It determines the meaning of a number. Earlier variants take precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    /// Numbers are those of pino and Bunyan, or those of Monolog.
    Level,
    /// Numbers are those of syslog, or those of Google Cloud. Programs also use this name for alarms and findings.
    Severity,
    /// Numbers are those of Python.
    Python,
}

impl Key {
    /// Recognises the name of a field. In labels and metadata, `_` stands for `.` and `@`.
    #[inline(always)]
    pub(super) fn of(name: &[u8]) -> Option<Self> {
        match name {
            b"level" | b"Level" | b"LEVEL" | b"lvl" | b"Lvl" | b"LVL" | b"@level" | b"_level" | b"@l" | b"_l" => {
                Some(Key::Level)
            }
            b"log.level" | b"log_level" | b"log-level" | b"loglevel" | b"logLevel" | b"LogLevel" | b"LOG_LEVEL" => {
                Some(Key::Level)
            }
            b"levelname" | b"level_name" | b"levelName" | b"LevelName" | b"error_severity" => Some(Key::Level),
            b"severity_text" | b"severityText" | b"SeverityText" | b"Severity_Text" | b"SEVERITY_TEXT" => {
                Some(Key::Level)
            }
            b"severity" | b"Severity" | b"SEVERITY" => Some(Key::Severity),
            b"levelno" => Some(Key::Python),
            _ => None,
        }
    }

    /// Converts the value of this field.
    pub(super) fn level(self, value: &[u8]) -> Option<Level> {
        of_value(value).or_else(|| self.level_of_number(number(value.strip_suffix(b".0").unwrap_or(value))?))
    }

    /// Converts the value with which `text` begins, as in `warn msg=…` or `"warn"`.
    pub(super) fn level_at(self, text: &[u8]) -> Option<Level> {
        let text = if let [b'"' | b'\'', rest @ ..] = text { rest } else { text };
        if let (Some(name), _, [] | [b' ' | b'"', ..]) = name_at(text) {
            return Some(name.0);
        }
        self.level(split_while(text, |byte| byte.is_ascii_alphanumeric() || *byte == b'_').0)
    }

    fn level_of_number(self, number: u16) -> Option<Level> {
        match (self, number) {
            (Key::Severity, 0..=7) => Some(of_syslog(number)),
            (Key::Level, 10) => Some(Level::Trace),
            (Key::Level, 20 | 100) | (Key::Severity, 100) | (Key::Python, 10) => Some(Level::Debug),
            (Key::Level, 30 | 200 | 250) | (Key::Severity, 200 | 300) | (Key::Python, 20) => Some(Level::Info),
            (Key::Level, 40 | 300) | (Key::Severity, 400) | (Key::Python, 30) => Some(Level::Warn),
            (Key::Level, 50 | 400) | (Key::Severity, 500) | (Key::Python, 40) => Some(Level::Error),
            (Key::Level, 500 | 550) | (Key::Severity, 600 | 700) | (Key::Python, 50) => Some(Level::Critical),
            (Key::Level, 60 | 600) | (Key::Severity, 800) => Some(Level::Fatal),
            _ => None,
        }
    }
}

/// Converts the name of a level in a field. It may be one letter, or have a step, as in `DEBUG2` and slog's `INFO+2`.
pub(super) fn of_value(value: &[u8]) -> Option<Level> {
    if let Some((level, _)) = spelled(value) {
        return Some(level);
    }
    let (word, step) = split_word(value.trim_ascii());
    if !matches!(step, [] | [b'1'..=b'9'] | [b'+' | b'-', b'1'..=b'9']) {
        return None;
    }
    match word {
        [letter] => of_letter(letter.to_ascii_uppercase()),
        _ if word.eq_ignore_ascii_case(b"unknown") => Some(Level::Unknown),
        // The level of winston and npm for requests.
        b"http" => Some(Level::Info),
        _ => spelled(word).map(|(level, _)| level),
    }
}

/// Where a word is a level. Each variant includes the places of the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    /// In a field, and in capitals in a header. Programs also call their threads and loggers so.
    Capitals,
    /// In a header, in brackets or before a colon.
    Header,
    /// Anywhere in a text.
    Text,
}

/// Returns the level that a word names, and where it does so. Ignores case.
#[inline]
pub(super) fn spelled(word: &[u8]) -> Option<(Level, Place)> {
    look_up(first_eight(word), word)
}

/// Splits `text` after its first word, and looks that up like [`spelled`].
#[inline(always)]
pub(super) fn name_at(text: &[u8]) -> (Option<(Level, Place)>, &[u8], &[u8]) {
    let (word, rest) = split_word(text);
    (look_up(first_eight(text), word), word, rest)
}

#[inline(always)]
fn look_up(start: u64, word: &[u8]) -> Option<(Level, Place)> {
    let key = key(start, word.len());
    let (known, index) = SLOTS[slot(key)];
    if known != key {
        return None;
    }
    let (name, level, place) = NAMES[usize::from(index)];
    (word.len() == name.len() && (word.len() <= 8 || word.eq_ignore_ascii_case(name.as_bytes())))
        .then_some((level, place))
}

/// Returns a number for a word of `len` letters that begins with the bytes of `start`. Ignores case.
#[inline(always)]
const fn key(start: u64, len: usize) -> u64 {
    let lower = start | each(0x20);
    if len < 8 { lower & ((1 << (8 * len)) - 1) } else { lower.wrapping_add(len as u64) }
}

const fn slot(key: u64) -> usize {
    (key.wrapping_mul(HASH_FACTOR) >> 56) as usize
}

/// Converts the initial of a level, as klog, Android, Ruby and MongoDB write it.
pub(super) fn of_letter(letter: u8) -> Option<Level> {
    match letter {
        b'T' | b'V' => Some(Level::Trace),
        b'D' => Some(Level::Debug),
        b'I' | b'N' => Some(Level::Info),
        b'W' => Some(Level::Warn),
        b'E' => Some(Level::Error),
        b'C' => Some(Level::Critical),
        b'F' => Some(Level::Fatal),
        _ => None,
    }
}

/// Converts the severity in a syslog priority (RFC 5424, section 6.2.1).
pub(super) fn of_syslog(priority: u16) -> Level {
    match priority % 8 {
        0 => Level::Fatal,
        1 | 2 => Level::Critical,
        3 => Level::Error,
        4 => Level::Warn,
        5 | 6 => Level::Info,
        _ => Level::Debug,
    }
}

/// Converts OpenTelemetry's severity number.
pub(super) fn of_open_telemetry(number: u16) -> Option<Level> {
    match number {
        1..=4 => Some(Level::Trace),
        5..=8 => Some(Level::Debug),
        9..=12 => Some(Level::Info),
        13..=16 => Some(Level::Warn),
        17..=20 => Some(Level::Error),
        21..=24 => Some(Level::Fatal),
        _ => None,
    }
}

/// Parses a number of one to three digits.
pub(super) fn number(digits: &[u8]) -> Option<u16> {
    let is_number = (1..=3).contains(&digits.len()) && digits.iter().all(u8::is_ascii_digit);
    is_number.then(|| digits.iter().fold(0, |number, digit| number * 10 + u16::from(digit - b'0')))
}

/// Returns whether `text`, which follows a word and its colon, says that there is nothing: `error: null`.
pub(super) fn is_nothing(text: &[u8]) -> bool {
    let text = &text[..text.len().min(NOTHING_SCAN_BYTES)];
    let (value, rest) = split_while(text.trim_ascii_start(), |byte| !matches!(byte, b' ' | b',' | b';' | b')' | b'\n'));
    let value = value.strip_suffix(b"}").filter(|value| *value != b"{").unwrap_or(value);
    // In `error: null pointer` and `error: 0 rows`, the value goes on.
    let (next, after) = split_word(rest.strip_prefix(b" ").unwrap_or_default());
    let goes_on = !next.is_empty() && !matches!(after, [b':' | b'=' | b'_', ..]);
    !goes_on && NOTHING.iter().any(|nothing| value.eq_ignore_ascii_case(nothing.as_bytes()))
}

/// The names of levels in lower case.
const NAMES: &[(&str, Level, Place)] = &[
    ("trace", Level::Trace, Place::Header),
    ("trc", Level::Trace, Place::Header),
    ("trce", Level::Trace, Place::Header),
    ("trac", Level::Trace, Place::Header),
    ("vrb", Level::Trace, Place::Header),
    ("finer", Level::Trace, Place::Header),
    ("finest", Level::Trace, Place::Header),
    ("silly", Level::Trace, Place::Header),
    ("sill", Level::Trace, Place::Header),
    ("debug", Level::Debug, Place::Text),
    ("dbg", Level::Debug, Place::Header),
    ("dbug", Level::Debug, Place::Header),
    ("debu", Level::Debug, Place::Header),
    ("verbose", Level::Debug, Place::Header),
    ("verb", Level::Debug, Place::Header),
    ("fine", Level::Debug, Place::Capitals),
    ("config", Level::Debug, Place::Capitals),
    ("info", Level::Info, Place::Text),
    ("information", Level::Info, Place::Text),
    ("informational", Level::Info, Place::Text),
    ("inf", Level::Info, Place::Header),
    ("notice", Level::Info, Place::Header),
    ("noti", Level::Info, Place::Header),
    ("log", Level::Info, Place::Capitals),
    ("note", Level::Info, Place::Capitals),
    ("success", Level::Info, Place::Capitals),
    ("warn", Level::Warn, Place::Text),
    ("warning", Level::Warn, Place::Text),
    ("wrn", Level::Warn, Place::Header),
    ("deprecated", Level::Warn, Place::Header),
    ("error", Level::Error, Place::Text),
    ("err", Level::Error, Place::Text),
    ("erro", Level::Error, Place::Header),
    ("eror", Level::Error, Place::Header),
    ("severe", Level::Error, Place::Header),
    ("fail", Level::Error, Place::Header),
    ("exception", Level::Error, Place::Capitals),
    ("critical", Level::Critical, Place::Text),
    ("crit", Level::Critical, Place::Text),
    ("crt", Level::Critical, Place::Header),
    ("alert", Level::Critical, Place::Header),
    ("dpanic", Level::Critical, Place::Header),
    ("fatal", Level::Fatal, Place::Text),
    ("ftl", Level::Fatal, Place::Header),
    ("fata", Level::Fatal, Place::Header),
    ("panic", Level::Fatal, Place::Header),
    ("pani", Level::Fatal, Place::Header),
    ("pnc", Level::Fatal, Place::Header),
    ("emerg", Level::Fatal, Place::Header),
    ("emergency", Level::Fatal, Place::Header),
];

/// A perfect hash table with the key and the index of each name.
static SLOTS: [(u64, u8); 256] = {
    let (mut slots, mut index) = ([(0, 0); 256], 0);
    while index < NAMES.len() {
        let name = NAMES[index].0.as_bytes();
        let key = key(first_eight(name), name.len());
        assert!(slots[slot(key)].0 == 0, "two names have the same slot; try other odd numbers as HASH_FACTOR");
        slots[slot(key)] = (key, index as u8);
        index += 1;
    }
    slots
};
const HASH_FACTOR: u64 = 0xb2b3_d222_9af8_65df;

/// Enough bytes for an empty value and the key after it.
const NOTHING_SCAN_BYTES: usize = 64;
const NOTHING: [&str; 12] =
    ["null", "nil", "<nil>", "(null", "none", "false", "undefined", "0", "\"\"", "''", "[]", "{}"];
