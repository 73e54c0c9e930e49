//! The methods of Go's `time.Time`, `Duration`, `Location`, `Month` and `Weekday`. See Go's package `time`.

use jiff::civil::{Date, DateTime};
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};

use super::arguments::{Arguments, CallError};
use super::functions::CallResult;
use super::layout;
use super::time::{MONTHS, Time, WEEKDAYS, ZERO_SECONDS, Zone};
use super::value::{NamedKind, Value};

/// A method of `T`: its name, the number of its arguments, and its implementation.
type Method<T> = (&'static str, usize, for<'a> fn(&T, Arguments<'_, 'a>) -> CallResult<'a>);

/// Calls a method. Returns `None` if the value has none with this name.
pub(super) fn call<'a>(
    receiver: &Value<'a>,
    name: &str,
    values: &[Value<'a>],
    has_older_times: bool,
) -> Option<Result<Value<'a>, String>> {
    match receiver {
        Value::Time(time) if has_older_times => call_in(TIME, time, name, values),
        Value::Time(_) if SEVERAL_RESULTS.contains(&name) => {
            Some(Err(format!("can't call method {name:?}, which has several results")))
        }
        Value::Time(time) => [TIME, NEWER_TIME].into_iter().find_map(|methods| call_in(methods, time, name, values)),
        Value::Named(NamedKind::Duration, nanos, _) => call_in(DURATION, nanos, name, values),
        Value::Named(NamedKind::Month | NamedKind::Weekday, _, text) => call_in(NAMED, &**text, name, values),
        Value::Zone(zone) => call_in(NAMED, zone.name(), name, values),
        _ => None,
    }
}

/// Returns whether a template may have another result in the releases up to 393e3fe. They lack some methods, and their
/// `date` prints a time in the zone that it was parsed with.
pub fn has_newer_times(template: &str) -> bool {
    let has = |texts: &[&str]| texts.iter().any(|text| template.contains(text));
    // A field at the start of an operand is a label, unless a block has changed the dot.
    let is_method = |(at, _): (usize, &str)| {
        let name = template[at + 1..].split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next();
        NEWER_TIME.iter().any(|method| name == Some(method.0))
            && (!template[..at].ends_with([' ', '{', '(', '|']) || has(&["with", "template"]))
    };
    let parses_zones = has(&["toDateInZone"]) || (has(&["toDate"]) && has(&["-07", "Z07", "MST"]));
    (has(&["__timestamp__", "now", "toDate", "unixToTime"]) && template.match_indices('.').any(is_method))
        || (parses_zones && template.split(|c: char| !c.is_ascii_alphanumeric() && c != '.').any(|word| word == "date"))
}

fn call_in<'a, T: ?Sized>(
    methods: &[Method<T>],
    receiver: &T,
    name: &str,
    values: &[Value<'a>],
) -> Option<Result<Value<'a>, String>> {
    let (_, count, body) = methods.iter().find(|method| method.0 == name)?;
    if *count != values.len() {
        return Some(Err(format!("wrong number of args for {name}: want {count} got {}", values.len())));
    }
    Some(body(receiver, Arguments(values)).map_err(|error| match error {
        CallError::Argument { message, .. } => message,
        CallError::Calling(message) => format!("error calling {name}: {message}"),
    }))
}

/// Returns the time this many nanoseconds later, in the same zone.
fn shifted<'a>(time: &Time, nanos: i64) -> CallResult<'a> {
    let at = time.at.checked_add(SignedDuration::from_nanos(nanos)).map_err(|_| OUT_OF_RANGE)?;
    Ok(Value::time(at, time.zone.clone()))
}

/// Adds years, months and days to the date. The day after the last one of a month is the first of the next.
fn add_date<'a>(time: &Time, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let (civil, whole) = (time.civil(), |at| values.whole(at, "int").map(i128::from));
    let months = (i128::from(civil.year()) + whole(0)?) * 12 + i128::from(civil.month() - 1) + whole(1)?;
    let days = i128::from(civil.day() - 1) + whole(2)?;
    let moved = || {
        let first = Date::new(months.div_euclid(12).try_into().ok()?, months.rem_euclid(12) as i8 + 1, 1).ok()?;
        let date = first.checked_add(SignedDuration::from_secs((days * 86_400).try_into().ok()?)).ok()?;
        in_zone(date.to_datetime(civil.time()), &time.zone)
    };
    Ok(Value::time(moved().ok_or(OUT_OF_RANGE)?, time.zone.clone()))
}

