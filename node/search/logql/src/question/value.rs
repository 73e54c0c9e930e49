//! The values in the rows of a question. Each text is read on its own, so one field can have several units.

use std::borrow::Cow;

use logmesh_base::time::Timestamp;
use logmesh_template::units::{byte_size, label_duration, nanoseconds};
use serde::{Deserialize, Serialize};

/// A cell.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Value {
    /// No value, or false.
    #[default]
    Empty,
    /// A text that is not empty. It may be [readable](Value::read). An integer that a float would round is always a text.
    Text(String),
    /// A finite number.
    Number(f64, Unit),
    /// A time.
    Time(Timestamp),
}

/// The unit of a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Unit {
    /// None.
    Plain,
    /// Seconds.
    Seconds,
    /// Bytes.
    Bytes,
    /// A part of a whole, from 0 to 1.
    Share,
}

/// The kind of quantity in a field. It is inferred from the name of the field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Dimension {
    /// A duration, so `5m` is minutes.
    Duration,
    /// A size.
    Size,
    /// Processors, so `500m` is half of one, as in Kubernetes.
    Cores,
}

impl Value {
    /// Reads a number, a duration such as `1m10.3s`, a size such as `3kB`, or a time in RFC 3339. `5m` has several meanings,
    /// so it needs [`Value::read_as`].
    pub fn read(text: &str) -> Option<Self> {
        let unit = text.trim_start_matches(|letter: char| letter.is_ascii_digit() || "+-.".contains(letter));
        if unit.len() == text.len() || unit == "m" {
            return None;
        }
        if let Ok(number) = text.parse::<f64>() {
            // Longer rows of digits are ids that 128 bits cannot tell apart.
            let is_number = if unit.is_empty() { number.abs() < 1e38 } else { number.is_finite() };
            return is_number.then_some(Self::Number(number, Unit::Plain));
        }
        if let Some(duration) = label_duration(text).or_else(|| nanoseconds(text)) {
            return Some(Self::Number(duration.as_seconds(), Unit::Seconds));
        }
        // Ids such as `7b` and lists such as `1,2` are no sizes.
        let is_size = unit.starts_with(|first: char| first.is_ascii_alphabetic() || first == ' ')
            && (unit.trim().len() > 1 || unit.contains(char::is_uppercase));
        if let Some(bytes) = is_size.then(|| byte_size(text)).flatten() {
            return Some(Self::Number(bytes as f64, Unit::Bytes));
        }
        let time = text.get(4..)?.starts_with('-').then(|| text.parse::<jiff::Timestamp>())?.ok()?;
        Some(Self::Time(Timestamp::from_nanos(time.as_nanosecond().try_into().ok()?)))
    }

    /// Like [`Value::read`], for a field with this dimension.
    pub fn read_as(text: &str, dimension: Option<Dimension>) -> Option<Self> {
        Self::read(text).or_else(|| match dimension? {
            Dimension::Duration => Some(Self::Number(label_duration(text)?.as_seconds(), Unit::Seconds)),
            Dimension::Cores => Some(Self::of_number(text.strip_suffix('m')?.parse::<f64>().ok()? / 1e3, Unit::Plain)),
            Dimension::Size => None,
        })
    }

    /// Returns a text, or [`Value::Empty`].
    pub fn of_text(text: impl Into<String>) -> Self {
        Some(text.into()).filter(|text| !text.is_empty()).map_or(Self::Empty, Self::Text)
    }

    /// Returns a number, or [`Value::Empty`] if it is not finite.
    pub fn of_number(number: f64, unit: Unit) -> Self {
        // The addition turns −0 into +0.
        if number.is_finite() { Self::Number(number + 0.0, unit) } else { Self::Empty }
    }

    /// Returns an integer with all its digits.
    pub fn of_integer(integer: i128) -> Self {
        match integer.unsigned_abs() < LONG_MIN as u128 {
            true => Self::Number(integer as i64 as f64, Unit::Plain),
            false => Self::Text(integer.to_string()),
        }
    }

    /// Returns the value of a condition.
    pub(crate) fn of_truth(is_true: bool) -> Self {
        if is_true { Self::Number(1.0, Unit::Plain) } else { Self::Empty }
    }

    /// Like [`Value::of_text`], but reuses the memory of this value.
    #[inline]
    pub(crate) fn set_text(&mut self, text: &str) {
        match self {
            Self::Text(own) if !text.is_empty() => text.clone_into(own),
            _ => *self = Self::of_text(text),
        }
    }

    /// Returns whether there is no value.
    pub fn is_empty(&self) -> bool {
        matches!(self, Self::Empty)
    }

