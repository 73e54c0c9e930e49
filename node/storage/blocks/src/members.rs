//! Splits a set of rows by their shapes.

use crate::load::Places;
use crate::rows::RowSet;

/// The selected rows of a shape, or those with a value in a column of a table.
pub(crate) struct Members {
    /// Their indexes within the shape.
    pub(crate) rows: RowSet,
    /// Their indexes among all selected rows. `None` if the shape has all selected rows.
    pub(crate) places: Option<Vec<u32>>,
    /// The number of all selected rows, if `places` is known.
    pub(crate) total: usize,
}

/// Returns the selected rows of each shape. `places` has the place of each row, and may be `None` if there is only one
/// shape.
pub(crate) fn members(places: Option<&Places>, shape_count: usize, rows: &RowSet) -> Vec<Members> {
    let Some(places) = places else { return vec![Members::all(rows.clone())] };
    let mut members = vec![(Vec::new(), Vec::new()); shape_count];
    for (place, row) in (0..).zip(rows.iter(places.shape.len())) {
        let (rows, places_of) = &mut members[places.shape[row] as usize];
        rows.push(places.row[row]);
        places_of.push(place);
    }
    let (members, total) = (members.into_iter(), rows.len(places.shape.len()));
    members.map(|(rows, places)| Members::some(rows, places, total)).collect()
}

impl Members {
    /// Returns all selected rows.
    pub(crate) fn all(rows: RowSet) -> Self {
        Self { rows, places: None, total: 0 }
    }

    /// Returns the rows at these places among `total` selected rows.
    pub(crate) fn some(rows: Vec<u32>, places: Vec<u32>, total: usize) -> Self {
        Self { rows: RowSet::Some(rows), places: Some(places), total }
    }

    /// Returns the place of the member with the index `at`.
    #[inline]
    pub(crate) fn place(&self, at: usize) -> usize {
        self.places.as_ref().map_or(at, |places| places[at] as usize)
    }

    /// Passes the place and the row of each member to `visit`. The shape or column has `row_count` rows.
    #[inline]
    pub(crate) fn for_each(&self, row_count: usize, mut visit: impl FnMut(usize, usize)) {
        match (&self.places, &self.rows) {
            (None, RowSet::All) => (0..row_count).for_each(|row| visit(row, row)),
            (None, RowSet::Some(rows)) => rows.iter().enumerate().for_each(|(place, row)| visit(place, *row as usize)),
            (Some(places), RowSet::All) => {
                places.iter().enumerate().for_each(|(row, place)| visit(*place as usize, row))
            }
            (Some(places), RowSet::Some(rows)) => {
                places.iter().zip(rows).for_each(|(place, row)| visit(*place as usize, *row as usize));
            }
        }
    }

    /// Copies one value for each member to its place among all selected rows. If `all` is empty, the other rows get the
    /// value `missing`.
    pub(crate) fn assign<T: Copy>(&self, values: Vec<T>, all: &mut Vec<T>, missing: T) {
        let Some(places) = &self.places else { return *all = values };
        all.resize(self.total, missing);
        places.iter().zip(values).for_each(|(place, value)| all[*place as usize] = value);
    }
}
