//! Reduces the values of a column to one for each class that a query can tell apart. Samples, and keys with many values,
//! are detached: they are returned beside the codes.

use std::ops::RangeInclusive;

use logmesh_base::rows::{Keys, Value, ValueNeed, ValueUse};

use crate::codes::Coded;
use crate::column::{Column, Format, Numbers};
use crate::error::BlockError;
use crate::frames::Frames;
use crate::rows::RowSet;

/// The values of a column for some rows, as a query needs them.
pub(crate) struct Reduced {
    /// The values for the excerpts.
    pub(crate) coded: Coded,
    /// The sample of each row, or NaN. Empty if no sample is detached.
    pub(crate) samples: Vec<f64>,
    /// The key of each row. Empty if no key is detached.
    pub(crate) keys: Keys,
}

impl Column {
    /// Returns the values of `rows`, which are exact if `need` is `None`.
    pub(crate) fn reduce(
        &self,
        frames: &Frames<'_>,
        (rows, row_count): (&RowSet, usize),
        need: Option<&ValueNeed>,
        is_quoted: bool,
    ) -> Result<Reduced, BlockError> {
        if let Some(reduced) = self.reduce_nested(frames, rows, need, is_quoted)? {
            return Ok(reduced);
        }
        let Some(need) = need else { return Ok(self.code(frames, (rows, row_count))?.into()) };
        if let Self::Number { format, numbers, decimals } = self
            && let Some(borders) = format.borders(numbers, decimals.is_some(), need, is_quoted)
        {
            return format.reduce((numbers, frames, rows), &borders, need.sample.is_some());
        }
        let is_text = matches!(self, Self::Hexadecimal { .. } | Self::Strings(_) | Self::Split(_));
        let is_tested = is_text && need.key.is_none() && need.sample.is_none();
        let coded = match is_tested.then(|| need.reader.automaton(is_quoted)).flatten() {
            Some(automaton) => self.classify(frames, (rows, row_count), automaton)?,
            None if need.tested == ValueUse::Text => self.code(frames, (rows, row_count))?,
            None if is_only_key(need) => self.code_keys(frames, (rows, row_count))?,
            None => self.code_loosely(frames, (rows, row_count))?,
        };
        Ok(coded.reduce(need, is_quoted))
    }
}

impl Coded {
    /// Replaces each value that has a class by the first one of this class.
    pub(crate) fn reduce(mut self, need: &ValueNeed, is_quoted: bool) -> Reduced {
        // Rows with few keys are counted faster by their excerpts.
        let keys_min =
            self.of.as_ref().map_or(0, |of| of.len() / ROWS_PER_KEY).clamp(*KEYS_MIN.start(), *KEYS_MIN.end());
        let keeps_text = need.tested == ValueUse::Text || (need.key.is_some() && self.len() < keys_min);
        let Some(of) = self.of.take_if(|_| !keeps_text) else { return self.into() };
        if is_only_key(need) && self.are_all_other(need, is_quoted) {
            let coded = Self { of: None, text: self.value(0).to_vec(), ends: vec![self.ends[0]] };
            return Reduced { coded, samples: Vec::new(), keys: Keys { at: of, text: self.text, ends: self.ends } };
        }
        let mut coded = Self { of: None, text: Vec::new(), ends: Vec::new() };
        let (mut classes, mut codes) = (Vec::<(u64, u32)>::new(), Vec::with_capacity(self.len()));
        let (mut samples, mut keys, mut other) = (Vec::new(), Vec::new(), None);
        for code in 0..self.len() as u32 {
            let value = Value { text: self.value(code), is_quoted };
            let is_other = is_other(need, value);
            let found = other.filter(|_| is_other).or_else(|| class_and_sample(need, value));
            other = if is_other { found } else { other };
            let (class, sample) = found.unzip();
            let known = classes.iter().find(|(other, _)| Some(*other) == class).map(|(_, code)| *code);
            codes.push(known.unwrap_or(coded.len() as u32));
            if known.is_none() {
                classes.extend(class.filter(|_| classes.len() < CLASSES_MAX).map(|class| (class, coded.len() as u32)));
                coded.text.extend_from_slice(value.text);
                coded.ends.push(coded.text.len() as u32);
            }
            samples.extend(need.sample.map(|_| sample.unwrap_or(f64::NAN)));
            keys.extend(need.key.map(|_| if class.is_some() { code } else { Keys::NONE }));
        }
        coded.of = (coded.len() != 1).then(|| of_rows(&codes, &of));
        let keys = need.key.map(|_| Keys { at: of_rows(&keys, &of), text: self.text, ends: self.ends });
        Reduced { coded, samples: of_rows(&samples, &of), keys: keys.unwrap_or_default() }
    }