/// Returns when the clocks of a zone show a time. Where they skip or repeat it, the result is that of Go.
fn in_zone(civil: DateTime, zone: &Zone) -> Option<Timestamp> {
    let with_offset_at = |guess: Timestamp| zone.offset(guess).0.to_timestamp(civil).ok();
    with_offset_at(with_offset_at(Offset::UTC.to_timestamp(civil).ok()?)?)
}

/// Moves a time to a multiple of a duration since the zero time.
fn round_time<'a>(time: &Time, values: Arguments<'_, 'a>, to_nearest: bool) -> CallResult<'a> {
    let since_zero = time.at.as_nanosecond() - i128::from(ZERO_SECONDS) * SECOND;
    shifted(time, rounding(since_zero, values.duration(0)?, to_nearest))
}

/// Moves a duration to a multiple of another one. Negative durations are rounded like positive ones.
fn round_duration<'a>(nanos: i64, values: Arguments<'_, 'a>, to_nearest: bool) -> CallResult<'a> {
    let change = rounding(nanos.unsigned_abs().into(), values.duration(0)?, to_nearest);
    Ok(Value::duration(nanos.saturating_add(change * nanos.signum())))
}

/// Returns the distance from `value` to a multiple of `unit`: the one below, or the nearest. A half is rounded up.
fn rounding(value: i128, unit: i64, to_nearest: bool) -> i64 {
    let rest = if unit > 0 { value.rem_euclid(unit.into()) as i64 } else { return 0 };
    if to_nearest && rest >= unit - rest { unit - rest } else { -rest }
}

/// Returns the duration between two times, or the longest one that exists.
fn sub<'a>(time: &Time, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let nanos = time.at.as_nanosecond() - values.time(0)?.at.as_nanosecond();
    Ok(Value::duration(nanos.clamp(i64::MIN.into(), i64::MAX.into()) as i64))
}

/// Divides the whole units and the rest separately, so that the last digits are those of Go.
fn in_units<'a>(nanos: i64, seconds: i64) -> CallResult<'a> {
    let unit = seconds * SECOND as i64;
    Ok(Value::Float((nanos / unit) as f64 + (nanos % unit) as f64 / unit as f64))
}

/// Returns a version, the seconds since the zero time, the nanoseconds, and the offset in minutes, which is -1 for UTC.
fn binary(time: &Time) -> Vec<u8> {
    let offset = if time.zone == Zone::utc() { -60 } else { time.zone.offset(time.at).0.seconds() };
    let mut bytes = vec![if offset % 60 == 0 { 1 } else { 2 }];
    bytes.extend((time.unix() - ZERO_SECONDS).to_be_bytes());
    bytes.extend(time.civil().subsec_nanosecond().to_be_bytes());
    bytes.extend(((offset / 60) as i16).to_be_bytes());
    bytes.extend((offset % 60 != 0).then_some((offset % 60) as u8));
    bytes
}

/// Returns the bytes of the first argument, and then `more`.
fn append<'a>(values: Arguments<'_, 'a>, more: &[u8]) -> CallResult<'a> {
    Ok(Value::of_bytes(&[&values.bytes(0)?, more].concat()))
}

fn rfc3339(time: &Time) -> String {
    layout::format(time, "2006-01-02T15:04:05.999999999Z07:00")
}

fn month<'a>(civil: DateTime) -> Value<'a> {
    let number = usize::from(civil.month().unsigned_abs());
    Value::Named(NamedKind::Month, civil.month().into(), MONTHS[number - 1].into())
}

fn weekday<'a>(civil: DateTime) -> Value<'a> {
    let number = civil.weekday().to_sunday_zero_offset();
    Value::Named(NamedKind::Weekday, number.into(), WEEKDAYS[usize::from(number.unsigned_abs())].into())
}

