//! Loads columns: decodes the values of their frames, and checks them, so that printing them cannot fail.

use std::ops::{BitOr, Range, Shl};
use std::slice::ChunksExact;

use crate::bytes::WIDE;
use crate::column::{Column, Format, Numbers, Shape, Shapes, Strings};
use crate::error::BlockError;
use crate::frames::{Frames, Piece};
use crate::members::members;
use crate::rows::RowSet;
use crate::table::print::{LoadedTable, Others};

/// The decoded values of a column.
pub(crate) enum Loaded<'b> {
    /// All values are equal.
    Constant(&'b [u8]),
    /// Numbers in one format. `decimals` has the number of digits after the decimal point of each value. It is empty if
    /// this number is the same for all.
    Numbers { format: &'b Format, numbers: Planes<'b>, decimals: &'b [u8] },
    /// Packed hexadecimal digits.
    Hexadecimal { digits: usize, upper: bool, packed: &'b [u8] },
    /// Distinct values, and for each row the index of its value.
    Dictionary { indexes: &'b [u8], values: Texts<'b> },
    /// One string for each row.
    Strings(Texts<'b>),
    /// Values that were split again.
    Split { places: Places, shapes: Vec<LoadedShape<'b>> },
    /// Distinct values in any form, and for each row the index of its value.
    Indexed { indexes: Vec<u32>, values: Box<Loaded<'b>> },
    /// Whole lines with fields.
    Table(Box<LoadedTable<'b>>),
}

/// The decoded columns of a shape.
#[derive(Default)]
pub(crate) struct LoadedShape<'b> {
    /// The constant text before each column and after the last column, concatenated. [`WIDE`] bytes of padding follow.
    pub(crate) text: Vec<u8>,
    /// The end of each constant text in `text`. Constant columns are part of the constant text.
    pub(crate) ends: Vec<u32>,
    pub(crate) columns: Vec<Loaded<'b>>,
}

/// The bytes of [`Numbers`]. Decodes single numbers, because many queries print only a few rows.
pub(crate) struct Planes<'b> {
    minimum: i64,
    high: &'b [u8],
    low: &'b [u8],
}

impl Planes<'_> {
    /// Returns the minimum and each row's difference from it, if these take one byte.
    pub(crate) fn single_bytes(&self) -> Option<(i64, &[u8])> {
        (self.low.is_empty() && !self.high.is_empty()).then_some((self.minimum, self.high))
    }

    /// Returns the number of a row.
    #[inline(always)]
    pub(crate) fn get(&self, row: usize) -> i64 {
        let Some(high) = self.high.get(row) else { return self.minimum };
        let (mut difference, mut at) = (i64::from(*high), row);
        while let Some(byte) = self.low.get(at) {
            difference = difference << 8 | i64::from(*byte);
            at += self.high.len();
        }
        self.minimum.wrapping_add(difference)
    }

    /// Returns the wrapping sum of the numbers of some rows.
    pub(crate) fn sum(&self, rows: Range<usize>) -> i64 {
        // 256 bytes cannot overflow the narrow sum, which the compiler vectorises.
        let of_chunk = |bytes: &[u8]| bytes.iter().fold(0u16, |sum, byte| sum.wrapping_add(u16::from(*byte)));
        let of_plane = |plane: &[u8]| plane[rows.clone()].chunks(256).map(|bytes| i64::from(of_chunk(bytes))).sum();
        let planes = [self.high, self.low].into_iter().flat_map(|bytes| bytes.chunks_exact(self.high.len().max(1)));
        let differences = planes.fold(0i64, |sum, plane| (sum << 8).wrapping_add(of_plane(plane)));
        differences.wrapping_add(self.minimum.wrapping_mul(rows.len() as i64))
    }
}

/// Strings in a common buffer.
pub(crate) struct Texts<'b> {
    pub(crate) text: &'b [u8],
    pub(crate) ends: Vec<u32>,
}

/// The position of each row: its shape, and its index among the rows of this shape.
#[derive(Clone, Debug, Default)]
pub(crate) struct Places {
    pub(crate) shape: Vec<u16>,
    pub(crate) row: Vec<u32>,
}

impl Column {
    /// Decodes the values.
    pub(crate) fn load<'b>(&'b self, frames: &'b Frames<'_>) -> Result<Loaded<'b>, BlockError> {
        self.load_rows(frames, &RowSet::All)
    }

    /// Decodes enough to print these rows. Other rows must not be printed.
    pub(crate) fn load_rows<'b>(&'b self, frames: &'b Frames<'_>, rows: &RowSet) -> Result<Loaded<'b>, BlockError> {
        Ok(match self {
            Self::Constant(value) => Loaded::Constant(value),
            Self::Number { format, numbers, decimals } => {
                let decimals = frames.get(decimals.unwrap_or_default())?;
                if decimals.iter().any(|decimals| *decimals > format.decimals) {
                    return Err(BlockError::Damaged);
                }
                Loaded::Numbers { format, numbers: numbers.planes(frames)?, decimals }
            }
            Self::Hexadecimal { digits, upper, packed } => {
                Loaded::Hexadecimal { digits: *digits, upper: *upper, packed: frames.get(*packed)? }
            }
            Self::Dictionary { indexes, values } => {
                let indexes = frames.get(*indexes)?;
                if usize::from(indexes.iter().copied().fold(0, u8::max)) >= values.count {
                    return Err(BlockError::Damaged);
                }
                Loaded::Dictionary { indexes, values: values.load(frames)? }
            }
            Self::Strings(strings) => Loaded::Strings(strings.load(frames)?),
            Self::Split(split) => {
                let places = split.places_of(frames, rows)?;
                Loaded::Split { shapes: split.load_rows(frames, &places, rows)?, places }
            }
            Self::Indexed { indexes, count, values } if let Some(few) = rows.few(indexes.count) => {
                let (indexes, needed) = indexes.indexes_of(frames, *count, few)?;
                Loaded::Indexed { indexes, values: Box::new(values.load_rows(frames, &needed)?) }
            }
            Self::Indexed { indexes, count, values } => {
                Loaded::Indexed { indexes: indexes.indexes(frames, *count)?, values: Box::new(values.load(frames)?) }
            }
            Self::Table(table) => Loaded::Table(Box::new(table.load(frames, rows, Others::None)?)),
        })
    }
}

