//! Parses a timestamp at a given position, in any layout.

use jiff::civil::Time;

use super::cursor::Cursor;
use super::zones::{self, Zone};
use super::{DateOrder, Layout, unix};

/// The parts of a timestamp as they were written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading<'a> {
    pub(super) date: Date,
    pub(super) time: Time,
    pub(super) zone: Zone<'a>,
    pub(super) layout: Layout,
    /// The position after the timestamp.
    pub(super) end: usize,
}

/// A date as it was written.
#[derive(Clone, Copy, Debug)]
pub(super) enum Date {
    Sure(Day),
    /// Numbers such as `03/04/26`.
    Numbers {
        /// The day that each [`DateOrder`] gives, if the lengths of the numbers allow that order.
        days: [Option<Day>; 3],
        /// The order of the programs that write this form.
        usual: Option<DateOrder>,
    },
}

/// A day that may not exist.
#[derive(Clone, Copy, Debug)]
pub(super) struct Day {
    pub(super) year: Option<i16>,
    pub(super) month: i8,
    pub(super) day: i8,
}

/// Parses the timestamp that begins at `at`. A plain number is read as a Unix time only if `may_be_epoch` is true.
pub(super) fn read(text: &[u8], at: usize, may_be_epoch: bool) -> Option<Reading<'_>> {
    let cursor = &mut Cursor { text, at };
    match (text.get(at)?, cursor.digits()) {
        (_, 4) => cursor.attempt(year_first).or_else(|| chromium(cursor)),
        (_, 1 | 2) => cursor
            .attempt(day_first)
            .or_else(|| cursor.attempt(numbers))
            .or_else(|| may_be_epoch.then(|| epoch(cursor))?),
        (_, 6 | 8 | 14) => compact(cursor),
        (_, 10 | 13 | 16 | 19) if may_be_epoch => epoch(cursor),
        (b'I' | b'W' | b'E' | b'F', 0) if at == 0 && cursor.peek(1).is_ascii_digit() => klog(cursor),
        (b'A'..=b'Z' | b'a'..=b'z', 0) => cursor.attempt(month_first).or_else(|| after_weekday(cursor)),
        _ => None,
    }
}

/// Parses `2026-12-17T11:51:57.123456Z`, `2026/12/17 - 11:51:57`, `2026 Dec 17 11:51:57` or `2026年12月17日 11:51:57`.
fn year_first<'a>(cursor: &mut Cursor<'a>) -> Option<Reading<'a>> {
    let year = Some(cursor.number(4, 4)?);
    let (month, day);
    if cursor.take("年") {
        month = cursor.small(1).filter(|_| cursor.take("月"))?;
        day = cursor.small(1).filter(|_| cursor.take("日"))?;
    } else {
        let mark = cursor.one_of(b"-/.: ")?;
        month = if mark != b' ' && cursor.digits() > 0 { cursor.small(1)? } else { cursor.month()? };
        if mark == b' ' {
            cursor.spaces()?
        } else {
            cursor.one_of(&[mark]).map(drop)?
        }
        // An IPv6 address has colons, too.
        day = cursor.small(1).filter(|_| mark != b':' || cursor.peek(0) != b':')?;
    }
    before_time(cursor)?;
    let time = cursor
        .attempt(Cursor::time)
        .or_else(|| (cursor.text[cursor.at - 1] == b'T').then(|| cursor.compact_time())?)?;
    Some(with_zone(cursor, Date::Sure(Day { year, month, day }), time, Layout::YearFirst))
}

/// Parses `20261217T115157Z`, `20261217-11:51:57`, `20261217115157`, `261217 115157` (Hadoop) or `261217  9:51:57`
/// (MySQL).
fn compact<'a>(cursor: &mut Cursor<'a>) -> Option<Reading<'a>> {
    let digits = cursor.digits();
    let year = if digits == 6 { 2000 + cursor.number(2, 2)? } else { cursor.number(4, 4)? };
    let day = Day { year: Some(year), month: cursor.small(2)?, day: cursor.small(2)? };
    match digits {
        6 => cursor.spaces()?,
        8 => before_time(cursor)?,
        _ => {}
    }
    let time = cursor.attempt(Cursor::compact_time).or_else(|| cursor.time())?;
    // Other numbers have these lengths, too.
    let is_date = YEARS.contains(&year) && jiff::civil::Date::new(year, day.month, day.day).is_ok();
    let layout = if digits == 8 { Layout::YearFirst } else { Layout::Compact };
    is_date.then(|| with_zone(cursor, Date::Sure(day), time, layout))
}

/// Parses `1217/115157.123456`.
fn chromium<'a>(cursor: &mut Cursor<'a>) -> Option<Reading<'a>> {
    let day = Day { year: None, month: cursor.small(2)?, day: cursor.small(2)? };
    cursor.one_of(b"/")?;
    let time = cursor.compact_time().filter(|_| cursor.peek(0) == b':')?;
    Some(with_zone(cursor, Date::Sure(day), time, Layout::Klog))
}

