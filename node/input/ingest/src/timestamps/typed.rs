//! Reads the times and ranges that people type: `yesterday 22:00`, `23:50 to 00:10 UTC`, `now-2h`.
//!
//! A time without a date or a year is the latest such time, and the end of a range is the first one after its start. A zone that
//! one end states applies to both. A zone that is unknown or ambiguous is an error.

#[cfg(test)]
mod tests;

use std::iter::successors;
use std::time::Duration;

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{Offset, TimeZone};
use jiff::{SignedDuration, Timestamp, ZonedDateTime};

use super::cursor::Cursor;
use super::zones::{self, Zone, own_offset, zone_named};
use crate::text::units::parse_duration;

/// The clock and the zone of the person who types.
pub struct TypedTimes {
    now: Timestamp,
    zone: TimeZone,
}

/// A time range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TypedRange {
    /// A length that ends now, and moves with time.
    Last(Duration),
    /// A start, and a later end.
    Between(Timestamp, Timestamp),
}

/// A time as it was typed.
#[derive(Clone)]
enum Moment {
    Exact(Timestamp),
    Wall { day: Day, time: Option<Time>, zone: Option<TimeZone> },
}

/// The days on which a time can lie.
#[derive(Clone, Copy)]
enum Day {
    Any,
    /// Days after Monday.
    OfWeek(i8),
    /// A month and its day.
    OfYear(i8, i8),
    Ago(i8),
    Dated(Date),
}

impl TypedTimes {
    /// Returns a reader for the present time. `zone` is that of the times that state none.
    pub fn in_zone(zone: TimeZone) -> Self {
        Self { now: Timestamp::now(), zone }
    }

    /// Returns a single time. A day alone stands for its beginning.
    pub fn time(&self, text: &str) -> Result<Timestamp, String> {
        self.latest(&self.read(text)?, self.now).ok_or_else(|| unknown(text))
    }

    /// Returns the two ends of a range. The end can lie before the start.
    pub fn ends(&self, start: &str, end: &str) -> Result<(Timestamp, Timestamp), String> {
        let (first, last) = (self.read(start)?, self.read(end)?);
        let (first, last) = (first.in_zone_of(&last), last.in_zone_of(&first));
        if first.precision() < last.precision() {
            let to = self.latest(&last, self.now).ok_or_else(|| unknown(end))?;
            // Without a date, the start lies in the past even if the end does not.
            return Ok((self.latest(&first, to.min(self.now)).ok_or_else(|| unknown(start))?, to));
        }
        let from = self.latest(&first, self.now).ok_or_else(|| unknown(start))?;
        // Equal ends are no whole day.
        let equal = self.latest(&last, from).filter(|to| *to == from);
        let next = equal.or_else(|| self.next(&last, from)).filter(|to| to.duration_since(self.now) < FUTURE_MAX);
        Ok((from, next.or_else(|| self.latest(&last, from)).ok_or_else(|| unknown(end))?))
    }

    /// Returns a range: a length, two ends, a whole day, or a start.
    pub fn range(&self, typed: &str) -> Result<TypedRange, String> {
        let text = Vec::from_iter(typed.split_whitespace()).join(" ");
        // As in Grafana, a capital M stands for months.
        let months = text.strip_suffix('M').map(|number| format!("{number}mo"));
        if let Some(length) = length_of(&months.as_ref().unwrap_or(&text).to_lowercase()) {
            return Ok(TypedRange::Last(length));
        }
        let (start, end) = match split(&text) {
            Some((start, end)) => self.ends(start, end)?,
            None => self.open_range(&text)?,
        };
        let early = || format!("this range does not end after its start, {}", self.zone.to_datetime(start));
        (start < end).then_some(TypedRange::Between(start, end)).ok_or_else(early)
    }