impl Shape {
    /// Decodes all columns.
    pub(crate) fn load<'b>(&'b self, frames: &'b Frames<'_>) -> Result<LoadedShape<'b>, BlockError> {
        self.load_rows(frames, &RowSet::All)
    }

    /// Decodes enough to print these rows. Other rows must not be printed.
    pub(crate) fn load_rows<'b>(
        &'b self,
        frames: &'b Frames<'_>,
        rows: &RowSet,
    ) -> Result<LoadedShape<'b>, BlockError> {
        let (mut text, mut ends, mut columns) = (Vec::new(), Vec::new(), Vec::new());
        let mut constants = self.skeleton.split(|byte| *byte == 0);
        for column in &self.columns {
            text.extend_from_slice(constants.next().unwrap_or_default());
            if let Column::Constant(value) = column {
                text.extend_from_slice(value);
            } else {
                ends.push(text.len() as u32);
                columns.push(column.load_rows(frames, rows)?);
            }
        }
        text.extend_from_slice(constants.next().unwrap_or_default());
        ends.push(text.len() as u32);
        text.extend_from_slice(&[0; WIDE]);
        Ok(LoadedShape { text, ends, columns })
    }
}

impl Shapes {
    /// Decodes enough of each shape to print these rows. Other rows must not be printed.
    pub(crate) fn load_rows<'b>(
        &'b self,
        frames: &'b Frames<'_>,
        places: &Places,
        rows: &RowSet,
    ) -> Result<Vec<LoadedShape<'b>>, BlockError> {
        if *rows == RowSet::All || self.shapes.len() == 1 {
            return self.shapes.iter().map(|shape| shape.load_rows(frames, rows)).collect();
        }
        let load = |shape: &'b Shape, rows: RowSet| {
            if rows.is_empty() { Ok(LoadedShape::default()) } else { shape.load_rows(frames, &rows) }
        };
        let members = members(Some(places), self.shapes.len(), rows);
        self.shapes.iter().zip(members).map(|(shape, members)| load(shape, members.rows)).collect()
    }

    /// Returns the place of each row.
    pub(crate) fn places(&self, frames: &Frames<'_>) -> Result<Places, BlockError> {
        if self.shapes.len() == 1 {
            return Ok(Places { shape: vec![0; self.row_count], row: (0..self.row_count as u32).collect() });
        }
        let shape = self.shape_of(frames)?;
        let mut next = vec![0u32; self.shapes.len()];
        let mut row = Vec::with_capacity(shape.len());
        for shape in &shape {
            let next = next.get_mut(*shape as usize).ok_or(BlockError::Damaged)?;
            row.push(*next);
            *next += 1;
        }
        let complete = next.iter().zip(&self.shapes).all(|(rows, shape)| *rows as usize == shape.row_count);
        if complete { Ok(Places { shape, row }) } else { Err(BlockError::Damaged) }
    }

    /// Returns the shape of each row.
    pub(crate) fn shape_of(&self, frames: &Frames<'_>) -> Result<Vec<u16>, BlockError> {
        let [low, high] = self.shape_of;
        let mut shape_of = vec![0u16; self.row_count];
        for (piece, shift) in [(low, 0), (high, 8)] {
            for (shape, byte) in shape_of.iter_mut().zip(frames.get(piece)?) {
                *shape |= u16::from(*byte) << shift;
            }
        }
        Ok(shape_of)
    }
}

