//! Finds the level of a JSON object. It skips values without checking them, so that a line that was cut keeps its level.

use std::borrow::Cow;

use super::bytes::{quoted_len, split_while};
use super::names::{self, Key, Place};
use super::transport::is_level_text;
use super::{LEVEL_SCAN_BYTES, Level, Sought, access};
use crate::text::without_colours;

/// Returns whether `text` begins like an object with a field.
#[inline]
pub(super) fn is_object(text: &[u8]) -> bool {
    matches!(text, [b'{', rest @ ..] if rest.trim_ascii_start().starts_with(b"\""))
}

/// Returns the level of an object. If no field states it, `of_text` gets the message, and whether that is a whole line.
#[inline]
pub(super) fn level(
    object: &[u8],
    sought: Sought,
    of_text: impl Fn(&[u8], bool, Sought) -> Option<Level>,
) -> Option<Level> {
    let mut clues = Clues::default();
    let mut fields = Fields { rest: &object[1..] };
    while let Some((name, value)) = fields.next() {
        match (Key::of(name), value) {
            // Most objects begin with their time, which is no clue.
            _ if matches!(name, b"time" | b"ts" | b"timestamp" | b"@timestamp") => {}
            (Some(key), Value::Text(text) | Value::Other(text)) => match of_name(text) {
                Some(level) if key == Key::Level => return Some(level),
                Some(level) => clues.note(Rank::Severity, Some(level)),
                // pino begins with these two fields, and writes no name of the level.
                None if fields.rest.starts_with(b",\"time\"") && key.level(text).is_some() => return key.level(text),
                None => clues.on_number(key, text),
            },
            _ => clues.on_field(name, value),
        }
    }
    clues.level(sought, of_text)
}

/// The sources of a level besides the field `level`, from strong to weak.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// The name of a level in a field that only one format has.
    Name,
    Severity,
    Number,
    /// The name of a level in the field `status`.
    Status,
    /// The level that a format leaves out.
    Default,
}

/// The fields of an object that matter if it has no field `level`.
#[derive(Default)]
struct Clues<'l> {
    best: Option<(Rank, Level)>,
    /// The field `level` with a number of syslog. It counts only in GELF, because games and trees have levels, too.
    small_number: Option<Level>,
    is_gelf: bool,
    /// The field `s`, which counts only in the format of MongoDB.
    initial: Option<Level>,
    is_mongodb: bool,
    /// The level of an HTTP status code. It beats the message only with a field of a request.
    status: Option<Level>,
    is_request: bool,
    /// The message, and whether it is a whole line of another program.
    message: Option<(&'l [u8], bool)>,
    /// The most severe level that is the value of any other field, as in `"result":"error"`.
    word: Option<Level>,
    /// The level of a field such as `levelText`.
    named: Option<Level>,
    /// The field `level` with a number of Windows, which counts only beside the id of an event.
    of_windows: Option<Level>,
    is_windows: bool,
    /// Whether the journal has given the line a default priority.
    has_default: bool,
}

impl<'l> Clues<'l> {
    fn on_number(&mut self, key: Key, value: &[u8]) {
        self.note(Rank::Number, key.level(value));
        self.of_windows = match (key, value) {
            (Key::Level, b"1") => Some(Level::Critical),
            (Key::Level, b"2") => Some(Level::Error),
            (Key::Level, b"3") => Some(Level::Warn),
            (Key::Level, b"0" | b"4") => Some(Level::Info),
            (Key::Level, b"5") => Some(Level::Debug),
            _ => self.of_windows,
        };
        self.small_number = self.small_number.or_else(|| Key::Severity.level(value).filter(|_| value.len() == 1));
    }

    fn on_field(&mut self, name: &[u8], value: Value<'l>) {
        self.is_request |= is_part_of_request(name);
        match value {
            Value::Text(text) | Value::Other(text) => self.on_scalar(name, text, matches!(value, Value::Text(_))),
            Value::Object(object) => self.on_object(name, object),
        }
    }

