//! Reduces values that are in several columns, each of which has other rows, or behind indexes.

use logmesh_base::rows::{Keys, ValueNeed};

use crate::codes::Coded;
use crate::column::{Column, Kind, Numbers, Shapes};
use crate::error::BlockError;
use crate::frames::Frames;
use crate::members::{Members, members};
use crate::reduce::Reduced;
use crate::rows::RowSet;

/// The reduced values of several columns, for all selected rows.
#[derive(Default)]
pub(crate) struct Merged {
    /// Rows without a value have the code 0 at first, so that of each value is greater by 1. Empty if one column has all rows.
    of: Vec<u32>,
    all: Option<Reduced>,
    /// The number of rows with a value.
    count: usize,
}

impl Merged {
    /// Adds the values of some rows of a column with `row_count` rows.
    pub(crate) fn add(&mut self, mut part: Reduced, members: &Members, row_count: usize) {
        let Some(places) = &members.places else { return self.all = Some(part) };
        let all = self.all.get_or_insert_with(|| Coded::default().into());
        let (first, start) = (all.coded.len() as u32 + 1, all.coded.text.len() as u32);
        self.of.resize(members.total, 0);
        self.count += members.rows.len(row_count);
        match &part.coded.of {
            Some(codes) => places.iter().zip(codes).for_each(|(place, code)| self.of[*place as usize] = first + code),
            None => places.iter().for_each(|place| self.of[*place as usize] = first),
        }
        all.coded.text.append(&mut part.coded.text);
        all.coded.ends.extend(part.coded.ends.iter().map(|end| start + end));
        if !part.samples.is_empty() {
            members.assign(part.samples, &mut all.samples, f64::NAN);
        }
        add_keys(part.keys, members, &mut all.keys);
    }

    /// Returns the values of `total` rows. If some have none, they get the last code, whose value is empty.
    pub(crate) fn finish(mut self, total: usize) -> Reduced {
        let Some(mut all) = self.all else { return Coded { ends: vec![0], ..Coded::default() }.into() };
        if self.of.is_empty() {
            return all;
        }
        let absent = all.coded.len() as u32;
        all.coded.ends.extend((self.count != total).then_some(all.coded.text.len() as u32));
        self.of.iter_mut().for_each(|code| *code = code.wrapping_sub(1).min(absent));
        all.coded.of = Some(self.of);
        all
    }
}

/// Adds the keys of some rows to those of all selected rows.
pub(crate) fn add_keys(mut keys: Keys, members: &Members, all: &mut Keys) {
    if keys.at.is_empty() {
        return;
    }
    if members.places.is_none() {
        return *all = keys;
    }
    let (first, start) = (all.ends.len() as u32, all.text.len() as u32);
    keys.at.iter_mut().for_each(|code| *code = code.saturating_add(first));
    all.text.append(&mut keys.text);
    all.ends.extend(keys.ends.iter().map(|end| start + end));
    members.assign(keys.at, &mut all.at, Keys::NONE);
}

impl Column {
    /// Reduces a column whose values are whole values of other columns, like [`Column::reduce`]. Returns `None` for other
    /// columns.
    pub(crate) fn reduce_nested(
        &self,
        frames: &Frames<'_>,
        rows: &RowSet,
        need: Option<&ValueNeed>,
        is_quoted: bool,
    ) -> Result<Option<Reduced>, BlockError> {
        match self {
            // Few rows are reduced faster one by one.
            Self::Indexed { indexes, count, values } if rows.len(indexes.count) >= *count / 2 => {
                let distinct = values.reduce(frames, (&RowSet::All, *count), need, is_quoted)?;
                look_up(distinct, frames, (indexes, *count), rows).map(Some)
            }
            Self::Split(split) if split.has_whole_values() => {
                let (places, mut merged) = (split.places_of(frames, rows)?, Merged::default());
                for (shape, members) in split.shapes.iter().zip(members(Some(&places), split.shapes.len(), rows)) {
                    if !members.rows.is_empty() {
                        let part =
                            shape.columns[0].reduce(frames, (&members.rows, shape.row_count), need, is_quoted)?;
                        merged.add(part, &members, shape.row_count);
                    }
                }
                Ok(Some(merged.finish(rows.len(split.row_count))))
            }
            _ => Ok(None),
        }
    }
}

impl Shapes {
    /// Whether the shapes only distribute the values to several columns.
    pub(crate) fn has_whole_values(&self) -> bool {
        self.shapes.iter().all(|shape| shape.kind == Kind::Whole)
    }
}

/// Returns the reduced values of the selected rows, given those of `count` distinct values and the index of each row.
fn look_up(
    mut distinct: Reduced,
    frames: &Frames<'_>,
    (indexes, count): (&Numbers, usize),
    rows: &RowSet,
) -> Result<Reduced, BlockError> {
    if distinct.coded.of.is_none() && distinct.samples.is_empty() && distinct.keys.at.is_empty() {
        return Ok(distinct);
    }
    let indexes = indexes.indexes(frames, count)?;
    distinct.coded.of = distinct.coded.of.map(|codes| rows.pick(&indexes, |index| codes[index as usize]));
    if !distinct.samples.is_empty() {
        distinct.samples = rows.pick(&indexes, |index| distinct.samples[index as usize]);
    }
    if !distinct.keys.at.is_empty() {
        distinct.keys.at = rows.pick(&indexes, |index| distinct.keys.at[index as usize]);
    }
    Ok(distinct)
}
