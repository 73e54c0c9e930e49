//! Lets the level that a program states beat the default of its transport. Syslog, GELF and the journal give all output of a
//! program the priority `info`, `notice` or `err`. Other priorities are a choice, and stay.
//!
//! The result depends only on the stored record, because a member detects the level of a forwarded one again.

use logmesh_base::record::{Labels, metadata_pairs, put_metadata};

use super::search::Text;
use super::{DETECTED_LEVEL, Level, Sought, detect, names, without_syslog_escapes};

impl Level {
    /// Returns the level of a record with this metadata. `given` is that of its labels and metadata in the first reading.
    pub(crate) fn revised(given: Option<Self>, metadata: &[(&str, &str)], line: &[u8]) -> Self {
        let Some(given) = given else {
            let mut named = metadata.iter().filter(|(name, _)| is_level_text(name.as_bytes()));
            return named.find_map(|(_, it)| names::of_value(it.as_bytes())).unwrap_or_else(|| Self::of_line(line));
        };
        let default = default_of(metadata).filter(|default| *default == given);
        default.and_then(|_| stated(line, Text::Line)).unwrap_or(given)
    }
}

/// Returns the metadata of a record with the level of the first reading, if a node has detected another one.
pub fn with_first_level(labels: &Labels, metadata: &[u8], line: &[u8]) -> Option<Vec<u8>> {
    let pairs = metadata_pairs(metadata);
    let mut levels = pairs.iter().filter(|(name, _)| *name == DETECTED_LEVEL);
    // A level that the sender has chosen is stored twice.
    let stored = Level::named(levels.next().filter(|_| levels.next().is_none())?.1)?;
    let of_field = |(name, value): (&str, &str)| Level::of_field(name, value);
    let number = || Level::of_severity_number(pairs.iter().find(|(name, _)| *name == "severity_number")?.1);
    let given = default_of(&pairs).or_else(|| pairs.iter().copied().find_map(of_field)).or_else(number);
    let given = given.or_else(|| labels.iter().find_map(of_field));
    let first = given.unwrap_or_else(|| Level::first_of_line(line));
    (first != stored && Level::revised(given, &pairs, line) == stored).then(|| {
        let mut bytes = Vec::with_capacity(metadata.len());
        for (name, value) in &pairs {
            put_metadata(&mut bytes, name, if *name == DETECTED_LEVEL { first.name() } else { value });
        }
        bytes
    })
}

/// Returns whether metadata with this name matters to [`Level::revised`].
#[inline]
pub(crate) fn may_revise(name: &str) -> bool {
    matches!(name, "severity" | "priority") || is_level_text(name.as_bytes())
}

/// Returns whether a field has the name of a level beside its number, as in the events of Windows.
#[inline]
pub(super) fn is_level_text(name: &[u8]) -> bool {
    matches!(name, b"levelText" | b"LevelText" | b"level_text" | b"LevelDisplayName" | b"EntryType")
}

/// Returns the level that a line states after a header of syslog with a default priority. A program that writes `<3>` has
/// chosen it.
#[inline]
pub(super) fn behind_priority(line: &[u8], text: Text) -> Option<Level> {
    let mut parts = line.strip_prefix(b"<")?.splitn(2, |byte| *byte == b'>');
    let (priority, rest) = (names::number(parts.next()?)?, parts.next()?);
    let message = match rest {
        [b'1', b' ', ..] => rest.splitn(7, |byte| *byte == b' ').nth(6)?,
        _ => rest,
    };
    // A second priority would make the recursion unbounded.
    let is_header = message.first().is_some_and(|first| first.is_ascii_alphanumeric() || b"-[".contains(first));
    (priority >= 8 && matches!(priority % 8, 3 | 5 | 6) && is_header).then(|| stated(message, text))?
}

/// Returns the level that this node has derived from a default priority.
fn default_of(metadata: &[(&str, &str)]) -> Option<Level> {
    let level = metadata.iter().find_map(|pair| match pair {
        ("severity", "info" | "notice") => Some(Level::Info),
        ("severity", "err") | ("priority", "3") => Some(Level::Error),
        _ => None,
    });
    level.filter(|level| metadata.contains(&("level", level.name())))
}

fn stated(line: &[u8], text: Text) -> Option<Level> {
    detect(&without_syslog_escapes(line), text, Sought::Stated).filter(|level| *level != Level::Unknown)
}
