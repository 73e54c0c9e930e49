//! Gives one spelling to a value that programs write in several ways, and recognises the texts for a missing value.

use std::borrow::Cow;

/// Returns whether a program has written this text for a missing value.
pub fn is_absent(text: &str) -> bool {
    ABSENT.contains(&text)
}

/// Returns the usual spelling of a value: `4.0` is `4`, and `True` is `true`. Texts such as `007`, `1e5` and `1.10` stay,
/// because they can be ids or versions.
#[inline]
pub fn usual_spelling(text: &[u8]) -> Cow<'_, [u8]> {
    whole_number(text).unwrap_or(Cow::Borrowed(match boolean(text) {
        Some(true) => b"true",
        Some(false) => b"false",
        None => text,
    }))
}

/// Returns the spelling by which ids are compared, or `None` if the text stands for no id. It is the
/// [usual one](usual_spelling), without white space around it, and a UUID is in lower case.
#[inline]
pub fn id_spelling(text: &[u8]) -> Option<Cow<'_, [u8]>> {
    let text = text.trim_ascii();
    // All lines with such a text would count as one unit, so this test is wider than `is_absent`.
    let is_placeholder = || ABSENT.iter().chain(NO_IDS).any(|word| word.as_bytes().eq_ignore_ascii_case(text));
    if !text.last()?.is_ascii_digit() && is_placeholder() {
        return None;
    }
    Some(if is_upper_uuid(text) { Cow::Owned(text.to_ascii_lowercase()) } else { usual_spelling(text) })
}

/// Returns the spelling by which classes are compared, which is empty if the text stands for no value. It is the
/// [usual one](usual_spelling), without white space around it, and a boolean is 1 or 0.
#[inline]
pub fn class_spelling(text: &[u8]) -> Cow<'_, [u8]> {
    match text.trim_ascii() {
        short @ ([] | [_]) => Cow::Borrowed(short),
        text if ABSENT.iter().any(|word| word.as_bytes() == text) => Cow::default(),
        text => boolean(text)
            .map_or_else(|| usual_spelling(text), |is_true| Cow::Borrowed(if is_true { b"1" } else { b"0" })),
    }
}

/// Reads a boolean as JSON, Python or R writes it.
#[inline]
pub(crate) fn boolean(text: &[u8]) -> Option<bool> {
    match text {
        b"true" | b"True" | b"TRUE" => Some(true),
        b"false" | b"False" | b"FALSE" => Some(false),
        _ => None,
    }
}

/// Returns the digits of a whole number that is printed as a float: `4.0`, Java's `1.2345678E7` or Go's `1e+06`.
#[inline]
fn whole_number(text: &[u8]) -> Option<Cow<'_, [u8]>> {
    let sign = usize::from(text.first() == Some(&b'-'));
    let end = sign + text[sign..].iter().position(|byte| !byte.is_ascii_digit())?;
    match (&text[sign..end], &text[end..]) {
        ([] | [b'0', _, ..], _) => None,
        (digits, [b'.', zeros @ ..]) if !zeros.is_empty() && zeros.iter().all(|byte| *byte == b'0') => {
            Some(Cow::Borrowed(if digits == b"0" { digits } else { &text[..end] }))
        }
        ([_], rest @ ([b'.', ..] | [b'e' | b'E', b'+', ..])) if rest.iter().any(|byte| matches!(byte, b'e' | b'E')) => {
            let number: f64 = str::from_utf8(text).ok()?.parse().ok()?;
            (number.fract() == 0.0 && number.abs() < EXACT_MAX).then(|| (number as i64).to_string().into_bytes().into())
        }
        _ => None,
    }
}

#[inline]
fn is_upper_uuid(text: &[u8]) -> bool {
    let fits = |(at, byte): (usize, &u8)| match at {
        8 | 13 | 18 | 23 => *byte == b'-',
        _ => matches!(byte, b'0'..=b'9' | b'A'..=b'F'),
    };
    text.len() == 36 && text.iter().enumerate().all(fits)
}

/// The texts that programs write for a missing value.
const ABSENT: &[&str] = &["NaN", "nan", "null", "NULL", "None", "<NA>", "<nil>"];
/// Further texts that can be categories, but are no ids.
const NO_IDS: &[&str] = &["undefined", "nil", "(null)", "NA", "N/A", "-"];
/// Floats below this magnitude represent every whole number.
const EXACT_MAX: f64 = (1u64 << 53) as f64;

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: Option<&str>) {
        assert_eq!(id_spelling(text.as_bytes()).as_deref(), expected.map(str::as_bytes), "{text}");
    }

    #[test]
    fn spellings_of_one_id_are_equal() {
        for (text, id) in [
            ("4.0", "4"),
            ("-4.00", "-4"),
            ("-0.0", "0"),
            (" 40 ", "40"),
            ("12345678901234567891.0", "12345678901234567891"),
            ("1.2345678E7", "12345678"),
            ("1e+06", "1000000"),
            ("123E4567-E89B-12D3-A456-426614174000", "123e4567-e89b-12d3-a456-426614174000"),
        ] {
            check(text, Some(id));
            check(id, Some(id));
        }
    }

    #[test]
    fn different_ids_stay_different() {
        let ids = "007|007.0|1e5|1E5|12e345|4.|4.5|1.10|1.0.0|1.5e0|+4|9007199254740993|1.2345678901234568e+18|1e+999|\
                   Ann Lee|AbC|nancy|--|0";
        ids.split('|').for_each(|id| check(id, Some(id)));
    }

    #[test]
    fn placeholders_are_no_ids() {
        "| |None|none|null|nan|NaN|<NA>|undefined|n/a|-".split('|').for_each(|text| check(text, None));
    }
}
