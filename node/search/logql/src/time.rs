//! Parses the timestamps and durations in request parameters.

use std::str::FromStr;
use std::time::Duration;

use logmesh_base::time::Timestamp;
use logmesh_template::units::nanoseconds;

use crate::error::TimeError;

/// Parses a timestamp. Numbers with a decimal point or an exponent are seconds. Integers of at most ten digits are
/// seconds too, as in Loki's API documentation, because as nanoseconds they would be within ten seconds of 1970. Longer
/// integers are nanoseconds. Everything else must be RFC 3339.
pub fn parse_timestamp(text: &str) -> Result<Timestamp, TimeError> {
    let bad = || TimeError::Timestamp(text.to_owned());
    if let Ok(integer) = text.parse::<i64>() {
        let digits = text.bytes().filter(u8::is_ascii_digit).count();
        let nanos = if digits <= SECONDS_DIGITS_MAX { integer.checked_mul(1_000_000_000) } else { Some(integer) };
        return nanos.map(Timestamp::from_nanos).ok_or_else(bad);
    }
    let numeric = |c: char| c.is_ascii_digit() || matches!(c, '.' | '-' | '+' | 'e' | 'E');
    if text.chars().all(numeric) {
        return seconds(text).map(Timestamp::from_nanos).ok_or_else(bad);
    }
    let time = jiff::Timestamp::from_str(text).map_err(|_| bad())?;
    i64::try_from(time.as_nanosecond()).map(Timestamp::from_nanos).map_err(|_| bad())
}

/// Parses a duration in the parameters of a request (`step`, `interval`, `since`): `5m`, `1h30m`, `1.5h`, `300ms`,
/// `2d`, or a plain number of seconds.
pub fn parse_duration(text: &str) -> Result<Duration, TimeError> {
    let duration = match text.parse::<f64>() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => nanoseconds(text).map(|span| Duration::from_nanos(span.0.unsigned_abs())),
    };
    duration.ok_or_else(|| TimeError::Duration(text.to_owned()))
}

/// Parses decimal seconds. Without an exponent, the result is exact. With an exponent, it has the precision of a float.
fn seconds(text: &str) -> Option<i64> {
    let (sign, digits) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let plain = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    if plain(whole) && plain(fraction) && !digits.is_empty() && digits != "." {
        let whole: i64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
        let nanos: i64 = format!("{fraction:0<9.9}").parse().ok()?;
        return whole.checked_mul(1_000_000_000)?.checked_add(nanos)?.checked_mul(sign);
    }
    let value = text.parse::<f64>().ok()? * 1e9;
    (value.abs() < i64::MAX as f64).then_some(value.round() as i64)
}

/// Integers with at most this many digits are seconds.
const SECONDS_DIGITS_MAX: usize = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_parsed() {
        let cases: [(&str, Option<i64>); 19] = [
            ("1700000000123456789", Some(1_700_000_000_123_456_789)),
            ("1700000000", Some(1_700_000_000_000_000_000)),
            ("1700000000.5", Some(1_700_000_000_500_000_000)),
            ("1700000000.123456789", Some(1_700_000_000_123_456_789)),
            ("1.7e9", Some(1_700_000_000_000_000_000)),
            ("0", Some(0)),
            ("-1.5", Some(-1_500_000_000)),
            (".5", Some(500_000_000)),
            ("2023-11-14T22:13:20Z", Some(1_700_000_000_000_000_000)),
            ("2023-11-14T22:13:20.123456789Z", Some(1_700_000_000_123_456_789)),
            ("2023-11-14T23:13:20+01:00", Some(1_700_000_000_000_000_000)),
            ("", None),
            (".", None),
            ("yesterday", None),
            ("1e300", None),
            ("99999999999999999999", None),
            ("9999-12-31T00:00:00Z", None),
            ("1.2.3", None),
            ("2023-11-14", None),
        ];
        for (text, nanos) in cases {
            assert_eq!(parse_timestamp(text).ok().map(Timestamp::as_nanos), nanos, "{text}");
        }
    }

    #[test]
    fn request_durations_are_parsed() {
        assert_eq!(parse_duration("15"), Ok(Duration::from_secs(15)));
        assert_eq!(parse_duration("0.5"), Ok(Duration::from_millis(500)));
        assert_eq!(parse_duration("1m"), Ok(Duration::from_secs(60)));
        for bad in ["-1", "NaN", "inf", "1e300", "x", "", "-5m"] {
            assert_eq!(parse_duration(bad), Err(TimeError::Duration(bad.to_owned())), "{bad}");
        }
    }
}
