//! Detects the level of a record. The first of these sources that has a level decides:
//!
//! 1. a field of the record's metadata or of its stream's labels ([`names`]);
//! 2. a field of the JSON object that the line is ([`json`]);
//! 3. the place in the line's header where loggers write their level ([`header`], [`marks`]), or the status of an
//!    access log ([`access`]);
//! 4. a field such as `level=warn` anywhere in the line, and at last a word in its text ([`search`]).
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

use std::sync::OnceLock;

pub(crate) use logmesh_base::record::DETECTED_LEVEL;
use logmesh_base::record::put_metadata;

use self::header::Header;
use self::names::Key;
use self::search::Text;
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
        detect(line, Text::Line).unwrap_or(Level::Unknown)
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

fn detect(line: &[u8], text: Text) -> Option<Level> {
    if text != Text::Message && json::is_object(line) {
        return of_object(line, text);
    }
    match header::read(line, text) {
        Header::Level(level) => Some(level),
        Header::Object(object) => of_object(object, text),
        Header::Coloured => detect(&without_colours(line), text),
        Header::Open { likely, from } => search::find(&line[from..], text, likely),
    }
}

fn of_object(object: &[u8], text: Text) -> Option<Level> {
    // A line is unwrapped only once, which bounds the recursion.
    let wrapped = if text == Text::Line { Text::Wrapped } else { Text::Message };
    json::level(object, |inner, is_line| detect(inner, if is_line { wrapped } else { Text::Message }))
}

const ESCAPE: u8 = 0x1b;