    fn open_range(&self, text: &str) -> Result<(Timestamp, Timestamp), String> {
        if let Some((_, start)) = text.split_once(' ').filter(|(word, _)| word.eq_ignore_ascii_case("since")) {
            return Ok((self.time(start)?, self.now));
        }
        // A short number lacks its unit, and is no time in 1970.
        if text.len() < UNIX_DIGITS_MIN && text.parse::<f64>().is_ok() {
            return Err(format!("{text} needs a unit, as in {text}m"));
        }
        let end = match self.read(text)? {
            Moment::Wall { time: None, zone, .. } => {
                self.next(&Moment::Wall { day: Day::Any, time: None, zone }, self.time(text)?)
            }
            Moment::Wall { .. } | Moment::Exact(_) => None,
        };
        Ok((self.time(text)?, end.unwrap_or(self.now)))
    }

    fn read(&self, typed: &str) -> Result<Moment, String> {
        let text = typed.trim();
        if let Some(exact) = self.exact(text) {
            return Ok(Moment::Exact(exact));
        }
        let cursor = &mut Cursor { text: text.as_bytes(), at: 0 };
        let day = cursor.attempt(day);
        let time = cursor.attempt(|cursor| {
            _ = day.is_some() && [", ", " at ", " ", "T"].iter().any(|between| cursor.take(between));
            time_of_day(cursor)
        });
        let zone = zones::read(cursor, false);
        if cursor.rest().is_empty() && (day.is_some() || time.is_some()) {
            return Ok(Moment::Wall { day: day.unwrap_or(Day::Any), time, zone: self.zone_of(zone)? });
        }
        let iso = text.parse::<DateTime>().ok().filter(|_| !text.contains('[')).ok_or_else(|| unknown(text))?;
        Ok(Moment::Wall { day: Day::Dated(iso.date()), time: Some(iso.time()), zone: None })
    }

    /// Reads RFC 3339, a Unix time whose size tells its unit, or a time before now.
    fn exact(&self, text: &str) -> Option<Timestamp> {
        if let Ok(number) = text.parse::<i64>() {
            // People mean an hour or a year with it, and no time in 1970.
            if (1..=SHORT_NUMBER_MAX).contains(&number) {
                return None;
            }
            let mut units = [1_000_000_000, 1_000_000, 1000].into_iter();
            let unit = units.find(|unit| number.unsigned_abs() < UNIX_SECONDS_MAX * (1_000_000_000 / unit));
            return Timestamp::from_nanosecond(i128::from(number) * i128::from(unit.unwrap_or(1))).ok();
        }
        let lower = text.to_lowercase();
        let age =
            lower.strip_prefix("now").and_then(|rest| rest.trim().strip_prefix('-')).or(lower.strip_suffix("ago"));
        match age {
            Some(age) => self.now.checked_sub(parse_duration(age).ok()?).ok(),
            None if lower == "now" => Some(self.now),
            None => text.parse().ok().or_else(|| Some(text.parse::<ZonedDateTime>().ok()?.timestamp())),
        }
    }

    fn zone_of(&self, zone: Zone<'_>) -> Result<Option<TimeZone>, String> {
        let of_seconds = |seconds| Offset::from_seconds(seconds).ok();
        let found = match zone {
            Zone::Unstated => return Ok(None),
            Zone::Offset(seconds) => of_seconds(seconds).map(TimeZone::fixed),
            Zone::Abbreviation(name, seconds) => {
                own_offset(&self.zone, name, self.now).or_else(|| of_seconds(seconds?)).map(TimeZone::fixed)
            }
            Zone::Name(name) => zone_named(name).ok(),
            Zone::Unknown => None,
        };
        found.map(Some).ok_or("this zone is unknown or ambiguous; write it like UTC-6 or America/Chicago".to_owned())
    }

    /// Returns the latest time up to `limit`. A stated day counts if it has begun by then.
    fn latest(&self, moment: &Moment, limit: Timestamp) -> Option<Timestamp> {
        let is_daily = moment.precision() == 0;
        self.candidates(moment, limit, Date::yesterday).find(|time| !is_daily || *time <= limit)
    }