    fn on_scalar(&mut self, name: &[u8], value: &'l [u8], is_text: bool) {
        self.is_windows |= matches!(name, b"EventID" | b"ProviderName" | b"eventRecordID");
        self.has_default |= name == b"PRIORITY" && matches!(value, b"3" | b"5");
        if is_level_text(name) {
            self.named = of_name(value);
        }
        match name {
            // MongoDB
            b"s" => self.initial = names::of_value(value),
            b"ctx" => self.is_mongodb = true,
            // zap in development
            b"L" if value.len() > 1 => self.note(Rank::Name, of_name(value)),
            // Serilog
            b"@t" => self.note(Rank::Default, Some(Level::Info)),
            b"severityNumber" | b"SeverityNumber" | b"severity_number" => {
                self.note(Rank::Number, names::number(value).and_then(names::of_open_telemetry));
            }
            // All output of a service has priority 6 in the journal, so its message is the better source.
            b"PRIORITY" if value != b"6" => self.note(Rank::Number, Key::Severity.level(value)),
            // Datadog
            b"status" if is_text && of_word(value).is_some() => self.note(Rank::Status, of_word(value)),
            b"status" | b"status_code" | b"statusCode" | b"response_code" | b"DownstreamStatus" | b"http_status"
                if value.len() == 3 =>
            {
                self.status = self.status.or(access::of_status(value));
            }
            b"log" | b"MESSAGE" | b"textPayload" if is_text => self.message = Some((value, true)),
            b"message" | b"msg" | b"Message" | b"short_message" | b"event" | b"text" | b"body" if is_text => {
                self.is_gelf |= name == b"short_message";
                self.message = self.message.or(Some((value, false)));
            }
            _ if is_text => {
                self.word = self.word.max(of_word(value));
            }
            _ => {}
        }
    }

    /// Reads the nested objects in which known formats have their level.
    fn on_object(&mut self, name: &[u8], object: &'l [u8]) {
        let nested = |path: &[&[u8]]| scalar_at(object, path);
        match name {
            // Elastic Common Schema
            b"log" => self.note(Rank::Name, nested(&[b"level"]).and_then(of_name)),
            b"http" => self.status = self.status.or(nested(&[b"response", b"status_code"]).and_then(access::of_status)),
            // Loguru
            b"record" => self.note(Rank::Name, nested(&[b"level", b"name"]).and_then(of_name)),
            // log4js writes `levelStr`.
            b"level" => self.note(Rank::Name, nested(&[b"levelStr"]).or_else(|| nested(&[b"name"])).and_then(of_name)),
            b"t" => self.is_mongodb = true,
            _ => {}
        }
    }

    fn note(&mut self, rank: Rank, level: Option<Level>) {
        if let Some(level) = level
            && self.best.is_none_or(|(best, _)| rank < best)
        {
            self.best = Some((rank, level));
        }
    }

    fn level(self, sought: Sought, of_text: impl Fn(&[u8], bool, Sought) -> Option<Level>) -> Option<Level> {
        let of_gelf = self.small_number.filter(|_| self.is_gelf);
        let mut stated = self.initial.filter(|_| self.is_mongodb).or(self.best.map(|(_, level)| level)).or(of_gelf);
        if sought != Sought::First && self.best.is_none_or(|(rank, _)| rank >= Rank::Number) {
            let line = self.message.filter(|_| self.has_default || matches!(of_gelf, Some(Level::Info | Level::Error)));
            let own = line.and_then(|(line, _)| of_text(&unescaped(line), true, Sought::Stated));
            let own = self.named.or(own).filter(|level| *level != Level::Unknown);
            stated = own.or(stated).or(self.of_windows.filter(|_| self.is_windows));
        }
        let word = self.word.filter(|_| sought != Sought::Stated);
        let of_words = || match self.message {
            Some((line, true)) => of_text(&unescaped(line), true, sought),
            Some((message, false)) => {
                of_text(&unescaped(&message[..message.len().min(2 * LEVEL_SCAN_BYTES)]), false, sought).or(word)
            }
            None => word,
        };
        stated.or(self.status.filter(|_| self.is_request)).or_else(of_words).or(self.status)
    }
}

/// Returns the string or number at a path. `object` begins after its opening brace.
fn scalar_at<'l>(object: &'l [u8], path: &[&[u8]]) -> Option<&'l [u8]> {
    let (wanted, below) = path.split_first()?;
    match (Fields { rest: object }).find(|(name, _)| name == wanted)?.1 {
        Value::Object(inner) => scalar_at(inner, below),
        Value::Text(scalar) | Value::Other(scalar) => below.is_empty().then_some(scalar),
    }
}

