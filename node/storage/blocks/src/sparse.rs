//! Decodes the times and the places of a few rows without those of the others. A search for lines often needs one row of
//! a block.

use std::ops::Range;

use crate::block::Block;
use crate::column::Shapes;
use crate::error::BlockError;
use crate::frames::Frames;
use crate::load::Places;
use crate::rows::RowSet;

impl RowSet {
    /// Returns the rows, if they are few of `row_count`, ascend and exist.
    pub(crate) fn few(&self, row_count: usize) -> Option<&[u32]> {
        let Self::Some(rows) = self else { return None };
        let is_few = rows.len() * ROWS_PER_SELECTED_MIN <= row_count;
        (is_few && rows.is_sorted() && rows.last().is_none_or(|row| (*row as usize) < row_count)).then_some(rows)
    }
}

impl Block<'_> {
    /// Returns the time of each selected row in nanoseconds.
    pub fn timestamps_of(&self, rows: &RowSet) -> Result<Vec<i64>, BlockError> {
        let Some(few) = rows.few(self.row_count) else {
            let all = self.timestamps()?;
            return Ok(if *rows == RowSet::All { all } else { rows.pick(&all, |time| time) });
        };
        let columns = &self.directory.timestamps;
        let (firsts, differences) = (columns.firsts.planes(&self.frames)?, columns.differences.planes(&self.frames)?);
        // The stream, the row and the time of the previous result.
        let mut known = (usize::MAX, 0, 0);
        let time_of = |row: &u32| {
            let stream = self.stream_starts.partition_point(|start| start <= row) - 1;
            if stream != known.0 {
                known = (stream, self.stream_starts[stream] as usize, firsts.get(stream));
            }
            let between: Range<usize> = known.1 + 1..*row as usize + 1;
            known = (stream, *row as usize, differences.sum(between).wrapping_add(known.2));
            known.2.wrapping_mul(columns.unit)
        };
        Ok(few.iter().map(time_of).collect())
    }
}

impl Shapes {
    /// Returns places that are valid at least for the selected rows.
    pub(crate) fn places_of(&self, frames: &Frames<'_>, rows: &RowSet) -> Result<Places, BlockError> {
        let Some(few) = rows.few(self.row_count).filter(|_| self.shapes.len() > 1) else { return self.places(frames) };
        let (shape, mut row) = (self.shape_of(frames)?, vec![0; self.row_count]);
        // For each shape, a row and the number of the shape's rows before it.
        let (mut counted, mut compared) = (vec![(0, 0); self.shapes.len()], 0);
        for at in few.iter().map(|at| *at as usize) {
            let (from, before) = counted.get_mut(usize::from(shape[at])).ok_or(BlockError::Damaged)?;
            compared += at - *from;
            if compared > COMPARISONS_PER_ROW_MAX * self.row_count {
                return self.places(frames);
            }
            *before += count(&shape[std::mem::replace(from, at)..at], shape[at]);
            if *before >= self.shapes[usize::from(shape[at])].row_count {
                return Err(BlockError::Damaged);
            }
            row[at] = *before as u32;
        }
        Ok(Places { shape, row })
    }
}

/// Returns how many of `shapes` are `wanted`. The narrow sums let the compiler vectorise the loop.
fn count(shapes: &[u16], wanted: u16) -> usize {
    let of_chunk = |chunk: &[u16]| chunk.iter().fold(0u16, |sum, shape| sum.wrapping_add(u16::from(*shape == wanted)));
    shapes.chunks(u16::MAX.into()).map(|chunk| usize::from(of_chunk(chunk))).sum()
}

/// Minimum rows of a block for each selected one, from which the selected rows are few.
const ROWS_PER_SELECTED_MIN: usize = 16;
/// Finding the places of all rows takes about as long as this many comparisons for each row.
const COMPARISONS_PER_ROW_MAX: usize = 12;
