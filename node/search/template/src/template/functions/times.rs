//! Functions on times and durations, and those that return the line and its timestamp.

use jiff::{Timestamp, ToSpan};

use super::CallResult;
use crate::template::arguments::{Arguments, CallError};
use crate::template::layout;
use crate::template::scope::Scope;
use crate::template::time::{Time, Zone};
use crate::template::value::Value;
use crate::units::{duration_error, label_duration};

pub(super) fn line<'a>(scope: &mut Scope<'a, '_>, _: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(Value::text(scope.row.line()))
}

pub(super) fn timestamp<'a>(scope: &mut Scope<'a, '_>, _: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(time(Time::from_nanos(scope.row.timestamp().as_nanos())))
}

pub(super) fn now<'a>(scope: &mut Scope<'a, '_>, _: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(time(Time::from_nanos(scope.row.now().as_nanos())))
}

fn time<'a>(time: Time) -> Value<'a> {
    Value::Time(time.into())
}

/// Formats a time in the local zone, which is UTC. An integer means seconds since 1970, and any other value means the current time.
pub(super) fn date<'a>(scope: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let layout = values.text(0)?;
    Ok(Value::text(match &values[1] {
        Value::Time(time) if scope.has_older_times => layout::format(time, layout),
        Value::Time(time) => layout::format(&Time::utc(time.at), layout),
        Value::Int(seconds, _) => {
            layout::format(&Time::utc(Timestamp::from_second(*seconds).unwrap_or_default()), layout)
        }
        _ => layout::format(&Time::from_nanos(scope.row.now().as_nanos()), layout),
    }))
}

pub(super) fn to_date<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let read = layout::read(values.text(0)?, values.text(1)?, &Zone::utc());
    Ok(time(read.unwrap_or_else(Time::zero)))
}

pub(super) fn to_date_in_zone<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let read = layout::read(values.text(0)?, values.text(2)?, &Zone::named(values.text(1)?));
    Ok(time(read.unwrap_or_else(Time::zero)))
}

pub(super) fn unix_epoch<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(Value::text(values.time(0)?.unix().to_string()))
}

pub(super) fn unix_epoch_millis<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(Value::text(values.time(0)?.unix_units(1_000_000).to_string()))
}

pub(super) fn unix_epoch_nanos<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(Value::text(values.time(0)?.unix_nanos().to_string()))
}

/// Converts a number of days, seconds, milliseconds, microseconds or nanoseconds since 1970. The number of digits
/// determines the unit.
pub(super) fn unix_to_time<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let text = values.text(0)?;
    let number: i64 = text.parse().map_err(|_| CallError::Calling(format!("unable to parse time {text:?}")))?;
    let at = match text.len() {
        5 => Timestamp::UNIX_EPOCH.checked_add((number.saturating_mul(24)).hours()),
        10 => Timestamp::from_second(number),
        13 => Timestamp::from_millisecond(number),
        16 => Timestamp::from_microsecond(number),
        19 => Timestamp::from_nanosecond(number.into()),
        _ => {
            let message = format!(
                "unable to parse time {text:?}: expected 5 digits of days, 10 of seconds, 13 of milliseconds, 16 of microseconds or 19 of nanoseconds"
            );
            return Err(CallError::Calling(message));
        }
    };
    Ok(time(Time::utc(at.map_err(|_| CallError::Calling(format!("unable to parse time {text:?}")))?)))
}

/// Parses a duration such as `1h30m` and returns its seconds.
pub(super) fn duration<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let text = values.text(0)?;
    let read = label_duration(text).map(|span| Value::Float(span.as_seconds()));
    read.ok_or_else(|| CallError::Calling(duration_error(text)))
}