/// Converts the name of a level. winston can colour it.
#[inline]
fn of_name(value: &[u8]) -> Option<Level> {
    if value.starts_with(b"\\") { names::of_value(&without_colours(&unescaped(value))) } else { names::of_value(value) }
}

/// Converts a word that names a level wherever it stands.
fn of_word(value: &[u8]) -> Option<Level> {
    names::spelled(value).filter(|(_, place)| *place == Place::Text).map(|(level, _)| level)
}

fn is_part_of_request(name: &[u8]) -> bool {
    matches!(name, b"request" | b"method" | b"request_method" | b"RequestMethod" | b"http_method" | b"remote_addr")
        || matches!(name, b"path" | b"uri" | b"url" | b"request_uri")
}

/// Resolves the escapes of a string. Characters beyond ASCII become `?`, because no level has them.
fn unescaped(mut text: &[u8]) -> Cow<'_, [u8]> {
    let mut plain = Vec::new();
    while let Some(at) = memchr::memchr(b'\\', text) {
        plain.extend_from_slice(&text[..at]);
        let (byte, len) = match &text[at + 1..] {
            [b'n', ..] => (b'\n', 2),
            [b't', ..] => (b'\t', 2),
            [b'r', ..] => (b'\r', 2),
            [b'u', code @ ..] if code.len() >= 4 => {
                let code = str::from_utf8(&code[..4]).ok().and_then(|code| u8::from_str_radix(code, 16).ok());
                (code.filter(u8::is_ascii).unwrap_or(b'?'), 6)
            }
            [other, ..] => (*other, 2),
            [] => (b'\\', 1),
        };
        plain.push(byte);
        text = &text[at + len..];
    }
    if plain.is_empty() {
        return Cow::Borrowed(text);
    }
    plain.extend_from_slice(text);
    Cow::Owned(plain)
}

/// The fields of an object, up to its end or the first fault.
struct Fields<'l> {
    /// The text after the opening brace, or after a value.
    rest: &'l [u8],
}

#[derive(Clone, Copy)]
enum Value<'l> {
    /// A string without its quotes, and with its escapes.
    Text(&'l [u8]),
    /// An object without its opening brace.
    Object(&'l [u8]),
    Other(&'l [u8]),
}

impl<'l> Iterator for Fields<'l> {
    type Item = (&'l [u8], Value<'l>);

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        let (name, rest) = match self.rest {
            [b',', b'"', rest @ ..] | [b'"', rest @ ..] => string(rest),
            rest => string(split_while(rest, |byte| matches!(byte, b',' | ..=b' ')).1.strip_prefix(b"\"")?),
        };
        let rest = match rest {
            [b':', b'!'..=b'~', ..] => &rest[1..],
            rest => rest.trim_ascii_start().strip_prefix(b":")?.trim_ascii_start(),
        };
        let (value, rest) = match rest {
            [b'"', rest @ ..] => {
                let (text, rest) = string(rest);
                (Value::Text(text), rest)
            }
            [b'{', rest @ ..] => (Value::Object(rest), after_nested(rest)),
            [b'[', rest @ ..] => (Value::Other(&[]), after_nested(rest)),
            rest => {
                let (scalar, rest) = split_while(rest, |byte| !matches!(byte, b',' | b'}' | ..=b' '));
                (Value::Other(scalar), rest)
            }
        };
        self.rest = rest;
        Some((name, value))
    }
}

/// Splits `text`, which begins after an opening quote, at the closing one.
#[inline(always)]
fn string(text: &[u8]) -> (&[u8], &[u8]) {
    quoted_len(text).map_or((text, &[]), |len| (&text[..len], &text[len + 1..]))
}

/// Returns the text after an object or array. `rest` begins after the opening bracket.
fn after_nested(mut rest: &[u8]) -> &[u8] {
    let mut depth = 1_usize;
    while let [byte, after @ ..] = rest
        && depth > 0
    {
        rest = after;
        match byte {
            b'"' => rest = string(rest).1,
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth -= 1,
            _ => {}
        }
    }
    rest
}
