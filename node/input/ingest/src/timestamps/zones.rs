//! Reads the time zone that a timestamp states: an offset, an abbreviation or a name of the IANA database.

mod long_names;

use jiff::tz::{self, Offset, TimeZone, TimeZoneDatabase};
use jiff::{SignedDuration, Timestamp};

use super::cursor::Cursor;

/// Returns the zone with this name of the IANA database.
pub fn zone_named(name: &str) -> Result<TimeZone, jiff::Error> {
    look_up(tz::db(), name)
}

/// Prefers the database of the host, which gets updates. That of Debian 13 lacks older names, such as `US/Eastern`.
fn look_up(of_host: &TimeZoneDatabase, name: &str) -> Result<TimeZone, jiff::Error> {
    of_host.get(name).or_else(|_| TimeZoneDatabase::bundled().get(name))
}

/// Returns the offset that has this abbreviation in a zone, near this time or in the other season.
pub(super) fn own_offset(zone: &TimeZone, abbreviation: &str, near: Timestamp) -> Option<Offset> {
    [0, -91, 91, 182].into_iter().find_map(|days| {
        let offset = zone.to_offset_info(near.checked_add(SignedDuration::from_hours(24 * days)).ok()?);
        (offset.abbreviation() == abbreviation).then(|| offset.offset())
    })
}

/// A time zone as it was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Zone<'a> {
    Unstated,
    /// Seconds east of UTC.
    Offset(i32),
    /// An abbreviation with its seconds east of UTC, or with `None` if it has several meanings.
    Abbreviation(&'static str, Option<i32>),
    /// A name such as `Europe/Berlin`.
    Name(&'a str),
    /// A word in the place of a zone.
    Unknown,
}

/// Reads the zone after a time, if there is one. With `may_be_host`, a name such as `CET-router` is no zone.
pub(super) fn read<'a>(cursor: &mut Cursor<'a>, may_be_host: bool) -> Zone<'a> {
    let zone = cursor.attempt(|cursor| {
        let has_space = cursor.take(" ");
        match cursor.peek(0) {
            b'+' | b'-' | 0xe2 => bare_offset(cursor, has_space).map(Zone::Offset),
            b'A'..=b'Z' => named(cursor, has_space, may_be_host),
            b'z' if !has_space && !cursor.peek(1).is_ascii_alphanumeric() => {
                cursor.take("z").then_some(Zone::Offset(0))
            }
            b'a'..=b'z' if has_space && !may_be_host => lower_case(cursor),
            b'(' | b'[' => enclosed(cursor),
            _ => None,
        }
    });
    zone.unwrap_or(Zone::Unstated)
}

/// Reads `(CET)`, `[CET]`, `[+0200]` or `[Europe/Berlin]`. A word in square brackets is more likely the name of a component.
fn enclosed<'a>(cursor: &mut Cursor<'a>) -> Option<Zone<'a>> {
    let close = if cursor.one_of(b"([")? == b'(' { b")" } else { b"]" };
    let stated = cursor.attempt(|cursor| offset(cursor).filter(|(_, digits)| *digits == 4));
    let zone = stated.map(|(seconds, _)| Zone::Offset(seconds)).or_else(|| named(cursor, true, false))?;
    cursor.one_of(close)?;
    (close == b")" || !matches!(zone, Zone::Abbreviation(name, _) if WORDS.contains(&name))).then_some(zone)
}

/// Reads `utc` or `cet`. Before another word, it may begin the message, so it is a doubt.
fn lower_case<'a>(cursor: &mut Cursor<'a>) -> Option<Zone<'a>> {
    let letters = Some(cursor.letters()).filter(|letters| matches!(letters.len(), 3 | 4))?;
    cursor.at += letters.len();
    let universal =
        matches!(letters, b"utc" | b"gmt").then(|| cursor.attempt(offset).map_or(0, |(seconds, _)| seconds));
    if !matches!(cursor.peek(0), 0 | b' ' | b'\t' | b']' | b',' | b'"') {
        return None;
    }
    if let Some(seconds) = universal {
        return Some(Zone::Offset(seconds));
    }
    let capitals = letters.iter().map(u8::to_ascii_uppercase);
    let index = ABBREVIATIONS.binary_search_by(|(name, _)| name.bytes().cmp(capitals.clone())).ok()?;
    let (name, minutes) = Some(ABBREVIATIONS[index]).filter(|(name, _)| !WORDS.contains(name))?;
    let zone = Zone::Abbreviation(name, minutes.map(|minutes| i32::from(minutes) * 60));
    Some(if begins_with_word(cursor.rest()) { Zone::Unknown } else { zone })
}