    /// Whether there are values, [`is_other`] holds for all, and they have a class. Examines their text at once, and may
    /// return false although it is so.
    fn are_all_other(&self, need: &ValueNeed, is_quoted: bool) -> bool {
        let (ValueUse::Equality(texts), Some(first @ 1..)) = (&need.tested, self.ends.first()) else { return false };
        let has_empty = self.ends.iter().zip(&self.ends[1..]).fold(false, |any, (start, end)| any | (start == end));
        let null = (!is_quoted).then_some(&b"null"[..]);
        let mut excluded = texts.iter().map(String::as_bytes).chain(null).filter(|text| !text.is_empty());
        let is_plain = match is_quoted {
            true => memchr::memchr(b'\\', &self.text).is_none(),
            false => memchr::memchr3(b'\\', b'[', b'{', &self.text).is_none(),
        };
        !has_empty
            && is_plain
            && self.text.is_ascii()
            && excluded.all(|text| memchr::memmem::find(&self.text, text).is_none())
            && need.reader.class(Value { text: &self.text[..*first as usize], is_quoted }).is_some()
    }
}

impl From<Coded> for Reduced {
    fn from(coded: Coded) -> Self {
        Self { coded, samples: Vec::new(), keys: Keys::default() }
    }
}

/// Whether the query groups by a value, and otherwise only compares it with texts.
fn is_only_key(need: &ValueNeed) -> bool {
    need.key.is_some() && need.sample.is_none() && matches!(need.tested, ValueUse::Equality(_))
}

/// Whether a value equals none of the texts that the query compares it with. One such value tells the class of all.
#[inline]
fn is_other(need: &ValueNeed, value: Value<'_>) -> bool {
    let ValueUse::Equality(texts) = &need.tested else { return false };
    need.sample.is_none() && value.is_plain() && texts.iter().all(|text| text.as_bytes() != value.text)
}

/// Returns the class of a value, and its sample or NaN. Returns `None` if the value must keep its text.
fn class_and_sample(need: &ValueNeed, value: Value<'_>) -> Option<(u64, f64)> {
    let class = need.reader.class(value).filter(|_| need.key.is_none() || value.is_plain())?;
    Some((class, if need.sample.is_some() { need.reader.sample(value)? } else { f64::NAN }))
}

/// Returns the property of each row's code, or nothing if the codes have no such property.
fn of_rows<T: Copy>(properties: &[T], codes: &[u32]) -> Vec<T> {
    if properties.is_empty() { Vec::new() } else { codes.iter().map(|code| properties[*code as usize]).collect() }
}

impl Format {
    /// Returns the least integer of each class but the first, if the classes are ranges of integers.
    fn borders(&self, numbers: &Numbers, varies: bool, need: &ValueNeed, is_quoted: bool) -> Option<Vec<i64>> {
        let mut borders = match &need.tested {
            _ if need.key.is_some() || (need.sample.is_some() && !(need.is_plain_sample && self.is_exact(numbers))) => {
                return None;
            }
            ValueUse::Order(limits) if self.is_exact(numbers) => self.limit_borders(numbers, limits),
            ValueUse::Equality(texts)
                if !varies || texts.iter().all(|text| self.integer(text.as_bytes()).is_none()) =>
            {
                let least = self.printed(numbers.minimum);
                let least = Value { text: &least, is_quoted };
                need.reader.class(least).filter(|_| least.is_plain())?;
                let integers = texts.iter().filter_map(|text| self.integer(text.as_bytes()));
                integers.flat_map(|integer| [integer, integer.saturating_add(1)]).collect()
            }
            ValueUse::Text | ValueUse::Order(_) | ValueUse::Equality(_) | ValueUse::Class => return None,
        };
        borders.retain(|border| *border > numbers.minimum && *border <= numbers.maximum());
        borders.sort_unstable();
        borders.dedup();
        Some(borders)
    }

