//! Reads a timestamp with a `strftime` pattern.

use jiff::fmt::strtime::BrokenDownTime;

use super::cursor::Cursor;
use super::layout::{Date, Day, Reading};
use super::zones::{self, Zone};
use super::{Finding, FoundTimestamp, Layout, TimestampReader};

/// Reads the timestamp with which `text` begins, and returns it with its length. A zone after it applies if the pattern
/// has none.
pub(super) fn read(reader: &TimestampReader, pattern: &str, text: &[u8]) -> Option<(Finding, usize)> {
    let (time, at) = BrokenDownTime::parse_prefix(pattern, text).ok()?;
    if let Some(timestamp) = time.timestamp() {
        let nanos = i64::try_from(timestamp.as_nanosecond()).ok()?;
        let found = FoundTimestamp::exact(nanos, Layout::Pattern);
        return Some((Finding { found: Some(found), doubt: None }, at));
    }
    let day = match time.to_date() {
        Ok(date) => Day { year: Some(date.year()), month: date.month(), day: date.day() },
        Err(_) => Day { year: time.year(), month: time.month()?, day: time.day()? },
    };
    let mut cursor = Cursor { text, at };
    let zone = match (time.offset(), time.iana_time_zone()) {
        (Some(offset), _) => Zone::Offset(offset.seconds()),
        (None, Some(name)) => Zone::Name(name),
        (None, None) => zones::read(&mut cursor, false),
    };
    let reading =
        Reading { date: Date::Sure(day), time: time.to_time().ok()?, zone, layout: Layout::Pattern, end: cursor.at };
    Some((reader.resolve(&reading), reading.end))
}
