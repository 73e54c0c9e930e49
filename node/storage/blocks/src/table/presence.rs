//! Which rows of a table have a value in a column.

use crate::column::Numbers;
use crate::directory::Reader;
use crate::error::BlockError;
use crate::frames::{Class, Frames, Piece};
use crate::members::Members;
use crate::rows::RowSet;
use crate::writer::Writer;

/// The rows that have a value. Their number determines how they are stored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Presence {
    stored: Stored,
    count: usize,
    row_count: usize,
}

#[derive(Clone, Copy, Debug)]
enum Stored {
    /// All rows have a value.
    All,
    /// One bit for each row. The lowest bit of a byte is the first.
    Bits(Piece),
    /// The number of rows without a value before each row with one.
    Gaps(Numbers),
}

impl Presence {
    /// Writes the ascending `rows` of a table with `row_count` rows.
    pub(super) fn put(writer: &mut Writer, rows: &[u32], row_count: usize) -> Result<(), BlockError> {
        if rows.len() == row_count {
            return Ok(());
        }
        if has_bits(rows.len(), row_count) {
            let mut bits = vec![0u8; row_count.div_ceil(8)];
            rows.iter().for_each(|row| bits[*row as usize / 8] |= 1 << (row % 8));
            return writer.frames.put(Class::Presence, bits.len(), |out| out.extend_from_slice(&bits));
        }
        let mut next = 0;
        let gaps = rows.iter().map(|row| i64::from(row - std::mem::replace(&mut next, row + 1)));
        writer.put_numbers(&Vec::from_iter(gaps))
    }

    /// Takes the description of `count` rows among `row_count`.
    pub(super) fn decode(reader: &mut Reader<'_>, count: usize, row_count: usize) -> Result<Self, BlockError> {
        let stored = if count == row_count {
            Stored::All
        } else if has_bits(count, row_count) {
            Stored::Bits(reader.place(Class::Presence, row_count.div_ceil(8))?)
        } else {
            Stored::Gaps(reader.numbers(count)?)
        };
        Ok(Self { stored, count, row_count })
    }

    /// Returns the rows.
    pub(crate) fn rows(&self, frames: &Frames<'_>) -> Result<RowSet, BlockError> {
        let mut rows = Vec::new();
        match self.stored {
            Stored::All => return Ok(RowSet::All),
            Stored::Bits(piece) => {
                rows.reserve(self.count);
                for (first, mut word) in (0..).step_by(64).zip(self.words(frames.get(piece)?)?) {
                    rows.extend((0..word.count_ones()).map(|_| {
                        let bit = word.trailing_zeros();
                        word &= word.wrapping_sub(1);
                        first + bit
                    }));
                }
            }
            Stored::Gaps(gaps) => {
                let mut next = 0usize;
                for gap in gaps.load(frames)? {
                    let row = usize::try_from(gap).ok().map(|gap| gap.saturating_add(next));
                    next = row.filter(|row| *row < self.row_count).ok_or(BlockError::Damaged)? + 1;
                    rows.push(next as u32 - 1);
                }
            }
        }
        Ok(RowSet::Some(rows))
    }

    /// Returns the rows of the values with these indexes.
    pub(crate) fn rows_of(&self, frames: &Frames<'_>, indexes: RowSet) -> Result<RowSet, BlockError> {
        if indexes.is_empty() {
            return Ok(indexes);
        }
        Ok(match self.rows(frames)? {
            RowSet::All => indexes,
            RowSet::Some(rows) => RowSet::Some(indexes.pick(&rows, |row| row)),
        })
    }

    /// Returns which of the selected rows have a value, and the indexes of their values.
    pub(crate) fn members(&self, frames: &Frames<'_>, selected: &RowSet) -> Result<Members, BlockError> {
        let (mut indexes, mut places, total) = (Vec::new(), Vec::new(), selected.len(self.row_count));
        if let (Stored::Bits(piece), RowSet::Some(selected)) = (self.stored, selected) {
            let words = self.words(frames.get(piece)?)?;
            let before = Vec::from_iter(
                words.iter().scan(0, |sum, word| Some(std::mem::replace(sum, *sum + word.count_ones()))),
            );
            (indexes, places) = (vec![0; total], vec![0; total]);
            // Has no branch for each row, because the processor could not predict it.
            let mut len = 0;
            for (place, row) in (0..).zip(selected) {
                let (at, bit) = (*row as usize / 64, row % 64);
                (indexes[len], places[len]) = (before[at] + (words[at] & !(!0 << bit)).count_ones(), place);
                len += (words[at] >> bit & 1) as usize;
            }
            indexes.truncate(len);
            places.truncate(len);
            return Ok(Members::some(indexes, places, total));
        }
        let RowSet::Some(rows) = self.rows(frames)? else { return Ok(Members::all(selected.clone())) };
        let RowSet::Some(selected) = selected else {
            return Ok(Members { rows: RowSet::All, places: Some(rows), total });
        };
        for (index, row) in (0..).zip(rows) {
            if let Ok(place) = selected.binary_search(&row) {
                indexes.push(index);
                places.push(place as u32);
            }
        }
        Ok(Members::some(indexes, places, total))
    }

    /// Returns stored bits as words. Fails unless they stand for the expected number of rows.
    fn words(&self, bits: &[u8]) -> Result<Vec<u64>, BlockError> {
        let (whole, rest) = bits.as_chunks::<8>();
        let last = u64::from_le_bytes(std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0)));
        let words: Vec<u64> = whole.iter().map(|word| u64::from_le_bytes(*word)).chain([last]).collect();
        let count: usize = words.iter().map(|word| word.count_ones() as usize).sum();
        let is_valid = count == self.count && words[self.row_count / 64] >> (self.row_count % 64) == 0;
        if is_valid { Ok(words) } else { Err(BlockError::Damaged) }
    }
}

/// Whether `count` rows among `row_count` are stored as bits. The gaps between fewer rows are smaller and faster to read.
fn has_bits(count: usize, row_count: usize) -> bool {
    count * 16 >= row_count
}
