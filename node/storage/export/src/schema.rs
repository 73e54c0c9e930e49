//! The columns of an export, their names, and the conversion of texts to their types.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::page::{SERVICE_NAME, STANDARD_FIELDS};

/// The columns that labels, metadata and extracted fields fill.
#[derive(Clone, Debug)]
pub struct Schema {
    /// Those of [`STANDARD_FIELDS`], and then the chosen ones.
    pub(crate) columns: Vec<Column>,
}

/// The column of a field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Column {
    /// The name in the files.
    pub name: String,
    /// The name in LogQL, or a [key](is_key).
    pub field: String,
    /// The type.
    #[serde(rename = "type")]
    pub kind: Kind,
}

/// The type of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// UTF-8.
    String,
    /// 64 bits with a sign.
    Int,
    /// 64 bits, always finite.
    Float,
    /// `true` or `false`.
    Boolean,
    /// A duration such as `1.5ms`, as a float in seconds.
    Duration,
    /// A size such as `3 KiB`, as a float in bytes.
    Bytes,
}

/// Reads numbers with units as LogQL does.
#[derive(Clone, Copy, Debug)]
pub struct Units {
    /// Returns the seconds of a duration.
    pub seconds: fn(&str) -> Option<f64>,
    /// Returns the bytes of a size.
    pub bytes: fn(&str) -> Option<f64>,
}

/// A converted value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Value<'a> {
    Text(&'a [u8]),
    Int(i64),
    Float(f64),
    Boolean(bool),
}

impl Schema {
    /// Returns the schema with columns for these fields. A column gets the name of its field, or a number after it if this name
    /// is taken. Engines ignore the case of names, so this does, too.
    pub fn new(fields: &[(String, Kind)]) -> Self {
        let standard = STANDARD_FIELDS.iter().zip(STANDARD_COLUMNS);
        let standard =
            standard.map(|(field, name)| Column { name: name.into(), field: (*field).into(), kind: Kind::String });
        let mut columns: Vec<Column> = standard.collect();
        let mut taken: BTreeSet<String> = RESERVED.iter().chain(&STANDARD_COLUMNS).map(|name| (*name).into()).collect();
        let own: BTreeSet<String> = fields.iter().map(|(field, _)| field.to_lowercase()).collect();
        for (field, kind) in fields.iter().filter(|(field, _)| !is_standard(field)) {
            let plain = column_name(field, fields);
            let numbered = (2..).map(|number| format!("{plain}_{number}"));
            let mut names = std::iter::once(plain.clone()).chain(numbered);
            let name = names.find(|name| {
                (name == field || !own.contains(&name.to_lowercase())) && taken.insert(name.to_lowercase())
            });
            columns.push(Column { name: name.expect("some number is free"), field: field.clone(), kind: *kind });
        }
        Self { columns }
    }

    /// Returns the columns in addition to those that every export has.
    pub fn chosen(&self) -> &[Column] {
        &self.columns[STANDARD_FIELDS.len()..]
    }
}

impl Kind {
    /// All types with their names.
    pub const NAMED: [(&str, Self); 6] = [
        ("string", Self::String),
        ("int", Self::Int),
        ("float", Self::Float),
        ("boolean", Self::Boolean),
        ("duration", Self::Duration),
        ("bytes", Self::Bytes),
    ];

