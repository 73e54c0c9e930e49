//! Parses numbers in queries and in the values of labels. As in Go, hexadecimal numbers are valid, and numbers out of
//! range are not.

/// Parses a number. The error has the text of Go's `strconv.ParseFloat`.
pub fn parse_float(text: &str) -> Result<f64, String> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let signed_nan = unsigned.len() < text.len() && unsigned.eq_ignore_ascii_case("nan");
    let parsed = match unsigned.strip_prefix("0x").or_else(|| unsigned.strip_prefix("0X")) {
        Some(digits) => hexadecimal(digits).map(|value| if text.starts_with('-') { -value } else { value }),
        None => text.parse::<f64>().ok().filter(|_| !signed_nan),
    };
    match parsed {
        None => Err(format!("strconv.ParseFloat: parsing {text:?}: invalid syntax")),
        Some(value) if value.is_infinite() && unsigned.starts_with(|c: char| c.is_ascii_digit() || c == '.') => {
            Err(format!("strconv.ParseFloat: parsing {text:?}: value out of range"))
        }
        Some(value) => Ok(value),
    }
}

/// Parses the text after `0x`: hexadecimal digits with at most one point, then `p` and a decimal exponent. The exponent
/// is required.
fn hexadecimal(text: &str) -> Option<f64> {
    let (digits, power) = text.split_once(['p', 'P'])?;
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let unsigned = power.strip_prefix(['+', '-']).unwrap_or(power);
    if digits.len() == usize::from(digits.contains('.')) || unsigned.is_empty() {
        return None;
    }
    if !unsigned.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let (mut mantissa, mut exponent, mut has_rest) = (0u64, -4 * fraction.len() as i64, false);
    for digit in whole.chars().chain(fraction.chars()) {
        let digit = u64::from(digit.to_digit(16)?);
        if mantissa >> 60 == 0 {
            mantissa = mantissa << 4 | digit;
        } else {
            exponent += 4;
            has_rest |= digit > 0;
        }
    }
    if mantissa == 0 {
        return Some(0.0);
    }
    // Some digits did not fit into the mantissa. If any of them is not zero, set the last bit, so that the conversion
    // to `f64` rounds correctly.
    mantissa |= u64::from(has_rest);
    let power = unsigned.parse::<i64>().unwrap_or(i64::MAX / 2);
    exponent += if text.contains('-') { -power } else { power };
    // Multiply in two steps, because the power of two can be out of range even if the product is not.
    let exponent = exponent.clamp(-EXPONENT_MAX, EXPONENT_MAX) as i32;
    Some(mantissa as f64 * 2f64.powi(exponent / 2) * 2f64.powi(exponent - exponent / 2))
}

/// Maximum absolute value of the binary exponent. Beyond it, the result is zero or infinity for any 64-bit mantissa.
const EXPONENT_MAX: i64 = 2_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_parsed_as_in_go() {
        let cases: [(&str, Option<f64>); 38] = [
            ("1", Some(1.0)),
            ("-1.5", Some(-1.5)),
            ("+.5", Some(0.5)),
            ("1.", Some(1.0)),
            ("1e3", Some(1_000.0)),
            ("1E-3", Some(0.001)),
            ("inf", Some(f64::INFINITY)),
            ("-Infinity", Some(f64::NEG_INFINITY)),
            ("0x1p-2", Some(0.25)),
            ("-0X1.8P1", Some(-3.0)),
            ("0x1p3", Some(8.0)),
            ("0x1.8p3", Some(12.0)),
            ("0X.8P+1", Some(1.0)),
            ("0x1.p1", Some(2.0)),
            ("0xFfp0", Some(255.0)),
            ("0x1p-1074", Some(5e-324)),
            ("0x1.00000000000000000000p0", Some(1.0)),
            ("0x10000000000000000000p-76", Some(1.0)),
            ("0x1.00000000000008000000001p0", Some(1.000_000_000_000_000_2)),
            ("0x0p99999", Some(0.0)),
            ("0x1p-99999999999999999999", Some(0.0)),
            ("0x.p1", None),
            ("0x1.8.1p1", None),
            ("0x1p99999999999999999999", None),
            ("0x10", None),
            ("0xp1", None),
            ("0x1p", None),
            ("0x1p+", None),
            ("0x1p99999", None),
            ("1e999", None),
            ("-1e999", None),
            ("+nan", None),
            ("1_000", None),
            ("1,5", None),
            (" 1", None),
            ("1s", None),
            ("e5", None),
            ("٣", None),
        ];
        for (text, value) in cases {
            assert_eq!(parse_float(text).ok(), value, "{text}");
        }
        assert!(parse_float("NaN").is_ok_and(f64::is_nan));
    }
}