    /// Returns the first time after `limit`.
    fn next(&self, moment: &Moment, limit: Timestamp) -> Option<Timestamp> {
        self.candidates(moment, limit, Date::tomorrow).find(|time| *time > limit)
    }

    /// Returns the times that a moment can mean, from the day of `first` on.
    fn candidates(
        &self,
        moment: &Moment,
        first: Timestamp,
        step: fn(Date) -> Result<Date, jiff::Error>,
    ) -> Box<dyn Iterator<Item = Timestamp>> {
        let (day, time, zone) = match moment.clone() {
            Moment::Exact(time) => return Box::new([time].into_iter()),
            Moment::Wall { day, time, zone } => (day, time.unwrap_or_default(), zone.unwrap_or(self.zone.clone())),
        };
        let days = |from: Timestamp, step: fn(Date) -> _| {
            successors(Some(zone.to_datetime(from).date()), move |date| Result::ok(step(*date))).take(DAYS_MAX)
        };
        let dates: Vec<Date> = match day {
            Day::Any => days(first, step).take(2).collect(),
            Day::OfWeek(at) => {
                days(first, step).filter(|it| it.weekday().to_monday_zero_offset() == at).take(2).collect()
            }
            Day::OfYear(month, day) => {
                days(first, step).filter(|it| (it.month(), it.day()) == (month, day)).take(2).collect()
            }
            Day::Ago(days_ago) => Vec::from_iter(days(self.now, Date::yesterday).nth(days_ago.unsigned_abs().into())),
            Day::Dated(date) => vec![date],
        };
        Box::new(dates.into_iter().filter_map(move |date| zone.to_timestamp(date.to_datetime(time)).ok()))
    }
}

impl Moment {
    fn in_zone_of(&self, other: &Self) -> Self {
        match (self.clone(), other) {
            (Self::Wall { day, time, zone: None }, Self::Wall { zone, .. }) => {
                Self::Wall { day, time, zone: zone.clone() }
            }
            (own, _) => own,
        }
    }

    /// Returns a higher number for a time that repeats more rarely.
    fn precision(&self) -> u8 {
        match self {
            Self::Wall { day: Day::Any, .. } => 0,
            Self::Wall { day: Day::OfWeek(_), .. } => 1,
            Self::Wall { day: Day::OfYear(..), .. } => 2,
            Self::Wall { day: Day::Ago(_) | Day::Dated(_), .. } | Self::Exact(_) => 3,
        }
    }
}

/// Reads `45m`, `last hour`, `now-2h` or `2h ago`, each also with `to now`.
fn length_of(text: &str) -> Option<Duration> {
    let text = [" to now", " ago"].iter().fold(text, |text, end| text.strip_suffix(end).unwrap_or(text));
    let text =
        ["last ", "past ", "since ", "now-", "now - "].iter().find_map(|it| text.strip_prefix(it)).unwrap_or(text);
    let one = if text.starts_with(char::is_alphabetic) && text.len() > 2 { "1" } else { "" };
    let months = ["months", "month", "mo"].iter().find_map(|unit| text.strip_suffix(unit));
    let length = match months {
        Some(number) => parse_duration(&format!("{one}{number}d")).ok().and_then(|days| days.checked_mul(MONTH_DAYS)),
        None => parse_duration(&format!("{one}{text}")).ok(),
    };
    // jiff would read a time of day as a length.
    length.filter(|length| !length.is_zero() && !text.contains(':'))
}