    /// Returns the name.
    pub fn name(self) -> &'static str {
        Self::NAMED.iter().find(|(_, kind)| *kind == self).expect("all types are named").0
    }

    /// Returns the type with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::NAMED.iter().find(|(other, _)| *other == name).map(|(_, kind)| *kind)
    }

    /// Returns the value of a text, and whether the text is its usual spelling, so that it need not be kept. An empty text is no value, as in LogQL.
    #[inline(always)]
    pub(crate) fn convert<'a>(self, text: &'a [u8], units: &Units) -> (Option<Value<'a>>, bool) {
        let with = |read: fn(&str) -> Option<f64>| str::from_utf8(text).ok().and_then(read).map(Value::Float);
        let exact = |value: Option<Value<'a>>| (value, value.is_some());
        match self {
            Self::String => exact(Some(Value::Text(text))),
            Self::Int | Self::Float | Self::Boolean | Self::Duration | Self::Bytes if text.is_empty() => (None, true),
            Self::Int => match plain_int(text) {
                Some(number) => exact(Some(Value::Int(number))),
                None => (whole_number(text).or_else(|| any_boolean(text).map(i64::from)).map(Value::Int), false),
            },
            Self::Float if let Some(number) = short_decimal(text) => exact(Some(Value::Float(number))),
            Self::Float => match plain_int(text) {
                Some(number) => (Some(Value::Float(number as f64)), number.unsigned_abs() <= EXACT_MAX),
                None => {
                    let number = float(text).or_else(|| any_boolean(text).map(f64::from));
                    (number.map(Value::Float), number.is_some_and(|number| is_shortest(number, text)))
                }
            },
            Self::Boolean => (any_boolean(text).map(Value::Boolean), boolean(text).is_some()),
            Self::Duration => exact(with(units.seconds)),
            Self::Bytes => exact(with(units.bytes)),
        }
    }

    /// Returns the narrowest type in whose notation a text is. Numbers such as `007` are strings.
    pub(crate) fn of(text: &[u8]) -> Self {
        if plain_int(text).is_some() {
            Self::Int
        } else if is_plain_float(text) && float(text).is_some() {
            Self::Float
        } else if boolean(text).is_some() {
            Self::Boolean
        } else {
            Self::String
        }
    }
}