/// Reads `Z`, `UTC`, `GMT+2`, `CET` or `Europe/Berlin`.
fn named<'a>(cursor: &mut Cursor<'a>, has_space: bool, may_be_host: bool) -> Option<Zone<'a>> {
    if has_space && let Some(zone) = cursor.attempt(long_names::read) {
        return Some(zone);
    }
    let (start, letters) = (cursor.at, cursor.letters());
    cursor.at += letters.len();
    let zone = match letters {
        b"Z" if !has_space => return Some(Zone::Offset(0)),
        b"Z" | b"UT" => Zone::Offset(0),
        b"UTC" | b"GMT" => {
            let shifted = cursor.attempt(|cursor| match cursor.take(" ") {
                true => bare_offset(cursor, true),
                false => offset(cursor).map(|(seconds, _)| seconds),
            });
            Zone::Offset(shifted.unwrap_or(0))
        }
        _ if cursor.peek(0) == b'/' && AREAS.iter().any(|area| area.as_bytes() == letters) => {
            let is_part = |byte: &&u8| byte.is_ascii_alphanumeric() || b"/_+-".contains(byte);
            cursor.at += cursor.rest().iter().take_while(is_part).count();
            return std::str::from_utf8(&cursor.text[start..cursor.at]).ok().map(Zone::Name);
        }
        _ if cursor.take("5EDT") || cursor.take("6CDT") || cursor.take("7MDT") || cursor.take("8PDT") => {
            Zone::Name(std::str::from_utf8(&cursor.text[start..cursor.at]).ok()?)
        }
        _ => abbreviation(cursor, letters)?,
    };
    let is_whole = !cursor.peek(0).is_ascii_digit() && !matches!(cursor.peek(0), b'=' | b'_');
    (is_whole && (!may_be_host || cursor.is_end_of_name())).then_some(zone)
}

/// Looks up the abbreviation before the cursor. An offset after it, as in `CET+01:00` or `CST +0800`, says more.
fn abbreviation<'a>(cursor: &mut Cursor<'a>, letters: &[u8]) -> Option<Zone<'a>> {
    let index = ABBREVIATIONS.binary_search_by(|(name, _)| name.as_bytes().cmp(letters)).ok()?;
    let (name, minutes) = ABBREVIATIONS[index];
    let stated = cursor.attempt(|cursor| {
        cursor.take(" ");
        offset(cursor).filter(|(_, digits)| *digits == 4)
    });
    if let Some((seconds, _)) = stated {
        return Some(Zone::Offset(seconds));
    }
    if WORDS.contains(&name) && (begins_with_word(cursor.rest()) || !cursor.is_end_of_name()) {
        return None;
    }
    Some(Zone::Abbreviation(name, minutes.map(|minutes| i32::from(minutes) * 60)))
}

/// Reads an offset that follows the time itself. A number that could belong to the message is not one.
fn bare_offset(cursor: &mut Cursor<'_>, has_space: bool) -> Option<i32> {
    let (seconds, digits) = offset(cursor)?;
    let is_quantity =
        has_space && (digits == 1 || digits == 2 && seconds.abs() >= 36_000 && begins_with_word(cursor.rest()));
    (!is_quantity).then_some(seconds)
}

/// Reads `+2`, `+02`, `+0200`, `+5:30` or `+02:00`, or the minutes that Db2 writes, `+060`. Returns the seconds and the
/// number of digits.
fn offset(cursor: &mut Cursor<'_>) -> Option<(i32, usize)> {
    let sign = if cursor.take("\u{2212}") || cursor.one_of(b"+-")? == b'-' { -1 } else { 1 };
    let is_db2 = cursor.at > 14 && cursor.text[cursor.at - 8] == b'.' && cursor.text[cursor.at - 11] == b'.';
    let mut digits = cursor.digits();
    let number = i32::from(cursor.number(1, 4)?);
    let minutes = match digits {
        // PostgreSQL can write a colon and an address after the hours.
        1 | 2 if matches!(cursor.rest(), [b':', b'0'..=b'5', b'0'..=b'9', rest @ ..] if !matches!(rest, [b'.' | b'0'..=b'9', ..])) =>
        {
            cursor.at += 1;
            digits += 2;
            number * 60 + i32::from(cursor.small(2)?)
        }
        1 | 2 if cursor.is_end_of_name() && cursor.peek(0) != b'%' => number * 60,
        3 if is_db2 => number,
        3 | 4 if matches!(number % 100, 0 | 30 | 45) && (digits == 4 || number % 100 > 0) => {
            number / 100 * 60 + number % 100
        }
        _ => return None,
    };
    (minutes <= OFFSET_MINUTES_MAX && !cursor.peek(0).is_ascii_alphanumeric()).then_some((sign * minutes * 60, digits))
}