/// Returns the two ends of a range, if it has two.
fn split(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix("from ").unwrap_or(text);
    let ends_clock = |start: &str| {
        let word = start.rsplit(' ').next().unwrap_or_default();
        word.contains(':') && word.bytes().all(|byte| byte.is_ascii_digit() || b":.".contains(&byte))
    };
    let around = |mark: char| text.match_indices(mark).map(|(at, _)| (&text[..at], &text[at + 1..]));
    let begins_with_digit = |end: &str| end.starts_with(|first: char| first.is_ascii_digit());
    [" to ", " until ", "–", "—", " - ", ".."]
        .iter()
        .find_map(|between| text.split_once(between))
        .or_else(|| around('/').find(|(_, end)| begins_with_digit(end)))
        .or_else(|| around('-').find(|(start, end)| ends_clock(start) && end.contains(':')))
}

/// Reads `yesterday`, `2027-01-07`, `Thursday`, `Jan 7`, `7 January` or `Thu, Jan 7, 2027`.
fn day(cursor: &mut Cursor<'_>) -> Option<Day> {
    let word = cursor.letters();
    if let Some(days_ago) = ["today", "yesterday"].iter().position(|it| word.eq_ignore_ascii_case(it.as_bytes())) {
        cursor.at += word.len();
        return Some(Day::Ago(days_ago as i8));
    }
    if let Some(weekday) = cursor.attempt(Cursor::day_of_week) {
        return cursor.attempt(|cursor| gap(cursor).and_then(|()| date(cursor))).or(Some(Day::OfWeek(weekday)));
    }
    date(cursor)
}

fn date(cursor: &mut Cursor<'_>) -> Option<Day> {
    let year = |cursor: &mut Cursor<'_>| (cursor.digits() == 4).then(|| cursor.number(4, 4))?;
    if let Some(year) = cursor.attempt(year) {
        let (_, month, _, day) = (cursor.one_of(b"-")?, cursor.small(1)?, cursor.one_of(b"-")?, cursor.small(1)?);
        return Date::new(year, month, day).ok().map(Day::Dated);
    }
    let month_first = cursor.attempt(|cursor| Some((cursor.month()?, cursor.spaces()?, cursor.small(1)?)));
    let day_first =
        || Some((cursor.small(1)?, cursor.spaces()?, cursor.month()?)).map(|(day, (), month)| (month, (), day));
    let (month, (), day) = month_first.or_else(day_first)?;
    match cursor.attempt(|cursor| gap(cursor).and_then(|()| year(cursor))) {
        Some(year) => Date::new(year, month, day).ok().map(Day::Dated),
        None => Some(Day::OfYear(month, day)),
    }
}

fn gap(cursor: &mut Cursor<'_>) -> Option<()> {
    cursor.take(",");
    cursor.spaces()
}

/// Reads `22:00`, `10:00:05.25 PM` or `10pm`. With dots, it could be a date.
fn time_of_day(cursor: &mut Cursor<'_>) -> Option<Time> {
    if cursor.peek(cursor.digits()) == b':' {
        return cursor.time();
    }
    let hour = cursor.small(1)?;
    Time::new(cursor.half_day(hour)?, 0, 0, 0).ok()
}

fn unknown(text: &str) -> String {
    format!(
        "\"{text:.80}\" is not a time; write it like 14:00, 'yesterday 22:00', 'Nov 23 14:00 UTC', 2026-11-23T14:00:00Z or now-2h"
    )
}

/// The greatest number that is no Unix time. Only 0 stands for the beginning of 1970.
const SHORT_NUMBER_MAX: i64 = 9999;
/// The days of a month in a length, such as `last month`.
const MONTH_DAYS: u32 = 30;
/// Days that are tried for a date without a year. February 29 can be eight years ago.
const DAYS_MAX: usize = 8 * 366;
/// An end that would lie further ahead is taken for an earlier one.
const FUTURE_MAX: SignedDuration = SignedDuration::from_hours(7 * 24);
/// Larger Unix times have a smaller unit, as in log lines.
const UNIX_SECONDS_MAX: u64 = 100_000_000_000;
const UNIX_DIGITS_MIN: usize = 10;