/// Returns the name that a field has in LogQL, such as `http_status` for `http.status`.
pub fn label_name(field: &str) -> String {
    let start = if field.is_empty() || field.starts_with(|c: char| c.is_ascii_digit()) { "_" } else { "" };
    start.chars().chain(field.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' })).collect()
}

/// Returns whether a field is a key as lines have it, such as `user.id`, and not a name in LogQL. Its column has only the values of
/// this key.
pub fn is_key(field: &str) -> bool {
    label_name(field) != field
}

/// Returns the name of a field in LogQL. A key keeps the letters of other scripts where that name would not identify it.
fn column_name(field: &str, fields: &[(String, Kind)]) -> String {
    let name = label_name(field);
    let is_shared = || fields.iter().any(|(other, _)| other != field && label_name(other) == name);
    match !field.is_ascii() && (name.starts_with("__") || name == "_" || is_shared()) {
        true => field.replace(|c: char| !c.is_alphanumeric(), "_"),
        false => name,
    }
}

/// Returns whether every export has a column for a field.
pub(crate) fn is_standard(field: &str) -> bool {
    field == SERVICE_NAME || STANDARD_FIELDS.contains(&field)
}

/// Reads an integer that is written as it would be printed.
#[inline(always)]
pub(crate) fn plain_int(text: &[u8]) -> Option<i64> {
    let (sign, digits) = text.strip_prefix(b"-").map_or((1, text), |digits| (-1, digits));
    if digits.first().is_none_or(|first| *first == b'0' && text.len() > 1) {
        return None;
    }
    match digits.len() <= EXACT_DIGITS_MAX {
        true => Some(sign * digits.iter().try_fold(0, add_digit)?),
        false => str::from_utf8(text).ok().filter(|_| digits[0].is_ascii_digit())?.parse().ok(),
    }
}

#[inline(always)]
fn add_digit(number: i64, digit: &u8) -> Option<i64> {
    let digit = digit.wrapping_sub(b'0');
    (digit < 10).then(|| 10 * number + i64::from(digit))
}

/// Reads a number such as `12.5`, but not `12.50`. Its digits and the power of ten are exact as floats, so their quotient is the nearest float.
#[inline(always)]
pub(crate) fn short_decimal(text: &[u8]) -> Option<f64> {
    if text.len() > EXACT_DIGITS_MAX {
        return None;
    }
    let (mut whole, mut point) = (0, 0);
    while let Some(more) = add_digit(whole, text.get(point)?) {
        (whole, point) = (more, point + 1);
    }
    let fraction = text[point..].strip_prefix(b".").filter(|fraction| !matches!(fraction, [] | [.., b'0']))?;
    if matches!(text[..point], [] | [b'0', _, ..]) {
        return None;
    }
    let add = |(number, unit), digit| Some((add_digit(number, digit)?, 10 * unit));
    let (number, unit): (i64, i64) = fraction.iter().try_fold((whole, 1), add)?;
    Some(number as f64 / unit as f64)
}

/// Reads an integer in another notation, such as `007` or `2.0`.
fn whole_number(text: &[u8]) -> Option<i64> {
    let whole = || float(text).filter(|number| number.fract() == 0.0 && number.abs() < EXACT_MAX as f64);
    str::from_utf8(text).ok()?.parse().ok().or_else(|| whole().map(|number| number as i64))
}

pub(crate) fn float(text: &[u8]) -> Option<f64> {
    str::from_utf8(text).ok()?.parse().ok().filter(|number: &f64| number.is_finite())
}

/// Returns whether a number has a fraction or an exponent, no zeros in front, and no more digits than a float needs. An id
/// such as `12e345` has no sign in its exponent.
fn is_plain_float(text: &[u8]) -> bool {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let whole = digits.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let significant = digits.iter().take_while(|byte| !matches!(byte, b'e' | b'E')).filter(|byte| **byte != b'.');
    matches!(digits[whole..], [b'.', _, ..] | [b'e' | b'E', b'+' | b'-', ..])
        && (whole == 1 || (whole > 1 && digits[0] != b'0'))
        && (text.len() <= FLOAT_DIGITS_MAX || significant.skip_while(|byte| **byte == b'0').count() <= FLOAT_DIGITS_MAX)
}

/// Returns whether a text is the shortest decimal fraction for a float.
fn is_shortest(number: f64, text: &[u8]) -> bool {
    !text.ends_with(b"0") && number.fract() != 0.0 && number.to_string().as_bytes() == text
}

/// Also reads the booleans of Python, R and C.
pub(crate) fn any_boolean(text: &[u8]) -> Option<bool> {
    match text {
        b"True" | b"TRUE" | b"1" => Some(true),
        b"False" | b"FALSE" | b"0" => Some(false),
        _ => boolean(text),
    }
}

fn boolean(text: &[u8]) -> Option<bool> {
    match text {
        b"true" => Some(true),
        b"false" => Some(false),
        _ => None,
    }
}

/// Maximum chosen fields. Each column has buffers of its own.
pub const FIELDS_MAX: usize = 200;
/// The columns before those of the standard fields.
pub(crate) const FIRST_COLUMNS: [&str; 5] = ["timestamp", "time_unix_nano", "accepted_at", "tenant", SERVICE_NAME];
/// The columns between those of the standard fields and of the chosen ones.
pub(crate) const LATER_COLUMNS: [&str; 3] = ["body", "labels", "attributes"];
/// The columns of [`STANDARD_FIELDS`].
const STANDARD_COLUMNS: [&str; 3] = ["severity_text", "trace_id", "span_id"];
/// Further names that no field gets: the other columns, the name in the paths, and the columns that engines add.
const RESERVED: [&str; 14] = {
    let ([a, b, c, d, e], [f, g, h]) = (FIRST_COLUMNS, LATER_COLUMNS);
    [a, b, c, d, e, f, g, h, "date", "_metadata", "_path", "_file", "_size", "_time"]
};
/// The magnitude up to which a float represents all integers.
pub(crate) const EXACT_MAX: u64 = 1 << 53;
/// The number of digits with which every integer is below [`EXACT_MAX`].
pub(crate) const EXACT_DIGITS_MAX: usize = 15;
/// The number of digits that identifies every float.
pub(crate) const FLOAT_DIGITS_MAX: usize = 17;