/// Returns whether a space and a word in lower case follow, as in a sentence or before the tag of a syslog message.
fn begins_with_word(rest: &[u8]) -> bool {
    let [b' ', b'a'..=b'z', ..] = rest else { return false };
    let after = rest[1..].iter().find(|byte| !byte.is_ascii_alphabetic());
    after.is_none_or(|byte| b" :[,".contains(byte))
}

const OFFSET_MINUTES_MAX: i32 = 14 * 60;
/// The first parts of the names in the IANA database.
const AREAS: [&str; 16] = [
    "Africa",
    "America",
    "Antarctica",
    "Arctic",
    "Asia",
    "Atlantic",
    "Australia",
    "Brazil",
    "Canada",
    "Chile",
    "Etc",
    "Europe",
    "Indian",
    "Mexico",
    "Pacific",
    "US",
];
/// The abbreviations that are also words or likely names.
const WORDS: [&str; 14] =
    ["ADT", "AMT", "ART", "AST", "CAT", "COT", "EAT", "MET", "PET", "PKT", "VET", "WAT", "WEST", "WET"];
/// The abbreviations of the IANA database and the common ones of Java and of German systems, in alphabetical order,
/// with their minutes east of UTC. Those with several common meanings have none.
#[rustfmt::skip]
const ABBREVIATIONS: &[(&str, Option<i16>)] = &[
    ("ACDT", Some(630)), ("ACST", Some(570)), ("ADT", Some(-180)), ("AEDT", Some(660)), ("AEST", Some(600)),
    ("AKDT", Some(-480)), ("AKST", Some(-540)), ("AMT", None), ("ART", Some(-180)), ("AST", None), ("AWST", Some(480)),
    ("AZT", Some(240)), ("BDT", Some(360)), ("BRST", Some(-120)), ("BRT", Some(-180)), ("BST", None),
    ("CAT", Some(120)), ("CDT", Some(-300)), ("CEDT", Some(120)), ("CEST", Some(120)), ("CET", Some(60)),
    ("CLST", Some(-180)), ("CLT", Some(-240)), ("COT", Some(-300)), ("CST", None), ("ChST", Some(600)),
    ("EAT", Some(180)), ("ECT", None), ("EDT", Some(-240)), ("EEST", Some(180)), ("EET", Some(120)),
    ("EST", Some(-300)), ("GST", Some(240)), ("HDT", Some(-540)), ("HKT", Some(480)), ("HST", Some(-600)),
    ("ICT", Some(420)), ("IDT", Some(180)), ("IRST", Some(210)), ("IST", None), ("JST", Some(540)), ("KST", Some(540)),
    ("MDT", Some(-360)), ("MEST", Some(120)), ("MESZ", Some(120)), ("MET", Some(60)), ("MEZ", Some(60)),
    ("MSD", Some(240)), ("MSK", Some(180)), ("MST", Some(-420)), ("MYT", Some(480)), ("NDT", Some(-150)),
    ("NOVT", Some(420)), ("NPT", Some(345)), ("NST", Some(-210)), ("NZDT", Some(780)), ("NZST", Some(720)),
    ("PDT", Some(-420)), ("PET", Some(-300)), ("PHT", Some(480)), ("PKT", Some(300)), ("PST", Some(-480)),
    ("SAST", Some(120)), ("SGT", Some(480)), ("SST", None), ("TRT", Some(180)), ("UYT", Some(-180)),
    ("UZT", Some(300)), ("VET", Some(-240)), ("WAT", Some(60)), ("WEST", Some(60)), ("WET", Some(0)),
    ("WIB", Some(420)), ("WIT", Some(540)), ("WITA", Some(480)), ("YEKT", Some(300)),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_that_the_host_lacks_is_known() {
        let is_known = |name| look_up(&TimeZoneDatabase::none(), name).is_ok();
        assert_eq!(["EST5EDT", "US/Eastern", "Asia/Calcutta", "Mars/Olympus"].map(is_known), [true, true, true, false]);
    }

    #[test]
    fn abbreviations_are_sorted_for_the_search() {
        assert!(ABBREVIATIONS.is_sorted_by_key(|(name, _)| name.as_bytes()));
    }
}