    /// Returns the number or time that the value stands for, or else [`Value::Empty`].
    pub fn typed(&self, dimension: Option<Dimension>) -> Self {
        match self {
            Self::Text(text) => Self::read_as(text, dimension).unwrap_or_default(),
            other => other.clone(),
        }
    }

    /// Returns the plain integer that the value stands for, unless it may have been rounded.
    pub(super) fn integer(&self) -> Option<i128> {
        match self {
            Self::Text(text) => text.parse().ok(),
            Self::Number(number, Unit::Plain) if number.fract() == 0.0 && number.abs() < LONG_MIN => {
                Some((*number as i64).into())
            }
            Self::Empty | Self::Number(..) | Self::Time(_) => None,
        }
    }

    /// Returns the integer in a text, if a float could round it.
    #[inline]
    pub fn long_integer(text: &str) -> Option<i128> {
        (text.len() > 15)
            .then(|| text.parse::<i128>().ok())?
            .filter(|integer| integer.unsigned_abs() >= LONG_MIN as u128)
    }

    /// Returns whether the value is a [`Value::long_integer`].
    pub fn is_long(&self) -> bool {
        matches!(self, Self::Text(text) if Self::long_integer(text).is_some())
    }

    /// Returns the value as a text that can be read again.
    pub fn text(&self) -> Cow<'_, str> {
        match self {
            Self::Empty => "".into(),
            Self::Text(text) => text.into(),
            Self::Number(number, Unit::Plain | Unit::Share) => number.to_string().into(),
            Self::Number(number, Unit::Seconds) => format!("{number}s").into(),
            Self::Number(number, Unit::Bytes) => format!("{number}B").into(),
            Self::Time(time) => civil(*time).to_string().into(),
        }
    }
}

impl Unit {
    pub(crate) const ALL: [Self; 4] = [Self::Plain, Self::Seconds, Self::Bytes, Self::Share];

    /// Returns the factor that turns a number other than 0 into one of the unit `wanted`. `scale` is the [`unit_of_name`].
    pub fn factor(self, wanted: Self, scale: Option<f64>) -> Option<f64> {
        match (self, wanted) {
            (Self::Plain, Self::Seconds) => scale,
            _ => (self == wanted || self == Self::Plain).then_some(1.0),
        }
    }
}

impl Dimension {
    /// Returns the dimension of a field with this name, if the name tells.
    pub fn of_name(name: &str) -> Option<Self> {
        let words = words_of(name);
        let has_word = |all: &str| words.split('_').any(|word| all.split(' ').any(|known| known == word));
        let told = || DIMENSIONS.into_iter().find(|(all, _)| has_word(all)).map(|(_, dimension)| dimension);
        unit_of_name(name).map(|_| Self::Duration).or_else(told)
    }
}

/// Returns the seconds that a plain 1 means in a field with this name, if the name tells.
pub fn unit_of_name(name: &str) -> Option<f64> {
    let words = words_of(name);
    let has_ending = |endings: &str| endings.split(' ').any(|ending| words.ends_with(ending));
    UNITS.into_iter().find(|(endings, _)| has_ending(endings)).map(|(_, seconds)| seconds)
}

/// Returns the words of a name in lower case, each after `_`.
fn words_of(name: &str) -> String {
    let mut words = String::from("_");
    for (letter, before) in name.chars().zip(std::iter::once(' ').chain(name.chars())) {
        words.extend((letter.is_uppercase() && before.is_lowercase()).then_some('_'));
        words.push(if letter.is_alphanumeric() { letter.to_ascii_lowercase() } else { '_' });
    }
    words
}

/// Returns a time for the calendar.
pub(crate) fn civil(time: Timestamp) -> jiff::Timestamp {
    jiff::Timestamp::from_nanosecond(time.as_nanos().into()).expect("64 bits of nanoseconds are within its range")
}

/// The least integer that shares its float with another one.
const LONG_MIN: f64 = (1_u64 << 53) as f64;
/// The words in names that tell a dimension. The first list with one wins, as for `cpu_time`.
const DIMENSIONS: [(&str, Dimension); 3] = [
    (
        "time took duration dur latency elapsed age uptime timeout interval period delay wait lag ttl",
        Dimension::Duration,
    ),
    ("size bytes memory mem heap", Dimension::Size),
    ("cpu cpus cores", Dimension::Cores),
];
/// The endings of names, each list with the seconds of its unit. The times of nginx are seconds.
const UNITS: [(&str, f64); 4] = [
    ("_ns nanos nanoseconds", 1e-9),
    ("_us usec micros microseconds", 1e-6),
    ("_ms timems durationms latencyms elapsedms tookms msec millis milliseconds", 1e-3),
    (
        "_s sec secs seconds _rt _urt _uct _uht _request_time _upstream_time _upstream_response_time _upstream_connect_time \
         _upstream_header_time",
        1.0,
    ),
];
