//! Finds the distinct values of columns, and their combinations. Replaces each value by the index of its distinct value,
//! which is called its code.

use std::hash::{BuildHasher, RandomState};

use hashbrown::HashTable;

use crate::bytes::{equal, hash};
use crate::column::{Column, Format};
use crate::error::BlockError;
use crate::frames::Frames;
use crate::load::Loaded;
use crate::rows::RowSet;

/// The values of a column for some rows.
#[derive(Default)]
pub(crate) struct Coded {
    /// The code of each row. `None` if all rows have the code 0.
    pub(crate) of: Option<Vec<u32>>,
    /// The value of each code, concatenated.
    pub(crate) text: Vec<u8>,
    /// The end of each value in `text`.
    pub(crate) ends: Vec<u32>,
}

/// Combinations of the values of several columns.
pub(crate) struct Codes {
    /// The combination of each row, as an index of `distinct`. `None` if all rows have the first combination.
    pub(crate) of: Option<Vec<u32>>,
    /// For each combination, the code of each column.
    pub(crate) distinct: Vec<Vec<u32>>,
}

impl Column {
    /// Returns the exact values of `rows`.
    pub(crate) fn code(&self, frames: &Frames<'_>, (rows, row_count): (&RowSet, usize)) -> Result<Coded, BlockError> {
        Ok(match (self, self.load_rows(frames, rows)?) {
            (_, Loaded::Constant(value)) => Coded { of: None, text: value.to_vec(), ends: vec![value.len() as u32] },
            (_, Loaded::Dictionary { indexes, values }) => {
                let of = rows.pick(indexes, u32::from);
                Coded { of: Some(of), text: values.text.to_vec(), ends: values.ends }
            }
            (Self::Number { numbers: bounds, .. }, Loaded::Numbers { format, numbers, decimals: [] }) => {
                let differences = rows.iter(row_count).map(|row| numbers.get(row).wrapping_sub(bounds.minimum) as u64);
                let end = 1u64.checked_shl(8 * bounds.width() as u32).unwrap_or(u64::MAX);
                let (of, distinct) = number(differences, end);
                let distinct = distinct.into_iter().map(|difference| bounds.minimum.wrapping_add_unsigned(difference));
                Coded::numbers(format, Some(of), distinct.collect())
            }
            (_, loaded) => Coded::texts(&loaded, rows.iter(row_count)),
        })
    }

    /// Returns the values like [`Column::code`]. If few of them repeat, each row gets its own code, which saves comparing them.
    pub(crate) fn code_loosely(
        &self,
        frames: &Frames<'_>,
        (rows, row_count): (&RowSet, usize),
    ) -> Result<Coded, BlockError> {
        let is_printed = matches!(self, Self::Hexadecimal { .. } | Self::Strings(_) | Self::Split(_));
        if !is_printed || rows.len(row_count) < 4 * PROBE_ROWS {
            return self.code(frames, (rows, row_count));
        }
        let loaded = self.load_rows(frames, rows)?;
        if Coded::texts(&loaded, rows.iter(row_count).take(PROBE_ROWS)).len() < PROBE_ROWS / 8 * 7 {
            return Ok(Coded::texts(&loaded, rows.iter(row_count)));
        }
        Coded::listed(&loaded, (rows, row_count))
    }

    /// Returns the values like [`Column::code_loosely`], for a query that groups by them and so compares them anyway.
    pub(crate) fn code_keys(
        &self,
        frames: &Frames<'_>,
        (rows, row_count): (&RowSet, usize),
    ) -> Result<Coded, BlockError> {
        let count = rows.len(row_count);
        if let Self::Number { format, numbers, decimals: None } = self
            && numbers.width() == 2
            && count >= numbers.count / 4
        {
            let differences = rows.pick(&numbers.load(frames)?, |number| number.wrapping_sub(numbers.minimum) as u16);
            let (of, distinct) = number_many(&differences);
            let distinct = distinct.into_iter().map(|difference| numbers.minimum.wrapping_add(difference.into()));
            return Ok(Coded::numbers(format, Some(of), distinct.collect()));
        }
        let is_diverse = match self {
            Self::Hexadecimal { .. } | Self::Strings(_) | Self::Split(_) => true,
            Self::Number { numbers, .. } => numbers.range >= TABLE_MAX,
            Self::Constant(_) | Self::Dictionary { .. } | Self::Indexed { .. } | Self::Table(_) => false,
        };
        if !is_diverse || count < 2 * KEY_PROBE_ROWS {
            return self.code(frames, (rows, row_count));
        }
        let loaded = self.load_rows(frames, rows)?;
        if Coded::texts(&loaded, rows.iter(row_count).take(KEY_PROBE_ROWS)).len() < KEY_PROBE_ROWS / 4 * 3 {
            return self.code(frames, (rows, row_count));
        }
        Coded::listed(&loaded, (rows, row_count))
    }
}

impl Coded {
    /// Returns the printed form of the numbers `distinct`.
    pub(crate) fn numbers(format: &Format, of: Option<Vec<u32>>, distinct: Vec<i64>) -> Self {
        let (mut text, mut ends) = (Vec::with_capacity(8 * distinct.len()), Vec::with_capacity(distinct.len()));
        for number in distinct {
            format.print(number, None, &mut text);
            ends.push(text.len() as u32);
        }
        Self { of, text, ends }
    }

    /// Prints the values of `rows`, and gives each its own code.
    fn listed(loaded: &Loaded<'_>, (rows, row_count): (&RowSet, usize)) -> Result<Self, BlockError> {
        let (text, ends) = loaded.list(rows, row_count)?;
        Ok(Self { of: Some((0..ends.len() as u32).collect()), text, ends })
    }

