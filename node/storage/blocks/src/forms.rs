//! Chooses how the values of a field are stored. A few odd values must not keep the others from a compact form.

use std::hash::{BuildHasher, RandomState};

use hashbrown::HashTable;
use logmesh_base::varint::{put_bytes, put_u64};

use crate::bytes::{Span, Values, equal, hash};
use crate::column::Kind;
use crate::encode::{Hole, Level, SPLIT_ROWS_MIN, put_shapes};
use crate::error::BlockError;
use crate::frames::Class;
use crate::split::Splitting;
use crate::writer::{HEXADECIMAL_DIGITS_MIN, INDEXED, SPLIT, Writer};

/// Writes a column. The values must be contiguous.
///
/// Without a compact form, the values go through up to [`LEVELS`] steps, each of which writes columns in turn: odd values
/// are set apart, repeated ones are replaced by indexes, the rest is split into tokens, and repeated tokens are replaced.
pub(crate) fn put(writer: &mut Writer, level: &mut Level, values: Values<'_>) -> Result<(), BlockError> {
    if writer.put_compact(values)? {
        return Ok(());
    }
    let Some(is_odd) = odd_values(values) else { return put_repeated(writer, level, values) };
    writer.directory.push(SPLIT);
    put_u64(&mut writer.directory, 2);
    writer.frames.put(Class::High, values.len(), |out| out.extend(is_odd.iter().map(|is_odd| u8::from(*is_odd))))?;
    for wanted in [false, true] {
        let spans = values.spans.iter().zip(&is_odd).filter(|(_, is_odd)| **is_odd == wanted).map(|(span, _)| *span);
        let part = Hole::of(values.buffer, &Vec::from_iter(spans));
        put_u64(&mut writer.directory, part.values().len() as u64);
        writer.directory.push(Kind::Whole as u8);
        put_bytes(&mut writer.directory, &[0]);
        if !writer.put_compact(part.values())? {
            put_repeated(writer, level, part.values())?;
        }
    }
    Ok(())
}

/// Writes values that have no compact form.
fn put_repeated(writer: &mut Writer, level: &mut Level, values: Values<'_>) -> Result<(), BlockError> {
    match put_indexes(writer, values)? {
        Some(distinct) if writer.put_compact(distinct.values())? => Ok(()),
        Some(distinct) => put_split(writer, level, distinct.values()),
        None => put_split(writer, level, values),
    }
}

/// Writes values as shapes if that is expected to save space, and otherwise as strings.
fn put_split(writer: &mut Writer, level: &mut Level, values: Values<'_>) -> Result<(), BlockError> {
    if values.len() < SPLIT_ROWS_MIN {
        return writer.put_plain(values);
    }
    let splitting = splitting(level, values);
    level.split.run(values, splitting);
    if !level.is_worth_it() || !writer.take_columns(level.split.columns()) {
        return writer.put_plain(values);
    }
    writer.directory.push(SPLIT);
    put_shapes(writer, level, values, &mut |writer, _, values| {
        if writer.put_compact(values)? || writer.put_hexadecimal(values, SHORT_DIGITS_MIN)? {
            return Ok(());
        }
        match put_indexes(writer, values)? {
            Some(distinct) => writer.put_plain(distinct.values()),
            None => writer.put_plain(values),
        }
    })
}

