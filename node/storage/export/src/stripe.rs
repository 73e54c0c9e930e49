//! Stripes: rows as one Parquet page for each column. Nodes make them, so that most rows are encoded and compressed only once, and
//! are small on their way. The command copies the pages to a file, and splits only a stripe that it must merge with other rows.
//!
//! A stripe has its [`Summary`], the keys of its rows, the row and the column of each misfit, and its [`Leaf`]s in the order of the
//! file. A page with few distinct texts is not finished, because its numbers depend on the dictionary of its row group.

mod builder;
mod rows;
mod values;

use logmesh_base::varint::{put_bytes, put_i64, put_u64, take_bytes, take_i64, take_u64};

pub(crate) use self::builder::StripeBuilder;
use crate::ExportError;
use crate::encoding::take_plain;
use crate::page::STANDARD_FIELDS;
use crate::schema::{FIRST_COLUMNS, Schema};

/// A decoded stripe.
#[derive(Clone, Copy, Debug)]
pub struct Stripe<'a> {
    pub(crate) summary: Summary,
    keys: &'a [u8],
    misfits: &'a [u8],
    leaves: &'a [u8],
}

/// What the sort needs to know about a stripe.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Summary {
    pub(crate) rows: usize,
    /// The size of the rows before compression.
    pub(crate) bytes: usize,
    /// The times of the first and the last row.
    pub(crate) first: i64,
    pub(crate) last: i64,
    /// The sum of the hashes of the rows.
    pub(crate) hash: u64,
    /// Whether the rows are sorted by time, and no two are equal.
    pub(crate) is_distinct: bool,
}

/// The page of a column. A map has one for its keys and one for its values.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Leaf<'a> {
    /// The number of rows, or of the entries and empty maps.
    pub(crate) levels: usize,
    /// The number of values that are not null.
    pub(crate) values: usize,
    pub(crate) content: Content<'a>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Content<'a> {
    /// Encoded levels, distinct texts in the plain encoding, and the number of each value in [`number_bytes`].
    Numbered { levels: &'a [u8], texts: &'a [u8], numbers: &'a [u8] },
    /// A finished page, its size before compression, and its least and greatest integer.
    Compressed { bytes: &'a [u8], raw_bytes: usize, is_delta: bool, bounds: (i64, i64) },
}

impl<'a> Stripe<'a> {
    pub(crate) fn decode(mut bytes: &'a [u8]) -> Result<Self, ExportError> {
        let input = &mut bytes;
        let summary = Summary {
            rows: take_count(input)?,
            bytes: take_count(input)?,
            first: take_i64(input)?,
            last: take_i64(input)?,
            hash: take_u64(input)?,
            is_distinct: take_u64(input)? == 1,
        };
        let (keys, misfits) = (take_bytes(input)?, take_bytes(input)?);
        match summary.rows > 0 && keys.len() == KEY_BYTES * summary.rows && summary.first <= summary.last {
            true => Ok(Self { summary, keys, misfits, leaves: bytes }),
            false => Err(ExportError::Malformed),
        }
    }

    /// Returns the row and the column of each misfit, in the order of the rows.
    pub(crate) fn misfits(&self) -> impl Iterator<Item = (usize, usize)> + use<'a> {
        let mut input = self.misfits;
        std::iter::from_fn(move || Some((take_count(&mut input).ok()?, take_count(&mut input).ok()?)))
    }

    /// Returns a page for each column of the file.
    pub(crate) fn leaves(&self, schema: &Schema) -> Result<Vec<Leaf<'a>>, ExportError> {
        let input = &mut { self.leaves };
        let leaves = (0..CHOSEN_LEAF + schema.chosen().len()).map(|_| Leaf::take(input));
        leaves.collect::<Result<_, _>>().ok().filter(|_| input.is_empty()).ok_or(ExportError::Malformed)
    }
}

impl Summary {
    fn put(&self, out: &mut Vec<u8>) {
        [self.rows, self.bytes].into_iter().for_each(|count| put_u64(out, count as u64));
        [self.first, self.last].into_iter().for_each(|time| put_i64(out, time));
        [self.hash, u64::from(self.is_distinct)].into_iter().for_each(|number| put_u64(out, number));
    }
}

