//! Chooses the type of one field. A field is a string if another type would show one of its values as a different one.

use crate::schema::{EXACT_DIGITS_MAX, EXACT_MAX, FLOAT_DIGITS_MAX, Kind, any_boolean, float, plain_int};

/// Describes the values of a field.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) all: u64,
    ints: u64,
    floats: u64,
    booleans: u64,
    /// Whether every other type would change a value, such as `007`.
    needs_text: bool,
    /// Whether a float would change an integer, because it is too large or in quotes.
    needs_int: bool,
    /// Whether a float would drop zeros or an exponent from a string of JSON, and zeros from a text without a type.
    has_respelt_string: bool,
    has_respelt_text: bool,
    /// The least and the most digits after the point.
    decimals: Option<(usize, usize)>,
}

/// How a line has a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Notation {
    /// In JSON, without quotes.
    Number,
    /// In JSON, with quotes.
    String,
    /// In a format without types, or not in the line.
    Text,
}

impl Counts {
    /// Adds a value of the field `name` in `line`.
    pub(super) fn add(&mut self, name: &[u8], value: &[u8], line: &[u8]) {
        self.all += 1;
        let notation = || notation(name, value, line).unwrap_or(Notation::Text);
        match Kind::of(value) {
            Kind::Int => {
                self.ints += 1;
                self.needs_int |= plain_int(value).is_some_and(|number| number.unsigned_abs() > EXACT_MAX)
                    || (self.ints <= SEARCHED_INTS_MAX && notation() == Notation::String);
            }
            Kind::Float => self.add_float(value, notation),
            Kind::Boolean => self.booleans += 1,
            _ if self.needs_text || float(value).is_none() => self.needs_text |= any_boolean(value).is_some(),
            _ if (value == b"-0" || has_exponent(value)) && notation() == Notation::Number => {
                self.add_float(value, notation)
            }
            _ => self.needs_text = true,
        }
    }

    /// Returns the type of the field `name`.
    pub(super) fn kind(&self, name: &str) -> Kind {
        let is_usual = |count: u64| count * 100 >= self.all * FITTING_PERCENT_MIN;
        let numbers = self.ints + self.floats;
        match (is_usual(numbers), is_usual(self.booleans)) {
            _ if self.needs_text || (numbers > 0 && self.booleans > 0) => Kind::String,
            (true, _) if self.floats == 0 => Kind::Int,
            (true, _) if !self.needs_int && !self.may_be_versions(name) => Kind::Float,
            (false, true) => Kind::Boolean,
            _ => Kind::String,
        }
    }

    fn add_float(&mut self, value: &[u8], notation: impl Fn() -> Notation) {
        self.floats += 1;
        self.needs_text |= !keeps_digits(value);
        let fraction = value.iter().skip_while(|byte| **byte != b'.').skip(1);
        let decimals = if has_exponent(value) { 0 } else { fraction.count() };
        let (least, most) = self.decimals.unwrap_or((decimals, decimals));
        self.decimals = Some((least.min(decimals), most.max(decimals)));
        let is_padded = decimals > 1 && value.ends_with(b"0");
        if is_padded || decimals == 0 {
            let notation = notation();
            self.has_respelt_string |= notation == Notation::String;
            self.has_respelt_text |= notation == Notation::Text && is_padded;
        }
    }

    /// Tells `3.9` and `3.10` from measurements such as `0.250`, which a program pads to a fixed number of decimals.
    fn may_be_versions(&self, name: &str) -> bool {
        let (name, fixed) = (name.to_lowercase(), self.decimals.filter(|(least, most)| least == most));
        (name.ends_with("version") && !name.ends_with("conversion"))
            || (self.has_respelt_text && fixed.is_none())
            || (self.has_respelt_string && fixed.is_none_or(|(decimals, _)| decimals < QUOTED_DECIMALS_MIN))
    }
}

/// Finds a value in a line of JSON, after a key that ends like `name`. If several fit, a string is the safer guess.
fn notation(name: &[u8], value: &[u8], line: &[u8]) -> Option<Notation> {
    let [name, value, line] = [name, value, line].map(|text| str::from_utf8(text).unwrap_or_default());
    let word = name.trim_end_matches("_extracted").rsplit(|c: char| !c.is_alphanumeric()).next()?;
    let found = line.match_indices(value).filter_map(|(at, _)| {
        let (before, notation) =
            line[..at].strip_suffix('"').map_or((&line[..at], Notation::Number), |before| (before, Notation::String));
        let key = before.trim_end().strip_suffix(':')?.trim_end().strip_suffix('"')?;
        (key.ends_with(word) && line[at + value.len()..].starts_with(['"', ',', '}', ' ', '\n'])).then_some(notation)
    });
    found.max_by_key(|notation| *notation == Notation::String)
}

/// Returns whether the float that is nearest to a number has its significant digits.
fn keeps_digits(value: &[u8]) -> bool {
    if value.len() <= EXACT_DIGITS_MAX && !has_exponent(value) {
        return true;
    }
    let digits = |text: &str| {
        let digits =
            String::from_iter(text.chars().take_while(|c| !matches!(c, 'e' | 'E')).filter(char::is_ascii_digit));
        digits.trim_matches('0').to_owned()
    };
    let (own, number) = (digits(&String::from_utf8_lossy(value)), float(value).unwrap_or_default());
    let decimals = own.len().clamp(1, FLOAT_DIGITS_MAX) - 1;
    own == digits(&format!("{number:e}")) || own == digits(&format!("{number:.decimals$e}"))
}

fn has_exponent(value: &[u8]) -> bool {
    value.iter().any(|byte| matches!(byte, b'e' | b'E'))
}

/// The share of values from which a field gets their type. Logs often have a text such as `-` for a missing number.
const FITTING_PERCENT_MIN: u64 = 90;
/// Maximum integers of a field that are searched in their lines. A program quotes all or none.
const SEARCHED_INTS_MAX: u64 = 64;
/// The fixed number of decimals from which strings of JSON count as measurements, like the times of nginx.
const QUOTED_DECIMALS_MIN: usize = 3;