/// Parses `17/Dec/2026:11:51:57 +0000`, `17 December 2026 11:51:57`, `17-DEC-26 11.51.57`, `17Dec2026 11:51:57` or
/// `17 Dec 11:51:57`.
fn day_first<'a>(cursor: &mut Cursor<'a>) -> Option<Reading<'a>> {
    let day = cursor.small(1)?;
    let mark = if cursor.take(". ") { Some(b' ') } else { cursor.one_of(b"/ -.") };
    let month = cursor.month()?;
    let with_year = cursor.attempt(|cursor| {
        if let Some(mark) = mark {
            cursor.one_of(&[mark])?;
        }
        let year = year(cursor).filter(|_| mark != Some(b' ') || cursor.peek(0) != b':')?;
        before_time(cursor)?;
        Some((Some(year), cursor.time()?))
    });
    let (year, time) = with_year.or_else(|| Some((cursor.spaces().map(|()| None)?, cursor.time()?)))?;
    let layout = if mark == Some(b'/') { Layout::AccessLog } else { Layout::DayFirst };
    Some(with_zone(cursor, Date::Sure(Day { year, month, day }), time, layout))
}

/// Parses `12/17/2026 11:51:57 AM`, `17.12.2026 11:51:57`, `26/12/17 11:51:57` or `12-17 11:51:57.123`.
fn numbers<'a>(cursor: &mut Cursor<'a>) -> Option<Reading<'a>> {
    let start = cursor.at;
    let (first, mark, second) = (cursor.small(1)?, cursor.one_of(b"/.-")?, cursor.small(1)?);
    let is_padded = cursor.at - start == "12/17".len();
    let has_year = cursor.one_of(&[mark]).is_some();
    let may_begin_with_year = has_year && is_padded && cursor.digits() == 2;
    let year = if has_year { Some(year(cursor)?) } else { None };
    before_time(cursor)?;
    let time_start = cursor.at;
    let time = cursor.time()?;
    let clock = &cursor.text[time_start..cursor.at];
    // Versions, addresses and ratios resemble the shorter forms.
    let is_full_clock = clock.len() >= "1:51:57".len() && clock.contains(&b':');
    if !(is_full_clock && (has_year || is_padded) || has_year && (mark != b'.' || !may_begin_with_year)) {
        return None;
    }
    let year_first = year.filter(|_| may_begin_with_year).map(|last| Day {
        year: Some(full_year(first.into())),
        month: second,
        day: (last % 100) as i8,
    });
    let (day_first, month_first) = (Day { year, month: second, day: first }, Day { year, month: first, day: second });
    let usual = match mark {
        b'.' if has_year => Some(DateOrder::DayFirst),
        b'/' if may_begin_with_year && is_spark(cursor.rest()) => Some(DateOrder::YearFirst),
        _ => None,
    };
    let date = match mark {
        // Android and go-ethereum.
        b'-' if !has_year && first <= 12 && clock.contains(&b'.') => Date::Sure(month_first),
        _ => Date::Numbers { days: [year_first, Some(day_first), Some(month_first)], usual },
    };
    Some(with_zone(cursor, date, time, if mark == b'.' && has_year { Layout::DayFirst } else { Layout::Numbers }))
}

/// Returns whether the text after a time is ` INFO Logger: `, as Spark and Hadoop's commands write it.
fn is_spark(rest: &[u8]) -> bool {
    let mut words = rest.split(|byte| *byte == b' ').skip(1);
    matches!(words.next(), Some(b"TRACE" | b"DEBUG" | b"INFO" | b"WARN" | b"ERROR" | b"FATAL"))
        && words.next().is_some_and(|logger| logger.ends_with(b":"))
}

/// Parses `Dec 17 11:51:57`, `Dec  7 11:51:57.123 CET 2026`, `Dec 17 2026 11:51:57`, `Dec 17, 2026 11:51:57 AM` or
/// `dec/17/2026 11:51:57`.
fn month_first<'a>(cursor: &mut Cursor<'a>) -> Option<Reading<'a>> {
    let month = cursor.month()?;
    cursor.take(".");
    let mark = cursor.one_of(b"/-").or_else(|| cursor.spaces().map(|()| b' '))?;
    let day = cursor.small(1)?;
    _ = ["st", "nd", "rd", "th"].iter().any(|suffix| cursor.take(suffix));
    let has_comma = cursor.take(",");
    let year = cursor.attempt(|cursor| cursor.one_of(&[mark]).and_then(|_| cursor.number(4, 4)));
    before_time(cursor)?;
    let time = cursor.time()?;
    let layout = if has_comma && year.is_some() { Layout::JavaUtil } else { Layout::Syslog };
    let reading = with_zone(cursor, Date::Sure(Day { year, month, day }), time, layout);
    if year.is_some() {
        return Some(reading);
    }
    let Some((zone, year)) = cursor.attempt(|cursor| trailing_year(cursor, reading.zone)) else { return Some(reading) };
    let date = Date::Sure(Day { year: Some(year), month, day });
    Some(Reading { date, time, zone, layout: Layout::Ctime, end: cursor.at })
}