const TIME: &[Method<Time>] = &[
    ("Format", 1, |time, values| Ok(Value::text(layout::format(time, values.text(0)?)))),
    ("String", 0, |time, _| Ok(Value::text(time.to_string()))),
    ("UTC", 0, |time, _| Ok(Value::time(time.at, Zone::utc()))),
    ("Local", 0, |time, _| Ok(Value::time(time.at, Zone::utc()))),
    ("IsZero", 0, |time, _| Ok(Value::Bool(time.at == Time::zero().at))),
    ("Before", 1, |time, values| Ok(Value::Bool(time.at < values.time(0)?.at))),
    ("After", 1, |time, values| Ok(Value::Bool(time.at > values.time(0)?.at))),
    ("Equal", 1, |time, values| Ok(Value::Bool(time.at == values.time(0)?.at))),
    ("Compare", 1, |time, values| Ok(Value::int(time.at.cmp(&values.time(0)?.at) as i64))),
    ("Unix", 0, |time, _| Ok(Value::int64(time.unix()))),
    ("UnixMilli", 0, |time, _| Ok(Value::int64(time.unix_units(1_000_000)))),
    ("UnixMicro", 0, |time, _| Ok(Value::int64(time.unix_units(1_000)))),
    ("UnixNano", 0, |time, _| Ok(Value::int64(time.unix_nanos()))),
    ("Year", 0, |time, _| Ok(Value::int(time.civil().year().into()))),
    ("Month", 0, |time, _| Ok(month(time.civil()))),
    ("Weekday", 0, |time, _| Ok(weekday(time.civil()))),
    ("Day", 0, |time, _| Ok(Value::int(time.civil().day().into()))),
    ("YearDay", 0, |time, _| Ok(Value::int(time.civil().day_of_year().into()))),
    ("Hour", 0, |time, _| Ok(Value::int(time.civil().hour().into()))),
    ("Minute", 0, |time, _| Ok(Value::int(time.civil().minute().into()))),
    ("Second", 0, |time, _| Ok(Value::int(time.civil().second().into()))),
    ("Nanosecond", 0, |time, _| Ok(Value::int(time.civil().subsec_nanosecond().into()))),
];

/// The further methods of times. See [`has_newer_times`].
const NEWER_TIME: &[Method<Time>] = &[
    ("Add", 1, |time, values| shifted(time, values.duration(0)?)),
    ("AddDate", 3, add_date),
    ("Sub", 1, sub),
    ("Round", 1, |time, values| round_time(time, values, true)),
    ("Truncate", 1, |time, values| round_time(time, values, false)),
    ("In", 1, |time, values| Ok(Value::time(time.at, values.zone(0)?.clone()))),
    ("Location", 0, |time, _| Ok(Value::Zone(time.zone.clone().into()))),
    ("IsDST", 0, |time, _| Ok(Value::Bool(time.zone.is_summer(time.at)))),
    ("GoString", 0, |time, _| Ok(Value::text(time.source()))),
    ("MarshalText", 0, |time, _| Ok(Value::of_bytes(rfc3339(time).as_bytes()))),
    ("MarshalJSON", 0, |time, _| Ok(Value::of_bytes(format!("\"{}\"", rfc3339(time)).as_bytes()))),
    ("MarshalBinary", 0, |time, _| Ok(Value::of_bytes(&binary(time)))),
    ("GobEncode", 0, |time, _| Ok(Value::of_bytes(&binary(time)))),
    ("AppendText", 1, |time, values| append(values, rfc3339(time).as_bytes())),
    ("AppendBinary", 1, |time, values| append(values, &binary(time))),
    ("AppendFormat", 2, |time, values| append(values, layout::format(time, values.text(1)?).as_bytes())),
];

/// The methods of times that Go's templates cannot call.
const SEVERAL_RESULTS: [&str; 5] = ["Clock", "Date", "ISOWeek", "Zone", "ZoneBounds"];

const DURATION: &[Method<i64>] = &[
    ("String", 0, |nanos, _| Ok(Value::text(super::time::duration_text(*nanos)))),
    ("Abs", 0, |nanos, _| Ok(Value::duration(nanos.saturating_abs()))),
    ("Round", 1, |nanos, values| round_duration(*nanos, values, true)),
    ("Truncate", 1, |nanos, values| round_duration(*nanos, values, false)),
    ("Hours", 0, |nanos, _| in_units(*nanos, 3_600)),
    ("Minutes", 0, |nanos, _| in_units(*nanos, 60)),
    ("Seconds", 0, |nanos, _| in_units(*nanos, 1)),
    ("Milliseconds", 0, |nanos, _| Ok(Value::int64(nanos / 1_000_000))),
    ("Microseconds", 0, |nanos, _| Ok(Value::int64(nanos / 1_000))),
    ("Nanoseconds", 0, |nanos, _| Ok(Value::int64(*nanos))),
];

/// The methods of months, weekdays and locations.
const NAMED: &[Method<str>] = &[("String", 0, |name, _| Ok(Value::text(name.to_owned())))];

const SECOND: i128 = 1_000_000_000;
const OUT_OF_RANGE: &str = "the result is not between the years -9999 and 9999";