impl Numbers {
    /// Returns the numbers.
    pub(crate) fn load(&self, frames: &Frames<'_>) -> Result<Vec<i64>, BlockError> {
        if self.width() == 0 {
            return Ok(vec![self.minimum; self.count]);
        }
        let (high, low) = (frames.get(self.high)?, frames.get(self.low)?);
        let planes = low.chunks_exact(self.count.max(1));
        // Narrow integers are faster, because the processor handles more of them at once.
        Ok(match self.width() {
            1 => self.add_minimum(high),
            2 => self.add_minimum(&join::<u16>(high, planes)),
            3 | 4 => self.add_minimum(&join::<u32>(high, planes)),
            _ => self.add_minimum(&join::<i64>(high, planes)),
        })
    }

    /// Returns the numbers as indexes of `count` values.
    pub(crate) fn indexes(&self, frames: &Frames<'_>, count: usize) -> Result<Vec<u32>, BlockError> {
        let mut indexes = self.differences(frames)?.ok_or(BlockError::Damaged)?;
        if self.minimum != 0 {
            indexes.iter_mut().for_each(|index| *index = index.wrapping_add(self.minimum as u32));
        }
        let count = u32::try_from(count).map_err(|_| BlockError::Damaged)?;
        let are_valid = indexes.iter().fold(true, |all, index| all & (*index < count));
        if are_valid { Ok(indexes) } else { Err(BlockError::Damaged) }
    }

    /// Returns [`Numbers::indexes`] with 0 for all rows but these, and the distinct indexes of these rows.
    fn indexes_of(&self, frames: &Frames<'_>, count: usize, rows: &[u32]) -> Result<(Vec<u32>, RowSet), BlockError> {
        let (planes, mut indexes, mut distinct) = (self.planes(frames)?, vec![0; self.count], Vec::new());
        for row in rows.iter().map(|row| *row as usize) {
            let index = u32::try_from(planes.get(row)).ok().filter(|index| (*index as usize) < count);
            indexes[row] = index.ok_or(BlockError::Damaged)?;
            distinct.push(indexes[row]);
        }
        distinct.sort_unstable();
        distinct.dedup();
        Ok((indexes, RowSet::Some(distinct)))
    }

    /// Returns the difference of each number from the minimum, or `None` if these need more than 32 bits.
    pub(crate) fn differences(&self, frames: &Frames<'_>) -> Result<Option<Vec<u32>>, BlockError> {
        Ok(match self.width() {
            0 => Some(vec![0; self.count]),
            1..=4 => Some(join(frames.get(self.high)?, frames.get(self.low)?.chunks_exact(self.count.max(1)))),
            _ => None,
        })
    }

    pub(crate) fn planes<'b>(&self, frames: &'b Frames<'_>) -> Result<Planes<'b>, BlockError> {
        Ok(Planes { minimum: self.minimum, high: frames.get(self.high)?, low: frames.get(self.low)? })
    }

    fn add_minimum<T: Copy + Into<i64>>(&self, differences: &[T]) -> Vec<i64> {
        let minimum = self.minimum;
        differences.iter().map(|difference| minimum.wrapping_add((*difference).into())).collect()
    }
}

/// Returns numbers from their highest bytes and the following `planes`, each of which has one byte of every number.
fn join<T: Copy + From<u8> + Shl<u8, Output = T> + BitOr<Output = T>>(
    high: &[u8],
    planes: ChunksExact<'_, u8>,
) -> Vec<T> {
    let mut numbers: Vec<T> = high.iter().copied().map(T::from).collect();
    for plane in planes {
        numbers.iter_mut().zip(plane).for_each(|(number, byte)| *number = *number << 8 | T::from(*byte));
    }
    numbers
}

impl Strings {
    /// Returns the strings.
    pub(crate) fn load<'b>(&self, frames: &'b Frames<'_>) -> Result<Texts<'b>, BlockError> {
        let text = frames.get(self.text)?;
        Ok(Texts { text, ends: self.ends(frames, text.len())? })
    }

    /// Returns the end of each string in the text, which has `text_len` bytes.
    fn ends(&self, frames: &Frames<'_>, text_len: usize) -> Result<Vec<u32>, BlockError> {
        let mut ends = vec![0u32; self.count];
        for (piece, shift) in self.lengths.iter().zip([0, 8, 16, 24]) {
            for (end, byte) in ends.iter_mut().zip(frames.get(*piece as Piece)?) {
                *end |= u32::from(*byte) << shift;
            }
        }
        let mut end = 0u64;
        for length in &mut ends {
            end += u64::from(*length);
            *length = end as u32;
        }
        if end == text_len as u64 { Ok(ends) } else { Err(BlockError::Damaged) }
    }
}

impl<'b> Texts<'b> {
    /// Returns the start and the end of the string with the index `at`.
    #[inline]
    pub(crate) fn range(&self, at: usize) -> (usize, usize) {
        (if at == 0 { 0 } else { self.ends[at - 1] as usize }, self.ends[at] as usize)
    }

    /// Returns the string with the index `at`.
    #[inline]
    pub(crate) fn get(&self, at: usize) -> &'b [u8] {
        let (start, end) = self.range(at);
        &self.text[start..end]
    }

    /// Returns the number of strings.
    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }
}