/// Reads ` 2026`, ` XYZT 2026` or ` 2026 CET` after a time and its `zone`. Returns the zone and the year.
fn trailing_year<'a>(cursor: &mut Cursor<'a>, mut zone: Zone<'a>) -> Option<(Zone<'a>, i16)> {
    cursor.spaces()?;
    let letters = cursor.letters();
    let is_abbreviation = matches!(letters, [_, _, .., b'T']) && letters.iter().all(u8::is_ascii_uppercase);
    if zone == Zone::Unstated && is_abbreviation {
        cursor.at += letters.len();
        cursor.spaces()?;
        zone = Zone::Unknown;
    }
    let year = cursor.number(4, 4).filter(|year| YEARS.contains(year) && cursor.is_end_of_name())?;
    // `2001:db8::1` is a host.
    if cursor.peek(0) == b':' && (cursor.peek(1).is_ascii_hexdigit() || cursor.peek(1) == b':') {
        return None;
    }
    Some((if zone == Zone::Unstated { zones::read(cursor, true) } else { zone }, year))
}

/// Parses a weekday and the timestamp after it.
fn after_weekday<'a>(cursor: &mut Cursor<'a>) -> Option<Reading<'a>> {
    cursor.weekday()?;
    cursor.one_of(b",.");
    cursor.spaces()?;
    if cursor.digits() > 0 { read(cursor.text, cursor.at, false) } else { month_first(cursor) }
}

/// Parses `I1217 11:51:57.000001`: the level, the date and the time. glog can add the year, and CockroachDB adds two of
/// its digits and uses UTC.
fn klog<'a>(cursor: &mut Cursor<'a>) -> Option<Reading<'a>> {
    cursor.at += 1;
    let (year, zone) = match cursor.digits() {
        4 => (None, Zone::Unstated),
        6 => (Some(full_year(cursor.number(2, 2)?)), Zone::Offset(0)),
        8 => (Some(cursor.number(4, 4)?), Zone::Unstated),
        _ => return None,
    };
    let date = Date::Sure(Day { year, month: cursor.small(2)?, day: cursor.small(2)? });
    cursor.one_of(b" ")?;
    let reading = cursor.time().map(|time| with_zone(cursor, date, time, Layout::Klog))?;
    Some(if reading.zone == Zone::Unstated { Reading { zone, ..reading } } else { reading })
}

/// Parses a Unix time, with or without decimals and an exponent.
fn epoch<'a>(cursor: &mut Cursor<'a>) -> Option<Reading<'a>> {
    let start = cursor.at;
    cursor.at += cursor.digits();
    if cursor.peek(0) == b'.' && cursor.peek(1).is_ascii_digit() {
        cursor.at += 1;
        cursor.at += cursor.digits();
        if cursor.take("e+") || cursor.take("E") {
            cursor.at += cursor.digits();
        }
    }
    if cursor.peek(0).is_ascii_alphabetic() {
        return None;
    }
    let nanos = unix::nanos(&cursor.text[start..cursor.at]).filter(|nanos| *nanos >= unix::LIKELY_NANOS_MIN)?;
    let at = jiff::tz::Offset::UTC.to_datetime(jiff::Timestamp::from_nanosecond(nanos.into()).ok()?);
    let date = Date::Sure(Day { year: Some(at.year()), month: at.month(), day: at.day() });
    Some(Reading { date, time: at.time(), zone: Zone::Offset(0), layout: Layout::Epoch, end: cursor.at })
}

/// Reads the text between a date and its time.
fn before_time(cursor: &mut Cursor<'_>) -> Option<()> {
    if cursor.peek(1).is_ascii_digit() {
        return cursor.one_of(b"Tt _-,:;|\t@").map(drop);
    }
    LONG_SEPARATORS.iter().find(|separator| cursor.take(separator)).map(drop).or_else(|| cursor.spaces())?;
    cursor.spaces();
    Some(())
}

/// Reads a year of two or four digits.
fn year(cursor: &mut Cursor<'_>) -> Option<i16> {
    match cursor.digits() {
        2 => cursor.number(2, 2).map(full_year),
        4 => cursor.number(4, 4),
        _ => None,
    }
}

/// Adds the century to a year of two digits.
fn full_year(year: i16) -> i16 {
    if year < 70 { 2000 + year } else { 1900 + year }
}

/// Reads the zone after a time, and returns the whole timestamp.
fn with_zone<'a>(cursor: &mut Cursor<'a>, date: Date, time: Time, layout: Layout) -> Reading<'a> {
    let zone = zones::read(cursor, layout == Layout::Syslog);
    Reading { date, time, zone, layout, end: cursor.at }
}

const LONG_SEPARATORS: [&str; 11] = [", ", " - ", " -- ", " @ ", " at ", " | ", "::", "][", "] [", "\",\"", " T "];
/// The numbers that count as a year where other numbers can stand, too.
const YEARS: std::ops::Range<i16> = 1970..2100;
