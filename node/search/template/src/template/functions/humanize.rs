//! Prometheus' functions that print numbers for people.

use jiff::Timestamp;

use super::CallResult;
use crate::float::parse_float;
use crate::template::arguments::{Arguments, CallError};
use crate::template::format::{shortest, write_float};
use crate::template::scope::Scope;
use crate::template::time::Time;
use crate::template::value::{NamedKind, Value};

/// Prints a number with a metric prefix: `1.235M`.
pub(super) fn decimal<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    finite(values, |number| match number.abs() {
        1.0.. => scale_down(number, 1000.0, &["k", "M", "G", "T", "P", "E", "Z", "Y"]),
        _ => scale_up(number),
    })
}

/// Prints a number with a binary prefix: `1Mi`.
pub(super) fn binary<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    finite(values, |number| scale_down(number, 1024.0, &["ki", "Mi", "Gi", "Ti", "Pi", "Ei", "Zi", "Yi"]))
}

/// Prints seconds from their largest unit on: `1h 0m 5s`.
pub(super) fn duration<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    finite(values, |number| {
        let (sign, whole) = (if number < 0.0 { "-" } else { "" }, number.abs() as u64);
        let (days, hours, minutes, seconds) = (whole / 86_400, whole / 3600 % 24, whole / 60 % 60, whole % 60);
        match whole {
            0 => format!("{}s", scale_up(number)),
            1..60 => format!("{}s", digits(number)),
            60..3600 => format!("{sign}{minutes}m {seconds}s"),
            3600..86_400 => format!("{sign}{hours}h {minutes}m {seconds}s"),
            _ => format!("{sign}{days}d {hours}h {minutes}m {seconds}s"),
        }
    })
}

pub(super) fn percentage<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(Value::text(format!("{}%", digits(number(values)? * 100.0))))
}

pub(super) fn timestamp<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let seconds = number(values)?;
    Ok(Value::text(if seconds.is_finite() { time(seconds)?.to_string() } else { digits(seconds) }))
}

pub(super) fn to_time<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(Value::Time(time(number(values)?)?.into()))
}

pub(super) fn to_duration<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(Value::duration(nanos(number(values)?)?))
}

/// Returns the only argument, which is a number, the text of one, or a duration.
fn number(values: Arguments<'_, '_>) -> Result<f64, CallError> {
    match &values[0] {
        Value::Text(text) => Ok(parse_float(text)?),
        Value::Named(NamedKind::Duration, nanos, _) => Ok(*nanos as f64 / 1e9),
        other => values.float(0).map_err(|_| format!("can't convert {} to float", other.type_name()).into()),
    }
}

fn finite<'a>(values: Arguments<'_, 'a>, print: fn(f64) -> String) -> CallResult<'a> {
    let number = number(values)?;
    Ok(Value::text(if number.is_finite() { print(number) } else { digits(number) }))
}

/// Prints four significant digits.
fn digits(number: f64) -> String {
    if number.is_finite() { write_float(number, 'g', Some(4)) } else { shortest(number) }
}

fn scale_down(mut number: f64, base: f64, prefixes: &[&str]) -> String {
    let mut prefix = "";
    for next in prefixes {
        if number.abs() >= base {
            (number, prefix) = (number / base, next);
        }
    }
    format!("{}{prefix}", digits(number))
}

fn scale_up(mut number: f64) -> String {
    let mut prefix = "";
    for next in ["m", "u", "n", "p", "f", "a", "z", "y"] {
        if number != 0.0 && number.abs() < 1.0 {
            (number, prefix) = (number * 1000.0, next);
        }
    }
    format!("{}{prefix}", digits(number))
}

fn nanos(seconds: f64) -> Result<i64, CallError> {
    let nanos = seconds * 1e9;
    if nanos.abs() < i64::MAX as f64 {
        return Ok(nanos as i64);
    }
    Err(format!("{} cannot be represented as nanoseconds in 64 bits", shortest(seconds)).into())
}

/// Converts seconds since 1970. Prometheus keeps only milliseconds.
fn time(seconds: f64) -> Result<Time, CallError> {
    Ok(Time::utc(Timestamp::from_millisecond(nanos(seconds)? / 1_000_000).unwrap_or_default()))
}
