//! Writes columns: their descriptions to the directory, and their values to frames.

use logmesh_base::varint::{put_bytes, put_i64, put_u64};

use crate::bytes::{Span, Values, equal, groups, hash};
use crate::column::bytes_of;
use crate::error::BlockError;
use crate::frames::{Class, FrameWriter};
use crate::index::IndexBuilder;
use crate::parse::{Common, Parsed};

/// Writes the columns of a block. Keeps its buffers for the next block.
#[derive(Default)]
pub(crate) struct Writer {
    pub(crate) directory: Vec<u8>,
    pub(crate) frames: FrameWriter,
    /// The index of all blocks so far.
    pub(crate) index: IndexBuilder,
    /// Whether the caller adds the letters of the columns to the index itself, as tables do for most fields.
    pub(crate) skips_letters: bool,
    /// Columns that may still be added to the block.
    pub(crate) columns_left: usize,
    parsed: Parsed,
    dictionary: Dictionary,
}

/// The distinct values of a column.
#[derive(Default)]
struct Dictionary {
    distinct: Vec<Span>,
    indexes: Vec<u8>,
}

impl Writer {
    /// Writes the values as a column, if one of the compact forms fits. Returns whether it did. The values must be
    /// contiguous.
    pub(crate) fn put_compact(&mut self, values: Values<'_>) -> Result<bool, BlockError> {
        let first = values.get(0);
        if first.len() <= CONSTANT_BYTES_MAX && values.are_equal() {
            self.directory.push(CONSTANT);
            put_bytes(&mut self.directory, first);
            self.add_letters([first]);
            return Ok(true);
        }
        // A few different numbers, such as status codes, are smaller and faster to read with a dictionary.
        if values.len() >= FEW_VALUES_MAX * 16 && self.dictionary.fill(values, FEW_VALUES_MAX) {
            self.put_dictionary(values)?;
        } else if let Some(common) = self.parsed.parse(values) {
            self.put_formatted(first, common)?;
        } else if self.put_hexadecimal(values, HEXADECIMAL_DIGITS_MIN)? {
            return Ok(true);
        } else if self.dictionary.fill(values, 256) {
            self.put_dictionary(values)?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn put_dictionary(&mut self, values: Values<'_>) -> Result<(), BlockError> {
        self.directory.push(DICTIONARY);
        let indexes = &self.dictionary.indexes;
        self.frames.put(Class::High, indexes.len(), |out| out.extend_from_slice(indexes))?;
        let distinct = std::mem::take(&mut self.dictionary.distinct);
        self.put_searchable(Values { buffer: values.buffer, spans: &distinct })?;
        self.dictionary.distinct = distinct;
        Ok(())
    }

    /// Writes the values as a column of strings.
    pub(crate) fn put_plain(&mut self, values: Values<'_>) -> Result<(), BlockError> {
        self.directory.push(STRINGS);
        self.put_searchable(values)
    }

    /// Writes strings, and adds them to the index. The caller writes the tag, which is the type of the column.
    fn put_searchable(&mut self, values: Values<'_>) -> Result<(), BlockError> {
        self.add_letters(values.iter());
        self.put_strings(values)
    }

    /// Writes strings without the tag of a column.
    pub(crate) fn put_strings(&mut self, values: Values<'_>) -> Result<(), BlockError> {
        let lens = values.spans.iter().map(|span| span.len);
        let (longest, total) = (lens.clone().max().unwrap_or(0), lens.clone().map(|len| len as usize).sum::<usize>());
        put_u64(&mut self.directory, values.len() as u64);
        put_u64(&mut self.directory, u64::from(longest));
        put_u64(&mut self.directory, total as u64);
        for byte in 0..bytes_of(u64::from(longest)) {
            let shifted = lens.clone().map(|len| (len >> (byte * 8)) as u8);
            self.frames.put(Class::Lengths, values.len(), |out| out.extend(shifted))?;
        }
        self.frames.put(Class::Text, total, |out| values.iter().for_each(|value| out.extend_from_slice(value)))?;
        let groups = values.iter().fold(0, |mask, value| mask | groups(value));
        self.directory.extend_from_slice(&groups.to_le_bytes());
        Ok(())
    }

    /// Writes integers without the tag of a column.
    pub(crate) fn put_numbers(&mut self, numbers: &[i64]) -> Result<(), BlockError> {
        put_numbers(&mut self.directory, &mut self.frames, numbers)
    }

    /// Writes the parsed numbers. `first` is the first value, from which the common prefix and suffix are taken.
    fn put_formatted(&mut self, first: &[u8], common: Common) -> Result<(), BlockError> {
        self.directory.push(if common.varied { VARIED_NUMBER } else { NUMBER });
        put_bytes(&mut self.directory, &first[..common.prefix]);
        put_bytes(&mut self.directory, &first[first.len() - common.suffix..]);
        self.directory.extend_from_slice(&[common.digits, common.decimals]);
        let (prefix, suffix) = (&first[..common.prefix], &first[first.len() - common.suffix..]);
        self.add_letters([prefix, suffix]);
        put_numbers(&mut self.directory, &mut self.frames, &self.parsed.numbers)?;
        if common.varied {
            let decimals = &self.parsed.decimals_of;
            self.frames.put(Class::High, decimals.len(), |out| out.extend_from_slice(decimals))?;
        }
        Ok(())
    }

    /// Writes the values as packed digits, if each has the same number of them and at least `digits_min`. Returns whether
    /// it did.
    pub(crate) fn put_hexadecimal(&mut self, values: Values<'_>, digits_min: usize) -> Result<bool, BlockError> {
        let Some(upper) = hexadecimal_case(values, digits_min) else { return Ok(false) };
        let digits = values.get(0).len();
        self.add_letters(values.iter());
        self.directory.push(if upper { UPPER_HEXADECIMAL } else { LOWER_HEXADECIMAL });
        put_u64(&mut self.directory, digits as u64);
        self.frames.put(Class::Low, values.len() * digits.div_ceil(2), |out| {
            // Values of even length are packed in one loop, which the compiler can vectorise.
            for value in values.joined().chunks(if digits.is_multiple_of(2) { usize::MAX } else { digits }) {
                let (pairs, last) = value.as_chunks::<2>();
                out.extend(pairs.iter().map(|pair| pack(u16::from_le_bytes(*pair))));
                out.extend(last.iter().map(|high| nibble(*high) << 4));
            }
        })?;
        Ok(true)
    }

    /// Adds the letters of constant texts or values to the index.
    pub(crate) fn add_letters<'t>(&mut self, texts: impl IntoIterator<Item = &'t [u8]>) {
        if !self.skips_letters {
            texts.into_iter().for_each(|text| self.index.add_letters(text));
        }
    }

    /// Subtracts from the columns that may still be added. Returns false if there are too few.
    pub(crate) fn take_columns(&mut self, count: usize) -> bool {
        self.columns_left.checked_sub(count).map(|left| self.columns_left = left).is_some()
    }
}

/// Writes each number's difference from the minimum: first the highest byte of every difference, then the next byte of
/// every difference, and so on.
fn put_numbers(directory: &mut Vec<u8>, frames: &mut FrameWriter, numbers: &[i64]) -> Result<(), BlockError> {
    let first = numbers.first().copied().unwrap_or(0);
    let (minimum, maximum) = numbers.iter().fold((first, first), |(low, high), next| (low.min(*next), high.max(*next)));
    let range = maximum.wrapping_sub(minimum) as u64;
    put_i64(directory, minimum);
    put_u64(directory, range);
    let Some(high) = bytes_of(range).checked_sub(1) else { return Ok(()) };
    let plane = |byte: usize| numbers.iter().map(move |number| (number.wrapping_sub(minimum) >> (byte * 8)) as u8);
    frames.put(Class::High, numbers.len(), |out| out.extend(plane(high)))?;
    frames.put(Class::Low, numbers.len() * high, |out| (0..high).rev().for_each(|byte| out.extend(plane(byte))))
}

impl Dictionary {
    /// Collects the distinct values. Returns false if there are more than `count_max`, or if they are more than half of all
    /// values.
    fn fill(&mut self, values: Values<'_>, count_max: usize) -> bool {
        // A hash table with linear probing. It is at most a quarter full.
        let mut slots = [None::<u8>; 1024];
        self.distinct.clear();
        self.indexes.clear();
        for (at, span) in values.spans.iter().enumerate() {
            let value = span.of(values.buffer);
            let mut slot = hash(value, 0) as usize % slots.len();
            let index = loop {
                match (slots[slot], self.distinct.len()) {
                    (Some(index), _) if equal(self.distinct[usize::from(index)].of(values.buffer), value) => {
                        break index;
                    }
                    (Some(_), _) => slot = (slot + 1) % slots.len(),
                    (None, count) if count == count_max || at >= 64 && count * 2 > at => return false,
                    (None, count) => {
                        slots[slot] = Some(count as u8);
                        self.distinct.push(*span);
                    }
                }
            };
            self.indexes.push(index);
        }
        self.distinct.len() * 2 <= values.len()
    }
}

/// Returns whether hexadecimal values use upper-case letters. Returns `None` unless all values are hexadecimal digits
/// in the same case and have the same length.
fn hexadecimal_case(values: Values<'_>, digits_min: usize) -> Option<bool> {
    let len = values.get(0).len();
    if !(digits_min..=CONSTANT_BYTES_MAX).contains(&len) {
        return None;
    }
    let all_are = |a: u8| {
        let is_digit = |byte: &u8| (byte.wrapping_sub(b'0') < 10) | (byte.wrapping_sub(a) < 6);
        values.joined().chunks(256).all(|chunk| chunk.iter().fold(true, |all, byte| all & is_digit(byte)))
    };
    let upper = (*b"aA").into_iter().find(|a| all_are(*a))? == b'A';
    values.spans.iter().all(|span| span.len as usize == len).then_some(upper)
}

/// Returns the value of two hexadecimal digits. The low byte of `pair` is the first one.
fn pack(pair: u16) -> u8 {
    let nibbles = (pair & 0x0f0f) + 9 * (pair >> 6 & 0x0101);
    (nibbles << 4 | nibbles >> 8) as u8
}

/// Returns the value of a hexadecimal digit.
pub(crate) fn nibble(digit: u8) -> u8 {
    (digit & 15) + 9 * (digit >> 6)
}

/// Maximum distinct values of a long column that gets a dictionary even if it consists of numbers.
const FEW_VALUES_MAX: usize = 20;

/// Minimum digits of a hexadecimal column. Shorter ones are mostly words.
pub(crate) const HEXADECIMAL_DIGITS_MIN: usize = 6;

/// Maximum size of a constant in the directory, and of a hexadecimal value.
pub(crate) const CONSTANT_BYTES_MAX: usize = 1 << 10;

/// The tags of columns in the directory.
pub(crate) const CONSTANT: u8 = 0;
pub(crate) const NUMBER: u8 = 1;
pub(crate) const VARIED_NUMBER: u8 = 2;
pub(crate) const LOWER_HEXADECIMAL: u8 = 3;
pub(crate) const UPPER_HEXADECIMAL: u8 = 4;
pub(crate) const DICTIONARY: u8 = 5;
pub(crate) const STRINGS: u8 = 6;
pub(crate) const SPLIT: u8 = 7;
pub(crate) const INDEXED: u8 = 8;
pub(crate) const TABLE: u8 = 9;
