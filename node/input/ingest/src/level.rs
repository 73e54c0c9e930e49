//! Detects the level of a record. The first of these sources that has a level decides:
//!
//! 1. a field of the record's metadata or of its stream's labels ([`names`]);
//! 2. a field of the JSON object that the line is ([`json`]);
//! 3. the place in the line's header where loggers write their level ([`header`], [`marks`]), or the status of an
//!    access log ([`access`]);
//! 4. a field such as `level=warn` anywhere in the line, and at last a word in its text ([`search`]).
//!
//! A level that the line states beats the default of its transport ([`transport`]).
//!
//! This code runs for every record. It allocates only for lines with colours or JSON escapes.

mod access;
mod bytes;
mod header;
mod json;
mod marks;
mod names;
mod search;
#[cfg(test)]
mod tests;
mod transport;

use std::borrow::Cow;
use std::sync::OnceLock;

use logmesh_base::reading::for_fields;
pub(crate) use logmesh_base::record::DETECTED_LEVEL;
use logmesh_base::record::put_metadata;

use self::header::Header;
use self::names::Key;
use self::search::Text;
pub(crate) use self::transport::may_revise;
pub use self::transport::with_first_level;
use crate::text::without_colours;

/// Number of bytes at the beginning of a line in which a word can be the level. A field counts anywhere.
pub const LEVEL_SCAN_BYTES: usize = 256;
/// Maximum encoded bytes of the metadata entry for the detected level.
pub(crate) const ENTRY_BYTES_MAX: usize = 32;

/// The levels that Loki distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    Trace,
    Debug,
    Info,
    Warn,
    Error,
    Critical,
    Fatal,
    Unknown,
}

impl Level {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Level::Trace => "trace",
            Level::Debug => "debug",
            Level::Info => "info",
            Level::Warn => "warn",
            Level::Error => "error",
            Level::Critical => "critical",
            Level::Fatal => "fatal",
            Level::Unknown => "unknown",
        }
    }

    /// Returns the level with exactly this [`Level::name`].
    pub(crate) fn named(name: &str) -> Option<Self> {
        use Level::{Critical, Debug, Error, Fatal, Info, Trace, Unknown, Warn};
        [Info, Unknown, Debug, Warn, Error, Trace, Critical, Fatal].into_iter().find(|level| level.name() == name)
    }

    /// Returns the level that a label or a metadata entry states.
    pub(crate) fn of_field(name: &str, value: &str) -> Option<Self> {
        Key::of(name.as_bytes())?.level(value.as_bytes())
    }

    /// Converts the value of a field `status`: the code of an HTTP response, or the name of a level.
    pub(crate) fn of_status(value: &str) -> Option<Self> {
        access::of_status(value.as_bytes()).or_else(|| Some(names::spelled(value.as_bytes())?.0))
    }

    /// Converts OpenTelemetry's severity number.
    pub(crate) fn of_severity_number(number: &str) -> Option<Self> {
        names::of_open_telemetry(number.parse().ok()?)
    }

    /// Detects the level of a line.
    pub(crate) fn of_line(line: &[u8]) -> Self {
        detect(&without_syslog_escapes(line), Text::Line, Sought::Any).unwrap_or(Level::Unknown)
    }

    /// Detects the level of a line in the first reading.
    pub(crate) fn first_of_line(line: &[u8]) -> Self {
        detect(line, Text::Line, Sought::First).unwrap_or(Level::Unknown)
    }

    /// Returns metadata that contains only this level.
    pub(crate) fn metadata(self) -> &'static [u8] {
        static ENCODED: [OnceLock<Vec<u8>>; Level::Unknown as usize + 1] = [const { OnceLock::new() }; _];
        ENCODED[self as usize].get_or_init(|| {
            let mut metadata = Vec::new();
            put_metadata(&mut metadata, DETECTED_LEVEL, self.name());
            metadata
        })
    }
}

/// The level that a caller asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sought {
    /// That of the first reading. Stored rules and deletions rely on it.
    First,
    Any,
    /// Only one that the program states. A word in a sentence does not count.
    Stated,
}

fn detect(line: &[u8], text: Text, sought: Sought) -> Option<Level> {
    if text != Text::Message && json::is_object(line) {
        return of_object(line, text, sought);
    }
    match header::read(line, text) {
        Header::Level(level) if sought == Sought::First => Some(level),
        Header::Level(level) => Some(transport::behind_priority(line, text).unwrap_or(level)),
        Header::Object(object) => of_object(object, text, sought),
        Header::Coloured => detect(&without_colours(line), text, sought),
        Header::Open { likely, from } => {
            let likely = likely.filter(|_| sought != Sought::Stated || names::name_at(line).0.is_none());
            search::find(&line[from..], text, likely, sought)
        }
    }
}

fn of_object(object: &[u8], text: Text, sought: Sought) -> Option<Level> {
    // A line is unwrapped at most twice, which bounds the recursion.
    let wrapped = match text {
        Text::Line => Text::Wrapped,
        Text::Wrapped if sought != Sought::First => Text::WrappedTwice,
        Text::Wrapped | Text::WrappedTwice | Text::Message => Text::Message,
    };
    json::level(object, sought, |inner, is_line, sought| {
        let inner = if is_line && sought != Sought::First { without_syslog_escapes(inner) } else { inner.into() };
        detect(&inner, if is_line { wrapped } else { Text::Message }, sought)
    })
}

/// Returns a line without the escapes with which rsyslog writes colours and tabs, if its beginning has one.
#[inline]
fn without_syslog_escapes(line: &[u8]) -> Cow<'_, [u8]> {
    let mut signs = memchr::memchr_iter(b'#', &line[..line.len().min(LEVEL_SCAN_BYTES)]);
    if !line.starts_with(b"{") && signs.any(|at| line.get(at + 1) == Some(&b'0')) {
        for_fields(line)
    } else {
        line.into()
    }
}

const ESCAPE: u8 = 0x1b;
