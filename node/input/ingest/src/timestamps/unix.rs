//! Converts Unix times to nanoseconds. It calculates with integers, because a float is not exact to the nanosecond.

/// Converts a Unix time with optional decimals and an optional exponent. Its size determines its unit: seconds below
/// 10¹¹, milliseconds below 10¹⁴, microseconds below 10¹⁷, and nanoseconds above.
pub(super) fn nanos(number: &[u8]) -> Option<i64> {
    let (mantissa, exponent) = match number.iter().position(|byte| matches!(byte, b'e' | b'E')) {
        Some(at) => (&number[..at], std::str::from_utf8(&number[at + 1..]).ok()?.parse::<u8>().ok()?),
        None => (number, 0),
    };
    let (whole, decimals) = match mantissa.iter().position(|byte| *byte == b'.') {
        Some(at) => (&mantissa[..at], &mantissa[at + 1..]),
        None => (mantissa, &[][..]),
    };
    if whole.is_empty() || !whole.iter().chain(decimals).all(u8::is_ascii_digit) {
        return None;
    }
    let mut digits = whole.iter().chain(decimals).map(|digit| i64::from(digit - b'0')).chain(std::iter::repeat(0));
    let mut append = |number: i64, count: usize| {
        digits.by_ref().take(count).try_fold(number, |number, digit| number.checked_mul(10)?.checked_add(digit))
    };
    let count = append(0, whole.len() + usize::from(exponent))?;
    match count {
        ..COUNT_MIN => None,
        COUNT_MIN..100_000_000_000 => append(count, 9),
        100_000_000_000..100_000_000_000_000 => append(count, 6),
        100_000_000_000_000..100_000_000_000_000_000 => append(count, 3),
        _ => Some(count),
    }
}

/// The year 2000. A number in a line that stands for an earlier time is probably not a timestamp.
pub(super) const LIKELY_NANOS_MIN: i64 = 946_684_800_000_000_000;
/// March 1973 in seconds. Smaller numbers are usually uptimes, durations or counters.
const COUNT_MIN: i64 = 100_000_000;