    /// Prints the values of `rows` and finds the distinct ones.
    pub(crate) fn texts(loaded: &Loaded<'_>, rows: impl Iterator<Item = usize>) -> Self {
        let (mut coded, mut table) = (Self { of: None, text: Vec::new(), ends: Vec::new() }, HashTable::new());
        table.reserve(rows.size_hint().0.min(RESERVED_MAX), |(hashed, _): &(u64, u32)| *hashed);
        let seed = RandomState::new().hash_one(0);
        let of = rows.map(|row| {
            let start = coded.text.len();
            loaded.print(row, &mut coded.text);
            let value = &coded.text[start..];
            let hashed = hash(value, seed);
            let found = table.find(hashed, |(_, code): &(u64, u32)| equal(coded.value(*code), value));
            if let Some((_, code)) = found {
                coded.text.truncate(start);
                return *code;
            }
            let code = coded.ends.len() as u32;
            coded.ends.push(coded.text.len() as u32);
            table.insert_unique(hashed, (hashed, code), |(hashed, _)| *hashed);
            code
        });
        let of = of.collect();
        Self { of: Some(of), ..coded }
    }

    /// Returns the number of codes.
    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    /// Returns the value with this code.
    pub(crate) fn value(&self, code: u32) -> &[u8] {
        let start = code.checked_sub(1).map_or(0, |before| self.ends[before as usize] as usize);
        &self.text[start..self.ends[code as usize] as usize]
    }
}

impl Codes {
    /// Returns the combinations of the values of several columns, which must have the same rows. Takes the codes of the
    /// rows out of the columns.
    pub(crate) fn combine(columns: &mut [Coded]) -> Self {
        let mut all = Self { of: None, distinct: vec![Vec::with_capacity(columns.len())] };
        for column in columns {
            all = match (all.of, column.of.take()) {
                (of, None) => {
                    all.distinct.iter_mut().for_each(|codes| codes.push(0));
                    Self { of, distinct: all.distinct }
                }
                // The codes of the first column that varies already are combinations.
                (None, Some(codes)) => {
                    let with = |code: u32| [&all.distinct[0][..], &[code]].concat();
                    Self { of: Some(codes), distinct: (0..column.ends.len() as u32).map(with).collect() }
                }
                (Some(of), Some(codes)) => join(&all.distinct, column.ends.len(), of.into_iter().zip(codes)),
            };
        }
        all
    }
}

/// Adds a column with `code_count` codes to combinations. `pairs` has the combination and the new code of each row.
fn join(combinations: &[Vec<u32>], code_count: usize, pairs: impl Iterator<Item = (u32, u32)>) -> Codes {
    let codes = code_count as u64;
    let keys = pairs.map(|(combination, code)| u64::from(combination) * codes + u64::from(code));
    let (of, distinct) = number(keys, combinations.len() as u64 * codes);
    let codes_of = |key: u64| [&combinations[(key / codes) as usize][..], &[(key % codes) as u32]].concat();
    Codes { of: Some(of), distinct: distinct.into_iter().map(codes_of).collect() }
}

/// Numbers the distinct keys in the order of their first appearance. Returns the number of each key, and the distinct
/// keys. All keys must be less than `end`.
pub(crate) fn number(keys: impl Iterator<Item = u64>, end: u64) -> (Vec<u32>, Vec<u64>) {
    let mut distinct = Vec::new();
    let mut add = |key| {
        distinct.push(key);
        distinct.len() as u32 - 1
    };
    let numbers = if end <= TABLE_MAX {
        let mut table = vec![u32::MAX; end as usize];
        let number = |key: u64| {
            let known = &mut table[key as usize];
            if *known == u32::MAX {
                *known = add(key);
            }
            *known
        };
        keys.map(number).collect()
    } else {
        let (mut table, seed) = (HashTable::new(), RandomState::new().hash_one(0));
        let hash_of = |key: u64| hash(&key.to_le_bytes(), seed);
        let number = |key: u64| {
            let entry = table.entry(hash_of(key), |(other, _)| *other == key, |(key, _)| hash_of(*key));
            entry.or_insert_with(|| (key, add(key))).get().1
        };
        keys.map(number).collect()
    };
    (numbers, distinct)
}

/// Like [`number`], but faster if many keys are new, because it has no branch for these.
fn number_many(keys: &[u16]) -> (Vec<u32>, Vec<u16>) {
    let end = usize::from(keys.iter().copied().fold(0, u16::max)) + 1;
    // The table has the place of the first occurrence of each key.
    let mut first = vec![0u32; end];
    keys.iter().enumerate().rev().for_each(|(place, key)| first[usize::from(*key)] = place as u32);
    let mut numbers: Vec<u32> = keys.iter().map(|key| first[usize::from(*key)]).collect();
    let (mut distinct, mut ranks, mut len) = (vec![0; keys.len()], vec![0u32; keys.len()], 0);
    for (place, ((key, first), rank)) in keys.iter().zip(&numbers).zip(&mut ranks).enumerate() {
        (distinct[len], *rank) = (*key, len as u32);
        len += usize::from(*first as usize == place);
    }
    numbers.iter_mut().for_each(|number| *number = ranks[*number as usize]);
    distinct.truncate(len);
    (numbers, distinct)
}

/// Number of rows that tell whether the values of a column repeat.
const PROBE_ROWS: usize = 512;

/// Number of rows that tell whether a few values make up much of a column of keys.
const KEY_PROBE_ROWS: usize = 32;

/// Maximum values for which a hash table has space from the start.
const RESERVED_MAX: usize = 7 << 10;

/// Maximum entries of a table that has one for each possible key. More keys need a hash table.
const TABLE_MAX: u64 = 1 << 16;