impl<'a> Leaf<'a> {
    fn put(&self, out: &mut Vec<u8>) {
        [self.levels, self.values].into_iter().for_each(|count| put_u64(out, count as u64));
        match self.content {
            Content::Numbered { levels, texts, numbers } => {
                out.push(0);
                [levels, texts, numbers].into_iter().for_each(|bytes| put_bytes(out, bytes));
            }
            Content::Compressed { bytes, raw_bytes, is_delta, bounds } => {
                out.push(1 + u8::from(is_delta));
                put_bytes(out, bytes);
                put_u64(out, raw_bytes as u64);
                [bounds.0, bounds.1].into_iter().for_each(|bound| put_i64(out, bound));
            }
        }
    }

    fn take(input: &mut &'a [u8]) -> Result<Self, ExportError> {
        let (levels, values) = (take_count(input)?, take_count(input)?);
        let content = match take_u64(input)? {
            0 => {
                Content::Numbered { levels: take_bytes(input)?, texts: take_bytes(input)?, numbers: take_bytes(input)? }
            }
            form => Content::Compressed {
                bytes: take_bytes(input)?,
                raw_bytes: take_count(input)?,
                is_delta: form == 2,
                bounds: (take_i64(input)?, take_i64(input)?),
            },
        };
        if values <= levels { Ok(Self { levels, values, content }) } else { Err(ExportError::Malformed) }
    }
}

/// Returns what `convert` makes of the text of each of the `count` values of [`Content::Numbered`]. Calls it once for each
/// distinct text.
pub(crate) fn numbered<'a, T: Copy>(
    mut texts: &'a [u8],
    numbers: &[u8],
    count: usize,
    mut convert: impl FnMut(&'a [u8]) -> T,
) -> Result<Vec<T>, ExportError> {
    let mut distinct = Vec::new();
    while !texts.is_empty() {
        distinct.push(convert(take_plain(&mut texts)?));
    }
    let width = number_bytes(distinct.len());
    let wide = numbers.as_chunks().0.iter().map(|number| usize::from(u16::from_le_bytes(*number)));
    let narrow = numbers.iter().map(|number| usize::from(*number));
    match width {
        _ if numbers.len() != count * width => Err(ExportError::Malformed),
        0 if distinct.len() == count.min(1) => Ok(distinct.repeat(count)),
        1 if usize::from(numbers.iter().copied().fold(0, u8::max)) < distinct.len() => {
            Ok(narrow.map(|number| distinct[number]).collect())
        }
        2 if wide.clone().fold(0, usize::max) < distinct.len() => Ok(wide.map(|number| distinct[number]).collect()),
        _ => Err(ExportError::Malformed),
    }
}

/// Returns the size of each number of this many distinct texts.
fn number_bytes(distinct: usize) -> usize {
    usize::from(distinct > 1) + usize::from(distinct > 256)
}

fn take_count(input: &mut &[u8]) -> Result<usize, ExportError> {
    Some(take_u64(input)?).filter(|count| *count <= COUNT_MAX).map(|count| count as usize).ok_or(ExportError::Malformed)
}

/// The number of rows from which pages of their own are worth their headers.
pub(crate) const STRIPE_ROWS_MIN: usize = 1 << 10;
/// The index of the first leaf of the standard fields, of the line, of the attributes, and of the chosen fields. The labels
/// follow the line.
const STANDARD_LEAF: usize = FIRST_COLUMNS.len();
const BODY_LEAF: usize = STANDARD_LEAF + STANDARD_FIELDS.len();
const ATTRIBUTES_LEAF: usize = BODY_LEAF + 3;
const CHOSEN_LEAF: usize = ATTRIBUTES_LEAF + 2;
const KEY_BYTES: usize = 16;
/// Maximum of all counts and sizes. A stripe with more is malformed.
const COUNT_MAX: u64 = 1 << 28;