    /// Replaces each number by the least one of its class. Reads nothing if there is only one class and no sample.
    fn reduce(
        &self,
        (numbers, frames, rows): (&Numbers, &Frames<'_>, &RowSet),
        borders: &[i64],
        is_sample: bool,
    ) -> Result<Reduced, BlockError> {
        if !is_sample
            && !borders.is_empty()
            && let Some(of) = numbers.classes(frames, rows, borders)?
        {
            return Ok(Coded::numbers(self, Some(of), [&[numbers.minimum], borders].concat()).into());
        }
        let loaded = if borders.is_empty() && !is_sample { Vec::new() } else { numbers.load(frames)? };
        let class = |number: i64| borders.iter().map(|border| u32::from(number >= *border)).sum();
        let of = (!borders.is_empty()).then(|| rows.pick(&loaded, class));
        let unit = self.unit();
        let samples = if is_sample { rows.pick(&loaded, |number| number as f64 / unit) } else { Vec::new() };
        Ok(Reduced { samples, ..Coded::numbers(self, of, [&[numbers.minimum], borders].concat()).into() })
    }

    /// Returns the least integers that are at or above each limit, or above it. Two integers compare in the same way to
    /// all limits if no border is between them.
    fn limit_borders(&self, numbers: &Numbers, limits: &[f64]) -> Vec<i64> {
        let unit = self.unit();
        let first = |passes: &dyn Fn(f64) -> bool| {
            let (mut from, mut to) = (numbers.minimum, numbers.maximum() + 1);
            while from < to {
                let middle = from + (to - from) / 2;
                if passes(middle as f64 / unit) { to = middle } else { from = middle + 1 }
            }
            from
        };
        limits.iter().flat_map(|limit| [first(&|number| number >= *limit), first(&|number| number > *limit)]).collect()
    }

    /// Returns the only integer that can be printed as `text` with all decimals. Returns `None` if no value can be equal to
    /// the text.
    fn integer(&self, text: &[u8]) -> Option<i64> {
        let number = text.strip_prefix(&self.prefix[..])?.strip_suffix(&self.suffix[..])?;
        str::from_utf8(number).ok()?.replace('.', "").parse().ok()
    }

    fn printed(&self, number: i64) -> Vec<u8> {
        let mut text = Vec::new();
        self.print(number, None, &mut text);
        text
    }

    /// Whether the values are numbers without a prefix or suffix, and dividing the stored integers by [`Format::unit`]
    /// gives the same floating-point numbers as parsing the values. This is true if both operands are exact.
    fn is_exact(&self, numbers: &Numbers) -> bool {
        let exact = -EXACT_MAX..=EXACT_MAX;
        let bounds = [numbers.minimum, numbers.maximum()];
        self.prefix.is_empty() && self.suffix.is_empty() && bounds.iter().all(|bound| exact.contains(bound))
    }

    /// Returns the number by which the stored integers are multiplied.
    fn unit(&self) -> f64 {
        10u64.pow(u32::from(self.decimals)) as f64
    }
}

impl Numbers {
    /// Returns how many borders the number of each selected row reaches, if narrow integers can tell. The borders must be
    /// within the range of the numbers.
    fn classes(&self, frames: &Frames<'_>, rows: &RowSet, borders: &[i64]) -> Result<Option<Vec<u32>>, BlockError> {
        let Some(mut differences) = self.differences(frames)? else { return Ok(None) };
        if *rows != RowSet::All {
            differences = rows.pick(&differences, |difference| difference);
        }
        let mut classes = vec![0u32; differences.len()];
        for border in borders.iter().map(|border| border.wrapping_sub(self.minimum) as u32) {
            let add = |(class, number): (&mut u32, &u32)| *class = class.wrapping_add(u32::from(*number >= border));
            classes.iter_mut().zip(&differences).for_each(add);
        }
        Ok(Some(classes))
    }
}

/// Integers up to this one are exact as floating-point numbers.
const EXACT_MAX: i64 = 1 << 53;
/// Minimum distinct values of a column whose keys are detached, for few rows and for many. A guess.
const KEYS_MIN: RangeInclusive<usize> = 32..=257;
/// Number of rows that cost about as much with detached keys as one more excerpt.
const ROWS_PER_KEY: usize = 8;
/// Maximum classes of a column that are remembered. Each value of another class stands only for itself.
const CLASSES_MAX: usize = 64;
