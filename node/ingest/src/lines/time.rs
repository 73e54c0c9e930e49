//! Converts the values of time fields.

/// Converts an RFC 3339 time or a Unix time to nanoseconds.
pub(crate) fn of_text(text: &str) -> Option<i64> {
    if text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return of_count(text);
    }
    let timestamp: jiff::Timestamp = text.parse().ok()?;
    i64::try_from(timestamp.as_nanosecond()).ok()
}

/// Converts a Unix time with optional decimals to nanoseconds. Calculates with integers, because a float would not be
/// exact to the nanosecond.
pub(crate) fn of_count(text: &str) -> Option<i64> {
    let (whole, decimals) = text.split_once('.').unwrap_or((text, ""));
    let count: i64 = whole.parse().ok()?;
    let unit_digits = match count {
        0..COUNT_MIN => return None,
        COUNT_MIN..100_000_000_000 => 9,
        100_000_000_000..100_000_000_000_000 => 6,
        100_000_000_000_000..100_000_000_000_000_000 => 3,
        _ => 0,
    };
    if !decimals.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let mut nanos = count;
    for at in 0..unit_digits {
        let decimal = decimals.as_bytes().get(at).map_or(0, |digit| i64::from(digit - b'0'));
        nanos = nanos.checked_mul(10)?.checked_add(decimal)?;
    }
    Some(nanos)
}

/// March 1973 in seconds. Smaller numbers are usually uptimes, durations or counters.
const COUNT_MIN: i64 = 100_000_000;
