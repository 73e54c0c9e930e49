//! Recognises columns whose values are numbers in a common format. Printing the numbers must restore the exact values.

use crate::bytes::{Span, Values, equal};

/// The numbers of a column. The buffers are reused for the next column.
#[derive(Default)]
pub(crate) struct Parsed {
    /// The numbers, multiplied by `10^decimals`.
    pub(crate) numbers: Vec<i64>,
    /// The number of digits after the decimal point of each value.
    pub(crate) decimals_of: Vec<u8>,
}

/// What the values of a column of numbers have in common.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Common {
    /// Length of the common prefix.
    pub(crate) prefix: usize,
    /// Length of the common suffix.
    pub(crate) suffix: usize,
    /// See [`crate::column::Format::digits`].
    pub(crate) digits: u8,
    /// Maximum number of digits after the decimal point.
    pub(crate) decimals: u8,
    /// Whether the values differ in their number of digits after the decimal point.
    pub(crate) varied: bool,
}

/// One number in a value.
struct Number {
    value: i64,
    decimals: u8,
    /// Whether the number has leading zeros, as in `007`.
    padded: bool,
}

impl Parsed {
    /// Parses all values. Returns nothing if they are not numbers in one format.
    pub(crate) fn parse(&mut self, values: Values<'_>) -> Option<Common> {
        self.numbers.clear();
        self.decimals_of.clear();
        let first = values.get(0);
        let mut prefix = first.iter().position(u8::is_ascii_digit)?;
        prefix -= usize::from(prefix > 0 && first[prefix - 1] == b'-');
        let suffix = first.len() - 1 - first.iter().rposition(u8::is_ascii_digit)?;
        if prefix == 0 && suffix == 0 && first.len() <= DIGITS_MAX {
            if let Some(digits) = self.parse_plain(values) {
                return Some(Common { digits, ..Common::default() });
            }
            self.numbers.clear();
        }
        self.parse_any(values, prefix, suffix)
    }

    /// Parses values that consist only of digits. If some have leading zeros, returns their common length, otherwise 0.
    fn parse_plain(&mut self, values: Values<'_>) -> Option<u8> {
        let len = values.get(0).len();
        let (mut any_padded, mut same_len) = (false, true);
        for (value, span) in values.iter().zip(values.spans) {
            let number = i64::try_from(parse_short(values.buffer, *span).or_else(|| parse_digits(value))?).ok()?;
            any_padded |= (value[0] == b'0') & (value.len() > 1);
            same_len &= value.len() == len;
            if any_padded && !same_len {
                return None;
            }
            self.numbers.push(number);
        }
        Some(if any_padded { len as u8 } else { 0 })
    }

    /// Parses numbers between a common prefix and suffix.
    fn parse_any(&mut self, values: Values<'_>, prefix: usize, suffix: usize) -> Option<Common> {
        let first = values.get(0);
        let (before, after) = (&first[..prefix], &first[first.len() - suffix..]);
        let (mut any_padded, mut same_len, mut any_point) = (false, true, false);
        for (value, span) in values.iter().zip(values.spans) {
            let text = value.get(prefix..value.len().checked_sub(suffix)?)?;
            if !equal(&value[..prefix], before) || !equal(&value[prefix + text.len()..], after) {
                return None;
            }
            let number =
                match parse_short(values.buffer, Span { start: span.start + prefix as u32, len: text.len() as u32 }) {
                    Some(value) => {
                        Number { value: value as i64, decimals: 0, padded: (text[0] == b'0') & (text.len() > 1) }
                    }
                    None => parse_number(text)?,
                };
            any_padded |= number.padded;
            same_len &= value.len() == first.len() && number.value >= 0;
            any_point |= number.decimals > 0;
            if any_padded && (!same_len || any_point) {
                return None;
            }
            self.numbers.push(number.value);
            self.decimals_of.push(number.decimals);
        }
        let digits = if any_padded { (first.len() - prefix - suffix) as u8 } else { 0 };
        let decimals = self.decimals_of.iter().copied().max()?;
        let varied = self.decimals_of.iter().any(|of| *of != decimals);
        if varied {
            for (number, of) in self.numbers.iter_mut().zip(&self.decimals_of) {
                *number = number.checked_mul(10i64.checked_pow(u32::from(decimals - of))?)?;
            }
        }
        Some(Common { prefix, suffix, digits, decimals, varied })
    }
}

/// Parses a number that may have a sign and a point.
fn parse_number(text: &[u8]) -> Option<Number> {
    let unsigned = text.strip_prefix(b"-").unwrap_or(text);
    if !unsigned.first()?.is_ascii_digit() || unsigned.len() > DIGITS_MAX {
        return None;
    }
    let (mut value, mut decimals, mut point) = (0u64, 0, false);
    for byte in unsigned {
        match byte {
            b'0'..=b'9' => {
                value = value * 10 + u64::from(byte - b'0');
                decimals += u8::from(point);
            }
            b'.' if !point => point = true,
            _ => return None,
        }
    }
    let value = i64::try_from(value).ok()?;
    let negative = unsigned.len() < text.len();
    if point && decimals == 0 || negative && value == 0 {
        return None;
    }
    let padded = unsigned[0] == b'0' && unsigned.get(1).is_some_and(u8::is_ascii_digit);
    Some(Number { value: if negative { -value } else { value }, decimals, padded })
}

/// Parses 1 to 8 digits without a loop. Returns `None` for other text, and at the end of the buffer.
#[inline(always)]
fn parse_short(buffer: &[u8], span: Span) -> Option<u64> {
    let word = u64::from_le_bytes(*buffer[span.start as usize..].first_chunk()?);
    parse_eight((word ^ ZEROS).checked_shl(8 * 8u32.checked_sub(span.len)?)? ^ ZEROS)
}

/// Parses 1 to 19 digits.
#[inline]
fn parse_digits(text: &[u8]) -> Option<u64> {
    if text.is_empty() || text.len() > DIGITS_MAX {
        return None;
    }
    let mut value = 0;
    let (head, words) = text.as_rchunks::<8>();
    for byte in head {
        let digit = byte.wrapping_sub(b'0');
        if digit > 9 {
            return None;
        }
        value = value * 10 + u64::from(digit);
    }
    for word in words {
        value = value * 100_000_000 + parse_eight(u64::from_le_bytes(*word))?;
    }
    Some(value)
}

/// Parses eight digits at once: pairs of digits, then pairs of these (Daniel Lemire, "Quickly parsing eight digits").
#[inline]
fn parse_eight(word: u64) -> Option<u64> {
    let digits = word ^ ZEROS;
    if (digits.wrapping_add(0x7676_7676_7676_7676) | digits) & 0x8080_8080_8080_8080 != 0 {
        return None;
    }
    let pairs = digits.wrapping_mul(10).wrapping_add(digits >> 8);
    let high = (pairs & 0x0000_00ff_0000_00ff).wrapping_mul(0x000f_4240_0000_0064);
    let low = ((pairs >> 16) & 0x0000_00ff_0000_00ff).wrapping_mul(0x0000_2710_0000_0001);
    Some(high.wrapping_add(low) >> 32)
}

const ZEROS: u64 = u64::from_le_bytes(*b"00000000");

/// Maximum length of a number, including the decimal point. Numbers of 19 digits fit into a `u64`, so parsing them
/// cannot overflow.
const DIGITS_MAX: usize = 19;
