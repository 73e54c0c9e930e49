//! Prints the values of many rows of one column. That is faster than row by row, because work can be shared.

use crate::error::BlockError;
use crate::limits::TEXT_BYTES_MAX;
use crate::load::{Loaded, LoadedShape};
use crate::print::print_hexadecimal;
use crate::rows::RowSet;

/// A column of a shape whose few values are printed in advance, with the constant text around them.
struct Listed<'a> {
    /// The text for each code, from the lowest byte on, and its length.
    texts: Vec<(u128, u32)>,
    /// The code of each row.
    codes: &'a [u8],
}

impl Loaded<'_> {
    /// Returns the concatenated values of the rows, and the end of each.
    pub(crate) fn list(&self, rows: &RowSet, row_count: usize) -> Result<(Vec<u8>, Vec<u32>), BlockError> {
        let count = rows.len(row_count);
        match (self, rows) {
            (Self::Strings(values), RowSet::All) => Ok((values.text.to_vec(), values.ends.clone())),
            (Self::Hexadecimal { digits, upper, packed }, RowSet::All) if count * digits == 2 * packed.len() => {
                let mut text = Vec::with_capacity(count * digits + SHORT_BYTES);
                print_hexadecimal(packed, count * digits, *upper, &mut text);
                Ok((text, (1..count + 1).map(|row| (row * digits) as u32).collect()))
            }
            (Self::Split { places, shapes }, _) if count >= LISTED_ROWS_MIN => {
                let listed = Vec::from_iter(shapes.iter().map(short_columns));
                list(rows, row_count, |row, out| {
                    let (shape, row) = (usize::from(places.shape[row]), places.row[row] as usize);
                    match &listed[shape] {
                        Some(columns) => print_short(columns, row, out),
                        None => shapes[shape].print(row, out),
                    }
                })
            }
            _ => list(rows, row_count, |row, out| self.print(row, out)),
        }
    }
}

#[inline(always)]
fn list(
    rows: &RowSet,
    row_count: usize,
    print: impl Fn(usize, &mut Vec<u8>),
) -> Result<(Vec<u8>, Vec<u32>), BlockError> {
    let mut ends = vec![0; rows.len(row_count)];
    let mut text = Vec::with_capacity(SHORT_BYTES * (ends.len() + 2));
    for (place, end) in ends.iter_mut().enumerate() {
        print(rows.row(place) as usize, &mut text);
        if text.len() > TEXT_BYTES_MAX {
            return Err(BlockError::Damaged);
        }
        *end = text.len() as u32;
    }
    Ok((text, ends))
}

/// Returns the columns of a shape, if all its values are short and each column has few, as in IPv4 addresses.
fn short_columns<'a>(shape: &'a LoadedShape<'a>) -> Option<Vec<Listed<'a>>> {
    let constant = |at: usize| {
        let start = at.checked_sub(1).map_or(0, |before| shape.ends[before] as usize);
        &shape.text[start..shape.ends[at] as usize]
    };
    let listed = |(at, column)| listed(if at == 0 { constant(0) } else { &[] }, column, constant(at + 1));
    let columns: Vec<_> = shape.columns.iter().enumerate().map(listed).collect::<Option<_>>()?;
    let longest = columns.iter().flat_map(|column| column.texts.iter().map(|(_, len)| *len as usize).max());
    (!columns.is_empty() && longest.sum::<usize>() < SHORT_BYTES).then_some(columns)
}

fn listed<'a>(before: &[u8], column: &'a Loaded<'a>, after: &[u8]) -> Option<Listed<'a>> {
    let (minimum, codes) = match column {
        Loaded::Dictionary { indexes, .. } => (0, *indexes),
        Loaded::Numbers { numbers, decimals: [], .. } => numbers.single_bytes()?,
        _ => return None,
    };
    let last = (codes.len() >= LISTED_ROWS_MIN).then(|| codes.iter().copied().fold(0, u8::max))?;
    let mut text = before.to_vec();
    let print = |code: u8| {
        text.truncate(before.len());
        match column {
            Loaded::Dictionary { values, .. } => text.extend_from_slice(values.get(code.into())),
            Loaded::Numbers { format, .. } => format.print(minimum.wrapping_add(code.into()), None, &mut text),
            _ => return None,
        }
        let bytes = text.iter().chain(after).rev().fold(0, |bytes, byte| bytes << 8 | u128::from(*byte));
        Some(text.len() + after.len()).filter(|len| *len < SHORT_BYTES).map(|len| (bytes, len as u32))
    };
    Some(Listed { texts: (0..=last).map(print).collect::<Option<_>>()?, codes })
}

/// Appends the value of a row of a shape. It is assembled in registers.
#[inline(always)]
fn print_short(columns: &[Listed<'_>], row: usize, out: &mut Vec<u8>) {
    let (mut bytes, mut len) = (0u128, 0u32);
    for column in columns {
        let (text, more) = column.texts[usize::from(column.codes[row])];
        bytes |= text.wrapping_shl(len.wrapping_mul(8));
        len = len.wrapping_add(more);
    }
    let end = out.len() + len as usize;
    out.extend_from_slice(&bytes.to_le_bytes());
    out.truncate(end);
}

/// Short values have fewer bytes than this.
const SHORT_BYTES: usize = size_of::<u128>();
/// Number of rows from which printing each possible value of a column in advance pays off.
const LISTED_ROWS_MIN: usize = 256;