/// Returns how to split values. Tokens without a digit become holes only if they vary independently of each other, as in
/// UUIDs, paths and lists. The words of a message are better kept in its shape.
fn splitting(level: &mut Level, values: Values<'_>) -> Splitting<'static> {
    let sample = Vec::from_iter(values.spans.iter().copied().step_by(values.len().div_ceil(SAMPLE_VALUES)));
    let [(text_shapes, _), (token_shapes, token_columns)] = [Splitting::Text, Splitting::Tokens].map(|splitting| {
        level.split.run(Values { spans: &sample, ..values }, splitting);
        let shapes = &level.split.shapes[1..];
        (shapes.len(), shapes.iter().map(|shape| shape.holes() + 1).sum::<usize>())
    });
    let is_regular = token_shapes < text_shapes && token_shapes <= REGULAR_SHAPES_MAX;
    if is_regular || token_columns <= text_shapes { Splitting::Tokens } else { Splitting::Text }
}

/// If most values repeat an earlier one, begins a column of indexes, and returns the distinct values. The caller must
/// write these next.
fn put_indexes(writer: &mut Writer, values: Values<'_>) -> Result<Option<Hole>, BlockError> {
    let (mut table, seed) = (HashTable::<(u64, u32)>::with_capacity(PROBE_VALUES), RandomState::new().hash_one(0));
    let (mut distinct, mut indexes) = (Vec::<Span>::new(), Vec::with_capacity(values.len()));
    for (at, (value, span)) in values.iter().zip(values.spans).enumerate() {
        let hashed = hash(value, seed);
        let is_equal =
            |(other, index): &(u64, u32)| *other == hashed && equal(distinct[*index as usize].of(values.buffer), value);
        let index =
            table.entry(hashed, is_equal, |(hashed, _)| *hashed).or_insert((hashed, distinct.len() as u32)).get().1;
        distinct.extend((index as usize == distinct.len()).then_some(*span));
        indexes.push(i64::from(index));
        if distinct.len() * REPEATS_MIN > values.len() || at == PROBE_VALUES && distinct.len() > at - at / 16 {
            return Ok(None);
        }
    }
    writer.directory.push(INDEXED);
    put_u64(&mut writer.directory, distinct.len() as u64);
    writer.put_numbers(&indexes)?;
    Ok(Some(Hole::of(values.buffer, &distinct)))
}

/// Returns for each value whether it is odd, if some are, and if at least half are numbers or ids in one format.
fn odd_values(values: Values<'_>) -> Option<Vec<bool>> {
    let sample = || values.iter().step_by(values.len().div_ceil(MODEL_VALUES));
    let models = sample().filter_map(Model::of).take(MODELS_MAX);
    let (count, model) = models
        .map(|model| (sample().filter(|value| model.fits(value)).count(), model))
        .max_by_key(|(count, _)| *count)?;
    if values.len() < SPLIT_ROWS_MIN || count * 2 < sample().count() {
        return None;
    }
    let is_odd: Vec<bool> = values.iter().map(|value| !model.fits(value)).collect();
    is_odd.contains(&true).then_some(is_odd)
}

/// A format of values that have a compact form together.
#[derive(Clone, Copy)]
enum Model<'a> {
    /// Decimal numbers without leading zeros, with at most these numbers of digits before and after the point.
    Number { prefix: &'a [u8], suffix: &'a [u8], digits_max: (usize, usize) },
    /// This number of lower-case hexadecimal digits.
    Hexadecimal(usize),
}

impl<'a> Model<'a> {
    fn of(value: &'a [u8]) -> Option<Self> {
        let (first, last) = (value.iter().position(u8::is_ascii_digit)?, value.iter().rposition(u8::is_ascii_digit)?);
        let (prefix, suffix) = (&value[..first], &value[last + 1..]);
        let prefix = prefix.strip_suffix(b"-").filter(|rest| rest.is_empty()).unwrap_or(prefix);
        let numbers = [(12, 6), (18, 0)].map(|digits_max| Self::Number { prefix, suffix, digits_max });
        let numbers = numbers.into_iter().filter(|_| prefix.len() + suffix.len() <= AFFIX_BYTES_MAX);
        let hexadecimal = (value.len() >= HEXADECIMAL_DIGITS_MIN).then_some(Self::Hexadecimal(value.len()));
        numbers.chain(hexadecimal).find(|model| model.fits(value))
    }

    fn fits(&self, value: &[u8]) -> bool {
        let (prefix, suffix, (whole_max, decimals_max)) = match *self {
            Self::Number { prefix, suffix, digits_max } => (prefix, suffix, digits_max),
            Self::Hexadecimal(len) => {
                return value.len() == len && value.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
            }
        };
        let Some(number) = value.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix)) else { return false };
        let unsigned = number.strip_prefix(b"-").unwrap_or(number);
        let (whole, rest) = unsigned.split_at(unsigned.iter().take_while(|byte| byte.is_ascii_digit()).count());
        let has_fraction =
            |digits: &[u8]| (1..=decimals_max).contains(&digits.len()) && digits.iter().all(u8::is_ascii_digit);
        let is_negative_zero = unsigned.len() < number.len() && unsigned.iter().all(|byte| matches!(byte, b'0' | b'.'));
        (1..=whole_max).contains(&whole.len())
            && !matches!(whole, [b'0', _, ..])
            && (rest.is_empty() || rest.strip_prefix(b".").is_some_and(has_fraction))
            && !is_negative_zero
    }
}

/// Maximum number of columns around the innermost one.
pub(crate) const LEVELS: u8 = 4;

/// Minimum digits of a hexadecimal token. The groups of a MAC address have two.
const SHORT_DIGITS_MIN: usize = 2;

/// Number of values that decide how a column is split.
const SAMPLE_VALUES: usize = 256;

/// Values with at most this many sequences of punctuation have a fixed format, apart from exceptions.
const REGULAR_SHAPES_MAX: usize = 3;

/// Minimum average occurrences of a value in a column of indexes. With fewer, the indexes cost more than they save.
const REPEATS_MIN: usize = 3;

/// If nearly all of this many values differ, the others are not examined.
const PROBE_VALUES: usize = 1024;

/// Number of values that decide which values are odd.
const MODEL_VALUES: usize = 32;

/// Maximum formats that are tried.
const MODELS_MAX: usize = 4;

/// Maximum size of the text around a number. Longer text is part of a message, which is split instead.
const AFFIX_BYTES_MAX: usize = 8;
